//! Invariants of every decision, whatever the state: the operator never takes down two nodes, never
//! removes the pod of a node that holds something, and never acts on what belongs to somebody else.

use proptest::prelude::*;

use super::fixture::*;
use crate::cases::cases;
use crate::lifecycle::{
    ClusterMember, ClusterState, Fill, NodeState, PoolState, Problem, Step, StopGrant, decide,
};

prop_compose! {
    fn any_member()(
        flags in prop::array::uniform5(any::<bool>()),
        replicas in prop_oneof![Just(0_u32), Just(3)],
        adding in 0_u32..3,
        out_of_sync in 0_u32..2,
    ) -> ClusterMember {
        let [registered, fenced, draining, votes, settled] = flags;
        ClusterMember {
            registered,
            fenced: registered && fenced && settled,
            draining: registered && draining,
            replicas: if registered { replicas } else { 0 },
            adding: if registered { adding.min(replicas) } else { 0 },
            out_of_sync: if registered { out_of_sync.min(replicas) } else { 0 },
            leaders: u32::from(settled),
            wants_vote: votes,
            votes: votes == settled,
            ..member(votes)
        }
    }
}

prop_compose! {
    fn any_node(id: i32)(
        has_pod in prop::bool::weighted(0.9),
        has_claim in prop::bool::weighted(0.9),
        outdated in any::<bool>(),
        phase in 0..6,
        marked in prop::bool::weighted(0.1),
        reports in any::<bool>(),
        is_wrong in prop::bool::weighted(0.02),
    ) -> NodeState {
        let mut it = node("main", id, id);
        if let Some(pod) = &mut it.pod {
            pod.template_hash = Some(if outdated { OLD } else { NEW }.to_owned());
            pod.running = phase != 0;
            pod.ready = phase > 1;
            pod.terminating = phase == 2;
            pod.replace_volume = marked;
            if !reports {
                pod.report = None;
            } else if is_wrong && let Some(report) = &mut pod.report {
                report.node_id += 1;
            }
        }
        it.pod = it.pod.filter(|_| has_pod);
        it.claim = it.claim.filter(|_| has_claim);
        it
    }
}

fn any_situation() -> impl Strategy<Value = ClusterState> {
    let nodes = (
        any_node(0),
        any_node(1),
        any_node(2),
        any_node(3),
        any_node(4),
    );
    let members = prop::collection::btree_map(0..6_i32, any_member(), 0..6);
    let fill = prop::option::of((0..6_i32, any::<bool>()));
    let numbers = (
        0..6_i32,
        prop::option::of(0..6_i32),
        prop::option::of(0..5_i32),
        0..5_i32,
        0..3_usize,
        fill,
    );
    let cluster = (
        prop::bool::weighted(0.8),
        prop::option::of((0..6_i32, prop::option::of(Just("unsafe".to_owned())))),
        prop_oneof![Just(0), Just(2)],
    );
    let other_claims = prop::collection::btree_map(3..8_i32, Just("data-c-old-0".to_owned()), 0..2);
    (nodes, members, numbers, cluster, other_claims).prop_map(
        |(nodes, members, numbers, (led, grant, under_replicated), other_claims)| {
            let (wanted, current, surplus_from, leader, voters, fill) = numbers;
            let fill = fill.map(|(from, begun)| Fill { from, begun });
            let mut state = settled(5);
            let nodes = [nodes.0, nodes.1, nodes.2, nodes.3, nodes.4];
            state.nodes = nodes.into_iter().map(|node| (node.ordinal, node)).collect();
            state.pools = vec![PoolState {
                desired_replicas: wanted,
                current_replicas: current,
                surplus_from,
                fill,
                ..state.pools[0].clone()
            }];
            state.other_claims = other_claims;
            state.rebalances = fill.is_some();
            state.desired_voters = voters * 2 + 1;
            let metadata = state.metadata_mut();
            metadata.leader = leader;
            metadata.members = members;
            metadata.under_replicated = under_replicated;
            metadata.stop_grant = grant.map(|(node, obstacle)| StopGrant { node, obstacle });
            state.metadata = state.metadata.filter(|_| led);
            state
        },
    )
}

/// Whether a node serves: it is an active member, and its pod is ready.
fn serves(state: &ClusterState, id: i32) -> bool {
    let member = state.member(id);
    let pod = state.nodes.get(&id).and_then(|node| node.pod.as_ref());
    member.is_some_and(|member| member.registered && !member.fenced)
        && pod.is_some_and(|pod| pod.ready && !pod.terminating)
}

proptest! {
    #![proptest_config(cases(800, 4000))]

    #[test]
    fn never_two_nodes_down_by_the_operators_hand(state in any_situation()) {
        let decision = decide(&state);
        let Some(down) = decision.step.as_ref().and_then(Step::takes_down) else { return Ok(()) };
        let Some(metadata) = &state.metadata else {
            // Without a Raft leader the cluster serves no client, and only an unready pod may go.
            let pod = state.nodes[&down].pod.as_ref().expect("an evicted pod exists");
            prop_assert!(!pod.ready);
            return Ok(());
        };
        if !serves(&state, down) {
            return Ok(());
        }
        // A released node is about to be removed, and holds nothing.
        for other in metadata.members.keys().filter(|id| **id != down && state.nodes.contains_key(id)) {
            prop_assert!(
                serves(&state, *other) || state.is_released(*other),
                "{down} goes while {other} is down: {:?}", decision
            );
        }
        if matches!(decision.step, Some(Step::Evict(_) | Step::DeletePod(_))) {
            let granted = Some(StopGrant { node: down, obstacle: None });
            prop_assert_eq!(&metadata.stop_grant, &granted, "a node that serves needs a grant to stop");
        } else {
            prop_assert_eq!(&metadata.stop_grant, &None);
        }
        let lag = |(id, node): (&i32, &ClusterMember)| *id != down && node.out_of_sync > 0;
        let only_it_lags = metadata.members[&down].out_of_sync > 0 && !metadata.members.iter().any(lag);
        prop_assert!(metadata.under_replicated == 0 || only_it_lags, "others lack replicas");
    }

    /// The API server refuses such an eviction again and again.
    #[test]
    fn no_pod_is_evicted_against_the_operators_own_disruption_budget(state in any_situation()) {
        let decision = decide(&state);
        if let Some(Step::Evict(_)) = &decision.step {
            let is_ready = |id: i32| {
                let pod = state.nodes.get(&id).and_then(|node| node.pod.as_ref());
                pod.is_some_and(|pod| pod.ready && !pod.terminating)
            };
            let mut replicas = 0..state.pools[0].current_replicas.unwrap_or(0);
            let is_allowed = decision.max_unavailable > 0 && replicas.all(is_ready);
            prop_assert!(is_allowed, "{:?}", decision);
        }
    }

    #[test]
    fn only_pods_without_a_running_broker_go_without_a_question(state in any_situation()) {
        if let Some(Step::ReplaceDead(pods)) = decide(&state).step {
            for pod in pods {
                let seen = state.nodes[&pod.node].pod.as_ref().expect("an evicted pod exists");
                prop_assert!(!seen.running && pod.uid == seen.uid);
                prop_assert_eq!(pod.resource_version.as_ref(), Some(&seen.resource_version));
            }
        }
    }

    #[test]
    fn a_refused_drain_is_reported_and_not_repeated(mut state in any_situation()) {
        let Some(step @ Step::Drain(_)) = decide(&state).step else { return Ok(()) };
        let problem = Problem { reason: "DrainRefused", message: "too few nodes".to_owned() };
        state.refused_steps.push((step.clone(), problem.clone()));
        let decision = decide(&state);
        prop_assert!(decision.problems.contains(&problem));
        prop_assert_ne!(decision.step, Some(step));
    }

    #[test]
    fn a_stateful_set_is_never_larger_than_the_spec_and_what_is_there(state in any_situation()) {
        let pool = &state.pools[0];
        let is_there = |node: &&NodeState| node.pod.is_some() || node.claim.is_some();
        let ends = state.nodes.values().filter(is_there).map(|node| node.ordinal + 1);
        let there = ends.max().unwrap_or(0).max(pool.current_replicas.unwrap_or(0));
        let size = decide(&state).replicas[&pool.name];
        prop_assert!(size <= pool.desired_replicas.max(there));
    }

    #[test]
    fn no_new_pod_gets_the_id_of_another_pools_node(state in any_situation()) {
        let size = decide(&state).replicas["main"];
        // The size of a pool without a StatefulSet follows from its pods.
        let pods = state.nodes.values().filter(|node| node.pod.is_some());
        let end = pods.map(|node| node.ordinal + 1).max().unwrap_or(0);
        let present = state.pools[0].current_replicas.unwrap_or(end);
        for id in state.other_claims.keys().filter(|id| (present..size).contains(*id)) {
            let node = state.nodes.get(id);
            prop_assert!(node.is_some_and(|node| node.claim.is_some()), "node {id} is new");
        }
    }

    #[test]
    fn a_stateful_set_is_never_smaller_than_who_holds_something(mut state in any_situation()) {
        state.other_claims.clear();
        let decision = decide(&state);
        let pool = &state.pools[0];
        let size = decision.replicas[&pool.name];
        prop_assert!(size >= pool.desired_replicas);
        let Some(metadata) = &state.metadata else {
            prop_assert!(size >= pool.current_replicas.unwrap_or(0), "with Raft out of reach nothing shrinks");
            return Ok(());
        };
        for (id, node) in &metadata.members {
            let Some((_, ordinal)) = state.place(*id) else { continue };
            let it = &state.nodes[id];
            if it.pod.is_none() && it.claim.is_none() && ordinal >= pool.current_replicas.unwrap_or(0) {
                continue;
            }
            let holds = (node.registered && (!node.draining || node.replicas > 0)) || node.votes || node.wants_vote;
            prop_assert!(!holds || ordinal < size, "node {id} holds something, but would have no pod");
        }
    }

    #[test]
    fn nothing_is_done_to_what_belongs_to_nobody_known(state in any_situation()) {
        let decision = decide(&state);
        let Some(step) = decision.step else { return Ok(()) };
        let node = match &step {
            Step::PrepareStop(node) | Step::CancelStop(node) | Step::Drain(node) | Step::CancelDrain(node) | Step::Promote(node)
            | Step::Demote(node) | Step::Remove(node) => Some(*node),
            Step::Evict(pod) | Step::DeletePod(pod) => Some(pod.node),
            _ => None,
        };
        prop_assert!(node.is_none_or(|node| state.nodes.contains_key(&node)));
        match step {
            Step::Drain(node) => prop_assert!(!state.is_desired(node), "a node that the spec asks for is not drained"),
            Step::Fill(nodes) => {
                let joined = |id: &i32| state.is_desired(*id) && serves(&state, *id);
                prop_assert!(nodes.iter().all(joined), "{nodes:?}");
            }
            Step::Remove(node) => {
                prop_assert!(state.is_released(node) && state.nodes[&node].pod.is_none());
            }
            Step::DeleteClaim(claim) => {
                let marked = state.lost_volumes();
                let is_it = |node: &NodeState| node.claim.as_ref().is_some_and(|it| it.uid == claim.uid);
                let of = state.nodes.iter().find(|(_, node)| is_it(node));
                prop_assert!(of.is_some_and(|(id, _)| marked.contains(id)), "a volume is deleted only if a person asks for it");
            }
            _ => {}
        }
    }

    /// An operation without progress is reported as stalled, so only a silent wait has no end.
    #[test]
    fn no_difference_from_the_spec_is_silent(state in any_situation()) {
        let decision = decide(&state);
        let pool = &state.pools[0];
        let is_silent = decision.step.is_none() && decision.operation.is_none() && decision.problems.is_empty();
        if !is_silent || pool.current_replicas != Some(decision.replicas[&pool.name]) {
            return Ok(());
        }
        prop_assert_eq!(pool.current_replicas, Some(pool.desired_replicas));
        for id in 0..pool.desired_replicas {
            prop_assert!(serves(&state, id) && !state.is_outdated(&state.nodes[&id]), "node {}", id);
        }
        let members = state.metadata.iter().flat_map(|metadata| metadata.members.keys());
        let surplus: Vec<&i32> = members.filter(|id| state.nodes.contains_key(id) && !state.is_desired(**id)).collect();
        prop_assert!(surplus.is_empty(), "{surplus:?}");
    }

    #[test]
    fn a_suspended_pool_gets_its_size_back(mut state in any_situation()) {
        state.suspended = true;
        let decision = decide(&state);
        let size = decision.former_sizes["main"];
        prop_assert_eq!((&decision.step, decision.replicas["main"]), (&None, 0));
        prop_assert!(state.pools[0].current_replicas.is_none_or(|current| current == size));

        state.suspended = false;
        state.metadata = None;
        state.pools[0].stopped = true;
        state.pools[0].current_replicas = Some(size);
        state.nodes.values_mut().for_each(|node| node.pod = None);
        let decision = decide(&state);
        prop_assert_eq!(&decision.step, &None);
        prop_assert!(decision.replicas["main"] >= size);
    }

    #[test]
    fn a_wrong_identity_stops_everything(state in any_situation()) {
        let wrong = state.nodes.iter().any(|(id, node)| {
            node.pod.as_ref().and_then(|pod| pod.report.as_ref()).is_some_and(|report| report.node_id != *id)
        });
        if wrong {
            let decision = decide(&state);
            prop_assert!(decision.step.is_none() && !decision.problems.is_empty() && decision.max_unavailable == 0);
        }
    }
}
