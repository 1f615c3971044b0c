//! What a replica keeps if its partition is or was a mirror, or is fenced for one, and how that changes
//! its replication (mirroring rules 4, 6 and 8).

use chronik_base::ids::{LeaderEpoch, NodeId, Offset};

use super::Partition;
use super::role::Prerequisite;
use super::state::{ReplicaState, Role};
use crate::log::{AppendError, EpochEntry};
use crate::metadata::mirror::{LogReset, MirrorMarks};
use crate::stream::replication::FollowerState;

#[derive(Default)]
pub(super) struct MirrorState {
    /// Of the newest registration.
    pub(super) marks: MirrorMarks,
    /// After this process has truncated the log: the newest epoch that it had, and its new end.
    pub(super) truncation: Option<(LeaderEpoch, Offset)>,
    /// The epoch history of the leader, at the start of its newest session.
    pub(super) leader_epochs: Vec<EpochEntry>,
    /// The epoch in which this node, as the leader, has found that the source continues the log.
    pub(super) matches_source_in: Option<LeaderEpoch>,
}

impl MirrorState {
    /// Whether the log may have the epochs of another cluster.
    pub(super) fn has_source_epochs(&self) -> bool {
        self.marks.is_mirror || self.marks.takeover.is_some()
    }
}

impl ReplicaState {
    pub(super) fn is_mirror(&self) -> bool {
        self.mirror.as_ref().is_some_and(|it| it.marks.is_mirror)
    }

    /// Takes the marks of a new registration.
    pub(super) fn set_mirror_marks(&mut self, marks: Option<&MirrorMarks>) {
        let Some(marks) = marks else {
            self.mirror = None;
            return;
        };
        self.mirror.get_or_insert_default().marks.clone_from(marks);
    }

    /// The reset that this node has to perform before it leads.
    pub(super) fn due_reset(&self) -> Option<LogReset> {
        match self.role {
            Role::LeaderElect(Prerequisite::MirrorReset(reset)) => Some(reset),
            _ => None,
        }
    }

    /// Whether a replica may have records that a reset has removed.
    pub(super) fn is_stale(&self, node: NodeId) -> bool {
        let mirror = self.mirror.as_ref();
        mirror.is_some_and(|mirror| mirror.marks.stale_from(node).is_some())
    }

    /// The most that a follower outside the ISR and the ELR may keep of its log, whatever the epochs say.
    ///
    /// Two leaders may have fetched different batches for the same offsets, in the same epoch of the
    /// source: it may have compacted its log in between. So the follower keeps only what it knows to be
    /// committed, unless it has the rest from this leader.
    pub(super) fn mirror_limit(
        &self,
        follower: NodeId,
        log: &FollowerState,
        log_start: Offset,
    ) -> Option<Offset> {
        let mirror = self.mirror.as_ref()?;
        if self.leader()?.resumed_followers.contains(&follower) {
            return None;
        }
        // If the leader has begun again, so does the follower, without its producers and epochs.
        let stale_from = mirror.marks.stale_from(follower);
        let stale_from = stale_from.map(|from| {
            if from > log_start {
                from
            } else {
                Offset::FIRST
            }
        });
        stale_from.into_iter().chain(log.high_watermark).min()
    }
}

impl Partition {
    /// Fills the gap that the leader's compaction has left before a batch, with the epochs that the
    /// leader has there. With that of the batch, a consumer whose position is in the gap would see a
    /// truncation (mirroring rule 6). Returns the log's end, which may still be below `to`.
    pub(super) fn fill_with_leader_epochs(
        &self,
        mut end: Offset,
        to: Offset,
    ) -> Result<Offset, AppendError> {
        let mut parts = Vec::new();
        if let Some(mirror) = &self.state.lock().mirror {
            let epochs = &mirror.leader_epochs;
            let first = epochs.partition_point(|it| it.start <= end);
            for (at, entry) in epochs.iter().enumerate().skip(first.saturating_sub(1)) {
                // The newest epoch may have ended since. Only one of the source may be stretched.
                let next = epochs.get(at + 1).map(|next| next.start);
                match next.or(mirror.marks.is_mirror.then_some(to)) {
                    Some(next) if entry.start < to => parts.push((entry.epoch, next.min(to))),
                    _ => break,
                }
            }
        }
        for (epoch, part_end) in parts {
            let last_epoch = self.log.offsets_and_last_epoch().1;
            self.log
                .fill_to(part_end, last_epoch.map_or(epoch, |last| last.max(epoch)))?;
            end = end.max(part_end);
        }
        Ok(end)
    }
}
