//! Rule 20 in `docs/internals/object-storage.md`: what a restored cluster keeps, and where its replicas go.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, TopicPartition};
use uuid::Uuid;

use super::properties::assert_invariants;
use super::remote::{cluster, commit_now, commit_upload};
use crate::metadata::controller::decisions::{ControllerAction, ControllerTask};
use crate::metadata::controller::{Controller, ControllerOptions};
use crate::metadata::restore::{EpochsExhausted, RestoreTarget};
use crate::metadata::testing::{Cluster, downgrade, ids, node, security_commands};
use crate::metadata::topic_names::TRANSACTION_STATE_TOPIC;
use crate::metadata::{
    BackupId, BackupRecord, ClaimState, ClusterVersion, Command, ConfigResource, Feature, Image,
    LeaderRecovery, NewTopic, Node, Refused, RemoteChange, RestoreCommand, State, Timeline,
    TimelineClaim, codec, snapshot,
};

fn target(source: &Image, voters: &[i32]) -> RestoreTarget<'static> {
    let (timeline, index) = (Timeline::FIRST, source.index());
    RestoreTarget {
        cluster_id: "restored",
        claim: TimelineClaim {
            timeline: timeline.next(),
            token: Uuid::from_u128(0xc3),
            state: ClaimState::Confirmed,
            restored_from: Some(BackupId { timeline, index }),
        },
        timelines_since: 1,
        initial_voters: ids(voters),
    }
}

/// A cluster without nodes.
pub(super) fn restored(source: &Image, voters: &[i32]) -> Cluster {
    let image = source.restored(target(source, voters));
    Cluster(State::new(image.expect("the epochs are low")))
}

/// Runs a new controller until it has placed all topics. Returns how many seconds that took.
pub(super) fn place(cluster: &mut Cluster) -> u64 {
    let (options, task) = (ControllerOptions::default(), ControllerTask::PlaceRestored);
    let mut controller = Controller::new(NodeId::FIRST, options, cluster.image(), Duration::ZERO);
    for now in (0..60).map(Duration::from_secs) {
        for action in controller.next_actions(now) {
            if let ControllerAction::Propose(ControllerTask::PlaceRestored, command) = action {
                cluster.done(command.clone());
                assert_eq!(
                    cluster.apply(command).refused(),
                    Some(Refused::UnknownTopic)
                );
                controller.update_image(cluster.image(), now);
                controller.on_proposal_finished(task, now);
            }
        }
        if !cluster.image().is_restoring() {
            assert_invariants(&cluster.image());
            return now.as_secs();
        }
    }
    panic!("the topics were not placed");
}

fn with_nodes(source: &Cluster, voters: &[i32], registered: &[i32]) -> Cluster {
    let mut cluster = restored(&source.image(), voters);
    for &id in registered {
        cluster.register(node(id), false);
    }
    cluster
}

fn set(cluster: &mut Cluster, resource: ConfigResource) {
    let changes = vec![("name".to_owned(), Some("value".to_owned()))];
    cluster.done(Command::SetConfigs { resource, changes });
}

#[test]
fn rule_20_a_restore_keeps_what_users_made_and_drops_what_concerns_nodes() {
    let mut source = cluster();
    source.create(TRANSACTION_STATE_TOPIC, 2, &[&[0]], 1);
    commit_upload(&mut source, TRANSACTION_STATE_TOPIC, 3);
    commit_upload(&mut source, "t", 5);
    let kept = [
        ConfigResource::Topic("t".into()),
        ConfigResource::BrokerDefault,
        ConfigResource::Group("g".into()),
    ];
    for resource in kept
        .iter()
        .cloned()
        .chain([ConfigResource::Broker(NodeId::FIRST)])
    {
        set(&mut source, resource);
    }
    for command in security_commands(source.epoch(0)) {
        source.apply(command);
    }
    source.done(downgrade(Feature::Share, 0));
    source.done(Command::SetThrottle(Some(1)));
    source.apply(Command::AcquireOperatorLease {
        holder: "operator".to_owned(),
    });
    source.begin_stop(2);

    let mut cluster = with_nodes(&source, &[7], &[7]);
    place(&mut cluster);
    let (old, new) = (source.image(), cluster.image());
    assert_eq!(new.cluster_id(), "restored");
    assert!(
        new.topics()
            .map(|it| (&*it.name, it.id))
            .eq([("t", Cluster::topic_id(1))])
    );
    assert!(new.remote_logs().eq(old.remote_logs().take(1)));
    assert!(new.config_resources().eq(&kept));
    assert!(kept.iter().all(|it| new.configs(it).eq(old.configs(it))));
    assert!(old.acls().iter().next().is_some());
    assert_eq!(
        (new.acls(), new.scram_users(), new.client_quotas()),
        (old.acls(), old.scram_users(), old.client_quotas())
    );
    assert_eq!(new.feature_level(Feature::Share), 0);
    assert!(new.nodes().map(|it| it.id).eq(ids(&[7])));
    assert_eq!((new.operator(), new.reassignment_throttle()), (None, None));
    assert!(new.next_producer_id.get() >= old.next_producer_id.get() + (1 << 32));
    assert_eq!(cluster.partition("t").leader_epoch.get(), 100_000);
}

#[test]
fn each_restore_of_one_backup_gets_higher_epochs_as_long_as_there_are_any() {
    let source = cluster().image();
    let first_epoch = |timelines_since| {
        let image = source.restored(RestoreTarget {
            timelines_since,
            ..target(&source, &[])
        })?;
        Ok(image.restore.unplaced[&Cluster::topic_id(1)]
            .leader_epoch
            .get())
    };
    assert_eq!(
        [1, 2, 30_000].map(first_epoch),
        [Ok(100_000), Ok(200_000), Err(EpochsExhausted)]
    );
}

#[test]
fn the_placement_waits_for_the_nodes_that_it_expects_but_not_for_ever() {
    let source = cluster();
    let seconds = |voters, registered| place(&mut with_nodes(&source, voters, registered));
    assert_eq!(seconds(&[0, 1, 2], &[0, 1, 2]), 0);
    assert_eq!(seconds(&[0], &[0]), 3, "the source had more nodes");
    assert_eq!(seconds(&[0, 1, 2], &[0, 1, 5]), 30, "a voter is missing");
}

#[test]
fn small_topics_spread_their_leaders_over_the_nodes_and_their_replicas_over_the_racks() {
    let mut source = Cluster::of(2);
    for id in 1..=8 {
        source.create(&format!("t{id}"), id, &[&[0, 1]], 1);
    }
    let mut cluster = restored(&source.image(), &[10]);
    for id in 10..14 {
        let rack = Some(format!("rack-{}", id / 2));
        cluster.register(Node { rack, ..node(id) }, false);
    }
    place(&mut cluster);
    let image = cluster.image();
    for node in image.nodes() {
        let led = image
            .partitions()
            .filter(|(_, it)| it.leader == Some(node.id));
        assert_eq!(led.count(), 2);
    }
    for (_, partition) in image.partitions() {
        let racks: BTreeSet<_> = partition.replicas.iter().map(|it| it.get() / 2).collect();
        assert_eq!(racks.len(), 2);
        assert_eq!(
            (partition.isr.len(), partition.recovery),
            (2, None),
            "nothing was uploaded"
        );
    }
}

#[test]
fn nodes_that_register_late_bring_back_the_replication_factor() {
    let mut cluster = with_nodes(&cluster(), &[7], &[7]);
    place(&mut cluster);
    for (late, target) in [(8, &[7, 8][..]), (9, &[7, 8, 9]), (10, &[7, 8, 9])] {
        cluster.register(node(late), false);
        assert_eq!(cluster.partition("t").target(), ids(target));
        assert_invariants(&cluster.image());
    }
    assert!(cluster.image().narrow_topics.is_empty());
}

#[test]
fn rule_8_any_replica_takes_over_a_partition_that_is_not_restored_yet() {
    let mut source = cluster();
    commit_upload(&mut source, "t", 5);
    let mut cluster = with_nodes(&source, &[0, 1, 2], &[0, 1, 2]);
    place(&mut cluster);
    assert_eq!(cluster.partition("t").isr, ids(&[0]));
    cluster.fence(0);
    let partition = cluster.partition("t");
    assert_eq!(
        (partition.isr, partition.elr, partition.recovery),
        (ids(&[1]), ids(&[]), Some(LeaderRecovery::Restore))
    );
    assert_eq!(commit_now(&mut cluster, RemoteChange::Recovered), Ok(()));
    cluster.fence(1);
    assert_eq!(
        cluster.partition("t").leader,
        None,
        "it may have taken writes"
    );
}

#[test]
fn the_name_of_an_unplaced_topic_is_taken() {
    let mut cluster = with_nodes(&cluster(), &[0], &[0]);
    let outcome = cluster.apply(Command::CreateTopic(NewTopic {
        name: "t".to_owned(),
        id: Cluster::topic_id(9),
        assignment: vec![ids(&[0])],
        configs: Vec::new(),
    }));
    assert_eq!(outcome.refused(), Some(Refused::TopicExists));
}

#[test]
fn snapshots_with_object_storage_keep_their_encoding() {
    let mut source = cluster();
    commit_upload(&mut source, "t", 5);
    let (timeline, index) = (Timeline::FIRST, source.image().index());
    source.done(Command::RecordBackup(BackupRecord {
        id: BackupId { timeline, index },
        time_ms: 1_700_000_000_000,
        partitions_behind: 0,
    }));
    let mut cluster = with_nodes(&source, &[7], &[7]);
    let unplaced = cluster.image();
    place(&mut cluster);
    let encodings = [source.image(), unplaced, cluster.image()].map(|image| {
        let bytes = snapshot::encode(&image);
        let text = bytes.escape_ascii().to_string();
        assert_eq!(snapshot::decode(bytes.into()).expect("valid"), *image);
        text
    });
    insta::assert_snapshot!(encodings.join("\n"));
}

#[test]
fn rule_23_a_restored_topic_has_no_leader_until_its_origin_is_copied_and_recovered() {
    let mut cluster = cluster();
    commit_upload(&mut cluster, "t", 5);
    let (origin, image) = (cluster.first_partition_of("t"), cluster.image());
    let (log, claim) = (
        *image.remote_log(&origin).unwrap(),
        *image.timeline_claim().unwrap(),
    );
    cluster.done(Command::DeleteTopic(origin.topic));
    let (topic, leader_epoch) = (Cluster::topic_id(2), LeaderEpoch::new(3));
    let partition = TopicPartition { topic, ..origin };
    let mut encodings = Vec::new();
    let mut apply = |cluster: &mut Cluster, command| {
        let command = Command::Restore(command);
        assert_eq!(command.since(), ClusterVersion::INTEGRITY);
        let bytes = codec::encode(&command);
        encodings.push(bytes.escape_ascii().to_string());
        assert_eq!(codec::decode(bytes.into()).expect("valid"), command);
        let refused = cluster.apply(command).refused();
        let image = cluster.image();
        assert_invariants(&image);
        assert_eq!(
            snapshot::decode(snapshot::encode(&image).into()).expect("valid"),
            *image
        );
        refused
    };
    let create = RestoreCommand::Topic {
        topic: NewTopic {
            name: "t".to_owned(),
            id: topic,
            assignment: vec![ids(&[0, 1]), ids(&[1, 2])],
            configs: Vec::new(),
        },
        leader_epoch,
        logs: vec![(origin, log)],
    };
    assert_eq!(apply(&mut cluster, create.clone()), None);
    assert_eq!(apply(&mut cluster, create), Some(Refused::TopicExists));
    assert_eq!(apply(&mut cluster, RestoreCommand::SkipLost(topic)), None);
    assert_eq!(cluster.partition("t").isr, ids(&[0]));
    assert!(cluster.image().skips_lost_objects(&partition));
    assert!(!cluster.image().skips_lost_manifest(&partition));
    let skip_all = RestoreCommand::SkipLostManifests(topic);
    assert_eq!(apply(&mut cluster, skip_all), None);
    assert!(cluster.image().skips_lost_manifest(&partition));
    let early = commit_now(&mut cluster, RemoteChange::Recovered);
    assert_eq!(early, Err(Refused::LeaderRecovering));

    let copied = RestoreCommand::Copied {
        partition,
        leader_epoch,
        log,
    };
    assert_eq!(apply(&mut cluster, copied.clone()), None);
    assert_eq!(
        apply(&mut cluster, copied),
        Some(Refused::FencedLeaderEpoch)
    );
    assert_eq!(cluster.partition("t").leader_epoch, leader_epoch.next());
    assert_eq!(commit_now(&mut cluster, RemoteChange::Recovered), Ok(()));
    assert!(!cluster.image().skips_lost_objects(&partition));
    assert!(!cluster.image().skips_lost_manifest(&partition));

    let reclaim = RestoreCommand::Reclaim {
        replaces: claim.token,
        timeline: claim.timeline.next(),
        object: Uuid::from_u128(0xd4),
        uploads_anew: true,
    };
    assert_eq!(apply(&mut cluster, reclaim.clone()), None);
    assert_eq!(apply(&mut cluster, reclaim), Some(Refused::WrongTimeline));
    encodings.dedup();
    insta::assert_snapshot!(encodings.join("\n"));
}
