//! The election after the leader's death.

use chronik_base::ids::NodeId;
use proptest::prelude::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::group::{Group, admit};
use crate::raft::core::election::{ELECTION_TICKS, HEARTBEAT_TICKS};

/// Node 0 leads every new group.
const LEADER: i32 = 0;

/// A group whose leader has just died. The node `behind` lacks its last entry.
fn without_leader(voters: i32, behind: Option<i32>) -> Group {
    let mut group = Group::with_voters(voters);
    assert_eq!(group.leader(), LEADER);
    group.cut_off.extend(behind);
    group.decide(admit(9, false));
    group.deliver_all();
    group.cut_off.clear();
    group.cores.remove(&LEADER);
    group
}

fn notice_death(group: &mut Group, node: i32) {
    let core = group.cores.get_mut(&node).expect("running");
    core.on_peer_death(NodeId::new(LEADER));
    group.process(node);
}

fn tick(group: &mut Group, node: i32) {
    group.cores.get_mut(&node).expect("running").tick();
    group.process(node);
}

fn leading_term(group: &Group) -> Option<u64> {
    group
        .cores
        .values()
        .find_map(crate::raft::core::RaftCore::leading_term)
}

#[test]
fn the_election_needs_no_tick_whoever_notices_first_and_whoever_is_behind() {
    for order in [[1, 2], [2, 1]] {
        for behind in [None, Some(1), Some(2)] {
            let mut group = without_leader(3, behind);
            let term = group.cores[&1].term();
            for node in order {
                notice_death(&mut group, node);
                group.deliver_all();
            }
            assert_eq!(leading_term(&group), Some(term + 1), "{order:?} {behind:?}");
        }
    }
}

#[test]
fn voters_that_campaign_at_the_same_time_do_not_split_the_votes() {
    let mut group = without_leader(3, None);
    let term = group.cores[&1].term();
    for node in [1, 2] {
        notice_death(&mut group, node);
    }
    group.network.clear();
    for _ in 0..HEARTBEAT_TICKS {
        group.tick_all();
    }
    assert_eq!(leading_term(&group), Some(term + 1));
}

#[test]
fn voters_that_suspect_a_live_leader_one_after_the_other_do_not_depose_it() {
    for ticks_between in 0..=2 * HEARTBEAT_TICKS {
        let mut group = Group::with_voters(3);
        let term = leading_term(&group);
        notice_death(&mut group, 1);
        group.tick_until("node 1 hears the leader", |group| {
            group.cores[&1].leader().is_some()
        });
        for _ in 0..ticks_between {
            group.tick_all();
        }
        notice_death(&mut group, 2);
        for _ in 0..3 * ELECTION_TICKS {
            group.tick_all();
        }
        assert_eq!(group.cores[&LEADER].leading_term(), term);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Each link keeps the order of its messages. Each node ticks fewer times than it waits for a
    /// candidate.
    #[test]
    fn two_voters_elect_a_leader_in_one_term_however_their_steps_interleave(
        behind in proptest::option::of(1..=2),
        seed: u64,
    ) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut group = without_leader(3, behind);
        let term = group.cores[&1].term();
        let mut ticks = [0; 3];
        for _ in 0..30 {
            let node: i32 = rng.random_range(1..=2);
            let count = &mut ticks[node as usize];
            match rng.random_range(0..3) {
                0 => notice_death(&mut group, node),
                1 if *count <= HEARTBEAT_TICKS => {
                    *count += 1;
                    tick(&mut group, node);
                }
                _ => {
                    let to = node as u64 + 1;
                    if let Some(next) = group.network.iter().position(|it| it.to == to) {
                        let message = group.network.remove(next);
                        group.deliver(message);
                    }
                }
            }
        }
        notice_death(&mut group, 1);
        notice_death(&mut group, 2);
        group.deliver_all();
        let ticks = group.tick_until("a leader", |group| leading_term(group).is_some());
        prop_assert!(ticks <= HEARTBEAT_TICKS, "{ticks} ticks");
        prop_assert_eq!(leading_term(&group), Some(term + 1));
    }
}
