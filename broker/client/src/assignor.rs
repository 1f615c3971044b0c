//! The range assignor of a consumer group. It divides the partitions of each topic into contiguous
//! ranges of even size, one for each member that subscribes to the topic.

use std::collections::BTreeMap;

/// The partitions of one member, by topic.
pub type Assignment = BTreeMap<String, Vec<i32>>;

/// Assigns partitions to members. `subscriptions` has the topics of each member, `partition_counts`
/// the number of partitions of each topic.
///
/// Like Kafka's `RangeAssignor`, this orders members by id. If the partitions of a topic can't be
/// divided evenly, the first members get one more.
pub fn assign_ranges(
    subscriptions: &BTreeMap<String, Vec<String>>,
    partition_counts: &BTreeMap<String, i32>,
) -> BTreeMap<String, Assignment> {
    let mut assigned: BTreeMap<String, Assignment> = subscriptions
        .keys()
        .map(|member| (member.clone(), Assignment::new()))
        .collect();
    for (topic, &count) in partition_counts {
        let subscribers: Vec<&String> = subscriptions
            .iter()
            .filter(|(_, topics)| topics.contains(topic))
            .map(|(member, _)| member)
            .collect();
        let Ok(subscriber_count) = i32::try_from(subscribers.len()) else {
            continue;
        };
        let mut next = 0;
        for (index, member) in (0_i32..).zip(subscribers) {
            let share = count / subscriber_count + i32::from(index < count % subscriber_count);
            if share > 0
                && let Some(topics) = assigned.get_mut(member)
            {
                topics.insert(topic.clone(), (next..next + share).collect());
            }
            next += share;
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscriptions(of: &[(&str, &[&str])]) -> BTreeMap<String, Vec<String>> {
        of.iter()
            .map(|(id, topics)| {
                (
                    (*id).to_owned(),
                    topics.iter().map(|t| (*t).to_owned()).collect(),
                )
            })
            .collect()
    }

    #[test]
    fn uneven_partitions_go_to_the_first_members() {
        let assigned = assign_ranges(
            &subscriptions(&[("a", &["t"]), ("b", &["t"])]),
            &BTreeMap::from([("t".to_owned(), 5)]),
        );
        assert_eq!(assigned["a"]["t"], [0, 1, 2]);
        assert_eq!(assigned["b"]["t"], [3, 4]);
    }

    #[test]
    fn only_subscribers_get_a_topics_partitions() {
        let counts = BTreeMap::from([
            ("t".to_owned(), 1),
            ("u".to_owned(), 2),
            ("unsubscribed".to_owned(), 3),
        ]);
        let assigned = assign_ranges(
            &subscriptions(&[("a", &["t", "u"]), ("b", &["u"]), ("c", &[])]),
            &counts,
        );
        assert_eq!(
            assigned["a"],
            BTreeMap::from([("t".to_owned(), vec![0]), ("u".to_owned(), vec![0])])
        );
        assert_eq!(assigned["b"], BTreeMap::from([("u".to_owned(), vec![1])]));
        assert!(assigned["c"].is_empty());
    }

    #[test]
    fn every_partition_goes_to_exactly_one_member() {
        for (count, size) in [(1, 3), (7, 3), (12, 4), (0, 2)] {
            let ids: Vec<String> = (0..size).map(|n| format!("m{n}")).collect();
            let subscriptions = ids
                .iter()
                .map(|id| (id.clone(), vec!["t".to_owned()]))
                .collect();
            let assigned =
                assign_ranges(&subscriptions, &BTreeMap::from([("t".to_owned(), count)]));
            let mut all: Vec<i32> = assigned
                .values()
                .flat_map(|topics| topics.values().flatten().copied())
                .collect();
            all.sort_unstable();
            assert_eq!(all, (0..count).collect::<Vec<_>>());
        }
    }
}
