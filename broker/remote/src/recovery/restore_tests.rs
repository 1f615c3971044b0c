//! The restore of a single topic (rule 23), and restores that skip lost objects (rule 24).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use chronik_base::record::TransactionResult::{Abort, Commit};
use chronik_core::metadata::testing::{Cluster, ids};
use chronik_core::metadata::{Command, MetadataPlane as _, NewTopic, RestoreCommand};
use chronik_core::stream::Partition;

use super::{LOST_IN_RESTORE, Losses, MANIFEST_LOST_IN_RESTORE};
use crate::manifest::{self, ObjectEntry};
use crate::store::sim::Faults;
use crate::test_leader::{
    LeaderSetup, TestLeader, append, append_in_transaction, end_transaction, local, pass, records,
};
use crate::{format, keys};

const MINUTE: Duration = Duration::from_mins(1);

/// Producer 7 aborts a transaction far from its beginning, and then commits one. That of producer 8 is
/// committed beside the abort. Returns the offset of the abort marker.
async fn start(setup: LeaderSetup) -> (TestLeader, Arc<Partition>, Offset) {
    let leader = setup.start();
    let partition = leader.node.partition("orders");
    append_in_transaction(&partition, 7).await;
    append_in_transaction(&partition, 8).await;
    append(&partition, records(1000), 45).await;
    let marker = partition.offsets().log_end;
    end_transaction(&partition, 7, Abort).await;
    end_transaction(&partition, 8, Commit).await;
    append(&partition, records(1000), 25).await;
    append_in_transaction(&partition, 7).await;
    end_transaction(&partition, 7, Commit).await;
    append(&partition, records(1000), 15).await;
    assert_eq!(leader.back_up(&partition).await, None);
    (leader, partition, marker)
}

fn restore(leader: &TestLeader, origin: &Partition) {
    leader.node.command(Command::Restore(RestoreCommand::Topic {
        topic: NewTopic {
            name: "again".to_owned(),
            id: Cluster::topic_id(9999),
            assignment: vec![ids(&[0])],
            configs: Vec::new(),
        },
        leader_epoch: LeaderEpoch::new(5),
        logs: vec![(origin.id(), leader.record(origin))],
    }));
}

fn again(leader: &TestLeader) -> Arc<Partition> {
    leader.node.partitions.by_name("again", 0).unwrap()
}

/// Returns when the objects are copied, and before the download has read any.
async fn until_copied(leader: &TestLeader) {
    leader.bucket.set_faults(Faults {
        min_delay: Duration::from_millis(100),
        max_delay: Duration::from_millis(200),
        ..Faults::default()
    });
    let mut images = leader.node.plane.subscribe();
    drop(images.wait_for(|it| !it.has_origins()).await);
}

/// Waits until the restore says that it is stuck at this object.
async fn assert_waits_at(leader: &TestLeader, key: &str, remedy: &str) {
    pass(MINUTE).await;
    let (partition, error) = (again(leader), leader.recovery.last_error().unwrap());
    assert_eq!(partition.led_epoch(), None);
    assert!(error.contains(key) && error.ends_with(remedy), "{error}");
}

async fn skip(leader: &TestLeader, key: &str) -> Arc<Partition> {
    assert_waits_at(leader, key, LOST_IN_RESTORE).await;
    go_on(leader, RestoreCommand::SkipLost).await
}

/// The permission to skip objects is not enough for a manifest.
async fn skip_manifest(leader: &TestLeader, key: &str) -> Arc<Partition> {
    assert_waits_at(leader, key, MANIFEST_LOST_IN_RESTORE).await;
    let command = RestoreCommand::SkipLost(again(leader).id().topic);
    leader.node.command(Command::Restore(command));
    assert_waits_at(leader, key, MANIFEST_LOST_IN_RESTORE).await;
    go_on(leader, RestoreCommand::SkipLostManifests).await
}

async fn go_on(leader: &TestLeader, permission: fn(TopicId) -> RestoreCommand) -> Arc<Partition> {
    let partition = again(leader);
    let command = permission(partition.id().topic);
    leader.node.command(Command::Restore(command));
    pass(2 * MINUTE).await;
    assert!(
        partition.led_epoch().is_some(),
        "{:?}",
        leader.recovery.last_error()
    );
    assert!(
        !leader
            .node
            .plane
            .image()
            .skips_lost_objects(&partition.id())
    );
    partition
}

/// The first offsets of the batches with records.
fn batches(partition: &Partition) -> BTreeSet<Offset> {
    let bytes = local(partition).0;
    let headers = format::batches(&bytes).map(|it| it.unwrap().0);
    let with_records = headers.filter(|it| it.count > 0 && !it.is_control());
    with_records.map(|it| it.base()).collect()
}

async fn object_with(leader: &TestLeader, partition: &Partition, offset: Offset) -> ObjectEntry {
    let objects = leader.manifest(partition).await.objects;
    objects.into_iter().find(|it| it.end > offset).unwrap()
}

#[tokio::test(start_paused = true)]
async fn rule_23_a_topic_comes_back_with_its_offsets_despite_faults_and_needs_its_origin_no_more() {
    for setup in [LeaderSetup::default(), LeaderSetup::tiered()] {
        let is_tiered = setup.log.tiering.is_tiered;
        let (leader, origin, _) = start(setup).await;
        let (expected, uploaded) = (local(&origin), leader.uploaded(&origin).await);
        let objects = leader.bucket.keys(keys::LOGS);
        leader.bucket.set_faults(Faults {
            max_delay: Duration::from_millis(100),
            error_rate: 0.2,
            lost_reply_rate: 0.1,
            damage_rate: 0.1,
            ..Faults::default()
        });
        restore(&leader, &origin);
        leader.node.command(Command::DeleteTopic(origin.id().topic));
        pass(Duration::from_millis(500)).await;
        let leader = leader.restart(None);
        pass(20 * MINUTE).await;
        leader.bucket.set_faults(Faults::default());
        assert!(objects.iter().all(|key| leader.bucket.remove(key)));

        let partition = again(&leader);
        assert!(
            partition.led_epoch().is_some(),
            "{:?}",
            leader.recovery.last_error()
        );
        assert_eq!(leader.uploaded(&partition).await, uploaded);
        if is_tiered {
            assert_eq!(
                partition.offsets().local_start,
                leader.record(&partition).end
            );
        } else {
            let (batches, aborted) = local(&partition);
            assert!(batches.starts_with(&expected.0) && aborted == expected.1);
        }
        // Only a log with producers needs a record that forgets them.
        let added = partition
            .offsets()
            .log_end
            .since(leader.record(&partition).end);
        assert_eq!(partition.log().producers(), []);
        assert_eq!(added, u64::from(!is_tiered));
        let before = local(&partition).0.len() + if is_tiered { uploaded.len() } else { 0 };
        append(&partition, records(1000), 1).await;
        assert_eq!(leader.back_up(&partition).await, None);
        assert_eq!(leader.uploaded(&partition).await.len(), before + 1000);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_24_a_skipped_object_leaves_a_gap_and_no_aborted_record_becomes_visible() {
    let (leader, origin, marker) = start(LeaderSetup::default()).await;
    let lost = object_with(&leader, &origin, marker).await;
    let key = keys::log_object(origin.id(), lost.id);
    leader.bucket.remove(&key);
    restore(&leader, &origin);
    let partition = skip(&leader, &key).await;

    let mut expected = batches(&origin);
    expected.retain(|it| !(lost.start..lost.end).contains(it));
    assert_eq!(batches(&partition), expected);
    assert_eq!(local(&partition).1, [(ProducerId::new(7), Offset::FIRST)]);
    // The last record forgets the producers.
    assert_eq!(
        partition
            .offsets()
            .last_stable
            .since(origin.offsets().log_end),
        1
    );
}

#[tokio::test(start_paused = true)]
async fn rule_24_the_copy_of_a_topic_has_an_intact_object_in_the_place_of_a_skipped_one() {
    for setup in [LeaderSetup::default(), LeaderSetup::tiered()] {
        let (leader, origin, marker) = start(setup).await;
        let lost = object_with(&leader, &origin, marker).await;
        let key = keys::log_object(origin.id(), lost.id);
        let mut bytes = leader.bucket.object(&key).unwrap().to_vec();
        bytes[70] ^= 1;
        leader.bucket.insert(&key, bytes.into());
        restore(&leader, &origin);
        let partition = skip(&leader, &key).await;

        // This reads each object that a backup would need.
        let uploaded = leader.uploaded(&partition).await;
        let headers = format::batches(&uploaded).map(|it| it.unwrap().0);
        let mut in_hole = headers.filter(|it| (lost.start..lost.end).contains(&it.base()));
        assert!(in_hole.all(|it| it.count == 0 || it.is_control()));
        let filler = object_with(&leader, &partition, marker).await;
        assert_eq!((filler.start, filler.end), (lost.start, lost.end));
        let store = leader.bucket.snapshot().store();
        let index = manifest::load_index(&store, partition.id(), &filler)
            .await
            .unwrap();
        let aborted = index.aborted_between(lost.start, lost.end);
        assert_eq!(aborted, [(ProducerId::new(7), Offset::FIRST)]);
        assert!(index.open.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn rule_24_the_count_of_lost_offsets_has_each_object_once_and_says_if_it_is_unfinished() {
    let (leader, origin, _) = start(LeaderSetup::default()).await;
    let objects = leader.manifest(&origin).await.objects;
    let [missing, damaged] = [objects[1], objects[3]];
    leader
        .bucket
        .remove(&keys::log_object(origin.id(), missing.id));
    let key = keys::log_object(origin.id(), damaged.id);
    let mut bytes = leader.bucket.object(&key).unwrap().to_vec();
    // In two blocks.
    bytes[70] ^= 1;
    bytes[5000] ^= 1;
    leader.bucket.insert(&key, bytes.into());
    restore(&leader, &origin);
    pass(MINUTE).await;

    let image = leader.node.plane.image();
    let topic = image.topic("again").unwrap();
    let expected = Losses {
        offsets: missing.end.since(missing.start) + damaged.end.since(damaged.start),
        ..Losses::default()
    };
    assert_eq!(
        leader.recovery.count_losses(&image, topic, MINUTE).await,
        expected
    );
    leader.bucket.set_down(true);
    let losses = leader.recovery.count_losses(&image, topic, MINUTE).await;
    assert!(losses.unfinished.is_some(), "{losses:?}");
}

#[tokio::test(start_paused = true)]
async fn rule_24_a_download_skips_only_the_damaged_block() {
    let (leader, origin, marker) = start(LeaderSetup::default()).await;
    restore(&leader, &origin);
    until_copied(&leader).await;
    leader.bucket.set_down(true);
    let (copy, store) = (again(&leader), leader.bucket.snapshot().store());
    let entry = object_with(&leader, &copy, marker).await;
    let index = manifest::load_index(&store, copy.id(), &entry)
        .await
        .unwrap();
    let block = index.blocks.iter().find(|it| it.end > marker).unwrap();
    let key = keys::log_object(copy.id(), entry.id);
    let mut bytes = leader.bucket.object(&key).unwrap().to_vec();
    bytes[block.extent.position as usize + 70] ^= 1;
    leader.bucket.insert(&key, bytes.into());
    leader.bucket.set_down(false);
    let partition = skip(&leader, &key).await;

    let mut expected = batches(&origin);
    expected.retain(|it| !(block.start..block.end).contains(it));
    assert_eq!(batches(&partition), expected);
    assert_eq!(local(&partition).1, [(ProducerId::new(7), Offset::FIRST)]);
}

#[tokio::test(start_paused = true)]
async fn rule_24_a_lost_page_is_a_gap_and_a_lost_manifest_leaves_only_the_end_offset() {
    for (loses_page, is_copied) in [(true, false), (true, true), (false, false), (false, true)] {
        let (leader, origin, _) = start(LeaderSetup::default()).await;
        let mut owner = Arc::clone(&origin);
        restore(&leader, &origin);
        if is_copied {
            until_copied(&leader).await;
            owner = again(&leader);
        }
        leader.bucket.set_down(true);
        let manifest = leader.manifest(&owner).await;
        let (page, end) = (manifest.manifest.pages[0], manifest.manifest.end);
        let (id, lost_end) = if loses_page {
            (page.id, page.end)
        } else {
            (manifest.id, end)
        };
        let key = keys::log_object(owner.id(), id);
        leader.bucket.remove(&key);
        leader.bucket.set_down(false);
        let partition = if loses_page {
            skip(&leader, &key).await
        } else {
            skip_manifest(&leader, &key).await
        };

        assert_eq!(batches(&partition), batches(&origin).split_off(&lost_end));
        assert_eq!(
            partition.offsets().log_end.since(end),
            u64::from(loses_page)
        );
        if !loses_page {
            append(&partition, records(1000), 1).await;
            assert_eq!(leader.back_up(&partition).await, None);
            assert_eq!(leader.uploaded(&partition).await.len(), 1000);
        }
    }
}

/// Five batches are in an object of their own. The sixth shares a pack with another topic, and so does the
/// manifest. Returns the entry of that batch.
async fn start_with_pack() -> (TestLeader, Arc<Partition>, ObjectEntry) {
    let leader = LeaderSetup::packed().start();
    let [other, origin] = ["other", "orders"].map(|topic| leader.node.partition(topic));
    for count in [5, 1] {
        append(&other, records(1000), count).await;
        append(&origin, records(1000), count).await;
        let delays = tokio::join!(leader.back_up(&other), leader.back_up(&origin));
        assert_eq!(delays, (None, None));
    }
    let tail = object_with(&leader, &origin, Offset::new(10)).await;
    assert_eq!(
        (tail.start, tail.id.slot.is_some()),
        (Offset::new(10), true)
    );
    assert_eq!(leader.bucket.keys(keys::PACKS).len(), 1);
    (leader, origin, tail)
}

/// Restores the topic on a node that has downloaded nothing yet, and no longer has the original.
fn restore_deleted(leader: TestLeader, origin: &Partition) -> TestLeader {
    restore(&leader, origin);
    leader.node.command(Command::DeleteTopic(origin.id().topic));
    leader.restart(None)
}

#[tokio::test(start_paused = true)]
async fn rule_24_damaged_records_in_a_pack_cost_only_those_records() {
    let (leader, origin, tail) = start_with_pack().await;
    let key = keys::log_object(origin.id(), tail.id);
    let mut expected = batches(&origin);
    assert!(expected.remove(&tail.start));
    let mut bytes = leader.bucket.object(&key).unwrap().to_vec();
    bytes[tail.id.slot.unwrap().position as usize + 70] ^= 1;
    leader.bucket.insert(&key, bytes.into());
    let leader = restore_deleted(leader, &origin);

    let partition = skip(&leader, &key).await;
    assert_eq!(batches(&partition), expected);
    assert_eq!(partition.offsets().log_end, tail.end);
}

#[tokio::test(start_paused = true)]
async fn rule_24_a_lost_pack_costs_the_records_in_other_objects_only_on_request() {
    for is_put_back in [true, false] {
        let (leader, origin, tail) = start_with_pack().await;
        let (key, expected) = (keys::log_object(origin.id(), tail.id), batches(&origin));
        let pack = leader.bucket.object(&key).unwrap();
        leader.bucket.remove(&key);
        let leader = restore_deleted(leader, &origin);
        let command = RestoreCommand::SkipLost(again(&leader).id().topic);
        leader.node.command(Command::Restore(command));
        assert_waits_at(&leader, &key, MANIFEST_LOST_IN_RESTORE).await;
        let error = leader.recovery.last_error().unwrap();
        assert!(error.contains("all offsets from 0 to 11"), "{error}");

        if is_put_back {
            leader.bucket.insert(&key, pack);
            pass(MINUTE).await;
            assert_eq!(batches(&again(&leader)), expected);
        } else {
            let partition = go_on(&leader, RestoreCommand::SkipLostManifests).await;
            assert_eq!(batches(&partition), BTreeSet::new());
        }
        assert_eq!(again(&leader).offsets().log_end, tail.end);
    }
}
