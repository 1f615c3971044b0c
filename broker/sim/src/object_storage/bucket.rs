//! The bucket that the clusters of a run share. These rules must hold:
//! - No key of a log is written twice, not even after a failure or a deletion (rule 3).
//! - Every object that a kept backup needs exists, at all times (rule 14), unless a fault has taken it.
//! - A read-only restore changes nothing (rule 21).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_config::NodeConfig;
use chronik_core::metadata::{BackupId, Image, ObjectId, Timeline};
use chronik_remote::backup::{self, Backup};
use chronik_remote::store::sim::{Change, SimStore};
use chronik_remote::store::{Backend, ErrorKind, Failure, Page, Store};
use chronik_remote::{RemoteOptions, keys, manifest};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::plan::StorePlan;
use crate::machine::CLUSTER_ID;
use crate::trace::{Trace, note};
use chronik_server::node::RemoteStore;

pub(super) struct Bucket {
    pub(super) store: SimStore,
    trace: Trace,
    state: Mutex<BucketState>,
    /// Held during a check, so that another one does not end before the changes that it took are checked.
    checking: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct BucketState {
    /// The keys in `logs/` that any node has tried to write.
    attempted: BTreeSet<String>,
    violation: Option<String>,
    /// How many changes of the store are checked.
    checked_changes: usize,
    /// All backups that were kept at some time.
    backups: BTreeMap<BackupId, Arc<Backup>>,
    kept: Vec<BackupId>,
    /// Those that an administrator has asked for.
    requested: BTreeSet<BackupId>,
    /// The objects that faults have deleted or damaged, as they were before.
    harmed: BTreeMap<String, Bytes>,
    /// The keys that each manifest needs.
    named: BTreeMap<(TopicPartition, ObjectId), Arc<[String]>>,
}

impl Bucket {
    fn new(seed: u64, trace: Trace) -> Arc<Self> {
        Arc::new(Self {
            store: SimStore::new(seed),
            trace,
            state: Mutex::default(),
            checking: tokio::sync::Mutex::default(),
        })
    }

    /// The backups that were kept at the last check, the oldest first.
    pub(super) fn kept(&self) -> Vec<BackupId> {
        self.state.lock().kept.clone()
    }

    /// A backup that is kept, or was.
    pub(super) fn backup(&self, id: BackupId) -> Option<Arc<Backup>> {
        self.state.lock().backups.get(&id).cloned()
    }

    /// How many backups came after the first, up to the last.
    pub(super) fn backups_between(&self, first: BackupId, last: BackupId) -> u64 {
        self.state.lock().backups.range(first..last).count() as u64
    }

    /// The shortest retention time that a backup of a timeline has noted.
    pub(super) fn shortest_retention_ms(&self, timeline: Timeline) -> Option<i64> {
        let state = self.state.lock();
        let headers = state.backups.values().map(|it| &it.header);
        let own = headers.filter(|it| it.id.timeline == timeline);
        own.filter_map(|it| it.retention_ms).min()
    }

    pub(super) fn note_request(&self, id: BackupId) {
        self.state.lock().requested.insert(id);
    }

    pub(super) fn is_requested(&self, id: BackupId) -> bool {
        self.state.lock().requested.contains(&id)
    }

    /// Replaces or deletes an object.
    pub(super) fn harm(&self, key: &str, bytes: Option<Bytes>) {
        let before = self.store.object(key).expect("it exists");
        self.state.lock().harmed.insert(key.to_owned(), before);
        self.store.remove(key);
        if let Some(bytes) = bytes {
            self.store.insert(key, bytes);
        }
    }

    /// Undoes [`Self::harm`].
    pub(super) fn put_back(&self, key: &str) {
        let before = self.state.lock().harmed.remove(key);
        self.store.insert(key, before.expect("it is harmed"));
    }

    /// The keys that a restore of this image reads, as far as its manifests still exist.
    pub(super) async fn keys_in_use(&self, image: &Image) -> Vec<(TopicPartition, String)> {
        let (store, mut in_use) = (self.unharmed().store(), Vec::new());
        for (partition, log) in image.needed_logs() {
            let at = log.manifest.expect("each has a manifest");
            let Ok(mut manifest) = manifest::load(&store, partition, at).await else {
                continue;
            };
            manifest.objects.retain(|it| it.end > log.log_start);
            let named = manifest.named().into_iter();
            in_use.extend(named.map(|id| (partition, keys::log_object(partition, id))));
        }
        in_use
    }

    pub(super) fn is_harmed(&self, key: &str) -> bool {
        self.state.lock().harmed.contains_key(key)
    }

    /// A copy of the store in which faults have harmed no object.
    fn unharmed(&self) -> SimStore {
        let copy = self.store.snapshot();
        for (key, bytes) in &self.state.lock().harmed {
            copy.insert(key, bytes.clone());
        }
        copy
    }

    /// Checks the changes since the last call. Returns the backups that are new.
    pub(super) async fn check(&self) -> Result<Vec<Arc<Backup>>, String> {
        let _checking = self.checking.lock().await;
        if let Some(violation) = self.state.lock().violation.clone() {
            return Err(violation);
        }
        if !self.take_changes() {
            return Ok(Vec::new());
        }
        let copy = self.unharmed();
        let store = copy.store();
        let kept = backup::kept(&store).await.map_err(|it| it.to_string())?;
        let mut new = Vec::new();
        for &id in &kept {
            let key = keys::backup(id);
            if copy.object(&key).is_none() {
                return Err(format!("the kept backup {key} is deleted"));
            }
            let backup = if let Some(known) = self.backup(id) {
                known
            } else {
                let read = backup::read(&store, id).await;
                let read = Arc::new(read.map_err(|it| it.to_string())?);
                self.state.lock().backups.insert(id, read.clone());
                new.push(read.clone());
                read
            };
            // A backup whose own object is gone keeps nothing.
            if self.is_harmed(&key) && self.store.object(&key).is_none() {
                continue;
            }
            let needed = self.needed(&copy, &backup.image).await;
            needed.map_err(|problem| format!("the kept backup {id} is not whole: {problem}"))?;
        }
        self.state.lock().kept = kept;
        Ok(new)
    }

    /// Notes the new changes. Returns whether they can concern a kept backup.
    fn take_changes(&self) -> bool {
        let checked = &mut self.state.lock().checked_changes;
        let changes = self.store.changes_after(*checked);
        *checked += changes.len();
        let mut concerns_backups = false;
        for change in changes {
            let (Change::Put(key) | Change::Delete(key)) = &change;
            if key.starts_with(keys::ALIVE) {
                continue;
            }
            note!(self.trace, "store: {change:?}");
            let (event, concerns) = match &change {
                Change::Put(key) if key.starts_with(keys::PACKS) => ("packs written", false),
                Change::Put(key) if key.starts_with(keys::LOGS) => ("objects written", false),
                Change::Put(_) => ("backups and timelines written", true),
                Change::Delete(key) if key.starts_with(keys::LOGS) => ("objects deleted", true),
                Change::Delete(_) => ("backups deleted", true),
            };
            self.trace.count(event, 1);
            concerns_backups |= concerns;
        }
        concerns_backups
    }

    /// The keys that the manifests of an image need. Fails if one is not in `copy`.
    async fn needed(&self, copy: &SimStore, image: &Image) -> Result<Vec<Arc<[String]>>, String> {
        let mut needed = Vec::new();
        for (partition, log) in image.remote_logs() {
            let Some(at) = log.manifest else { continue };
            let known = (self.state.lock().named.get(&(partition, at.object))).cloned();
            let named = if let Some(named) = known {
                named
            } else {
                let manifest = manifest::load(&copy.store(), partition, at).await;
                let ids = manifest.map_err(|it| it.to_string())?.named().into_iter();
                let named: Arc<[_]> = ids.map(|id| keys::log_object(partition, id)).collect();
                (self.state.lock().named).insert((partition, at.object), named.clone());
                named
            };
            if let Some(key) = named.iter().find(|key| copy.object(key).is_none()) {
                return Err(format!("{key} does not exist"));
            }
            needed.push(named);
        }
        Ok(needed)
    }

    /// An object in `logs/` that `image` does not need, or one in `backups/` that is not kept. Without
    /// writes there is none once the older backups have expired.
    pub(super) async fn find_orphan(&self, image: &Image) -> Result<Option<String>, String> {
        let copy = self.store.snapshot();
        let kept: Vec<_> = self.kept().into_iter().map(keys::backup).collect();
        let needed = self.needed(&self.unharmed(), image).await?;
        let needed = needed.iter().flat_map(|named| named.iter());
        let needed: BTreeSet<_> = needed.chain(&kept).collect();
        let stored = [keys::LOGS, keys::BACKUPS].map(|prefix| copy.keys(prefix));
        let mut stored = stored.into_iter().flatten();
        Ok(stored.find(|key| !needed.contains(key)))
    }

    fn report(&self, violation: String) {
        self.state.lock().violation.get_or_insert(violation);
    }
}

/// A put whose answer waits until this is dropped.
pub(super) struct HeldPut {
    pub(super) partition: TopicPartition,
    _release: oneshot::Sender<()>,
}

/// The bucket as the nodes of one cluster get it.
#[derive(Clone)]
pub(crate) struct BucketAccess {
    pub(super) bucket: Arc<Bucket>,
    pub(super) plan: Arc<StorePlan>,
    pub(crate) cluster_id: &'static str,
    /// `chronik.restore.backup`.
    pub(super) restores: Option<String>,
    /// The machines whose requests get no answer.
    pub(super) cut_off: Arc<Mutex<BTreeSet<i32>>>,
    /// Whether puts in `logs/` fail. Backups and their checks go on.
    pub(super) refuses_uploads: Arc<AtomicBool>,
    /// Wakes the checker while the records of an upload are still on the leader's disk.
    pub(super) put_began: Arc<Notify>,
    /// Gets the next put of a log's object.
    put_holder: Arc<Mutex<Option<oneshot::Sender<HeldPut>>>>,
}

impl BucketAccess {
    /// For the first cluster of a run, with an empty bucket.
    pub(crate) fn first(seed: u64, plan: &StorePlan, trace: &Trace) -> Self {
        Self::new(Bucket::new(seed, trace.clone()), plan.clone())
    }

    fn new(bucket: Arc<Bucket>, plan: StorePlan) -> Self {
        Self {
            bucket,
            plan: Arc::new(plan),
            cluster_id: CLUSTER_ID,
            restores: None,
            cut_off: Arc::default(),
            refuses_uploads: Arc::default(),
            put_began: Arc::default(),
            put_holder: Arc::default(),
        }
    }

    /// For a cluster that restores this backup.
    pub(super) fn restoring(bucket: Arc<Bucket>, plan: StorePlan, backup: String) -> Self {
        Self {
            cluster_id: "simulated-cluster-0002",
            restores: Some(backup),
            ..Self::new(bucket, plan)
        }
    }

    /// Waits for the next put of a log's object. `None` if a later call takes it.
    pub(super) async fn hold_next_put(&self) -> Option<HeldPut> {
        let (holder, held) = oneshot::channel();
        *self.put_holder.lock() = Some(holder);
        held.await.ok()
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.restores.is_some() && self.plan.restore.is_read_only
    }

    /// The settings of the nodes.
    pub(crate) fn settings(&self) -> Vec<(&'static str, String)> {
        let mut settings = self.plan.settings();
        if let Some(backup) = &self.restores {
            settings.push(("chronik.restore.backup", backup.clone()));
            settings.push(("chronik.restore.read.only", self.is_read_only().to_string()));
        }
        settings
    }

    /// The store of a node that starts.
    pub(crate) fn open(&self, machine: i32, config: &NodeConfig) -> RemoteStore {
        let remote = config.remote.as_ref().expect("the settings have a URL");
        let mut options = RemoteOptions::new(remote, config.pool_sizes().remote_bytes);
        self.plan.shrink(&mut options);
        if let Some(ms) = self.plan.short_retention_ms
            && (machine % 2 == 1 || self.restores.is_some())
        {
            options.backup.retention = Duration::from_millis(ms);
        }
        let link = StoreLink {
            access: self.clone(),
            machine,
        };
        RemoteStore {
            store: Store::new(Arc::new(link), StorePlan::store_options()),
            options,
            runtime: tokio::runtime::Handle::current(),
        }
    }
}

/// The requests of one node.
struct StoreLink {
    access: BucketAccess,
    machine: i32,
}

impl StoreLink {
    async fn reach(&self) -> &SimStore {
        let is_cut_off = self.access.cut_off.lock().contains(&self.machine);
        if is_cut_off {
            std::future::pending::<()>().await;
        }
        &self.access.bucket.store
    }

    async fn wait_while_held(&self, key: &str) {
        let Some((partition, _)) = keys::parse_log_object(key) else {
            return;
        };
        let Some(holder) = self.access.put_holder.lock().take() else {
            return;
        };
        let (release, released) = oneshot::channel();
        drop(holder.send(HeldPut {
            partition,
            _release: release,
        }));
        let _dropped = released.await;
    }

    fn check_writable(&self, key: &str) {
        if self.access.is_read_only() {
            let violation = format!("a read-only restore writes or deletes {key}");
            self.access.bucket.report(violation);
        }
    }
}

#[tonic::async_trait]
impl Backend for StoreLink {
    fn name(&self) -> &str {
        self.access.bucket.store.name()
    }

    async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), Failure> {
        self.check_writable(key);
        let bucket = &self.access.bucket;
        let is_new = bucket.state.lock().attempted.insert(key.to_owned());
        if !is_new && key.starts_with(keys::LOGS) {
            bucket.report(format!("node {} writes {key} again", self.machine));
        }
        if key.starts_with(keys::LOGS) && self.access.refuses_uploads.load(Ordering::Relaxed) {
            return Err(Failure::new(ErrorKind::Transient, "uploads are refused"));
        }
        self.access.put_began.notify_one();
        let result = self.reach().await.put(key, chunks).await;
        self.wait_while_held(key).await;
        result
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Failure> {
        self.reach().await.get(key, max_bytes).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        self.reach().await.get_range(key, range).await
    }

    async fn list(&self, prefix: &str, start_after: &str, limit: usize) -> Result<Page, Failure> {
        self.reach().await.list(prefix, start_after, limit).await
    }

    async fn delete(&self, keys: &[String]) -> Result<(), Failure> {
        for key in keys {
            self.check_writable(key);
        }
        self.reach().await.delete(keys).await
    }
}
