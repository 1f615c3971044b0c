//! Writes the dead letters of a share partition, one batch at a time, and tries again until that
//! succeeds. It runs beside the task that stores the state, so acknowledgements don't wait for it.

use std::time::Duration;

use chronik_base::io::rate_limited_log::RateLimitedLog;
use tokio::time::{Instant, sleep};

use super::SharePartition;
use crate::share_partition::ShareError;
use crate::share_partition::dead_letters::DeadLetterError;

static FAILURES: RateLimitedLog = RateLimitedLog::new("failed writes to dead-letter topics");

const MAX_BATCH_RECORDS: i64 = 1_000;
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);
/// How often the same error is logged while it lasts.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// The attempts that have failed since the last success.
#[derive(Default)]
struct Outage {
    /// The pause after the last attempt.
    delay: Duration,
    /// The last error that was logged.
    logged: Option<(String, Instant)>,
}

impl SharePartition {
    /// Runs until this node's leadership has ended.
    pub(super) async fn write_dead_letters(&self) -> ShareError {
        let mut outage: Option<Outage> = None;
        loop {
            if let Err(error) = self.check_leader() {
                return error;
            }
            // Probe the topic with a single record, to avoid wasted reads while it is unavailable.
            let max_records = outage.as_ref().map_or(MAX_BATCH_RECORDS, |_| 1);
            let (state_epoch, records) = {
                let state = self.state.lock();
                (state.state_epoch, state.records.archiving(max_records))
            };
            if records.is_empty() {
                self.wake_archiving.notified().await;
                continue;
            }
            let writer = &self.context.dead_letters;
            match writer.write(&self.key.group, &self.replica, &records).await {
                Ok(end_offset) => {
                    if outage.take().is_some_and(|it| it.logged.is_some()) {
                        self.log_recovery();
                    }
                    let mut state = self.state.lock();
                    // Otherwise the group's offsets were reset meanwhile.
                    if state.state_epoch == state_epoch {
                        state.records.archive(&records, end_offset);
                        self.wake_task.notify_one();
                    }
                }
                Err(error) => {
                    let outage = outage.get_or_insert_default();
                    self.log_outage(outage, &error);
                    outage.delay = (outage.delay * 2).clamp(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
                    sleep(outage.delay).await;
                }
            }
        }
    }

    fn log_outage(&self, outage: &mut Outage, error: &DeadLetterError) {
        let error = error.to_string();
        let is_logged =
            |(logged, at): &(String, Instant)| *logged == error && at.elapsed() < LOG_INTERVAL;
        if !outage.logged.as_ref().is_some_and(is_logged)
            && let Some(line) = FAILURES.line()
        {
            let (group, topic, partition) =
                (&self.key.group, self.replica.topic(), self.replica.index());
            let records = self.state.lock().records.archiving_count();
            tracing::warn!(?group, %topic, %partition, records, %error, left_out = line.left_out(), "records of a share group wait for its dead-letter topic");
            outage.logged = Some((error, Instant::now()));
        }
    }

    fn log_recovery(&self) {
        let (group, topic, partition) =
            (&self.key.group, self.replica.topic(), self.replica.index());
        tracing::info!(?group, %topic, %partition, "records of a share group no longer wait for a dead-letter topic");
    }
}
