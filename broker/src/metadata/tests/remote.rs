//! Uploads, recovering leaders, backups and the claim to a timeline. The numbers are those of the rules
//! in `docs/internals/object-storage.md`.

use chronik_base::ids::{LeaderEpoch, NodeId, Offset};
use uuid::Uuid;

use crate::metadata::testing::{Cluster, claim_commands, ids, node};
use crate::metadata::topic_names::OFFSETS_TOPIC;
use crate::metadata::{
    BackupCheck, BackupId, BackupRecord, ClaimState, ClusterVersion, Command, ConfigResource,
    ElectionKind, LeaderRecovery, LostObject, ManifestLocation, ObjectId, Outcome, PackId,
    PackSlot, Refused, RemoteChange, RemoteCommit, RemoteLog, Timeline, TimelineCommand,
    TopicPlacement, codec, snapshot,
};

/// Three nodes that own their store, and the topic `t` on all of them.
pub(super) fn cluster() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.own_store();
    cluster.create("t", 1, &[&[0, 1, 2]], 1);
    cluster
}

fn log_of(cluster: &Cluster, topic: &str) -> Option<RemoteLog> {
    let partition = cluster.first_partition_of(topic);
    cluster.image().remote_log(&partition).copied()
}

/// The change as the leader of the topic's first partition would propose it now.
pub(super) fn by_leader(cluster: &Cluster, topic: &str, change: RemoteChange) -> RemoteCommit {
    RemoteCommit {
        partition: cluster.first_partition_of(topic),
        leader_epoch: cluster.partition(topic).leader_epoch,
        change,
    }
}

pub(super) fn upload(cluster: &Cluster, topic: &str, end: i64) -> RemoteCommit {
    let (image, leader_epoch) = (cluster.image(), cluster.partition(topic).leader_epoch);
    let object = ObjectId {
        timeline: image.writable_timeline().unwrap_or(Timeline::FIRST),
        leader_epoch,
        sequence: image.index(),
        slot: None,
    };
    let log = RemoteLog {
        log_start: Offset::FIRST,
        end: Offset::new(end),
        last_epoch: Some(leader_epoch),
        bytes: 100 * end as u64,
        manifest: Some(ManifestLocation {
            object,
            position: 4096,
            len: 80,
        }),
    };
    let previous = log_of(cluster, topic).and_then(|log| log.manifest_object());
    by_leader(cluster, topic, RemoteChange::Upload { previous, log })
}

pub(super) fn commit(cluster: &mut Cluster, commit: RemoteCommit) -> Result<(), Refused> {
    match cluster.apply(Command::CommitRemoteLogs(vec![commit])) {
        Outcome::Partitions(results) => results[0],
        other => panic!("{other:?}"),
    }
}

pub(super) fn commit_upload(cluster: &mut Cluster, topic: &str, end: i64) {
    let upload = upload(cluster, topic, end);
    assert_eq!(commit(cluster, upload), Ok(()));
}

pub(super) fn commit_now(cluster: &mut Cluster, change: RemoteChange) -> Result<(), Refused> {
    let change = by_leader(cluster, "t", change);
    commit(cluster, change)
}

fn set_tiered(cluster: &mut Cluster, value: &str) {
    cluster.done(Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: vec![("remote.storage.enable".to_owned(), Some(value.to_owned()))],
    });
}

/// Node 0 dies as the only replica in sync, and node 1 is elected.
fn elect_uncleanly(cluster: &mut Cluster) {
    cluster.set_isr("t", &[0]);
    cluster.fence(0);
    cluster.apply(Command::ElectLeaders {
        kind: ElectionKind::Unclean,
        partitions: vec![cluster.first_partition_of("t")],
    });
    assert_eq!(cluster.partition("t").isr, ids(&[1]));
}

fn backup(index: u64, partitions_behind: u32) -> BackupRecord {
    let timeline = Timeline::FIRST;
    BackupRecord {
        id: BackupId { timeline, index },
        time_ms: 1_700_000_000_000,
        partitions_behind,
    }
}

fn token(cluster: &Cluster) -> Uuid {
    cluster.image().timeline_claim().expect("claimed").token
}

#[test]
fn rule_4_each_partition_is_fenced_by_its_leader_epoch_and_its_manifest() {
    let mut cluster = cluster();
    cluster.create("other", 2, &[&[1]], 1);
    let (deposed, outdated) = (upload(&cluster, "t", 5), upload(&cluster, "other", 5));
    cluster.fence(0);
    commit_upload(&mut cluster, "other", 3);
    let (backwards, good) = (upload(&cluster, "other", 2), upload(&cluster, "t", 4));
    let commits = vec![deposed, outdated, backwards, good, good];
    assert_eq!(
        cluster.apply(Command::CommitRemoteLogs(commits)),
        Outcome::Partitions(vec![
            Err(Refused::FencedLeaderEpoch),
            Err(Refused::ManifestChanged),
            Err(Refused::InvalidRemoteLog),
            Ok(()),
            Ok(()),
        ])
    );
    let ends = ["t", "other"].map(|topic| log_of(&cluster, topic).map(|log| log.end.get()));
    assert_eq!(ends, [Some(4), Some(3)]);
}

#[test]
fn rule_4_an_upload_changes_no_topic_and_keeps_the_revision() {
    let mut cluster = cluster();
    let before = cluster.image();
    commit_upload(&mut cluster, "t", 5);
    cluster.done(Command::RecordBackup(backup(before.index(), 0)));
    let after = cluster.image();
    assert_eq!(after.changed_topics(&before).count(), 0);
    assert_eq!(
        (after.revision(), after.index()),
        (before.index(), before.index() + 2)
    );
    assert_eq!(after.changed_remote_logs(&before).count(), 1);

    let partition = cluster.first_partition_of("t");
    cluster.done(Command::DeleteTopic(partition.topic));
    let deleted = cluster.image();
    assert_eq!(deleted.revision(), deleted.index());
    assert!(deleted.changed_remote_logs(&after).eq([(partition, None)]));
}

#[test]
fn rule_13_a_new_log_start_does_not_disturb_an_upload_and_never_goes_back() {
    let mut cluster = cluster();
    let running = upload(&cluster, "t", 5);
    for offset in [8, 2] {
        let change = RemoteChange::LogStart(Offset::new(offset));
        assert_eq!(commit_now(&mut cluster, change), Ok(()));
    }
    assert_eq!(commit(&mut cluster, running), Ok(()));
    let log = log_of(&cluster, "t").expect("uploaded");
    assert_eq!(
        [log.log_start, log.end, log.next_offset()].map(Offset::get),
        [8, 5, 8]
    );
}

#[test]
fn rule_16_a_dropped_log_begins_at_its_start_and_no_late_upload_revives_it() {
    let mut cluster = cluster();
    let first = upload(&cluster, "t", 9);
    assert_eq!(commit(&mut cluster, first), Ok(()));
    let log_start = Offset::new(4);
    let previous = log_of(&cluster, "t").and_then(|log| log.manifest_object());
    let drop = RemoteChange::Drop {
        previous,
        log_start,
    };
    set_tiered(&mut cluster, "true");
    assert_eq!(commit_now(&mut cluster, drop), Err(Refused::TopicTiered));
    set_tiered(&mut cluster, "false");
    assert_eq!(commit_now(&mut cluster, drop), Ok(()));
    assert_eq!(commit(&mut cluster, first), Err(Refused::FencedLeaderEpoch));
    assert_eq!(
        log_of(&cluster, "t"),
        Some(RemoteLog::without_objects(log_start))
    );
}

#[test]
fn rule_8_only_a_leader_that_may_lack_uploaded_records_must_recover() {
    let mut without_uploads = cluster();
    elect_uncleanly(&mut without_uploads);
    assert_eq!(without_uploads.partition("t").recovery, None);

    let mut cluster = cluster();
    commit_upload(&mut cluster, "t", 5);
    // From the ISR twice, then from the ELR.
    for id in 0..3 {
        cluster.fence(id);
    }
    cluster.register(node(2), false);
    let partition = cluster.partition("t");
    assert_eq!((partition.isr, partition.recovery), (ids(&[2]), None));
    // The last leader, after a power loss with `chronik.durability=os`.
    cluster.register(node(2), true);
    assert_eq!(
        cluster.partition("t").recovery,
        Some(LeaderRecovery::Unclean)
    );
}

#[test]
fn rule_8_the_mark_outlasts_elections_and_keeps_followers_out_until_the_leader_clears_it() {
    let mut cluster = cluster();
    commit_upload(&mut cluster, "t", 5);
    elect_uncleanly(&mut cluster);
    let before_the_restart = by_leader(&cluster, "t", RemoteChange::Recovered);
    cluster.fence(1);
    cluster.register(node(1), false);
    assert_eq!(
        commit(&mut cluster, before_the_restart),
        Err(Refused::FencedLeaderEpoch)
    );
    assert_eq!(
        cluster.partition("t").recovery,
        Some(LeaderRecovery::Unclean)
    );

    let join = Command::AlterPartition(cluster.proposal("t", &[1, 2]));
    assert_eq!(
        cluster.apply(join).refused(),
        Some(Refused::LeaderRecovering)
    );
    let early = upload(&cluster, "t", 6);
    assert_eq!(commit(&mut cluster, early), Err(Refused::LeaderRecovering));

    let epoch = cluster.partition("t").leader_epoch;
    assert_eq!(commit_now(&mut cluster, RemoteChange::Recovered), Ok(()));
    let partition = cluster.partition("t");
    assert_eq!((partition.recovery, partition.leader_epoch), (None, epoch));
    cluster.set_isr("t", &[1, 2]);
}

#[test]
fn rule_18_a_backup_has_the_earlier_group_offsets_and_the_later_data() {
    let mut cluster = cluster();
    cluster.create(OFFSETS_TOPIC, 2, &[&[0]], 1);
    commit_upload(&mut cluster, OFFSETS_TOPIC, 3);
    let earlier = cluster.image();
    commit_upload(&mut cluster, OFFSETS_TOPIC, 7);
    commit_upload(&mut cluster, "t", 9);
    let ends = |earlier| -> Vec<i64> {
        let image = cluster.image().with_group_offsets_of(earlier);
        image.remote_logs().map(|(_, log)| log.end.get()).collect()
    };
    assert_eq!(ends(Some(&*earlier)), [9, 3]);
    assert_eq!(ends(None), [9]);
}

#[test]
fn the_last_backups_never_go_back() {
    let mut cluster = cluster();
    for record in [backup(2, 0), backup(5, 1), backup(3, 0), backup(1, 0)] {
        cluster.done(Command::RecordBackup(record));
    }
    let image = cluster.image();
    assert_eq!(image.last_backup(), Some(&backup(5, 1)));
    assert_eq!(image.last_complete_backup(), Some(&backup(3, 0)));
}

#[test]
fn rule_21_nothing_is_committed_before_the_claim_or_after_a_backup_from_the_future() {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1, &[&[0]], 1);
    let assert_refuses = |cluster: &mut Cluster| {
        let upload = upload(cluster, "t", 9);
        assert_eq!(commit(cluster, upload), Err(Refused::WrongTimeline));
        let outcome = cluster.apply(Command::RecordBackup(backup(1, 0)));
        assert_eq!(outcome.refused(), Some(Refused::WrongTimeline));
    };
    for command in claim_commands() {
        assert_refuses(&mut cluster);
        cluster.done(command.clone());
        assert_eq!(
            cluster.apply(command).refused(),
            Some(Refused::WrongTimeline)
        );
    }
    for (ahead, state) in [(0, ClaimState::Confirmed), (1, ClaimState::Diverged)] {
        let (token, index) = (token(&cluster), cluster.image().index() + ahead);
        cluster.done(Command::Timeline(TimelineCommand::CheckBackup {
            token,
            index,
        }));
        assert_eq!(
            cluster.image().timeline_claim().map(|it| it.state),
            Some(state)
        );
    }
    assert_refuses(&mut cluster);
}

#[test]
fn rule_21_a_claim_for_a_new_prefix_forgets_the_objects_unless_a_topic_is_tiered() {
    let mut cluster = cluster();
    commit_upload(&mut cluster, "t", 5);
    assert_eq!(
        commit_now(&mut cluster, RemoteChange::LogStart(Offset::new(2))),
        Ok(())
    );
    cluster.done(Command::RecordBackup(backup(1, 0)));
    let late = upload(&cluster, "t", 6);
    let (replaces, token) = (Some(token(&cluster)), Uuid::from_u128(7));
    let begin = Command::Timeline(TimelineCommand::Begin { token, replaces });
    set_tiered(&mut cluster, " TRUE");
    assert_eq!(
        cluster.apply(begin.clone()).refused(),
        Some(Refused::TopicTiered)
    );
    set_tiered(&mut cluster, "false");
    cluster.done(begin);
    cluster.done(Command::Timeline(TimelineCommand::Confirm {
        token,
        object: token,
    }));
    assert_eq!(commit(&mut cluster, late), Err(Refused::WrongTimeline));
    assert_eq!(
        log_of(&cluster, "t"),
        Some(RemoteLog::without_objects(Offset::new(2)))
    );
    let image = cluster.image();
    assert_eq!(
        (image.writable_timeline(), image.last_backup()),
        (Timeline::new(2), None)
    );
}

#[test]
fn the_name_of_a_backup_is_read_with_or_without_its_zeros() {
    let id = backup(4711, 0).id;
    assert_eq!(id.to_string(), "000001-0000000000004711");
    assert_eq!((id.to_string().parse(), "1-4711".parse()), (Ok(id), Ok(id)));
    for name in [
        "",
        "latest",
        "0-1",
        "1-",
        "1-2-3",
        "+1-2",
        "1--2",
        "1-99999999999999999999",
    ] {
        assert!(name.parse::<BackupId>().is_err(), "{name}");
    }
}

#[test]
fn the_commands_need_version_4_and_keep_their_encoding() {
    let mut cluster = cluster();
    commit_upload(&mut cluster, "t", 5);
    let previous = log_of(&cluster, "t").and_then(|log| log.manifest_object());
    let log_start = Offset::new(3);
    let others = [
        RemoteChange::LogStart(log_start),
        RemoteChange::Drop {
            previous,
            log_start,
        },
        RemoteChange::Recovered,
    ];
    let mut commits = vec![upload(&cluster, "t", 9)];
    commits.extend(others.map(|change| RemoteCommit {
        leader_epoch: LeaderEpoch::new(6),
        ..by_leader(&cluster, "t", change)
    }));
    let (token, replaces) = (Uuid::from_u128(7), Some(Uuid::from_u128(8)));
    let mut commands = vec![
        Command::CommitRemoteLogs(commits),
        Command::RecordBackup(backup(4711, 2)),
        Command::Timeline(TimelineCommand::Begin { token, replaces }),
        Command::Timeline(TimelineCommand::CheckBackup { token, index: 9 }),
        Command::PlaceRestoredTopics(vec![TopicPlacement {
            topic: Cluster::topic_id(1),
            assignment: vec![ids(&[1, 2]), ids(&[2, 0])],
        }]),
    ];
    commands.extend(claim_commands());
    let mut encodings = Vec::new();
    for command in commands {
        assert_eq!(command.since(), ClusterVersion::OPERATIONS);
        let bytes = codec::encode(&command);
        encodings.push(bytes.escape_ascii().to_string());
        assert_eq!(codec::decode(bytes.into()).expect("valid"), command);
    }
    insta::assert_snapshot!(encodings.join("\n"));
}

/// An upload whose object is in a pack of this index.
fn packed_upload(cluster: &Cluster, end: i64, index: u64) -> RemoteCommit {
    let mut commit = upload(cluster, "t", end);
    let RemoteChange::Upload { log, .. } = &mut commit.change else {
        panic!("it is an upload");
    };
    log.manifest.as_mut().expect("it has one").object.slot = Some(PackSlot {
        pack: PackId {
            index,
            node: NodeId::new(2),
            number: 3,
        },
        pack_bytes: 9000,
        position: 500,
        oldest_index: 1,
    });
    commit
}

#[test]
fn rule_27_a_pack_must_be_committed_before_a_later_backup_is_recorded() {
    let mut cluster = cluster();
    let early = packed_upload(&cluster, 1, 3);
    assert_eq!(commit(&mut cluster, early), Ok(()));
    cluster.done(Command::RecordBackup(backup(5, 0)));
    assert_eq!(commit(&mut cluster, early), Ok(()), "it is only repeated");
    for (index, result) in [(4, Err(Refused::PackTooOld)), (5, Ok(()))] {
        let upload = packed_upload(&cluster, 2, index);
        assert_eq!(commit(&mut cluster, upload), result);
    }
}

#[test]
fn packs_and_checks_need_version_5_and_are_decoded_as_they_were_encoded() {
    let mut cluster = cluster();
    let (upload, partition) = (
        packed_upload(&cluster, 1, 3),
        cluster.first_partition_of("t"),
    );
    assert_eq!(commit(&mut cluster, upload), Ok(()));
    let at = log_of(&cluster, "t").and_then(|it| it.manifest);
    let lost = LostObject {
        partition,
        object: at.expect("it is uploaded").object,
        start: Offset::new(7),
        earlier: at,
    };
    let check = Command::RecordBackupCheck(BackupCheck {
        backup: backup(5, 0).id,
        time_ms: 17,
        verified: Some(backup(4, 1)),
        damaged: vec![backup(5, 0).id],
        lost: vec![lost],
    });
    for command in [Command::CommitRemoteLogs(vec![upload]), check.clone()] {
        assert_eq!(command.since(), ClusterVersion::INTEGRITY);
        assert_eq!(
            codec::decode(codec::encode(&command).into()).ok(),
            Some(command)
        );
    }
    cluster.done(check);
    let image = cluster.image();
    assert_eq!(image.lost_objects(partition), [lost]);
    let decoded = snapshot::decode(snapshot::encode(&image).into());
    assert_eq!(decoded.ok().as_ref(), Some(&*image));
}
