//! The voters of the Raft group: as many as the spec says, and none on a node that is leaving. They
//! change one at a time, and a new voter is added before an old one goes, so that the quorum never
//! becomes smaller than necessary. They are spread over the zones.

use super::decision::Step;
use super::kinds::{SCALE_DOWN, VOTER_CHANGE};
use super::recommendation::Recommendation;
use super::state::{ClusterMetadata, ClusterState};

pub(super) fn change(state: &ClusterState) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    // A person decides about nodes that belong to no pool.
    let is_known = |id: &i32| state.nodes.contains_key(id);
    // A surplus node may have died before it became a voter. Then it never becomes one.
    let needless = metadata.members.iter().find(|(id, member)| {
        member.wants_vote && !member.votes && is_known(id) && !state.is_desired(**id)
    });
    if let Some((id, _)) = needless {
        return Recommendation::step(
            VOTER_CHANGE,
            format!("Keeping node {id} a learner"),
            Step::Demote(*id),
        );
    }
    let changing = metadata
        .members
        .iter()
        .find(|(_, member)| member.votes != member.wants_vote);
    if let Some((id, member)) = changing {
        let role = if member.wants_vote {
            "a voter"
        } else {
            "a learner"
        };
        return Recommendation::in_progress(
            VOTER_CHANGE,
            format!("Waiting until node {id} is {role}"),
        );
    }
    // A surplus node may never come back, so nothing waits for it.
    let is_awaited = |id: &i32| state.is_desired(*id);
    if metadata.stop_grant.is_some() || state.down().iter().any(is_awaited) {
        return Recommendation::Nothing;
    }
    let stays = |id: &i32| state.is_desired(*id) && !metadata.members[id].draining;
    let (staying, leaving): (Vec<i32>, Vec<i32>) = metadata
        .members
        .iter()
        .filter(|(id, member)| member.votes && is_known(id))
        .map(|(id, _)| *id)
        .partition(|id| stays(id));
    let is_needed = |id: &i32| {
        staying.len() < state.desired_voters
            || (staying.len() == state.desired_voters
                && leaving.is_empty()
                && is_in_emptier_zone(state, &staying, *id))
    };
    if let Some(id) = next_voter(state, metadata, &staying, stays).filter(is_needed) {
        return Recommendation::step(
            VOTER_CHANGE,
            format!("Making node {id} a voter"),
            Step::Promote(id),
        );
    }
    // The Raft leader is the last one to go, because it has to hand over its leadership first.
    let leader_last = |id: i32| (metadata.leader != id, id);
    let has_spare_voter = staying.len() + leaving.len() > state.desired_voters;
    // Voters that are down go first, because the quorum needs them least. Next are those that a
    // scale-down waits for.
    let leaving = leaving
        .into_iter()
        .max_by_key(|id| (state.is_down(*id), !state.is_desired(*id), leader_last(*id)));
    let surplus = || {
        let voters = staying.iter().copied();
        voters.max_by_key(|id| (voters_near(state, &staying, *id), leader_last(*id)))
    };
    match leaving.or_else(surplus) {
        Some(id) if has_spare_voter => Recommendation::step(
            VOTER_CHANGE,
            format!("Making voter {id} a learner"),
            Step::Demote(id),
        ),
        Some(id) if !state.is_desired(id) => await_replacement(state, metadata, id),
        _ => Recommendation::Nothing,
    }
}

/// Reports a surplus voter that has to stay. A node that a person has drained never replaces it.
fn await_replacement(
    state: &ClusterState,
    metadata: &ClusterMetadata,
    voter: i32,
) -> Recommendation {
    let mut members = metadata.members.iter();
    let advice = members
        .find(|(id, member)| state.is_desired(**id) && member.draining && !member.votes)
        .map(|(id, _)| format!(". Cancel the drain of node {id}, or add a node"))
        .unwrap_or_default();
    let message = format!("Waiting for a node that can replace voter {voter}{advice}");
    Recommendation::in_progress(SCALE_DOWN, message)
}

fn zone(state: &ClusterState, id: i32) -> Option<&str> {
    state.nodes.get(&id)?.pod.as_ref()?.zone.as_deref()
}

/// How many voters are in the zone of a node, and how many in its pool. The voters are spread over the
/// zones first, so that the quorum survives the loss of one.
fn voters_near(state: &ClusterState, voters: &[i32], id: i32) -> (usize, usize) {
    let pool = |id: i32| state.place(id).map(|(pool, _)| pool.name.as_str());
    let in_zone = voters
        .iter()
        .filter(|voter| zone(state, **voter) == zone(state, id));
    let in_pool = voters.iter().filter(|voter| pool(**voter) == pool(id));
    (in_zone.count(), in_pool.count())
}

/// The node to become the next voter: one from the zone, and then from the pool, with the fewest voters.
fn next_voter(
    state: &ClusterState,
    metadata: &ClusterMetadata,
    voters: &[i32],
    stays: impl Fn(&i32) -> bool,
) -> Option<i32> {
    let candidates = metadata
        .members
        .iter()
        .filter(|(id, member)| stays(id) && member.is_active() && !member.votes);
    candidates
        .map(|(id, _)| *id)
        .min_by_key(|id| (voters_near(state, voters, *id), *id))
}

/// Whether the voters are spread better if this node votes in place of one from another zone. The first
/// voters are chosen before the zones of the pods are known.
fn is_in_emptier_zone(state: &ClusterState, voters: &[i32], id: i32) -> bool {
    let in_zone_of = |id: i32| voters_near(state, voters, id).0;
    let in_zones = voters.iter().filter(|voter| zone(state, **voter).is_some());
    let most = in_zones.map(|voter| in_zone_of(*voter)).max().unwrap_or(0);
    zone(state, id).is_some() && in_zone_of(id) + 2 <= most
}
