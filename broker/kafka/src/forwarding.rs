//! The interface to the part of a node that passes records for mirror topics on to their source
//! (mirroring rule 23).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::Offset;
use chronik_core::stream::Partition;
use chronik_protocol::ErrorCode;
use futures::future::BoxFuture;

/// A batch that the source has appended, and that is committed in this cluster too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForwardedBatch {
    pub base_offset: Offset,
    /// `None` unless the source has set the timestamps.
    pub log_append_time_ms: Option<i64>,
}

/// The error for a batch that was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardError {
    pub code: ErrorCode,
    pub message: String,
}

pub trait ProduceForwarder: Send + Sync {
    /// Queues a batch for the source before it returns, so batches keep the order of the calls. The
    /// batch is sent even if the result is dropped.
    fn forward(
        &self,
        partition: Arc<Partition>,
        records: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<ForwardedBatch, ForwardError>>;
}
