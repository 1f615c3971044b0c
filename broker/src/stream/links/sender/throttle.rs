//! The rate limits of the catch-up lanes: `chronik cluster reassign throttle`, the throttle of a
//! rebalance, and the replication quotas of Kafka's tools.

use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::metadata::Image;
use crate::metadata::replication_quota::{FillRates, ReplicationQuotas};

/// The rate limits between this node and one follower.
pub(super) struct FollowerThrottle {
    follower: NodeId,
    quotas: ReplicationQuotas,
    /// Spaces the reads for this follower only.
    own: CatchUpThrottle,
}

impl FollowerThrottle {
    pub(super) fn new(leader: NodeId, follower: NodeId, now: Instant) -> Self {
        Self {
            follower,
            quotas: ReplicationQuotas::new(leader, follower),
            own: CatchUpThrottle::new(now),
        }
    }

    /// Returns the rates for a partition. A replica in the ISR is never throttled, because producers
    /// wait for it.
    fn rates(&mut self, image: &Image, partition: &TopicPartition) -> FillRates {
        let registration = image.partition(partition);
        let Some(registration) = registration.filter(|it| !it.isr.contains(&self.follower)) else {
            return FillRates::default();
        };
        let reassignment_rate = (image.reassignment_throttle().into_iter())
            .chain(image.rebalance_throttle(partition))
            .filter(|_| registration.adding().any(|node| node == self.follower));
        let quotas = self.quotas.rates(image, partition);
        FillRates {
            leader: reassignment_rate.chain(quotas.leader).min(),
            follower: quotas.follower,
        }
    }

    pub(super) fn is_throttled(&mut self, image: &Image, partition: &TopicPartition) -> bool {
        self.rates(image, partition) != FillRates::default()
    }

    /// Counts bytes that were read for a partition. Returns when the next throttled read may start,
    /// or `None` if the partition is not throttled. `shared` is the throttle of all links of this
    /// node.
    pub(super) fn record_read(
        &mut self,
        image: &Image,
        partition: &TopicPartition,
        bytes: usize,
        shared: &CatchUpThrottle,
        now: Instant,
    ) -> Option<Instant> {
        let rates = self.rates(image, partition);
        let of_leader = rates
            .leader
            .map(|rate| shared.record_read(bytes, rate, now));
        let of_follower = rates
            .follower
            .map(|rate| self.own.record_read(bytes, rate, now));
        of_leader.into_iter().chain(of_follower).max()
    }
}

/// Spaces the reads of throttled partitions, so that their sum keeps the rate.
#[derive(Debug)]
pub(super) struct CatchUpThrottle {
    /// When the rate allows the next read.
    next_read_at: Mutex<Instant>,
}

impl CatchUpThrottle {
    /// Otherwise a large read at a low rate would delay the next one for hours, even after the rate
    /// was raised. So rates below one read a minute are exceeded.
    const MAX_DELAY_PER_READ: Duration = Duration::from_mins(1);

    pub(super) fn new(now: Instant) -> Self {
        Self {
            next_read_at: Mutex::new(now),
        }
    }

    /// Counts bytes that were read. Returns when the next throttled read may start.
    pub(super) fn record_read(&self, bytes: usize, bytes_per_second: u64, now: Instant) -> Instant {
        let delay = Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64);
        let mut next_read_at = self.next_read_at.lock();
        *next_read_at = (*next_read_at).max(now) + delay.min(Self::MAX_DELAY_PER_READ);
        *next_read_at
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{PartitionIndex, TopicId};

    use super::*;
    use crate::metadata::testing::node;
    use crate::metadata::{AlterPartition, Command, Move, NewTopic, State};

    #[test]
    fn only_replicas_that_a_reassignment_adds_are_throttled_until_they_are_in_sync() {
        let [one, two, added, last] = [1, 2, 3, 4].map(NodeId::new);
        let mut state = State::new(Image::empty("c"));
        let id = TopicId::from_bytes([9; 16]).expect("not zero");
        let topic = NewTopic {
            name: "t".to_owned(),
            id,
            assignment: vec![vec![one, two]],
            configs: vec![],
        };
        let partition = TopicPartition {
            topic: id,
            partition: PartitionIndex::try_from(0).expect("not negative"),
        };
        let registered = [1, 2, 3, 4].map(|id| Command::RegisterNode {
            node: node(id),
            acked_may_be_lost: false,
        });
        let moved = Move {
            partition,
            target: vec![one, added, last],
            partition_epoch: None,
        };
        let commands = registered.into_iter().chain([
            Command::CreateTopic(topic),
            Command::SetThrottle(Some(1 << 20)),
            Command::BeginReassignment(vec![moved]),
        ]);
        for (index, command) in (1..).zip(commands) {
            state.apply(index, command);
        }
        let rate = |state: &State, follower| {
            let mut throttle = FollowerThrottle::new(one, follower, Instant::now());
            throttle.rates(&state.image(), &partition).leader
        };
        assert_eq!(
            [two, added, last].map(|follower| rate(&state, follower)),
            [None, Some(1 << 20), Some(1 << 20)]
        );
        let image = state.image();
        let registration = image.partition(&partition).expect("it was created");
        let broker_epoch = |node| image.node(node).expect("registered").epoch;
        let joined = AlterPartition {
            partition,
            leader: one,
            leader_broker_epoch: broker_epoch(one),
            leader_epoch: registration.leader_epoch,
            partition_epoch: registration.partition_epoch,
            isr: [one, two, added]
                .map(|node| (node, broker_epoch(node)))
                .to_vec(),
            ends_leader_epoch: false,
        };
        state.apply(9, Command::AlterPartition(joined));
        let rates = [added, last].map(|follower| rate(&state, follower));
        assert_eq!(
            rates,
            [None, Some(1 << 20)],
            "producers wait for replicas in the ISR"
        );
        state.apply(10, Command::SetThrottle(None));
        assert_eq!(rate(&state, last), None);
    }

    #[test]
    fn reads_are_spaced_by_the_rate() {
        let start = Instant::now();
        let throttle = CatchUpThrottle::new(start);
        let second = Duration::from_secs(1);
        assert_eq!(throttle.record_read(1_000, 1_000, start), start + second);
        assert_eq!(
            throttle.record_read(1_000, 1_000, start),
            start + 2 * second,
            "all lanes share the rate"
        );
        let later = start + 10 * second;
        assert_eq!(
            throttle.record_read(500, 1_000, later),
            later + second / 2,
            "unused bandwidth is not saved up"
        );
    }
}
