//! Tests of the controller's decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::rng::Rng;
use chronik_base::security::acl::testing::acl;
use chronik_client::ClientError;
use chronik_config::Settings;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{MirrorChange, MirrorSpec, TopicFailure};
use chronik_core::metadata::testing::Cluster;
use chronik_core::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
use chronik_core::metadata::{Command, FullDisks};
use chronik_protocol::ErrorCode;
use tokio::time::Instant;

use super::acl_fence::{fence_of, objection};
use super::deletions::{MissingTopics, fate};
use super::late_writes::late_records;
use super::topics::{NewTopics, Planner, epochs_to_raise, missing_topics, topics_of};
use crate::proto::{FindingKind, Severity};
use crate::source_admin::{
    MIRROR_NAME, Origin, SourceCluster, SourcePartition, SourceSettings, SourceTopic,
};

/// Three nodes with the mirror `m` of all topics. It has the topic `t` with id 1, in leader epoch 10.
pub(crate) fn mirrored(assignment: &[&[i32]]) -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.done(create_mirror("m", ".*"));
    change(
        &mut cluster,
        MirrorChange::CreateTopics(vec![new_mirror_topic("t", 1, assignment)]),
    );
    cluster
}

pub(crate) fn change(cluster: &mut Cluster, change: MirrorChange) {
    let command = change_mirror(&cluster.image(), "m", change);
    assert_eq!(cluster.apply(command).refused(), None);
}

/// A source with these names, ids (0 is none) and leader epochs.
pub(crate) fn source(topics: &[(&str, u128, &[i32])]) -> SourceCluster {
    let topics = topics.iter().map(|&(name, id, epochs)| {
        let partition = |&epoch: &i32| SourcePartition {
            leader: Some(1),
            leader_epoch: Some(LeaderEpoch::new(epoch)),
        };
        let topic = SourceTopic {
            id: (id > 0).then(|| Cluster::topic_id(id)),
            is_internal: false,
            replicas: 1,
            partitions: epochs.iter().map(partition).collect(),
        };
        (name.to_owned(), topic)
    });
    SourceCluster {
        brokers: vec![1],
        topics: topics.collect(),
        errors: BTreeMap::new(),
    }
}

/// Plans a round, and applies it. `copies` are mirror topics at the source.
fn follow(
    cluster: &mut Cluster,
    source: &SourceCluster,
    replication_factor: u16,
    copies: &[&str],
) -> NewTopics {
    let image = cluster.image();
    let spec = MirrorSpec {
        replication_factor: Some(replication_factor),
        ..image.mirror("m").unwrap().spec.clone()
    };
    let missing = missing_topics(
        &image,
        "m",
        &NameMatcher::new(&spec.topics).unwrap(),
        source,
    );
    let described = missing.into_iter().map(|name| {
        let mut settings =
            SourceSettings::from([("retention.ms".into(), ("-1".into(), Origin::Broker))]);
        if copies.contains(&name.as_str()) {
            settings.insert(MIRROR_NAME.into(), ("dr".into(), Origin::Topic));
        }
        let denied = ClientError::refused("read", ErrorCode::TopicAuthorizationFailed.code(), None);
        let settings = if name == "secret" {
            Err(denied)
        } else {
            Ok(settings)
        };
        (name, settings)
    });
    let planner = Planner {
        image: &image,
        settings: &Settings::new(chronik_config::load(None, [], []).unwrap()),
        full_disks: &FullDisks::default(),
        rng: &Rng::seeded(image.index()),
        mirror: "m",
        spec: &spec,
        source,
    };
    let plan = planner.new_topics(&described.collect());
    change(cluster, MirrorChange::CreateTopics(plan.topics.clone()));
    for added in planner.new_partitions().0 {
        change(cluster, added);
    }
    plan
}

fn epochs(cluster: &Cluster, topic: &str) -> Vec<i32> {
    let image = cluster.image();
    image
        .topic(topic)
        .unwrap()
        .partitions
        .iter()
        .map(|it| it.leader_epoch.get())
        .collect()
}

#[test]
fn mirror_rule_3_a_topic_keeps_its_id_unless_it_has_none_or_it_was_used() {
    let mut cluster = mirrored(&[&[0]]);
    cluster.create("gone", 3, &[&[0]], 1);
    cluster.done(Command::DeleteTopic(Cluster::topic_id(3)));
    let source = source(&[
        ("a", 2, &[0]),
        ("gone", 3, &[0]),
        ("old", 0, &[0]),
        ("twin", 2, &[0]),
        ("u", 1, &[0]),
    ]);
    let plan = follow(&mut cluster, &source, 3, &[]);
    let kept = plan
        .topics
        .iter()
        .map(|it| it.source_id == Some(it.topic.id));
    assert!(kept.eq([true, false, false, false, false]));
    assert_eq!(
        plan.topics[0].topic.configs,
        [("retention.ms".to_owned(), "-1".to_owned())]
    );
    assert_eq!(plan.topics[0].topic.assignment[0].len(), 3);
}

#[test]
fn mirror_rule_5_leader_epochs_begin_and_stay_above_those_of_the_source() {
    let mut cluster = mirrored(&[&[0], &[1]]);
    let now = source(&[("t", 1, &[10, 11, 4]), ("u", 2, &[7])]);
    let raised = epochs_to_raise(&cluster.image(), "m", &now);
    assert!(
        raised
            .iter()
            .map(|(id, epoch)| (id.partition.get(), epoch.get()))
            .eq([(1, 21)])
    );
    follow(&mut cluster, &now, 1, &[]);
    assert_eq!(
        (epochs(&cluster, "t"), epochs(&cluster, "u")),
        (vec![10, 10, 14], vec![17])
    );
    assert_eq!(
        epochs_to_raise(&cluster.image(), "m", &source(&[("t", 9, &[50, 50, 50])])),
        []
    );
}

#[test]
fn mirror_rule_12_topics_that_are_not_copied_have_a_reason() {
    let mut cluster = mirrored(&[&[0]]);
    for (name, id) in [("taken", 5), ("ours", 6), ("shared", 7), ("a.b", 8)] {
        cluster.create(name, id, &[&[0]], 1);
    }
    let names = [
        ("../x", 20),
        ("__consumer_offsets", 21),
        ("a_b", 22),
        ("chained", 23),
        ("ours", 6),
        ("secret", 24),
        ("shared", 7),
        ("taken", 25),
    ];
    let source = source(&names.map(|(name, id)| (name, id, &[0][..])));
    let plan = follow(&mut cluster, &source, 1, &["ours", "chained"]);
    assert!(
        plan.topics
            .iter()
            .map(|it| it.topic.name.as_str())
            .eq(["chained"])
    );
    assert_eq!(plan.copies_of_ours, BTreeSet::from(["ours".to_owned()]));
    let findings: Vec<_> = plan
        .findings
        .iter()
        .map(|it| (it.subject.as_str(), it.severity()))
        .collect();
    let expected = [
        ("topic ../x", Severity::Error),
        ("topic a_b", Severity::Error),
        ("topic secret", Severity::Error),
        ("topic shared", Severity::Warning),
        ("topic taken", Severity::Error),
    ];
    assert_eq!(findings, expected);
    assert!(
        plan.findings
            .iter()
            .all(|it| it.kind() == FindingKind::TopicNotCopied)
    );

    let plan = follow(&mut cluster, &self::source(&[("wide", 30, &[0])]), 4, &[]);
    assert!(plan.findings[0].message.contains("replication factor of 4"));
}

#[test]
fn mirror_rule_12_a_stale_broker_or_a_missing_right_is_no_deletion() {
    let image = mirrored(&[&[0], &[1]]).image();
    let (topic, state) = topics_of(&image, "m")[0];
    let error = |code: ErrorCode| SourceCluster {
        errors: [("t".to_owned(), code.code())].into(),
        ..Default::default()
    };
    let (lacks, denies) = (
        error(ErrorCode::UnknownTopicOrPartition),
        error(ErrorCode::TopicAuthorizationFailed),
    );
    let (same, other, smaller) = (
        source(&[("t", 1, &[0, 0])]),
        source(&[("t", 2, &[0, 0])]),
        source(&[("t", 0, &[0])]),
    );
    for (views, expected) in [
        (vec![&lacks, &lacks, &same], None),
        (vec![&lacks], None),
        (vec![&denies, &denies, &denies], None),
        (vec![&lacks, &lacks], Some(TopicFailure::Deleted)),
        (vec![&lacks, &other], Some(TopicFailure::Recreated)),
        (vec![&smaller, &smaller], Some(TopicFailure::Recreated)),
    ] {
        let views: Vec<_> = views.into_iter().cloned().collect();
        assert_eq!(fate(&views, 3, topic, state), expected, "{views:?}");
    }
}

#[test]
fn mirror_rule_12_a_topic_fails_only_if_it_stays_gone() {
    let (mut missing, start) = (MissingTopics::default(), Instant::now());
    let mut fails = |second: u64, is_gone: bool| {
        let gone = Vec::from_iter(is_gone.then_some((Cluster::topic_id(1), TopicFailure::Deleted)));
        !missing
            .confirm(
                gone,
                start + Duration::from_secs(second),
                Duration::from_secs(5),
            )
            .is_empty()
    };
    let results = [
        fails(0, true),
        fails(3, false),
        fails(6, true),
        fails(9, true),
        fails(12, true),
    ];
    assert_eq!(results, [false, false, false, false, true]);
}

#[test]
fn mirror_rule_20_the_fence_is_never_the_first_acl_nor_one_of_the_user() {
    let readers = acl("ALLOW a * READ TOPIC ord*");
    assert_eq!(
        objection(std::slice::from_ref(&readers), "orders", false),
        None
    );
    let unrelated = [readers.clone(), acl("ALLOW a * READ GROUP t")];
    assert!(
        objection(&unrelated, "t", false)
            .unwrap()
            .contains("first ACL")
    );
    let fenced = [readers, fence_of("orders")];
    assert!(
        objection(&fenced, "orders", false)
            .unwrap()
            .contains("already")
    );
    assert_eq!(objection(&fenced, "orders", true), None);
}

#[test]
fn mirror_rule_21_late_records_are_counted_by_topic() {
    let partitions = [
        ("a", 0, 5, 7),
        ("a", 1, 5, 6),
        ("b", 0, 5, 5),
        ("c", 0, 5, 2),
    ];
    let promoted =
        partitions.map(|(name, index, end, _)| ((name.to_owned(), index), Offset::new(end)));
    let ends =
        partitions.map(|(name, index, _, end)| ((name.to_owned(), index), Ok(Offset::new(end))));
    assert_eq!(
        late_records(&promoted.into(), &ends.into()),
        [("a".to_owned(), 3)].into()
    );
}
