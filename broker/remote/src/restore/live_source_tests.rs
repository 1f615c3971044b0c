//! Restores beside a cluster that runs, and what that cluster can do afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicId, TopicPartition};
use chronik_base::io::rng::Rng;
use chronik_config::{ConfigLayers, RestoreMode, Settings, TopicDefaults};
use chronik_core::metadata::testing::{Cluster, InMemoryMetadata};
use chronik_core::metadata::{
    BackupId, Command, ConfigResource, Image, MetadataPlane as _, NewTopic, State, Timeline,
};
use chronik_core::stream::TopicSettings as _;
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    BackedUpTopic, FindTopicError, ReclaimError, ReclaimRequest, RestoreError, RestoreRequest,
    first_image, reclaim,
};
use crate::backup::testing::{OPTIONS, TestController};
use crate::backup::{self, Backup, KeptBackup, VerifyDepth};
use crate::deletion::Deletion;
use crate::keys;
use crate::ownership::{NotOwner, Ownership, OwnershipOptions, TimelineObject};
use crate::store::obstacles::{Obstacle, with_obstacles};
use crate::store::sim::{Faults, SimStore};
use crate::store::{ErrorKind, Operation, Store};
use crate::test_leader::pass;

const MINUTE: Duration = Duration::from_mins(1);

fn show_life(source: &mut TestController) {
    let ownership = source.backups.context().ownership.clone();
    source
        .tasks
        .spawn(async move { ownership.show_life(NodeId::FIRST).await });
}

/// Ends the cluster's tasks. It only writes its signs of life from now on, and to this store.
async fn show_life_in(source: &mut TestController, store: Store) -> Result<Timeline, NotOwner> {
    source.tasks.shutdown().await;
    let (plane, options) = (source.leaders.plane.clone(), OwnershipOptions::new(MINUTE));
    let ownership = Ownership::new(store, plane, Rng::seeded(9), options);
    let state = ownership.check().await;
    source
        .tasks
        .spawn(async move { ownership.show_life(NodeId::FIRST).await });
    state
}

async fn assert_is_in_use(store: &SimStore) {
    let request = RestoreRequest {
        cluster_id: "drill".to_owned(),
        ..plain()
    };
    let error = restore(store, &request).await.map(drop);
    assert!(
        matches!(error, Err(RestoreError::InUse { .. })),
        "{error:?}"
    );
}

/// A cluster with signs of life, and three backups of its topic `t`.
async fn live() -> (TestController, TopicPartition) {
    let mut source = TestController::start(OPTIONS).await;
    show_life(&mut source);
    let id = source.leaders.create("t", &[0]);
    for _ in 0..3 {
        source.leaders.append(id, 10);
        source.back_up().await;
    }
    pass(Duration::from_secs(2)).await;
    (source, id)
}

async fn restore(store: &SimStore, request: &RestoreRequest) -> Result<Image, RestoreError> {
    let rng = Rng::seeded(store.changes().len() as u64);
    first_image(&store.store(), request, &rng).await
}

fn plain() -> RestoreRequest {
    RestoreRequest::of_latest(RestoreMode::TakeOverIfUnused)
}

fn copy_from(source: &SimStore) -> RestoreRequest {
    RestoreRequest {
        source: Some(source.store()),
        ..plain()
    }
}

fn put(store: &SimStore, backup: &Backup) {
    let bytes = backup.encode().expect("small").concat();
    store.insert(&keys::backup(backup.header.id), bytes.into());
}

/// Takes the prefix over, and writes a backup that keeps those of the source, or none.
async fn usurp(source: &TestController, keeps: bool) -> (Image, BackupId) {
    let request = RestoreRequest::of_latest(RestoreMode::TakeOver);
    let image = restore(&source.sim, &request).await.unwrap();
    let mut backup = Backup::new(Timeline::FIRST.next(), image.clone(), 0);
    let kept = backup::kept(&source.store).await.unwrap().into_iter();
    let kept = kept
        .filter(|_| keeps)
        .map(|id| KeptBackup { id, time_ms: 0 });
    backup.header.kept = kept.collect();
    put(&source.sim, &backup);
    (image, backup.header.id)
}

fn ownership_of(store: &SimStore, image: Image) -> Arc<Ownership> {
    let metadata = InMemoryMetadata::with_state(State::new(image));
    Ownership::new(
        store.store(),
        metadata,
        Rng::seeded(9),
        OwnershipOptions::new(MINUTE),
    )
}

async fn take_back(
    source: &TestController,
    force: bool,
    accept_loss: bool,
) -> Result<u32, ReclaimError> {
    let request = ReclaimRequest { force, accept_loss };
    let id = Uuid::from_u128(source.sim.changes().len() as u128);
    reclaim(source.backups.context(), request, id)
        .await
        .map(Timeline::get)
}

async fn find(source: &TestController, name: &str) -> Result<BackedUpTopic, FindTopicError> {
    let image = source.leaders.plane.image();
    BackedUpTopic::find(&source.store, &image, name, None).await
}

/// Starts a restore of `found` under this name. No leader runs, so its objects are never copied.
fn restore_as(source: &TestController, found: &BackedUpTopic, name: &str) -> TopicId {
    let id = Cluster::topic_id(9999);
    let topic = NewTopic {
        name: name.to_owned(),
        id,
        assignment: vec![vec![NodeId::FIRST]],
        configs: Vec::new(),
    };
    source.leaders.apply(Command::Restore(found.command(topic)));
    id
}

async fn assert_latest_is_whole(store: &SimStore, id: TopicPartition, end: i64) -> Backup {
    let store = store.snapshot().store();
    let latest = backup::kept(&store).await.unwrap().pop().unwrap();
    let backup = backup::read(&store, latest).await.unwrap();
    let verified = backup::verify(&store, &backup, VerifyDepth::Everything, |_| ()).await;
    assert_eq!(verified.unwrap().problems, []);
    assert_eq!(backup.image.remote_log(&id).unwrap().end.get(), end);
    backup
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_restore_takes_a_prefix_only_when_its_owner_is_gone_whatever_the_clock_says() {
    let (mut source, _) = live().await;
    for now_ms in [0, i64::MAX] {
        let error = restore(&source.sim, &RestoreRequest { now_ms, ..plain() }).await;
        assert!(
            matches!(error, Err(RestoreError::InUse { .. })),
            "{error:?}"
        );
        assert_eq!(source.sim.keys(keys::TIMELINES).len(), 1);
    }
    assert_eq!(
        source.sim.keys(keys::ALIVE).len(),
        1,
        "the earlier ones are deleted"
    );

    source.tasks.shutdown().await;
    let began = Instant::now();
    let request = RestoreRequest {
        now_ms: 0,
        ..plain()
    };
    let image = restore(&source.sim, &request).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 30);
    assert_eq!(image.writable_timeline(), Some(Timeline::FIRST.next()));
}

#[tokio::test(start_paused = true)]
async fn rule_21_an_owner_whose_store_has_lost_objects_still_shows_life() {
    let first = keys::timeline(Timeline::FIRST);
    for loss in ["backup", "timeline", "damage", "timeline of a restore"] {
        let (mut source, _) = live().await;
        match loss {
            "backup" => {
                let newest = source.sim.keys(keys::BACKUPS).pop().unwrap();
                source.sim.remove(&newest);
            }
            "timeline" => assert!(source.sim.remove(&first)),
            "damage" => source.damage(&first, 10),
            _ => {
                source = source.restore().await;
                show_life(&mut source);
                pass(MINUTE).await;
                source.sim.remove(&keys::timeline(Timeline::FIRST.next()));
            }
        }
        let state = source.backups.context().ownership.check().await;
        assert!(state.unwrap_err().is_stopped(), "{loss}");
        pass(MINUTE).await;
        assert_is_in_use(&source.sim).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_wrong_url_gets_no_sign_of_life() {
    let (mut source, _) = live().await;
    let other = TimelineObject {
        timeline: Timeline::FIRST,
        id: Uuid::from_u128(1),
        claim: Uuid::from_u128(1),
        cluster_id: "other".to_owned(),
        restored_from: None,
    };
    let used = source.sim.snapshot();
    used.insert(&keys::timeline(other.timeline), other.encode().into());
    for store in [SimStore::new(2), used] {
        show_life_in(&mut source, store.store()).await.unwrap_err();
        pass(MINUTE).await;
        assert_eq!(store.changes(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_request_that_hangs_does_not_silence_the_owner() {
    for operation in [Operation::List, Operation::Put, Operation::Delete] {
        let (mut source, _) = live().await;
        let count = AtomicU32::new(0);
        let store = with_obstacles(&source.sim, move |it| {
            let hangs = it.operation == operation
                && it.key.starts_with(keys::ALIVE)
                && count.fetch_add(1, Ordering::Relaxed) == 0;
            hangs.then_some(Obstacle::Hang)
        });
        show_life_in(&mut source, store).await.unwrap();
        pass(Duration::from_secs(1)).await;
        assert_is_in_use(&source.sim).await;
    }
}

#[tokio::test(start_paused = true)]
async fn signs_of_life_that_cannot_be_deleted_are_not_listed_again_and_again() {
    let (mut source, _) = live().await;
    let store = with_obstacles(&source.sim, |it| {
        (it.operation == Operation::Delete).then_some(Obstacle::Error(ErrorKind::Denied))
    });
    show_life_in(&mut source, store.clone()).await.unwrap();
    pass(MINUTE).await;
    let listings = store.stats(Operation::List).requests;
    pass(60 * MINUTE).await;
    assert_eq!(store.stats(Operation::List).requests, listings);

    source.tasks.shutdown().await;
    let pages = source.sim.keys(keys::ALIVE).len() as u64 / 3;
    first_image(&source.store, &plain(), &Rng::seeded(3))
        .await
        .unwrap();
    let listings = source.store.stats(Operation::List).requests;
    assert!(pages > 100 && listings < 5 * pages, "{listings}, {pages}");
}

#[tokio::test(start_paused = true)]
async fn rule_21_an_owner_without_signs_of_life_is_known_by_its_backups() {
    let mut source = TestController::start(OPTIONS).await;
    pass(31 * MINUTE).await;
    let now = |source: &TestController, minutes: u32| RestoreRequest {
        now_ms: source.backups.context().clock.wall_ms(),
        backup_interval: minutes * MINUTE,
        ..plain()
    };
    let error = restore(&source.sim, &now(&source, 0)).await;
    assert!(
        matches!(error, Err(RestoreError::InUse { .. })),
        "{error:?}"
    );

    source.tasks.shutdown().await;
    pass(11 * MINUTE).await;
    let began = Instant::now();
    let request = now(&source, 60);
    restore(&source.sim.snapshot(), &request).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 30, "a sign of life may be due");

    // As cluster version 4 writes it.
    let store = source.sim.store();
    let id = crate::backup::kept(&store).await.unwrap().pop().unwrap();
    let mut newest = crate::backup::read(&store, id).await.unwrap();
    newest.header.retention_ms = None;
    newest.header.pinned.clear();
    let key = keys::backup(id);
    store.delete(std::slice::from_ref(&key)).await.unwrap();
    store.put(&key, newest.encode().unwrap()).await.unwrap();
    let began = Instant::now();
    restore(&source.sim, &request).await.unwrap();
    assert!(began.elapsed().is_zero(), "the next backup is overdue");

    let young = TestController::start(OPTIONS).await;
    let error = restore(&young.sim, &now(&young, 60)).await;
    assert!(
        matches!(error, Err(RestoreError::MayBeInUse(_))),
        "{error:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_restore_into_another_prefix_only_reads_and_survives_faults_and_crashes() {
    let (mut source, id) = live().await;
    source.tasks.shutdown().await;
    let (request, changes) = (copy_from(&source.sim), source.sim.changes());
    for seed in 0..20 {
        let target = SimStore::new(seed);
        target.set_faults(Faults {
            max_delay: Duration::from_millis(100),
            error_rate: 0.05,
            lost_reply_rate: 0.2,
            ..Faults::default()
        });
        let lifetime = Duration::from_millis(150 * seed);
        drop(tokio::time::timeout(lifetime, restore(&target, &request)).await);
        let image = restore(&target, &request).await.unwrap();
        target.set_faults(Faults::default());
        assert_latest_is_whole(&target, id, 30).await;
        let owner = ownership_of(&target, image);
        owner.check().await.unwrap();

        let running = tokio::time::timeout(MINUTE, owner.show_life(NodeId::FIRST));
        running.await.unwrap_err();
        let error = restore(&target, &request).await;
        assert!(matches!(error, Err(RestoreError::NotEmpty(_))), "{error:?}");
    }
    assert_eq!(source.sim.changes(), changes);
    let error = restore(&source.sim, &request).await;
    assert!(matches!(error, Err(RestoreError::NotEmpty(_))), "{error:?}");
    assert_eq!(
        source.sim.changes(),
        changes,
        "two URLs may name one prefix"
    );
}

#[tokio::test(start_paused = true)]
async fn a_copy_outlasts_many_short_outages_but_not_a_long_one() {
    for (outage, succeeds) in [(Duration::from_secs(90), true), (60 * MINUTE, false)] {
        let (mut source, id) = live().await;
        source.tasks.shutdown().await;
        let (target, first_puts) = (SimStore::new(1), Mutex::new(BTreeMap::new()));
        let store = with_obstacles(&target, move |it| {
            if it.operation != Operation::Put {
                return None;
            }
            let mut first_puts = first_puts.lock();
            let first = first_puts
                .entry(it.key.to_owned())
                .or_insert_with(Instant::now);
            let fails = first.elapsed() < outage && (succeeds || it.key.starts_with(keys::LOGS));
            fails.then_some(Obstacle::Error(ErrorKind::Transient))
        });
        let began = Instant::now();
        let result = first_image(&store, &copy_from(&source.sim), &Rng::seeded(1)).await;
        if succeeds {
            result.unwrap();
            assert_latest_is_whole(&target, id, 30).await;
        } else {
            assert!(matches!(result, Err(RestoreError::Transient(_))));
            assert!(began.elapsed() < 10 * MINUTE);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_many_partitions_with_many_objects_ends() {
    let mut source = TestController::start(OPTIONS).await;
    let create = |topic| source.leaders.create(&format!("t{topic}"), &[0]);
    let ids: Vec<_> = (0..40).map(create).collect();
    for _ in 0..8 {
        for id in &ids {
            source.leaders.append(*id, 10);
        }
        source.back_up().await;
    }
    source.tasks.shutdown().await;
    for seed in 0..5 {
        let target = SimStore::new(seed);
        target.set_faults(Faults {
            min_delay: Duration::from_millis(1),
            max_delay: Duration::from_millis(50),
            ..Faults::default()
        });
        let request = copy_from(&source.sim);
        let restored = tokio::time::timeout(10 * MINUTE, restore(&target, &request)).await;
        restored.expect("the copy does not hang").unwrap();
        assert_latest_is_whole(&target, ids[39], 80).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_checks_the_records_once_and_when_it_needs_its_source_no_more() {
    const TOPICS: u32 = 40;
    let mut source = TestController::start(OPTIONS).await;
    for number in 0..TOPICS {
        let id = source.leaders.create(&format!("t{number}"), &[0]);
        source.leaders.append(id, 1);
    }
    source.back_up().await;
    source.tasks.shutdown().await;
    let (checked, outage) = (Arc::new(AtomicU32::new(0)), Mutex::new(None));
    let (of_source, of_target) = (checked.clone(), checked.clone());
    let old = with_obstacles(&source.sim, move |it| {
        let has_begun = of_source.load(Ordering::Relaxed) > 0;
        assert!(!(has_begun && it.key.starts_with(keys::LOGS)), "{}", it.key);
        None
    });
    let new = with_obstacles(&SimStore::new(1), move |it| {
        // An object begins with its records. One byte is asked for to see whether it exists.
        let has_records = it
            .range
            .as_ref()
            .is_some_and(|it| it.start == 0 && it.end > 1);
        if !has_records || !it.key.starts_with(keys::LOGS) {
            return None;
        }
        if of_target.load(Ordering::Relaxed) == TOPICS / 2
            && outage.lock().get_or_insert_with(Instant::now).elapsed() < MINUTE
        {
            return Some(Obstacle::Error(ErrorKind::Transient));
        }
        of_target.fetch_add(1, Ordering::Relaxed);
        None
    });
    let request = RestoreRequest {
        source: Some(old),
        ..plain()
    };
    first_image(&new, &request, &Rng::seeded(1)).await.unwrap();
    assert_eq!(checked.load(Ordering::Relaxed), TOPICS);
}

#[tokio::test(start_paused = true)]
async fn a_copy_replaces_what_was_damaged_in_an_earlier_attempt() {
    let (source, id) = live().await;
    let (target, key) = (SimStore::new(1), source.sim.keys(keys::LOGS).remove(0));
    source.damage(&key, 70);
    restore(&target, &copy_from(&source.sim)).await.unwrap();
    assert_eq!(target.object(&key), source.sim.object(&key));
    source.damage(&key, 70);
    restore(&target, &copy_from(&source.sim)).await.unwrap();
    assert_latest_is_whole(&target, id, 30).await;
}

#[tokio::test(start_paused = true)]
async fn rule_20_restored_topics_keep_the_defaults_that_decide_what_they_delete() {
    let (source, _) = live().await;
    source.leaders.create("own", &[0]);
    source.leaders.apply(Command::SetConfigs {
        resource: ConfigResource::Topic("own".into()),
        changes: vec![("retention.ms".to_owned(), Some("5".to_owned()))],
    });
    let mut backup = source.back_up().await.backup.clone();
    assert_eq!(backup.topic_defaults["retention.ms"], "604800000");
    let node = |settings: &[(&str, &str)]| {
        let settings = settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        chronik_config::load(None, [], settings).unwrap()
    };
    let defaults = |settings| ConfigLayers::from_static(&node(settings)).deleting_defaults();
    let (compact, day) = (
        ("log.cleanup.policy", "compact"),
        ("log.retention.hours", "24"),
    );
    let of_source = [compact, day];
    let cases: [(_, &[_], &[_]); 5] = [
        (
            defaults(&of_source),
            &[],
            &[("cleanup.policy", "compact"), ("retention.ms", "86400000")],
        ),
        (defaults(&of_source), &of_source, &[]),
        (defaults(&[]), &[day], &[("retention.ms", "604800000")]),
        (TopicDefaults::new(), &[], &[("retention.ms", "-1")]),
        (TopicDefaults::new(), &[day], &[]),
    ];
    for (of_backup, own, expected) in cases {
        backup.topic_defaults = of_backup;
        put(&source.sim, &backup);
        let request = RestoreRequest {
            layers: ConfigLayers::from_static(&node(own)),
            ..RestoreRequest::of_latest(RestoreMode::ReadOnly)
        };
        let image = restore(&source.sim, &request).await.unwrap();
        let topic = |name: &str| ConfigResource::Topic(name.into());
        assert_eq!(image.configs(&topic("t")).collect::<Vec<_>>(), expected);
        assert_eq!(image.config(&topic("own"), "retention.ms"), Some("5"));
        let log = Settings::new(node(own)).log_config(&image, "own");
        assert_eq!(log.retention_ms, None, "a drill has no retention");
    }
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_cluster_takes_its_prefix_back_and_latest_is_its_own_again() {
    let (source, id) = live().await;
    assert_eq!(take_back(&source, false, false).await, Ok(1));
    let (image, of_drill) = usurp(&source, true).await;
    let drill = ownership_of(&source.sim, image);
    drill.check().await.unwrap();
    tokio::select! {
        refused = take_back(&source, false, false) => assert_eq!(refused, Err(ReclaimError::InUse)),
        () = drill.show_life(NodeId::FIRST) => unreachable!("it never returns"),
    }

    let uploaded = source.sim.keys(keys::LOGS);
    assert_eq!(take_back(&source, false, false).await, Ok(3));
    assert!(matches!(
        drill.check().await,
        Err(NotOwner::Superseded { .. })
    ));
    source.back_up().await;
    let latest = assert_latest_is_whole(&source.sim, id, 30).await;
    assert_eq!(latest.header.id.timeline.get(), 3);
    assert!(latest.header.kept.iter().any(|it| it.id == of_drill));
    assert_eq!(source.sim.keys(keys::LOGS), uploaded);
}

#[tokio::test(start_paused = true)]
async fn rule_21_deleting_the_timeline_of_a_restore_does_not_hide_its_backups() {
    let (source, _) = live().await;
    usurp(&source, true).await;
    source.sim.remove(&keys::timeline(Timeline::FIRST.next()));
    let state = source.backups.context().ownership.check().await;
    assert!(
        matches!(state, Err(NotOwner::LaterBackup { .. })),
        "{state:?}"
    );
    assert_eq!(take_back(&source, true, false).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_cluster_whose_timeline_is_lost_knows_its_store_by_a_backup() {
    for (has_backups, is_damaged) in [(true, false), (true, true), (false, false)] {
        let (source, _) = live().await;
        usurp(&source, has_backups).await;
        let key = keys::timeline(Timeline::FIRST);
        if is_damaged {
            source.damage(&key, 10);
        } else {
            source.sim.remove(&key);
        }
        let expected = if has_backups {
            Ok(3)
        } else {
            Err(ReclaimError::OtherStore(source.store.name().to_owned()))
        };
        assert_eq!(take_back(&source, true, false).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_cluster_does_not_trust_objects_that_the_other_one_may_have_deleted() {
    let (source, id) = live().await;
    let tiered = source.leaders.create("tiered", &[0]);
    source.leaders.append(tiered, 5);
    source.leaders.apply(Command::SetConfigs {
        resource: ConfigResource::Topic("tiered".into()),
        changes: vec![("remote.storage.enable".to_owned(), Some("true".to_owned()))],
    });
    source.back_up().await;
    usurp(&source, false).await;
    let refused = take_back(&source, true, false).await;
    assert_eq!(refused, Err(ReclaimError::Tiered("tiered".to_owned())));
    assert_eq!(source.sim.keys(keys::TIMELINES).len(), 2);
    assert_eq!(take_back(&source, true, true).await, Ok(3));
    let image = source.leaders.plane.image();
    let has_objects = |id| image.remote_log(&id).unwrap().manifest.is_some();
    assert_eq!([id, tiered].map(has_objects), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn rule_23_the_deleted_topic_is_found_and_its_objects_stay_until_they_are_copied() {
    let (mut source, id) = live().await;
    let last = source.back_up().await.backup.header.id;
    assert_eq!(find(&source, "t").await.unwrap().backup.header.id, last);
    source.leaders.apply(Command::DeleteTopic(id.topic));
    source.leaders.create("t", &[0]);
    source.back_up().await;
    let found = find(&source, "t").await.unwrap();
    assert_eq!((found.topic.id, found.backup.header.id), (id.topic, last));
    let error = find(&source, "other").await.unwrap_err();
    assert_eq!(error, FindTopicError::NotInAnyBackup("other".to_owned()));

    let objects = source.sim.keys(keys::LOGS);
    let again = restore_as(&source, &found, "again");
    let deletion = Deletion::new(source.backups.clone());
    source.tasks.spawn(async move { deletion.run().await });
    pass(3 * OPTIONS.retention).await;
    assert_eq!(source.sim.keys(keys::LOGS), objects);
    let error = find(&source, "again").await.unwrap_err();
    assert!(matches!(error, FindTopicError::Unfinished(_)), "{error}");
    source.leaders.apply(Command::DeleteTopic(again));
    assert!(!source.leaders.plane.image().has_origins());
}

#[tokio::test(start_paused = true)]
async fn rule_23_of_several_deleted_topics_with_one_name_none_is_chosen_silently() {
    let (source, id) = live().await;
    let real = source.back_up().await.backup.header.id;
    source.leaders.apply(Command::DeleteTopic(id.topic));
    let found = find(&source, "t").await.unwrap();
    let abandoned = restore_as(&source, &found, "t");
    source.back_up().await;
    source.leaders.apply(Command::DeleteTopic(abandoned));
    assert_eq!(find(&source, "t").await.unwrap().backup.header.id, real);

    let recreated = source.leaders.create("t", &[0]);
    let empty = source.back_up().await.backup.header.id;
    source.leaders.apply(Command::DeleteTopic(recreated.topic));
    let error = find(&source, "t").await.unwrap_err();
    let FindTopicError::Ambiguous(choices) = &error else {
        panic!("{error}");
    };
    let choices: Vec<_> = choices.iter().map(|it| (it.id, it.bytes > 0)).collect();
    assert_eq!(choices, [(empty, false), (real, true)]);
    assert!(error.to_string().contains(&real.to_string()), "{error}");
}

#[tokio::test(start_paused = true)]
async fn rule_23_only_a_damaged_backup_that_may_have_newer_records_stops_the_search() {
    let (source, id) = live().await;
    let back_up = async || source.back_up().await.backup.header.id;
    let damage = |id| source.sim.insert(&keys::backup(id), "short".into());
    let found = async || find(&source, "t").await.map(|it| it.backup.header.id);
    let (older, readable, last) = (back_up().await, back_up().await, back_up().await);
    damage(older);
    assert_eq!(found().await, Ok(last));

    source.leaders.apply(Command::DeleteTopic(id.topic));
    back_up().await;
    let later = back_up().await;
    back_up().await;
    damage(later);
    assert_eq!(found().await, Ok(last));

    damage(last);
    let error = found().await.unwrap_err();
    assert!(
        matches!(error, FindTopicError::NewerIsDamaged { readable: id, .. } if id == readable),
        "{error}"
    );
    let error = find(&source, "other").await.unwrap_err();
    assert!(matches!(error, FindTopicError::Backup(_)), "{error}");
}

#[tokio::test(start_paused = true)]
async fn rule_23_the_search_takes_no_older_backup_by_itself_if_the_last_one_of_a_topic_is_missing()
{
    let (source, id) = live().await;
    let back_up = async || source.back_up().await.backup.header.id;
    let (readable, last) = (back_up().await, back_up().await);
    source.leaders.apply(Command::DeleteTopic(id.topic));
    back_up().await;
    assert!(source.sim.remove(&keys::backup(last)));
    let error = find(&source, "t").await.unwrap_err();
    assert!(
        matches!(error, FindTopicError::NewerIsDamaged { readable: id, .. } if id == readable),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn rule_23_a_drill_does_not_wait_for_a_topic_whose_objects_it_cannot_copy() {
    let (source, _) = live().await;
    restore_as(&source, &find(&source, "t").await.unwrap(), "again");
    let resource = ConfigResource::Topic("again".into());
    source.leaders.apply(Command::SetConfigs {
        resource: resource.clone(),
        changes: vec![("segment.ms".to_owned(), Some("5".to_owned()))],
    });
    let mut backup = source.back_up().await.backup.clone();
    // So the restore gives settings to its topics.
    backup.topic_defaults = TopicDefaults::new();
    put(&source.sim, &backup);
    for (mode, has_it) in [
        (RestoreMode::ReadOnly, false),
        (RestoreMode::TakeOver, true),
    ] {
        let request = RestoreRequest::of_latest(mode);
        let image = restore(&source.sim, &request).await.unwrap();
        assert_eq!(image.has_origins(), has_it);
        assert_eq!(image.configs(&resource).count(), 2 * usize::from(has_it));
        assert_eq!(image.remote_logs().count(), 1 + usize::from(has_it));
    }
}

#[tokio::test(start_paused = true)]
async fn rule_28_a_copy_is_whole_although_its_prefix_was_an_empty_place_for_a_while() {
    let mut source = TestController::start(OPTIONS).await;
    let id = source.leaders.create("orders", &[0]);
    source.leaders.append(id, 1);
    let backup = source.back_up().await;
    source.tasks.shutdown().await;
    let (target, empty) = (SimStore::new(1), SimStore::new(2));
    let (place, is_away) = (target.clone(), Mutex::new((false, None)));
    // From the first read of an object until the backup is written, or for ten seconds.
    let new = with_obstacles(&target, move |it| {
        let (is_away, since) = &mut *is_away.lock();
        let has_ended = since.is_some_and(|since: Instant| {
            since.elapsed() > Duration::from_secs(10)
                || (it.operation == Operation::Put && it.key.starts_with(keys::BACKUPS))
        });
        let begins =
            since.is_none() && it.operation == Operation::Get && it.key.starts_with(keys::LOGS);
        if begins || (*is_away && has_ended) {
            place.swap_objects(&empty);
            (*is_away, *since) = (begins, Some(Instant::now()));
        }
        None
    });
    let request = RestoreRequest {
        source: Some(source.sim.store()),
        ..plain()
    };
    first_image(&new, &request, &Rng::seeded(1)).await.unwrap();
    let named = source.named_keys(&backup.backup.image).await;
    assert_eq!(target.keys(keys::LOGS), Vec::from_iter(named));
}
