//! The data format in which the logs of a data directory are written. It follows the cluster version, so
//! that an earlier release can read the directory for as long as it may be started again.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// What only later formats contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FormatFeature {
    /// Checkpoints with purged ends, with a producer snapshot from before the recovery point, and with
    /// a seal. Producer snapshots with idle times.
    PurgedEnds,
    /// A copy of the checkpoint, which earlier releases would let get outdated. Replaced segments are
    /// added to the checkpoint at once, and a log with a hole gets checkpoints too.
    CheckpointCopy,
    /// A checkpoint says where it may lack segments, so that any other file is known as a leftover.
    UnlistedSegments,
    /// The seal has a checksum of the segments' names and lengths, and says whether the logs were verified.
    SealedSegments,
    /// Changes are appended to the checkpoint.
    CheckpointSections,
    /// Producer snapshots have the last batches of evicted producers.
    EvictedProducers,
}

impl FormatFeature {
    pub(super) fn since(self) -> u32 {
        match self {
            Self::PurgedEnds => 4,
            Self::CheckpointCopy => 5,
            Self::UnlistedSegments | Self::SealedSegments | Self::CheckpointSections => 6,
            Self::EvictedProducers => 7,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct DataFormat {
    /// 0 until it is known.
    number: AtomicU32,
    has_topic_settings: AtomicBool,
}

impl DataFormat {
    /// Returns the number before.
    pub(super) fn raise(&self, number: u32) -> u32 {
        self.number.fetch_max(number, Ordering::AcqRel)
    }

    /// Notes that the logs have their topics' settings. A purged end that was not recorded depends on them.
    pub(super) fn set_has_topic_settings(&self) {
        self.has_topic_settings.store(true, Ordering::Release);
    }

    pub(super) fn has(&self, feature: FormatFeature) -> bool {
        self.number.load(Ordering::Acquire) >= feature.since()
            && (feature != FormatFeature::PurgedEnds
                || self.has_topic_settings.load(Ordering::Acquire))
    }
}
