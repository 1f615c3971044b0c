//! The writes of a shard: records for the log, and what the shard does once they are written.

use std::fmt;
use std::sync::Arc;

use chronik_base::ids::ProducerId;
use chronik_protocol::ErrorCode;

use crate::group::classic::{GroupWriteCompletion, LeaveResponse};
use crate::group::records::{CommittedOffset, CoordinatorRecord, OffsetKey};
use crate::runtime::{Reply, TransactionMarker, WriteKind};

/// Maximum size of the tombstones in one write, in bytes.
const MAX_TOMBSTONE_BYTES: usize = 256 << 10;
/// Upper bound for the size of a tombstone without the names in its key.
const TOMBSTONE_OVERHEAD: usize = 48;

pub(crate) type LogWrite = crate::runtime::LogWrite<CoordinatorRecord, WriteCompletion>;

/// What the shard does once a write is durable and replicated, or has failed.
#[derive(Debug)]
pub enum WriteCompletion {
    /// The records are applied already, and no client waits for them.
    Nothing,
    /// Sends a response if the write has succeeded.
    Respond(WaitingResponse),
    /// Passes the result to the group that made the write.
    Group {
        group: Arc<str>,
        completion: GroupWriteCompletion,
    },
    /// Responds to LeaveGroup.
    Leave {
        response: LeaveResponse,
        reply: Reply<LeaveResponse>,
    },
    /// Makes committed offsets visible, and responds to OffsetCommit.
    OffsetCommit {
        group: Arc<str>,
        offsets: Vec<(OffsetKey, CommittedOffset)>,
        /// With a transaction, the offsets become visible with its marker.
        transaction: Option<ProducerId>,
        reply: Reply<Result<(), ErrorCode>>,
    },
    /// Commits or drops the offsets of a transaction.
    Marker {
        marker: TransactionMarker,
        reply: Reply<Result<(), ErrorCode>>,
    },
    /// Removes offsets, and responds to OffsetDelete if a client asked for the deletion.
    OffsetDeletion {
        group: Arc<str>,
        keys: Vec<OffsetKey>,
        response: Option<OffsetDeleteResponse>,
    },
    /// Removes a group with the last of its offsets, and responds to DeleteGroups if a client asked
    /// for the deletion.
    GroupDeletion {
        group: Arc<str>,
        keys: Vec<OffsetKey>,
        reply: Option<Reply<ErrorCode>>,
    },
}

/// Sends a response of any type.
pub struct WaitingResponse(pub(super) Box<dyn FnOnce() + Send>);

impl fmt::Debug for WaitingResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WaitingResponse")
    }
}

/// The response to OffsetDelete: the error code of each partition, in the order of the request.
#[derive(Debug)]
pub struct OffsetDeleteResponse {
    pub errors: Vec<ErrorCode>,
    pub reply: Reply<Result<Vec<ErrorCode>, ErrorCode>>,
}

/// Writes the tombstones of offsets whose deletion no client waits for.
pub(super) fn delete_offsets(writes: &mut Vec<LogWrite>, group: &Arc<str>, keys: Vec<OffsetKey>) {
    for keys in split_deletion(group, keys) {
        writes.push(offset_deletion(group, keys, None));
    }
}

/// The write that deletes these offsets. They must fit into one batch.
pub(super) fn offset_deletion(
    group: &Arc<str>,
    keys: Vec<OffsetKey>,
    response: Option<OffsetDeleteResponse>,
) -> LogWrite {
    LogWrite {
        kind: WriteKind::Deferred,
        records: keys.iter().map(|key| key.record(group, None)).collect(),
        completion: WriteCompletion::OffsetDeletion {
            group: group.clone(),
            keys,
            response,
        },
    }
}

/// Splits the offsets to delete into parts that fit into one batch each, because a group may have
/// more offsets than that.
pub(super) fn split_deletion(group: &str, keys: Vec<OffsetKey>) -> Vec<Vec<OffsetKey>> {
    split_by_size(keys, MAX_TOMBSTONE_BYTES, |key| {
        group.len() + key.topic.len() + TOMBSTONE_OVERHEAD
    })
}

/// Splits items into consecutive parts of at most `max_bytes`. A larger item is a part of its own.
pub(super) fn split_by_size<T>(
    items: Vec<T>,
    max_bytes: usize,
    size: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut parts: Vec<Vec<T>> = Vec::new();
    let mut free_bytes = 0;
    for item in items {
        let bytes = size(&item);
        match parts.last_mut() {
            Some(part) if bytes <= free_bytes => {
                free_bytes -= bytes;
                part.push(item);
            }
            _ => {
                free_bytes = max_bytes.saturating_sub(bytes);
                parts.push(vec![item]);
            }
        }
    }
    parts
}
