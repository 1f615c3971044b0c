//! Rule 23: before a replica leads with a log whose end is not verified, it compares that with the
//! other replicas' logs. If one has more, that one leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset, TopicPartition};
use chronik_base::io::blocking;
use futures::StreamExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::{Repairs, ReplicaSummary, is_available};
use crate::log::{EndState, LogSummary};
use crate::metadata::{Command, Image, PartitionRegistration};
use crate::stream::Partition;
use crate::stream::isr_maintenance::REPLY_TIMEOUT;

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
                let key = (partition.id(), partition.check_epoch()?);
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
            let is_ready = partition.check_epoch() == Some(registration.leader_epoch)
                && !partition.log().damage().needs_replay;
            (is_reported && is_ready).then(|| Waiting {
                may_lack_end: partition.log().end_state() == EndState::Unknown,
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
            let own = it.partition.log().summary();
            let better = longer_replica(&own, it.may_lack_end, registration, &answers);
            if let Some((to, summary)) = better {
                tracing::info!(
                    topic = %it.partition.topic(), partition = %it.partition.index(), %to, log_end = %own.offsets.end,
                    other_log_end = %summary.log.offsets.end, "another replica has records that this one lacks, and leads instead"
                );
                commands.push(Command::HandOver {
                    partition: id,
                    leader_epoch,
                    to,
                    to_epoch: summary.broker_epoch,
                });
            } else {
                it.partition.pass_check(leader_epoch);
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

/// The replica that should lead instead of the one with the log `own`.
pub(super) fn longer_replica<'a>(
    own: &LogSummary,
    may_lack_end: bool,
    registration: &PartitionRegistration,
    others: &[(NodeId, &'a ReplicaSummary)],
) -> Option<(NodeId, &'a ReplicaSummary)> {
    #[cfg(any(test, feature = "testing"))]
    if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::DamagedLeaderTruncates) {
        return None;
    }
    let own_position = position(own, own.offsets.end);
    // Older epochs are those of a mirror's source, or were given up.
    let takeover = registration.mirror.as_ref().and_then(|it| it.takeover);
    let first_trusted = registration.unclean_epoch.max(takeover.map(|it| it.epoch));
    let candidates = others.iter().filter_map(|&(node, summary)| {
        let (log, is_eligible) = (&summary.log, registration.is_eligible(node));
        // Records that it cannot read are no reason to lead.
        let last_holes = log.holes.iter().rev();
        let end = last_holes.fold(
            log.offsets.end,
            |end, it| if it.end == end { it.start } else { end },
        );
        let by_epochs = own
            .epochs
            .common_end(own.offsets.end, log.epochs.entries(), end);
        // Only committed records are deleted.
        let deleted = own
            .log_start
            .max(log.log_start)
            .min(own.offsets.end)
            .min(end);
        let common_end = by_epochs.max(deleted);
        if end <= common_end || own.high_watermark > common_end {
            return None;
        }
        let first_epoch = log.epochs.epoch_at(common_end.max(log.log_start));
        if !is_eligible && (registration.is_mirror() || first_epoch < first_trusted) {
            return None;
        }
        // Without a sign of a loss, its further records were probably never acknowledged. They are not
        // worth a leader that may lack others, can't send them, or has deleted records.
        let is_worse = registration.may_lack_end(node)
            || registration.is_unrepairable(node)
            || (!is_eligible && (by_epochs < common_end || log.log_start < own.log_start));
        if is_worse && !may_lack_end && log.high_watermark <= common_end {
            return None;
        }
        // Of two eligible logs that differ, one may be an old copy. That is mostly the one with the older
        // last epoch, but a later leader may also have committed the older records.
        let position = position(log, end);
        let is_better = common_end == own.offsets.end
            || log.high_watermark > common_end
            || (is_eligible && may_lack_end && end >= own.offsets.end)
            || ((is_eligible || may_lack_end) && position > own_position);
        is_better.then_some(((position, is_eligible), (node, summary)))
    });
    candidates.max_by_key(|it| it.0).map(|it| it.1)
}

/// The epoch of a log's last record below `end`, and that end.
fn position(log: &LogSummary, end: Offset) -> (Option<LeaderEpoch>, Offset) {
    (log.epochs.below(end).newest().map(|it| it.epoch), end)
}
