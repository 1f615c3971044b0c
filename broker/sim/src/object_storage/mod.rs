//! Runs with object storage: uploads, tiered topics and backups under faults, and then a restore. The
//! rules are those of `docs/internals/object-storage.md`.
//!
//! In reading order:
//! - `plan`: what the seed decides
//! - `bucket`: the store, and the objects that must exist in it
//! - `client`, `writers` and `reader`: the load, as Kafka's requests
//! - `faults`: faults of the store, unclean elections, and deletions
//! - `losses`: objects that the store loses, and their repair
//! - `lost_ends`: a node that returns from an old copy, or without its journal
//! - `reference_log`: the checker's copy of a partition
//! - `history`: the rules for replicas and for the metadata
//! - `backups`: what each backup must contain
//! - `expiry`: which earlier ones it must keep
//! - `restore`: the new cluster at the end of each run
//! - `drills`: further restores from its backups
//! - `damaged_restore`: its first seconds, if the backup lacks objects
//! - `recreations`: runs of another kind, in which a topic is replaced under its consumers

mod backups;
mod bucket;
mod client;
mod damaged_restore;
mod drills;
mod expiry;
mod faults;
mod history;
mod losses;
mod lost_ends;
mod plan;
mod reader;
mod recreations;
mod reference_log;
mod restore;
mod tests;
mod writers;

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{Command, ElectionKind};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::TaskTracker;

pub(super) use self::bucket::BucketAccess;
use self::history::{History, PartitionHistory};
use self::plan::Ending;
pub(super) use self::plan::StorePlan;
use self::writers::Writer;
use super::cluster::Cluster;
use super::nemesis::Nemesis;
use super::requests::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use super::scenario::TopicPlan;
use super::trace::note;
use super::{CHECK_INTERVAL, wait_for_recovery, wait_until_resolved};

/// Maximum time for each step without faults. It needs far less.
const STEP_TIMEOUT: Duration = Duration::from_secs(40);
const INTERNAL_SEGMENT_MS: u32 = 700;

/// One cluster with its clients, and what they have seen.
struct Workload {
    cluster: Arc<Cluster>,
    access: BucketAccess,
    nemesis: Arc<Nemesis>,
    history: Mutex<History>,
    /// The operations of administrators that must not be left half done.
    administration: TaskTracker,
    /// The one machine whose disk may be damaged, from the first damage on.
    damaged_machine: OnceLock<i32>,
    /// The cluster whose backup this one restores.
    source: Option<Arc<Self>>,
    /// Whether another cluster restores a backup of this one.
    has_successor: AtomicBool,
}

/// Runs the load and the faults on a cluster that has formed, restores it, and checks both.
pub(super) async fn run(cluster: &Arc<Cluster>) -> Result<(), String> {
    let source = Workload::new(cluster, None);
    if source.plan().has_recreations {
        return source.run_recreations().await;
    }
    let both = async {
        let _clients = source.run_source().await?;
        source.has_successor.store(true, Ordering::Relaxed);
        restore::run(&source).await
    };
    tokio::select! {
        biased;
        Err(violation) = source.monitor() => Err(violation),
        result = both => result,
    }
}

/// Fails with `problem` if the work takes too long.
async fn step<T>(problem: &str, work: impl Future<Output = T>) -> Result<T, String> {
    let result = timeout(STEP_TIMEOUT, work).await;
    result.map_err(|_elapsed| problem.to_owned())
}

impl Workload {
    fn new(cluster: &Arc<Cluster>, source: Option<Arc<Self>>) -> Arc<Self> {
        Arc::new(Self {
            cluster: cluster.clone(),
            access: cluster.env.store.clone().expect("this run has a store"),
            nemesis: Arc::new(Nemesis::new(cluster.clone())),
            history: Mutex::default(),
            administration: TaskTracker::new(),
            damaged_machine: OnceLock::new(),
            source,
            has_successor: AtomicBool::new(false),
        })
    }

    /// The life of the first cluster, up to the restore. Returns its clients if it runs on.
    async fn run_source(self: &Arc<Self>) -> Result<JoinSet<()>, String> {
        self.heal_store();
        self.create_topics().await?;
        let mut clients = self.start_clients();
        (self.cause_faults(self.cluster.env.scenario.fault_period_ms)).await;
        let ending = self.plan().restore.ending;
        if ending != Ending::DestroyedAmidFaults || self.access.bucket.kept().is_empty() {
            note!(self.cluster.env.trace, "all faults and writes end");
            clients.shutdown().await;
            self.recover().await?;
            self.finish_transactions().await?;
            self.check_logs().await?;
            step("no backup is complete", self.back_up()).await?;
            self.wait_for_healing().await?;
            self.try_loss().await?;
            self.wait_for_deletion().await?;
            clients = self.start_clients();
            self.pause(1_000).await;
        }
        if ending != Ending::RunsOn {
            clients.shutdown().await;
            self.destroy();
        }
        Ok(clients)
    }

    /// Creates the topics that are missing, the internal ones too.
    async fn create_topics(&self) -> Result<(), String> {
        let cluster = &self.cluster;
        let is_missing = |name: &str| cluster.partitions_of_topic(name).is_empty();
        for plan in &cluster.env.scenario.topics {
            if is_missing(&plan.name) {
                step("a topic is not created", cluster.create_topic(plan)).await?;
            }
        }
        for name in [OFFSETS_TOPIC, TRANSACTIONS_TOPIC] {
            if is_missing(name) {
                let creation = self.create_internal_topic(name);
                step("an internal topic is not created", creation).await?;
            }
        }
        Ok(())
    }

    async fn create_internal_topic(&self, name: &str) {
        let segment_ms = Some(INTERNAL_SEGMENT_MS);
        self.cluster.create_internal_topic(name, segment_ms).await;
        if name == OFFSETS_TOPIC {
            let segment_ms = ("segment.ms", INTERNAL_SEGMENT_MS.to_string());
            self.configure(name, vec![segment_ms]).await;
        }
    }

    fn start_clients(self: &Arc<Self>) -> JoinSet<()> {
        let mut clients = JoinSet::new();
        for topic in &self.cluster.env.scenario.topics {
            for index in 0..topic.partitions {
                clients.spawn(Writer::idempotent(self).write_to(topic.clone(), index));
            }
        }
        clients.spawn(Writer::idempotent(self).write_twice());
        for number in 0..self.plan().transactional_writers {
            clients.spawn(Writer::transactional(self, number).run_transactions());
        }
        clients.spawn(self.clone().read());
        clients
    }

    /// Checks the replicas and the bucket, until a rule is violated.
    async fn monitor(&self) -> Result<Infallible, String> {
        loop {
            self.history.lock().observe(&self.cluster, self.plan())?;
            if !self.has_successor.load(Ordering::Relaxed) {
                self.check_bucket().await?;
            }
            let _timed_out = timeout(CHECK_INTERVAL, self.access.put_began.notified()).await;
        }
    }

    async fn check_bucket(&self) -> Result<(), String> {
        for backup in self.access.bucket.check().await? {
            let is_own = backup.header.cluster_id == self.access.cluster_id;
            let author = self.source.as_deref().filter(|_| !is_own).unwrap_or(self);
            author.observe();
            author.check_backup(&backup)?;
        }
        Ok(())
    }

    /// Ends all faults, and waits until all nodes and partitions are in their normal state.
    async fn recover(&self) -> Result<(), String> {
        let cluster = &self.cluster;
        self.heal_store();
        loop {
            wait_for_recovery(cluster, &self.nemesis).await?;
            self.administration.close();
            step("a topic is not created again", self.administration.wait()).await?;
            step(
                "a single replica stays damaged",
                self.give_up_lost_records(),
            )
            .await?;
            // The only member of the ISR was wiped before it had committed a record.
            let partitions = cluster.partitions().into_iter().map(|(id, _)| id);
            let partitions: Vec<_> = partitions.filter(|id| cluster.is_offline(*id)).collect();
            if partitions.is_empty() {
                return Ok(());
            }
            let kind = ElectionKind::Unclean;
            let election = Command::ElectLeaders { kind, partitions };
            cluster.propose(election).await;
        }
    }

    async fn finish_transactions(self: &Arc<Self>) -> Result<(), String> {
        let mut partitions = self.data_partitions();
        partitions.retain(|(_, topic)| self.plan().has_unclean_elections(&topic.name));
        let mut writers = JoinSet::new();
        for number in 0..self.plan().transactional_writers {
            writers.spawn(Writer::transactional(self, number).finish(partitions.clone()));
        }
        step("no transaction commits", writers.join_all()).await?;
        Ok(())
    }

    /// Waits until the logs are at rest, and compares all replicas with the reference.
    async fn check_logs(&self) -> Result<(), String> {
        let problem = || (self.cluster.convergence_problem()).or_else(|| self.open_transaction());
        wait_until_resolved(STEP_TIMEOUT, problem).await?;
        self.observe();
        self.check_views()?;
        step("records cannot be read", self.read_everything()).await
    }

    fn open_transaction(&self) -> Option<String> {
        let nodes = self.cluster.serving_nodes();
        let mut replicas = nodes.iter().flat_map(|node| node.partitions.all());
        replicas.find_map(|replica| {
            let (topic, offsets) = (replica.topic(), replica.offsets());
            let is_open = offsets.last_stable < offsets.high_watermark;
            is_open.then(|| format!("a transaction in {topic} never ends: {offsets:?}"))
        })
    }

    /// Asks for backups until one is complete.
    async fn back_up(&self) {
        while !self.request_backup().await {
            self.pause(200).await;
        }
    }

    /// Asks each node for a backup, until one is complete. Returns whether one is.
    async fn request_backup(&self) -> bool {
        for node in self.cluster.serving_nodes() {
            let storage = node.object_storage.as_ref().expect("it has a store");
            let result = node
                .listener_closed
                .run_until_cancelled(storage.backups.now(None));
            if let Some(Ok(new)) = result.await {
                self.access.bucket.note_request(new.backup.header.id);
                if new.backup.behind.is_empty() {
                    return true;
                }
            }
        }
        false
    }

    /// Waits until the bucket has only what the newest image needs. There must be no writes.
    async fn wait_for_deletion(&self) -> Result<(), String> {
        let (bucket, deadline) = (&self.access.bucket, Instant::now() + STEP_TIMEOUT);
        bucket.store.settle();
        loop {
            let image = self.cluster.newest_image().ok_or("no node serves")?;
            let Some(key) = bucket.find_orphan(&image).await? else {
                self.count("buckets without orphans");
                return Ok(());
            };
            if Instant::now() > deadline {
                return Err(format!("nothing needs {key}, but it is never deleted"));
            }
            sleep(4 * CHECK_INTERVAL).await;
        }
    }

    /// Ends all nodes for good, with their disks.
    fn destroy(&self) {
        note!(self.cluster.env.trace, "all disks are destroyed");
        self.observe();
        for machine in &self.cluster.machines {
            machine.destroy();
        }
    }

    fn plan(&self) -> &StorePlan {
        &self.access.plan
    }

    /// Whether compaction must stay below the remote end, because uploads go on (rule 15).
    fn limits_compaction(&self) -> bool {
        let has_successor = self.has_successor.load(Ordering::Relaxed);
        self.plan().is_backup_enabled && !self.access.is_read_only() && !has_successor
    }

    fn observe(&self) {
        let result = self.history.lock().observe(&self.cluster, self.plan());
        if let Err(violation) = result {
            self.cluster.checker.report_violation(violation);
        }
    }

    /// Checks something against the present state of a partition, unless its topic is deleted.
    fn check_partition(
        &self,
        id: TopicPartition,
        check: impl FnOnce(&PartitionHistory) -> Result<(), String>,
    ) {
        self.observe();
        if let Some(partition) = self.history.lock().partitions.get(&id)
            && self.exists(id)
            && let Err(problem) = check(partition)
        {
            let violation = format!("{}: {problem}", partition.name);
            self.cluster.checker.report_violation(violation);
        }
    }

    fn exists(&self, id: TopicPartition) -> bool {
        let partitions = self.cluster.partitions();
        partitions.iter().any(|(other, _)| *other == id)
    }

    /// The partitions that are not internal.
    fn data_partitions(&self) -> Vec<(TopicPartition, TopicPlan)> {
        let mut partitions = self.cluster.partitions();
        partitions
            .retain(|(_, topic)| ![OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&&*topic.name));
        partitions
    }

    fn random_partition(&self) -> Option<(TopicPartition, TopicPlan)> {
        self.cluster.choose(self.data_partitions())
    }

    /// Counts an event for the summary of the run.
    fn count(&self, event: &'static str) {
        self.cluster.env.trace.count(event, 1);
    }

    /// Sleeps for a random time of up to `max_ms`.
    async fn pause(&self, max_ms: u64) {
        sleep(Duration::from_millis(1 + self.cluster.rng.below(max_ms))).await;
    }
}
