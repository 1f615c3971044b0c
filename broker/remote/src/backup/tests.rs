//! Tests of the format, of taking backups, and of finding and verifying them.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_core::metadata::testing::{Cluster, node};
use chronik_core::metadata::topic_names::{OFFSETS_TOPIC, SCHEMAS_TOPIC};
use chronik_core::metadata::{
    BackupId, ClusterVersion, Command, MetadataPlane as _, Node, Timeline,
};
use chronik_core::planted_bugs::{PlantedBug, plant};
use proptest::prelude::*;
use tokio::time::{Instant, sleep};

use super::testing::{OPTIONS, TestController};
use super::*;
use crate::keys;
use crate::store::Operation;

fn sample() -> Backup {
    let newest_version = ClusterVersion::OPERATIONS;
    let mut cluster = Cluster::at(newest_version, 0);
    cluster.register(
        Node {
            newest_version,
            ..node(0)
        },
        false,
    );
    cluster.create("orders", 7, &[&[0]], 1);
    let mut backup = Backup::new(Timeline::FIRST, (*cluster.image()).clone(), 1_000_000);
    backup.header.kept = vec![KeptBackup {
        id: BackupId {
            timeline: Timeline::FIRST,
            index: 1,
        },
        time_ms: 5,
    }];
    backup.header.partitions_behind = 1;
    backup.behind = vec![PartitionBehind {
        topic: "orders".to_owned(),
        partition: PartitionIndex::FIRST,
        reason: "why".to_owned(),
    }];
    backup.topics_not_copied = vec!["old".to_owned()];
    backup
}

fn encoded(backup: &Backup) -> Vec<u8> {
    backup.encode().expect("it is small").concat()
}

fn decoded(bytes: &[u8]) -> Result<Backup, BackupError> {
    Backup::decode("key", &Bytes::copy_from_slice(bytes))
}

/// Makes the checksums fit the content.
fn reseal(object: &mut [u8], header_bytes: usize) {
    let (preamble, parts) = object.split_at_mut(28);
    let (header, body) = parts.split_at(header_bytes);
    preamble[12..16].copy_from_slice(&crc_fast::crc32_iscsi(header).to_be_bytes());
    preamble[20..24].copy_from_slice(&crc_fast::crc32_iscsi(body).to_be_bytes());
    let crc = crc_fast::crc32_iscsi(&preamble[..24]);
    preamble[24..].copy_from_slice(&crc.to_be_bytes());
}

#[test]
fn the_encoding_is_fixed_and_decodes_to_the_same_backup() {
    let object = encoded(&sample());
    assert_eq!(decoded(&object), Ok(sample()));
    insta::assert_snapshot!(object.escape_ascii().to_string());
}

#[test]
fn every_flipped_bit_and_every_wrong_length_is_damage() {
    let object = encoded(&sample());
    let is_damaged = |bytes: &[u8]| matches!(decoded(bytes), Err(BackupError::Damaged { .. }));
    for position in 0..object.len() {
        assert!(is_damaged(&object[..position]), "cut at {position}");
        let mut flipped = object.clone();
        flipped[position] ^= 1 << (position % 8);
        assert!(is_damaged(&flipped), "flipped at {position}");
    }
    assert!(is_damaged(&[&object[..], &[0]].concat()));
}

#[test]
fn a_newer_format_is_not_called_damaged() {
    let mut object = encoded(&sample());
    object[7] = 2;
    reseal(&mut object, 0);
    let error = decoded(&object).expect_err("it is newer");
    assert_eq!(
        error.to_string(),
        "key was written by a newer release of Chronik: it has format 2, and this release reads format 1"
    );
}

proptest! {
    #[test]
    fn nonsense_with_right_checksums_is_refused_or_can_be_written_again(
        changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..6),
    ) {
        let header_bytes = sample().encode().expect("it is small")[1].len();
        let mut object = encoded(&sample());
        for (position, byte) in changes {
            let position = position.index(object.len());
            object[position] = byte;
        }
        reseal(&mut object, header_bytes);
        if let Ok(backup) = decoded(&object) {
            prop_assert_eq!(decoded(&encoded(&backup)).map(|it| it.header), Ok(backup.header));
        }
    }
}

fn end(backup: &NewBackup, id: TopicPartition) -> i64 {
    let log = backup.backup.image.remote_log(&id);
    log.map_or(0, |log| log.end.get())
}

/// A controller with `__consumer_offsets` on node 0, and `orders` on these nodes. Each has a record. A
/// record of the first stands for a commit of the same offset in the second.
async fn with_topics(replicas: &[i32]) -> (TestController, TopicPartition, TopicPartition) {
    let controller = TestController::start(OPTIONS).await;
    let offsets = controller.leaders.create(OFFSETS_TOPIC, &[0]);
    let orders = controller.leaders.create("orders", replicas);
    for id in [orders, offsets] {
        controller.leaders.append(id, 1);
    }
    (controller, offsets, orders)
}

/// The ends of the offsets and of the records in a backup during which a group consumes all the time.
async fn ends_under_load() -> (i64, i64) {
    let (controller, offsets, orders) = with_topics(&[1]).await;
    *controller.leaders.after_answer.lock() = Some(Box::new(move |leaders, _| {
        leaders.append(orders, 1);
        leaders.append(offsets, 1);
    }));
    let new = controller.back_up().await;
    (end(&new, offsets), end(&new, orders))
}

#[tokio::test(start_paused = true)]
async fn rule_18_no_offset_is_ahead_of_the_records_unless_the_offsets_are_taken_last() {
    assert_eq!(ends_under_load().await, (1, 2));
    plant(Some(PlantedBug::GroupOffsetsLast));
    let ends = ends_under_load().await;
    plant(None);
    assert_eq!(ends, (3, 2));
}

#[tokio::test(start_paused = true)]
async fn rule_18_no_record_is_ahead_of_the_schemas() {
    let (controller, _, orders) = with_topics(&[1]).await;
    let schemas = controller.leaders.create(SCHEMAS_TOPIC, &[0]);
    controller.leaders.append(schemas, 1);
    // Each record has a new schema, and the records are uploaded at once.
    *controller.leaders.after_answer.lock() = Some(Box::new(move |leaders, _| {
        leaders.append(schemas, 1);
        leaders.append(orders, 1);
        leaders.upload(orders);
    }));
    let new = controller.back_up().await;
    assert!(end(&new, orders) > 1 && new.backup.behind.is_empty());
    assert!(
        end(&new, orders) <= end(&new, schemas),
        "{:?}",
        [orders, schemas].map(|it| end(&new, it))
    );
}

#[tokio::test(start_paused = true)]
async fn rule_18_offsets_that_are_uploaded_during_the_last_step_are_left_out() {
    let (controller, offsets, orders) = with_topics(&[1]).await;
    *controller.leaders.after_answer.lock() = Some(Box::new(move |leaders, id| {
        if id == orders {
            leaders.append(offsets, 5);
            leaders.upload(offsets);
        }
    }));
    let new = controller.back_up().await;
    assert_eq!(end(&new, offsets), 1);
    assert_eq!(
        new.image.remote_log(&offsets).map(|it| it.end.get()),
        Some(6)
    );
}

#[tokio::test(start_paused = true)]
async fn rule_18_a_backup_waits_for_open_transactions_through_a_failover_but_not_for_later_ones() {
    let (controller, _, orders) = with_topics(&[1, 2]).await;
    controller.leaders.set_last_stable(orders, Some(0));
    let mut answers = 0;
    *controller.leaders.after_answer.lock() = Some(Box::new(move |leaders, id| {
        if id != orders {
            return;
        }
        leaders.append(orders, 1);
        answers += 1;
        match answers {
            3 => leaders.fence(1),
            // The next transaction has begun already.
            6 => leaders.set_last_stable(orders, Some(2)),
            _ => {}
        }
    }));
    let new = controller.back_up().await;
    assert_eq!((end(&new, orders), &new.backup.behind), (2, &Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn rule_18_while_a_partition_is_behind_backups_name_it_and_keep_the_earlier_offsets() {
    let (controller, offsets, orders) = with_topics(&[1]).await;
    let other = controller.leaders.create("other", &[2]);
    let complete = controller.back_up().await;
    controller.leaders.fence(1);
    for round in 1..=2 {
        for id in [orders, other, offsets] {
            controller.leaders.append(id, 1);
        }
        let started = Instant::now();
        let new = controller.back_up().await;
        assert!(started.elapsed() < OPTIONS.offline_timeout * 2);
        let behind = PartitionBehind {
            topic: "orders".to_owned(),
            partition: PartitionIndex::FIRST,
            reason: "it has no leader".to_owned(),
        };
        assert_eq!(new.backup.behind, [behind]);
        assert_eq!(
            [offsets, orders, other].map(|id| end(&new, id)),
            [1, 1, round]
        );
        let offsets_time = new.backup.header.group_offsets_time_ms;
        assert_eq!(offsets_time, Some(complete.backup.header.time_ms));
    }
    let image = controller.leaders.plane.image();
    let last_complete = image.last_complete_backup().map(|it| it.id);
    assert_eq!(last_complete, Some(complete.backup.header.id));
    assert_eq!(image.last_backup().map(|it| it.partitions_behind), Some(1));
}

#[tokio::test(start_paused = true)]
async fn offsets_that_are_behind_do_not_hold_back_the_records() {
    let (controller, offsets, orders) = with_topics(&[1]).await;
    controller.leaders.append(offsets, 1);
    controller.leaders.set_last_stable(offsets, Some(1));
    let new = controller.back_up().await;
    assert_eq!((end(&new, offsets), end(&new, orders)), (1, 1));
    assert_eq!(new.backup.behind[0].topic, OFFSETS_TOPIC);
}

#[tokio::test(start_paused = true)]
async fn offsets_that_are_behind_keep_the_time_of_the_backup_before() {
    let (controller, offsets, _) = with_topics(&[1]).await;
    let complete = controller.back_up().await.backup.header.time_ms;
    controller.leaders.append(offsets, 1);
    controller.leaders.set_last_stable(offsets, Some(1));
    // The second one begins after the first has waited for the offsets.
    controller.back_up().await;
    let new = controller.back_up().await;
    assert!(new.backup.header.time_ms > complete);
    assert_eq!(new.backup.header.group_offsets_time_ms, Some(complete));
}

#[tokio::test(start_paused = true)]
async fn topics_that_come_and_go_during_a_backup_are_not_behind() {
    let controller = TestController::start(OPTIONS).await;
    let orders = controller.leaders.create("orders", &[1]);
    controller.leaders.append(orders, 1);
    controller.leaders.set_last_stable(orders, Some(0));
    *controller.leaders.after_answer.lock() = Some(Box::new(move |leaders, _| {
        leaders.apply(Command::DeleteTopic(orders.topic));
        leaders.append(leaders.create("orders", &[1]), 1);
        let offsets = leaders.create(OFFSETS_TOPIC, &[0]);
        leaders.append(offsets, 1);
        leaders.upload(offsets);
    }));
    let new = controller.back_up().await;
    assert_eq!(new.backup.behind, []);
    assert_eq!(new.backup.image.topic_count(), 2);
    assert_eq!(new.backup.image.remote_logs().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn disabled_backups_have_no_offsets_of_groups() {
    let options = BackupOptions {
        is_enabled: false,
        ..OPTIONS
    };
    let controller = TestController::start(options).await;
    let offsets = controller.leaders.create(OFFSETS_TOPIC, &[0]);
    controller.leaders.append(offsets, 1);
    let new = controller.back_up().await;
    assert_eq!(new.backup.image.remote_log(&offsets), None);
    assert_eq!(new.backup.header.group_offsets_time_ms, None);
}

#[tokio::test(start_paused = true)]
async fn an_idle_cluster_writes_one_object_each_interval_and_reads_no_backup() {
    let (controller, ..) = with_topics(&[1]).await;
    controller.back_up().await;
    let sim = &controller.sim;
    let (changes, puts) = (sim.changes().len(), sim.requests(Operation::Put));
    let bytes_read = || controller.store.stats(Operation::Get).bytes;
    let before = bytes_read();
    sleep(OPTIONS.interval * 6 + Duration::from_secs(1)).await;
    assert_eq!(sim.requests(Operation::Put) - puts, 6);
    assert_eq!(sim.changes().len() - changes, 6);
    let timeline = sim.object(&keys::timeline(Timeline::FIRST));
    // The store is recognised by the preamble of the last backup, before and after each put.
    let preambles = 6 * 2 * super::format::PREAMBLE_BYTES;
    assert_eq!(
        (bytes_read() - before - preambles) % timeline.expect("claimed").len() as u64,
        0
    );
}

#[tokio::test(start_paused = true)]
async fn a_request_does_not_wait_for_a_scheduled_backup_that_is_stuck() {
    let (controller, _, orders) = with_topics(&[1]).await;
    controller.leaders.set_last_stable(orders, Some(0));
    sleep(OPTIONS.interval + Duration::from_secs(10)).await;
    let (started, timeout) = (Instant::now(), Duration::from_secs(3));
    let new = controller
        .backups
        .now(Some(timeout))
        .await
        .expect("a backup");
    let verification = Duration::from_millis(50);
    assert_eq!(started.elapsed(), timeout + verification);
    assert_eq!(new.backup.behind[0].reason, "a transaction is open");
}

#[tokio::test(start_paused = true)]
async fn rule_17_backups_fail_while_the_store_is_down_and_resume_afterwards() {
    let (controller, _, orders) = with_topics(&[1]).await;
    controller.sim.set_down(true);
    assert!(controller.backups.now(None).await.is_err());
    sleep(OPTIONS.interval * 4).await;
    assert!(controller.backups.failures() > 0 && controller.backups.last_error().is_some());
    controller.sim.set_down(false);
    sleep(OPTIONS.interval * 2).await;
    let last = controller.backups.subscribe().borrow().clone();
    assert_eq!(end(&last.expect("a backup"), orders), 1);
    assert_eq!(controller.backups.last_error(), None);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_finds_the_store_down_is_counted_and_shown_until_the_store_is_back() {
    let (controller, ..) = with_topics(&[1]).await;
    let ownership = &controller.backups.context().ownership;
    controller.sim.set_down(true);
    let failure = controller.backups.now(None).await.expect_err("it is down");
    assert_eq!(ownership.last_error(), Some(failure.to_string()));
    assert_eq!(controller.backups.failures(), 1);
    assert_eq!(ownership.state(), Ok(Timeline::FIRST));
    sleep(OPTIONS.interval / 10).await;
    assert!(ownership.last_error().is_some());
    controller.sim.set_down(false);
    // A request that hangs ends after a minute. The next regular check is much later.
    sleep(OPTIONS.interval / 3).await;
    assert_eq!(ownership.last_error(), None);
}

#[tokio::test(start_paused = true)]
async fn a_late_put_does_not_count_and_a_damaged_newest_backup_is_not_hidden() {
    let (controller, ..) = with_topics(&[1]).await;
    let (sim, store) = (&controller.sim, &controller.store);
    let late = Backup::new(
        Timeline::FIRST,
        (*controller.leaders.plane.image()).clone(),
        0,
    );
    let first = kept(store).await.expect("listed")[0];
    let second = controller.back_up().await.backup.header.clone();
    sim.insert(&keys::backup(late.header.id), encoded(&late).into());
    assert_eq!(kept(store).await, Ok(vec![first, second.id]));
    assert_eq!(read_header(store, second.id).await.as_ref(), Ok(&second));

    let third = controller.back_up().await.backup.header.id;
    sim.insert(&keys::backup(third), Bytes::from_static(b"CKBK"));
    assert_eq!(kept(store).await, Ok(vec![first, second.id, third]));
    let error = read_header(store, third).await.expect_err("it is damaged");
    assert!(error.is_lost() && error.to_string().contains(&keys::backup(third)));

    sim.insert(&keys::backup(third), encoded(&late).into());
    let error = read(store, third).await.expect_err("it is another one");
    assert!(error.to_string().contains("it is a copy of"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn rule_21_backups_stop_when_the_last_is_deleted_and_resume_when_an_empty_object_has_its_key()
{
    let (controller, ..) = with_topics(&[1]).await;
    let key = keys::backup(controller.back_up().await.backup.header.id);
    controller.sim.remove(&key);
    let failure = controller.backups.now(None).await.expect_err("it is gone");
    assert!(failure.to_string().contains(&key), "{failure}");
    controller.sim.insert(&key, Bytes::new());
    let new = controller.back_up().await;
    let read_back = read(&controller.store, new.backup.header.id).await;
    assert_eq!(read_back.expect("it is whole").header, new.backup.header);
}

#[tokio::test(start_paused = true)]
async fn a_new_controller_keeps_the_schedule_the_backups_and_the_offsets_even_if_the_last_is_lost()
{
    let (mut controller, offsets, _) = with_topics(&[1]).await;
    let store = controller.store.clone();
    let first = kept(&store).await.expect("listed")[0];
    let second = controller.back_up().await.backup.header.id;
    let lost = controller.back_up().await.backup.header.id;
    controller.damage(&keys::backup(lost), 30);
    sleep(OPTIONS.interval / 2).await;
    controller.tasks.abort_all();
    controller.leaders.fence(1);

    let next = Backups::new(controller.backups.context().clone());
    let (started, mut taken) = (Instant::now(), next.subscribe());
    controller.tasks.spawn(async move { next.run().await });
    let new = taken
        .wait_for(Option::is_some)
        .await
        .expect("it runs")
        .clone();
    assert!((OPTIONS.interval / 2..OPTIONS.interval).contains(&started.elapsed()));
    let new = new.expect("a backup");
    assert_eq!((new.backup.behind.len(), end(&new, offsets)), (1, 1));
    assert_eq!(
        kept(&store).await,
        Ok(vec![first, second, new.backup.header.id])
    );
}

#[tokio::test(start_paused = true)]
async fn verification_names_each_missing_and_damaged_object() {
    let controller = TestController::start(OPTIONS).await;
    let orders = controller.leaders.create("orders", &[1]);
    for _ in 0..7 {
        controller.leaders.append(orders, 5);
        controller.leaders.upload(orders);
    }
    let backup = &controller.back_up().await.backup.clone();
    let check = async |depth| {
        let verification = verify(&controller.store, backup, depth, |_| {}).await;
        verification.expect("the store answers")
    };
    let whole = Verification {
        objects: 7,
        bytes: backup.header.bytes,
        problems: Vec::new(),
    };
    assert_eq!(check(VerifyDepth::Everything).await, whole);

    // The fifth key is the page of the first two objects, and the eighth that of the next two.
    let objects = controller.sim.keys(keys::LOGS);
    controller.sim.remove(&objects[4]);
    controller.sim.remove(&objects[2]);
    controller
        .sim
        .insert(&objects[3], Bytes::from_static(b"short"));
    controller.damage(&objects[5], 70);
    let problems = |verification: Verification| {
        let problems = verification.problems.into_iter().map(|it| {
            assert!(it.reason.contains(&it.key), "{it:?}");
            (objects.iter().position(|key| *key == it.key), it.is_missing)
        });
        problems.collect::<Vec<_>>()
    };
    let all = [(4, true), (2, true), (3, false), (5, false)].map(|it| (Some(it.0), it.1));
    assert_eq!(problems(check(VerifyDepth::Indexes).await), all[..3]);
    assert_eq!(problems(check(VerifyDepth::Everything).await), all);

    controller.sim.set_down(true);
    let verification = verify(&controller.store, backup, VerifyDepth::Indexes, |_| {}).await;
    assert!(verification.is_err(), "an outage is not damage");
}

#[test]
fn pins_and_the_retention_time_are_decoded_as_they_were_encoded() {
    let mut backup = sample();
    backup.header.pinned = [backup.header.kept[0].id, backup.header.id].into();
    backup.header.retention_ms = Some(7);
    assert_eq!(decoded(&encoded(&backup)), Ok(backup));
}

#[tokio::test(start_paused = true)]
async fn a_password_that_an_earlier_release_has_stored_reaches_no_backup() {
    use chronik_core::metadata::ConfigResource;
    let controller = TestController::start(OPTIONS).await;
    let resource = ConfigResource::Broker(chronik_base::ids::NodeId::new(1));
    let changes = [
        ("ssl.keystore.password", "hunter2"),
        ("num.io.threads", "3"),
    ];
    controller.leaders.apply(Command::SetConfigs {
        resource: resource.clone(),
        changes: changes
            .map(|(name, value)| (name.into(), Some(value.into())))
            .into(),
    });
    let id = controller.back_up().await.backup.header.id;
    let object = controller
        .sim
        .object(&keys::backup(id))
        .expect("it is written");
    assert!(!object.windows(7).any(|it| it == b"hunter2"));
    let backup = read(&controller.store, id).await.expect("it is whole");
    assert!(backup.image.configs(&resource).eq([changes[1]]));
}
