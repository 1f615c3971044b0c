//! One node of the simulated cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use chronik_base::ids::{BrokerEpoch, NodeId, Offset};
use chronik_base::io::disk::sim::SimDisk;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;
use chronik_base::timeouts::TimeoutScale;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::log::{FetchIsolation, LogConfig, LogManager, LogReadRequest, RemotePolicy};
use crate::metadata::Image;
use crate::stream::testing::{FixedSettings, open_logs};
use crate::stream::{Partition, ReplicaManager};
use crate::wal::{Durability, GroupCommitWal, Stepper, WalOptions};

/// A node, running or not.
pub(super) struct Member {
    id: NodeId,
    disk: SimDisk,
    min_insync: usize,
    config: Arc<LogConfig>,
    /// How often its disk was replaced by an empty one.
    wipes: u128,
    pub(super) epoch: BrokerEpoch,
    /// Index in `Cluster::images` of the newest image that the node has applied.
    pub(super) image_at: usize,
    is_full: bool,
    running: Option<Running>,
}

struct Running {
    partitions: Arc<ReplicaManager>,
    logs: Arc<LogManager>,
    stepper: Arc<Mutex<Stepper>>,
}

impl Member {
    pub(super) fn start(
        id: NodeId,
        epoch: BrokerEpoch,
        min_insync: usize,
        config: LogConfig,
    ) -> Self {
        let mut member = Self {
            id,
            disk: SimDisk::new(),
            min_insync,
            config: Arc::new(config),
            wipes: 0,
            epoch,
            image_at: 0,
            is_full: false,
            running: None,
        };
        member.restart(epoch);
        member
    }

    pub(super) fn restart(&mut self, epoch: BrokerEpoch) {
        self.epoch = epoch;
        self.set_full(false);
        let options = WalOptions {
            journal_file_bytes: 1 << 16,
            journal_files: 3,
            queue_bytes: 1 << 20,
            direct_sync_bytes: 1 << 14,
            writeback_bytes: 1 << 10,
            // Deferred writes are never refused, and tests need a disk that refuses them.
            deferred_bytes: if self.id.get() == 0 { 0 } else { 64 << 10 },
            reserve_bytes: 0,
            open_files: 16,
            durability: Durability::Fsync,
            inline_commit_time: std::time::Duration::ZERO,
            round_threads: 1,
            was_clean_shutdown: false,
        };
        let folder = PathBuf::from("data/wal/__commit");
        let (wal, stepper) =
            GroupCommitWal::open_stepped(Arc::new(self.disk.clone()), folder, options)
                .expect("the WAL can be opened");
        let stepper = Arc::new(Mutex::new(stepper));
        let logs = while_stepping(&stepper, || open_logs(&self.disk, &wal));
        let settings = FixedSettings {
            log: Mutex::new(Arc::clone(&self.config)),
            min_insync: AtomicUsize::new(self.min_insync),
        };
        let partitions = ReplicaManager::new(
            self.id,
            epoch,
            crate::stream::testing::only_dir(&logs),
            Arc::new(settings),
            TimeoutScale::default(),
        );
        partitions.set_remote_policy(RemotePolicy {
            may_remove: true,
            ..RemotePolicy::default()
        });
        self.running = Some(Running {
            partitions,
            logs,
            stepper,
        });
    }

    pub(super) fn id(&self) -> NodeId {
        self.id
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn partitions(&self) -> Option<&Arc<ReplicaManager>> {
        self.running.as_ref().map(|running| &running.partitions)
    }

    pub(super) fn apply(&self, image: &Arc<Image>) -> bool {
        let Some(Running {
            partitions,
            stepper,
            ..
        }) = &self.running
        else {
            return false;
        };
        while_stepping(stepper, || partitions.apply(image))
            .expect("the simulated disk has not failed");
        true
    }

    /// Runs something that waits for the WAL.
    pub(super) fn blocking<T: Send>(
        &self,
        work: impl FnOnce(&ReplicaManager) -> T + Send,
    ) -> Option<T> {
        let Running {
            partitions,
            stepper,
            ..
        } = self.running.as_ref()?;
        Some(while_stepping(stepper, || work(partitions)))
    }

    pub(super) fn flush(&self) {
        if let Some(running) = &self.running {
            running
                .stepper
                .lock()
                .run()
                .expect("the simulated disk has not failed");
        }
    }

    /// Writes the checkpoints of the logs, unless the disk is full.
    pub(super) fn maintain(&self) {
        if let Some(Running { logs, stepper, .. }) = self.running.as_ref().filter(|_| !self.is_full)
        {
            while_stepping(stepper, || logs.close()).expect("the simulated disk has not failed");
        }
    }

    /// Does the background work, unless the disk is full.
    pub(super) fn apply_retention(&self) {
        if let Some(Running { logs, stepper, .. }) = self.running.as_ref().filter(|_| !self.is_full)
        {
            while_stepping(stepper, || logs.maintain()).expect("the simulated disk has not failed");
        }
    }

    /// Compacts the logs that are due.
    pub(super) fn compact(&self) {
        self.apply_retention();
        if let Some(Running { logs, stepper, .. }) = &self.running {
            while_stepping(stepper, || logs.compact_due())
                .expect("the simulated disk has not failed");
        }
    }

    pub(super) fn set_full(&mut self, is_full: bool) {
        self.is_full = is_full;
        self.disk.set_capacity(is_full.then(|| self.disk.used()));
    }

    pub(super) fn crash(&mut self, power_loss: Option<u64>) {
        self.set_full(false);
        self.running = None;
        self.disk = power_loss.map_or_else(|| self.disk.kill(), |seed| self.disk.crash(seed));
    }

    pub(super) fn wipe(&mut self) {
        self.disk = SimDisk::new();
        self.wipes += 1;
    }

    /// Like `wipe`, but the data directory keeps its id.
    pub(super) fn lose_logs(&mut self) {
        self.disk = SimDisk::new();
    }

    /// The id of the data directory, which changes with each wipe. `first` is the original one.
    pub(super) fn directory(&self, first: Uuid) -> Uuid {
        Uuid::from_u128(first.as_u128() + (self.wipes << 64))
    }
}

/// Runs the WAL until `work` returns, which waits for it.
fn while_stepping<T: Send>(stepper: &Mutex<Stepper>, work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let working = scope.spawn(work);
        while !working.is_finished() {
            stepper
                .lock()
                .run()
                .expect("the simulated disk has not failed");
            std::thread::yield_now();
        }
        working.join().expect("no invariant is broken")
    })
}

/// The offsets and values of the local records below `upto`.
pub(super) fn records(replica: &Partition, upto: Offset) -> Vec<(i64, String)> {
    let log = replica.log();
    let mut records = Vec::new();
    let start = log.offsets().local_start;
    let mut from = start;
    while from < upto {
        let read = log
            .read(LogReadRequest {
                from,
                upto,
                max_bytes: 1 << 20,
                at_least_one: true,
                isolation: FetchIsolation::HighWatermark,
                may_block: true,
                min_region_bytes: None,
            })
            .expect("readable");
        let Some(end) = read.end else { break };
        for data in read.data {
            let mut left = &data[..];
            while !left.is_empty() {
                let header = BatchHeader::read_stored(left).expect("a whole batch");
                for record in Records::new(&left[HEADER_BYTES..header.size()], header.count) {
                    let record = record.expect("well formed");
                    let value =
                        String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
                    let offset = header.base_offset + i64::from(record.offset_delta);
                    // The log may start within a batch.
                    if offset >= start.get() {
                        records.push((offset, value));
                    }
                }
                left = &left[header.size()..];
            }
        }
        from = end;
    }
    records
}
