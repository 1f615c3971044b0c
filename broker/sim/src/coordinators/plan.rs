//! What a seed decides about a run with coordinators. The runs are short, with few partitions,
//! short timeouts and dense faults, so that many seeds are cheap.

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::client::CoordinatorType;
use super::share::ShareGroupPlan;
use crate::fault_sequences::FaultSequence;
use crate::scenario::{CleanupPolicy, Fault, Scenario, TopicPlan, one_of};

/// The topic that transactions write to, and that the group subscribes to.
pub(super) const TOPIC: &str = "orders";
/// A topic that is deleted and created again while transactions write to it.
pub(crate) const SCRATCH_TOPIC: &str = "scratch";
/// The group that has members.
pub(super) const GROUP: &str = "group";
/// The session timeout of all members, and their rebalance timeout.
pub(super) const SESSION_TIMEOUT_MS: u64 = 1_000;
pub(super) const HEARTBEAT_INTERVAL_MS: u64 = 150;
const SEGMENT_MS: u32 = 700;

/// Each run has at least one of these.
const COORDINATOR_FAULTS: [Fault; 3] = [
    Fault::KillCoordinator,
    Fault::MoveCoordinator,
    Fault::IsolateCoordinator,
];

const SEQUENCES: [FaultSequence; 6] = [
    FaultSequence::PrepareNotCommitted,
    FaultSequence::MarkerNotCommitted,
    FaultSequence::OfflineInTransaction,
    FaultSequence::CoordinatorLosesIsr,
    FaultSequence::SlowVerification,
    FaultSequence::DeposedLeaderReturns,
];

/// The coordinators of a run, and their clients.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CoordinatorPlan {
    /// The number of partitions of each internal topic.
    internal_partitions: u32,
    /// `segment.ms` of the internal topics. Without it they are not compacted during a run.
    pub(super) internal_segment_ms: Option<u32>,
    /// `group.consumer.assignment.interval.ms`.
    assignment_interval_ms: u32,
    pub(super) transactional_ids: u64,
    /// Whether a second producer uses the first transactional id. Each makes the other a zombie.
    pub(super) has_rival: bool,
    /// The share of producers that use version 2 of the transaction protocol.
    pub(super) tv2_percent: u64,
    /// The share of transactions that are aborted while a batch is on its way.
    pub(super) early_abort_percent: u64,
    pub(super) members: u64,
    /// The share of members that use the classic protocol.
    pub(super) classic_percent: u64,
    /// The share of requests that are lost. As many are late, doubled, or lose their response.
    pub(super) request_fault_percent: u64,
    pub(super) share_group: Option<ShareGroupPlan>,
}

impl CoordinatorPlan {
    fn draw(seed: u64, rng: &mut SmallRng) -> Self {
        Self {
            internal_partitions: rng.random_range(1..=2),
            internal_segment_ms: one_of(rng, [None, None, Some(SEGMENT_MS)]),
            assignment_interval_ms: one_of(rng, [0, 200]),
            transactional_ids: rng.random_range(2..=3),
            has_rival: rng.random_bool(0.5),
            tv2_percent: one_of(rng, [0, 50, 50, 100]),
            early_abort_percent: 10,
            members: rng.random_range(2..=4),
            classic_percent: one_of(rng, [0, 0, 40, 70, 70, 100]),
            request_fault_percent: one_of(rng, [0, 1, 2, 5]),
            share_group: ShareGroupPlan::draw(seed),
        }
    }

    /// The coordinators that have clients.
    pub(super) fn coordinator_types(&self) -> &'static [CoordinatorType] {
        use CoordinatorType::{Group, Share, Transaction};
        match self.share_group {
            Some(_) => &[Group, Transaction, Share],
            None => &[Group, Transaction],
        }
    }

    /// The settings of the nodes.
    pub(crate) fn settings(&self) -> Vec<(&'static str, String)> {
        let partitions = u64::from(self.internal_partitions);
        let assignment_ms = u64::from(self.assignment_interval_ms);
        let heartbeat_ms = HEARTBEAT_INTERVAL_MS;
        [
            ("offsets.topic.num.partitions", partitions),
            ("transaction.state.log.num.partitions", partitions),
            (
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                200,
            ),
            ("group.initial.rebalance.delay.ms", 50),
            ("group.min.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("group.consumer.min.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("group.consumer.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("group.consumer.min.heartbeat.interval.ms", heartbeat_ms),
            ("group.consumer.heartbeat.interval.ms", heartbeat_ms),
            ("group.consumer.assignment.interval.ms", assignment_ms),
        ]
        .into_iter()
        .chain(
            self.share_group
                .into_iter()
                .flat_map(|it| it.settings(partitions)),
        )
        .map(|(name, value)| (name, value.to_string()))
        .collect()
    }
}

impl Scenario {
    /// The scenario of a seed with coordinators. Half of the runs have a fault sequence, and half of
    /// these have no other faults.
    pub(crate) fn with_coordinators(seed: u64) -> Self {
        let rng = &mut SmallRng::seed_from_u64(seed ^ 0xc00d_1a70);
        let mut plan = CoordinatorPlan::draw(seed, rng);
        let mut scenario = Self {
            nodes: one_of(rng, [3, 3, 3, 3, 3, 4]),
            voters: 3,
            min_insync: 2,
            lag_max_ms: one_of(rng, [1_000, 3_000]),
            topics: vec![topic(TOPIC, 3, rng)],
            producers: 0,
            consumers: 0,
            max_flush_us: one_of(rng, [500, 5_000, 15_000]),
            fault_period_ms: rng.random_range(2_000..3_500),
            max_fault_interval_ms: one_of(rng, [200, 400, 800]),
            max_outage_ms: one_of(rng, [300, 1_000, 2_500]),
            fault_sequence: rng.random_bool(0.5).then(|| one_of(rng, SEQUENCES)),
            ..Self::from_seed_v1(seed)
        };
        scenario.latency.max_late_ms /= 5;
        scenario.latency.jitter_us = one_of(rng, [100, 1_000, 5_000]);
        if rng.random_ratio(1, 12) {
            // Compaction begins after the first checkpoint, which takes five seconds.
            scenario.fault_period_ms += 5_000;
            plan.internal_segment_ms = Some(SEGMENT_MS);
            scenario.topics[0].segment_ms = Some(SEGMENT_MS);
        }
        scenario.faults.retain(|_| rng.random_bool(0.5));
        for _ in 0..3 {
            scenario.faults.push(one_of(rng, COORDINATOR_FAULTS));
        }
        if plan.share_group.is_some_and(|it| it.has_own_faults) {
            scenario.fault_sequence = Some(FaultSequence::ShareStateNotCommitted);
        }
        if let Some(sequence) = scenario.fault_sequence {
            sequence.prepare(&mut scenario, rng);
            if rng.random_bool(0.5) {
                scenario.faults.clear();
            }
            if sequence == FaultSequence::SlowVerification {
                (plan.tv2_percent, plan.early_abort_percent) = (20, 50);
            }
        }
        let recreates_topic = scenario.faults.contains(&Fault::RecreateTopic);
        if recreates_topic {
            scenario.topics.push(topic(SCRATCH_TOPIC, 1, rng));
        }
        if recreates_topic || scenario.topics[0].replicas == 1 {
            // The disk may be the only one in an ISR. Markers would wait for the partition forever.
            scenario.faults.retain(|fault| *fault != Fault::Wipe);
        }
        let rng = &mut SmallRng::seed_from_u64(seed ^ 0x0ab5_e9ce);
        if scenario.fault_sequence.is_none() && rng.random_ratio(1, 12) {
            scenario.add_long_absence(rng);
            scenario.max_fault_interval_ms = 6_000;
            plan.internal_segment_ms = Some(SEGMENT_MS);
            let topic = &mut scenario.topics[0];
            (topic.cleanup, topic.segment_ms) = (CleanupPolicy::Compaction, Some(SEGMENT_MS));
        }
        scenario.coordinators = Some(plan);
        scenario.draw_disk_faults(seed);
        scenario
    }
}

/// Each record has its own key, so compaction removes only those of aborted transactions.
fn topic(name: &str, partitions: usize, rng: &mut SmallRng) -> TopicPlan {
    TopicPlan {
        name: name.to_owned(),
        partitions,
        replicas: 3,
        cleanup: one_of(rng, [CleanupPolicy::Never, CleanupPolicy::Compaction]),
        segment_ms: one_of(rng, [None, Some(SEGMENT_MS)]),
    }
}
