//! What a seed decides.

use chronik_tests::SeededRng;

/// The kind of file that is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    SealedSegment,
    ActiveSegment,
    Index,
    TransactionIndex,
    ProducerSnapshot,
    /// Or the `local-start` of a tiered topic.
    PartitionJson,
    PartitionDir,
    LogCheckpoint,
    Journal,
    RaftLog,
    RaftSnapshot,
    NodeJson,
    CleanShutdown,
    DataDir,
    /// Shows whether a failure is due to the damage.
    Nothing,
}

impl Target {
    pub(super) const ALL: [Self; 14] = [
        Self::SealedSegment,
        Self::ActiveSegment,
        Self::Index,
        Self::TransactionIndex,
        Self::ProducerSnapshot,
        Self::PartitionJson,
        Self::PartitionDir,
        Self::LogCheckpoint,
        Self::Journal,
        Self::RaftLog,
        Self::RaftSnapshot,
        Self::NodeJson,
        Self::CleanShutdown,
        Self::DataDir,
    ];

    pub(super) fn needs_sealed_segment(self) -> bool {
        matches!(
            self,
            Self::SealedSegment | Self::Index | Self::TransactionIndex
        )
    }

    /// The kinds take turns, so that the first seeds have each. The turns shift, because the
    /// parity of a seed decides `min.insync.replicas`.
    fn of_seed(seed: u64) -> Self {
        let Ok(name) = std::env::var("CHRONIK_TARGET") else {
            let count = Self::ALL.len() as u64;
            return Self::ALL[((seed + seed / count) % count) as usize];
        };
        let mut targets = Self::ALL.into_iter().chain([Self::Nothing]);
        let target = targets.find(|target| format!("{target:?}") == name);
        target.unwrap_or_else(|| panic!("CHRONIK_TARGET={name} is none of {:?}", Self::ALL))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Harm {
    FlipBit,
    ZeroBlock,
    CutShort,
    Delete,
    OlderCopy,
    /// The files of an older copy that are gone since come back, as after `rsync` without `--delete`.
    Leftovers,
    /// Each file is as in an older copy, or as it is now.
    TwoMoments,
    /// The device reports a read error.
    BadBlock,
}

impl Harm {
    pub(super) fn needs_older_copy(self) -> bool {
        matches!(self, Self::OlderCopy | Self::Leftovers | Self::TwoMoments)
    }
}

/// What the damaged node is: for the case's topic, or for the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Leader,
    Follower,
    Controller,
}

/// The state of the whole cluster when the damage happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    Running,
    StoppedTogether,
    StoppedInTurn,
    Killed,
}

/// Each topic has one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    /// It has the transactions.
    Plain,
    /// Only with a store. It has the transactions too.
    Tiered,
    Compacted,
    GroupOffsets,
    TransactionState,
}

impl Topic {
    /// Those that every case has.
    const UNTIERED: [Self; 4] = [
        Self::Plain,
        Self::Compacted,
        Self::GroupOffsets,
        Self::TransactionState,
    ];
}

/// Whose clock is wrong, and from when on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClockOf {
    /// From the damage on.
    Victim,
    /// Likewise.
    OtherNode,
    /// The first leader of the plain topic, from the start. It stamps the records with its time.
    FirstLeader,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub seed: u64,
    pub target: Target,
    pub harm: Harm,
    pub role: Role,
    pub moment: Moment,
    /// Whose file is damaged, if it belongs to a partition.
    pub topic: Topic,
    /// Whether an older copy is taken after a clean shutdown, or from a running node.
    pub copies_when_stopped: bool,
    pub has_store: bool,
    /// With the days by which it is ahead; negative if it is behind.
    pub wrong_clock: Option<(ClockOf, i32)>,
}

impl Case {
    pub(super) fn draw(seed: u64, rng: &mut SeededRng) -> Self {
        use Harm::{CutShort, Delete, FlipBit, Leftovers, OlderCopy, TwoMoments, ZeroBlock};
        use Moment::{Killed, Running, StoppedInTurn, StoppedTogether};
        let target = Target::of_seed(seed);
        let moments = [
            Running,
            Running,
            StoppedTogether,
            StoppedInTurn,
            Killed,
            Killed,
        ];
        let moment = one_of(rng, &moments);
        let harms: &[Harm] = match (target, moment) {
            (Target::DataDir, _) => &[OlderCopy, Leftovers, TwoMoments],
            (Target::CleanShutdown, Running | Killed) => &[OlderCopy],
            (Target::PartitionDir, Running) => &[Delete, OlderCopy, Leftovers],
            (Target::PartitionDir, _) => &[Delete, OlderCopy, Leftovers, TwoMoments],
            // These never change.
            (Target::PartitionJson | Target::RaftSnapshot | Target::NodeJson, _) => {
                &[FlipBit, ZeroBlock, CutShort, Delete]
            }
            _ => &[FlipBit, ZeroBlock, CutShort, Delete, OlderCopy],
        };
        // The internal topics have too little for these files.
        let topics = match target {
            Target::TransactionIndex => &Topic::UNTIERED[..1],
            Target::SealedSegment | Target::Index | Target::ProducerSnapshot => {
                &Topic::UNTIERED[..2]
            }
            _ => &Topic::UNTIERED,
        };
        let mut case = Self {
            seed,
            target,
            harm: one_of(rng, harms),
            role: one_of(rng, &[Role::Leader, Role::Follower, Role::Controller]),
            moment,
            topic: one_of(rng, topics),
            copies_when_stopped: rng.below(2) == 0 || target == Target::CleanShutdown,
            has_store: rng.below(3) == 0,
            wrong_clock: (rng.below(2) == 0).then(|| draw_wrong_clock(rng)),
        };
        if case.has_store && rng.below(2) == 0 {
            case.topic = Topic::Tiered;
        }
        case
    }

    /// The same case with a bad block, if its target is a file that exists at its moment.
    pub(super) fn with_bad_block(self) -> Option<Self> {
        let has_file = match self.target {
            Target::DataDir | Target::PartitionDir => false,
            Target::CleanShutdown => !matches!(self.moment, Moment::Running | Moment::Killed),
            _ => true,
        };
        let harm = Harm::BadBlock;
        has_file.then_some(Self { harm, ..self })
    }
}

fn draw_wrong_clock(rng: &mut SeededRng) -> (ClockOf, i32) {
    let whose = one_of(
        rng,
        &[ClockOf::Victim, ClockOf::OtherNode, ClockOf::FirstLeader],
    );
    let days = 1 + rng.below(365) as i32;
    (whose, one_of(rng, &[days, -days]))
}

pub(super) fn one_of<T: Clone>(rng: &mut SeededRng, choices: &[T]) -> T {
    choices[rng.below(choices.len())].clone()
}

#[test]
fn the_default_cases_have_stores_and_each_kind_of_wrong_clock() {
    let seeds = 0..Target::ALL.len() as u64;
    let cases = seeds.map(|seed| Case::draw(seed, &mut SeededRng::new(seed)));
    let cases: Vec<Case> = cases.collect();
    for wanted in [(false, false), (false, true), (true, false), (true, true)] {
        let is_wanted = |it: &Case| (it.has_store, it.wrong_clock.is_some()) == wanted;
        assert!(cases.iter().any(is_wanted), "store and clock: {wanted:?}");
    }
    assert!(cases.iter().any(|it| it.topic == Topic::Tiered));
    assert!(
        cases
            .iter()
            .any(|it| it.has_store && it.topic != Topic::Tiered)
    );
    let clocks = || cases.iter().filter_map(|it| it.wrong_clock);
    for whose in [ClockOf::Victim, ClockOf::OtherNode, ClockOf::FirstLeader] {
        assert!(clocks().any(|it| it.0 == whose), "{whose:?}");
    }
    assert!(clocks().any(|it| it.1 > 0) && clocks().any(|it| it.1 < 0));
}
