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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topic {
    /// It has the transactions.
    Plain,
    Compacted,
    GroupOffsets,
    TransactionState,
}

impl Topic {
    pub(super) const ALL: [Self; 4] = [
        Self::Plain,
        Self::Compacted,
        Self::GroupOffsets,
        Self::TransactionState,
    ];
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
            Target::TransactionIndex => &Topic::ALL[..1],
            Target::SealedSegment | Target::Index | Target::ProducerSnapshot => &Topic::ALL[..2],
            _ => &Topic::ALL,
        };
        Self {
            seed,
            target,
            harm: one_of(rng, harms),
            role: one_of(rng, &[Role::Leader, Role::Follower, Role::Controller]),
            moment,
            topic: one_of(rng, topics),
            copies_when_stopped: rng.below(2) == 0 || target == Target::CleanShutdown,
        }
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

pub(super) fn one_of<T: Clone>(rng: &mut SeededRng, choices: &[T]) -> T {
    choices[rng.below(choices.len())].clone()
}
