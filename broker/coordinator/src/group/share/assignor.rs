//! The `simple` assignor. Every partition gets a member and every member a partition, so partitions
//! are shared only if there are more members than partitions. Members keep what they have as far
//! as the balance allows.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::TopicId;

use crate::group::records::Assignment;

pub const SIMPLE_ASSIGNOR: &str = "simple";

pub(super) struct Subscriber {
    pub topics: BTreeSet<TopicId>,
    pub previous: Assignment,
}

/// Returns the assignment of each member, in their order.
pub(super) fn assign(partitions: &Assignment, members: &[Subscriber]) -> Vec<Assignment> {
    // Topics with the same subscribers are balanced together.
    let mut pools: BTreeMap<Vec<usize>, Vec<(TopicId, i32)>> = BTreeMap::new();
    for (topic, indexes) in partitions {
        let subscribers = (0..members.len()).filter(|it| members[*it].topics.contains(topic));
        let pool = pools.entry(subscribers.collect()).or_default();
        pool.extend(indexes.iter().map(|index| (*topic, *index)));
    }
    pools.retain(|subscribers, pool| !subscribers.is_empty() && !pool.is_empty());
    let mut assignments = vec![Assignment::new(); members.len()];
    for (subscribers, pool) in pools {
        let mut previous: Vec<_> = (subscribers.into_iter())
            .map(|member| (member, positions(&members[member].previous, &pool)))
            .collect();
        // If it does not come out even, those get more that had more, or have least of other pools.
        previous
            .sort_by_cached_key(|(member, had)| (Reverse(had.len()), size(&assignments[*member])));
        let (order, mut held): (Vec<_>, Vec<_>) = previous.into_iter().unzip();
        balance(pool.len(), &mut held);
        for (member, held) in order.into_iter().zip(held) {
            for (topic, index) in held.into_iter().map(|position| pool[position]) {
                assignments[member].entry(topic).or_default().insert(index);
            }
        }
    }
    assignments
}

fn size(assignment: &Assignment) -> usize {
    assignment.values().map(BTreeSet::len).sum()
}

/// Where the partitions of an assignment are in a sorted pool.
fn positions(assignment: &Assignment, pool: &[(TopicId, i32)]) -> BTreeSet<usize> {
    (assignment.iter())
        .flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)))
        .filter_map(|partition| pool.binary_search(&partition).ok())
        .collect()
}

/// Changes what each member holds of the partitions `0..count` until it is balanced. The first
/// members get one more than the last.
fn balance(count: usize, members: &mut [BTreeSet<usize>]) {
    let member_count = members.len();
    let sharing = member_count.div_ceil(count);
    let quota = |member: usize| (sharing * count + member_count - 1 - member) / member_count;
    let mut vacancies = vec![sharing; count];
    for (member, held) in members.iter_mut().enumerate() {
        let vacant = held.iter().copied().filter(|it| vacancies[*it] > 0);
        *held = vacant.take(quota(member)).collect();
        for partition in held.iter() {
            vacancies[*partition] -= 1;
        }
    }
    // Members take turns, so that each gets partitions of every topic.
    let mut turns = (0..member_count).cycle();
    for (partition, mut vacancies) in vacancies.into_iter().enumerate() {
        let mut round = turns.by_ref().take(member_count);
        while vacancies > 0
            && let Some(member) = round.next()
        {
            if members[member].len() < quota(member) && members[member].insert(partition) {
                vacancies -= 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn members_that_come_and_go_get_even_shares_and_keep_what_they_can(
            partitions in 1..12_i32,
            group_sizes in prop::collection::vec(1..16_usize, 1..6),
        ) {
            let topics = [1, 2].map(|byte| TopicId::from_bytes([byte; 16]).expect("it is not zero"));
            let all: Assignment = topics.map(|id| (id, (0..partitions).collect())).into();
            let pool: Vec<_> = topics.iter().flat_map(|id| (0..partitions).map(|it| (*id, it))).collect();
            let mut before = Vec::new();
            for count in group_sizes {
                let is_exclusive = count.max(before.len()) <= pool.len();
                before.resize(count, Assignment::new());
                let subscriber = |previous| Subscriber { topics: topics.into(), previous };
                let after = assign(&all, &before.iter().cloned().map(subscriber).collect::<Vec<_>>());
                let least = (pool.len() / count).max(1);
                let mut holders = vec![0; pool.len()];
                for (before, after) in before.iter().zip(&after) {
                    let (before, after) = (positions(before, &pool), positions(after, &pool));
                    prop_assert!((least..=least + 1).contains(&after.len()));
                    prop_assert!(!is_exclusive || before.is_subset(&after) || after.is_subset(&before));
                    for partition in after {
                        holders[partition] += 1;
                    }
                }
                prop_assert!(holders.iter().all(|it| (1..=count.div_ceil(pool.len())).contains(it)));
                before = after;
            }
        }
    }
}
