//! Uploads, recoveries and retention of a mirror partition, whose log has lower epochs than its leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_base::io::blocking;
use chronik_base::record::{BatchBuilder, EndTransactionMarker, TransactionResult};
use chronik_core::metadata::mirror::{
    LogReset, MirrorChange, MirrorCommand, PartitionChange, PartitionChangeKind,
};
use chronik_core::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
use chronik_core::metadata::{BackupCheck, BackupId, Command, LostObject, MetadataPlane as _};
use chronik_core::stream::Partition;
use chronik_core::stream::testing::{append_mirrored, stored_batch};
use tokio::runtime::Handle;

use super::lost_end_tests::accept_loss;
use crate::test_leader::{LeaderSetup, RETENTION_CHECK_INTERVAL, TestLeader, local, pass, records};

const MINUTE: Duration = Duration::from_mins(1);

fn start() -> TestLeader {
    start_with(LeaderSetup::default())
}

fn start_with(setup: LeaderSetup) -> TestLeader {
    let leader = setup.start();
    leader.node.command(create_mirror("m", ".*"));
    let change = MirrorChange::CreateTopics(vec![new_mirror_topic("orders", 1, &[&[0]])]);
    let image = leader.node.plane.image();
    leader.node.command(change_mirror(&image, "m", change));
    leader
}

fn orders(leader: &TestLeader) -> Arc<Partition> {
    leader.node.partitions.by_name("orders", 0).unwrap()
}

/// Appends the source's batches, and waits until they are committed. The clock stands still meanwhile.
async fn copy(leader: &TestLeader, batches: Vec<Bytes>) {
    let partition = orders(leader);
    blocking(move || {
        let appended = append_mirrored(&partition, &batches).unwrap();
        assert_eq!(appended.stop, None);
        let committed = partition.wait_mirrored(appended.end);
        Handle::current().block_on(committed).unwrap();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_4_a_recovery_keeps_the_sources_epochs_and_writes_no_marker() {
    let leader = start();
    let [first, second] = [7, 8].map(ProducerId::new);
    let begin = |producer| records(1000).transactional(producer, ProducerEpoch::FIRST, 0);
    let marker = EndTransactionMarker {
        result: TransactionResult::Commit,
        coordinator_epoch: 0,
    };
    let commit = BatchBuilder::transaction_marker(1000, first, ProducerEpoch::FIRST, marker);
    let batches = vec![
        stored_batch(&records(1000).build(), 0, 2),
        stored_batch(&begin(first).build(), 2, 3),
        stored_batch(&begin(second).build(), 4, 3),
        stored_batch(&commit.build(), 6, 3),
    ];
    copy(&leader, batches.clone()).await;
    // The backup waits for the second transaction. The remote log ends within the first.
    assert!(leader.back_up(&orders(&leader)).await.is_some());
    let record = leader.record(&orders(&leader));
    assert_eq!(record.end, Offset::new(4));
    assert_eq!(record.last_epoch, Some(LeaderEpoch::new(3)));

    let leader = leader.lose_logs();
    pass(MINUTE).await;
    let position = orders(&leader).mirror_position().unwrap();
    assert_eq!(position.log_end, record.end);
    assert_eq!(position.last_epoch, record.last_epoch);
    copy(&leader, batches[2..].to_vec()).await;
    assert_eq!(local(&orders(&leader)), (batches[..2].concat(), vec![]));
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_8_the_store_does_not_bring_back_what_a_reset_has_dropped() {
    let leader = start();
    // The source has other records from offset 2 on, even in the same epoch.
    let batch = |time, base| stored_batch(&records(time).build(), base, 3);
    copy(
        &leader,
        vec![batch(1000, 0), batch(1000, 2), batch(1000, 4)],
    )
    .await;
    let partition = orders(&leader);
    assert_eq!(leader.back_up(&partition).await, None);
    let reset = PartitionChange {
        partition: partition.id(),
        leader_epoch: partition.led_epoch().unwrap(),
        kind: PartitionChangeKind::Reset {
            reset: LogReset::TruncateTo(Offset::new(2)),
            missed_offsets: 0,
        },
    };
    let reset = MirrorCommand::ChangePartitions(vec![reset]);
    leader.node.command(Command::Mirror(reset));
    pass(MINUTE).await;
    copy(&leader, vec![batch(2000, 2)]).await;
    assert_eq!(leader.back_up(&partition).await, None);
    let expected = [batch(1000, 0), batch(2000, 2)].concat();
    assert_eq!(leader.uploaded(&partition).await, expected);

    let leader = leader.lose_logs();
    pass(MINUTE).await;
    assert_eq!(local(&orders(&leader)).0, expected);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_9_a_tiered_copy_keeps_its_objects_until_the_source_deletes_their_records() {
    let mut setup = LeaderSetup::tiered();
    (setup.log.retention_ms, setup.log.retention_bytes) = (Some(1), Some(1));
    let leader = start_with(setup);
    let batches = (0..30).map(|index| stored_batch(&records(1000).build(), 2 * index, 3));
    let batches: Vec<Bytes> = batches.collect();
    copy(&leader, batches.clone()).await;
    let partition = orders(&leader);
    assert_eq!(leader.back_up(&partition).await, None);
    pass(3 * RETENTION_CHECK_INTERVAL).await;
    assert_eq!(leader.record(&partition).log_start, Offset::FIRST);
    assert_eq!(leader.uploaded(&partition).await, batches.concat());

    let (epoch, start) = (partition.led_epoch().unwrap(), Offset::new(24));
    partition.follow_log_start(epoch, start).unwrap();
    pass(3 * RETENTION_CHECK_INTERVAL).await;
    assert_eq!(leader.record(&partition).log_start, start);
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_tiered_log_that_cannot_be_resumed_is_not_dropped_if_the_store_has_lost_its_records()
 {
    let leader = start_with(LeaderSetup::tiered());
    let batches = (0..75).map(|index| stored_batch(&records(1000).build(), 2 * index, 3));
    copy(&leader, batches.collect()).await;
    let partition = orders(&leader);
    assert_eq!(leader.back_up(&partition).await, None);
    let first = leader.manifest(&partition).await.objects[0];
    leader.node.command(Command::RecordBackupCheck(BackupCheck {
        backup: BackupId {
            timeline: first.id.timeline,
            index: 1,
        },
        time_ms: 0,
        verified: None,
        damaged: Vec::new(),
        lost: vec![LostObject {
            partition: partition.id(),
            object: first.id,
            start: first.start,
            earlier: None,
        }],
    }));
    let leader = leader.lose_end(&partition, 50);
    pass(MINUTE).await;
    let partition = orders(&leader);
    assert_eq!(partition.led_epoch(), None);
    assert_eq!(partition.offsets().local_start, Offset::FIRST);
    let error = leader.recovery.last_error().unwrap();
    assert!(error.contains("from offset 0 on"), "{error}");

    accept_loss(&leader);
    pass(MINUTE).await;
    assert!(partition.led_epoch().is_some());
}
