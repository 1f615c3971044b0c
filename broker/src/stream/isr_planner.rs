//! Decides when a leader proposes another ISR: which followers join and which leave (rules 6, 7, 8
//! and 16).
//!
//! There is one proposal at a time. It ends when this node's metadata shows its outcome. Until then
//! it may have been committed although its reply was lost, so the high watermark takes it into
//! account (`Isr::propose`).

use std::collections::VecDeque;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId, Offset, PartitionEpoch};
use chronik_base::timeouts::TimeoutScale;
use smallvec::SmallVec;

use super::ShrinkReason;
use super::isr::Isr;
use crate::metadata::degradation::MIN_COPIES;

/// The members of an ISR that a leader proposes, each with the broker epoch in which it qualified.
pub(super) type ProposedIsr = Vec<(NodeId, BrokerEpoch)>;

/// What the leader knows of a follower, except for its offsets.
#[derive(Debug, Clone, Copy)]
struct Follower {
    node: NodeId,
    /// The broker epoch of the follower's last acknowledgement.
    epoch: Option<BrokerEpoch>,
    /// When the follower last had everything that the leader had flushed at that time; `None`
    /// before the first `tick`.
    caught_up_at: Option<Duration>,
    /// Set when the follower's disk was full, to what the leader had flushed then. The follower
    /// does not qualify for the ISR before it has reached this offset.
    full_until: Option<Offset>,
    /// The end of its last acknowledgement, in any session.
    acked_end: Option<Offset>,
    progress: Progress,
    /// Why the open proposal removes it.
    leaves_for: Option<ShrinkReason>,
}

impl Follower {
    fn can_take_records(&self) -> bool {
        self.full_until.is_none() && self.progress == Progress::Assumed
    }
}

/// Whether records reach a follower. An acknowledgement alone does not show that: a new session repeats the
/// last one, also over a link that drops all large packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Nothing speaks against it, or the follower has since acknowledged further records, or all.
    Assumed,
    /// It has lagged.
    Stopped,
    /// Its link has failed. The next `tick` sets the time.
    LinkFailed(Option<Duration>),
}

/// How long a member may take to make progress after its link has failed. A link fails after as much silence,
/// and by now the controller has fenced a node that is dead.
const LINK_GRACE: Duration = Duration::from_millis(1500);

/// Writes wait for a degraded follower to catch up only if it is at most this far behind.
const MAX_AWAITED_LAG: Duration = Duration::from_secs(10);

/// The number of samples that are kept of one lag time. A follower that is behind may leave the ISR
/// too early by the time between two samples.
const SAMPLES_PER_LAG_TIME: u32 = 64;

/// How far the leader had flushed at one time.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Duration,
    flushed_end: Offset,
}

/// The leader's state by which the planner decides.
#[derive(Debug, Clone, Copy)]
pub(super) struct IsrInputs<'a> {
    pub(super) isr: &'a Isr,
    pub(super) log_end: Offset,
    /// One past the last record on the leader's disk. Followers can catch up to here only, so they
    /// are compared with this offset: if the leader's disk hangs, no follower lags.
    pub(super) flushed_end: Offset,
    pub(super) high_watermark: Offset,
    /// The log end at the start of this leader epoch.
    pub(super) epoch_start: Offset,
    /// `replica.lag.time.max.ms`.
    pub(super) lag_max: Duration,
}

/// Plans the ISR of one leader epoch.
#[derive(Debug)]
pub(super) struct IsrPlanner {
    leader: NodeId,
    followers: SmallVec<Follower, 2>,
    samples: VecDeque<Sample>,
    /// The partition epoch that the open proposal is based on.
    proposed: Option<PartitionEpoch>,
    /// Whether the leader's disk refused the last records.
    leader_is_full: bool,
    /// As of the last check of this registration: the replicas that should leave if the ISR can spare them, and those
    /// that are about to stop.
    degraded: SmallVec<NodeId, 2>,
    stopping: SmallVec<NodeId, 2>,
    link_grace: Duration,
}

impl IsrPlanner {
    /// A new leader epoch: no follower has acknowledged anything, and none lags yet.
    pub(super) fn new(leader: NodeId, replicas: &[NodeId], timeout_scale: TimeoutScale) -> Self {
        let mut new = Self {
            leader,
            followers: SmallVec::new(),
            samples: VecDeque::new(),
            proposed: None,
            leader_is_full: false,
            degraded: SmallVec::new(),
            stopping: SmallVec::new(),
            link_grace: timeout_scale.of(LINK_GRACE),
        };
        new.commit(replicas);
        new
    }

    /// Applies a newer registration. It decides the open proposal, or has overtaken it.
    pub(super) fn commit(&mut self, replicas: &[NodeId]) {
        let known = std::mem::take(&mut self.followers);
        let followers = replicas
            .iter()
            .filter(|node| **node != self.leader)
            .map(|&node| {
                let new = Follower {
                    node,
                    epoch: None,
                    caught_up_at: None,
                    full_until: None,
                    acked_end: None,
                    progress: Progress::Assumed,
                    leaves_for: None,
                };
                known
                    .iter()
                    .find(|follower| follower.node == node)
                    .copied()
                    .unwrap_or(new)
            });
        self.followers = followers.collect();
        self.degraded.clear();
        self.proposed = None;
    }

    /// Whether a node replicates the partition, and does not lead it.
    pub(super) fn has_follower(&self, node: NodeId) -> bool {
        self.follower(node).is_some()
    }

    /// A follower acknowledged everything below `end`. Returns whether its broker epoch changed:
    /// then its acknowledgements before do not count any more. `flushed_end` is the leader's.
    pub(super) fn on_follower_ack(
        &mut self,
        node: NodeId,
        epoch: BrokerEpoch,
        end: Offset,
        flushed_end: Offset,
    ) -> bool {
        let Some(follower) = self.follower_mut(node) else {
            return false;
        };
        follower.full_until = follower.full_until.filter(|until| end < *until);
        let has_advanced = (follower.acked_end.replace(end)).is_some_and(|before| before < end);
        if has_advanced || end >= flushed_end {
            follower.progress = Progress::Assumed;
        }
        let before = follower.epoch.replace(epoch);
        before.is_some_and(|before| before != epoch)
    }

    /// The link to a follower in this broker epoch has ended, or can't be established.
    pub(super) fn on_link_failure(&mut self, node: NodeId, epoch: BrokerEpoch) {
        if let Some(follower) = self.follower_mut(node)
            && follower.epoch <= Some(epoch)
            && !matches!(follower.progress, Progress::LinkFailed(_))
        {
            follower.progress = Progress::LinkFailed(None);
        }
    }

    pub(super) fn followers_with_failed_link(&self) -> impl Iterator<Item = NodeId> {
        let has_failed = |it: &&Follower| matches!(it.progress, Progress::LinkFailed(_));
        self.followers.iter().filter(has_failed).map(|it| it.node)
    }

    pub(super) fn set_health(
        &mut self,
        is_degraded: impl Fn(NodeId) -> bool,
        is_stopping: impl Fn(NodeId) -> bool,
    ) {
        let followers = || self.followers.iter().map(|it| it.node);
        self.degraded = followers().filter(|it| is_degraded(*it)).collect();
        let replicas = followers().chain([self.leader]);
        self.stopping = replicas.filter(|it| is_stopping(*it)).collect();
    }

    /// A follower's disk is full, so the follower leaves the ISR at once (rule 16). `flushed_end`
    /// is the leader's.
    pub(super) fn on_follower_disk_full(&mut self, node: NodeId, flushed_end: Offset) {
        if let Some(follower) = self.follower_mut(node) {
            follower.full_until = Some(flushed_end);
        }
    }

    /// Notes whether the leader's own disk is full. Such a leader leaves the ISR, and with it the
    /// leadership, once other members have everything that it has.
    pub(super) fn set_leader_is_full(&mut self, is_full: bool) {
        self.leader_is_full = is_full;
    }

    pub(super) fn is_leader_full(&self) -> bool {
        self.leader_is_full
    }

    pub(super) fn leader(&self) -> NodeId {
        self.leader
    }

    /// Updates which followers have caught up by now.
    pub(super) fn tick(&mut self, now: Duration, inputs: IsrInputs<'_>) {
        let current = Sample {
            at: now,
            flushed_end: inputs.flushed_end,
        };
        let interval = inputs.lag_max / SAMPLES_PER_LAG_TIME;
        let newest = self.samples.back();
        if newest.is_none_or(|newest| now.saturating_sub(newest.at) >= interval) {
            self.samples.push_back(current);
        }
        while self
            .samples
            .get(1)
            .is_some_and(|second| now.saturating_sub(second.at) >= inputs.lag_max)
        {
            self.samples.pop_front();
        }
        for follower in &mut self.followers {
            let flushed_end = inputs.isr.flushed_end(follower.node);
            let reached = std::iter::once(&current)
                .chain(self.samples.iter().rev())
                .find(|sample| flushed_end.is_some_and(|end| end >= sample.flushed_end));
            let is_member = inputs.isr.is_member(follower.node);
            // The lag time of a new member starts now, and so does that of all members when a new
            // leader finds them in the ISR.
            let known = follower.caught_up_at.filter(|_| is_member).unwrap_or(now);
            follower.caught_up_at = Some(reached.map_or(known, |sample| known.max(sample.at)));
            follower.progress = match follower.progress {
                Progress::Assumed if lags(follower, now, inputs) => Progress::Stopped,
                Progress::LinkFailed(None) => Progress::LinkFailed(Some(now)),
                unchanged => unchanged,
            };
        }
    }

    /// A degraded follower that the ISR needs for a second copy. A slow one never reaches the high watermark while
    /// the leader commits alone, so that must wait for it.
    pub(super) fn follower_to_await(&self, now: Duration, inputs: IsrInputs<'_>) -> Option<NodeId> {
        let isr = inputs.isr;
        if self.degraded.is_empty()
            || isr.replicas().filter(|it| isr.is_member(*it)).count() >= MIN_COPIES
        {
            return None;
        }
        let max_lag = MAX_AWAITED_LAG.min(inputs.lag_max);
        let oldest = (self.samples.iter()).find(|it| now.saturating_sub(it.at) <= max_lag);
        // With a very long `lag_max`, even the newest sample may be older.
        let oldest = oldest.or(self.samples.back())?;
        self.degraded.iter().copied().find(|&node| {
            isr.flushed_end(node) >= Some(oldest.flushed_end)
                && self.follower(node).is_some_and(Follower::can_take_records)
        })
    }

    /// Whether a follower's offsets and its progress allow it to join the ISR (rule 7).
    pub(super) fn may_join(&self, node: NodeId, inputs: IsrInputs<'_>) -> bool {
        let has_caught_up = inputs
            .isr
            .flushed_end(node)
            .is_some_and(|end| end >= inputs.high_watermark && end >= inputs.epoch_start);
        has_caught_up
            && !inputs.isr.is_member(node)
            && self.follower(node).is_some_and(Follower::can_take_records)
    }

    /// Whether an acknowledgement is a reason to check the ISR. Each one of a degraded follower that is not needed would be.
    pub(super) fn should_join_now(&self, node: NodeId, inputs: IsrInputs<'_>) -> bool {
        let isr = inputs.isr;
        let members = isr.replicas().filter(|it| isr.is_member(*it));
        self.may_join(node, inputs)
            && !(self.degraded.contains(&node) && self.can_spare(node, members, isr))
    }

    /// The ISR to propose; `None` if it is the current one, or if a proposal is open. `alive`
    /// returns the broker epoch of a node that is not fenced.
    pub(super) fn next_proposal(
        &self,
        now: Duration,
        inputs: IsrInputs<'_>,
        alive: impl Fn(NodeId) -> Option<BrokerEpoch>,
    ) -> Option<ProposedIsr> {
        let (isr, members) = (inputs.isr, self.wanted_isr(now, inputs, alive)?);
        let has_changed = isr
            .replicas()
            .any(|node| isr.is_member(node) != members.iter().any(|(member, _)| *member == node));
        has_changed.then_some(members)
    }

    /// Like `next_proposal`, but also if the ISR stays as it is.
    pub(super) fn wanted_isr(
        &self,
        now: Duration,
        inputs: IsrInputs<'_>,
        alive: impl Fn(NodeId) -> Option<BrokerEpoch>,
    ) -> Option<ProposedIsr> {
        if self.proposed.is_some() {
            return None;
        }
        let isr = inputs.isr;
        let mut members = Vec::new();
        for node in isr.replicas() {
            let Some(epoch) = alive(node) else { continue };
            let qualifies = match self.follower(node) {
                None => true,
                Some(follower) if isr.is_member(node) => {
                    follower.full_until.is_none() && !lags(follower, now, inputs)
                }
                Some(follower) => follower.epoch == Some(epoch) && self.may_join(node, inputs),
            };
            if qualifies {
                members.push((node, epoch));
            }
        }
        self.remove_unreachable(&mut members, now, isr.minimum());
        self.remove_degraded(&mut members, isr);
        let has_leader = members.iter().any(|(node, _)| *node == self.leader);
        if has_leader && self.leader_is_full && self.others_have_everything(&members, inputs) {
            members.retain(|(node, _)| *node != self.leader);
        }
        has_leader.then_some(members)
    }

    /// Removes the members whose links have failed, if enough others make progress. If too few do, the
    /// fault may well be the leader's.
    fn remove_unreachable(&self, members: &mut ProposedIsr, now: Duration, minimum: usize) {
        let working = members.iter().filter(|(node, _)| self.is_working(*node));
        if working.count() >= minimum.max(MIN_COPIES) {
            members.retain(|(node, _)| {
                self.follower(*node)
                    .is_none_or(|it| !is_unreachable(it, now, self.link_grace))
            });
        }
    }

    /// Removes the degraded followers without which enough members make progress: first those that would join.
    fn remove_degraded(&self, members: &mut ProposedIsr, isr: &Isr) {
        let mut degraded = self.degraded.clone();
        degraded.sort_by_key(|node| isr.is_member(*node));
        for node in degraded {
            if self.can_spare(node, members.iter().map(|it| it.0), isr) {
                members.retain(|it| it.0 != node);
            }
        }
    }

    /// Whether enough other members make progress, and are not about to leave.
    fn can_spare(&self, node: NodeId, members: impl Iterator<Item = NodeId>, isr: &Isr) -> bool {
        let leaves = |it| self.stopping.contains(&it) || (it == self.leader && self.leader_is_full);
        let others = members.filter(|&it| it != node && self.is_working(it) && !leaves(it));
        others.count() >= isr.minimum().max(MIN_COPIES)
    }

    fn is_working(&self, node: NodeId) -> bool {
        (self.follower(node)).is_none_or(|it| it.progress == Progress::Assumed)
    }

    /// Notes why the followers leave that a new proposal lacks.
    pub(super) fn explain_proposal(
        &mut self,
        members: &[NodeId],
        now: Duration,
        inputs: IsrInputs<'_>,
    ) {
        for follower in &mut self.followers {
            let reasons = [
                (follower.full_until.is_some(), ShrinkReason::DiskFull),
                (
                    is_unreachable(follower, now, self.link_grace),
                    ShrinkReason::Link,
                ),
                (lags(follower, now, inputs), ShrinkReason::Lag),
                (
                    self.degraded.contains(&follower.node),
                    ShrinkReason::Degraded,
                ),
            ];
            let reason = reasons.into_iter().find(|it| it.0).map(|it| it.1);
            follower.leaves_for = reason.filter(|_| !members.contains(&follower.node));
        }
    }

    /// Why a member is missing in the registration that is about to be committed.
    pub(super) fn shrink_reason(&self, node: NodeId) -> ShrinkReason {
        let follower = self.follower(node).filter(|_| self.proposed.is_some());
        (follower.and_then(|it| it.leaves_for)).unwrap_or(ShrinkReason::Metadata)
    }

    /// Whether there are other members than the leader, and each of them has all of its records.
    fn others_have_everything(
        &self,
        members: &[(NodeId, BrokerEpoch)],
        inputs: IsrInputs<'_>,
    ) -> bool {
        let mut others = members
            .iter()
            .map(|(node, _)| *node)
            .filter(|node| *node != self.leader)
            .peekable();
        others.peek().is_some()
            && others.all(|node| inputs.isr.flushed_end(node) >= Some(inputs.log_end))
    }

    /// Opens a proposal that is based on this partition epoch.
    pub(super) fn open_proposal(&mut self, based_on: PartitionEpoch) {
        assert!(self.proposed.is_none(), "one proposal at a time");
        self.proposed = Some(based_on);
    }

    /// Whether the outcome of the proposal that is based on this partition epoch is still unknown.
    pub(super) fn is_proposal_open(&self, based_on: PartitionEpoch) -> bool {
        self.proposed == Some(based_on)
    }

    /// Ends a proposal that never took effect: it was refused, and this node's metadata is as new
    /// as the refusal.
    pub(super) fn withdraw_proposal(&mut self, based_on: PartitionEpoch) {
        if self.proposed == Some(based_on) {
            self.proposed = None;
        }
    }

    fn follower(&self, node: NodeId) -> Option<&Follower> {
        self.followers.iter().find(|follower| follower.node == node)
    }

    fn follower_mut(&mut self, node: NodeId) -> Option<&mut Follower> {
        self.followers
            .iter_mut()
            .find(|follower| follower.node == node)
    }
}

/// Whether a follower has not, for longer than `lag_max`, reached what the leader had flushed that
/// long ago (rule 7).
fn lags(follower: &Follower, now: Duration, inputs: IsrInputs<'_>) -> bool {
    follower
        .caught_up_at
        .is_some_and(|at| now.saturating_sub(at) > inputs.lag_max)
}

fn is_unreachable(follower: &Follower, now: Duration, grace: Duration) -> bool {
    matches!(follower.progress, Progress::LinkFailed(Some(at)) if now.saturating_sub(at) >= grace)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_secs(30);

    fn node(id: i32) -> NodeId {
        NodeId::new(id)
    }

    fn at(offset: i64) -> Offset {
        Offset::new(offset)
    }

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[expect(
        clippy::unnecessary_wraps,
        reason = "the signature that `next_proposal` expects"
    )]
    fn alive(node: NodeId) -> Option<BrokerEpoch> {
        Some(BrokerEpoch::new(100 + i64::from(node.get())))
    }

    /// Node 0, which leads a partition on nodes 0, 1 and 2.
    struct TestLeader {
        isr: Isr,
        planner: IsrPlanner,
        log_end: i64,
        high_watermark: i64,
        epoch_start: i64,
        lag_max: Duration,
    }

    impl TestLeader {
        fn new(members: &[i32]) -> Self {
            let replicas = [node(0), node(1), node(2)];
            let members: Vec<_> = members.iter().map(|&id| node(id)).collect();
            let isr = Isr::new(&replicas, &members, 1);
            let planner = IsrPlanner::new(node(0), &replicas, TimeoutScale::default());
            Self {
                isr,
                planner,
                log_end: 0,
                high_watermark: 0,
                epoch_start: 0,
                lag_max: LAG,
            }
        }

        fn inputs(&self) -> IsrInputs<'_> {
            IsrInputs {
                isr: &self.isr,
                log_end: at(self.log_end),
                flushed_end: at(self.log_end),
                high_watermark: at(self.high_watermark),
                epoch_start: at(self.epoch_start),
                lag_max: self.lag_max,
            }
        }

        fn tick(&mut self, now: u64) {
            // Not `self.inputs()`, which would borrow the planner too.
            let inputs = IsrInputs {
                isr: &self.isr,
                log_end: at(self.log_end),
                flushed_end: at(self.log_end),
                high_watermark: at(self.high_watermark),
                epoch_start: at(self.epoch_start),
                lag_max: self.lag_max,
            };
            self.planner.tick(seconds(now), inputs);
        }

        fn ack(&mut self, id: i32, end: i64) {
            self.planner.on_follower_ack(
                node(id),
                alive(node(id)).expect("alive"),
                at(end),
                at(self.log_end),
            );
            self.isr.flushed(node(id), at(end));
        }

        fn fail_link(&mut self, id: i32) {
            let epoch = alive(node(id)).expect("alive");
            self.planner.on_link_failure(node(id), epoch);
        }

        fn commit(&mut self, members: &[i32]) {
            let replicas = [node(0), node(1), node(2)];
            let members: Vec<_> = members.iter().map(|&id| node(id)).collect();
            self.isr.commit(&replicas, &members);
            self.planner.commit(&replicas);
        }

        fn next_proposal(&self, now: u64) -> Option<Vec<i32>> {
            let proposal = self
                .planner
                .next_proposal(seconds(now), self.inputs(), alive)?;
            Some(proposal.into_iter().map(|(node, _)| node.get()).collect())
        }
    }

    #[test]
    fn a_lone_leader_waits_for_a_degraded_follower_that_is_near_and_makes_progress() {
        let mut leader = TestLeader::new(&[0, 2]);
        // Each second the leader flushes one record.
        let run =
            |leader: &mut TestLeader, seconds_from_to: std::ops::Range<i64>, lag: Option<i64>| {
                for now in seconds_from_to {
                    leader.log_end = now;
                    for id in [0, 2] {
                        leader.isr.flushed(node(id), at(now));
                    }
                    if let Some(lag) = lag {
                        leader.ack(1, (now - lag).max(0));
                    }
                    leader.planner.set_health(|it| it == node(1), |_| false);
                    leader.tick(now as u64);
                    let awaited =
                        (leader.planner).follower_to_await(seconds(now as u64), leader.inputs());
                    leader.isr.await_follower(awaited);
                }
                leader.isr.high_watermark().map(Offset::get)
            };
        assert_eq!(run(&mut leader, 0..21, Some(3)), Some(20));
        leader.commit(&[0]);
        assert_eq!(run(&mut leader, 21..23, Some(3)), Some(19));
        assert_eq!(run(&mut leader, 23..30, None), Some(19));
        assert_eq!(run(&mut leader, 30..31, None), Some(30), "it has stalled");
        assert_eq!(run(&mut leader, 31..32, Some(3)), Some(28));
        leader.fail_link(1);
        assert_eq!(run(&mut leader, 32..33, None), Some(32));
    }

    #[test]
    fn a_degraded_follower_is_a_member_only_while_the_isr_needs_it() {
        let mut leader = TestLeader::new(&[0, 1, 2]);
        leader.tick(0);
        leader.ack(1, 0);
        leader.ack(2, 0);
        let with_degraded = |leader: &mut TestLeader, members: &[i32], degraded: &[i32]| {
            leader.commit(members);
            leader
                .planner
                .set_health(|it| degraded.contains(&it.get()), |_| false);
            leader.next_proposal(0)
        };
        assert_eq!(
            with_degraded(&mut leader, &[0, 1, 2], &[1]),
            Some(vec![0, 2])
        );
        assert_eq!(with_degraded(&mut leader, &[0, 2], &[1]), None);
        assert!(!leader.planner.should_join_now(node(1), leader.inputs()));
        let planner = &mut leader.planner;
        planner.set_health(|it| it == node(1), |it| it == node(2));
        assert!(leader.planner.should_join_now(node(1), leader.inputs()));
        assert_eq!(leader.next_proposal(0), Some(vec![0, 1, 2]));
        assert_eq!(with_degraded(&mut leader, &[0, 2], &[1, 2]), None);
        assert_eq!(
            with_degraded(&mut leader, &[0, 2], &[]),
            Some(vec![0, 1, 2])
        );
        leader.fail_link(2);
        assert_eq!(with_degraded(&mut leader, &[0], &[1]), Some(vec![0, 1]));
        assert_eq!(with_degraded(&mut leader, &[0, 1], &[1]), None);
    }

    #[test]
    fn rule_7_a_follower_joins_when_it_has_reached_the_high_watermark_and_this_epochs_start() {
        for (high_watermark, epoch_start, end, joins) in
            [(5, 3, 5, true), (5, 3, 4, false), (5, 8, 7, false)]
        {
            let mut leader = TestLeader::new(&[0]);
            (leader.log_end, leader.high_watermark, leader.epoch_start) =
                (10, high_watermark, epoch_start);
            leader.tick(0);
            leader.ack(1, end);
            assert_eq!(
                leader.next_proposal(0),
                joins.then(|| vec![0, 1]),
                "{high_watermark} {epoch_start} {end}"
            );
        }
    }

    #[test]
    fn rule_7_a_follower_joins_in_its_current_registration_only() {
        let mut leader = TestLeader::new(&[0]);
        leader
            .planner
            .on_follower_ack(node(1), BrokerEpoch::new(7), at(0), at(0));
        leader.isr.flushed(node(1), at(0));
        assert_eq!(
            leader.next_proposal(0),
            None,
            "it has registered again since"
        );
        assert!(
            leader
                .planner
                .on_follower_ack(node(1), alive(node(1)).expect("alive"), at(0), at(0)),
            "its acknowledgements from before are forgotten"
        );
        assert_eq!(leader.next_proposal(0), Some(vec![0, 1]));
    }

    #[test]
    fn rule_7_an_idle_partition_never_shrinks() {
        let mut leader = TestLeader::new(&[0, 1, 2]);
        leader.log_end = 10;
        leader.tick(0);
        leader.ack(1, 10);
        leader.ack(2, 10);
        for now in (0..500).step_by(5) {
            leader.tick(now);
            assert_eq!(leader.next_proposal(now), None, "at {now} s");
        }
    }

    #[test]
    fn rule_7_one_that_stops_leaves_after_the_lag_time_and_a_trickler_does_too() {
        let mut leader = TestLeader::new(&[0, 1, 2]);
        leader.tick(0);
        for now in 1..=40 {
            leader.log_end += 100;
            leader.ack(1, leader.log_end - 50);
            leader.ack(2, now as i64 * 10);
            leader.tick(now);
            assert_eq!(
                leader.next_proposal(now),
                (now > 33).then(|| vec![0, 1]),
                "at {now} s"
            );
        }
    }

    #[test]
    fn rule_7_a_long_lag_time_counts_likewise_and_takes_little_memory() {
        let day = 24 * 60 * 60;
        let mut leader = TestLeader::new(&[0, 1, 2]);
        leader.lag_max = seconds(day);
        for now in 0..=day + 10 {
            leader.ack(1, leader.log_end);
            if now == 0 {
                leader.ack(2, 0);
            }
            leader.log_end += 10;
            leader.tick(now);
            assert_eq!(
                leader.next_proposal(now),
                (now > day).then(|| vec![0, 1]),
                "at {now} s"
            );
            assert!(leader.planner.samples.len() < 100);
        }
    }

    #[test]
    fn rule_7_one_that_is_as_far_as_the_log_was_a_while_ago_stays() {
        let mut leader = TestLeader::new(&[0, 1, 2]);
        for now in 0..200 {
            leader.log_end = 100 * now as i64;
            leader.ack(1, leader.log_end);
            leader.ack(2, 100 * (now as i64 - 20).max(0));
            leader.tick(now);
            assert_eq!(leader.next_proposal(now), None, "at {now} s");
        }
    }

    #[test]
    fn rule_7_a_new_leader_gives_everybody_the_lag_time() {
        let mut leader = TestLeader::new(&[0, 1, 2]);
        leader.log_end = 10;
        leader.tick(1000);
        assert_eq!(leader.next_proposal(1030), None);
        leader.tick(1031);
        assert_eq!(leader.next_proposal(1031), Some(vec![0]));
    }

    #[test]
    fn rule_7_a_follower_that_has_lagged_joins_only_with_further_records() {
        let mut leader = TestLeader::new(&[0, 1, 2]);
        (leader.log_end, leader.high_watermark) = (10, 5);
        leader.ack(1, 5);
        leader.ack(2, 5);
        leader.tick(0);
        leader.tick(31);
        assert_eq!(leader.next_proposal(31), Some(vec![0]));
        leader.commit(&[0]);
        // The high watermark stands still below the minimum, and each new session acknowledges it.
        leader.ack(1, 5);
        leader.tick(32);
        assert_eq!(leader.next_proposal(32), None);
        leader.ack(1, 6);
        assert_eq!(leader.next_proposal(32), Some(vec![0, 1]));
    }

    #[test]
    fn rule_7_a_follower_whose_link_fails_leaves_and_returns_with_the_link() {
        // With the same end it has all records; otherwise its new sessions bring none.
        for (log_end, is_back) in [(5, true), (10, false)] {
            let mut leader = TestLeader::new(&[0, 1, 2]);
            (leader.log_end, leader.high_watermark) = (log_end, 5);
            leader.ack(1, 5);
            leader.ack(2, log_end);
            for now in 0..=2 {
                leader.fail_link(1);
                leader.tick(now);
                assert_eq!(leader.next_proposal(now), (now == 2).then(|| vec![0, 2]));
            }
            leader.commit(&[0, 2]);
            assert_eq!(leader.next_proposal(2), None);
            leader.ack(1, 5);
            assert_eq!(leader.next_proposal(2), is_back.then(|| vec![0, 1, 2]));
        }
    }

    #[test]
    fn rule_7_a_failed_link_leaves_the_minimum_and_two_copies_that_work() {
        for (members, minimum, failed) in [
            (&[0, 1, 2][..], 3, &[1][..]),
            (&[0, 1], 1, &[1]),
            (&[0, 1, 2], 1, &[1, 2]),
        ] {
            let mut leader = TestLeader::new(members);
            leader.isr.set_minimum(minimum);
            for (now, id) in (0..).step_by(5).zip(failed) {
                leader.fail_link(*id);
                leader.tick(now);
            }
            assert_eq!(leader.next_proposal(5), None, "{members:?} {failed:?}");
        }
    }

    #[test]
    fn rule_7_the_link_to_an_earlier_registration_does_not_count() {
        let mut leader = TestLeader::new(&[0]);
        leader.ack(1, 0);
        leader.planner.on_link_failure(node(1), BrokerEpoch::new(7));
        assert_eq!(leader.next_proposal(0), Some(vec![0, 1]));
    }

    #[test]
    fn rule_16_one_without_disk_space_leaves_at_once() {
        let mut leader = TestLeader::new(&[0, 1, 2]);
        leader.tick(0);
        leader.log_end = 5;
        leader.planner.on_follower_disk_full(node(2), at(5));
        assert_eq!(leader.next_proposal(0), Some(vec![0, 1]));
        leader
            .isr
            .commit(&[node(0), node(1), node(2)], &[node(0), node(1)]);
        leader.ack(2, 4);
        assert_eq!(
            leader.next_proposal(0),
            None,
            "it does not join before it has the records that it had no room for"
        );
        leader.ack(2, 5);
        assert_eq!(leader.next_proposal(0), Some(vec![0, 1, 2]));
    }

    #[test]
    fn a_leader_without_disk_space_gives_up_to_followers_that_have_all_of_it() {
        let mut leader = TestLeader::new(&[0, 1]);
        leader.tick(0);
        leader.log_end = 5;
        leader.ack(1, 4);
        leader.planner.set_leader_is_full(true);
        assert_eq!(
            leader.next_proposal(0),
            None,
            "the follower lacks something"
        );
        leader.ack(1, 5);
        assert_eq!(leader.next_proposal(0), Some(vec![1]));
        leader.ack(2, 5);
        assert_eq!(leader.next_proposal(0), Some(vec![1, 2]));
        leader.planner.set_leader_is_full(false);
        assert_eq!(
            leader.next_proposal(0),
            Some(vec![0, 1, 2]),
            "there is room again"
        );
        let mut alone = TestLeader::new(&[0]);
        alone.planner.set_leader_is_full(true);
        assert_eq!(
            alone.next_proposal(0),
            None,
            "no other replica has its records"
        );
    }

    #[test]
    fn rule_8_one_proposal_at_a_time_ends_with_a_registration_or_its_refusal() {
        let mut leader = TestLeader::new(&[0]);
        leader.ack(1, 0);
        let from = PartitionEpoch::new(4);
        leader.planner.open_proposal(from);
        assert_eq!(leader.next_proposal(0), None);
        leader.planner.withdraw_proposal(PartitionEpoch::new(3));
        assert!(
            leader.planner.is_proposal_open(from),
            "that was another proposal"
        );
        leader.planner.withdraw_proposal(from);
        assert_eq!(leader.next_proposal(0), Some(vec![0, 1]));
        leader.planner.open_proposal(from);
        leader.planner.commit(&[node(0), node(1), node(2)]);
        assert!(!leader.planner.is_proposal_open(from));
        assert_eq!(leader.next_proposal(0), Some(vec![0, 1]));
    }

    #[test]
    fn one_that_is_fenced_neither_stays_nor_joins() {
        let mut leader = TestLeader::new(&[0, 1]);
        leader.ack(2, 0);
        let proposal = leader
            .planner
            .next_proposal(seconds(0), leader.inputs(), |it| {
                alive(it).filter(|_| it == node(0))
            });
        assert_eq!(proposal, Some(vec![(node(0), BrokerEpoch::new(100))]));
        assert_eq!(
            leader
                .planner
                .next_proposal(seconds(0), leader.inputs(), |_| None),
            None,
            "a fenced leader proposes nothing"
        );
    }
}
