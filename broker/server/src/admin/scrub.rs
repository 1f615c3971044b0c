//! The stream of `Scrub`: one pass over the metadata and all logs of this node. The stream drives the
//! pass, so that ends when the caller goes away.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::blocking;
use chronik_core::log::{Log, LogDir, LogDirs, LogError, LogManager, Scrubber};
use chronik_core::metadata::MAX_DAMAGED_RANGES;
use chronik_core::raft::{FileCheck, RaftNode};
use futures::Stream;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;

use super::damage::{MAX_LISTED_PARTITIONS, offset_range, sort_by_severity};
use super::proto::{self, DamageState};
use super::service::AdminService;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// What is read at a time. A write may have to wait for that.
const STEP_BYTES: u64 = 1 << 20;
/// How long the last report waits for the repair of what was found.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long it then waits until the metadata says the same, which needs a leader.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
/// Further errors are only counted.
const MAX_ERRORS: usize = 20;

pub(super) type ScrubStream =
    Pin<Box<dyn Stream<Item = Result<proto::ScrubProgress, Status>> + Send>>;

struct Pass {
    node: NodeId,
    dirs: Arc<LogDirs>,
    raft: Arc<RaftNode>,
    /// For each data directory.
    bytes_per_second: Option<u64>,
    total_bytes: u64,
    state: Mutex<PassState>,
    /// Blocking work holds the pass, so no other one begins before that has ended.
    _turn: OwnedMutexGuard<()>,
}

#[derive(Default)]
struct PassState {
    bytes: u64,
    errors: Vec<String>,
    errors_total: u32,
}

impl AdminService {
    /// Lets administrators scrub the logs and the metadata.
    pub fn set_storage_to_scrub(&self, dirs: Arc<LogDirs>, raft: Arc<RaftNode>) {
        self.storage_to_scrub.get_or_init(|| (dirs, raft));
    }

    pub(super) fn begin_scrub(&self, request: proto::ScrubRequest) -> Result<ScrubStream, Status> {
        let node = self.options.node;
        let attempt = format!("scrub node {node}");
        if request.bytes_per_second == Some(0) {
            return Err(Status::invalid_argument(format!(
                "{attempt}: with 0 bytes per second that would never end"
            )));
        }
        let storage = self.storage_to_scrub.get();
        let (dirs, raft) =
            storage.ok_or_else(|| Status::unavailable(format!("{attempt}: it is starting")))?;
        let turn = Arc::clone(&self.scrubbing).try_lock_owned().map_err(|_| {
            Status::failed_precondition(format!("{attempt}: another command is scrubbing it"))
        })?;
        let pass = Arc::new(Pass {
            node,
            dirs: Arc::clone(dirs),
            raft: Arc::clone(raft),
            bytes_per_second: request.bytes_per_second,
            total_bytes: all_logs(dirs).iter().map(|log| log.size_bytes()).sum(),
            state: Mutex::default(),
            _turn: turn,
        });
        let stop = self.options.stop.clone();
        let running = Box::pin(stop.run_until_cancelled_owned(Arc::clone(&pass).run()));
        let first = Some((pass, running, Duration::ZERO));
        Ok(Box::pin(futures::stream::unfold(first, |state| async {
            let (pass, mut running, pause) = state?;
            tokio::select! {
                biased;
                result = &mut running => Some((pass.last_report(result), None)),
                () = sleep(pause) => Some((Ok(pass.report()), Some((pass, running, REPORT_INTERVAL)))),
            }
        })))
    }
}

/// The logs of the directories that are online.
fn all_logs(dirs: &LogDirs) -> Vec<Arc<Log>> {
    let online = dirs.dirs().iter().filter(|dir| !dir.status().is_offline());
    let managers = online.filter_map(|dir| dir.logs());
    managers.flat_map(|logs| logs.logs()).collect()
}

impl Pass {
    fn report(&self) -> proto::ScrubProgress {
        proto::ScrubProgress {
            // Small steps count as larger ones, and logs grow.
            bytes: self.state.lock().bytes.min(self.total_bytes),
            total_bytes: self.total_bytes,
            result: None,
        }
    }

    fn last_report(
        &self,
        result: Option<proto::ScrubResult>,
    ) -> Result<proto::ScrubProgress, Status> {
        let stopping = || Status::unavailable(format!("scrub node {}: it is stopping", self.node));
        Ok(proto::ScrubProgress {
            result: Some(result.ok_or_else(stopping)?),
            ..self.report()
        })
    }

    fn note_error(&self, error: &dyn std::error::Error) {
        let mut state = self.state.lock();
        state.errors_total += 1;
        if state.errors.len() < MAX_ERRORS {
            state.errors.push(error.to_string());
        }
    }

    async fn run(self: Arc<Self>) -> proto::ScrubResult {
        let counters = self.dirs.counters();
        let holes_before = counters.holes_found.load(Ordering::Relaxed);
        let metadata_found = match self.raft.verify_files().await {
            None | Some(FileCheck::Intact) => 0,
            Some(FileCheck::Repaired(_)) => 1,
            Some(FileCheck::Unfinished(error)) => {
                self.note_error(&error);
                0
            }
        };
        let dirs = self.dirs.dirs().iter();
        join_all(dirs.map(|dir| self.scrub_unless_offline(dir))).await;
        let mut damaged = all_logs(&self.dirs);
        let logs = damaged.len() as u32;
        let deadline = Instant::now() + REPAIR_TIMEOUT;
        loop {
            damaged.retain(|log| log.is_damaged());
            if damaged.iter().all(|log| log.is_unrepairable()) || Instant::now() >= deadline {
                break;
            }
            sleep(REPAIR_POLL_INTERVAL).await;
        }
        let mut damaged: Vec<_> = damaged.iter().map(|log| self.describe(log)).collect();
        let damaged_total = damaged.len() as u32;
        sort_by_severity(&mut damaged);
        damaged.truncate(MAX_LISTED_PARTITIONS);
        // The status and the acceptance of a loss go by the metadata, and may be the caller's next step.
        let reported = self.dirs.damaged_logs().until_reported();
        if timeout(METADATA_TIMEOUT, reported).await.is_err() {
            tracing::warn!(
                "the metadata lacks the result of a scrub, so the cluster's status shows it later"
            );
        }
        let state = self.state.lock();
        proto::ScrubResult {
            logs,
            holes_found: counters.holes_found.load(Ordering::Relaxed) - holes_before
                + metadata_found,
            damaged,
            damaged_total,
            errors: state.errors.clone(),
            errors_total: state.errors_total,
        }
    }

    async fn scrub_unless_offline(self: &Arc<Self>, dir: &LogDir) {
        let offline = || self.note_error(&LogError::DirOffline(dir.path().to_owned()));
        let Some(logs) = dir.logs() else {
            return offline();
        };
        tokio::select! {
            biased;
            () = dir.status().offline() => offline(),
            () = self.scrub(logs) => {}
        }
    }

    async fn scrub(self: &Arc<Self>, logs: &Arc<LogManager>) {
        let mut scrubber = Scrubber::new(Arc::clone(logs));
        scrubber.begin_pass();
        while scrubber.is_running() {
            let (began, pass) = (Instant::now(), Arc::clone(self));
            let (rest, bytes) = blocking(move || {
                let step = scrubber.step(STEP_BYTES);
                let step = step.inspect_err(|error| pass.note_error(error));
                (scrubber, step.unwrap_or(0))
            })
            .await;
            scrubber = rest;
            self.state.lock().bytes += bytes;
            if let Some(rate) = self.bytes_per_second {
                sleep_until(began + Duration::from_secs_f64(bytes as f64 / rate as f64)).await;
            }
        }
        for log in logs.logs().into_iter().filter(|log| log.is_damaged()) {
            let pass = Arc::clone(self);
            let survey = move || {
                if let Err(error) = log.survey_suspects() {
                    pass.note_error(&error);
                }
            };
            blocking(survey).await;
        }
    }

    fn describe(&self, log: &Log) -> proto::DamagedPartition {
        let mut offsets: Vec<_> = log.damage().ranges.iter().map(offset_range).collect();
        if let Some(last) = offsets.get(MAX_DAMAGED_RANGES..).and_then(<[_]>::last) {
            offsets[MAX_DAMAGED_RANGES - 1].last = last.last;
            offsets.truncate(MAX_DAMAGED_RANGES);
        }
        let state = if log.is_unrepairable() {
            DamageState::NoIntactCopy
        } else {
            DamageState::Repairing
        };
        proto::DamagedPartition {
            topic: log.topic().to_string(),
            partition: log.id().partition.get(),
            leader: None,
            damage: vec![proto::Damage {
                backup: None,
                node: self.node.get(),
                state: state.into(),
                offsets,
            }],
        }
    }
}
