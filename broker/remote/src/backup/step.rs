//! One step of a backup: the leaders upload a set of partitions up to their present high watermarks.
//!
//! The controller asks again and again, and always the leader in its image. It remembers each partition's
//! target, so a step survives failovers, and ends although producers go on writing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use chronik_base::ids::{LeaderEpoch, NodeId, Offset, TopicId, TopicPartition};
use chronik_core::metadata::{Image, MetadataPlane};
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use crate::upload::{UploadDelay, Uploader};

/// The most partitions in one call to a leader.
pub const MAX_UPLOAD_REQUESTS: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UploadRequest {
    pub partition: TopicPartition,
    /// A leader of an earlier epoch must not answer, because its high watermark may be out of date.
    pub leader_epoch: LeaderEpoch,
    /// The target of an earlier answer. `None` makes the present high watermark the target.
    pub target: Option<Offset>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadAnswer {
    /// `None` while the leader does not know its high watermark.
    pub target: Option<Offset>,
    pub state: UploadState,
}

impl UploadAnswer {
    /// Begins the upload on the partition's leader, unless that was done before, and says how far it is.
    pub fn of(uploader: &Uploader, request: &UploadRequest) -> Self {
        let progress = uploader.request(&request.partition, request.leader_epoch, request.target);
        Self {
            target: progress.target,
            state: match progress.behind {
                None => UploadState::Done,
                Some(UploadDelay::Disabled) => UploadState::CopyDisabled,
                Some(why) => UploadState::Pending(why.to_string()),
            },
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UploadState {
    /// Raft has committed the upload, or there was nothing to upload.
    Done,
    /// The partition has newer records, which `remote.log.copy.disable` keeps out of the store.
    CopyDisabled,
    /// With the reason.
    Pending(String),
}

/// The leaders of the partitions, on this node and on others.
#[async_trait]
pub trait Leaders: Send + Sync + 'static {
    /// Returns an answer for each request, without waiting for the uploads. Ends within seconds.
    async fn upload(
        &self,
        node: NodeId,
        requests: &[UploadRequest],
    ) -> Result<Vec<UploadAnswer>, String>;
}

/// The partitions that a step still waits for. It does no I/O.
#[derive(Debug, Default)]
pub(super) struct Step {
    /// With the target and the reason of each.
    pending: BTreeMap<TopicPartition, (Option<Offset>, String)>,
    pub(super) topics_not_copied: BTreeSet<TopicId>,
}

impl Step {
    pub(super) fn new(partitions: impl Iterator<Item = TopicPartition>) -> Self {
        Self {
            pending: partitions.map(|id| (id, (None, String::new()))).collect(),
            topics_not_copied: BTreeSet::new(),
        }
    }

    /// The partitions that are not uploaded, each with the reason.
    pub(super) fn behind(&self) -> impl Iterator<Item = (TopicPartition, &str)> {
        self.pending.iter().map(|(id, (_, why))| (*id, &**why))
    }

    /// What to ask each leader now. Forgets the partitions of deleted topics.
    fn requests(&mut self, image: &Image) -> BTreeMap<NodeId, Vec<UploadRequest>> {
        let mut requests: BTreeMap<NodeId, Vec<UploadRequest>> = BTreeMap::new();
        self.pending.retain(|id, (target, reason)| {
            let Some(partition) = image.partition(id) else {
                return false;
            };
            match partition.leader {
                None => "it has no leader".clone_into(reason),
                Some(leader) => requests.entry(leader).or_default().push(UploadRequest {
                    partition: *id,
                    leader_epoch: partition.leader_epoch,
                    target: *target,
                }),
            }
            true
        });
        requests
    }

    fn on_answers(
        &mut self,
        node: NodeId,
        requests: &[UploadRequest],
        answers: Result<Vec<UploadAnswer>, String>,
    ) {
        let answers = answers.and_then(|answers| {
            let is_complete = answers.len() == requests.len();
            let incomplete = || "its answer was incomplete".to_owned();
            is_complete.then_some(answers).ok_or_else(incomplete)
        });
        let answers = answers.unwrap_or_else(|why| {
            let unanswered = UploadAnswer {
                target: None,
                state: UploadState::Pending(format!("its leader, node {node}, failed: {why}")),
            };
            vec![unanswered; requests.len()]
        });
        for (request, answer) in requests.iter().zip(answers) {
            let id = request.partition;
            self.pending.remove(&id);
            match answer.state {
                UploadState::Done => {}
                UploadState::CopyDisabled => {
                    self.topics_not_copied.insert(id.topic);
                }
                UploadState::Pending(reason) => {
                    let target = answer.target.or(request.target);
                    self.pending.insert(id, (target, reason));
                }
            }
        }
    }
}

/// How long a step waits.
#[derive(Debug, Clone, Copy)]
pub(super) struct StepTimeouts {
    pub(super) deadline: Instant,
    /// For how long it goes on when none of the remaining partitions has a leader.
    pub(super) offline_timeout: Duration,
    pub(super) poll_interval: Duration,
}

/// Runs a step until all its partitions are uploaded, or its time is up. Each leader is asked at least once.
pub(super) async fn run(
    mut step: Step,
    metadata: &dyn MetadataPlane,
    leaders: &dyn Leaders,
    timeouts: StepTimeouts,
) -> Step {
    let started = Instant::now();
    let mut last_with_leader = started;
    loop {
        let requests = step.requests(&metadata.image());
        let calls = requests.iter().flat_map(|(node, requests)| {
            let chunks = requests.chunks(MAX_UPLOAD_REQUESTS);
            chunks.map(|requests| (*node, requests))
        });
        let calls: Vec<(NodeId, &[UploadRequest])> = calls.collect();
        let futures: Vec<_> = calls.iter().map(|it| leaders.upload(it.0, it.1)).collect();
        for (&(node, requests), answers) in calls.iter().zip(join_all(futures).await) {
            step.on_answers(node, requests, answers);
        }
        let now = Instant::now();
        if !calls.is_empty() {
            last_with_leader = now;
        }
        let is_offline = now - last_with_leader >= timeouts.offline_timeout;
        if step.pending.is_empty() || is_offline || now >= timeouts.deadline {
            return step;
        }
        // A step that has taken long is unlikely to end in the next moment.
        let delay =
            ((now - started) / 10).clamp(timeouts.poll_interval, timeouts.poll_interval * 10);
        sleep(delay.min(timeouts.deadline - now)).await;
    }
}
