//! Keeps the ISRs of the partitions that this node leads up to date. Proposes the changes that
//! `isr_planner` decides on to the metadata plane, and follows each until its outcome is known.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::clock::Clock;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::{IsrCounters, Partition, ReplicaManager};
use crate::metadata::{AlterPartition, Command, MetadataPlane, Outcome, ProposeError};

/// Open proposals at a time. The others follow as these end.
const MAX_PROPOSALS: usize = 1000;
/// The time after which a proposal with an unknown outcome is retried.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long to wait for the reply to a proposal. It may be lost with its connection although the
/// metadata leader stays the same.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest time between two checks for followers that lag.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped. `lag_max` is `replica.lag.time.max.ms`.
pub async fn maintain_isrs(
    partitions: Arc<ReplicaManager>,
    plane: Arc<dyn MetadataPlane>,
    clock: Arc<dyn Clock>,
    lag_max: Duration,
) {
    let mut proposals = FuturesUnordered::new();
    let interval = (lag_max / 10).clamp(Duration::from_millis(10), MAX_CHECK_INTERVAL);
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut to_check: VecDeque<Arc<Partition>> = VecDeque::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = proposals.next() => {}
            () = partitions.signals.isr_check_requested(), if to_check.is_empty() => {
                let requested = partitions.signals.take_isr_checks();
                to_check = requested.iter().filter_map(|id| partitions.get(id)).collect();
            }
            _ = ticks.tick() => {
                let (all, now) = (partitions.all(), clock.monotonic());
                for partition in &all {
                    partition.tick(now, lag_max);
                }
                // Otherwise the first partitions could take all proposals, again and again.
                if to_check.is_empty() {
                    to_check = all.into();
                }
            }
        }
        while proposals.len() < MAX_PROPOSALS
            && let Some(partition) = to_check.pop_front()
        {
            if let Some(proposal) = partitions.propose_isr(&partition, clock.monotonic(), lag_max) {
                proposals.push(complete_proposal(&partitions, partition, &*plane, proposal));
            }
        }
    }
}

/// Retries a proposal until its outcome is known and this node has applied it.
///
/// A proposal without a reply may have been committed. So the leader retries this one and proposes
/// no other, and the metadata image decides what became of it (rule 6).
async fn complete_proposal(
    partitions: &ReplicaManager,
    partition: Arc<Partition>,
    plane: &dyn MetadataPlane,
    proposal: AlterPartition,
) {
    while partition.is_proposal_open(&proposal) {
        let reply = plane.propose(Command::AlterPartition(proposal.clone()));
        #[cfg(any(test, feature = "testing"))]
        let reply = crate::planted_bugs::with_lost_replies(reply);
        let reply = tokio::time::timeout(REPLY_TIMEOUT, reply).await;
        match reply.unwrap_or(Err(ProposeError::TimedOut)) {
            Ok(Outcome::Refused { why, index }) => {
                partitions.applied(index).await;
                tracing::info!(topic = %partition.topic(), partition = %partition.index(), %why, "a change of the ISR was refused");
                partition.withdraw_proposal(&proposal);
                return;
            }
            Ok(_) => {
                // The metadata plane of this node has applied the change. The replicas follow.
                partitions.applied(plane.image().index()).await;
                return;
            }
            Err(ProposeError::Stopping) => return,
            #[cfg(any(test, feature = "testing"))]
            Err(_)
                if crate::planted_bugs::is_planted(
                    crate::planted_bugs::PlantedBug::LostReplyIsRefusal,
                ) =>
            {
                partition.withdraw_proposal(&proposal);
                return;
            }
            Err(error) => {
                tracing::debug!(topic = %partition.topic(), partition = %partition.index(), %error, "no reply to a change of the ISR; trying again");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl ReplicaManager {
    pub fn isr_counters(&self) -> &IsrCounters {
        &self.signals.isr_counters
    }

    /// The change of the partition's ISR that its leader wants now, if any. From here on the change
    /// is an open proposal.
    pub(super) fn propose_isr(
        &self,
        partition: &Partition,
        now: Duration,
        lag_max: Duration,
    ) -> Option<AlterPartition> {
        let image = self.image.load();
        partition.propose_isr(now, lag_max, image.as_deref()?, self.broker_epoch)
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{NodeId, TopicId};
    use chronik_base::io::clock::SystemClock;
    use tokio::sync::watch;

    use super::*;
    use crate::metadata::testing::node;
    use crate::metadata::{Image, NewTopic};
    use crate::stream::replication::{FollowerOffsets, LeaderReplicas, LedPartition};
    use crate::stream::testing::{Loss, LossyPlane, NODE, TestNode};

    const FOLLOWER: NodeId = NodeId::new(1);
    const FOR_EVER: Duration = Duration::from_hours(1);

    /// Node 0, which leads partitions whose follower on node 1 is out of sync.
    fn without_follower(partitions: usize) -> (TestNode, Vec<LedPartition>) {
        let node_0 = TestNode::stepped();
        node_0.command(Command::RegisterNode {
            node: node(1),
            acked_may_be_lost: false,
        });
        let id = TopicId::from_bytes([9; 16]).expect("not zero");
        let topic = NewTopic {
            name: "t".to_owned(),
            id,
            assignment: vec![vec![NODE, FOLLOWER]; partitions],
            configs: vec![],
        };
        node_0.command(Command::CreateTopic(topic));
        let epoch = node_0
            .plane
            .image()
            .node(FOLLOWER)
            .expect("registered")
            .epoch;
        node_0.command(Command::FenceNode {
            node: FOLLOWER,
            epoch,
        });
        node_0.command(Command::RegisterNode {
            node: node(1),
            acked_may_be_lost: false,
        });
        let led = node_0.partitions.led_partitions_for(FOLLOWER);
        (node_0, led)
    }

    fn isr(plane: &dyn MetadataPlane, led: LedPartition) -> Vec<i32> {
        let image = plane.image();
        image
            .partition(&led.partition)
            .expect("it was created")
            .isr
            .iter()
            .map(|node| node.get())
            .collect()
    }

    /// Applies each new image.
    async fn follow(partitions: Arc<ReplicaManager>, mut images: watch::Receiver<Arc<Image>>) {
        while images.changed().await.is_ok() {
            let image = images.borrow_and_update().clone();
            partitions
                .apply(&image)
                .expect("the simulated disk has not failed");
        }
    }

    async fn until(plane: &dyn MetadataPlane, done: impl Fn() -> bool) {
        let mut images = plane.subscribe();
        while !done() {
            images.changed().await.expect("the plane exists");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn proposals_beyond_the_limit_do_not_wait_for_the_next_periodic_check() {
        let (node_0, led) = without_follower(2 * MAX_PROPOSALS + 1);
        let plane = node_0.plane.clone();
        let epoch = plane.image().node(FOLLOWER).expect("registered").epoch;
        for led in &led {
            let offsets = FollowerOffsets::flushed_to(chronik_base::ids::Offset::FIRST);
            node_0
                .partitions
                .on_follower_ack(*led, FOLLOWER, epoch, offsets);
        }
        let start = tokio::time::Instant::now();
        let clock = Arc::new(SystemClock::start());
        let maintenance = maintain_isrs(node_0.partitions.clone(), plane.clone(), clock, FOR_EVER);
        let have_joined = || plane.image().partitions().all(|(_, it)| it.isr.len() == 2);
        tokio::select! {
            () = maintenance => unreachable!("it runs until it is dropped"),
            () = follow(node_0.partitions.clone(), plane.subscribe()) => unreachable!("the plane exists until the end"),
            () = until(&*plane, have_joined) => {}
        }
        // The clock is paused. It only moves while all tasks wait for a timer.
        assert!(start.elapsed() < MAX_CHECK_INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_has_caught_up_joins_though_answers_are_lost() {
        for (lost, loss) in [
            (0, Loss::Reply),
            (1, Loss::Reply),
            (2, Loss::Reply),
            (1, Loss::CommandAndReply),
        ] {
            let start = tokio::time::Instant::now();
            let (node_0, led) = without_follower(1);
            let led = led[0];
            let plane = Arc::new(LossyPlane::new(node_0.plane.clone(), lost, loss));
            assert_eq!(isr(&*plane, led), [0]);
            let clock = Arc::new(SystemClock::start());
            let maintenance =
                maintain_isrs(node_0.partitions.clone(), plane.clone(), clock, FOR_EVER);
            let joined = async {
                let epoch = plane.image().node(FOLLOWER).expect("registered").epoch;
                node_0.partitions.on_follower_ack(
                    led,
                    FOLLOWER,
                    epoch,
                    FollowerOffsets::flushed_to(chronik_base::ids::Offset::FIRST),
                );
                until(&*plane, || isr(&*plane, led) == [0, 1]).await;
            };
            tokio::select! {
                () = maintenance => unreachable!("it runs until it is dropped"),
                () = follow(node_0.partitions.clone(), plane.subscribe()) => unreachable!("the plane exists until the end"),
                () = joined => {}
            }
            assert!(
                start.elapsed() < Duration::from_secs(3),
                "{loss:?}: {:?}",
                start.elapsed()
            );
        }
    }
}
