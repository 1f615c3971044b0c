//! Tests of the backups that are pinned because records were deleted after them (rule 14).

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_core::metadata::{Command, MetadataPlane as _, RemoteChange, RemoteCommit};
use tokio::time::timeout;

use super::testing::{OPTIONS, TestController};
use super::{MAX_PINS_OF_TOPIC, NewBackup, read};
use crate::restore::BackedUpTopic;

/// Appends ten records to each partition, moves its log start, and waits for the scheduled backup.
async fn next(controller: &TestController, starts: &[(TopicPartition, i64)]) -> Arc<NewBackup> {
    for &(id, log_start) in starts {
        controller.leaders.append(id, 10);
        let commit = RemoteCommit {
            partition: id,
            leader_epoch: LeaderEpoch::FIRST,
            change: RemoteChange::LogStart(Offset::new(log_start)),
        };
        (controller.leaders).apply(Command::CommitRemoteLogs(vec![commit]));
    }
    let mut backups = controller.backups.subscribe();
    let taken = timeout(OPTIONS.interval * 2, backups.changed()).await;
    taken.expect("backups are taken").expect("it runs");
    backups.borrow().clone().expect("one was taken")
}

#[tokio::test(start_paused = true)]
async fn rule_14_the_last_backup_with_deleted_records_is_kept_for_the_retention_time() {
    // All records, and only some that no hourly backup has.
    for log_start in [300, 285] {
        let controller = TestController::start(OPTIONS).await;
        let id = controller.leaders.create("t", &[1]);
        for _ in 0..29 {
            next(&controller, &[(id, 0)]).await;
        }
        let last = next(&controller, &[(id, 0)]).await.backup.header.id;
        for number in 1..=37 {
            let new = next(&controller, &[(id, log_start)]).await;
            assert_eq!(new.backup.header.keeps(last), number <= 36, "{number}");
            if number == 1 {
                let image = controller.leaders.plane.image();
                let found = BackedUpTopic::find(&controller.store, &image, "t", None).await;
                let longer = found.unwrap().longer.expect("it points to a backup");
                assert_eq!((longer.id, longer.offsets()), (last, 300));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rule_14_a_short_retention_pins_a_few_backups_and_hides_no_accident_of_another_topic() {
    let controller = TestController::start(OPTIONS).await;
    let [short, long, other] =
        ["short", "long", "other"].map(|it| controller.leaders.create(it, &[1]));
    // They keep ten minutes, two and a half hours, and everything.
    let starts = |number: i64, other_start| {
        let start = |backups: i64| 10 * (number - backups).max(0);
        [(short, start(2)), (long, start(30)), (other, other_start)]
    };
    let mut pinned = std::collections::BTreeSet::new();
    for number in 1..100 {
        let new = next(&controller, &starts(number, 0)).await;
        pinned.extend(new.backup.header.pinned.iter().copied());
    }
    assert_eq!(pinned.len(), MAX_PINS_OF_TOPIC as usize);
    let last = next(&controller, &starts(100, 0)).await;
    let image = controller.leaders.plane.image();
    let found = BackedUpTopic::find(&controller.store, &image, "short", None).await;
    assert_eq!(found.unwrap().longer, None);
    // A new controller reads what this one knew.
    let stored = read(&controller.store, last.backup.header.id)
        .await
        .unwrap();
    assert_eq!(stored.shortenings[&short.topic].pins, MAX_PINS_OF_TOPIC);

    let new = next(&controller, &starts(101, 1000)).await;
    assert_eq!(new.backup.header.pinned, [last.backup.header.id].into());
}
