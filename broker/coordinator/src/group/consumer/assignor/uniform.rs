//! The uniform assignor evens out the number of partitions of the members, and moves few of them.
//!
//! Members keep what they have. Each free partition goes to the subscriber with the fewest. Then
//! partitions move as long as a subscriber has at least two fewer than their owner.

use std::collections::{BTreeMap, BTreeSet};

use super::{MemberSubscription, SizedTopic, subscribers_by_topic};
use crate::group::consumer::PartitionId;
use crate::group::records::Assignment;

/// Bounds the time for long chains of overlapping subscriptions. Equal subscriptions need one round.
const MAX_ROUNDS: usize = 64;

/// The partitions of all topics that have the same subscribers.
struct Pool {
    /// The partitions of each subscriber.
    owned: BTreeMap<usize, Vec<PartitionId>>,
    free: Vec<PartitionId>,
}

pub(super) fn assign(members: &[MemberSubscription<'_>]) -> Vec<Assignment> {
    let mut topics_by_subscribers: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (topic, subscribers) in subscribers_by_topic(members) {
        topics_by_subscribers
            .entry(subscribers)
            .or_default()
            .push(topic);
    }
    // The number of partitions of each member, in all pools.
    let mut loads = vec![0; members.len()];
    let mut pools: Vec<_> = topics_by_subscribers
        .iter()
        .map(|(subscribers, topics)| Pool::new(members, subscribers, topics, &mut loads))
        .collect();
    // Pools with the least choice go first.
    pools.sort_by_key(|pool| pool.owned.len());
    for pool in &mut pools {
        pool.assign_free(&mut loads);
    }
    for _ in 0..MAX_ROUNDS {
        let moves: usize = pools.iter_mut().map(|pool| pool.balance(&mut loads)).sum();
        if moves == 0 {
            break;
        }
    }
    let mut targets = vec![Assignment::new(); members.len()];
    for (member, partitions) in pools.into_iter().flat_map(|pool| pool.owned) {
        for (topic, index) in partitions {
            targets[member].entry(topic).or_default().insert(index);
        }
    }
    targets
}

impl Pool {
    /// A pool in which the members have their previous partitions.
    fn new(
        members: &[MemberSubscription<'_>],
        subscribers: &[usize],
        topics: &[SizedTopic],
        loads: &mut [usize],
    ) -> Self {
        let mut owned: BTreeMap<_, _> = subscribers
            .iter()
            .map(|member| (*member, Vec::new()))
            .collect();
        let mut free = Vec::new();
        for &(topic, size) in topics {
            let mut unclaimed: BTreeSet<i32> = (0..size).collect();
            for (member, partitions) in &mut owned {
                let previous = members[*member].previous.get(&topic).into_iter().flatten();
                partitions.extend(
                    previous
                        .filter(|index| unclaimed.remove(index))
                        .map(|index| (topic, *index)),
                );
            }
            free.extend(unclaimed.into_iter().map(|index| (topic, index)));
        }
        for (member, partitions) in &mut owned {
            loads[*member] += partitions.len();
            // Partitions move from the end. In this order a member gives up some of each topic.
            partitions.sort_unstable_by_key(|&(topic, index)| (index, topic));
        }
        Self { owned, free }
    }

    fn subscribers_by_load(&self, loads: &[usize]) -> BTreeSet<(usize, usize)> {
        self.owned
            .keys()
            .map(|member| (loads[*member], *member))
            .collect()
    }

    fn assign_free(&mut self, loads: &mut [usize]) {
        let mut receivers = self.subscribers_by_load(loads);
        for partition in std::mem::take(&mut self.free) {
            self.give_to_first(&mut receivers, partition, loads);
        }
    }

    /// Moves partitions from the subscribers with the most to those with the fewest. Returns the
    /// number of moves.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        // Each set is updated only for its own role, because no member gives and receives.
        let mut receivers = self.subscribers_by_load(loads);
        let mut givers = receivers.clone();
        let mut moves = 0;
        while let Some((most, giver)) = givers.pop_last()
            && receivers
                .first()
                .is_some_and(|(fewest, _)| most >= fewest + 2)
        {
            if let Some(partition) = self.owned.entry(giver).or_default().pop() {
                loads[giver] -= 1;
                givers.insert((loads[giver], giver));
                self.give_to_first(&mut receivers, partition, loads);
                moves += 1;
            }
        }
        moves
    }

    fn give_to_first(
        &mut self,
        receivers: &mut BTreeSet<(usize, usize)>,
        partition: PartitionId,
        loads: &mut [usize],
    ) {
        let (_, member) = receivers.pop_first().expect("a pool has a subscriber");
        self.owned.entry(member).or_default().push(partition);
        loads[member] += 1;
        receivers.insert((loads[member], member));
    }
}
