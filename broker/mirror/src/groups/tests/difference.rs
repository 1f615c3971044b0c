//! Tests of the decision whether a group that has moved here at offset 20 has gone back.

use chronik_coordinator::group::{LocalGroup, OffsetKey};
use chronik_coordinator::name_pattern::NameMatcher;

use super::*;
use crate::groups::difference::{Differences, Trail};
use crate::groups::plan::{Position, SourceGroup, SourceIds, Topics};

/// Of one round: the topics in which the group has offset 40 here, its offset in `t-0` at the source, and
/// whether it has members here.
type Seen<'a> = (&'a [&'a str], i64, bool);

fn key(topic: &str) -> OffsetKey {
    OffsetKey {
        topic: topic.into(),
        partition: 0,
    }
}

fn at_source(offset: i64) -> SourceGroup {
    let position = Position {
        offset,
        leader_epoch: -1,
        metadata: "".into(),
    };
    SourceGroup {
        offsets: BTreeMap::from([(key("t"), Some(position))]),
        ..SourceGroup::default()
    }
}

fn goes_back(rounds: &[Seen<'_>]) -> bool {
    let mut cluster = Cluster::of(1);
    cluster.done(create_mirror("m", "t"));
    let create = MirrorChange::CreateTopics(vec![new_mirror_topic("t", 1, &[&[0]])]);
    let create = change_mirror(&cluster.image(), "m", create);
    cluster.done(create);
    let image = cluster.image();
    let matcher = NameMatcher::new(&image.mirror("m").unwrap().spec.topics).unwrap();
    let source_ids = SourceIds::from([("t".into(), Some(Cluster::topic_id(1)))]);
    let topics = Topics {
        image: &image,
        mirror: "m",
        matcher: &matcher,
        source_ids: &source_ids,
    };
    let mut trail = Trail::of_moved(&at_source(20));
    rounds.iter().any(|&(here, offset, has_members)| {
        let here: BTreeMap<_, i64> = here.iter().map(|topic| (key(topic), 40)).collect();
        let local = LocalGroup {
            is_promoted: true,
            has_members,
            ..LocalGroup::default()
        };
        let group = at_source(offset);
        Differences::of(&group, &here, topics).has_gone_back(&group, local, &mut trail)
    })
}

#[test]
fn mirror_rule_25_a_group_goes_back_even_if_no_round_sees_its_reset_at_the_source() {
    assert!(goes_back(&[(&["t"], 20, true), (&["t"], 80, false)]));
}

#[test]
fn mirror_rule_25_a_group_that_has_run_in_both_clusters_goes_back_only_after_a_reset() {
    for (offset, has_members) in [(30, false), (50, true)] {
        let twin: Seen<'_> = (&["t"], offset, has_members);
        assert!(!goes_back(&[twin, (&["t"], 80, false)]));
        assert!(goes_back(&[twin, (&["t"], 40, false), (&["t"], 80, false)]));
    }
}

#[test]
fn mirror_rule_25_a_group_that_reads_other_partitions_here_does_not_go_back() {
    assert!(!goes_back(&[(&[], 80, false)]));
    assert!(!goes_back(&[(&["t", "local"], 80, false)]));
}
