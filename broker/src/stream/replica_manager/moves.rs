//! Moves replicas between the data directories of this node, one at a time (KIP-113).
//!
//! A replica stays open while its log is copied. For the last bytes it is closed, and then opened in
//! the new directory. It stays in the ISR meanwhile. A leader continues in a new leader epoch.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_base::io::blocking;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::ReplicaManager;
use super::image_changes::ImageChanges;
use crate::log::{CopyStep, LogCopy, LogError};
use crate::metadata::ConfigResource;
use crate::metadata::replication_quota::LOG_DIR_RATE;

/// The most that is copied and synced in one step, and so about the most while a replica is closed.
const MAX_STEP_BYTES: u64 = 4 << 20;
/// A throttled copy takes smaller steps, so that it notices a new rate or a cancellation soon.
const MIN_STEPS_PER_SECOND: u64 = 4;

/// Carries out the moves that [`crate::log::LogDirs::request_move`] accepts, until `stop`. A move
/// that fails is given up. An error is one of the directory with the metadata.
pub async fn move_replicas(
    manager: Arc<ReplicaManager>,
    stop: CancellationToken,
) -> Result<(), LogError> {
    let mut changes = manager.logs.changes();
    while !stop.is_cancelled() {
        changes.mark_unchanged();
        let Some(id) = manager.logs.next_move() else {
            stop.run_until_cancelled(changes.changed()).await;
            continue;
        };
        match copy(&manager, id, &stop).await {
            Ok(Some(copy)) => {
                let manager = Arc::clone(&manager);
                blocking(move || manager.switch(copy)).await?;
            }
            Ok(None) => {}
            Err(error) => manager.logs.give_up_move(&id, &error),
        }
    }
    Ok(())
}

/// Copies a log up to its last bytes. `None` if the move was cancelled, or the node stops.
async fn copy(
    manager: &ReplicaManager,
    id: TopicPartition,
    stop: &CancellationToken,
) -> Result<Option<LogCopy>, LogError> {
    let logs = Arc::clone(&manager.logs);
    let begun = stop.run_until_cancelled(blocking(move || logs.begin_move(&id)));
    let Some(mut copy) = begun.await.transpose()?.flatten() else {
        return Ok(None);
    };
    while !stop.is_cancelled() {
        let (logs, max_bytes) = (Arc::clone(&manager.logs), step_bytes(manager.move_rate()));
        let start = Instant::now();
        let interruption = copy.interruption();
        let step;
        (step, copy) = tokio::select! {
            biased;
            () = interruption => break,
            done = blocking(move || (logs.continue_move(&mut copy, max_bytes), copy)) => done,
        };
        match step? {
            CopyStep::Copied(bytes) => {
                stop.run_until_cancelled(throttle(manager, start, bytes))
                    .await;
            }
            CopyStep::CaughtUp => return Ok(Some(copy)),
            CopyStep::Cancelled => break,
        }
    }
    Ok(None)
}

fn step_bytes(rate: u64) -> u64 {
    (rate / MIN_STEPS_PER_SECOND).clamp(1, MAX_STEP_BYTES)
}

/// Waits for as long as `bytes` may take from `start` on. An index is copied in one step, so the rate
/// may change meanwhile.
async fn throttle(manager: &ReplicaManager, start: Instant, mut bytes: u64) {
    let mut due = start;
    while bytes > 0 {
        let rate = manager.move_rate();
        let part = bytes.min(step_bytes(rate));
        bytes -= part;
        due += Duration::from_secs_f64(part as f64 / rate as f64);
        tokio::time::sleep_until(due).await;
    }
}

impl ReplicaManager {
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, at least 1.
    fn move_rate(&self) -> u64 {
        let image = self.image.load();
        let rate = |resource| {
            image
                .as_ref()?
                .config(&resource, LOG_DIR_RATE)?
                .trim()
                .parse()
                .ok()
        };
        let rate =
            rate(ConfigResource::Broker(self.node)).or_else(|| rate(ConfigResource::BrokerDefault));
        rate.unwrap_or(u64::MAX).max(1)
    }

    /// Closes the replica, completes the copy, and opens the replica where it is then. Images are
    /// applied meanwhile. Blocks.
    fn switch(&self, copy: LogCopy) -> Result<(), LogError> {
        let id = copy.id();
        let mut was_open = false;
        self.change_replicas(|changes| {
            was_open = self.get(&id).is_some();
            changes.replicas.switching = Some(id);
            changes.suspend(|partition| partition.id() == id);
        })?;
        let moved = if was_open {
            self.logs.finish_move(copy)
        } else {
            Err(copy.source_offline())
        };
        if let Err(error) = moved {
            self.logs.give_up_move(&id, &error);
        }
        self.change_replicas(|changes| changes.replicas.switching = None)
    }

    /// Makes a change, and applies the current image again.
    fn change_replicas(&self, change: impl FnOnce(&mut ImageChanges<'_>)) -> Result<(), LogError> {
        let listeners = self.listeners.lock();
        let image = self
            .image
            .load_full()
            .expect("moves begin after the first image");
        let mut changes = ImageChanges::new(self, &image);
        change(&mut changes);
        changes.apply_since(&image)?;
        self.publish(changes, &listeners);
        self.applied_index.send_replace(image.index());
        self.logs.remove_leftovers()
    }
}
