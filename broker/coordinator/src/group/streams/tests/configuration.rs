//! Topologies and the topics that they need.

use super::*;
use crate::group::streams::topology::{configure, validate};

/// Returns the numbers of tasks, the topics to create, the status or the error.
fn outcome(topology: &str, existing: &str) -> String {
    let topology = parse_topology(topology);
    let existing = existing.split_whitespace().map(|word| {
        let (name, count) = word.split_once(':').expect("a topic");
        (name.into(), count.parse().expect("a number"))
    });
    let configured =
        match validate(&topology).and_then(|()| configure(&topology, &existing.collect())) {
            Ok(configured) => configured,
            Err(error) => return format!("{:?}", error.code),
        };
    let missing = configured.missing_topics.iter();
    let missing: Vec<_> = missing
        .map(|it| format!("{}:{}", it.name, it.partitions))
        .collect();
    match configured.problem.map(|status| status.code) {
        None => format!("tasks {:?}", configured.tasks.values()),
        Some(StatusCode::MissingInternalTopics) => format!("create {}", missing.join(" ")),
        Some(code) => format!("{code:?}"),
    }
}

#[test]
fn the_source_topics_decide_all_numbers_of_partitions() {
    let (incorrect, invalid) = ("IncorrectlyPartitionedTopics", "StreamsInvalidTopology");
    for (topology, existing, expected) in [
        ("a b", "a:2 b:5", "tasks [5]"),
        ("a b +c", "a:2", "MissingSourceTopics"),
        ("a +a", "a:2", "tasks [2]"),
        ("a >r; <r +c", "a:3", "create c:3 r:3"),
        ("a >r; <r +c", "a:3 r:3", "create c:3"),
        ("a >r; <r:7 +c", "a:3", "create c:7 r:7"),
        ("a >r; <r:7 +c", "a:3 r:7 c:7", "tasks [3, 7]"),
        ("<s; <r >s; a >r", "a:4", "create r:4 s:4"),
        ("a <r >r", "a:4", "create r:4"),
        ("a >r; b <r +c join", "a:9 b:2", "create c:2 r:2"),
        ("a >r; b >s; <r <s join", "a:2 b:5", "create r:5 s:5"),
        ("a >r; b >s; <r:3 <s join", "a:2 b:5", "create r:3 s:3"),
        ("a b join", "a:2 b:3", incorrect),
        ("a >r; b <r:3 join", "a:2 b:2", incorrect),
        ("a >r >s; <r:3 <s:4 join", "a:2", incorrect),
        ("a +c", "a:3 c:2", incorrect),
        ("a >r; <r", "a:3 r:2", incorrect),
        ("a; <r", "a:1", invalid),
        ("<r >s; <s >r", "", invalid),
        ("+c", "", invalid),
        ("a +c:1", "a:1", invalid),
        ("a >r; <r:-1", "a:1", invalid),
        ("a >r; <r:2147483647", "a:1", invalid),
    ] {
        assert_eq!(
            outcome(topology, existing),
            expected,
            "{topology} on {existing}"
        );
    }
}

#[test]
fn a_copartition_group_must_refer_to_inputs() {
    for (position, is_valid) in [(-1, false), (0, true), (1, false)] {
        let mut topology = parse_topology("a join");
        let subtopology = topology.subtopologies.get_mut("0").expect("parsed");
        subtopology.copartition_groups[0].source_topics = vec![position];
        assert_eq!(validate(&topology).is_ok(), is_valid);
    }
}

proptest::proptest! {
    /// One name can have several roles here, which Kafka Streams never sends.
    #[test]
    fn no_topology_asks_for_a_topic_that_exists(topology in "([ab] |[<>+][arst] |<[rs]:[23] |join |; ){1,10}") {
        if let Some(created) = outcome(&topology, "a:2 b:3").strip_prefix("create") {
            let next = outcome(&topology, &format!("a:2 b:3 {created}"));
            assert!(!next.starts_with("create"), "{next}");
        }
    }
}
