//! Offsets in transactions, and the markers that decide about them (rule txn-offsets).

use std::sync::Arc;

use chronik_base::ids::ProducerId;
use chronik_base::record::TransactionResult;
use chronik_protocol::ErrorCode;

use super::writes::{LogWrite, WriteCompletion};
use super::{FetchOffsetsRequest, GroupCoordinatorShard, StableOffsets};
use crate::runtime::{Reply, TransactionMarker, WriteKind};

impl GroupCoordinatorShard {
    pub(super) fn fetch_stable_offsets(&self, request: FetchOffsetsRequest) -> StableOffsets {
        let (FetchOffsetsRequest::All { group } | FetchOffsetsRequest::Some { group, .. }) =
            &request;
        let entry = self.groups.get(group);
        let offsets = self.fetch_offsets(request).into_iter().map(|(key, value)| {
            if entry.is_some_and(|entry| entry.offsets.is_unstable(&key)) {
                (key, Err(ErrorCode::UnstableOffsetCommit))
            } else {
                (key, Ok(value))
            }
        });
        offsets.collect()
    }

    /// Notes that the log has offsets of this group in a producer's transaction.
    pub(super) fn add_group_to_transaction(&mut self, producer: ProducerId, group: &Arc<str>) {
        self.open_transactions
            .entry(producer)
            .or_default()
            .insert(group.clone());
    }

    pub(super) fn write_marker(
        &mut self,
        marker: TransactionMarker,
        reply: Reply<Result<(), ErrorCode>>,
    ) {
        self.writes.push(LogWrite {
            records: Vec::new(),
            kind: WriteKind::Marker(marker),
            completion: WriteCompletion::Marker { marker, reply },
        });
    }

    /// Applies a marker that is in the log.
    pub(super) fn end_transaction(&mut self, producer: ProducerId, result: TransactionResult) {
        for group in self.open_transactions.remove(&producer).unwrap_or_default() {
            if let Some(entry) = self.groups.get_mut(&group) {
                entry.offsets.end_transaction(producer, result);
            }
            self.remove_if_unused(&group);
        }
    }
}
