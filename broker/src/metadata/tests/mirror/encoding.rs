//! The bytes of the commands and of the snapshot, which later versions must read.

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex, ProducerId};

use super::security::{acl, quota};
use super::*;
use crate::metadata::mirror::{MirrorSpec, NameFilter, PartitionFailure, TopicFailure, WriteFence};
use crate::metadata::testing::ids;
use crate::metadata::{ClusterVersion, codec, snapshot};

fn spec() -> MirrorSpec {
    let filter = |include: &str, exclude: &str| NameFilter {
        include: vec![include.to_owned()],
        exclude: vec![exclude.to_owned()],
    };
    MirrorSpec {
        topics: filter("a", "b"),
        groups: filter("c", "d"),
        copies_acls: true,
        copies_quotas: true,
        forwards_produce: true,
        replication_factor: Some(3),
        skipped_principals: vec!["User:ann".to_owned()],
        ..MirrorSpec::default()
    }
}

fn sync_security() -> MirrorChange {
    MirrorChange::SyncSecurity {
        create_acls: vec![acl("ann")],
        delete_acls: vec![acl("bob")],
        quotas: vec![quota("ann", Some(5.0)), quota("bob", None)],
    }
}

fn begin_fenced() -> MirrorChange {
    MirrorChange::BeginPromotion {
        topics: topics(&[1]),
        deadline_ms: 8,
        ends_mirror: true,
        fences_with_acl: true,
        fences_at_end: false,
        accepts_loss: false,
    }
}

fn changes(image: &Image) -> Vec<MirrorChange> {
    let topic = Cluster::topic_id(1);
    let failures = [TopicFailure::Deleted, TopicFailure::Recreated];
    vec![
        MirrorChange::SetSpec(spec()),
        MirrorChange::SetPaused(false),
        MirrorChange::Delete,
        MirrorChange::CreateTopics(vec![new_mirror_topic("v", 3, &[&[1, 2]])]),
        MirrorChange::CreatePartitions {
            topic,
            existing: PartitionIndex::new(1),
            assignment: vec![ids(&[2])],
            leader_epochs: vec![LeaderEpoch::new(12)],
        },
        MirrorChange::SetTopicConfigs {
            topic,
            changes: vec![("a".into(), Some("b".into())), ("c".into(), None)],
        },
        MirrorChange::AdoptTopics(vec![topic]),
        MirrorChange::PauseTopics(vec![topic]),
        MirrorChange::ResumeTopics(vec![topic]),
        MirrorChange::FailTopics(failures.map(|failure| (topic, failure)).into()),
        sync_security(),
        begin_fenced(),
        complete(image, &[topic]),
        MirrorChange::AbortPromotion {
            promotion: 4,
            obstacles: vec!["a writer".to_owned()],
        },
        MirrorChange::ForgetAclFences(vec![topic]),
        fail_over(None),
        fail_over(Some(&[])),
    ]
}

#[test]
fn the_commands_need_version_4_and_keep_their_encoding() {
    let cluster = cluster();
    let (image, partition) = (cluster.image(), cluster.first_partition_of("t"));
    let (offset, leader_epoch) = (Offset::new(6), LeaderEpoch::new(7));
    let reset = |reset| PartitionChangeKind::Reset {
        reset,
        missed_offsets: 3,
    };
    let kinds = [
        PartitionChangeKind::Fail(PartitionFailure::Diverged(offset)),
        PartitionChangeKind::Fail(PartitionFailure::OldFormat(offset)),
        PartitionChangeKind::Fail(PartitionFailure::Corrupt(offset)),
        PartitionChangeKind::Fail(PartitionFailure::MissedTombstones(offset)),
        reset(truncation(0)),
        reset(LogReset::RestartAt(offset)),
        PartitionChangeKind::FinishReset,
    ];
    let partition_changes = kinds.map(|kind| PartitionChange {
        partition,
        leader_epoch,
        kind,
    });
    let fence = |fence| MirrorCommand::Fence {
        topics: topics(&[1]),
        fence,
    };
    let commands = [
        MirrorCommand::Create {
            name: "m".to_owned(),
            source_cluster_id: "source".to_owned(),
            spec: spec(),
            first_producer_id: ProducerId::new(1 << 40),
        },
        MirrorCommand::MoveProducerIds(ProducerId::new(1 << 41)),
        MirrorCommand::RaiseLeaderEpochs(vec![(partition, leader_epoch)]),
        MirrorCommand::ChangePartitions(partition_changes.into()),
        fence(None),
        fence(Some(WriteFence::Draining)),
        fence(Some(WriteFence::Closed)),
    ];
    let changes = changes(&image).into_iter();
    let changes = changes.map(|change| change_mirror(&image, "m", change));
    let mut encodings = Vec::new();
    for command in commands.map(Command::Mirror).into_iter().chain(changes) {
        assert_eq!(command.since(), ClusterVersion::OPERATIONS);
        let bytes = codec::encode(&command);
        encodings.push(bytes.escape_ascii().to_string());
        assert_eq!(codec::decode(bytes.into()).expect("valid"), command);
    }
    insta::assert_snapshot!(encodings.join("\n"));
}

#[test]
fn the_protection_of_a_mirror_needs_version_7_and_is_in_snapshots() {
    let mut cluster = cluster();
    let with = |copies_min_insync_replicas, requires_acls| {
        MirrorChange::SetSpec(MirrorSpec {
            requires_acls,
            copies_min_insync_replicas,
            ..spec()
        })
    };
    let begin = MirrorChange::BeginPromotion {
        topics: topics(&[1]),
        deadline_ms: 8,
        ends_mirror: false,
        fences_with_acl: false,
        fences_at_end: true,
        accepts_loss: false,
    };
    let note = MirrorChange::NoteAclFences(topics(&[1]));
    for change in [with(true, false), with(false, true), begin, note] {
        let command = change_mirror(&cluster.image(), "m", change);
        assert_eq!(command.since(), ClusterVersion::SAFE_DEFAULTS);
        let decoded = codec::decode(codec::encode(&command).into());
        assert_eq!(decoded.expect("valid"), command);
        cluster.done(command);
        let read = snapshot::decode(snapshot::encode(&cluster.image()).into()).expect("valid");
        assert_eq!(read.mirror("m"), cluster.image().mirror("m"));
    }
    assert!(mirror(&cluster).acl_fences.iter().eq(&topics(&[1])));
    let other = change_mirror(
        &cluster.image(),
        "m",
        MirrorChange::NoteAclFences(topics(&[2])),
    );
    assert_eq!(
        cluster.apply(other).refused(),
        Some(Refused::PromotionEnded)
    );
}

#[test]
fn snapshots_with_mirrors_keep_their_encoding() {
    let mut cluster = Cluster::of(2);
    let (node, epoch) = (NodeId::FIRST, cluster.epoch(0));
    cluster.apply(Command::AllocateProducerIds {
        node,
        epoch,
        skipped: 0,
    });
    cluster.done(create_mirror("m", ".*"));
    let new = [("t", 1), ("u", 2)].map(|(name, id)| new_mirror_topic(name, id, &[&[0, 1]]));
    done(&mut cluster, MirrorChange::CreateTopics(new.into()));
    done(&mut cluster, begin(&[2], false));
    assert_eq!(complete_now(&mut cluster, &[2]), Ok(()));
    let (topics, fence) = (topics(&[2]), Some(WriteFence::Closed));
    cluster.done(Command::Mirror(MirrorCommand::Fence { topics, fence }));
    let failure = PartitionChangeKind::Fail(PartitionFailure::Corrupt(Offset::new(4)));
    let restart = PartitionChangeKind::Reset {
        reset: LogReset::RestartAt(Offset::new(9)),
        missed_offsets: 3,
    };
    assert_eq!(change_partition(&mut cluster, restart), Ok(()));
    let resetting = cluster.image();
    finish_reset(&mut cluster);
    assert_eq!(change_partition(&mut cluster, failure), Ok(()));
    let failed = MirrorChange::FailTopics(vec![(Cluster::topic_id(1), TopicFailure::Deleted)]);
    for change in [sync_security(), failed, begin_fenced()] {
        done(&mut cluster, change);
    }
    let encodings = [resetting, cluster.image()].map(|image| {
        let bytes = snapshot::encode(&image);
        let text = bytes.escape_ascii().to_string();
        assert_eq!(snapshot::decode(bytes.into()).expect("valid"), *image);
        text
    });
    insta::assert_snapshot!(encodings.join("\n"));
}
