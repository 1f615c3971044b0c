//! The controller's decisions. Its inputs are images, heartbeats, closed connections and the time.
//! Its outputs are nodes to probe and commands to propose. It does no I/O.
//!
//! A proposed command may be applied late or twice. So each command carries its preconditions, and
//! `apply` checks them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId, TopicPartition};

use super::ControllerOptions;
use super::drain_planner::next_drain_moves;
use super::health::{HealthAction, NodeHealth};
use super::heartbeat_sessions::{HeartbeatSessions, ProbeResult, SessionAction};
use super::rebalance_schedule::RebalanceSchedule;
use super::restore_placement::RestorePlacement;
use crate::metadata::command::{Command, ElectionKind};
use crate::metadata::election;
use crate::metadata::heartbeat::{Heartbeat, HeartbeatReply};
use crate::metadata::image::{Image, TopicChange};
use crate::metadata::state::can_complete_reassignment;
use crate::metadata::topology::{ConfigResource, Node, PartitionRegistration, Topic};

/// How often reassignments, stops and partitions without a leader are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const DRAIN_PLAN_INTERVAL: Duration = Duration::from_millis(200);
const MAX_PARTITIONS_PER_ELECTION: usize = 1000;

/// The setting that allows unclean leader elections.
const UNCLEAN_LEADER_ELECTION: &str = "unclean.leader.election.enable";

/// The purpose of a proposed command. There is at most one pending proposal for each task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControllerTask {
    /// Fence a node that is dead.
    Fence(NodeId),
    /// Commit an empty command, before a node that is alive is fenced or degraded.
    CheckQuorum(NodeId),
    /// Fence a node whose disk has stalled.
    FenceStalled(NodeId),
    /// Degrade a node that slows down applications.
    Degrade(NodeId),
    /// End the degradation of a node that has been well for long enough.
    EndDegradation(NodeId),
    /// Unfence a node whose heartbeats have returned.
    Unfence(NodeId),
    /// Revoke the stop of a node that did not stop in time.
    EndStop(NodeId),
    /// Complete a reassignment whose added replicas are in sync.
    CompleteReassignment(TopicPartition),
    /// Move replicas away from drained nodes.
    MoveDrained,
    /// Finish and begin moves of the running rebalance.
    Rebalance,
    /// Make preferred replicas the leaders again.
    ElectPreferred,
    /// Elect leaders for partitions without one, where the topic's settings accept data loss.
    ElectUnclean,
    /// Give the topics of a restored cluster their replicas.
    PlaceRestored,
}

/// An action for the driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerAction {
    /// Probe this node, and pass the result to `probed`.
    Probe(Node),
    /// Propose this command, and call `proposal_finished` when the proposal ends, with or without
    /// an outcome.
    Propose(ControllerTask, Command),
}

/// Identifies a stop by the node's broker epoch and the index of the stop grant, if there is one.
/// The timeout starts again when either changes.
type ObservedStop = (BrokerEpoch, Option<u64>);

/// The controller's state during one term.
#[derive(Debug)]
pub struct Controller {
    options: ControllerOptions,
    image: Arc<Image>,
    sessions: HeartbeatSessions,
    health: NodeHealth,
    /// The partitions that are being reassigned, and those without a leader.
    reassigning: BTreeSet<TopicPartition>,
    leaderless: BTreeSet<TopicPartition>,
    /// The stops in progress, and when the controller first saw each of them.
    stops: BTreeMap<NodeId, (ObservedStop, Duration)>,
    /// The tasks whose proposals have not ended.
    pending_tasks: BTreeSet<ControllerTask>,
    next_check: Duration,
    next_drain_plan: Duration,
    /// The revision of the image from which drains were last planned.
    drains_planned_at: Option<u64>,
    rebalance: RebalanceSchedule,
    restore: RestorePlacement,
    next_preferred_election: Duration,
    /// The last partition of the preferred election in progress, if there may be more partitions
    /// after it than one command can have.
    preferred_elected_up_to: Option<TopicPartition>,
}

impl Controller {
    /// Starts with no state from earlier terms.
    pub fn new(
        local: NodeId,
        options: ControllerOptions,
        image: Arc<Image>,
        now: Duration,
    ) -> Self {
        let mut controller = Self {
            sessions: HeartbeatSessions::new(local, &image, now),
            health: NodeHealth::new(local, &options),
            reassigning: BTreeSet::new(),
            leaderless: BTreeSet::new(),
            stops: BTreeMap::new(),
            pending_tasks: BTreeSet::new(),
            next_check: now,
            next_drain_plan: now,
            drains_planned_at: None,
            rebalance: RebalanceSchedule::new(&image, now),
            restore: RestorePlacement::default(),
            next_preferred_election: now + options.preferred_election_interval.unwrap_or_default(),
            preferred_elected_up_to: None,
            options,
            image: Arc::clone(&image),
        };
        controller.track_partitions(image.partitions());
        controller
    }

    pub fn update_image(&mut self, image: Arc<Image>, now: Duration) {
        let before = std::mem::replace(&mut self.image, Arc::clone(&image));
        for change in image.changed_topics(&before) {
            match change {
                TopicChange::Created(topic) => self.track_partitions(topic.indexed()),
                TopicChange::Changed { before, after } => {
                    self.track_partitions(after.changed_since(before));
                }
                TopicChange::Deleted(topic) => self.untrack_topic(topic),
            }
        }
        self.sessions.update_image(&image, now);
        self.health.update_image(&image);
    }

    pub fn heartbeat(&mut self, heartbeat: &Heartbeat, now: Duration) -> HeartbeatReply {
        self.health.heartbeat(heartbeat, &self.image, now);
        let broken_links = self.health.broken_links(now);
        self.sessions
            .heartbeat(heartbeat, broken_links, &self.image, now)
    }

    /// A connection from the node closed, so it may be dead.
    pub fn on_connection_closed(&mut self, node: NodeId) {
        self.sessions.on_connection_closed(node);
    }

    /// Handles the result of a probe.
    pub fn on_probe_result(
        &mut self,
        node: NodeId,
        epoch: BrokerEpoch,
        result: ProbeResult,
        now: Duration,
    ) {
        self.sessions.on_probe_result(node, epoch, result, now);
    }

    /// A proposal has ended. If its task is still necessary, it is proposed again.
    pub fn on_proposal_finished(&mut self, task: ControllerTask, now: Duration) {
        self.pending_tasks.remove(&task);
        if let ControllerTask::CheckQuorum(node) = task {
            self.health.on_quorum_checked(node, now);
        }
    }

    /// The actions that are due now. Call this after each input, and at least every
    /// [`CHECK_INTERVAL`].
    pub fn next_actions(&mut self, now: Duration) -> Vec<ControllerAction> {
        let mut actions = Vec::new();
        self.act_on_health(&mut actions, now);
        for session_action in self.sessions.next_actions(&self.options, now) {
            match session_action {
                SessionAction::Probe(node, _) => {
                    actions.extend(self.image.node(node).cloned().map(ControllerAction::Probe));
                }
                SessionAction::Fence(node, epoch) => {
                    self.propose(
                        &mut actions,
                        ControllerTask::Fence(node),
                        Command::FenceNode { node, epoch },
                    );
                }
                SessionAction::Unfence(node, epoch) => {
                    self.propose(
                        &mut actions,
                        ControllerTask::Unfence(node),
                        Command::UnfenceNode { node, epoch },
                    );
                }
            }
        }
        if now >= self.next_check {
            self.next_check = now + CHECK_INTERVAL;
            self.complete_reassignments(&mut actions);
            self.end_overdue_stops(&mut actions, now);
            self.elect_unclean_leaders(&mut actions);
            self.place_restored_topics(&mut actions, now);
        }
        if now >= self.next_drain_plan && self.drains_planned_at != Some(self.image.revision()) {
            self.next_drain_plan = now + DRAIN_PLAN_INTERVAL;
            self.plan_drains(&mut actions);
        }
        self.advance_rebalance(&mut actions, now);
        self.elect_preferred_leaders(&mut actions, now);
        actions
    }

    fn propose(
        &mut self,
        actions: &mut Vec<ControllerAction>,
        task: ControllerTask,
        command: Command,
    ) {
        if self.pending_tasks.insert(task) {
            actions.push(ControllerAction::Propose(task, command));
        }
    }

    fn act_on_health(&mut self, actions: &mut Vec<ControllerAction>, now: Duration) {
        for action in self.health.next_actions(&self.options, &self.image, now) {
            let (task, command) = match action {
                // Nodes of every release know this command.
                HealthAction::CheckQuorum(node) => (
                    ControllerTask::CheckQuorum(node),
                    Command::ElectLeaders {
                        kind: ElectionKind::Preferred,
                        partitions: Vec::new(),
                    },
                ),
                HealthAction::Fence(node, epoch) => (
                    ControllerTask::FenceStalled(node),
                    Command::FenceNode { node, epoch },
                ),
                HealthAction::Degrade(node, cause) => (
                    ControllerTask::Degrade(node),
                    Command::DegradeNode { node, cause },
                ),
                HealthAction::EndDegradation(node) => (
                    ControllerTask::EndDegradation(node),
                    Command::EndDegradation {
                        node,
                        is_manual: false,
                    },
                ),
            };
            self.propose(actions, task, command);
        }
    }

    fn complete_reassignments(&mut self, actions: &mut Vec<ControllerAction>) {
        let ready = |id: &TopicPartition| {
            let topic = self.image.topic_by_id(id.topic)?;
            let partition = topic.partitions.get(id.partition.get() as usize)?;
            let min_insync = self.image.min_insync_replicas(&topic.name);
            can_complete_reassignment(&self.image, partition, min_insync)
                .then_some((*id, partition.partition_epoch))
        };
        let ready: Vec<_> = self.reassigning.iter().filter_map(ready).collect();
        for (partition, partition_epoch) in ready {
            let command = Command::CompleteReassignment {
                partition,
                partition_epoch,
            };
            self.propose(
                actions,
                ControllerTask::CompleteReassignment(partition),
                command,
            );
        }
    }

    fn end_overdue_stops(&mut self, actions: &mut Vec<ControllerAction>, now: Duration) {
        let granted = self.image.stop_grant();
        let grant_of = |node: NodeId| {
            granted
                .filter(|grant| grant.node == node)
                .map(|grant| grant.granted_at)
        };
        let stops = self
            .image
            .nodes()
            .filter(|node| (node.stopping && !node.fenced) || grant_of(node.id).is_some());
        let stops: BTreeMap<NodeId, ObservedStop> = stops
            .map(|node| (node.id, (node.epoch, grant_of(node.id))))
            .collect();
        self.stops
            .retain(|node, (stop, _)| stops.get(node) == Some(stop));
        for (node, stop) in stops {
            let (_, since) = *self.stops.entry(node).or_insert((stop, now));
            if now.saturating_sub(since) >= self.options.stop_timeout {
                let as_of = Some(self.image.index());
                self.propose(
                    actions,
                    ControllerTask::EndStop(node),
                    Command::EndStop {
                        node,
                        epoch: stop.0,
                        as_of,
                    },
                );
            }
        }
    }

    /// Elects leaders where unclean elections are allowed. Replicas that a reassignment is still
    /// filling are not elected automatically: replicas with more data may return, and would then
    /// have to truncate their logs or be removed. Nor are nodes that are about to stop: records
    /// would be lost, and the partition would soon be offline again. An administrator can elect such
    /// replicas.
    fn elect_unclean_leaders(&mut self, actions: &mut Vec<ControllerAction>) {
        // A node that is about to be fenced will not be alive when the election is applied.
        let alive = |id: NodeId| {
            self.image.active_epoch(id).is_some()
                && !self.pending_tasks.contains(&ControllerTask::Fence(id))
                && !self
                    .pending_tasks
                    .contains(&ControllerTask::FenceStalled(id))
        };
        let stays = |id: NodeId| self.image.node(id).is_some_and(|node| !node.stopping);
        let allowed = |id: &&TopicPartition| {
            let topic = self.image.topic_by_id(id.topic);
            let partition = self.image.partition(id);
            let has_candidate = partition.is_some_and(|partition| {
                let mut replicas = partition.replicas.iter();
                let can_lead = |replica| alive(replica) && !partition.offline.contains(&replica);
                replicas.any(|&replica| partition.was_filled(replica) && can_lead(replica))
                    && election::unclean_order(partition)
                        .find(|&replica| alive(replica))
                        .is_some_and(stays)
            });
            has_candidate && topic.is_some_and(|topic| self.allows_unclean_election(&topic.name))
        };
        let partitions: Vec<_> = self
            .leaderless
            .iter()
            .filter(allowed)
            .take(MAX_PARTITIONS_PER_ELECTION)
            .copied()
            .collect();
        if !partitions.is_empty() {
            let command = Command::ElectLeaders {
                kind: ElectionKind::Unclean,
                partitions,
            };
            self.propose(actions, ControllerTask::ElectUnclean, command);
        }
    }

    /// Rule 11 in `docs/internals/replication.md`: unclean elections are off by default.
    fn allows_unclean_election(&self, topic: &Arc<str>) -> bool {
        let is_true = |value: &str| value.trim().eq_ignore_ascii_case("true");
        let setting = |resource| {
            self.image
                .config(&resource, UNCLEAN_LEADER_ELECTION)
                .map(is_true)
        };
        setting(ConfigResource::Topic(Arc::clone(topic)))
            .or_else(|| setting(ConfigResource::BrokerDefault))
            .unwrap_or(self.options.unclean_leader_election)
    }

    fn place_restored_topics(&mut self, actions: &mut Vec<ControllerAction>, now: Duration) {
        let task = ControllerTask::PlaceRestored;
        if !self.image.is_restoring() || self.pending_tasks.contains(&task) {
            return;
        }
        let full_disks = self.sessions.full_disks();
        let topics = self.restore.next_topics(&self.image, &full_disks, now);
        if !topics.is_empty() {
            self.propose(actions, task, Command::PlaceRestoredTopics(topics));
        }
    }

    fn plan_drains(&mut self, actions: &mut Vec<ControllerAction>) {
        if self.image.drains().next().is_none()
            || self.pending_tasks.contains(&ControllerTask::MoveDrained)
        {
            return;
        }
        self.drains_planned_at = Some(self.image.revision());
        let moves = next_drain_moves(
            &self.image,
            &self.sessions.full_disks(),
            self.options.max_drain_moves,
        );
        if !moves.is_empty() {
            self.propose(
                actions,
                ControllerTask::MoveDrained,
                Command::BeginReassignment(moves),
            );
        }
    }

    fn advance_rebalance(&mut self, actions: &mut Vec<ControllerAction>, now: Duration) {
        if self.pending_tasks.contains(&ControllerTask::Rebalance) {
            return;
        }
        let full_disks = || self.sessions.full_disks();
        if let Some(command) = self.rebalance.next_command(&self.image, full_disks, now) {
            self.propose(
                actions,
                ControllerTask::Rebalance,
                Command::Rebalance(command),
            );
        }
    }

    /// Elects the preferred leaders at each interval. One command elects a limited number. If there
    /// are more, the next command follows as soon as this one is applied. It begins after the last
    /// partition of this one, so that an election that is refused is not retried at once.
    fn elect_preferred_leaders(&mut self, actions: &mut Vec<ControllerAction>, now: Duration) {
        let Some(interval) = self.options.preferred_election_interval else {
            return;
        };
        let is_due = now >= self.next_preferred_election || self.preferred_elected_up_to.is_some();
        if !is_due || self.pending_tasks.contains(&ControllerTask::ElectPreferred) {
            return;
        }
        let after = self.preferred_elected_up_to.take();
        if after.is_none() {
            self.next_preferred_election = now + interval;
        }
        let partitions: Vec<_> = self
            .image
            .partitions()
            .filter(|(id, partition)| Some(*id) > after && self.can_preferred_lead(partition))
            .map(|(id, _)| id)
            .take(MAX_PARTITIONS_PER_ELECTION)
            .collect();
        if partitions.len() == MAX_PARTITIONS_PER_ELECTION {
            self.preferred_elected_up_to = partitions.last().copied();
        }
        if !partitions.is_empty() {
            let command = Command::ElectLeaders {
                kind: ElectionKind::Preferred,
                partitions,
            };
            self.propose(actions, ControllerTask::ElectPreferred, command);
        }
    }

    fn can_preferred_lead(&self, partition: &PartitionRegistration) -> bool {
        let Some(preferred) = partition.replicas.first() else {
            return false;
        };
        let may_take_over = |candidate| {
            let leader = partition.leader.and_then(|it| self.image.candidate(it));
            election::may_take_over(candidate, leader)
        };
        partition.leader != Some(*preferred)
            && partition.isr.contains(preferred)
            && self.image.drain(*preferred).is_none()
            && self.image.candidate(*preferred).is_some_and(may_take_over)
    }

    fn track_partitions<'a>(
        &mut self,
        partitions: impl Iterator<Item = (TopicPartition, &'a Arc<PartitionRegistration>)>,
    ) {
        for (id, partition) in partitions {
            self.track_partition(id, partition);
        }
    }

    fn track_partition(&mut self, id: TopicPartition, partition: &PartitionRegistration) {
        let mut keep = |set: fn(&mut Self) -> &mut BTreeSet<TopicPartition>, member: bool| {
            if member {
                set(self).insert(id)
            } else {
                set(self).remove(&id)
            }
        };
        keep(|it| &mut it.reassigning, partition.reassignment.is_some());
        keep(|it| &mut it.leaderless, partition.leader.is_none());
    }

    fn untrack_topic(&mut self, topic: &Topic) {
        for (id, _) in topic.indexed() {
            self.reassigning.remove(&id);
            self.leaderless.remove(&id);
        }
    }
}
