//! What Fetch and ShareFetch have in common: they read partitions, from the disk or from the object
//! store, and wait for them to change.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::Offset;
use chronik_core::log::{ReadBatches, ReadError};
use chronik_core::stream::{DataWaiter, Partition, PartitionError, ReadRequest};
use chronik_remote::read::{RemoteRead, RemoteReadError, RemoteReadRequest, RemoteReader};
use tokio::sync::Notify;

use super::errors::ReadFailure;
use super::offload::OffloadPool;
use crate::Broker;

/// The delay of a response with nothing but an error that may last. Clients fetch again at once.
pub(crate) const ERROR_DELAY: Duration = Duration::from_millis(100);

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

/// The outcome of a read.
pub(crate) enum PartitionRead {
    Batches(ReadBatches),
    /// The records at this offset are being downloaded. See [`PartitionReader::when_downloaded`].
    Downloading(Offset),
}

/// Reads records wherever they are.
#[derive(Clone, Copy)]
pub(crate) struct PartitionReader<'a> {
    disk_reads: &'a OffloadPool,
    remote: Option<&'a RemoteReader>,
}

impl<'a> PartitionReader<'a> {
    pub(crate) fn new(broker: &'a Broker) -> Self {
        Self::with(&broker.offload.disk, broker.remote.as_deref())
    }

    pub(crate) fn with(disk_reads: &'a OffloadPool, remote: Option<&'a RemoteReader>) -> Self {
        Self { disk_reads, remote }
    }

    /// Reads on this thread what is in memory, and on another what has to come from the disk. Never
    /// waits for the object store.
    pub(crate) async fn read(
        self,
        partition: &Arc<Partition>,
        mut request: ReadRequest,
    ) -> Result<PartitionRead, ReadFailure> {
        loop {
            let offsets = &request.offsets;
            if (offsets.log_start.get()..offsets.local_start.get()).contains(&request.from)
                && let Some(remote) = self.remote
            {
                match read_remote(remote, partition, &request)? {
                    RemoteRead::Batches(batches) => return Ok(PartitionRead::Batches(batches)),
                    RemoteRead::Downloading(at) => return Ok(PartitionRead::Downloading(at)),
                    RemoteRead::Local => request.from = request.offsets.local_start.get(),
                }
            }
            let read = match partition.read(&request) {
                Err(PartitionError::Read(ReadError::WouldBlock)) => {
                    let partition = Arc::clone(partition);
                    let request = ReadRequest {
                        may_block: true,
                        ..request
                    };
                    self.disk_reads.run(move || partition.read(&request)).await
                }
                read => read,
            };
            match read {
                // Local retention has just removed the segment.
                Err(PartitionError::Read(ReadError::Remote { local_start, .. }))
                    if local_start > request.offsets.local_start =>
                {
                    request.offsets.local_start = local_start;
                }
                read => return Ok(PartitionRead::Batches(read?)),
            }
        }
    }

    /// Notifies a fetch when the download that one of its reads has asked for has ended.
    pub(crate) fn when_downloaded(
        self,
        partition: &Partition,
        offset: Offset,
        notifier: &Arc<ChangeNotifier>,
    ) {
        let remote = self.remote.expect("only a node with a store downloads");
        remote.when_ready(
            partition.id(),
            offset,
            Arc::<ChangeNotifier>::downgrade(notifier),
        );
    }
}

fn read_remote(
    remote: &RemoteReader,
    partition: &Partition,
    request: &ReadRequest,
) -> Result<RemoteRead, ReadFailure> {
    let offsets = &request.offsets;
    let read = remote.read(&RemoteReadRequest {
        partition: partition.id(),
        from: Offset::new(request.from),
        upto: if request.read_committed {
            offsets.last_stable
        } else {
            offsets.high_watermark
        },
        local_start: offsets.local_start,
        max_bytes: request.max_bytes,
        at_least_one: request.at_least_one,
        read_committed: request.read_committed,
    });
    read.map_err(|error| match error {
        // The metadata has the new log start before the replica.
        RemoteReadError::Deleted { log_start } => ReadFailure::from(ReadError::OutOfRange {
            offset: request.from,
            start: log_start,
            end: offsets.high_watermark,
        }),
        error => ReadFailure::Remote(error),
    })
}
