//! Replaces pods that are not what they should be, one node at a time.
//!
//! A node that serves is replaced in three steps, and each is decided from the observed state:
//! 1. The cluster grants the node's stop and moves its leaderships away. It grants one stop at a
//!    time, and only if no data becomes unavailable.
//! 2. The pod is evicted.
//! 3. The next node waits until this one is back in every ISR, and has its [leaders](super::leaders) back.
//!
//! If the spec changes back meanwhile, the grant is cancelled. [`replace_outdated_pods`] takes these
//! steps. The two functions before it replace pods without a grant. None of them takes a pod that Kubernetes
//! would not create again.

use std::collections::BTreeSet;

use super::decision::{PodRef, Step};
use super::kinds::{FORM, ROLL, VOLUME_REPLACEMENT};
use super::lost_volumes::delete_lost_volume;
use super::recommendation::Recommendation;
use super::state::{ClusterMember, ClusterMetadata, ClusterState, NodeState, PodState, StopGrant};
use super::wait::{await_nodes, await_replicas, first_to_await, kind_of_wait, wait_for_node};
use super::{causes, leaders, voters};

/// Reports the pools whose pods stay, because Kubernetes would not create new ones.
pub(super) fn report_refused_pods(state: &ClusterState) -> Recommendation {
    let refusals = state.pools.iter().filter_map(|it| it.pod_refusal.as_ref());
    refusals.fold(Recommendation::Nothing, |first, it| {
        let stuck = Recommendation::problem(ROLL, it.reason, it.message.clone());
        first.or_else(|| with_progress(state, stuck))
    })
}

fn is_pod_refused(state: &ClusterState, id: i32) -> bool {
    state
        .place(id)
        .is_some_and(|(pool, _)| pool.pod_refusal.is_some())
}

/// Replaces outdated pods whose brokers are not running, all at once. They serve no client, so
/// there is nothing to wait for. This way a broken image heals as soon as the spec is corrected.
pub(super) fn replace_dead_pods(state: &ClusterState) -> Recommendation {
    let dead_pod = |(id, node): (&i32, &NodeState)| {
        let pod = node
            .pod
            .as_ref()
            .filter(|pod| !pod.running && state.is_outdated(node) && !is_pod_refused(state, *id))?;
        Some(PodRef::unchanged(*id, pod))
    };
    let pods: Vec<PodRef> = state.nodes.iter().filter_map(dead_pod).collect();
    if pods.is_empty() {
        return Recommendation::Nothing;
    }
    let names: Vec<&str> = pods.iter().map(|pod| pod.name.as_str()).collect();
    let message = format!(
        "Replacing {}, whose brokers are not running",
        names.join(", ")
    );
    with_progress(
        state,
        Recommendation::step(ROLL, message, Step::ReplaceDead(pods)),
    )
}

/// Replaces outdated pods that are not ready while there is no Raft leader, each after the previous
/// one runs. This way a lost quorum heals once the spec is corrected.
///
/// Without a leader no stop can be granted, but the cluster serves no client either.
pub(super) fn restore_raft_leader(state: &ClusterState) -> Recommendation {
    if state.metadata.is_some() {
        return Recommendation::Nothing;
    }
    let outdated = state.outdated();
    if outdated.is_empty() {
        let has_nodes = state.nodes.values().any(|node| node.pod.is_some())
            || state.pools.iter().any(|pool| pool.desired_replicas > 0);
        if !has_nodes {
            return Recommendation::Nothing;
        }
        let kind = if state.formed {
            kind_of_wait(state)
        } else {
            FORM
        };
        let why = causes::of_missing_leader(state);
        let message =
            format!("Waiting for a Raft leader: a majority of the voters must run. {why}");
        return Recommendation::in_progress(kind, message);
    }
    // A pod that fits on no machine may never run, so nothing waits for it.
    let is_restarting = |(_, node): &(&i32, &NodeState)| {
        node.pod
            .as_ref()
            .is_none_or(|pod| pod.terminating || !(pod.running || pod.unschedulable))
    };
    let mut expected = state.nodes.iter().filter(|(_, node)| {
        state
            .pool(&node.pool)
            .and_then(|pool| pool.current_replicas)
            .is_some_and(|current| node.ordinal < current)
    });
    if let Some((id, node)) = expected.find(is_restarting) {
        let message = format!(
            "There is no Raft leader. Waiting until pod {} of pool {} runs. {}",
            node.ordinal,
            node.pool,
            causes::of_node(state, *id)
        );
        return with_progress(state, Recommendation::wait(ROLL, message));
    }
    let unready = outdated.iter().find_map(|id| {
        let pod = state.nodes[id].pod.as_ref().filter(|pod| !pod.ready)?;
        (!is_pod_refused(state, *id)).then(|| PodRef::new(*id, pod))
    });
    let recommendation = match unready {
        Some(pod) => {
            let message = format!(
                "There is no Raft leader. Replacing {}, which is not ready",
                pod.name
            );
            Recommendation::step(ROLL, message, Step::Evict(pod))
        }
        None => Recommendation::wait(
            ROLL,
            format!(
                "Waiting for a Raft leader, which decides whether a node may stop. {}",
                causes::of_missing_leader(state)
            ),
        ),
    };
    with_progress(state, recommendation)
}

/// Takes the next step of replacing outdated pods, and pods whose volume is to be replaced.
pub(super) fn replace_outdated_pods(state: &ClusterState) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    let lost_volumes = state.lost_volumes();
    let to_replace = nodes_to_replace(state);
    let kind = if lost_volumes.is_empty() {
        ROLL
    } else {
        VOLUME_REPLACEMENT
    };
    let Some(grant) = &metadata.stop_grant else {
        let next = if !to_replace.is_empty() {
            stop_next_node(state, metadata, kind, &to_replace, &lost_volumes)
        } else if state.down().is_empty() {
            leaders::end_roll(state)
        } else {
            await_nodes(state)
        };
        return with_progress(state, next);
    };
    let id = grant.node;
    let node = state.nodes.get(&id);
    let pod = node.and_then(|node| node.pod.as_ref());
    let recommendation = if let Some(pod) = pod.filter(|_| to_replace.contains(&id)) {
        replace_granted_node(state, metadata, kind, grant, pod, &lost_volumes)
    } else if node.is_some() && state.is_down(id) {
        wait_for_node(state, kind, id)
    } else if to_replace.is_empty() {
        await_nodes(state)
    } else if node.is_some() {
        cancel_unneeded_stop(state)
    } else {
        // The operator can't stop a node that belongs to no pool. An unused grant expires.
        let message = format!(
            "Waiting until the stop grant of node {id} expires, which takes at most five minutes"
        );
        Recommendation::wait(kind, message)
    };
    with_progress(state, recommendation)
}

/// The nodes whose pod is outdated or has a lost volume. Pods that would not start again stay.
fn nodes_to_replace(state: &ClusterState) -> BTreeSet<i32> {
    let mut nodes = state.outdated();
    nodes.extend(state.lost_volumes());
    nodes.retain(|id| {
        let pool = state.place(*id).map(|(pool, _)| pool);
        pool.is_some_and(|pool| pool.pod_refusal.is_none())
    });
    nodes
}

/// Cancels the stop grant of a node that no longer needs a replacement, because the spec has
/// changed since the stop was granted.
pub(super) fn cancel_unneeded_stop(state: &ClusterState) -> Recommendation {
    let grant = state
        .metadata
        .as_ref()
        .and_then(|metadata| metadata.stop_grant.as_ref());
    match grant.map(|grant| grant.node) {
        Some(id)
            if state.nodes.contains_key(&id)
                && !state.is_down(id)
                && !nodes_to_replace(state).contains(&id) =>
        {
            Recommendation::step(
                ROLL,
                format!("Cancelling the stop of node {id}"),
                Step::CancelStop(id),
            )
        }
        _ => Recommendation::Nothing,
    }
}

/// Evicts the pod of a node whose stop is granted, unless the cluster has changed since.
///
/// The grant has already moved leaderships away. The partitions that the node still leads have no
/// other replica.
fn replace_granted_node(
    state: &ClusterState,
    metadata: &ClusterMetadata,
    kind: &'static str,
    grant: &StopGrant,
    pod: &PodState,
    lost_volumes: &BTreeSet<i32>,
) -> Recommendation {
    let id = grant.node;
    // Another node may have gone down since the grant. Two nodes must not be down at once.
    let mut others = state.down();
    others.remove(&id);
    let unready = unready_members(state, metadata);
    if unready.contains(&id) {
        let is_spare = voters::can_spare(state, id);
        others.retain(|other| !unready.contains(other) && (state.is_desired(*other) || !is_spare));
    }
    if let Some(other) = first_to_await(state, &others) {
        return wait_for_node(state, kind, other);
    }
    if do_others_lag(metadata, id) {
        return await_replicas(state, metadata, kind);
    }
    if let Some(obstacle) = &grant.obstacle {
        let message = format!(
            "Waiting until node {id} can stop: {obstacle}. `chronik cluster status` names the nodes that have to recover"
        );
        return Recommendation::wait(kind, message);
    }
    let has_other_voter = metadata
        .members
        .iter()
        .any(|(other, member)| *other != id && member.votes && !member.fenced);
    if metadata.leader == id && has_other_voter {
        return Recommendation::step(
            kind,
            format!("Moving the Raft leadership away from node {id}"),
            Step::TransferRaftLeadership,
        );
    }
    delete_lost_volume(state, kind, id, lost_volumes).unwrap_or_else(|| {
        Recommendation::step(
            kind,
            format!("Evicting {}", pod.name),
            Step::Evict(PodRef::new(id, pod)),
        )
    })
}

/// Asks for the stop of the next node, once all nodes are back. Called while no stop is granted.
fn stop_next_node(
    state: &ClusterState,
    metadata: &ClusterMetadata,
    kind: &'static str,
    to_replace: &BTreeSet<i32>,
    lost_volumes: &BTreeSet<i32>,
) -> Recommendation {
    let down = state.down();
    // A node that is fenced or not registered is replaced without a grant: it has no leaderships to
    // move away, and the former spec may be what keeps it out of the cluster.
    let is_active = |id: &i32| {
        let member = metadata.members.get(id);
        metadata.leader == *id || member.is_some_and(ClusterMember::is_active)
    };
    let may_lose_volume = |id: &i32| !lost_volumes.contains(id) || state.can_replace_volumes();
    let inactive: BTreeSet<i32> = to_replace
        .iter()
        .copied()
        .filter(|id| !is_active(id) && may_lose_volume(id))
        .collect();
    let unready = unready_members(state, metadata);
    let awaited = down
        .iter()
        .copied()
        .filter(|id| !inactive.contains(id) && !unready.contains(id))
        .collect();
    let awaited = first_to_await(state, &awaited);
    // A dead surplus node stays until others serve in its place, so those that don't serve must not wait for it.
    let may_go = |id: &i32| {
        awaited.is_none_or(|other| {
            !state.is_desired(other) && !lost_volumes.contains(id) && voters::can_spare(state, *id)
        })
    };
    if let Some(id) = inactive.iter().copied().find(may_go)
        && let Some(pod) = &state.nodes[&id].pod
    {
        return delete_lost_volume(state, kind, id, lost_volumes).unwrap_or_else(|| {
            Recommendation::step(
                kind,
                format!("Replacing {}, which takes no part in the cluster", pod.name),
                Step::Evict(PodRef::new(id, pod)),
            )
        });
    }
    let can_stop = |id: &i32| may_go(id) && !do_others_lag(metadata, *id);
    if let Some(id) = awaited.filter(|_| !unready.iter().any(can_stop)) {
        return wait_for_node(state, kind, id);
    }
    // No ready node stops while others are not ready.
    let next = if unready.is_empty() {
        to_replace
    } else {
        &unready
    };
    let is_registered = |id: &i32| state.member(*id).is_some_and(|member| member.registered);
    if let Some(id) = next.first().filter(|_| !next.iter().any(is_registered)) {
        let why = causes::of_node(state, *id);
        return Recommendation::wait(kind, format!("Waiting until node {id} joins. {why}"));
    }
    let candidates = next.iter().copied().filter(is_registered).filter(can_stop);
    // The Raft leader is the last one, so that the leadership moves only once.
    match candidates.max_by_key(|id| (metadata.leader != *id, *id)) {
        Some(id) => leaders::elect(state, kind).or_else(|| {
            let message = format!("Preparing node {id} to stop");
            Recommendation::step(kind, message, Step::PrepareStop(id))
        }),
        None => await_replicas(state, metadata, kind),
    }
}

/// Members of the cluster with an outdated pod whose broker runs, and which is not ready. The former
/// template may be the reason, for example with an injected container, so the roll does not wait for
/// them.
fn unready_members(state: &ClusterState, metadata: &ClusterMetadata) -> BTreeSet<i32> {
    let is_unready = |id: &i32| {
        let node = &state.nodes[id];
        let pod = node.pod.as_ref();
        pod.is_some_and(|pod| pod.running && !pod.ready) && !state.has_lost_volume(*id)
    };
    let is_active = |id: &i32| {
        let member = metadata.members.get(id);
        member.is_some_and(ClusterMember::is_active)
    };
    let mut nodes = state.outdated();
    nodes.retain(|id| is_unready(id) && is_active(id) && !is_pod_refused(state, *id));
    nodes
}

/// Whether partitions are under-replicated because of other nodes than this one.
///
/// The node's own replicas don't count: they are out of sync while it restarts anyway, and the
/// restart may be what they need.
fn do_others_lag(metadata: &ClusterMetadata, id: i32) -> bool {
    let lags = |id: i32| {
        metadata
            .members
            .get(&id)
            .is_some_and(|member| member.out_of_sync > 0)
    };
    let only_this_lags = lags(id)
        && metadata
            .members
            .keys()
            .all(|other| *other == id || !lags(*other));
    metadata.under_replicated > 0 && !only_this_lags
}

/// Adds how many nodes have an up-to-date pod. A node whose pod is being replaced counts among the others.
fn with_progress(state: &ClusterState, recommendation: Recommendation) -> Recommendation {
    if state.outdated().is_empty() && state.previous_kind() != Some(ROLL) {
        return recommendation;
    }
    let needs_pod = |node: &&NodeState| {
        let size = state.pool(&node.pool).and_then(|it| it.current_replicas);
        node.pod.is_some() || size.is_some_and(|size| node.ordinal < size)
    };
    let is_done = |node: &&NodeState| {
        node.pod.as_ref().is_some_and(|pod| !pod.terminating) && !state.is_outdated(node)
    };
    let nodes = state.nodes.values().filter(needs_pod);
    recommendation.with_progress(nodes.clone().filter(is_done).count(), nodes.count())
}
