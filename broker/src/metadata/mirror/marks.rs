//! What mirroring adds to a partition's registration, and how elections change it.

use chronik_base::ids::{LeaderEpoch, NodeId, Offset, ProducerId};

use crate::metadata::topology::PartitionRegistration;

/// What mirroring adds to a partition's registration. Its replicas see it together with the leader epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorMarks {
    /// Whether the log has the source's epochs, and takes no other records (rule 4).
    pub is_mirror: bool,
    /// What the leader has to do to its log before it serves or streams (rule 8).
    pub reset: Option<LogReset>,
    /// The replicas that were not in the ISR since a reset. Each may keep its records only below the offset.
    pub stale_replicas: Vec<(NodeId, Offset)>,
    /// The last promotion or failover.
    pub takeover: Option<Takeover>,
    /// Set at a source whose topic is being promoted elsewhere (rule 20).
    pub fence: Option<WriteFence>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogReset {
    /// Drops the records from this offset on.
    TruncateTo(Offset),
    /// Drops all records, and begins again at this offset.
    RestartAt(Offset),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Takeover {
    /// Leaders abort the open transactions of lower epochs before they accept writes (rule 22).
    pub epoch: LeaderEpoch,
    /// They also clear the state of lower producer ids, which this cluster gave out too (rule 19).
    pub clears_producers_below: Option<ProducerId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteFence {
    /// Only transactions that have begun may write.
    Draining,
    /// Only transactions that are open in the partition may write, or get a marker.
    Closed,
}

impl LogReset {
    /// The offset below which records stay.
    fn kept_end(self) -> Offset {
        match self {
            Self::TruncateTo(end) => end,
            Self::RestartAt(_) => Offset::FIRST,
        }
    }
}

impl MirrorMarks {
    /// The offset below which a stale replica may keep its records. `None` if it is not stale.
    pub fn stale_from(&self, replica: NodeId) -> Option<Offset> {
        let mut stale = self.stale_replicas.iter();
        stale.find(|it| it.0 == replica).map(|it| it.1)
    }
}

impl PartitionRegistration {
    /// Whether the log is a copy of the source's, and takes no other records.
    pub fn is_mirror(&self) -> bool {
        self.mirror.as_ref().is_some_and(|marks| marks.is_mirror)
    }

    /// What the leader has to do to its log before it serves.
    pub fn pending_reset(&self) -> Option<LogReset> {
        self.mirror.as_ref()?.reset
    }

    pub fn write_fence(&self) -> Option<WriteFence> {
        self.mirror.as_ref()?.fence
    }

    /// Whether setting this fence changes nothing. A closed fence never goes back to draining, because
    /// a promotion may rely on it.
    pub fn meets_fence(&self, wanted: Option<WriteFence>) -> bool {
        let fence = self.write_fence();
        fence == wanted || (fence == Some(WriteFence::Closed) && wanted.is_some())
    }

    /// Changes the marks. Those that say nothing are removed.
    pub(in crate::metadata) fn change_marks(&mut self, change: impl FnOnce(&mut MirrorMarks)) {
        let mut marks = self.mirror.take().unwrap_or_default();
        change(&mut marks);
        self.mirror = (*marks != MirrorMarks::default()).then_some(marks);
    }

    /// Makes the leader reset its log. All other replicas are stale, each from the lowest offset of the
    /// resets that it has missed.
    pub(in crate::metadata) fn begin_reset(&mut self, reset: LogReset) {
        let marks = self.mirror.get_or_insert_default();
        let followers = self.replicas.iter().filter(|&&it| Some(it) != self.leader);
        let stale = followers.map(|&replica| {
            let earlier = marks.stale_from(replica).unwrap_or(reset.kept_end());
            (replica, earlier.min(reset.kept_end()))
        });
        marks.stale_replicas = stale.collect();
        marks.reset = Some(reset);
    }

    /// A leader that has missed a reset makes up for it. Otherwise it could have other records than its
    /// followers under the same epochs. Only an unclean election chooses such a leader.
    pub(in crate::metadata) fn pass_reset_to(&mut self, leader: NodeId) {
        let Some(marks) = &self.mirror else {
            return;
        };
        let reset = match (marks.reset, marks.stale_from(leader)) {
            (Some(LogReset::TruncateTo(end)), Some(stale)) => LogReset::TruncateTo(end.min(stale)),
            (Some(pending), _) => pending,
            (None, Some(stale)) => LogReset::TruncateTo(stale),
            (None, None) => return,
        };
        self.begin_reset(reset);
    }

    /// A replica is no longer stale once it is in the ISR, or removed.
    pub(in crate::metadata) fn update_stale_replicas(&mut self) {
        if let Some(marks) = &self.mirror {
            let mut stale = marks.stale_replicas.clone();
            stale.retain(|(it, _)| self.replicas.contains(it) && !self.isr.contains(it));
            self.change_marks(|marks| marks.stale_replicas = stale);
        }
    }
}
