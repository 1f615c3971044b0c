//! What a seed decides before a run begins: the nodes, the topics, the speed of disks and network,
//! and the faults that can happen.
//!
//! The scenario of a recorded seed must never change, because the seed would then no longer reproduce
//! the run that found a bug. So new options are drawn after all others, from random numbers of
//! their own, and each earlier version of the scenario stays available.

use chronik_core::metadata::MinInsync;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::coordinators::plan::CoordinatorPlan;
use super::damage::DamagePlan;
use super::disk_faults::DiskFaultPlan;
use super::fault_sequences::FaultSequence;
use super::mirroring::MirrorPlan;
use super::network::Latency;
use super::object_storage::StorePlan;
use super::sick_nodes::HealthPlan;

/// A fault, or an operation of an administrator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Kill,
    PowerLoss,
    PowerLossOfAll,
    /// A machine loses power in the middle of a write.
    TornWrite,
    Stop,
    /// A machine gets an empty disk.
    Wipe,
    Cut,
    OneWayCut,
    Isolate,
    /// Replication fails between one node and all others.
    BlockedPort,
    LateMessages,
    SlowDisk,
    /// All operations of a disk are slow or hang, or those of all disks.
    StalledDisk,
    FullDisk,
    /// A replica moves to another data directory of its node.
    MoveReplica,
    /// A further data directory fails, hangs, is full, or is missing after a restart.
    FurtherDir,
    /// A further data directory is replaced by an empty one.
    ReplaceDir,
    /// A file that was synced is damaged.
    Damage,
    ClockJump,
    Reassign,
    CancelReassignments,
    Drain,
    Maintenance,
    Voters,
    PreferredLeaders,
    RecreateTopic,
    MinInsync,
    DeleteRecords,
    KillCoordinator,
    /// Another replica of a coordinator's partition is elected.
    MoveCoordinator,
    /// A coordinator is cut off from the other nodes, but not from its clients.
    IsolateCoordinator,
}

impl Fault {
    /// The faults of version 1. More of them would change the scenarios of recorded seeds.
    const V1: [Self; 19] = [
        Self::Kill,
        Self::PowerLoss,
        Self::PowerLossOfAll,
        Self::TornWrite,
        Self::Stop,
        Self::Wipe,
        Self::Cut,
        Self::OneWayCut,
        Self::Isolate,
        Self::LateMessages,
        Self::SlowDisk,
        Self::FullDisk,
        Self::ClockJump,
        Self::Reassign,
        Self::CancelReassignments,
        Self::Drain,
        Self::Voters,
        Self::PreferredLeaders,
        Self::RecreateTopic,
    ];
}

/// What happens to the old records of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CleanupPolicy {
    Never,
    Retention,
    Compaction,
}

/// The settings of a topic.
#[derive(Debug, Clone)]
pub(super) struct TopicPlan {
    pub(super) name: String,
    pub(super) partitions: usize,
    pub(super) replicas: usize,
    pub(super) cleanup: CleanupPolicy,
    /// `segment.ms`, or `None` for one segment only. The smallest allowed `segment.bytes` is too
    /// large for a run.
    pub(super) segment_ms: Option<u32>,
}

#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the features are independent"
)]
pub(super) struct Scenario {
    pub(super) nodes: i32,
    pub(super) voters: i32,
    pub(super) min_insync: usize,
    /// `replica.lag.time.max.ms`.
    pub(super) lag_max_ms: u64,
    /// `num.replica.fetchers`.
    pub(super) live_lanes: u8,
    pub(super) topics: Vec<TopicPlan>,
    pub(super) producers: u64,
    /// The number of different record keys.
    pub(super) keys: u64,
    pub(super) consumers: u64,
    /// Maximum number of unacknowledged batches that a producer has for a partition.
    pub(super) max_in_flight: usize,
    /// The share of lost responses to producers.
    pub(super) lost_response_percent: u64,
    /// Whether the Raft log has small messages and many snapshots.
    pub(super) small_raft_limits: bool,
    pub(super) latency: Latency,
    /// Maximum duration of a write and flush of the journal.
    pub(super) max_flush_us: u64,
    /// Maximum duration of other file operations.
    pub(super) max_file_io_us: u64,
    /// How long there are faults.
    pub(super) fault_period_ms: u64,
    /// Maximum time between two faults.
    pub(super) max_fault_interval_ms: u64,
    /// Maximum time for which a random fault keeps a node down or cut off.
    pub(super) max_outage_ms: u64,
    pub(super) faults: Vec<Fault>,
    pub(super) fault_sequence: Option<FaultSequence>,
    pub(super) disk_faults: DiskFaultPlan,
    pub(super) health: HealthPlan,
    /// How many data directories each node has beside the one with the metadata.
    pub(super) further_dirs: usize,
    /// If set, transactions and groups are the load, instead of `producers` and `consumers`.
    pub(super) coordinators: Option<CoordinatorPlan>,
    /// Whether the writers of `absences` are the load instead.
    pub(super) has_key_writers: bool,
    /// If set, the nodes have object storage, and the load is that of `object_storage`.
    pub(super) store: Option<StorePlan>,
    /// If set, there are two clusters, and the load is that of `mirroring`.
    pub(super) mirrors: Option<MirrorPlan>,
    /// Which nodes [`Fault::Damage`] hits.
    pub(super) damage: Option<DamagePlan>,
    /// `delete.retention.ms` of all topics. With the default, a run purges nothing.
    pub(super) delete_retention_ms: Option<u64>,
    /// Whether one node's clock is set far off. Records then expire by their age only.
    pub(super) has_wrong_clock: bool,
    /// Whether the controller rebuilds the replicas of nodes that are away.
    pub(super) has_rebuilds: bool,
}

impl Scenario {
    /// The scenario of a seed, in the current version.
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut scenario = Self::from_seed_v3(seed);
        scenario.draw_disk_faults(seed);
        scenario.draw_replication_options(seed);
        scenario.draw_data_dirs(seed);
        scenario.draw_wrong_clock(seed);
        scenario.draw_sick_nodes(seed);
        scenario
    }

    /// Version 3 has disks that always answer.
    pub(super) fn from_seed_v3(seed: u64) -> Self {
        let mut scenario = Self::from_seed_v2(seed);
        scenario.draw_v3_options(seed);
        scenario
    }

    /// Version 2 has fault sequences.
    pub(super) fn from_seed_v2(seed: u64) -> Self {
        let mut scenario = Self::from_seed_v1(seed);
        scenario.draw_fault_sequence(seed);
        scenario
    }

    /// Version 1 has independent faults only.
    pub(super) fn from_seed_v1(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x5ce7_a210);
        let nodes = *[3, 3, 3, 4, 5].choose(&mut rng).expect("not empty");
        let voters = if nodes == 5 && rng.random_bool(0.5) {
            5
        } else {
            3
        };
        let min_insync = *[1, 2, 2, 2].choose(&mut rng).expect("not empty");
        let topics = (0..rng.random_range(1..=2))
            .map(|number| topic(number, nodes, &mut rng))
            .collect();
        let mut faults: Vec<_> = Fault::V1
            .into_iter()
            .filter(|_| rng.random_bool(0.4))
            .collect();
        if faults.is_empty() {
            faults.push(Fault::Kill);
        }
        if min_insync < 2 {
            // The disk may have the only copy of an acknowledged record.
            faults.retain(|fault| *fault != Fault::Wipe);
        }
        Self {
            nodes,
            voters,
            min_insync,
            lag_max_ms: *[1_000, 3_000, 10_000].choose(&mut rng).expect("not empty"),
            live_lanes: 1,
            topics,
            producers: rng.random_range(1..=3),
            keys: 4,
            consumers: rng.random_range(1..=2),
            max_in_flight: 1,
            lost_response_percent: 0,
            small_raft_limits: false,
            latency: Latency {
                min_us: rng.random_range(20..1_000),
                jitter_us: *[100, 1_000, 10_000].choose(&mut rng).expect("not empty"),
                late_one_in: *[0, 300, 2_000].choose(&mut rng).expect("not empty"),
                max_late_ms: rng.random_range(10..2_000),
            },
            max_flush_us: *[500, 5_000, 30_000].choose(&mut rng).expect("not empty"),
            max_file_io_us: *[100, 2_000, 20_000].choose(&mut rng).expect("not empty"),
            fault_period_ms: rng.random_range(2_000..12_000),
            max_fault_interval_ms: *[300, 1_000, 2_500].choose(&mut rng).expect("not empty"),
            max_outage_ms: 4_000,
            faults,
            fault_sequence: None,
            disk_faults: DiskFaultPlan::default(),
            health: HealthPlan::default(),
            further_dirs: 0,
            coordinators: None,
            has_key_writers: false,
            store: None,
            mirrors: None,
            damage: None,
            delete_retention_ms: None,
            has_wrong_clock: false,
            has_rebuilds: false,
        }
    }

    /// Gives a third of the runs a fault sequence. Half of these have no other faults.
    fn draw_fault_sequence(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x570_12e5);
        if !rng.random_ratio(1, 3) {
            return;
        }
        let sequence = *FaultSequence::OF_REPLICATION
            .choose(&mut rng)
            .expect("not empty");
        self.fault_sequence = Some(sequence);
        self.min_insync = 2;
        self.fault_period_ms = rng.random_range(6_000..20_000);
        if rng.random_bool(0.5) {
            self.faults.clear();
        }
        for topic in &mut self.topics {
            topic.replicas = 3;
        }
        sequence.prepare(self, &mut rng);
    }

    /// Version 3 has producers with several batches in flight and lost responses, runs in which
    /// partitions move all the time, and changes of settings.
    fn draw_v3_options(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x1f11_6147);
        self.max_in_flight = *[1, 5, 5, 5].choose(&mut rng).expect("not empty");
        self.lost_response_percent = *[0, 0, 5, 25].choose(&mut rng).expect("not empty");
        self.small_raft_limits = rng.random_bool(0.5);
        if self.fault_sequence.is_none() && rng.random_ratio(1, 4) {
            self.nodes = 5;
            self.max_fault_interval_ms = 300;
            let moves = [
                Fault::Reassign,
                Fault::Reassign,
                Fault::Drain,
                Fault::Drain,
                Fault::PreferredLeaders,
            ];
            self.faults.truncate(2);
            self.faults.extend(moves);
        }
        if !self.faults.is_empty() {
            let more = [Fault::MinInsync, Fault::DeleteRecords];
            self.faults
                .extend(more.into_iter().filter(|_| rng.random_bool(0.3)));
        }
    }

    /// Gives some of the runs without a fault sequence one in which leaders lose records that they
    /// have sent. Half of all runs have several live lanes.
    pub(super) fn draw_replication_options(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0xea21_75e2);
        if self.fault_sequence.is_none() && rng.random_ratio(1, 5) {
            let sequence = FaultSequence::LeaderLosesSentRecords;
            self.fault_sequence = Some(sequence);
            if rng.random_bool(0.5) {
                self.faults.clear();
            }
            for topic in &mut self.topics {
                topic.replicas = 3;
            }
            sequence.prepare(self, &mut rng);
        }
        self.live_lanes = one_of(&mut rng, [1, 1, 2, 4]);
    }

    /// `min.insync.replicas`, unless the default gives all topics of the run its value.
    pub(super) fn min_insync_setting(&self) -> Option<(&'static str, String)> {
        let planned = self.topics.iter().map(|topic| topic.replicas);
        let mut replicas = planned.chain([self.nodes as usize]);
        let is_default = replicas.all(|it| MinInsync::Default.value(it) == self.min_insync);
        (!is_default).then(|| ("min.insync.replicas", self.min_insync.to_string()))
    }

    /// The smallest `min.insync.replicas` that an administrator can set. It is 2 if a disk can be
    /// lost or damaged, because the disk could have the only copy of an acknowledged record.
    pub(super) fn lowest_min_insync(&self) -> u64 {
        let has_wipes = self.faults.contains(&Fault::Wipe)
            || self.fault_sequence == Some(FaultSequence::EligibleReplicaWiped);
        if has_wipes || self.damage.is_some() {
            2
        } else {
            1
        }
    }
}

pub(super) fn one_of<T: Copy, const N: usize>(rng: &mut SmallRng, choices: [T; N]) -> T {
    choices[rng.random_range(0..N)]
}

fn topic(number: usize, nodes: i32, rng: &mut SmallRng) -> TopicPlan {
    let cleanup = *[
        CleanupPolicy::Never,
        CleanupPolicy::Never,
        CleanupPolicy::Retention,
        CleanupPolicy::Compaction,
    ]
    .choose(rng)
    .expect("not empty");
    TopicPlan {
        name: format!("topic-{number}"),
        partitions: rng.random_range(1..=2),
        replicas: if rng.random_bool(0.8) {
            3
        } else {
            rng.random_range(2..=(nodes as usize).min(4))
        },
        cleanup,
        segment_ms: if cleanup == CleanupPolicy::Never && rng.random_bool(0.5) {
            None
        } else {
            Some(400)
        },
    }
}
