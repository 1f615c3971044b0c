//! An eligible leader that has lost the end of its log, so that the metadata has no mark (rule 8).

use std::time::Duration;

use chronik_base::deletion;
use chronik_base::ids::{Offset, ProducerId};
use chronik_core::metadata::{Command, Damage, MetadataPlane as _};
use chronik_core::planted_bugs::{PlantedBug, plant};
use chronik_core::stream::testing::{NODE, broker_epoch};

use super::LOST_ON_DISK_TOO;
use super::tests::{OUTCOMES, markers, orders, start_with_open_transactions};
use crate::keys;
use crate::ownership::NotOwner;
use crate::test_leader::{LeaderSetup, TestLeader, append, local, pass, records};
use crate::upload::UploadDelay;

const MINUTE: Duration = Duration::from_mins(1);

fn compacted() -> LeaderSetup {
    let mut setup = LeaderSetup::default();
    setup.log.cleanup_policy.compact = true;
    setup
}

fn lose_end(leader: TestLeader, end: i64) -> TestLeader {
    let partition = orders(&leader);
    let leader = leader.lose_end(&partition, end);
    let image = leader.node.plane.image();
    assert_eq!(image.partition(&partition.id()).unwrap().recovery, None);
    leader
}

pub(super) fn accept_loss(leader: &TestLeader) {
    let id = orders(leader).id();
    let damage = Damage {
        may_lack_end: true,
        ..Damage::default()
    };
    leader.node.command(Command::ReportDamage {
        node: NODE,
        epoch: broker_epoch(&leader.node.plane),
        replicas: vec![(id, damage)],
    });
    leader.node.command(Command::AcceptLoss(id, None));
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_leader_that_has_lost_its_end_downloads_what_it_lacks() {
    for (setup, kept_bytes) in [(LeaderSetup::default(), 20_000), (compacted(), 0)] {
        let leader = start_with_open_transactions(setup).await;
        let uploaded = leader.uploaded(&orders(&leader)).await;
        let leader = lose_end(leader, 50);
        let partition = orders(&leader);
        assert_eq!(partition.led_epoch(), None);
        pass(MINUTE).await;

        let (batches, aborted) = local(&partition);
        assert_eq!(markers(batches.strip_prefix(&*uploaded).unwrap()), OUTCOMES);
        assert_eq!(aborted, [(ProducerId::new(7), Offset::new(150))]);
        let downloaded = leader.recovery.stats().downloaded_bytes as usize;
        assert!(downloaded <= uploaded.len() - kept_bytes);
        assert_eq!(leader.back_up(&partition).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_tiered_leader_that_has_lost_its_end_gives_no_uploaded_offset_out_again() {
    let leader = start_with_open_transactions(LeaderSetup::tiered()).await;
    let uploaded = leader.uploaded(&orders(&leader)).await;
    let leader = lose_end(leader, 50);
    pass(MINUTE).await;
    let partition = orders(&leader);
    assert_eq!(partition.offsets().local_start, Offset::new(154));
    append(&partition, records(2000), 3).await;
    assert_eq!(leader.back_up(&partition).await, None);
    let expected = [uploaded, local(&partition).0].concat();
    assert!(leader.uploaded(&partition).await == expected);
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_leader_that_has_lost_only_the_markers_of_uploaded_records_writes_them_again() {
    let leader = start_with_open_transactions(LeaderSetup::default()).await;
    let leader = lose_end(leader, 156);
    pass(MINUTE).await;
    let partition = orders(&leader);
    let offsets = partition.offsets();
    // The transaction of producer 9 was open, and stays so.
    assert_eq!(
        (offsets.last_stable.get(), offsets.log_end.get()),
        (154, 158)
    );
    assert_eq!(
        local(&partition).1,
        [(ProducerId::new(7), Offset::new(150))]
    );
    assert_eq!(leader.recovery.stats().downloaded_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn rule_8_no_log_is_dropped_for_a_remote_log_that_has_lost_its_records() {
    let leader = start_with_open_transactions(compacted()).await;
    let partition = orders(&leader);
    let uploaded = leader.uploaded(&partition).await;
    let first = leader.manifest(&partition).await.objects[0];
    leader
        .bucket
        .remove(&keys::log_object(partition.id(), first.id));
    let leader = lose_end(leader, 50);
    pass(MINUTE).await;
    let partition = orders(&leader);
    assert_eq!(partition.led_epoch(), None);
    assert_eq!(partition.offsets().log_end, Offset::new(50));
    let error = leader.recovery.last_error().unwrap();
    assert!(error.ends_with(LOST_ON_DISK_TOO), "{error}");

    accept_loss(&leader);
    pass(MINUTE).await;
    assert!(partition.led_epoch().is_some());
    assert!(local(&partition).0.starts_with(&uploaded));
}

#[tokio::test(start_paused = true)]
async fn rule_8_without_a_manifest_a_leader_keeps_its_log_once_the_loss_is_accepted() {
    let leader = start_with_open_transactions(LeaderSetup::default()).await;
    for key in leader.bucket.keys(keys::LOGS) {
        leader.bucket.remove(&key);
    }
    let leader = lose_end(leader, 50);
    pass(MINUTE).await;
    let partition = orders(&leader);
    assert_eq!(partition.led_epoch(), None);
    accept_loss(&leader);
    pass(MINUTE).await;
    assert_eq!(leader.back_up(&partition).await, None);
    assert_eq!(leader.uploaded(&partition).await.len(), 25_000);
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_wrong_url_of_the_store_does_not_let_a_short_log_lead() {
    let leader = start_with_open_transactions(LeaderSetup::default()).await;
    for key in leader.bucket.keys(keys::LOGS) {
        leader.bucket.remove(&key);
    }
    let leader = lose_end(leader, 50);
    // The URL names an empty prefix, or that of another cluster.
    let (store, key) = ("s3://typo".to_owned(), "claim".to_owned());
    for why in [NotOwner::Missing { store, key }, NotOwner::Diverged] {
        drop(leader.ownership.send_replace(Err(why)));
        pass(MINUTE).await;
        assert_eq!(orders(&leader).led_epoch(), None);
    }
    accept_loss(&leader);
    pass(MINUTE).await;
    assert!(orders(&leader).led_epoch().is_some());
}

/// The store has the offsets up to 150. The log has others from 50 on, in so many batches.
async fn diverged(setup: LeaderSetup, batches: usize) -> TestLeader {
    let leader = setup.start();
    let partition = leader.node.partition("orders");
    append(&partition, records(1000), 75).await;
    assert_eq!(leader.back_up(&partition).await, None);
    leader.bucket.set_down(true);
    plant(Some(PlantedBug::LeaderIgnoresStore));
    let leader = lose_end(leader, 50);
    plant(None);
    append(&orders(&leader), records(2000), batches).await;
    leader
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_log_that_an_earlier_release_has_let_diverge_keeps_its_records() {
    for (is_tiered, batches, is_unclean) in [
        (false, 10, false),
        (false, 60, true),
        (true, 10, true),
        (true, 60, false),
    ] {
        let mut setup = LeaderSetup::default();
        setup.log.tiering.is_tiered = is_tiered;
        let leader = diverged(setup, batches).await;
        let partition = orders(&leader);
        let before = local(&partition);
        let leader = if is_unclean {
            leader.restart(None)
        } else {
            leader.lose_end(&partition, partition.offsets().log_end.get())
        };
        pass(MINUTE).await;
        let partition = orders(&leader);
        assert!(local(&partition) == before);
        assert_eq!(partition.log().uploaded_end(), Offset::FIRST);

        leader.bucket.set_down(false);
        if batches == 10 {
            let behind = leader.back_up(&partition).await;
            assert!(matches!(behind, Some(UploadDelay::Failed(_))), "{behind:?}");
            append(&partition, records(2000), 50).await;
        }
        let replaced = deletion::total("diverged_log").items;
        assert_eq!(leader.back_up(&partition).await, None);
        assert!(leader.uploaded(&partition).await == local(&partition).0);
        assert_eq!(partition.log().uploaded_end(), Offset::new(170));
        // Other tests count too.
        assert!(deletion::total("diverged_log").items >= replaced + 100);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_8_a_diverged_tiered_log_replaces_only_the_objects_that_differ() {
    // The first of them is in a page, or in the first level.
    for manifest_entries in [4, 100] {
        let mut setup = LeaderSetup::tiered();
        setup.options.manifest_entries = manifest_entries;
        let leader = diverged(setup, 60).await;
        let partition = orders(&leader);
        leader.bucket.set_down(false);
        let before = leader.manifest(&partition).await.objects;
        assert_eq!(leader.back_up(&partition).await, None);
        let after = leader.manifest(&partition).await.objects;
        assert_eq!(before[..2], after[..2]);
        assert!(leader.uploaded(&partition).await == local(&partition).0);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_13_the_records_of_a_diverged_log_do_not_expire_with_the_objects_at_their_offsets() {
    let mut setup = LeaderSetup::tiered();
    // The log has 35,000 bytes, and the store 75,000.
    setup.log.retention_bytes = Some(40_000);
    let leader = diverged(setup, 10).await;
    let partition = orders(&leader);
    leader.bucket.set_down(false);
    pass(MINUTE).await;
    assert_eq!(leader.record(&partition).log_start, Offset::FIRST);
    assert_eq!(partition.offsets().log_start, Offset::FIRST);
}
