//! The leader of a mirror partition: it appends what another cluster has, and knows no source itself.
//! The rules are those in `docs/internals/mirroring.md`.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use tokio::sync::Notify;

use super::Partition;
use super::state::{LeaderRole, ReplicaState};
use crate::log::{AppendError, MirrorAppend, StartReason};
use crate::stream::{DataWaiter, PartitionError};
use crate::wal::Admission;

/// How far the leader of a mirror partition has copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MirrorPosition {
    /// The local one.
    pub leader_epoch: LeaderEpoch,
    pub log_start: Offset,
    /// The offset to fetch next.
    pub log_end: Offset,
    pub high_watermark: Offset,
    pub last_stable: Offset,
    /// Of the last batch. An empty batch has the epoch of the records before it (mirroring rule 6).
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether the ISR has its minimum, and all its members follow this leader. If not, appends fail.
    pub has_minimum_isr: bool,
}

impl Partition {
    /// Whether the log copies that of another cluster, and takes no other records.
    pub fn is_mirror(&self) -> bool {
        self.is_mirror.load(Ordering::Acquire)
    }

    /// Fails unless this node leads the partition as a mirror.
    pub fn mirror_position(&self) -> Result<MirrorPosition, PartitionError> {
        let state = self.state.lock();
        let (leader_epoch, leader) = state.mirror_leader()?;
        let (offsets, last_epoch) = self.log.offsets_and_last_epoch();
        Ok(MirrorPosition {
            leader_epoch,
            log_start: offsets.log_start,
            log_end: offsets.log_end,
            high_watermark: offsets.high_watermark,
            last_stable: offsets.last_stable,
            last_epoch,
            has_minimum_isr: self.is_followed_by_isr(leader),
        })
    }

    /// Records whether the source's log continues this one (mirroring rule 7). Fails unless this node
    /// leads in `epoch`, and holds only for that epoch.
    pub fn set_matches_source(
        &self,
        epoch: LeaderEpoch,
        matches: bool,
    ) -> Result<(), PartitionError> {
        let mut state = self.state.lock();
        state.mirror_leader_in(epoch)?;
        if let Some(mirror) = &mut state.mirror {
            mirror.matches_source_in = matches.then_some(epoch);
        }
        Ok(())
    }

    /// The high watermark, if this node leads the partition as a mirror, and knows that the offsets
    /// below it name the same records at the source (mirroring rule 14).
    pub fn matched_high_watermark(&self) -> Option<Offset> {
        let matched_epoch = || {
            let state = self.state.lock();
            let (epoch, _) = state.mirror_leader().ok()?;
            (state.mirror.as_ref()?.matches_source_in).filter(|it| *it == epoch)
        };
        let epoch = matched_epoch()?;
        let offsets = self.latest_offsets().ok()?;
        (matched_epoch() == Some(epoch)).then_some(offsets.high_watermark)
    }

    /// Appends all that it can of the raw records of a Fetch response, and returns before they are
    /// durable. They may begin below the log's end, have gaps, and end within a batch.
    ///
    /// Fails without appending anything unless this node leads in `epoch`, and the log ends at
    /// `expected_end`. After an error, `mirror_position` says where to continue.
    pub fn append_mirrored(
        &self,
        epoch: LeaderEpoch,
        expected_end: Offset,
        records: Bytes,
        admission: Admission,
    ) -> Result<MirrorAppend, PartitionError> {
        self.copy(epoch, || {
            self.log
                .append_mirrored(epoch, expected_end, &records, admission)
        })
    }

    /// Continues the log up to `to` without records, because the source's compaction has removed them.
    /// Fails like `append_mirrored`.
    pub fn fill_mirrored(
        &self,
        epoch: LeaderEpoch,
        expected_end: Offset,
        to: Offset,
    ) -> Result<(), PartitionError> {
        self.copy(epoch, || self.log.fill_mirrored(epoch, expected_end, to))
    }

    /// Moves the log start forward to the source's, but not past the high watermark (mirroring rule 9).
    pub fn follow_log_start(&self, epoch: LeaderEpoch, to: Offset) -> Result<(), PartitionError> {
        let before = {
            let state = self.state.lock();
            state.mirror_leader_in(epoch)?;
            let before = self.log.offsets().log_start;
            self.log.advance_log_start(to, StartReason::MirrorSource);
            before
        };
        self.announce_log_start(before);
        Ok(())
    }

    /// Waits until the source's records below `end` are committed here (mirroring rule 23). Fails after
    /// a reset, a takeover or the loss of the leadership, but not because the epoch is raised. The caller
    /// limits the time.
    pub async fn wait_mirrored(&self, end: Offset) -> Result<(), PartitionError> {
        struct Wake(Notify);

        impl DataWaiter for Wake {
            fn changed(&self) {
                self.0.notify_one();
            }
        }

        let wake = Arc::new(Wake(Notify::new()));
        let mut first_epoch = None;
        loop {
            {
                let mut state = self.state.lock();
                let leads_since = state.mirror_leader()?.1.leads_since;
                if *first_epoch.get_or_insert(leads_since) != leads_since {
                    return Err(PartitionError::NotLeader);
                }
                if state.high_watermark >= end {
                    return Ok(());
                }
                let waiter: Weak<Wake> = Arc::downgrade(&wake);
                let last = Offset::new(end.get() - 1);
                state.readers.push(last, false, waiter);
            }
            wake.0.notified().await;
        }
    }

    fn copy<T>(
        &self,
        epoch: LeaderEpoch,
        append: impl FnOnce() -> Result<T, AppendError>,
    ) -> Result<T, PartitionError> {
        let _gate = self.append_gate.read();
        if !self.is_followed_by_isr(self.state.lock().mirror_leader_in(epoch)?) {
            return Err(PartitionError::NotEnoughReplicas);
        }
        append().map_err(|error| {
            if error == AppendError::DiskFull {
                self.on_disk_full(&mut self.state.lock());
            }
            error.into()
        })
    }

    /// Whether the ISR has its minimum, and each member has dropped its batches beyond this log's end.
    /// The source's epochs could not tell them from those that it sends now (mirroring rule 4).
    pub(super) fn is_followed_by_isr(&self, leader: &LeaderRole) -> bool {
        let isr = &leader.isr;
        let mut members = isr.replicas().filter(|node| isr.is_member(*node));
        isr.has_minimum()
            && members.all(|node| node == self.node || leader.resumed_followers.contains(&node))
    }
}

impl ReplicaState {
    fn mirror_leader(&self) -> Result<(LeaderEpoch, &LeaderRole), PartitionError> {
        let leader = self.leader().filter(|_| self.is_mirror());
        self.epoch.zip(leader).ok_or(PartitionError::NotLeader)
    }

    fn mirror_leader_in(&self, epoch: LeaderEpoch) -> Result<&LeaderRole, PartitionError> {
        self.check_epoch(Some(epoch.get()))?;
        Ok(self.mirror_leader()?.1)
    }
}
