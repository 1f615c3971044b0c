//! The voters of the Raft group: as many as the spec says, and none on a node that is leaving. They
//! change one at a time, and a new voter is added before an old one goes, so that the quorum never
//! becomes smaller than necessary. They are spread over the zones.
//!
//! After each change, the voters that are alive and have the metadata are a majority.

use super::causes;
use super::decision::Step;
use super::kinds::{SCALE_DOWN, VOTER_CHANGE};
use super::recommendation::Recommendation;
use super::replacements;
use super::state::{ClusterMetadata, ClusterState};

/// The voters that are not about to become learners. A person decides about nodes that belong to no pool, so
/// those count only for the quorum.
struct Voters<'a> {
    state: &'a ClusterState,
    metadata: &'a ClusterMetadata,
    staying: Vec<i32>,
    /// Surplus nodes, and those that a person drains.
    leaving: Vec<i32>,
}

impl<'a> Voters<'a> {
    fn of(state: &'a ClusterState) -> Option<Self> {
        let metadata = state.metadata.as_ref()?;
        let (staying, leaving) = settled_voters(metadata)
            .filter(|id| state.nodes.contains_key(id))
            .partition(|id| stays(state, *id));
        Some(Self {
            state,
            metadata,
            staying,
            leaving,
        })
    }

    fn has_spare(&self) -> bool {
        self.staying.len() + self.leaving.len() > self.state.desired_voters
    }

    fn lacks_one(&self) -> bool {
        self.staying.len() < self.state.desired_voters
    }

    /// The learners that stay in the cluster.
    fn learners(&self) -> impl Iterator<Item = i32> {
        let members = self.metadata.members.iter();
        let learners = members.filter(|(id, it)| !it.votes && stays(self.state, **id));
        learners.map(|(id, _)| *id)
    }

    /// The node to become the next voter: one from the zone, and then from the pool, with the fewest voters.
    fn candidate(&self) -> Option<i32> {
        let state = self.state;
        let granted = self.metadata.stop_grant.as_ref().map(|grant| grant.node);
        let is_fit = |id: &i32| {
            is_alive(state, *id)
                && !state.is_down(*id)
                && granted != Some(*id)
                && is_majority_alive(state, settled_voters(self.metadata).chain([*id]))
        };
        let candidates = self.learners().filter(is_fit);
        candidates.min_by_key(|id| (voters_near(state, &self.staying, *id), *id))
    }

    /// Voters that are down go first, because the quorum needs them least. Next are those that a scale-down
    /// waits for. The Raft leader is the last one, because it has to hand over its leadership first.
    fn next_to_go(&self) -> Option<i32> {
        let state = self.state;
        let leader_last = |id: i32| (self.metadata.leader != id, id);
        let leaving = self.leaving.iter().copied().max_by_key(|id| {
            let health = (!is_alive(state, *id), state.is_down(*id));
            (health, !state.is_desired(*id), leader_last(*id))
        });
        leaving.or_else(|| {
            let voters = self.staying.iter().copied();
            voters.max_by_key(|id| (voters_near(state, &self.staying, *id), leader_last(*id)))
        })
    }

    /// A voter without which another one can't become a learner now. One that is alive keeps its vote while
    /// the quorum may need it in place of one that is not.
    fn needed_to_demote(&self, id: i32) -> Option<i32> {
        let state = self.state;
        let others = || settled_voters(self.metadata).filter(|other| *other != id);
        let has_majority = is_majority_alive(state, others());
        let is_needed =
            |other: &i32| !has_majority || (is_alive(state, id) && state.nodes.contains_key(other));
        others().filter(is_needed).find(|it| !is_alive(state, *it))
    }
}

fn settled_voters(metadata: &ClusterMetadata) -> impl Iterator<Item = i32> {
    let members = metadata.members.iter();
    let voters = members.filter(|(_, member)| member.votes && member.wants_vote);
    voters.map(|(id, _)| *id)
}

fn stays(state: &ClusterState, id: i32) -> bool {
    state.is_desired(id) && state.member(id).is_some_and(|it| !it.draining)
}

/// Whether the quorum can count on a node. Its pod need not be ready for that.
fn is_alive(state: &ClusterState, id: i32) -> bool {
    let runs = state.nodes.get(&id).is_none_or(|node| {
        let pod = node.pod.as_ref();
        pod.is_some_and(|pod| pod.running && !pod.terminating)
    });
    let member = state.member(id);
    runs && member.is_some_and(|it| it.is_active() && !it.lacks_metadata)
}

fn is_majority_alive(state: &ClusterState, voters: impl Iterator<Item = i32>) -> bool {
    let (alive, others): (Vec<i32>, Vec<i32>) = voters.partition(|id| is_alive(state, *id));
    alive.len() > others.len()
}

/// Whether the Raft group keeps its quorum while a node restarts.
pub(super) fn can_spare(state: &ClusterState, id: i32) -> bool {
    let members = state.metadata.iter().flat_map(|it| &it.members);
    let voters: Vec<i32> = members.filter(|it| it.1.votes).map(|it| *it.0).collect();
    let others = voters
        .iter()
        .filter(|it| **it != id && is_alive(state, **it));
    !voters.contains(&id) || others.count() * 2 > voters.len()
}

fn promote(id: i32) -> Recommendation {
    let message = format!("Making node {id} a voter");
    Recommendation::step(VOTER_CHANGE, message, Step::Promote(id))
}

fn demote(id: i32) -> Recommendation {
    let message = format!("Making voter {id} a learner");
    Recommendation::step(VOTER_CHANGE, message, Step::Demote(id))
}

fn keep_learner(id: i32) -> Recommendation {
    let message = format!("Keeping node {id} a learner");
    Recommendation::step(VOTER_CHANGE, message, Step::Demote(id))
}

/// Replaces a voter that is leaving and down. It may never come back, and rolls and the replacement of volumes
/// wait for it. So this waits neither for them nor for other nodes: each step makes the quorum safer.
pub(super) fn replace_dead(state: &ClusterState) -> Recommendation {
    let Some(voters) = Voters::of(state) else {
        return Recommendation::Nothing;
    };
    let is_dead = |id: &i32| !stays(state, *id) && !is_alive(state, *id);
    let Some(dead) = voters.next_to_go().filter(is_dead) else {
        return Recommendation::Nothing;
    };
    if voters.has_spare() && voters.needed_to_demote(dead).is_none() {
        return demote(dead);
    }
    let mut members = voters.metadata.members.iter();
    let promoted = members.find(|(_, member)| member.wants_vote && !member.votes);
    match (promoted, voters.candidate().filter(|_| voters.lacks_one())) {
        (None, Some(id)) => promote(id),
        // The first choice has failed before it could vote.
        (Some((id, _)), Some(_)) if state.nodes.contains_key(id) && !is_alive(state, *id) => {
            keep_learner(*id)
        }
        _ => Recommendation::Nothing,
    }
}

pub(super) fn change(state: &ClusterState) -> Recommendation {
    let Some(voters) = Voters::of(state) else {
        return Recommendation::Nothing;
    };
    finish_change(state, voters.metadata).unwrap_or_else(|| begin_change(&voters))
}

/// `None` if each node has the role that it should have.
fn finish_change(state: &ClusterState, metadata: &ClusterMetadata) -> Option<Recommendation> {
    let members = metadata.members.iter();
    let mut changing = members.filter(|(_, member)| member.votes != member.wants_vote);
    // A surplus node may have died before it became a voter. Then it never becomes one.
    let needless = changing.clone().find(|(id, member)| {
        member.wants_vote && state.nodes.contains_key(id) && !state.is_desired(**id)
    });
    if let Some((id, _)) = needless {
        return Some(keep_learner(*id));
    }
    let (id, member) = changing.next()?;
    let message = if member.wants_vote {
        format!(
            "Waiting until node {id} is a voter. {}",
            why_unfit(state, *id)
        )
    } else {
        format!(
            "Waiting until node {id} is a learner, for which a majority of the other voters must run"
        )
    };
    Some(Recommendation::in_progress(VOTER_CHANGE, message))
}

fn begin_change(voters: &Voters<'_>) -> Recommendation {
    let state = voters.state;
    // A surplus node may never come back, so nothing waits for it.
    let is_awaited = |id: &i32| state.is_desired(*id);
    if voters.metadata.stop_grant.is_some() || state.down().iter().any(is_awaited) {
        return Recommendation::Nothing;
    }
    let is_needed = |id: &i32| {
        voters.lacks_one()
            || (!voters.has_spare() && is_in_emptier_zone(state, &voters.staying, *id))
    };
    if let Some(id) = voters.candidate().filter(is_needed) {
        return promote(id);
    }
    let wait = |kind, message: String| Recommendation::in_progress(kind, message);
    match voters.next_to_go() {
        Some(id) if voters.has_spare() => match voters.needed_to_demote(id) {
            None => demote(id),
            Some(other) => {
                let why = why_unfit(state, other);
                let message = format!("Waiting until the quorum can spare voter {id}. {why}");
                wait(VOTER_CHANGE, message)
            }
        },
        Some(id) if !state.is_desired(id) => {
            let why = why_no_candidate(voters);
            let message = format!("Waiting for a node that can replace voter {id}. {why}");
            wait(SCALE_DOWN, message)
        }
        _ if voters.lacks_one() && voters.learners().next().is_some() => {
            let why = why_no_candidate(voters);
            wait(VOTER_CHANGE, format!("Waiting for another voter. {why}"))
        }
        _ => Recommendation::Nothing,
    }
}

/// Why the quorum can't count on a node.
fn why_unfit(state: &ClusterState, id: i32) -> String {
    if state.nodes.contains_key(&id) && state.is_down(id) {
        causes::of_other_node(state, id)
    } else {
        format!(
            "Node {id} has to catch up with the metadata. If that lasts, check its disk and its network; \
             `chronik cluster voters` shows its progress"
        )
    }
}

/// Why no learner can become a voter. A node that a person has drained never does.
fn why_no_candidate(voters: &Voters<'_>) -> String {
    let state = voters.state;
    let is_unfit = |id: &i32| !is_alive(state, *id) || state.is_down(*id);
    if let Some(learner) = voters.learners().next() {
        // If a learner is fit, too few voters are.
        let mut nodes = voters.learners().chain(settled_voters(voters.metadata));
        return why_unfit(state, nodes.find(is_unfit).unwrap_or(learner));
    }
    if let Some((pool, ordinal)) = replacements::awaited(state).first() {
        return causes::of_new_node(state, pool, *ordinal);
    }
    let mut members = voters.metadata.members.iter();
    match members.find(|(id, member)| state.is_desired(**id) && member.draining && !member.votes) {
        Some((id, _)) => format!(
            "Cancel the drain of node {id} with `chronik cluster undrain {id}`, or add a node"
        ),
        None => "Add a node, or lower spec.metadataVoters".to_owned(),
    }
}

/// Why a voter that is leaving still has its vote. `None` if it is about to lose it.
pub(super) fn why_not_replaced(state: &ClusterState) -> Option<String> {
    let voters = Voters::of(state)?;
    let is_stuck = !voters.has_spare() && voters.candidate().is_none();
    is_stuck.then(|| why_no_candidate(&voters))
}

/// Whether a voter that is leaving needs a replacement, and no member of the cluster will ever be one.
pub(super) fn lack_replacement(state: &ClusterState) -> bool {
    Voters::of(state).is_some_and(|it| !it.has_spare() && it.learners().next().is_none())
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

/// Whether the voters are spread better if this node votes in place of one from another zone. The first
/// voters are chosen before the zones of the pods are known.
fn is_in_emptier_zone(state: &ClusterState, voters: &[i32], id: i32) -> bool {
    let in_zone_of = |id: i32| voters_near(state, voters, id).0;
    let in_zones = voters.iter().filter(|voter| zone(state, **voter).is_some());
    let most = in_zones.map(|voter| in_zone_of(*voter)).max().unwrap_or(0);
    zone(state, id).is_some() && in_zone_of(id) + 2 <= most
}
