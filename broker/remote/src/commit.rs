//! Commits the changes of remote logs in Raft, those of all partitions of a node together (rule 4).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, TopicPartition};
use chronik_core::metadata::propose::{CommandError, propose_each};
use chronik_core::metadata::{
    Command, MAX_REMOTE_COMMITS, MetadataPlane, Refused, RemoteChange, RemoteCommit,
};
use chronik_core::stream::Partition;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

use crate::context::remote_log;
use crate::proof::{RecordReason, delete_records};

type Reply = oneshot::Sender<Result<(), Refused>>;

/// Collects changes, and proposes at most one command in each interval. Only a command that is full
/// is followed by the next one at once.
pub(crate) struct Committer {
    metadata: Arc<dyn MetadataPlane>,
    interval: Duration,
    /// A partition has at most one upload, one log start and one recovery here that are still awaited.
    waiting: Mutex<VecDeque<(RemoteCommit, Reply)>>,
    added: Notify,
}

impl Committer {
    pub(crate) fn new(metadata: Arc<dyn MetadataPlane>, interval: Duration) -> Self {
        Self {
            metadata,
            interval,
            waiting: Mutex::default(),
            added: Notify::new(),
        }
    }

    /// Like [`Self::commit`], for a change that may delete records for this reason.
    pub(crate) async fn commit_deleting(
        &self,
        partition: &Partition,
        leader_epoch: LeaderEpoch,
        change: RemoteChange,
        reason: RecordReason,
    ) -> Result<(), Refused> {
        let remote = remote_log(&self.metadata.image(), partition.id());
        let commit = self.submit(partition.id(), leader_epoch, change);
        delete_records(partition, &remote, (change, reason), commit).await
    }

    /// Returns when this node's image shows the outcome, however long that takes.
    pub(crate) async fn commit(
        &self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        change: RemoteChange,
    ) -> Result<(), Refused> {
        assert_eq!(change, RemoteChange::Recovered, "others need a reason");
        self.submit(partition, leader_epoch, change).await
    }

    async fn submit(
        &self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        change: RemoteChange,
    ) -> Result<(), Refused> {
        let commit = RemoteCommit {
            partition,
            leader_epoch,
            change,
        };
        let (reply, outcome) = oneshot::channel();
        self.waiting.lock().push_back((commit, reply));
        self.added.notify_one();
        match outcome.await {
            Ok(outcome) => outcome,
            // `run` was dropped, because the node stops. The caller is dropped next.
            Err(_) => std::future::pending().await,
        }
    }

    /// Proposes the commands. Never returns.
    pub(crate) async fn run(&self) {
        loop {
            let (commits, replies): (Vec<_>, Vec<_>) = {
                let mut waiting = self.waiting.lock();
                // Those of leaderships that have ended.
                waiting.retain(|(_, reply)| !reply.is_closed());
                let count = waiting.len().min(MAX_REMOTE_COMMITS);
                waiting.drain(..count).unzip()
            };
            if commits.is_empty() {
                self.added.notified().await;
                continue;
            }
            let (next, is_full) = (
                Instant::now() + self.interval,
                commits.len() == MAX_REMOTE_COMMITS,
            );
            for (reply, outcome) in replies.into_iter().zip(self.propose(commits).await) {
                // Fails if the leadership has ended meanwhile.
                let _ = reply.send(outcome);
            }
            if !is_full {
                sleep_until(next).await;
            }
        }
    }

    /// Proposes the command until it has an outcome. A change that is committed twice has the effect
    /// of one.
    async fn propose(&self, commits: Vec<RemoteCommit>) -> Vec<Result<(), Refused>> {
        loop {
            let command = Command::CommitRemoteLogs(commits.clone());
            match propose_each(&*self.metadata, command).await {
                Ok(outcomes) => return outcomes,
                Err(CommandError::Refused(refused)) => return vec![Err(refused); commits.len()],
                Err(CommandError::NotCommitted(error)) => {
                    tracing::debug!(%error, "changes of remote logs are not committed yet");
                    sleep(self.interval).await;
                }
            }
        }
    }
}
