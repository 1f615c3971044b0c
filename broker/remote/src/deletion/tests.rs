//! Tests of the rounds of deletion, with a simulated store.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_core::metadata::testing::{Cluster, ids};
use chronik_core::metadata::topic_names::OFFSETS_TOPIC;
use chronik_core::metadata::{Command, MetadataPlane as _, NewTopic, RestoreCommand, Timeline};
use tokio::time::sleep;

use super::*;
use crate::backup::testing::{OPTIONS, TestController};
use crate::backup::{Backup, BackupOptions};
use crate::manifest::Manifest;
use crate::ownership::backup_ids;
use crate::store::Operation;
use crate::store::sim::{Change, Faults};

/// After this time all backups have expired, and a round has noticed it.
const EXPIRY: Duration = Duration::from_hours(5);

async fn start(options: BackupOptions) -> (TestController, Arc<Deletion>) {
    let mut controller = TestController::start(options).await;
    let deletion = Deletion::new(controller.backups.clone());
    let running = deletion.clone();
    controller.tasks.spawn(async move { running.run().await });
    (controller, deletion)
}

/// Creates a topic with so many objects.
fn topic(controller: &TestController, name: &str, objects: usize) -> TopicPartition {
    let id = controller.leaders.create(name, &[1, 2]);
    for _ in 0..objects {
        controller.leaders.append(id, 1);
        controller.leaders.upload(id);
    }
    id
}

fn log_keys(controller: &TestController) -> BTreeSet<String> {
    controller.sim.keys(keys::LOGS).into_iter().collect()
}

#[tokio::test(start_paused = true)]
async fn rule_14_garbage_stays_for_the_retention_time_and_then_only_what_is_named_remains() {
    let (controller, deletion) = start(OPTIONS).await;
    let leaders = &controller.leaders;
    let [deleted, trimmed, idle, empty] =
        [("deleted", 9), ("trimmed", 3), ("idle", 9), ("empty", 0)]
            .map(|(name, objects)| topic(&controller, name, objects));
    let foreign = format!("{}notes.txt", keys::partition_prefix(deleted));
    controller.sim.insert(&foreign, Bytes::new());
    let before = controller.back_up().await;
    leaders.apply(Command::DeleteTopic(deleted.topic));
    leaders.set_log_start(trimmed, 2);
    leaders.append(trimmed, 1);
    for id in [trimmed, idle, empty] {
        leaders.fail_upload(id);
    }
    leaders.fence(1);

    sleep(OPTIONS.retention.saturating_sub(Duration::from_mins(1))).await;
    let needed = controller.named_keys(&before.backup.image).await;
    assert!(log_keys(&controller).is_superset(&needed));

    sleep(EXPIRY).await;
    let mut named = controller.named_keys(&leaders.plane.image()).await;
    assert_eq!(named.len(), 2 + 9 + 3, "records of two topics, and pages");
    named.insert(foreign);
    assert_eq!(log_keys(&controller), named);
    assert!(
        !backup_ids(&controller.store)
            .await
            .expect("listed")
            .contains(&before.backup.header.id)
    );
    assert_eq!(deletion.last_error(), None);
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_is_not_committed_yet_is_kept() {
    let (controller, _deletion) = start(OPTIONS).await;
    let pending = [("new", 0), ("old", 2)].map(|(name, objects)| {
        controller
            .leaders
            .fail_upload(topic(&controller, name, objects))
    });
    sleep(EXPIRY).await;
    assert!(log_keys(&controller).is_superset(&pending.into()));
}

#[tokio::test(start_paused = true)]
async fn the_manifests_of_idle_partitions_are_not_read_in_each_round() {
    let options = BackupOptions {
        retention: Duration::from_mins(1),
        ..OPTIONS
    };
    let (controller, _deletion) = start(options).await;
    for number in 0..100 {
        topic(&controller, &format!("t{number}"), 2);
    }
    let gets = || controller.sim.requests(Operation::Get);
    sleep(Duration::from_mins(30)).await;
    let before = gets();
    assert!(before > 100, "the first round reads them");
    sleep(Duration::from_hours(1)).await;
    // Each of the 12 backups reads the timeline, and verifies the store around its put.
    let requests = gets() - before - 12 * 4;
    assert!(requests < 50, "{requests} requests");
}

#[tokio::test(start_paused = true)]
async fn a_lost_manifest_is_reported_and_protects_only_its_partition() {
    let (controller, deletion) = start(OPTIONS).await;
    let damaged = topic(&controller, "damaged", 3);
    let deleted = topic(&controller, "deleted", 3);
    let mut objects = controller.sim.keys(&keys::partition_prefix(damaged));
    let manifest = objects.pop().expect("it has objects");
    controller.sim.remove(&manifest);
    controller
        .leaders
        .apply(Command::DeleteTopic(deleted.topic));
    sleep(EXPIRY).await;
    assert_eq!(controller.sim.keys(keys::LOGS), objects);
    let error = deletion.last_error().expect("it is reported");
    assert!(error.contains(&manifest), "{error}");
}

#[tokio::test(start_paused = true)]
async fn rule_26_a_lost_manifest_that_is_put_back_costs_no_object_of_the_present_one() {
    let (controller, deletion) = start(OPTIONS).await;
    let (leaders, id) = (&controller.leaders, topic(&controller, "orders", 3));
    controller.back_up().await;
    // A full re-upload replaces the manifest. The next upload then extends the replaced one.
    let earlier = leaders.replace_manifest(id, Manifest::empty(id, Offset::FIRST, 0));
    leaders.upload(id);
    sleep(Duration::from_hours(2)).await;
    leaders.replace_manifest(id, earlier);
    leaders.append(id, 1);
    sleep(EXPIRY).await;
    let named = controller.named_keys(&leaders.plane.image()).await;
    assert_eq!(log_keys(&controller), named);
    assert_eq!(deletion.last_error(), None);
}

#[tokio::test(start_paused = true)]
async fn no_records_are_deleted_while_a_kept_backup_is_damaged() {
    let (controller, deletion) = start(OPTIONS).await;
    let first = keys::backup(backup_ids(&controller.store).await.expect("listed")[0]);
    controller.damage(&first, 30);
    let deleted = topic(&controller, "deleted", 1);
    controller
        .leaders
        .apply(Command::DeleteTopic(deleted.topic));
    sleep(Duration::from_hours(2)).await;
    assert_eq!(log_keys(&controller).len(), 1);
    assert!(deletion.last_error().is_some_and(|it| it.contains(&first)));
    sleep(EXPIRY).await;
    assert_eq!(
        (log_keys(&controller).len(), deletion.last_error()),
        (0, None)
    );
}

#[tokio::test(start_paused = true)]
async fn the_error_about_a_damaged_backup_has_advice_that_works() {
    let (controller, deletion) = start(OPTIONS).await;
    let first = keys::backup(backup_ids(&controller.store).await.expect("listed")[0]);
    controller.damage(&first, 30);
    sleep(Duration::from_mins(80)).await;
    let error = deletion.last_error().expect("it is reported");
    assert!(error.ends_with("or delete it"), "{error}");
    assert!(controller.sim.remove(&first));
    // One more round, before the backup would expire.
    sleep(Duration::from_mins(70)).await;
    assert_eq!(deletion.last_error(), None);
}

#[tokio::test(start_paused = true)]
async fn rule_21_nothing_is_deleted_after_another_cluster_has_taken_over() {
    let (controller, _deletion) = start(OPTIONS).await;
    let deleted = topic(&controller, "deleted", 1);
    controller.back_up().await;
    controller
        .leaders
        .apply(Command::DeleteTopic(deleted.topic));
    let sim = &controller.sim;
    let claim = sim.object(&keys::timeline(Timeline::FIRST));
    sim.insert(
        &keys::timeline(Timeline::FIRST.next()),
        claim.expect("claimed"),
    );
    let before = sim.changes();
    sleep(EXPIRY).await;
    assert_eq!(sim.changes(), before);
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_keeps_the_offsets_and_for_a_while_all_objects_of_its_source() {
    let source = TestController::start(OPTIONS).await;
    let offsets = topic(&source, OFFSETS_TOPIC, 2);
    let orders = topic(&source, "orders", 2);
    let taken = source.back_up().await;
    let orphan = source.leaders.fail_upload(orders);
    // So no backup of the restored cluster is complete.
    source.leaders.append(orders, 1);
    source.leaders.set_last_stable(orders, Some(2));
    let mut controller = source.restore().await;
    let deletion = Deletion::new(controller.backups.clone());
    controller.tasks.spawn(async move { deletion.run().await });

    sleep(OPTIONS.retention / 2).await;
    let kept = backup::kept(&controller.store).await.expect("listed");
    assert!(kept.contains(&taken.backup.header.id));
    assert!(log_keys(&controller).contains(&orphan));

    sleep(EXPIRY).await;
    let last = controller.back_up().await;
    assert_ne!(last.backup.behind, []);
    let remote_log = |it: &NewBackup| it.backup.image.remote_log(&offsets).copied();
    assert_eq!(remote_log(&last), remote_log(&taken));
    let named = controller.named_keys(&taken.backup.image).await;
    assert_eq!(log_keys(&controller), named);
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_never_counted_is_deleted() {
    let (controller, _deletion) = start(OPTIONS).await;
    topic(&controller, "orders", 1);
    let late = Backup::new(
        Timeline::FIRST,
        (*controller.leaders.plane.image()).clone(),
        0,
    );
    let key = keys::backup(late.header.id);
    controller.back_up().await;
    let object = late.encode().expect("it is small").concat();
    controller.sim.insert(&key, object.into());
    sleep(Duration::from_hours(2)).await;
    assert!(controller.sim.changes().contains(&Change::Delete(key)));
}

#[tokio::test(start_paused = true)]
async fn topics_are_listed_without_all_their_objects() {
    let controller = TestController::start(OPTIONS).await;
    let topics = ["a", "b", "c"].map(|name| topic(&controller, name, 20).topic);
    let before = controller.sim.requests(Operation::List);
    assert_eq!(list_topics(&controller.store).await, Ok(topics.into()));
    assert_eq!(controller.sim.requests(Operation::List) - before, 4);
}

#[tokio::test(start_paused = true)]
async fn rule_14_the_last_backup_of_a_deleted_topic_and_a_requested_one_are_not_thinned_out() {
    let (controller, _deletion) = start(OPTIONS).await;
    let last = || {
        controller
            .leaders
            .plane
            .image()
            .last_backup()
            .map(|it| it.id)
    };
    sleep(OPTIONS.interval).await;
    let deleted = topic(&controller, "deleted", 1);
    sleep(OPTIONS.interval * 2 + Duration::from_secs(1)).await;
    let with_topic = last();
    controller
        .leaders
        .apply(Command::DeleteTopic(deleted.topic));
    sleep(OPTIONS.interval * 2).await;
    let (ordinary, requested) = (last(), Some(controller.back_up().await.backup.header.id));
    for (hours, expected) in [(2, [true, false, true]), (3, [false; 3])] {
        sleep(Duration::from_hours(hours)).await;
        let kept = backup::kept(&controller.store).await.expect("listed");
        let is_kept = |id: Option<_>| id.is_some_and(|id| kept.contains(&id));
        assert_eq!([with_topic, ordinary, requested].map(is_kept), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_14_a_deleted_topic_can_still_be_restored_after_a_long_outage() {
    let (controller, _deletion) = start(OPTIONS).await;
    let deleted = topic(&controller, "deleted", 1);
    sleep(OPTIONS.interval * 2).await;
    controller.sim.set_down(true);
    controller
        .leaders
        .apply(Command::DeleteTopic(deleted.topic));
    sleep(EXPIRY).await;
    controller.sim.set_down(false);
    sleep(Duration::from_hours(2)).await;
    assert_eq!(log_keys(&controller).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn rule_14_a_round_that_the_store_has_refused_is_repeated_soon() {
    let (controller, deletion) = start(OPTIONS).await;
    // The first round ends with the second backup, and the next begins an hour later.
    sleep(Duration::from_mins(63)).await;
    controller.sim.set_faults(Faults {
        error_rate: 1.0,
        ..Faults::default()
    });
    sleep(Duration::from_mins(3)).await;
    assert!(deletion.last_error().is_some());
    controller.sim.set_faults(Faults::default());
    sleep(OPTIONS.interval * 3).await;
    assert_eq!(deletion.last_error(), None);
}

#[tokio::test(start_paused = true)]
async fn rule_23_an_origin_stays_while_a_kept_backup_has_it_and_protects_nothing_else() {
    let (controller, _deletion) = start(OPTIONS).await;
    let (leaders, origin) = (&controller.leaders, topic(&controller, "origin", 3));
    let (objects, again) = (log_keys(&controller), Cluster::topic_id(9999));
    let other = topic(&controller, "other", 1);
    let log = *leaders.plane.image().remote_log(&origin).expect("uploaded");
    leaders.apply(Command::Restore(RestoreCommand::Topic {
        topic: NewTopic {
            name: "again".to_owned(),
            id: again,
            assignment: vec![ids(&[1])],
            configs: Vec::new(),
        },
        leader_epoch: LeaderEpoch::new(5),
        logs: vec![(origin, log)],
    }));
    for id in [origin, other] {
        leaders.apply(Command::DeleteTopic(id.topic));
    }
    sleep(EXPIRY).await;
    assert_eq!(log_keys(&controller), objects);

    leaders.apply(Command::DeleteTopic(again));
    sleep(Duration::from_hours(2)).await;
    assert_eq!(log_keys(&controller), objects);
    sleep(EXPIRY).await;
    assert_eq!(log_keys(&controller).len(), 0);
}
