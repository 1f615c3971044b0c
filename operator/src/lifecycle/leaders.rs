//! Gives nodes the leadership of their partitions back, after a restart or a move has taken it away.
//! The brokers do that by themselves, but only every five minutes: a roll would pile all leaders on the
//! nodes that it has not restarted yet.
//!
//! A node that has failed gets nothing back here, because it may fail again.

use super::causes;
use super::decision::Step;
use super::kinds::{FORM, RECOVER, RESTORE, ROLL, UPGRADE};
use super::recommendation::Recommendation;
use super::state::{ClusterMember, ClusterState};
use crate::text::nodes;

/// How often the operator asks for an election, about once a second, before it goes on without. A node
/// can't lead before it has published the addresses of its listeners, which may never come.
pub const MAX_ELECTIONS: u32 = 30;

/// Up-to-date nodes that serve, lead fewer partitions than prefer them, and fulfil `condition`.
fn lacking_leaders(state: &ClusterState, condition: impl Fn(&ClusterMember) -> bool) -> Vec<i32> {
    let stays = |id: i32| {
        state.is_desired(id) && !state.is_down(id) && !state.is_outdated(&state.nodes[&id])
    };
    // The other nodes would lag for as long as it takes to copy partitions, or until a person acts.
    let can_catch_up = |member: &ClusterMember| {
        !member.draining && !member.disk_full && member.adding == 0 && member.offline_replicas == 0
    };
    let members = state.metadata.iter().flat_map(|metadata| {
        let members = metadata.members.iter();
        members.filter(|(id, _)| !metadata.degraded.contains_key(id))
    });
    let lacking = members.filter(|(id, member)| {
        member.leaders < member.preferred_leaders
            && can_catch_up(member)
            && condition(member)
            && stays(**id)
    });
    lacking.map(|(id, _)| *id).collect()
}

/// Elects the preferred leaders if a node that is in sync lacks some of its own.
pub(super) fn elect(state: &ClusterState, kind: &'static str) -> Recommendation {
    let lacking = lacking_leaders(state, |member| member.out_of_sync == 0);
    if lacking.is_empty() || state.elections_left == 0 {
        return Recommendation::Nothing;
    }
    let message = format!("Moving leaders back to {}", nodes(&lacking));
    Recommendation::step(kind, message, Step::ElectLeaders)
}

/// Ends a roll whose pods are all replaced: like the others, the last node catches up and gets its
/// leaders back.
///
/// That may take hours or never happen, so the wait holds up no other change. One of them is the rise of
/// the cluster version after a new image, and the wait goes on after it.
pub(super) fn end_roll(state: &ClusterState) -> Recommendation {
    let Some(kind @ (ROLL | UPGRADE)) = state.previous_kind() else {
        return Recommendation::Nothing;
    };
    if state.elections_left == 0 {
        return Recommendation::Nothing;
    }
    elect(state, kind).or_else(|| {
        let lagging = lacking_leaders(state, |member| member.out_of_sync > 0);
        // A replica of a partition without a leader can't catch up, and the status must name that.
        let has_offline = state.metadata.as_ref().is_some_and(|it| it.offline > 0);
        if lagging.is_empty() || has_offline {
            return Recommendation::Nothing;
        }
        let members = lagging.iter().filter_map(|id| state.member(*id));
        let message = format!(
            "Waiting until all replicas on {} are in sync. {}",
            nodes(&lagging),
            causes::of_copying(&lagging)
        );
        Recommendation::in_progress(kind, message)
            .with_replicas_to_copy(members.map(|it| it.out_of_sync).sum())
    })
}

/// The last step of an operation that has nothing else left to do.
pub(super) fn end_operation(state: &ClusterState) -> Recommendation {
    match state.previous_kind() {
        None | Some(RECOVER | FORM | RESTORE) => Recommendation::Nothing,
        Some(kind) => elect(state, kind),
    }
}
