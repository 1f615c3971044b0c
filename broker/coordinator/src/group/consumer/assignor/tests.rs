//! Properties of the assignors, for any subscriptions and any previous assignment.

use chronik_core::metadata::testing::Cluster;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::group::consumer::{PartitionId, assignment_of, partitions_of};

const TOPICS: usize = 5;

fn topic(number: usize) -> TopicId {
    Cluster::topic_id(number as u128 + 1)
}

/// The topics and the previous assignment of each member.
type Members = Vec<(Vec<SizedTopic>, Assignment)>;

/// `share` is the probability that a member subscribes to a topic.
fn any_members(share: f64) -> impl Strategy<Value = Members> {
    let previous = vec(((0..=TOPICS).prop_map(topic), 0..25), 0..40);
    let member = (vec(proptest::bool::weighted(share), TOPICS), previous);
    (vec(1..20, TOPICS), vec(member, 1..10)).prop_map(|(sizes, members)| {
        let member = |(subscribes, previous): (Vec<bool>, Vec<PartitionId>)| {
            let topics = (0..TOPICS)
                .filter(|n| subscribes[*n])
                .map(|n| (topic(n), sizes[n]));
            (topics.collect(), assignment_of(&previous))
        };
        members.into_iter().map(member).collect()
    })
}

fn subscriptions(members: &Members) -> Vec<MemberSubscription<'_>> {
    members
        .iter()
        .map(|(topics, previous)| MemberSubscription {
            instance_id: None,
            topics: topics.clone(),
            previous,
        })
        .collect()
}

/// Runs an assignor, and checks that each partition has one owner, which subscribes to it.
fn assigned(assignor: Assignor, members: &Members) -> Members {
    let input = subscriptions(members);
    let targets = assignor.assign(&input);
    let mut expected_total = 0;
    for ((topic, size), subscribers) in subscribers_by_topic(&input) {
        let owned = subscribers
            .iter()
            .filter_map(|member| targets[*member].get(&topic));
        let mut owned: Vec<i32> = owned.flatten().copied().collect();
        owned.sort_unstable();
        assert_eq!(owned, (0..size).collect::<Vec<_>>());
        expected_total += owned.len();
    }
    assert_eq!(targets.iter().map(load).sum::<usize>(), expected_total);
    input
        .into_iter()
        .map(|member| member.topics)
        .zip(targets)
        .collect()
}

fn load(assignment: &Assignment) -> usize {
    partitions_of(assignment).count()
}

/// The number of partitions that members have lost.
fn moves(before: &Members, after: &Members) -> usize {
    let lost = |(before, after): (&(_, Assignment), &(_, Assignment))| {
        let kept: Vec<_> = partitions_of(&after.1).collect();
        partitions_of(&before.1)
            .filter(|it| !kept.contains(it))
            .count()
    };
    before.iter().zip(after).map(lost).sum()
}

proptest! {
    #[test]
    fn uniform_is_balanced_and_then_moves_nothing(members in any_members(0.5)) {
        let members = assigned(Assignor::Uniform, &members);
        for (_, owned) in &members {
            for (topics, other) in &members {
                let could_take = topics.iter().any(|(topic, _)| owned.contains_key(topic));
                prop_assert!(!could_take || load(owned) <= load(other) + 1);
            }
        }
        prop_assert_eq!(assigned(Assignor::Uniform, &members), members);
    }

    #[test]
    fn uniform_moves_only_the_share_of_a_member_that_joins_or_leaves(members in any_members(1.0)) {
        let mut before = assigned(Assignor::Uniform, &members);
        let total: usize = before.iter().map(|(_, owned)| load(owned)).sum();
        before.insert(0, (before[0].0.clone(), Assignment::new()));
        let mut joined = assigned(Assignor::Uniform, &before);
        prop_assert_eq!(moves(&before, &joined), total / joined.len());
        joined.pop();
        prop_assert_eq!(moves(&joined, &assigned(Assignor::Uniform, &joined)), 0);
    }

    #[test]
    fn range_divides_each_topic_evenly_and_in_order(members in any_members(0.6)) {
        let members = assigned(Assignor::Range, &members);
        for ((topic, _), subscribers) in subscribers_by_topic(&subscriptions(&members)) {
            let range = |member: &usize| members[*member].1.get(&topic).into_iter().flatten();
            prop_assert!(subscribers.iter().flat_map(range).is_sorted());
            let sizes: Vec<_> = subscribers.iter().rev().map(|it| range(it).count()).collect();
            prop_assert!(sizes.is_sorted() && sizes[sizes.len() - 1] <= sizes[0] + 1);
        }
    }
}

#[test]
fn range_orders_static_members_by_instance_id() {
    let previous = &Assignment::new();
    let members = [None, Some("b"), Some("a")].map(|instance_id| MemberSubscription {
        instance_id,
        topics: vec![(topic(0), 3)],
        previous,
    });
    let expected = [2, 1, 0].map(|index| assignment_of(&[(topic(0), index)]));
    assert_eq!(Assignor::Range.assign(&members), expected);
}
