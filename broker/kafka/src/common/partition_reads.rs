//! What Fetch and ShareFetch have in common: they read partitions, and wait for them to change.

use std::sync::Arc;

use chronik_core::log::{ReadBatches, ReadError};
use chronik_core::stream::{DataWaiter, Partition, PartitionError, ReadRequest};
use tokio::sync::Notify;

use super::offload::OffloadPool;

/// Wakes a delayed fetch when one of its partitions has changed.
#[derive(Default)]
pub(crate) struct ChangeNotifier(Notify);

impl ChangeNotifier {
    pub(crate) async fn notified(&self) {
        self.0.notified().await;
    }
}

impl DataWaiter for ChangeNotifier {
    fn changed(&self) {
        self.0.notify_one();
    }
}

/// Reads on this thread what is in memory, and on another what has to come from the disk.
pub(crate) async fn read_partition(
    partition: &Arc<Partition>,
    request: ReadRequest,
    disk_reads: &OffloadPool,
) -> Result<ReadBatches, PartitionError> {
    match partition.read(&request) {
        Err(PartitionError::Read(ReadError::WouldBlock)) => {
            let partition = Arc::clone(partition);
            let request = ReadRequest {
                may_block: true,
                ..request
            };
            disk_reads.run(move || partition.read(&request)).await
        }
        read => read,
    }
}
