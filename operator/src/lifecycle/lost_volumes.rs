//! Replaces volumes that a person has marked as lost. A volume that turns out to have the only copy of
//! partitions is kept, until a person accepts their loss.

use std::collections::BTreeSet;

use super::causes;
use super::decision::{PodRef, Problem, Step};
use super::kinds::VOLUME_REPLACEMENT;
use super::recommendation::Recommendation;
use super::state::{ClusterState, OnlyCopies};
use crate::names;
use crate::text::{count, first_names};

pub(super) const VOLUME_NEEDED: &str = "VolumeNeeded";
/// A reason to keep a volume. It fits into a sentence.
pub(super) const NO_RAFT_LEADER: &str =
    "there is no Raft leader to say whether other nodes have its partitions";

/// Keeps the note on the first claim of each marked node that says whether it has only copies. Otherwise the
/// next restart of the node would make the volume look lost.
pub(super) fn hold_claims(state: &ClusterState) -> Recommendation {
    for (&id, node) in &state.nodes {
        let Some(claim) = node.claim.as_ref().filter(|claim| !claim.terminating) else {
            continue;
        };
        let held = (node.is_marked() || node.has_marked_claim()) && state.has_only_copies(id);
        if held != claim.held {
            let message = format!("Noting whether the volume of node {id} is needed");
            let claim = claim.into();
            return Recommendation::step(
                VOLUME_REPLACEMENT,
                message,
                Step::HoldClaim { claim, held },
            );
        }
    }
    Recommendation::Nothing
}

/// Why data may be lost with a volume, if that is known. It fits into a sentence.
pub(super) fn describe_only_copies(copies: &OnlyCopies) -> Option<String> {
    match copies {
        OnlyCopies::Partitions { names, total } => Some(format!(
            "no other node can take over {} ({})",
            count(*total, "partition"),
            first_names(names, *total)
        )),
        OnlyCopies::Damaged(total) => Some(format!(
            "it may have the only intact copy of {} with damage",
            count(*total, "partition")
        )),
        OnlyCopies::Nothing | OnlyCopies::Unknown => None,
    }
}

/// Why a marked volume is kept, and whether that may end without a person.
fn why_needed(state: &ClusterState, id: i32) -> (String, bool) {
    let Some(copies) = state.only_copies(id) else {
        let why = "no other node could take over some partitions when it last served";
        return (why.to_owned(), false);
    };
    // No replica catches up with a node that does not run.
    let serves = state.nodes[&id].vacated_machine().is_none();
    if let Some(why) = describe_only_copies(&copies) {
        let metadata = state.metadata.as_ref();
        let do_replicas_lag = metadata.is_some_and(|it| it.under_replicated > 0);
        return (why, serves && do_replicas_lag);
    }
    if !serves && state.metadata.is_none() {
        return (NO_RAFT_LEADER.to_owned(), false);
    }
    let why = "the brokers did not answer whether other nodes have its partitions";
    (why.to_owned(), true)
}

fn needed(state: &ClusterState) -> impl Iterator<Item = (i32, (String, bool))> {
    let ids = state.nodes.keys().copied();
    ids.filter(|id| state.is_volume_needed(*id))
        .map(|id| (id, why_needed(state, id)))
}

/// Reports a marked volume that is kept until other replicas have caught up, or the brokers answer.
pub(super) fn await_other_copies(state: &ClusterState) -> Recommendation {
    let Some((id, (why, _))) = needed(state).find(|(_, (_, may_end))| *may_end) else {
        return Recommendation::Nothing;
    };
    let message = format!("Waiting to replace the volume of node {id}: {why}");
    Recommendation::in_progress(VOLUME_REPLACEMENT, message)
}

/// Marked volumes that are kept until a person acts.
pub(super) fn needed_volumes(state: &ClusterState) -> impl Iterator<Item = Problem> {
    let lasting = needed(state).filter(|(_, (_, may_end))| !may_end);
    lasting.map(|(id, (why, _))| {
        let start = match state.nodes[&id].vacated_machine() {
            Some(machine) => format!(
                "Let its pod run on machine {0} again, which is ready: `kubectl uncordon {0}`. When it runs, cordon the machine again. Then move",
                machine.name
            ),
            None => "Move".to_owned(),
        };
        Problem {
            reason: VOLUME_NEEDED,
            message: format!(
                "The volume of node {id} is not replaced, because {why}. {start} such partitions with `chronik topic \
                 reassign TOPIC --to NODES`, or delete their topics. To lose their records, annotate the pod with {}=true. To keep the volume, \
                 remove {} from the pod and then from its claim.",
                names::ACCEPT_DATA_LOSS,
                names::REPLACE_VOLUME
            ),
        }
    })
}

/// Marks the claims of marked pods. A pod may go at any time, and its mark with it.
pub(super) fn mark_claims(state: &ClusterState) -> Recommendation {
    let is_marked = |id: &i32| {
        let pod = state.nodes[id].pod.as_ref();
        pod.is_some_and(|pod| pod.replace_volume)
    };
    let mut marked = state.nodes.keys().filter(|id| is_marked(id));
    let unmarked_claim = |id: &i32| {
        let claim = state.nodes[id].claim.as_ref();
        Some((
            *id,
            claim.filter(|claim| !claim.replace_volume && !claim.terminating)?,
        ))
    };
    match marked.find_map(unmarked_claim) {
        Some((id, claim)) => Recommendation::step(
            VOLUME_REPLACEMENT,
            format!("Marking the volume claim of node {id} as lost"),
            Step::MarkClaim(claim.into()),
        ),
        None => Recommendation::Nothing,
    }
}

/// Deletes one of a node's volume claims, if a person has marked the volume as lost. The claim goes before
/// the pod, because the mark may be on the pod.
pub(super) fn delete_lost_volume(
    state: &ClusterState,
    kind: &'static str,
    id: i32,
    lost_volumes: &BTreeSet<i32>,
) -> Option<Recommendation> {
    let claim = state.nodes[&id].next_lost_claim();
    let claim = claim.filter(|_| lost_volumes.contains(&id))?;
    Some(Recommendation::step(
        kind,
        format!("Deleting the lost volume of node {id}"),
        Step::DeleteClaim(claim.into()),
    ))
}

/// What to do about a node that keeps lost volumes from being replaced. It may have lost its own.
fn advice_for_others(state: &ClusterState) -> Option<String> {
    let mut down = state.down().into_iter();
    let other = down.find(|id| !state.has_lost_volume(*id))?;
    let why = causes::of_other_node(state, other);
    Some(match &state.nodes[&other].pod {
        Some(pod) => format!(
            " {why}. If its volume is lost too, annotate pod {} with {}=true.",
            pod.name,
            names::REPLACE_VOLUME
        ),
        None => format!(" {why}."),
    })
}

/// Replaces lost volumes of nodes whose brokers are not running. Such a node has nothing to move
/// away.
///
/// There must be a Raft leader to confirm that all nodes serve whose volumes are not lost. The only
/// node of a cluster is exempt, because it can't have a leader.
pub(super) fn replace_lost_volumes(state: &ClusterState) -> Recommendation {
    let lost_volumes = state.lost_volumes();
    for &id in &lost_volumes {
        let node = &state.nodes[&id];
        let Some(pod) = node.pod.as_ref().filter(|pod| !pod.running) else {
            continue;
        };
        let is_only_node = state.nodes.len() == 1;
        let others_serve = state.metadata.is_some() && state.can_replace_volumes();
        if !is_only_node && !others_serve {
            let message = format!(
                "The volume of node {id} is not replaced while another node is down or there is no Raft leader, because it \
                 may hold the last copy of some data. Bring the other nodes back first.{}",
                advice_for_others(state).unwrap_or_default()
            );
            return Recommendation::problem(VOLUME_REPLACEMENT, VOLUME_NEEDED, message);
        }
        return delete_lost_volume(state, VOLUME_REPLACEMENT, id, &lost_volumes).unwrap_or_else(
            || {
                Recommendation::step(
                    VOLUME_REPLACEMENT,
                    format!("Replacing {}", pod.name),
                    Step::ReplaceDead(vec![PodRef::unchanged(id, pod)]),
                )
            },
        );
    }
    Recommendation::Nothing
}
