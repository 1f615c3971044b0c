//! Chooses the role of a replica from its registration and the state of its log. There is no I/O here.

use chronik_base::ids::NodeId;

use crate::metadata::PartitionRegistration;
use crate::metadata::mirror::LogReset;

/// What an elected replica has to do before it leads. Meanwhile it serves neither clients nor followers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::stream) enum Prerequisite {
    /// Drop records that the source of its mirror lacks (mirroring rule 8).
    MirrorReset(LogReset),
    /// Compare its log with the other replicas, and replay what was repaired (rule compare-first).
    LogComparison,
    /// Make its log continue the one in the object store (rule continue-store).
    RemoteRecovery,
}

/// A [`super::state::Role`] without its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NextRole {
    Leader,
    LeaderElect(Prerequisite),
    Follower(NodeId),
    Offline,
}

/// What keeps a log from leading in an epoch. The default is a log that may lead.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Doubts {
    /// Another replica may have committed records that it lacks.
    pub(super) needs_comparison: bool,
    /// Its producer state lacks the batches of holes.
    pub(super) needs_replay: bool,
    /// The object store has, or has seen, committed records that it lacks.
    pub(super) lacks_uploads: bool,
}

/// `is_elected` says whether the registration makes this process the leader (rule 1).
pub(super) fn choose_role(
    node: NodeId,
    registration: &PartitionRegistration,
    is_elected: bool,
    doubts: Doubts,
) -> NextRole {
    if !is_elected {
        // The registration may name this node, but for an earlier start of its process.
        let leader = registration.leader.filter(|leader| *leader != node);
        return leader.map_or(NextRole::Offline, NextRole::Follower);
    }
    let prerequisite = if let Some(reset) = registration.pending_reset() {
        // First, because the others would compare the records that it drops.
        Prerequisite::MirrorReset(reset)
    } else if registration.recovery.is_some() {
        // No other replica is eligible, so there is none to compare with.
        Prerequisite::RemoteRecovery
    } else if doubts.needs_comparison || doubts.needs_replay {
        // Before the store, because a replica may also have what is not uploaded.
        Prerequisite::LogComparison
    } else if doubts.lacks_uploads {
        Prerequisite::RemoteRecovery
    } else {
        return NextRole::Leader;
    };
    NextRole::LeaderElect(prerequisite)
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::Offset;

    use super::NextRole::{Follower, Leader, LeaderElect, Offline};
    use super::Prerequisite::{LogComparison, MirrorReset, RemoteRecovery};
    use super::*;
    use crate::metadata::LeaderRecovery;
    use crate::metadata::mirror::MirrorMarks;
    use crate::stream::testing::registration;

    const RESET: LogReset = LogReset::RestartAt(Offset::FIRST);

    /// Each letter of `facts` is true: `m`irror reset, `u`nclean election, needs `c`omparison, needs
    /// `r`eplay, `l`acks uploads.
    fn role(leader: Option<i32>, is_elected: bool, facts: &str) -> NextRole {
        let mut registration = registration(3, &[0, 1], &[0, 1]);
        registration.leader = leader.map(NodeId::new);
        registration.recovery = facts.contains('u').then_some(LeaderRecovery::Unclean);
        registration.mirror = facts.contains('m').then(|| {
            Box::new(MirrorMarks {
                reset: Some(RESET),
                ..MirrorMarks::default()
            })
        });
        let doubts = Doubts {
            needs_comparison: facts.contains('c'),
            needs_replay: facts.contains('r'),
            lacks_uploads: facts.contains('l'),
        };
        choose_role(NodeId::new(0), &registration, is_elected, doubts)
    }

    #[test]
    fn an_elected_replica_meets_its_prerequisites_in_order() {
        for (facts, expected) in [
            ("mucrl", LeaderElect(MirrorReset(RESET))),
            ("m", LeaderElect(MirrorReset(RESET))),
            ("ucrl", LeaderElect(RemoteRecovery)),
            ("u", LeaderElect(RemoteRecovery)),
            ("cl", LeaderElect(LogComparison)),
            ("rl", LeaderElect(LogComparison)),
            ("l", LeaderElect(RemoteRecovery)),
            ("", Leader),
        ] {
            assert_eq!(role(Some(0), true, facts), expected, "{facts}");
        }
    }

    #[test]
    fn only_an_elected_replica_without_any_doubt_leads() {
        for bits in 0..32 {
            let letters = "mucrl".chars().enumerate();
            let letters = letters.filter(|(at, _)| bits & (1 << at) != 0);
            let facts: String = letters.map(|(_, letter)| letter).collect();
            assert_eq!(role(Some(0), true, &facts) == Leader, facts.is_empty());
            assert_eq!(role(Some(1), false, &facts), Follower(NodeId::new(1)));
            assert_eq!(role(Some(0), false, &facts), Offline, "an earlier process");
            assert_eq!(role(None, false, &facts), Offline);
        }
    }
}
