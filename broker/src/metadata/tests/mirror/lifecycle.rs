//! Creating, pausing and deleting mirrors and their topics.

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex, ProducerId};

use super::*;
use crate::metadata::mirror::{
    InvalidMirror, MAX_MIRRORS, MAX_RAISED_EPOCH, MirrorPhase, MirrorSpec, NewMirrorTopic,
    TopicFailure, check_mirror_name, random_first_producer_id,
};
use crate::metadata::testing::ids;
use crate::metadata::{ClusterVersion, ConfigResource};

fn create(source: &str, spec: MirrorSpec) -> Command {
    Command::Mirror(MirrorCommand::Create {
        name: "m".to_owned(),
        source_cluster_id: source.to_owned(),
        spec,
        first_producer_id: ProducerId::new(1 << 50),
    })
}

fn allocate(cluster: &mut Cluster) -> i64 {
    let (node, epoch) = (NodeId::FIRST, cluster.epoch(0));
    match cluster.apply(Command::AllocateProducerIds {
        node,
        epoch,
        skipped: 0,
    }) {
        Outcome::ProducerIds { first, .. } => first.get(),
        other => panic!("{other:?}"),
    }
}

fn delete(cluster: &mut Cluster, topic: u128) -> Result<(), Refused> {
    attempt(cluster, Command::DeleteTopic(Cluster::topic_id(topic)))
}

#[test]
fn mirror_rule_18_a_name_is_a_safe_file_name() {
    for name in ["old", "7", "eu-west_1.b", &"a".repeat(200)] {
        assert_eq!(check_mirror_name(name), Ok(()));
    }
    let long = "a".repeat(201);
    for name in ["", "..", ".a", "-a", "a/b", "a\\b", "a\0", "ä", &long] {
        let refused = attempt(&mut Cluster::of(1), create_mirror(name, ""));
        assert_eq!(refused, Err(InvalidMirror::Name.into()), "{name:?}");
    }
}

#[test]
fn mirrors_and_their_specs_are_bounded() {
    let mut cluster = Cluster::of(1);
    let large = MirrorSpec {
        skipped_principals: vec![String::new(); 300_000],
        ..MirrorSpec::default()
    };
    let unreplicated = MirrorSpec {
        replication_factor: Some(0),
        ..MirrorSpec::default()
    };
    for (source, spec, why) in [
        ("a", large.clone(), InvalidMirror::TooLarge),
        ("a", unreplicated, InvalidMirror::NoReplicas),
        ("", MirrorSpec::default(), InvalidMirror::SourceClusterId),
    ] {
        assert_eq!(attempt(&mut cluster, create(source, spec)), Err(why.into()));
    }
    cluster.done(create_mirror("m", ""));
    let refused = change(&mut cluster, MirrorChange::SetSpec(large));
    assert_eq!(refused, Err(InvalidMirror::TooLarge.into()));
    for number in 1..MAX_MIRRORS {
        cluster.done(create_mirror(&number.to_string(), ""));
    }
    let refused = attempt(&mut cluster, create_mirror("more", ""));
    assert_eq!(refused, Err(Refused::TooManyMirrors));
}

#[test]
fn mirror_rule_19_producer_ids_move_once() {
    for random in [0, 1 << 53, u64::MAX] {
        let first = random_first_producer_id(random).get();
        assert!(((1 << 40)..(1 << 53)).contains(&first));
    }
    let mut used = Cluster::of(1);
    assert!(!used.image().has_given_producer_ids());
    assert_eq!(allocate(&mut used), 0);
    assert!(used.image().has_given_producer_ids() && !used.image().has_moved_producer_ids());
    used.done(create_mirror("first", ""));
    assert_eq!(allocate(&mut used), 1 << 40);
    used.done(create("source", MirrorSpec::default()));
    assert_eq!(allocate(&mut used), (1 << 40) + 1000);
    let ambiguous = Some(ProducerId::new(1000));
    assert_eq!(used.image().ambiguous_producer_ids(), ambiguous);
    let topics = vec![new_mirror_topic("t", 1, &[&[0]])];
    done(&mut used, MirrorChange::CreateTopics(topics));
    done(&mut used, fail_over(None));
    let takeover = marks(&used).takeover.expect("failed over");
    assert_eq!(takeover.clears_producers_below, ambiguous);

    let mut new = Cluster::of(1);
    let first = ProducerId::new(1 << 45);
    new.done(Command::Mirror(MirrorCommand::MoveProducerIds(first)));
    assert_eq!(allocate(&mut new), 1 << 45);
    new.done(create("source", MirrorSpec::default()));
    assert_eq!(new.image().ambiguous_producer_ids(), None);
}

#[test]
fn mirror_rule_19_low_ids_have_no_gaps_and_move_with_cluster_version_5() {
    let after_gap = |cluster: &mut Cluster| {
        let (node, epoch, skipped) = (NodeId::FIRST, cluster.epoch(0), 7);
        cluster.apply(Command::AllocateProducerIds {
            node,
            epoch,
            skipped,
        });
        allocate(cluster) - 1000
    };
    assert_eq!(after_gap(&mut Cluster::of(1)), 0);

    let mut upgraded = Cluster::at(ClusterVersion::OPERATIONS, 1);
    assert_eq!(allocate(&mut upgraded), 0);
    upgraded.done(Command::SetClusterVersion(ClusterVersion::INTEGRITY));
    let ambiguous = upgraded.image().ambiguous_producer_ids();
    assert_eq!(ambiguous, Some(ProducerId::new(1000)));
    let first = allocate(&mut upgraded);
    assert!(first >= 1 << 40);
    assert_eq!(after_gap(&mut upgraded), first + 1007);
}

#[test]
fn mirror_rule_3_topics_are_created_together_with_ids_that_were_never_used() {
    let mut cluster = cluster();
    cluster.create("gone", 3, &[&[0]], 1);
    assert_eq!(delete(&mut cluster, 3), Ok(()));
    let new = |name, id| new_mirror_topic(name, id, &[&[0]]);
    let with_epochs = |leader_epochs| NewMirrorTopic {
        leader_epochs,
        ..new("w", 5)
    };
    let too_high = with_epochs(vec![MAX_RAISED_EPOCH.next()]);
    for (second, why) in [
        (new("w", 3), Refused::TopicIdDeleted),
        (new("w", 1), Refused::TopicExists),
        (new("t", 5), Refused::TopicExists),
        (new("../w", 5), Refused::UnmirrorableTopic),
        (new("__consumer_offsets", 5), Refused::UnmirrorableTopic),
        (with_epochs(vec![]), Refused::InvalidAssignment),
        (too_high, Refused::LeaderEpochTooHigh),
    ] {
        let both = MirrorChange::CreateTopics(vec![new("v", 4), second]);
        assert_eq!(change(&mut cluster, both), Err(why));
    }
    let partition = cluster.partition("t");
    assert!(partition.is_mirror() && partition.leader_epoch == LeaderEpoch::new(10));
}

#[test]
fn mirror_rule_12_only_the_mirror_adds_partitions_and_changes_copied_settings() {
    let mut cluster = cluster();
    let (topic, existing) = (Cluster::topic_id(1), PartitionIndex::new(1));
    let changes = |name: &str, value: &str| vec![(name.to_owned(), Some(value.to_owned()))];
    let set = |name, value| Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: changes(name, value),
    };
    let grow = Command::CreatePartitions {
        topic,
        existing,
        assignment: vec![ids(&[0])],
    };
    for command in [grow, set("retention.ms", "5"), Command::DeleteTopic(topic)] {
        assert_eq!(attempt(&mut cluster, command), Err(Refused::MirrorTopic));
    }
    let copy = MirrorChange::SetTopicConfigs {
        topic,
        changes: changes("retention.ms", "5"),
    };
    done(&mut cluster, copy.clone());
    cluster.done(set("retention.ms", "5"));
    cluster.done(set("min.insync.replicas", "1"));
    cluster.done(set("remote.storage.enable", "true"));

    let first = cluster.partition("t");
    let grow = MirrorChange::CreatePartitions {
        topic,
        existing,
        assignment: vec![ids(&[0])],
        leader_epochs: vec![LeaderEpoch::new(33)],
    };
    done(&mut cluster, grow);
    let image = cluster.image();
    let added = &image.topic("t").expect("created").partitions[1];
    assert!(added.is_mirror() && added.leader_epoch == LeaderEpoch::new(33));
    assert_eq!(cluster.partition("t"), first);

    done(&mut cluster, fail_over(Some(&[1])));
    assert_eq!(change(&mut cluster, copy), Err(Refused::NotMirrorTopic));
    cluster.done(set("retention.ms", "6"));
}

#[test]
fn mirror_rule_13_the_retention_of_a_topic_that_does_not_follow_its_source_can_be_changed() {
    let set = |name: &str| Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: vec![(name.to_owned(), Some("-1".to_owned()))],
    };
    for stop in [
        MirrorChange::PauseTopics(topics(&[1])),
        MirrorChange::FailTopics(vec![(Cluster::topic_id(1), TopicFailure::Deleted)]),
        MirrorChange::SetPaused(true),
    ] {
        let (mut old, mut new) = (cluster_at(ClusterVersion::OPERATIONS), cluster());
        let refused = Err(Refused::MirrorTopic);
        assert_eq!(attempt(&mut new, set("retention.ms")), refused);
        done(&mut old, stop.clone());
        done(&mut new, stop);
        assert_eq!(attempt(&mut old, set("retention.ms")), refused);
        assert_eq!(attempt(&mut new, set("retention.ms")), Ok(()));
        assert_eq!(attempt(&mut new, set("segment.ms")), refused);
        assert_eq!(
            attempt(&mut old, set("chronik.deletion.protection")),
            refused
        );
        assert_eq!(
            attempt(&mut new, set("chronik.deletion.protection")),
            Ok(())
        );
    }
}

#[test]
fn mirror_rule_21_a_promotion_that_accepts_a_loss_needs_version_5() {
    let mut accepting = begin(&[1], false);
    if let MirrorChange::BeginPromotion { accepts_loss, .. } = &mut accepting {
        *accepts_loss = true;
    }
    let mut cluster = cluster();
    let command = change_mirror(&cluster.image(), "m", accepting);
    assert_eq!(command.since(), ClusterVersion::INTEGRITY);
    cluster.done(command);
    assert!(
        mirror(&cluster)
            .running_promotion()
            .is_some_and(|it| it.accepts_loss)
    );
}

#[test]
fn mirror_rule_12_a_topic_that_is_not_copied_can_be_resumed_or_deleted() {
    let resume = || MirrorChange::ResumeTopics(topics(&[1]));
    let failure = (Cluster::topic_id(1), TopicFailure::Recreated);
    for (stop, go_on) in [
        (MirrorChange::PauseTopics(topics(&[1])), resume()),
        (MirrorChange::FailTopics(vec![failure]), resume()),
        (
            MirrorChange::SetPaused(true),
            MirrorChange::SetPaused(false),
        ),
    ] {
        let mut cluster = cluster();
        let (id, before) = (cluster.first_partition_of("t"), cluster.image());
        done(&mut cluster, stop);
        assert!(!cluster.image().is_copied(&id) && cluster.image().is_mirror_topic(id.topic));
        assert!(!cluster.image().has_same_mirrors(&before));

        let mut deleting = cluster.clone();
        assert_eq!(delete(&mut deleting, 1), Ok(()));
        assert_eq!(deleting.image().mirror_topic(id.topic), None);

        done(&mut cluster, go_on);
        assert!(cluster.image().is_copied(&id) && cluster.image().has_same_mirrors(&before));
    }
}

#[test]
fn a_deleted_mirror_is_continued_with_its_source_or_goes_with_its_last_read_only_topic() {
    let mut cluster = cluster();
    let late = change_mirror(&cluster.image(), "m", MirrorChange::SetPaused(true));
    cluster.done(create_mirror("m", ".*"));
    let refused = attempt(&mut cluster, create_mirror("m", "other"));
    assert_eq!(refused, Err(Refused::MirrorExists));
    done(&mut cluster, MirrorChange::Delete);
    assert_eq!(mirror(&cluster).phase, MirrorPhase::Deleted);
    assert_eq!(state(&cluster, 1), MirrorState::Paused);
    let refused = change(&mut cluster, MirrorChange::SetPaused(false));
    assert_eq!(refused, Err(Refused::MirrorNotRunning));

    let mut continued = cluster.clone();
    let refused = attempt(&mut continued, create("another", MirrorSpec::default()));
    assert_eq!(refused, Err(Refused::MirrorSourceChanged));
    continued.done(create_mirror("m", ".*"));
    assert_eq!(state(&continued, 1), MirrorState::Mirroring);
    assert_eq!(attempt(&mut continued, late), Err(Refused::UnknownMirror));

    done(&mut cluster, fail_over(Some(&[1])));
    assert_eq!(delete(&mut cluster, 2), Ok(()));
    let image = cluster.image();
    assert_eq!(image.mirrors().count() + image.mirror_topics().count(), 0);
    assert!(marks(&cluster).takeover.is_some());
}

#[test]
fn mirror_rule_24_a_mirror_that_is_begun_again_copies_only_the_old_topics_that_it_adopts() {
    let mut cluster = cluster();
    done(&mut cluster, begin(&[], true));
    assert_eq!(complete_now(&mut cluster, &[1, 2]), Ok(()));
    let mut elsewhere = cluster.clone();
    elsewhere.done(create("another", MirrorSpec::default()));
    assert_eq!(elsewhere.image().mirror_topics().count(), 0);

    let (ended, epoch) = (mirror(&cluster), cluster.partition("t").leader_epoch);
    cluster.done(create_mirror("m", ".*"));
    assert!(mirror(&cluster).id > promotion_id(&elsewhere.image()).max(ended.id));
    for _ in 0..2 {
        done(&mut cluster, MirrorChange::AdoptTopics(topics(&[1])));
        assert_eq!(cluster.partition("t").leader_epoch, epoch.next());
    }
    assert!(marks(&cluster).is_mirror);
    assert_eq!(marks(&cluster).takeover.map(|it| it.epoch), Some(epoch));
    let ends = Some(Arc::default());
    assert_eq!(state(&cluster, 1), MirrorState::Mirroring);
    assert_eq!(state(&cluster, 2), MirrorState::Stopped { at_ms: 5, ends });

    cluster.done(create_mirror("second", ".*"));
    let adopt = MirrorChange::AdoptTopics(topics(&[2, 1]));
    let adopt = change_mirror(&cluster.image(), "second", adopt);
    assert_eq!(attempt(&mut cluster, adopt), Err(Refused::MirrorTopic));
}
