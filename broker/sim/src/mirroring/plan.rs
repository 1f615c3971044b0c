//! What a seed decides about a run with two clusters. The clusters are small and all intervals are
//! short, because the cost of a run is mostly that of its nodes' simulated seconds.

use std::time::Duration;

use chronik_base::io::backoff::Backoff;
use chronik_mirror::MirrorOptions;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::faults::MirrorFault;
use super::site::Side;
use crate::scenario::{CleanupPolicy, Fault, Scenario, TopicPlan, one_of};

/// The group reads its first partition, and administrators delete its records.
pub(super) const ORDERS_TOPIC: &str = "orders";
pub(super) const COMPACTED_TOPIC: &str = "table";
/// Is deleted at the source, and may be created again.
pub(super) const SCRATCH_TOPIC: &str = "scratch";
/// How long a promotion waits for the source's logs to stand still.
pub(super) const STABLE_END_MS: u64 = 60;
/// No member of the group is ever expelled, so it is active for as long as it believes to be.
pub(super) const SESSION_TIMEOUT_MS: u64 = 600_000;
const SEGMENT_MS: u32 = 200;

/// How the destination takes over, and how the source becomes its mirror.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Takeover {
    /// The writers at the source stop. Then `promote`, and a fail-back.
    Promote,
    /// `reverse` under load. The command crashes so many times.
    Reverse { crashes: u64 },
    /// `failover` under load, and a fail-back with truncation.
    FailOver,
}

/// When the group's members come and go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GroupMove {
    /// The new member waits for the old one to leave, and gets in before the takeover.
    Rolling,
    /// Likewise, but the takeover does not wait for the new member.
    Hurried,
    /// The old member leaves before the takeover, and the new one starts after it.
    StopAndStart,
    /// The administrator promotes the group while the source is cut off, and has the old member.
    Forced,
    /// The old member stays until after the fail-back. Only with a failover.
    Lingering,
}

/// What happens at the first source, against which the copy must be safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SourceFault {
    UncleanElection,
    RecreatedTopic,
    DeletedTopic,
    /// The mirror still has the old one.
    RaisedRetention,
    /// The destination lowers the retention that a topic inherits.
    LoweredDefault,
    /// The destination compacts the topics that inherit their cleanup policy.
    CompactingDefault,
    /// After a failover, the destination deletes a record that the source keeps.
    LossAfterFailover,
    /// After a failover, the source deletes a record that is past the retention, and then takes over again.
    ExpiryAfterFailover,
}

impl SourceFault {
    fn deletes_topic(self) -> bool {
        matches!(self, Self::RecreatedTopic | Self::DeletedTopic)
    }

    /// Whether it only tempts the mirror to delete records.
    pub(super) fn is_of_settings(self) -> bool {
        self != Self::UncleanElection && !self.deletes_topic()
    }
}

/// One direction of the mirror, up to its reversal.
#[derive(Debug, Clone, Copy)]
pub(super) struct Round {
    /// The number of faults before the takeover.
    pub(super) faults: u64,
    pub(super) takeover: Takeover,
    /// How many steps of the takeover are hit by a fault at most.
    pub(super) step_faults: u64,
    pub(super) group_move: GroupMove,
}

#[derive(Debug, Clone)]
pub(crate) struct MirrorPlan {
    /// Of each side.
    nodes: [i32; 2],
    pub(super) forwards_produce: bool,
    /// Whether both clusters give out producer ids from 0 on, as those of earlier releases do.
    pub(super) has_old_producer_ids: bool,
    /// Whether a writer gets its producer id from the destination before there is a mirror.
    pub(super) has_early_writer: bool,
    /// How long the source is written to before there is a mirror.
    pub(super) head_start_ms: u64,
    pub(super) source_fault: Option<SourceFault>,
    pub(super) rounds: Vec<Round>,
    pub(super) faults: Vec<MirrorFault>,
    /// The number of faults after the last reversal.
    pub(super) last_faults: u64,
    /// Small fetches end within transactions and within gaps.
    partition_fetch_bytes: usize,
    /// Decides whether the mirror uses fetch sessions.
    min_session_partitions: usize,
}

impl Round {
    fn draw(rng: &mut SmallRng) -> Self {
        use GroupMove::{Forced, Hurried, Lingering, Rolling, StopAndStart};
        let reverse = Takeover::Reverse {
            crashes: one_of(rng, [0, 1, 1, 3]),
        };
        let takeovers = [Takeover::Promote, reverse, reverse, Takeover::FailOver];
        let takeover = one_of(rng, takeovers);
        let last_move = match takeover {
            Takeover::FailOver => Lingering,
            Takeover::Promote | Takeover::Reverse { .. } => Rolling,
        };
        Self {
            faults: rng.random_range(1..=5),
            takeover,
            step_faults: one_of(rng, [0, 1, 1, 2, 3]),
            group_move: one_of(
                rng,
                [Rolling, Hurried, StopAndStart, Forced, last_move, last_move],
            ),
        }
    }
}

impl MirrorPlan {
    fn draw(rng: &mut SmallRng) -> Self {
        let source_fault = match rng.random_range(0..20) {
            0 | 1 => Some(SourceFault::UncleanElection),
            2 => Some(SourceFault::RecreatedTopic),
            3 => Some(SourceFault::DeletedTopic),
            4 | 5 => Some(SourceFault::RaisedRetention),
            6 => Some(SourceFault::LoweredDefault),
            7 => Some(SourceFault::CompactingDefault),
            8 => Some(SourceFault::LossAfterFailover),
            9 => Some(SourceFault::ExpiryAfterFailover),
            _ => None,
        };
        let mut nodes = match rng.random_range(0..20) {
            0..7 => [1, 1],
            7..10 => [1, 2],
            10..12 => [2, 1],
            12..14 => [2, 2],
            14..17 => [1, 3],
            17..19 => [3, 1],
            _ => [3, 3],
        };
        if source_fault == Some(SourceFault::UncleanElection) {
            nodes[Side::East as usize] = 2;
        }
        let mut faults = MirrorFault::ALL.to_vec();
        faults.retain(|_| rng.random_bool(0.6));
        faults.push(MirrorFault::OfNodes);
        // The topic that is created again would be in the way of a promotion in the other direction.
        let returns =
            !source_fault.is_some_and(SourceFault::deletes_topic) && rng.random_ratio(1, 5);
        let returns = returns || source_fault == Some(SourceFault::ExpiryAfterFailover);
        let has_old_producer_ids = rng.random_bool(0.5);
        let mut plan = Self {
            nodes,
            forwards_produce: rng.random_bool(0.7),
            has_old_producer_ids,
            has_early_writer: has_old_producer_ids && rng.random_bool(0.5),
            head_start_ms: one_of(rng, [50, 200, 500]),
            source_fault,
            rounds: (0..=usize::from(returns))
                .map(|_| Round::draw(rng))
                .collect(),
            faults,
            last_faults: one_of(rng, [0, 0, 1, 2]),
            partition_fetch_bytes: one_of(rng, [1, 300, 1 << 20]),
            min_session_partitions: one_of(rng, [1, 8]),
        };
        plan.fit_takeovers();
        plan
    }

    /// Gives the source's fault the takeovers that it needs.
    fn fit_takeovers(&mut self) {
        use SourceFault::{ExpiryAfterFailover, LossAfterFailover};
        if matches!(
            self.source_fault,
            Some(LossAfterFailover | ExpiryAfterFailover)
        ) {
            // A crash could take the deletion back.
            (self.rounds[0].takeover, self.rounds[0].step_faults) = (Takeover::FailOver, 0);
        }
        if self.source_fault == Some(ExpiryAfterFailover)
            && self.rounds[1].takeover == Takeover::FailOver
        {
            let round = &mut self.rounds[1];
            (round.takeover, round.group_move) = (Takeover::Promote, GroupMove::Rolling);
        }
    }

    /// The settings of the nodes.
    pub(super) fn settings() -> impl Iterator<Item = (&'static str, String)> {
        let numbers = [
            ("offsets.topic.num.partitions", 1),
            ("transaction.state.log.num.partitions", 1),
            (
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                200,
            ),
            ("group.initial.rebalance.delay.ms", 0),
            ("group.consumer.max.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("group.consumer.session.timeout.ms", SESSION_TIMEOUT_MS),
        ];
        numbers.into_iter().map(|(name, it)| (name, it.to_string()))
    }

    pub(super) fn options(&self) -> MirrorOptions {
        let ms = Duration::from_millis;
        let mut options = MirrorOptions::default();
        let controller = &mut options.controller;
        controller.topics_interval = ms(400);
        controller.settings_interval = ms(4_000);
        controller.deletion_delay = ms(200);
        controller.stable_end_time = ms(STABLE_END_MS);
        controller.verify_interval = ms(30);
        controller.late_write_interval = ms(2_000);
        controller.source_timeout = ms(1_000);
        controller.peer_timeout = ms(500);
        let groups = &mut options.groups;
        groups.interval = ms(300);
        groups.waiting_interval = ms(60);
        groups.settings_interval = ms(4_000);
        groups.request_timeout = ms(1_000);
        let backoff = Backoff {
            min: ms(20),
            max: ms(200),
        };
        let fetcher = &mut options.fetcher;
        fetcher.max_wait = ms(300);
        fetcher.partition_max_bytes = self.partition_fetch_bytes;
        fetcher.min_session_partitions = self.min_session_partitions;
        fetcher.metadata_interval = ms(1_000);
        fetcher.metadata_timeout = ms(200);
        fetcher.request_timeout = ms(1_000);
        fetcher.backoff = backoff;
        let forwarder = &mut options.forwarder;
        forwarder.request_timeout = ms(1_000);
        forwarder.metadata_timeout = ms(200);
        forwarder.metadata_interval = ms(1_000);
        forwarder.backoff = backoff;
        options
    }
}

impl Scenario {
    /// The scenario of a seed with mirrors. It is that of the first source.
    pub(crate) fn with_mirrors(seed: u64) -> Self {
        let rng = &mut SmallRng::seed_from_u64(seed ^ 0x3122_0235);
        let plan = MirrorPlan::draw(rng);
        let mut topics = vec![
            topic(ORDERS_TOPIC, one_of(rng, [1, 1, 2]), CleanupPolicy::Never),
            topic(COMPACTED_TOPIC, 1, CleanupPolicy::Compaction),
        ];
        if plan.source_fault.is_some_and(SourceFault::deletes_topic) {
            topics.push(topic(SCRATCH_TOPIC, 1, CleanupPolicy::Never));
        }
        let mut scenario = Self {
            lag_max_ms: 600,
            topics,
            producers: 0,
            consumers: 0,
            small_raft_limits: rng.random_bool(0.3),
            max_flush_us: one_of(rng, [500, 5_000, 15_000]),
            max_file_io_us: one_of(rng, [100, 2_000]),
            max_outage_ms: one_of(rng, [100, 400, 1_000]),
            faults: MirrorFault::OF_NODES.to_vec(),
            mirrors: Some(plan),
            ..Self::from_seed_v1(seed)
        };
        scenario.faults.retain(|_| rng.random_bool(0.5));
        scenario.faults.push(Fault::PowerLoss);
        scenario.latency.max_late_ms /= 10;
        scenario.latency.jitter_us = one_of(rng, [100, 1_000, 5_000]);
        scenario.at(Side::East)
    }

    /// The same scenario for the cluster of one side.
    pub(super) fn at(&self, side: Side) -> Self {
        let plan = self.mirrors.as_ref().expect("this run has mirrors");
        let nodes = plan.nodes[side as usize];
        let mut scenario = Self {
            nodes,
            voters: if nodes == 3 { 3 } else { 1 },
            min_insync: if nodes == 3 { 2 } else { 1 },
            ..self.clone()
        };
        for topic in &mut scenario.topics {
            topic.replicas = nodes as usize;
        }
        scenario
    }
}

fn topic(name: &str, partitions: usize, cleanup: CleanupPolicy) -> TopicPlan {
    TopicPlan {
        name: name.to_owned(),
        partitions,
        replicas: 1,
        cleanup,
        segment_ms: Some(SEGMENT_MS),
    }
}
