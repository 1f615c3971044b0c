//! Why followers leave the ISRs of the partitions that this node leads, and how often the ISRs change.

use std::sync::atomic::{AtomicU64, Ordering};

/// Why a follower leaves an ISR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShrinkReason {
    /// It has not caught up for `replica.lag.time.max.ms`.
    Lag,
    /// Its link has failed, and it has acknowledged no records since.
    Link,
    DiskFull,
    /// It is degraded, and the ISR can spare it.
    Degraded,
    /// The metadata says that it is fenced, offline or damaged, or no longer a replica.
    Metadata,
}

impl ShrinkReason {
    pub const ALL: [Self; 5] = [
        Self::Lag,
        Self::Link,
        Self::DiskFull,
        Self::Degraded,
        Self::Metadata,
    ];

    /// The label of the metric.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lag => "lag",
            Self::Link => "link",
            Self::DiskFull => "disk_full",
            Self::Degraded => "degraded",
            Self::Metadata => "metadata",
        }
    }
}

/// Counts the followers that have left and joined.
#[derive(Debug, Default)]
pub struct IsrCounters {
    shrinks: [AtomicU64; ShrinkReason::ALL.len()],
    expands: AtomicU64,
}

impl IsrCounters {
    pub fn shrinks(&self, reason: ShrinkReason) -> u64 {
        self.shrinks[reason as usize].load(Ordering::Relaxed)
    }

    pub fn expands(&self) -> u64 {
        self.expands.load(Ordering::Relaxed)
    }

    pub(super) fn count_shrink(&self, reason: ShrinkReason) {
        self.shrinks[reason as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_expand(&self) {
        self.expands.fetch_add(1, Ordering::Relaxed);
    }
}
