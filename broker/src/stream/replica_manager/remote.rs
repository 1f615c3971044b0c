//! What the code for the object store needs of all replicas of a node.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, TopicPartition};
use chronik_base::io::blocking;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use tokio::sync::watch;

use super::ReplicaManager;
use crate::log::RemotePolicy;
use crate::metadata::propose::propose_each;
use crate::metadata::{
    Command, Image, LeaderRecovery, MAX_REMOTE_COMMITS, MetadataPlane, RemoteChange, RemoteCommit,
    RemoteLog,
};
use crate::stream::partition::Prerequisite;
use crate::stream::{LogRecovery, Partition, RecoveryCause};

/// The time after which `skip_recoveries` proposes again.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// A reply may be lost with its connection.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

static FAILURES: RateLimitedLog = RateLimitedLog::new("leaders that cannot skip their recovery");

impl ReplicaManager {
    /// Tells the logs what they may expect of the object store from now on.
    pub fn set_remote_policy(&self, policy: RemotePolicy) {
        self.logs.set_remote_policy(policy);
    }

    /// A new attempt for each replica that has to recover before it leads (rule continue-store).
    pub fn recoveries(&self) -> Vec<LogRecovery> {
        let awaited_epoch = |it: &Partition| it.epoch_awaiting(Prerequisite::RemoteRecovery);
        let mut waiting = self.all();
        waiting.retain(|partition| awaited_epoch(partition).is_some());
        let Some(image) = self.image.load_full() else {
            return Vec::new();
        };
        let recovery = |partition: Arc<Partition>| {
            let id = partition.id();
            // The record must be that of the same epoch, and the replica may be an image behind.
            let epoch = image.partition(&id)?.leader_epoch;
            let remote = image.remote_log(&id).copied().unwrap_or(RemoteLog::EMPTY);
            (awaited_epoch(&partition) == Some(epoch))
                .then(|| LogRecovery::new(partition, epoch, remote, recovery_cause(&image, &id)))
        };
        waiting.into_iter().filter_map(recovery).collect()
    }

    /// Lets a replica lead whose recovery in this epoch has ended, as soon as the metadata has no mark.
    pub async fn end_recovery(self: &Arc<Self>, partition: Arc<Partition>, epoch: LeaderEpoch) {
        partition.pass_recovery(epoch);
        let manager = Arc::clone(self);
        blocking(move || manager.register_again(&[partition])).await;
    }

    /// Changes whenever the result of `recoveries` may have changed.
    pub fn recovery_changes(&self) -> watch::Receiver<u64> {
        self.signals.led_partitions_version()
    }
}

fn recovery_cause(image: &Image, id: &TopicPartition) -> RecoveryCause {
    // A restored cluster begins a new timeline, and a single topic is copied into the present one.
    let manifest = image.remote_log(id).and_then(RemoteLog::manifest_object);
    let is_copied = manifest.is_some_and(|it| Some(it.timeline) == image.writable_timeline());
    match image.partition(id).and_then(|it| it.recovery) {
        None => RecoveryCause::LostEnd,
        Some(LeaderRecovery::Unclean) => RecoveryCause::UncleanElection,
        Some(LeaderRecovery::Restore) if is_copied => RecoveryCause::TopicRestore,
        Some(LeaderRecovery::Restore) => RecoveryCause::ClusterRestore,
    }
}

/// Lets the replicas of a node without an object store lead with the logs that they have. Their remote
/// logs are given up, because these logs may not continue them. A tiered topic keeps waiting, and so does
/// one that is being restored, since they would lose records. Runs until it is dropped.
pub async fn skip_recoveries(manager: Arc<ReplicaManager>, metadata: Arc<dyn MetadataPlane>) {
    let mut changes = manager.recovery_changes();
    loop {
        changes.mark_unchanged();
        let mut recoveries = manager.recoveries();
        recoveries.retain(|it| !it.partition().log().config().tiering.is_tiered);
        recoveries.retain(|it| !it.cause().is_restore());
        recoveries.truncate(MAX_REMOTE_COMMITS / 2);
        if recoveries.is_empty() {
            changes.changed().await.expect("the manager has the sender");
            continue;
        }
        let mut skipped = Vec::new();
        for recovery in recoveries {
            if let Err(error) = recovery.keep_local_log().await {
                if let Some(line) = FAILURES.line() {
                    let partition = recovery.partition();
                    tracing::warn!(topic = %partition.topic(), partition = %partition.index(), %error, left_out = line.left_out(), "cannot move the log to its log start, so the replica does not lead yet");
                }
                continue;
            }
            skipped.push(recovery);
        }
        if !skipped.is_empty() {
            let commits = skipped.iter().flat_map(skipping_commits).collect();
            let reply = propose_each(&*metadata, Command::CommitRemoteLogs(commits));
            // The next image shows the outcome.
            let reply = tokio::time::timeout(REPLY_TIMEOUT, reply).await;
            tracing::debug!(?reply, "proposed to lead without a recovery");
            if let Ok(Ok(outcomes)) = reply {
                let each = skipped.iter().zip(outcomes.chunks(2));
                for (recovery, _) in each.filter(|it| it.1.iter().all(Result::is_ok)) {
                    let (log, remote) = (recovery.partition().log(), recovery.remote_log());
                    if remote.manifest.is_some() {
                        log.note_given_up_uploads(remote.offset_count(), remote.bytes);
                    } else {
                        let partition = Arc::clone(recovery.partition());
                        manager.end_recovery(partition, recovery.epoch()).await;
                    }
                }
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

fn skipping_commits(recovery: &LogRecovery) -> [RemoteCommit; 2] {
    let partition = recovery.partition();
    let remote = recovery.remote_log();
    let drop = if let previous @ Some(_) = remote.manifest_object() {
        tracing::warn!(topic = %partition.topic(), partition = %partition.index(), "this node has no object store, so it leads without comparing its log with the uploaded one");
        let log_start = partition.offsets().log_start;
        RemoteChange::Drop {
            previous,
            log_start,
        }
    } else {
        // The metadata has only a log start, as after DeleteRecords. A drop would begin a new leader epoch, in
        // which the winner of an unclean election would wait for the replicas that are gone.
        RemoteChange::LogStart(remote.log_start)
    };
    [RemoteChange::Recovered, drop].map(|change| RemoteCommit {
        partition: partition.id(),
        leader_epoch: recovery.epoch(),
        change,
    })
}
