//! When a node stands for election: after a timeout that it draws for each term, or as soon as the
//! leader is known to be dead.

use chronik_base::ids::NodeId;

/// Ticks without a leader after which a node stands for election, at least. `chronik.timeout.scale` multiplies them.
pub(super) const ELECTION_TICKS: usize = 10;
/// Ticks between a leader's heartbeats.
pub(super) const HEARTBEAT_TICKS: usize = 2;

/// Campaigns of one voter after the leader's death.
const MAX_CAMPAIGNS: u32 = 5;

/// Ticks for which a voter leaves the election to a candidate that has got its pre-vote. The
/// candidate needs a round trip and a sync.
const POSTPONEMENT_TICKS: usize = 2 * HEARTBEAT_TICKS;

/// The election timeout in `term`: one to two times `least`. raft-rs would draw it from
/// the thread's random generator. This one depends on the node's seed and the term only, so that
/// the simulation can reproduce a run.
pub(super) fn election_timeout_ticks(least: usize, seed: u64, term: u64) -> usize {
    least + (mix(seed ^ mix(term)) % least as u64) as usize
}

/// SplitMix64's finalizer (Steele, Lea, Flood 2014). It turns neighbouring numbers into unrelated
/// ones.
fn mix(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// The campaigns of a voter that knows that the leader is dead. The first voter campaigns at once
/// and the others a little later, so that they do not split the votes. Each campaigns several
/// times, because messages may be lost, and other voters may notice the leader's death much later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FailoverCampaigns {
    ticks_to_next: usize,
    left: u32,
    /// The voter whose turn is before this one's.
    predecessor: Option<NodeId>,
}

impl FailoverCampaigns {
    /// `earlier_voters` are the remaining voters with a lower node id, in order.
    pub(super) fn after(earlier_voters: &[NodeId]) -> Self {
        Self {
            ticks_to_next: earlier_voters.len() * HEARTBEAT_TICKS,
            left: MAX_CAMPAIGNS,
            predecessor: earlier_voters.last().copied(),
        }
    }

    /// To be called when another voter gets this one's pre-vote.
    pub(super) fn postpone(&mut self) {
        self.ticks_to_next = self.ticks_to_next.max(POSTPONEMENT_TICKS);
        self.predecessor = None;
    }

    /// To be called when a candidate's log is behind this voter's. Only the next voter takes over,
    /// so that not all campaign at once.
    pub(super) fn take_over_from(&mut self, candidate: NodeId) {
        if self.predecessor.take_if(|it| *it == candidate).is_some() {
            self.ticks_to_next = 0;
        }
    }

    /// Whether to campaign now; `None` after the last campaign.
    pub(super) fn is_due(&mut self) -> Option<bool> {
        if self.left == 0 {
            return None;
        }
        if self.ticks_to_next > 0 {
            return Some(false);
        }
        self.ticks_to_next = HEARTBEAT_TICKS;
        self.left -= 1;
        Some(true)
    }

    pub(super) fn tick(&mut self) {
        self.ticks_to_next = self.ticks_to_next.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn timeouts_are_one_to_two_times_the_minimum_and_differ() {
        let of = |seed| {
            (0..200)
                .map(|term| election_timeout_ticks(ELECTION_TICKS, seed, term))
                .collect::<Vec<_>>()
        };
        assert!(
            of(1)
                .iter()
                .all(|ticks| (ELECTION_TICKS..2 * ELECTION_TICKS).contains(ticks))
        );
        assert_eq!(of(1).iter().collect::<BTreeSet<_>>().len(), ELECTION_TICKS);
        assert_eq!(of(1), of(1));
        assert_ne!(of(1), of(2));
    }

    #[test]
    fn the_first_campaigns_at_once_and_the_next_a_little_later() {
        let mut first = FailoverCampaigns::after(&[]);
        assert_eq!((first.is_due(), first.is_due()), (Some(true), Some(false)));
        let mut second = FailoverCampaigns::after(&[NodeId::new(1)]);
        assert_eq!(second.is_due(), Some(false));
        for _ in 0..HEARTBEAT_TICKS {
            second.tick();
        }
        assert_eq!(second.is_due(), Some(true));
    }

    #[test]
    fn campaigns_end() {
        let mut campaigns = FailoverCampaigns::after(&[]);
        let due = (0..1000).map_while(|_| {
            campaigns.tick();
            campaigns.is_due()
        });
        assert_eq!(due.filter(|due| *due).count(), 5);
    }
}
