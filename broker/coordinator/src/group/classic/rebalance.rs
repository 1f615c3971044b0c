//! A rebalance: the group waits for its members to join, and then starts the next generation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_protocol::ErrorCode;

use super::{
    ClassicGroup, ClassicGroupMember, ClassicGroupState, GroupContext, GroupWriteCompletion,
};
use crate::group::timers::GroupTimer;

/// Minimum time until a group tries again to complete a rebalance that no member has joined.
const MIN_JOIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl ClassicGroup {
    pub(super) fn rebalance_or_complete_join(&mut self, cx: &mut GroupContext<'_>) {
        match self.state {
            ClassicGroupState::Empty
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable => {
                self.prepare_rebalance(cx);
            }
            ClassicGroupState::PreparingRebalance => self.maybe_complete_join(cx),
            ClassicGroupState::Dead => {}
        }
    }

    /// Ends the generation, because the members of the next one fetch their offsets again (rule same-records).
    pub(crate) fn give_up_positions(&mut self, cx: &mut GroupContext<'_>) {
        self.outdated_generation = Some(self.generation);
        if self.state != ClassicGroupState::PreparingRebalance {
            self.rebalance_or_complete_join(cx);
        }
    }

    /// `generation` is that of a commit, and negative if no member has sent it.
    pub(crate) fn has_old_positions(&self, generation: i32) -> bool {
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::LateCommitCounts) {
            return false;
        }
        generation >= 0 && Some(generation) <= self.outdated_generation
    }

    /// Starts a rebalance: the group waits until all members have joined.
    pub(super) fn prepare_rebalance(&mut self, cx: &mut GroupContext<'_>) {
        if self.state == ClassicGroupState::CompletingRebalance {
            self.reset_assignments(cx, ErrorCode::RebalanceInProgress);
        }
        cx.timers.cancel_sync(&self.id);
        let was_empty = self.state == ClassicGroupState::Empty;
        self.transition_to(cx, ClassicGroupState::PreparingRebalance);
        if was_empty {
            let delay = cx.options.initial_rebalance_delay;
            let remaining = self.rebalance_timeout().saturating_sub(delay);
            self.new_member_added = false;
            self.set_initial_join_timer(cx, delay, remaining);
        } else if self.have_all_members_joined() {
            self.complete_join(cx);
        } else {
            self.set_join_timer(cx, self.rebalance_timeout());
        }
    }

    fn set_join_timer(&self, cx: &mut GroupContext<'_>, after: Duration) {
        let group = self.id.clone();
        cx.set_timer(GroupTimer::Join { group }, after);
    }

    fn set_initial_join_timer(
        &self,
        cx: &mut GroupContext<'_>,
        after: Duration,
        remaining: Duration,
    ) {
        let group = self.id.clone();
        cx.set_timer(GroupTimer::InitialJoin { group, remaining }, after);
    }

    fn have_all_members_joined(&self) -> bool {
        self.pending_joins.is_empty()
            && self
                .members
                .values()
                .all(|member| member.awaiting_join.is_some())
    }

    /// Completes the rebalance if all members have joined. A group that was empty always waits for
    /// the end of its initial delay.
    pub(super) fn maybe_complete_join(&mut self, cx: &mut GroupContext<'_>) {
        if self.state == ClassicGroupState::PreparingRebalance
            && self.state_before_rebalance != ClassicGroupState::Empty
            && self.have_all_members_joined()
        {
            self.complete_join(cx);
        }
    }

    /// Ends the initial delay of a group that was empty, or extends it if a member joined during
    /// the delay.
    pub(super) fn on_initial_join_timeout(
        &mut self,
        cx: &mut GroupContext<'_>,
        remaining: Duration,
    ) {
        if self.new_member_added && !remaining.is_zero() {
            self.new_member_added = false;
            let delay = cx.options.initial_rebalance_delay.min(remaining);
            self.set_initial_join_timer(cx, delay, remaining.saturating_sub(delay));
        } else {
            self.complete_join(cx);
        }
    }

    /// Starts the next generation with the members that have joined. Static members stay in the
    /// group even if they have not joined.
    pub(super) fn complete_join(&mut self, cx: &mut GroupContext<'_>) {
        assert_eq!(
            self.state,
            ClassicGroupState::PreparingRebalance,
            "only a rebalance waits for members"
        );
        cx.timers.cancel_join(&self.id);
        let missing: Vec<_> = self
            .members
            .values()
            .filter(|member| member.awaiting_join.is_none() && member.instance_id.is_none())
            .map(|member| member.id.clone())
            .collect();
        for member in &missing {
            self.remove_member(cx, member);
        }
        if !self.elect_joined_leader() && !self.members.is_empty() {
            // Only static members are left, and none of them has joined. Try again after
            // the rebalance timeout, or as soon as all of them have joined.
            self.set_join_timer(cx, self.rebalance_timeout().max(MIN_JOIN_RETRY_INTERVAL));
            return;
        }
        self.start_generation(cx);
    }

    /// Elects another leader if the current one has not joined. Returns `false` if no member has
    /// joined.
    fn elect_joined_leader(&mut self) -> bool {
        let has_joined = |member: &&ClassicGroupMember| member.awaiting_join.is_some();
        if self
            .leader
            .as_ref()
            .and_then(|leader| self.members.get(leader))
            .as_ref()
            .is_some_and(has_joined)
        {
            return true;
        }
        let Some(leader) = self.members.values().find(has_joined) else {
            return false;
        };
        self.leader = Some(leader.id.clone());
        true
    }

    fn start_generation(&mut self, cx: &mut GroupContext<'_>) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.pending_syncs.clear();
        *cx.completed_rebalances += 1;
        if self.members.is_empty() {
            self.protocol = None;
            self.leader = None;
            self.subscribed_topics = self.compute_subscribed_topics();
            self.transition_to(cx, ClassicGroupState::Empty);
            let record = self.to_record(None);
            self.write_record(cx, record, GroupWriteCompletion::EmptyGroup);
            return;
        }
        self.protocol = Some(self.select_protocol());
        self.subscribed_topics = self.compute_subscribed_topics();
        self.transition_to(cx, ClassicGroupState::CompletingRebalance);
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in &ids {
            let response = self.join_response(id);
            let member = self.members.get_mut(id).expect("its id was just read");
            member.respond_to_join(response);
            member.is_new = false;
            self.renew_session(cx, id);
            self.pending_syncs.insert(id.clone());
        }
        cx.set_timer(
            GroupTimer::Sync {
                group: self.id.clone(),
                generation: self.generation,
            },
            self.rebalance_timeout(),
        );
    }

    /// Selects a protocol that all members support. Each member votes for the one that it prefers.
    /// If several have the most votes, the leader's preference decides.
    pub(super) fn select_protocol(&self) -> Arc<str> {
        let is_common = |name: &Arc<str>| {
            self.members
                .values()
                .all(|member| member.supports_protocol(name))
        };
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let (choice, _) = member
                .protocols
                .iter()
                .find(|(name, _)| is_common(name))
                .expect("a client can join only with a protocol that all members support");
            *votes.entry(choice).or_default() += 1;
        }
        let leader = self
            .leader
            .as_ref()
            .and_then(|leader| self.members.get(leader));
        let leader_preference = |name: &Arc<str>| {
            let position = leader
                .and_then(|leader| leader.protocols.iter().position(|(other, _)| other == name));
            std::cmp::Reverse(position.unwrap_or(usize::MAX))
        };
        let (choice, _) = votes
            .into_iter()
            .max_by_key(|(name, votes)| (*votes, leader_preference(name)))
            .expect("each member has a vote");
        choice.clone()
    }
}
