//! What a seed decides about a run with object storage. Objects have a few batches, and backups live
//! for a few seconds, so that a short run has many of both.

use std::time::Duration;

use chronik_remote::RemoteOptions;
use chronik_remote::store::StoreOptions;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::faults::StoreFault;
use crate::scenario::{CleanupPolicy, Fault, Scenario, TopicPlan, one_of};

/// Has `remote.storage.enable=true`, at least when it is created.
pub(super) const TIERED_TOPIC: &str = "tiered";
pub(super) const PLAIN_TOPIC: &str = "plain";
const COMPACTED_TOPIC: &str = "table";
const SEGMENT_MS: u32 = 400;

/// The faults of nodes and links in a restored cluster. It can't lose a disk, because at first the
/// leader is the only replica in sync.
const FAULTS_OF_RESTORE: [Fault; 7] = [
    Fault::Kill,
    Fault::PowerLoss,
    Fault::PowerLossOfAll,
    Fault::TornWrite,
    Fault::Stop,
    Fault::Cut,
    Fault::Isolate,
];

/// The total retention of a topic that is not compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retention {
    Forever,
    Bytes(u64),
    Ms(i64),
}

/// Which objects the store may lose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Losses {
    None,
    OfUntieredTopics,
    /// The tiered topic keeps its records on the disks too, until the faults have ended.
    OfAllTopics,
}

/// What becomes of the cluster whose backup is restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// It is destroyed while there are faults.
    DestroyedAmidFaults,
    /// It recovers, deletes all orphans, and is destroyed under load.
    DestroyedLater,
    /// It recovers, deletes all orphans, and runs on beside the restored cluster.
    RunsOn,
}

#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub(super) struct RestorePlan {
    pub(super) ending: Ending,
    /// Whether any kept backup is restored, and not the latest.
    pub(super) is_named: bool,
    pub(super) is_read_only: bool,
    /// Whether objects of the backup are lost when the restore begins, and put back later.
    pub(super) is_damaged: bool,
    /// How long the restored cluster has faults from its start on.
    pub(super) fault_period_ms: u64,
    /// Whether the run waits until the restored cluster has deleted what it does not need.
    pub(super) waits_for_deletion: bool,
}

/// The store of a run, and its topics.
#[derive(Debug, Clone)]
pub(crate) struct StorePlan {
    /// `chronik.backup.enable`.
    pub(super) is_backup_enabled: bool,
    pub(super) backup_interval_ms: u64,
    pub(super) backup_retention_ms: u64,
    /// The retention of backups on every second node, and in the restored cluster.
    pub(super) short_retention_ms: Option<u64>,
    object_bytes: usize,
    block_bytes: usize,
    small_object_bytes: usize,
    manifest_entries: usize,
    pack_min_uploads: usize,
    commit_interval_ms: u64,
    read_memory_bytes: usize,
    local_retention: (&'static str, u64),
    /// `follower.fetch.last.tiered.offset.enable`.
    starts_at_remote_end: bool,
    pub(super) retention: Retention,
    /// The topics with few replicas and unclean elections. They may lose what is not uploaded.
    unclean_topics: Vec<&'static str>,
    /// The longest time of a request to a healthy store.
    pub(super) max_delay_ms: u64,
    pub(super) faults: Vec<StoreFault>,
    pub(super) losses: Losses,
    pub(super) transactional_writers: u64,
    pub(super) restore: RestorePlan,
    /// Whether the load is that of `recreations`.
    pub(crate) has_recreations: bool,
}

impl StorePlan {
    pub(crate) fn expires_by_age(&self) -> bool {
        matches!(self.retention, Retention::Ms(_))
    }

    fn draw(rng: &mut SmallRng) -> Self {
        let retentions = [
            Retention::Forever,
            Retention::Forever,
            Retention::Bytes(2_500),
            Retention::Ms(1_500),
        ];
        let local_retentions = [
            ("local.retention.ms", 100),
            ("local.retention.ms", 1_000),
            ("local.retention.bytes", 1),
            ("local.retention.bytes", 1_000),
        ];
        let mut unclean_topics = vec![TIERED_TOPIC, PLAIN_TOPIC, COMPACTED_TOPIC];
        let has_unclean_elections = rng.random_ratio(1, 4);
        unclean_topics.retain(|_| has_unclean_elections && rng.random_bool(0.7));
        let is_backup_enabled = rng.random_ratio(11, 12);
        let mut faults = StoreFault::COMMON.to_vec();
        faults.retain(|_| rng.random_bool(0.5));
        if !unclean_topics.is_empty() {
            faults.extend([StoreFault::UncleanElection; 2]);
        }
        if !unclean_topics.contains(&TIERED_TOPIC) && rng.random_ratio(1, 6) {
            faults.extend([StoreFault::SwitchTiering; 2]);
        }
        Self {
            is_backup_enabled,
            backup_interval_ms: one_of(rng, [400, 700, 1_200]),
            backup_retention_ms: one_of(rng, [500, 500, 1_500]),
            short_retention_ms: None,
            object_bytes: one_of(rng, [400, 1_000, 4_000]),
            block_bytes: one_of(rng, [100, 400]),
            small_object_bytes: one_of(rng, [0, 300, 1_000]),
            manifest_entries: one_of(rng, [4, 8, 512]),
            commit_interval_ms: one_of(rng, [20, 20, 100, 100, 300, 600]),
            read_memory_bytes: one_of(rng, [64 << 10, 1 << 20]),
            local_retention: one_of(rng, local_retentions),
            starts_at_remote_end: rng.random_bool(0.5),
            retention: one_of(rng, retentions),
            unclean_topics,
            max_delay_ms: one_of(rng, [2, 10, 40]),
            faults,
            losses: Losses::None,
            pack_min_uploads: usize::MAX,
            transactional_writers: one_of(rng, [1, 2]),
            restore: RestorePlan::draw(rng),
            has_recreations: false,
        }
    }

    /// Lets small uploads share packs.
    fn add_packs(&mut self, rng: &mut SmallRng) {
        self.pack_min_uploads = one_of(rng, [1, 1, 2]);
        self.small_object_bytes = one_of(rng, [300, 1_000, 4_000]);
    }

    /// Lets the store lose objects. No other fault may then take their records from the disks.
    fn add_losses(&mut self, rng: &mut SmallRng) {
        self.unclean_topics.clear();
        let excluded = [StoreFault::UncleanElection, StoreFault::SwitchTiering];
        self.faults.retain(|fault| !excluded.contains(fault));
        self.faults.extend([StoreFault::LoseObject; 4]);
        self.losses = one_of(rng, [Losses::OfUntieredTopics, Losses::OfAllTopics]);
        if self.losses == Losses::OfAllTopics {
            self.local_retention = ("local.retention.bytes", 1 << 30);
            (self.retention, self.starts_at_remote_end) = (Retention::Forever, false);
        }
        if self.restore.ending == Ending::DestroyedAmidFaults {
            self.restore.ending = Ending::DestroyedLater;
        }
        self.restore.is_damaged = self.restore.ending != Ending::RunsOn && rng.random_bool(0.5);
    }

    /// Lets one node lose the ends of its logs. The topics that may lose records get one replica, and lose
    /// them only in this way.
    fn add_lost_ends(&mut self, rng: &mut SmallRng) {
        self.unclean_topics = vec![TIERED_TOPIC, PLAIN_TOPIC, COMPACTED_TOPIC];
        self.unclean_topics.retain(|_| rng.random_bool(0.7));
        let excluded = [StoreFault::UncleanElection, StoreFault::SwitchTiering];
        self.faults.retain(|fault| !excluded.contains(fault));
        let count = 1 + self.faults.len() / 2;
        self.faults.extend(vec![StoreFault::LoseEnds; count]);
    }

    pub(super) fn loses_ends(&self) -> bool {
        self.faults.contains(&StoreFault::LoseEnds)
    }

    /// Adds backups that must outlive the others, and nodes that would let them expire early.
    fn add_pins(&mut self) {
        self.faults.extend([StoreFault::RequestBackup; 3]);
        self.faults.push(StoreFault::RecreateTopic);
        (self.backup_retention_ms, self.short_retention_ms) = (4_000, Some(500));
    }

    pub(crate) fn has_unclean_elections(&self, topic: &str) -> bool {
        self.unclean_topics.contains(&topic)
    }

    /// Whether administrators turn the tiering of this topic off and on.
    pub(super) fn is_switched(&self, topic: &str) -> bool {
        topic == TIERED_TOPIC && self.faults.contains(&StoreFault::SwitchTiering)
    }

    pub(super) fn is_uploaded(&self, topic: &str) -> bool {
        self.is_backup_enabled || topic == TIERED_TOPIC
    }

    /// The settings that make a topic tiered.
    pub(super) fn tiering_configs(&self) -> Vec<(&'static str, String)> {
        let (name, value) = self.local_retention;
        vec![
            ("remote.storage.enable", "true".to_owned()),
            (name, value.to_string()),
        ]
    }

    /// The settings of a topic beside those of its [`TopicPlan`].
    pub(crate) fn topic_configs(&self, topic: &TopicPlan) -> Vec<(&'static str, String)> {
        let mut configs = Vec::new();
        if topic.name == TIERED_TOPIC {
            configs.extend(self.tiering_configs());
        }
        if self.has_unclean_elections(&topic.name) {
            configs.push(("min.insync.replicas", "1".to_owned()));
            configs.push(("unclean.leader.election.enable", "true".to_owned()));
        }
        match self.retention {
            _ if topic.cleanup != CleanupPolicy::Retention => {}
            Retention::Forever => {}
            Retention::Bytes(bytes) => configs.push(("retention.bytes", bytes.to_string())),
            Retention::Ms(ms) => {
                configs.push(("retention.bytes", "-1".to_owned()));
                configs.push(("retention.ms", ms.to_string()));
            }
        }
        configs
    }

    /// The settings of the nodes.
    pub(super) fn settings(&self) -> Vec<(&'static str, String)> {
        let numbers = [
            ("chronik.backup.interval.ms", self.backup_interval_ms),
            ("chronik.backup.retention.ms", self.backup_retention_ms),
            ("chronik.backup.deletion.interval.ms", 500),
            ("offsets.topic.num.partitions", 1),
            ("transaction.state.log.num.partitions", 1),
        ];
        let switches = [
            ("remote.log.storage.system.enable", true),
            ("chronik.backup.enable", self.is_backup_enabled),
            (
                "follower.fetch.last.tiered.offset.enable",
                self.starts_at_remote_end,
            ),
        ];
        // The simulation replaces the store that the URL names.
        let mut settings = vec![("chronik.remote.url", "file:///simulated".to_owned())];
        settings.extend(numbers.map(|(name, value)| (name, value.to_string())));
        settings.extend(switches.map(|(name, value)| (name, value.to_string())));
        if self.has_recreations {
            settings.push(("group.initial.rebalance.delay.ms", "0".to_owned()));
        }
        settings
    }

    pub(super) fn store_options() -> StoreOptions {
        StoreOptions {
            timeout: Duration::from_millis(700),
            page_size: 40,
            ..StoreOptions::default()
        }
    }

    /// Shrinks the sizes and times that have no setting.
    pub(super) fn shrink(&self, options: &mut RemoteOptions) {
        let upload = &mut options.upload;
        upload.object_bytes = self.object_bytes;
        upload.block_bytes = self.block_bytes;
        upload.small_object_bytes = self.small_object_bytes;
        upload.manifest_entries = self.manifest_entries;
        upload.pack_min_uploads = self.pack_min_uploads;
        upload.pack_bytes = 4_000;
        upload.pack_linger = Duration::from_millis(30);
        upload.max_objects = 4;
        upload.check_interval = Duration::from_millis(250);
        upload.commit_interval = Duration::from_millis(self.commit_interval_ms);
        upload.backoff.min = Duration::from_millis(50);
        upload.backoff.max = Duration::from_millis(500);
        upload.rewrite_interval = Duration::from_secs(3);
        let read = &mut options.read;
        read.memory_bytes = self.read_memory_bytes;
        read.read_ahead_bytes = 2_000;
        read.download_bytes = 1_000;
        read.max_downloads = 4;
        let backup = &mut options.backup;
        backup.timeout = Duration::from_millis(1_500);
        backup.offline_timeout = Duration::from_millis(500);
        backup.check_slices = 3;
        if self.block_bytes == 100 {
            // Otherwise each check reads all objects.
            backup.check_bytes = 12_000;
        }
        backup.poll_interval = Duration::from_millis(100);
    }
}

impl RestorePlan {
    fn draw(rng: &mut SmallRng) -> Self {
        use Ending::{DestroyedAmidFaults, DestroyedLater, RunsOn};
        let endings = [
            DestroyedAmidFaults,
            DestroyedAmidFaults,
            DestroyedAmidFaults,
            DestroyedAmidFaults,
            DestroyedAmidFaults,
            DestroyedLater,
            DestroyedLater,
            RunsOn,
        ];
        let ending = one_of(rng, endings);
        // A source that runs on may delete any backup that is not restored yet, or only for reading.
        let stays = ending != RunsOn;
        Self {
            ending,
            is_named: stays && rng.random_ratio(1, 3),
            is_read_only: stays && rng.random_ratio(1, 10),
            is_damaged: false,
            fault_period_ms: one_of(rng, [0, 0, 700, 2_000]),
            waits_for_deletion: rng.random_ratio(1, 5),
        }
    }
}

impl Scenario {
    /// The scenario of a seed with object storage.
    pub(crate) fn with_store(seed: u64) -> Self {
        let rng = &mut SmallRng::seed_from_u64(seed ^ 0x0b1e_c757);
        let mut plan = StorePlan::draw(rng);
        // These have random numbers of their own, so that they leave the rest of a scenario as it is.
        let more = &mut SmallRng::seed_from_u64(seed ^ 0x1055_e500);
        if [0, 3, 4].contains(&(seed % 5)) {
            plan.add_packs(more);
        }
        if seed.is_multiple_of(4) {
            plan.add_losses(more);
        } else if [5, 6].contains(&(seed % 9)) {
            plan.add_lost_ends(more);
        }
        if seed % 7 == 2 {
            plan.add_pins();
        }
        let moves_clocks = seed % 7 == 1;
        if moves_clocks {
            plan.faults.extend([StoreFault::MoveClock; 2]);
            plan.faults.push(StoreFault::RecreateTopic);
            plan.backup_retention_ms = 2_500;
        }
        let mut scenario = Self {
            nodes: one_of(rng, [3, 3, 3, 4]),
            voters: 3,
            min_insync: 2,
            lag_max_ms: 1_000,
            topics: topics(&plan, rng),
            producers: 0,
            consumers: 0,
            small_raft_limits: rng.random_bool(0.3),
            max_flush_us: one_of(rng, [500, 5_000, 15_000]),
            fault_period_ms: if rng.random_ratio(1, 8) {
                rng.random_range(4_000..8_000)
            } else {
                rng.random_range(1_800..3_500)
            },
            max_fault_interval_ms: one_of(rng, [600, 1_200, 2_400]),
            max_outage_ms: one_of(rng, [300, 1_500, 3_000]),
            delete_retention_ms: Some(one_of(rng, [0, 500])),
            ..Self::from_seed_v1(seed)
        };
        if !plan.unclean_topics.is_empty() {
            // The followers must leave the ISR first, and then the leader must be fenced.
            scenario.fault_period_ms += 2_000;
        }
        scenario.latency.max_late_ms /= 5;
        scenario.latency.jitter_us = one_of(rng, [100, 1_000, 5_000]);
        // Clock jumps leave the checker without the times of backups, so few runs have them.
        let keeps_clock_jumps = rng.random_ratio(1, 4);
        scenario.faults.retain(|fault| match fault {
            Fault::ClockJump => keeps_clock_jumps,
            // `StoreFault` has its own, which spares the internal topics.
            Fault::RecreateTopic => false,
            _ => true,
        });
        scenario
            .faults
            .extend(moves_clocks.then_some(Fault::ClockJump));
        let more = [Fault::Kill, Fault::Wipe, Fault::Reassign];
        scenario.faults.push(one_of(rng, more));
        if plan.loses_ends() {
            // Each record must keep a copy on another node, or have none.
            let excluded = [Fault::Wipe, Fault::Reassign, Fault::Drain, Fault::MinInsync];
            scenario.faults.retain(|fault| !excluded.contains(fault));
            scenario.faults.push(Fault::Kill);
        } else if rng.random_ratio(1, 4) {
            scenario.add_data_dirs(seed);
        }
        scenario.store = Some(plan);
        scenario.draw_wrong_clock(seed);
        scenario
    }

    /// The scenario of a seed in which a topic is created again and restored under its consumers.
    pub(crate) fn with_recreations(seed: u64) -> Self {
        let rng = &mut SmallRng::seed_from_u64(seed ^ 0x2ec2_ea7e);
        let plan = StorePlan {
            is_backup_enabled: true,
            backup_retention_ms: 60_000,
            retention: Retention::Forever,
            unclean_topics: Vec::new(),
            faults: Vec::new(),
            has_recreations: true,
            ..StorePlan::draw(rng)
        };
        let mut faults = FAULTS_OF_RESTORE.to_vec();
        faults.retain(|_| rng.random_bool(0.4));
        faults.push(Fault::PreferredLeaders);
        Self {
            nodes: 3,
            voters: 3,
            min_insync: 2,
            lag_max_ms: 1_000,
            topics: vec![TopicPlan {
                name: PLAIN_TOPIC.to_owned(),
                partitions: 1,
                replicas: 3,
                cleanup: CleanupPolicy::Never,
                segment_ms: None,
            }],
            // The run has clients and a check of its own.
            producers: 0,
            consumers: 0,
            faults,
            fault_period_ms: rng.random_range(4_000..9_000),
            max_fault_interval_ms: 2_500,
            max_outage_ms: one_of(rng, [300, 1_500]),
            store: Some(plan),
            ..Self::from_seed_v1(seed)
        }
    }

    /// The scenario of the cluster that is restored from this one's backup.
    pub(super) fn restored(&self, plan: &StorePlan) -> Self {
        let mut store = plan.clone();
        store.faults.retain(|fault| fault.is_of_store());
        Self {
            nodes: 3,
            faults: FAULTS_OF_RESTORE.to_vec(),
            max_fault_interval_ms: 1_200,
            max_outage_ms: 800,
            store: Some(store),
            ..self.clone()
        }
    }
}

fn topics(plan: &StorePlan, rng: &mut SmallRng) -> Vec<TopicPlan> {
    let deleted = match plan.retention {
        Retention::Forever => CleanupPolicy::Never,
        Retention::Bytes(_) | Retention::Ms(_) => CleanupPolicy::Retention,
    };
    let kinds = [
        (TIERED_TOPIC, deleted, one_of(rng, [1, 1, 2])),
        (PLAIN_TOPIC, deleted, one_of(rng, [0, 1])),
        (
            COMPACTED_TOPIC,
            CleanupPolicy::Compaction,
            one_of(rng, [0, 1, 1]),
        ),
    ];
    let topic = |(name, cleanup, partitions): (&str, _, _)| TopicPlan {
        name: name.to_owned(),
        partitions,
        replicas: if plan.has_unclean_elections(name) && plan.loses_ends() {
            1
        } else if plan.has_unclean_elections(name) {
            one_of(rng, [1, 2, 2, 3])
        } else {
            one_of(rng, [2, 3, 3])
        },
        cleanup,
        segment_ms: Some(SEGMENT_MS),
    };
    let topics = kinds.into_iter().filter(|(.., partitions)| *partitions > 0);
    topics.map(topic).collect()
}
