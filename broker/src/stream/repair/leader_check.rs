//! Rule compare-first: before a replica leads with a log whose end is not verified, it compares that with the
//! other replicas' logs. If one has more, that one leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, TopicPartition};
use chronik_base::io::blocking;
use futures::StreamExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::comparison::longer_replica;
use super::{Repairs, ReplicaSummary, is_available, on_disk};
use crate::metadata::{Command, Image, PartitionRegistration};
use crate::stream::Partition;
use crate::stream::isr_maintenance::REPLY_TIMEOUT;
use crate::stream::partition::Prerequisite::LogComparison;
use crate::stream::replication::LogExtent;

/// For how long after its start a node waits for replicas that don't answer, unless it knows of a loss.
/// The nodes of a cluster that has lost its power don't start at the same moment. For so long it also waits
/// for an eligible replica that is alive.
const START_GRACE: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_PROPOSALS: usize = 100;

/// A replica that is elected, and waits.
struct Waiting<'a> {
    partition: Arc<Partition>,
    registration: &'a PartitionRegistration,
    /// Whether there is a sign that its log lacks records.
    may_lack_end: bool,
    since: Instant,
}

impl Waiting<'_> {
    fn has_heard_enough(
        &self,
        image: &Image,
        node: NodeId,
        answers: &[(NodeId, &ReplicaSummary)],
        is_starting: bool,
    ) -> bool {
        let registration = self.registration;
        let has_answered = |other| answers.iter().any(|it| it.0 == other);
        let has_heard_eligible = answers.iter().any(|it| registration.is_eligible(it.0));
        let is_needed = |other: NodeId| {
            let is_alive = is_available(image, registration, other);
            let reported = registration.damaged_replica(other);
            let may_come = is_starting
                || (is_alive
                    && registration.is_eligible(other)
                    && self.since.elapsed() < START_GRACE);
            self.may_lack_end
                || (is_alive && reported.is_some_and(|it| it.damage.conflict.is_some()))
                || (may_come && !has_heard_eligible)
        };
        let mut others = registration.replicas.iter().filter(|it| **it != node);
        others.all(|&other| has_answered(other) || !is_needed(other))
    }
}

impl Repairs {
    pub(super) async fn check_leaders(&self) {
        let grace_end = Instant::now() + START_GRACE;
        let mut changes = self.manager.recovery_changes();
        let mut since: BTreeMap<(TopicPartition, LeaderEpoch), Instant> = BTreeMap::new();
        loop {
            changes.mark_unchanged();
            let before = std::mem::take(&mut since);
            let waiting = self.manager.all().into_iter().filter_map(|partition| {
                let key = (partition.id(), partition.epoch_awaiting(LogComparison)?);
                let began = before.get(&key).copied().unwrap_or_else(Instant::now);
                since.insert(key, began);
                Some((partition, began))
            });
            let waiting: Vec<_> = waiting.collect();
            let image = self.manager.image.load_full();
            let Some(image) = image.filter(|_| !waiting.is_empty()) else {
                changes.changed().await.expect("the manager has the sender");
                continue;
            };
            self.check(&image, waiting, Instant::now() < grace_end)
                .await;
            sleep(RETRY_DELAY).await;
        }
    }

    async fn check(
        &self,
        image: &Image,
        partitions: Vec<(Arc<Partition>, Instant)>,
        is_starting: bool,
    ) {
        let node = self.manager.node;
        let waiting = partitions.into_iter().filter_map(|(partition, since)| {
            let registration = image.partition(&partition.id())?;
            let damage = partition.damage();
            let reported = registration.damaged_replica(node).map(|it| &it.damage);
            // The report may get another replica elected.
            let is_reported = damage.is_none() || reported == Some(&damage);
            let is_ready = partition.epoch_awaiting(LogComparison)
                == Some(registration.leader_epoch)
                && !partition.log().damage().needs_replay;
            (is_reported && is_ready).then(|| Waiting {
                may_lack_end: partition.may_lack_end(),
                partition,
                registration,
                since,
            })
        });
        let waiting: Vec<_> = waiting.collect();
        let mut wanted: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for it in &waiting {
            for other in it.registration.replicas.iter().filter(|it| **it != node) {
                if is_starting || it.may_lack_end || image.active_epoch(*other).is_some() {
                    wanted.entry(*other).or_default().push(it.partition.id());
                }
            }
        }
        let summaries = self.describe(wanted).await;
        let (mut passed, mut commands) = (Vec::new(), Vec::new());
        for it in waiting {
            let (id, registration) = (it.partition.id(), it.registration);
            let leader_epoch = registration.leader_epoch;
            let answers = registration.replicas.iter().filter_map(|other| {
                let summary = summaries.get(&(id, *other))?;
                (summary.leader_epoch == leader_epoch).then_some((*other, summary))
            });
            let answers: Vec<_> = answers.collect();
            if !it.has_heard_enough(image, node, &answers, is_starting) {
                continue;
            }
            if find_stale_records(&it, &answers).await {
                continue;
            }
            let own = it.partition.log().summary();
            let better = longer_replica(&own, it.may_lack_end, registration, &answers);
            if let Some((to, summary, reason)) = better {
                tracing::info!(
                    topic = %it.partition.topic(), partition = %it.partition.index(), %to, ?reason, log_end = %own.offsets.end,
                    other_log_end = %summary.log.offsets.end, "another replica has records that this one lacks, and leads instead"
                );
                commands.push(Command::HandOver {
                    partition: id,
                    leader_epoch,
                    to,
                    to_epoch: summary.broker_epoch,
                });
            } else {
                it.partition.pass_comparison(leader_epoch);
                passed.push(it.partition);
            }
        }
        if !passed.is_empty() {
            let manager = Arc::clone(&self.manager);
            blocking(move || manager.register_again(&passed)).await;
        }
        // The next image shows the outcome.
        let propose = |command| async {
            let reply = timeout(REPLY_TIMEOUT, self.plane.propose(command)).await;
            tracing::debug!(?reply, "proposed another leader");
        };
        let commands = futures::stream::iter(commands);
        commands.for_each_concurrent(MAX_PROPOSALS, propose).await;
    }
}

/// Whether the history of an intact replica shows records that the elected one must repair before it leads.
async fn find_stale_records(waiting: &Waiting<'_>, answers: &[(NodeId, &ReplicaSummary)]) -> bool {
    let (partition, registration) = (&waiting.partition, waiting.registration);
    let high_watermark = partition.log().offsets().high_watermark;
    for (node, ReplicaSummary { log, .. }) in answers {
        let is_intact = log.holes.is_empty() && registration.damaged_replica(*node).is_none();
        let is_trusted =
            is_intact && (registration.is_eligible(*node) || log.high_watermark > high_watermark);
        let extent = LogExtent {
            purged_end: log.purged_end,
            end: log.offsets.end,
        };
        if is_trusted && let Some(other) = partition.later_history(log.epochs.entries(), extent) {
            let mark = move |it: &Partition| Ok(it.mark_stale_records_unless_leading(&other));
            // A replica whose directory is offline does not lead either.
            if on_disk(partition, mark).await.unwrap_or(true) {
                return true;
            }
        }
    }
    false
}
