//! Each reason is refused for what is still needed.

use std::collections::BTreeSet;

use chronik_base::deletion;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_core::log::{LogConfig, LogOffsets};
use chronik_core::metadata::{MetadataPlane as _, ObjectId, RemoteChange, RemoteLog, Timeline};

use super::records::LeaderLog;
use super::*;
use crate::backup::testing::{OPTIONS, TestController};
use crate::keys;

#[tokio::test(start_paused = true)]
async fn no_reason_deletes_an_object_of_a_kept_backup() {
    let controller = TestController::start(OPTIONS).await;
    let (leaders, store) = (&controller.leaders, &controller.store);
    let id = leaders.create("t", &[1, 2]);
    let mut backups = Vec::new();
    for log_start in [0, 10, 10] {
        leaders.append(id, 10);
        leaders.set_log_start(id, log_start);
        backups.push(controller.back_up().await);
    }
    let orphan = leaders.fail_upload(id);
    leaders.fence(1);
    let mut references = References::new(Timeline::FIRST, leaders.plane.image());
    references.add(&backups[1].backup.image);
    let log = backups[1].backup.image.remote_log(&id).unwrap();
    let at = log.manifest.unwrap();
    let named = crate::manifest::load(store, id, at).await.unwrap().named();
    let ids: Vec<_> = backups.iter().map(|it| it.backup.header.id).collect();
    let replaced = |manifest, named| ObjectReason::Replaced {
        references: &references,
        manifest,
        named,
    };
    // A planner that has left out a backup, or has not read its manifest.
    let newest = ObjectId {
        sequence: 3,
        ..at.object
    };
    let (only_newest, nothing) = (BTreeSet::from([newest]), BTreeSet::new());
    let reasons = [
        ObjectReason::BackupExpired {
            newest: ids[2],
            kept: &ids[1..2],
        },
        ObjectReason::TopicDeleted(&references),
        replaced(at.object, &named),
        replaced(newest, &only_newest),
        replaced(at.object, &nothing),
        ObjectReason::PackUnused(&references),
        ObjectReason::FailedUpload(&references),
        ObjectReason::DamagedCopy { reserved: None },
    ];
    let mut garbage = Vec::new();
    let before = controller.sim.keys("");
    for key in &before {
        garbage.extend(
            reasons
                .iter()
                .flat_map(|it| Garbage::new(key.clone(), 7, *it)),
        );
    }
    let counted = deletion::total(FAILED_UPLOAD);
    delete_objects(store, &garbage).await.unwrap();
    assert!(deletion::total(FAILED_UPLOAD).bytes >= counted.bytes + 7);
    let after = controller.sim.keys("");
    let deleted = before.iter().filter(|it| !after.contains(it)).cloned();
    let first = ObjectId {
        sequence: 1,
        ..at.object
    };
    let deleted: Vec<_> = deleted.skip(1).collect();
    assert_eq!(
        deleted,
        [keys::backup(ids[0]), keys::log_object(id, first), orphan]
    );
}

#[test]
fn a_remote_log_loses_only_what_has_expired_or_what_its_leader_has_deleted() {
    let [start, local_start, end] = [10, 50, 100].map(Offset::new);
    let offsets = LogOffsets {
        log_start: start,
        local_start,
        last_stable: end,
        high_watermark: end,
        flushed_end: end,
        log_end: end.plus(10),
    };
    let remote = RemoteLog {
        end: Offset::new(80),
        last_epoch: Some(LeaderEpoch::FIRST),
        ..RemoteLog::EMPTY
    };
    let mut tiered = LogConfig::default();
    (tiered.tiering.is_tiered, tiered.retention_ms) = (true, Some(5));
    let plain = LogConfig::default();
    let retention = |ms| RecordReason::Retention { ms, bytes: None };
    let off = |is_backup_enabled| RecordReason::UploadsOff { is_backup_enabled };
    let lost = |is_loss_accepted| RecordReason::LostManifest { is_loss_accepted };
    let to = |offset| RemoteChange::LogStart(Offset::new(offset));
    let drop = RemoteChange::Drop {
        previous: None,
        log_start: start,
    };
    let diverged = |from| RecordReason::Diverged {
        from: Offset::new(from),
    };
    let upload = RemoteChange::Upload {
        previous: None,
        log: RemoteLog {
            end,
            last_epoch: Some(LeaderEpoch::new(1)),
            ..remote
        },
    };
    for (reason, change, config, is_allowed) in [
        (retention(Some(5)), to(100), &tiered, true),
        (retention(Some(5)), to(101), &tiered, false),
        (retention(Some(4)), to(20), &tiered, false),
        (retention(plain.retention_ms), to(20), &plain, false),
        (retention(Some(5)), drop, &tiered, false),
        (RecordReason::LeaderLogStart, to(10), &tiered, true),
        (RecordReason::LeaderLogStart, to(50), &tiered, false),
        (RecordReason::LeaderLogStart, drop, &plain, false),
        (diverged(60), upload, &plain, true),
        (diverged(80), upload, &plain, false),
        (diverged(60), drop, &plain, false),
        (off(false), drop, &plain, true),
        (off(true), drop, &plain, false),
        (off(false), drop, &tiered, false),
        (lost(true), drop, &plain, true),
        (lost(false), drop, &plain, false),
        (lost(true), drop, &tiered, false),
    ] {
        let log = LeaderLog {
            topic: "t",
            config,
            offsets,
        };
        let allows = reason.allows(change, &log, &remote);
        assert_eq!(allows, is_allowed, "{reason:?}, {change:?}");
    }
}
