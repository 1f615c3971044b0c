use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::rng::Rng;
use chronik_config::{BackupChoice, RestoreMode};
use chronik_core::metadata::testing::{Cluster, InMemoryMetadata};
use chronik_core::metadata::{BackupId, Command, Image, MetadataPlane as _, State, Timeline};

use super::{RETRY_TIMEOUT, RestoreError, RestoreRequest, first_image};
use crate::backup::{Backup, KeptBackup};
use crate::keys;
use crate::ownership::{NotOwner, Ownership, OwnershipOptions, OwnershipState};
use crate::store::sim::{Faults, SimStore};

struct Source {
    store: SimStore,
    metadata: Arc<InMemoryMetadata>,
}

async fn check(store: &SimStore, metadata: Arc<InMemoryMetadata>) -> OwnershipState {
    let options = OwnershipOptions::new(Duration::from_secs(1));
    let ownership = Ownership::new(store.store(), metadata, Rng::seeded(0), options);
    ownership.check().await
}

async fn check_restored(store: &SimStore, image: Image) -> OwnershipState {
    check(store, InMemoryMetadata::with_state(State::new(image))).await
}

impl Source {
    async fn new(seed: u64) -> Self {
        let mut cluster = Cluster::of(1);
        cluster.create("t", 1, &[&[0]], 1);
        let (store, metadata) = (SimStore::new(seed), InMemoryMetadata::with_state(cluster.0));
        assert_eq!(check(&store, metadata.clone()).await, Ok(Timeline::FIRST));
        Self { store, metadata }
    }

    /// Writes a backup that keeps these earlier ones.
    async fn back_up(&self, kept: &[BackupId]) -> BackupId {
        let barrier = self.metadata.propose(Command::CommitRemoteLogs(Vec::new()));
        barrier.await.expect("in memory");
        let mut backup = Backup::new(Timeline::FIRST, (*self.metadata.image()).clone(), 0);
        backup.header.kept = kept
            .iter()
            .map(|&id| KeptBackup { id, time_ms: 0 })
            .collect();
        let bytes = backup.encode().expect("small").concat();
        self.store
            .insert(&keys::backup(backup.header.id), bytes.into());
        backup.header.id
    }

    async fn restore(&self, request: &RestoreRequest) -> Result<Image, RestoreError> {
        let rng = Rng::seeded(self.store.keys("").len() as u64);
        first_image(&self.store.store(), request, &rng).await
    }
}

fn request(backup: &str) -> RestoreRequest {
    let backup = match backup {
        "latest" => BackupChoice::Latest,
        name => BackupChoice::Named(name.to_owned()),
    };
    let mut request = RestoreRequest::of_latest(RestoreMode::TakeOverIfUnused);
    request.config.backup = backup;
    request
}

fn origin(image: &Image) -> Option<BackupId> {
    image.timeline_claim()?.restored_from
}

#[tokio::test(start_paused = true)]
async fn rule_21_each_restore_takes_the_next_timeline_and_supersedes_the_others() {
    let source = Source::new(1).await;
    let older = source.back_up(&[]).await;
    let newer = source.back_up(&[older]).await;
    let mut previous = source.metadata.clone();
    for (name, id, timeline) in [
        ("latest".to_owned(), newer, 2),
        (older.to_string(), older, 3),
    ] {
        let image = source.restore(&request(&name)).await.expect("a backup");
        assert_eq!((origin(&image), image.is_restoring()), (Some(id), true));
        let state = check(&source.store, previous).await;
        assert!(
            matches!(state, Err(NotOwner::Superseded { .. })),
            "{state:?}"
        );
        previous = InMemoryMetadata::with_state(State::new(image));
        let state = check(&source.store, previous.clone()).await;
        assert_eq!(state.map(Timeline::get), Ok(timeline));
    }
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_read_only_restore_changes_nothing() {
    let source = Source::new(1).await;
    source.back_up(&[]).await;
    let (mut request, before) = (request("latest"), source.store.keys(""));
    request.config.mode = RestoreMode::ReadOnly;
    let image = source.restore(&request).await.expect("a backup");
    assert_eq!(
        check_restored(&source.store, image).await,
        Err(NotOwner::ReadOnly)
    );
    assert_eq!(source.store.keys(""), before);
    assert_eq!(
        check(&source.store, source.metadata).await,
        Ok(Timeline::FIRST)
    );
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_cannot_begin_says_why_and_leaves_the_source_alone() {
    let source = Source::new(1).await;
    let assert_fails = async |request: RestoreRequest, expected: &str| {
        let before = source.store.keys("");
        let error = source
            .restore(&request)
            .await
            .expect_err(expected)
            .to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(source.store.keys(""), before);
    };
    assert_fails(request("latest"), "has no backup; check chronik.remote.url").await;
    assert_fails(
        request("yesterday"),
        "\"yesterday\" is not the name of a backup",
    )
    .await;

    let expired = source.back_up(&[]).await;
    let older = source.back_up(&[]).await;
    let newest = source.back_up(&[older]).await;
    assert_fails(
        request(&expired.to_string()),
        &format!("the newest is {newest}"),
    )
    .await;
    let cluster_id = source.metadata.image().cluster_id().to_owned();
    assert_fails(
        RestoreRequest {
            cluster_id,
            ..request("latest")
        },
        "set another cluster_id",
    )
    .await;

    let key = keys::backup(newest);
    let whole = source.store.object(&key).expect("written").to_vec();
    let mut damaged = whole.clone();
    *damaged.last_mut().expect("not empty") ^= 1;
    source.store.insert(&key, damaged.into());
    assert_fails(request("latest"), &format!("{key} is damaged")).await;
    source.store.insert(&key, Bytes::new());
    assert_fails(request("latest"), &format!("{key} is damaged")).await;

    // The version follows the magic, and the preamble ends with its own checksum.
    let mut newer = whole;
    newer[7] += 1;
    let checksum = crc_fast::crc32_iscsi(&newer[..24]);
    newer[24..28].copy_from_slice(&checksum.to_be_bytes());
    source.store.insert(&key, newer.into());
    assert_fails(request("latest"), "newer release").await;

    source.store.set_down(true);
    let start = tokio::time::Instant::now();
    assert_fails(request("latest"), "cannot list").await;
    assert!(start.elapsed() >= RETRY_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn a_restore_owns_the_store_despite_faults_crashes_and_a_source_that_runs_on() {
    for seed in 0..50 {
        let source = Source::new(seed).await;
        let mut newest = source.back_up(&[]).await;
        let (store, rng) = (source.store.store(), Rng::seeded(seed + 1));
        source.store.set_faults(Faults {
            max_delay: Duration::from_millis(100),
            lost_reply_rate: 0.3,
            damage_rate: 0.02,
            ..Faults::default()
        });
        let request = RestoreRequest::of_latest(RestoreMode::TakeOver);
        let lifetime = Duration::from_millis(rng.below(600));
        // The process may end at any point, also when it has claimed a timeline.
        drop(tokio::time::timeout(lifetime, first_image(&store, &request, &rng)).await);
        let expire = async {
            tokio::time::sleep(Duration::from_millis(rng.below(600))).await;
            // The source may delete the earlier backup's objects if no new claim stops it.
            let claims = source.store.keys(keys::TIMELINES);
            newest = source.back_up(&[]).await;
            claims
        };
        let (image, claims) = tokio::join!(first_image(&store, &request, &rng), expire);
        let image = image.expect("the faults are transient");
        source.store.set_faults(Faults::default());
        let is_newest = origin(&image) == Some(newest);
        let timeline = check_restored(&source.store, image)
            .await
            .expect("the owner");
        assert!(
            is_newest || claims.contains(&keys::timeline(timeline)),
            "seed {seed}"
        );
    }
}
