//! Logs one line for all partitions of a topic that are loaded at the same time.
//! A start or a failover can load many partitions, which would otherwise cause a line each.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::clock::Clock;
use parking_lot::Mutex;

/// The loads since the last time when there was none.
#[derive(Debug, Default, PartialEq, Eq)]
struct OverlappingLoads {
    /// The number of loads in progress.
    in_progress: usize,
    /// When the first load began.
    since: Duration,
    /// The number of completed loads.
    partitions: usize,
    /// The number of records that the completed loads have read.
    records: u64,
}

#[derive(Debug, PartialEq, Eq)]
struct LoadSummary {
    partitions: usize,
    records: u64,
    duration: Duration,
}

impl OverlappingLoads {
    fn begin(&mut self, now: Duration) {
        if self.in_progress == 0 {
            *self = Self {
                since: now,
                ..Self::default()
            };
        }
        self.in_progress += 1;
    }

    fn complete(&mut self, records: u64) {
        self.partitions += 1;
        self.records += records;
    }

    /// Ends a load, whether it is complete or not. Returns a summary if it was the last one in
    /// progress, unless there were no records to load.
    fn end(&mut self, now: Duration) -> Option<LoadSummary> {
        self.in_progress -= 1;
        (self.in_progress == 0 && self.records > 0).then(|| LoadSummary {
            partitions: self.partitions,
            records: self.records,
            duration: now.saturating_sub(self.since),
        })
    }
}

/// Logs how many partitions a coordinator has loaded, and how long that took.
pub(super) struct LoadReporter {
    topic: &'static str,
    clock: Arc<dyn Clock>,
    loads: Mutex<OverlappingLoads>,
}

impl LoadReporter {
    pub(super) fn new(topic: &'static str, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            topic,
            clock,
            loads: Mutex::default(),
        })
    }

    /// Begins a load. It ends when the guard is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> LoadGuard {
        self.loads.lock().begin(self.clock.monotonic());
        LoadGuard(Arc::clone(self))
    }
}

/// A load in progress.
pub(super) struct LoadGuard(Arc<LoadReporter>);

impl LoadGuard {
    /// Ends a load that has succeeded.
    pub(super) fn complete(self, records: u64) {
        self.0.loads.lock().complete(records);
    }
}

impl Drop for LoadGuard {
    fn drop(&mut self) {
        let summary = self.0.loads.lock().end(self.0.clock.monotonic());
        if let Some(summary) = summary {
            tracing::info!(
                partitions = summary.partitions,
                records = summary.records,
                ms = summary.duration.as_millis() as u64,
                "loaded {}",
                self.0.topic
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn overlapping_loads_have_one_summary() {
        let mut loads = OverlappingLoads::default();
        for now in 0..50 {
            loads.begin(ms(now));
        }
        for now in 50..99 {
            loads.complete(2);
            assert_eq!(loads.end(ms(now)), None);
        }
        loads.complete(2);
        assert_eq!(
            loads.end(ms(99)),
            Some(LoadSummary {
                partitions: 50,
                records: 100,
                duration: ms(99)
            })
        );
        loads.begin(ms(200));
        loads.complete(1);
        assert_eq!(
            loads.end(ms(205)),
            Some(LoadSummary {
                partitions: 1,
                records: 1,
                duration: ms(5)
            }),
            "a later load has its own summary"
        );
    }

    #[test]
    fn failed_loads_are_not_counted_and_without_records_there_is_no_summary() {
        let mut loads = OverlappingLoads::default();
        loads.begin(ms(0));
        loads.complete(0);
        assert_eq!(loads.end(ms(1)), None);
        loads.begin(ms(2));
        loads.begin(ms(2));
        loads.complete(3);
        assert_eq!(loads.end(ms(3)), None);
        assert_eq!(
            loads.end(ms(4)),
            Some(LoadSummary {
                partitions: 1,
                records: 3,
                duration: ms(2)
            })
        );
    }
}
