//! `spec.replaceLostVolumes`: replaces the local volumes of a machine that is gone.
//!
//! Nothing is marked. Each claim is deleted only if all guards allow it at that moment, so a machine that
//! returns, or another node that fails, ends a replacement that has begun.

use super::causes;
use super::decision::{PodRef, Step};
use super::kinds::VOLUME_REPLACEMENT;
use super::lost_volumes::{NO_RAFT_LEADER, VOLUME_NEEDED, describe_only_copies};
use super::machines::{Machine, MachineState, how_to_return, lost_machine, needs_volume};
use super::recommendation::Recommendation;
use super::state::{
    ClaimPhase, ClaimState, ClusterMetadata, ClusterState, NodeState, OnlyCopies, PodState,
};
use crate::names;
use crate::text::nodes;

/// Why a volume is not replaced now.
enum Guard {
    /// It is replaced once this has happened.
    Until(String),
    /// It is replaced once this other node serves.
    Node(i32),
    /// It is kept for this reason, which may last.
    Because(String),
}

pub(super) fn replace_volumes(state: &ClusterState) -> Recommendation {
    let ids = state.nodes.keys().filter(|_| state.replaces_lost_volumes);
    ids.fold(Recommendation::Nothing, |first, id| {
        first.or_else(|| recommend(state, *id).unwrap_or(Recommendation::Nothing))
    })
}

fn recommend(state: &ClusterState, id: i32) -> Option<Recommendation> {
    let node = &state.nodes[&id];
    let pod = node.pod.as_ref()?;
    let Some(claim) = next_claim(state, id) else {
        return release_claims(id, node, pod);
    };
    let loss = lost_machine(state, id)?;
    Some(match guard(state, id, pod) {
        None => Recommendation::step(
            VOLUME_REPLACEMENT,
            format!("Deleting the volume claim {}: {loss}", claim.name),
            Step::DeleteClaim(claim.into()),
        ),
        Some(Guard::Until(event)) => {
            Recommendation::in_progress(VOLUME_REPLACEMENT, waiting(state, id, &loss, &event))
        }
        Some(Guard::Node(other)) => {
            Recommendation::in_progress(VOLUME_REPLACEMENT, waiting_for(state, id, &loss, other))
        }
        Some(Guard::Because(why)) => {
            let message = format!(
                "The operator does not replace a volume, because {why}: {loss}{}. Bring the machine back if you can. {}",
                how_to_return(state, id),
                how_to_give_up(state, id, pod)
            );
            Recommendation::problem(VOLUME_REPLACEMENT, VOLUME_NEEDED, message)
        }
    })
}

/// A marked volume is replaced only with a Raft leader, and once all nodes that are down are marked.
fn how_to_give_up(state: &ClusterState, id: i32, pod: &PodState) -> String {
    if state.metadata.is_none() && state.nodes.len() > 1 {
        return "A leader needs a majority of the voters, so bring back those that are down. If most of them have \
                lost their volumes, follow \"Losing most voters\" in the manual.".to_owned();
    }
    let advice = format!(
        "To give the volume up with all that only it has, annotate pod {} with {}=true.",
        pod.name,
        names::REPLACE_VOLUME
    );
    let mut others = Vec::from_iter(state.down());
    others.retain(|other| *other != id && !state.has_lost_volume(*other));
    if others.is_empty() {
        return advice;
    }
    format!(
        "{advice} That takes effect once each other node that is down ({}) is back or annotated too.",
        nodes(&others)
    )
}

fn waiting(state: &ClusterState, id: i32, loss: &str, event: &str) -> String {
    let advice = how_to_return(state, id);
    format!("Waiting to replace a volume until {event}: {loss}{advice}")
}

fn waiting_for(state: &ClusterState, id: i32, loss: &str, other: i32) -> String {
    let message = waiting(state, id, loss, &format!("node {other} is back"));
    format!("{message}. {}", causes::of_other_node(state, other))
}

/// What the replacement of a node's volume waits for.
pub(super) fn wait_message(state: &ClusterState, id: i32) -> Option<String> {
    next_claim(state, id)?;
    match guard(state, id, state.nodes[&id].pod.as_ref()?)? {
        Guard::Until(event) => Some(waiting(state, id, &lost_machine(state, id)?, &event)),
        Guard::Node(other) => Some(waiting_for(state, id, &lost_machine(state, id)?, other)),
        Guard::Because(_) => None,
    }
}

fn is_lost(claim: &ClaimState) -> bool {
    claim.machine.as_ref().is_some_and(Machine::is_missing)
}

/// The next claim that the operator wants to delete. The other volumes are of no use without the first one,
/// which has the metadata. That one goes last, so that it shows until the end what is to be done.
pub(super) fn next_claim(state: &ClusterState, id: i32) -> Option<&ClaimState> {
    let node = state.nodes.get(&id)?;
    if !state.replaces_lost_volumes || !needs_volume(state, id) {
        return None;
    }
    let first = node.claim.as_ref();
    let are_all_lost = first.is_some_and(|it| is_lost(it) && !it.terminating);
    node.claims().map(|(_, claim)| claim).find(|claim| {
        let has_volume = claim.phase != ClaimPhase::Pending && !claim.terminating;
        has_volume && (are_all_lost || is_lost(claim))
    })
}

/// A pod that is on a machine keeps its deleted claims from going.
fn release_claims(id: i32, node: &NodeState, pod: &PodState) -> Option<Recommendation> {
    let holds_claim = node.claims().any(|(_, it)| it.terminating && is_lost(it));
    (holds_claim && !pod.running && !pod.terminating).then(|| {
        Recommendation::step(
            VOLUME_REPLACEMENT,
            format!("Replacing {}", pod.name),
            Step::ReplaceDead(vec![PodRef::unchanged(id, pod)]),
        )
    })
}

/// Whether there is no Raft leader, or too many nodes are down for their volumes to be replaced.
pub fn is_outage(state: &ClusterState) -> bool {
    let metadata = state.metadata.as_ref();
    metadata.is_none_or(|it| are_many(state.down().len(), it))
}

/// So many machines rarely fail at once. More likely a zone is cut off, or the Nodes were deleted by mistake.
fn are_many(away: usize, metadata: &ClusterMetadata) -> bool {
    away > 1 && away * 3 >= metadata.members.len()
}

fn guard(state: &ClusterState, id: i32, pod: &PodState) -> Option<Guard> {
    if pod.running || pod.terminating {
        let event = format!("Kubernetes has removed pod {}", pod.name);
        return Some(Guard::Until(event));
    }
    let Some(metadata) = &state.metadata else {
        return Some(Guard::Because(NO_RAFT_LEADER.to_owned()));
    };
    let copies = state.only_copies_of_absent(id);
    if let Some(why) = describe_only_copies(&copies) {
        return Some(Guard::Because(why));
    }
    if copies == OnlyCopies::Unknown {
        let event = "the brokers confirm that other nodes have its partitions";
        return Some(Guard::Until(event.to_owned()));
    }
    let mut away = state.down();
    away.insert(id);
    let is_beyond_return =
        |other: &i32| next_claim(state, *other).is_some() || state.has_lost_volume(*other);
    // Among them is the node whose volume was replaced last.
    if let Some(other) = away.iter().find(|it| !is_beyond_return(it)) {
        return Some(Guard::Node(*other));
    }
    if are_many(away.len(), metadata) {
        let away = nodes(&Vec::from_iter(away));
        let why = format!("a third of the nodes or more are away ({away})");
        return Some(Guard::Because(why));
    }
    let claims = state.nodes[&id].claims();
    let mut machines = claims.filter_map(|(_, claim)| claim.machine.as_ref());
    if machines.any(|it| it.state == MachineState::Missing) {
        let event = "its machine has had time to return (spec.replaceLostVolumesAfter)";
        return Some(Guard::Until(event.to_owned()));
    }
    let mut serving = metadata.members.iter().filter(|(_, it)| it.is_active());
    let (other, _) = serving.find(|(_, it)| it.out_of_sync > it.adding)?;
    Some(Guard::Until(format!(
        "the replicas of node {other} are in sync"
    )))
}
