//! Added nodes, removed nodes, removed pools.

use super::fixture::*;
use crate::crd::DeletionPolicy;
use crate::lifecycle::{ClusterMember, ClusterState, NodeState, PoolState, Step, decide};

#[test]
fn scaling_up_needs_nobody() {
    let mut state = settled(3);
    state.pools[0].desired_replicas = 5;
    assert_eq!(sizes(&state)["main"], 5);
    assert_eq!(step(&state), None);
    state.metadata = None;
    assert_eq!(sizes(&state)["main"], 5);
}

#[test]
fn scaling_down_drains_the_highest_first_and_shrinks_when_they_are_empty() {
    let mut state = settled(5);
    state.pools[0].desired_replicas = 3;
    let decision = decide(&state);
    assert_eq!(decision.step, Some(Step::Drain(4)));
    assert_eq!(
        (decision.replicas["main"], decision.surplus_from["main"]),
        (5, 3)
    );
    state.member_mut(4).draining = true;
    assert_eq!(
        step(&state),
        Some(Step::Drain(3)),
        "all drains begin at once, so that no replica moves twice"
    );
    state.member_mut(3).draining = true;
    assert_eq!(step(&state), None);
    state.member_mut(3).replicas = 0;
    assert_eq!(sizes(&state)["main"], 5, "node 4 still holds replicas");
    state.member_mut(4).replicas = 0;
    assert_eq!(sizes(&state)["main"], 3);
}

#[test]
fn with_raft_out_of_reach_nothing_shrinks() {
    let mut state = settled(5);
    state.pools[0].desired_replicas = 3;
    state.metadata = None;
    assert_eq!(sizes(&state)["main"], 5);
    state.pools[0].current_replicas = None;
    assert_eq!(
        sizes(&state)["main"],
        5,
        "the StatefulSet is gone, but its pods are not"
    );
}

#[test]
fn a_voter_keeps_its_pod_until_another_one_votes_in_its_place() {
    let mut state = settled(4);
    // 1, 2 and 3 vote.
    *state.member_mut(0) = member(false);
    *state.member_mut(3) = member(true);
    state.metadata_mut().leader = 1;
    state.pools[0].desired_replicas = 3;
    state.member_mut(3).draining = true;
    state.member_mut(3).replicas = 0;
    assert_eq!(sizes(&state)["main"], 4);
    assert_eq!(
        step(&state),
        Some(Step::Promote(0)),
        "another node becomes a voter first"
    );
    *state.member_mut(0) = member(true);
    assert_eq!(step(&state), Some(Step::Demote(3)));
    state.member_mut(3).wants_vote = false;
    assert_eq!(
        sizes(&state)["main"],
        4,
        "node 3 is a voter until the change is applied"
    );
    state.member_mut(3).votes = false;
    assert_eq!(sizes(&state)["main"], 3);
}

#[test]
fn a_node_whose_pod_is_gone_is_removed_once_that_is_noticed() {
    let mut state = settled(4);
    state.pools[0].desired_replicas = 3;
    state.pools[0].current_replicas = Some(3);
    state.pools[0].surplus_from = Some(3);
    state.nodes.get_mut(&3).expect("node 3").pod = None;
    *state.member_mut(3) = ClusterMember {
        draining: true,
        replicas: 0,
        ..member(false)
    };
    assert_eq!(step(&state), None, "node 3 is not fenced yet");
    state.member_mut(3).fenced = true;
    assert_eq!(step(&state), Some(Step::Remove(3)));
    state.metadata_mut().members.remove(&3);
    let decision = decide(&state);
    assert_eq!((decision.step, decision.operation), (None, None));
    assert!(decision.surplus_from.is_empty());
    state.deletion_policy = DeletionPolicy::Delete;
    assert!(
        matches!(step(&state), Some(Step::DeleteClaim(claim)) if claim.name == "data-c-main-3")
    );
}

#[test]
fn it_is_not_over_before_pods_and_volumes_are_gone() {
    let mut state = settled(4);
    state.deletion_policy = DeletionPolicy::Delete;
    state.pools[0].desired_replicas = 3;
    state.pools[0].current_replicas = Some(3);
    state.pod_mut(3).terminating = true;
    *state.member_mut(3) = ClusterMember {
        draining: true,
        replicas: 0,
        ..member(false)
    };
    let decision = decide(&state);
    assert_eq!(
        (decision.step.as_ref(), headline(&decision)),
        (None, "Removing the last pods of pool main")
    );
    state.metadata_mut().members.remove(&3);
    assert_eq!(
        headline(&decide(&state)),
        "Removing the last pods of pool main",
        "the pod still exists"
    );
    state.nodes.get_mut(&3).expect("node 3").pod = None;
    assert!(matches!(step(&state), Some(Step::DeleteClaim(_))));
    state.claim_mut(3).terminating = true;
    let decision = decide(&state);
    assert_eq!(
        (decision.step.as_ref(), headline(&decision)),
        (None, "Waiting until the volume of node 3 is deleted")
    );
    state.nodes.remove(&3);
    assert_eq!(decide(&state).operation, None);
}

#[test]
fn scaling_back_up_cancels_the_drains_that_were_begun_and_no_others() {
    let mut state = settled(5);
    state.member_mut(1).draining = true;
    state.member_mut(4).draining = true;
    state.desired_voters = 2;
    state.member_mut(1).votes = false;
    state.member_mut(1).wants_vote = false;
    assert_eq!(step(&state), None, "somebody else drains them");
    state.pools[0].surplus_from = Some(3);
    let decision = decide(&state);
    assert_eq!(decision.step, Some(Step::CancelDrain(4)));
    assert_eq!(
        decision.surplus_from["main"], 3,
        "kept until no drain is left to cancel"
    );
    state.member_mut(4).draining = false;
    let decision = decide(&state);
    assert_eq!(decision.step, None);
    assert!(decision.surplus_from.is_empty());
}

#[test]
fn a_pool_that_was_removed_drains_to_nothing() {
    let mut state = settled(3);
    let old = PoolState {
        name: "old".to_owned(),
        desired_replicas: 0,
        first_node_id: 100,
        current_replicas: Some(1),
        ..state.pools[0].clone()
    };
    state.pools.push(old);
    state.nodes.insert(100, node("old", 0, 100));
    state.metadata_mut().members.insert(100, member(false));
    assert_eq!(step(&state), Some(Step::Drain(100)));
    assert_eq!(sizes(&state)["old"], 1);
    *state.member_mut(100) = ClusterMember {
        draining: true,
        replicas: 0,
        ..member(false)
    };
    assert_eq!(sizes(&state)["old"], 0);
}

#[test]
fn a_node_that_never_joined_is_simply_dropped() {
    let mut state = settled(4);
    state.pools[0].desired_replicas = 3;
    state.metadata_mut().members.remove(&3);
    state.pod_mut(3).running = false;
    state.pod_mut(3).ready = false;
    assert_eq!(sizes(&state)["main"], 3);
}

#[test]
fn a_roll_comes_before_a_drain() {
    let mut state = settled(4).outdated_all();
    state.pools[0].desired_replicas = 3;
    assert_eq!(step(&state), Some(Step::PrepareStop(3)));
}

/// A cluster with the dead node 100, whose pool was removed and whose StatefulSet is gone.
fn with_a_node_of_no_pool() -> ClusterState {
    let mut state = settled(3);
    let dead = ClusterMember {
        fenced: true,
        ..member(false)
    };
    state.metadata_mut().members.insert(100, dead);
    let claim = "data-c-old-0".to_owned();
    state.other_claims.insert(100, claim);
    state
}

#[test]
fn a_node_of_no_pool_enlarges_none_and_is_told() {
    let mut state = with_a_node_of_no_pool();
    let decision = decide(&state);
    assert_eq!(decision.replicas["main"], 3);
    assert_eq!((decision.step, decision.operation), (None, None));
    let [problem] = decision.problems.as_slice() else {
        panic!("{:?}", decision.problems)
    };
    assert_eq!(problem.reason, "NodeWithoutPool");
    assert!(
        problem.message.contains("Volume claim data-c-old-0"),
        "{}",
        problem.message
    );
    // The pool is back in the spec, and finds its volume.
    let back = PoolState {
        name: "old".to_owned(),
        desired_replicas: 1,
        first_node_id: 100,
        current_replicas: None,
        ..state.pools[0].clone()
    };
    state.pools.push(back);
    let claim = node("old", 0, 100);
    state.nodes.insert(100, NodeState { pod: None, ..claim });
    state.other_claims.clear();
    let decision = decide(&state);
    assert_eq!(
        (decision.replicas["old"], decision.problems.as_slice()),
        (1, [].as_slice())
    );
}

#[test]
fn no_pod_gets_the_id_of_a_node_whose_volume_another_pool_has() {
    let mut state = settled(3);
    state.pools[0].desired_replicas = 6;
    let claim = "data-c-old-0".to_owned();
    state.other_claims.insert(4, claim);
    let decision = decide(&state);
    assert_eq!(decision.replicas["main"], 4);
    assert_eq!(decision.problems[0].reason, "NodeIdsOverlap");
    assert!(
        decision.problems[0].message.contains("data-c-old-0"),
        "{:?}",
        decision.problems
    );
    // The pool was removed, but still has its StatefulSet.
    state.other_claims.clear();
    let old = PoolState {
        name: "old".to_owned(),
        desired_replicas: 0,
        first_node_id: 4,
        current_replicas: Some(0),
        ..state.pools[0].clone()
    };
    state.pools.push(old);
    let left = node("old", 0, 4);
    state.nodes.insert(4, NodeState { pod: None, ..left });
    let decision = decide(&state);
    assert_eq!(decision.replicas["main"], 4);
    assert_eq!(decision.problems[0].reason, "NodeIdsOverlap");
    // Its pod still exists, so the node id becomes free later.
    state.nodes.insert(4, node("old", 0, 4));
    state.metadata_mut().members.insert(4, member(false));
    let decision = decide(&state);
    assert_eq!(decision.replicas["main"], 4);
    assert_eq!(decision.problems, []);
}

#[test]
fn a_stateful_set_that_others_made_smaller_gets_its_size_back_for_the_volumes_that_hold_something()
{
    let mut state = settled(5);
    state.pools[0].desired_replicas = 3;
    state.pools[0].current_replicas = Some(3);
    for id in 3..5 {
        state.nodes.get_mut(&id).expect("the node").pod = None;
    }
    assert_eq!(sizes(&state)["main"], 5);
    state.nodes.get_mut(&4).expect("node 4").claim = None;
    assert_eq!(
        sizes(&state)["main"],
        4,
        "node 4 would come back without its data"
    );
}

#[test]
fn the_stateful_set_of_a_removed_pool_goes_after_its_last_node() {
    let mut state = settled(3);
    let old = PoolState {
        name: "old".to_owned(),
        desired_replicas: 0,
        first_node_id: 100,
        current_replicas: Some(0),
        ..state.pools[0].clone()
    };
    state.pools.push(old);
    let left = NodeState {
        pod: None,
        ..node("old", 0, 100)
    };
    state.nodes.insert(100, left);
    let dead = ClusterMember {
        fenced: true,
        draining: true,
        replicas: 0,
        ..member(false)
    };
    state.metadata_mut().members.insert(100, dead);
    assert_eq!(step(&state), Some(Step::Remove(100)));
    state.metadata_mut().members.remove(&100);
    let deleted = Step::DeleteStatefulSet {
        pool: "old".to_owned(),
    };
    assert_eq!(step(&state), Some(deleted.clone()));
    state.deletion_policy = DeletionPolicy::Delete;
    assert!(matches!(step(&state), Some(Step::DeleteClaim(_))));
    state.claim_mut(100).terminating = true;
    assert_eq!(step(&state), None, "the claim still exists");
    state.nodes.remove(&100);
    assert_eq!(step(&state), Some(deleted));
    state.metadata = None;
    assert_eq!(
        step(&state),
        None,
        "without a Raft leader it is unknown which nodes have left the cluster"
    );
}
