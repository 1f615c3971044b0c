//! A consumer that validates its position with leader epochs, as Java's does (KIP-320). These rules
//! must hold:
//! - It sees a truncation only if its last record is lost (mirroring rules 4, 6 and 22).
//! - A position beyond the end of a mirror is not out of range (rule 16).
//! - It does not wait for ever for metadata with a high enough epoch (rule 5).

use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::MetadataPlane as _;
use chronik_kafka::testing::wire_id;
use chronik_protocol::{ErrorCode, message};
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::{FetchRequest, OffsetForLeaderEpochRequest};

use super::Run;
use super::history::PartitionHistory;
use super::site::Side;
use crate::batches::{Batch, parse_batches};
use crate::machine::ServingNode;
use crate::trace::note;

/// Where a consumer reads on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) offset: i64,
    /// Of the batch before the offset, or −1.
    pub(super) epoch: i32,
}

impl Position {
    pub(super) const fn at(offset: i64) -> Self {
        Self { offset, epoch: -1 }
    }
}

pub(super) struct Reader {
    run: Arc<Run>,
    side: Side,
    id: TopicPartition,
    pub(super) position: Position,
    /// Where the empty batches begin, if it has last read some.
    gap_start: Option<i64>,
    /// The leader epoch in which the position was found to be valid.
    validated_in: Option<(Side, i32)>,
}

impl Reader {
    pub(super) fn new(run: &Arc<Run>, side: Side, id: TopicPartition) -> Self {
        Self {
            run: run.clone(),
            side,
            id,
            position: Position::at(0),
            gap_start: None,
            validated_in: None,
        }
    }

    /// Reads at either side until the run ends, and then up to the end of the log.
    pub(super) async fn run(mut self) {
        let (run, id) = (self.run.clone(), self.id);
        let end = || run.with_partition(id, |it| it.at(run.source()).log.end);
        while !run.stop.is_cancelled() || self.position.offset < end() {
            run.pause(200).await;
            // Consumers don't read from a mirror that may have diverged.
            let may_part = run.with_partition(id, |it| it.may_part);
            if run.chance(15) && (!may_part || self.side != run.source()) {
                self.side = self.side.other();
            }
            self.poll().await;
        }
    }

    /// Validates the position if the leader is new, and fetches once.
    pub(super) async fn poll(&mut self) -> Option<()> {
        let cluster = self.run.cluster(self.side).clone();
        let image = cluster.random_serving_node()?.raft.image();
        let registration = image.partition(&self.id)?;
        let epoch = registration.leader_epoch.get();
        let node = cluster.machines[registration.leader?.get() as usize].serving_node()?;
        if epoch < self.position.epoch {
            return None;
        }
        if self.position.epoch >= 0 && self.validated_in != Some((self.side, epoch)) {
            self.validate(&node, epoch).await?;
        }
        self.validated_in = Some((self.side, epoch));
        self.fetch(&node, epoch).await
    }

    async fn validate(&mut self, node: &Arc<ServingNode>, leader_epoch: i32) -> Option<()> {
        let (run, side, position) = (&self.run, self.side, self.position);
        let partition = message!(OffsetForLeaderPartition {
            partition: self.id.partition.get(),
            current_leader_epoch: leader_epoch,
            leader_epoch: position.epoch,
        });
        let request = message!(OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![message!(OffsetForLeaderTopic {
                topic: run.with_partition(self.id, |it| it.topic.name.as_str().into()),
                partitions: vec![partition],
            })],
        });
        let response = run.cluster(side).send(node, 4, &request).await?;
        let found = Some(&response.topics[0].partitions[0]).filter(|it| it.error_code == 0)?;
        run.count("positions validated");
        let (end, epoch) = (found.end_offset, found.leader_epoch);
        if end >= position.offset {
            return Some(());
        }
        let answer =
            format!("{side:?} tells a consumer at {position:?} that {epoch} ends at {end}");
        note!(run.trace, "{answer}");
        run.count("truncations seen by consumers");
        // A mirror's empty batch has the epoch before the gap, which may end within it at the source.
        if self.gap_start.take().is_none_or(|start| end < start) {
            run.check_partition(self.id, |partition| {
                may_be_lost(partition, position).then_some(()).ok_or(answer)
            });
        }
        self.position = Position::at(end.max(0));
        Some(())
    }

    async fn fetch(&mut self, node: &Arc<ServingNode>, leader_epoch: i32) -> Option<()> {
        let (run, side, position) = (&self.run, self.side, self.position);
        let partition = message!(FetchPartition {
            partition: self.id.partition.get(),
            current_leader_epoch: leader_epoch,
            fetch_offset: position.offset,
            partition_max_bytes: 1 + run.below(1_000) as i32,
        });
        let request = message!(FetchRequest {
            topics: vec![message!(FetchTopic {
                topic_id: wire_id(self.id.topic),
                partitions: vec![partition],
            })],
        });
        let mut response = run.cluster(side).send(node, 13, &request).await?;
        let data = response.responses.remove(0).partitions.remove(0);
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            let offsets = node.partitions.get(&self.id)?.offsets();
            run.check_partition(self.id, |partition| {
                let is_deleted = position.offset < partition.deleted_end;
                let is_explained = is_deleted || may_be_lost(partition, position);
                is_explained
                    .then_some(())
                    .ok_or_else(|| format!("{position:?} is out of range at {side:?}: {offsets:?}"))
            });
            self.position = Position::at(offsets.log_start.get());
            self.gap_start = None;
            return None;
        }
        let batches = parse_batches(&data.records?);
        for Batch { header, .. } in &batches {
            let start = self.gap_start.unwrap_or(header.base_offset);
            self.gap_start = (header.count == 0).then_some(start);
        }
        let header = batches.last()?.header;
        self.position = Position {
            offset: header.end().get(),
            epoch: header.leader_epoch,
        };
        Some(())
    }
}

/// Whether the record before a position may be missing at one side, and will never be copied.
fn may_be_lost(partition: &PartitionHistory, position: Position) -> bool {
    let is_at = |side| {
        let entry = partition.entry(side, position.offset - 1);
        entry.is_some_and(|it| position.epoch < 0 || it.header.leader_epoch == position.epoch)
    };
    let has_reason = partition.was_lossy || partition.has_late_records;
    // The checker learns of an unclean election when it sees the new leader.
    let is_unsettled = (partition.sides.iter()).any(|it| it.may_truncate_from == Some(0));
    has_reason && (is_unsettled || !Side::BOTH.into_iter().all(is_at))
}
