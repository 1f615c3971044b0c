//! Requests about partitions: reassignments, elections, and filling new nodes. Requests and
//! responses name the topics of partitions, metadata commands have their ids.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{NodeId, PartitionEpoch, PartitionIndex, TopicPartition};
use chronik_base::io::blocking;
use chronik_config::Settings;
use chronik_core::metadata::fill::{FillError, fill_moves};
use chronik_core::metadata::{
    Command, ElectionKind, FullDisks, Image, Move, PartitionRegistration, Refused,
};
use tonic::Status;

use super::progress::partitions;
use super::proposals::node_id;
use super::proto::{self, PartitionResult};
use super::service::AdminService;

/// The number of moves that one command begins. Each takes about 100 bytes of it, and its size is
/// limited.
pub(super) const MAX_MOVES_PER_COMMAND: usize = 1000;

/// One partition of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionPlan<T> {
    topic: String,
    partition: i32,
    /// What to propose for the partition, or why the request is invalid.
    plan: Result<T, String>,
}

/// A change that a reassignment request makes to one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReassignmentChange {
    Begin(Move),
    Cancel(TopicPartition),
}

/// Checks the targets of a reassignment request.
pub fn plan_reassignment(
    settings: &Settings,
    image: &Image,
    targets: &[proto::Target],
) -> Vec<PartitionPlan<ReassignmentChange>> {
    let mut occurrences = BTreeMap::new();
    for target in targets {
        *occurrences
            .entry((&target.topic, target.partition))
            .or_insert(0) += 1;
    }
    let plans = targets.iter().map(|target| {
        let plan = match occurrences[&(&target.topic, target.partition)] {
            1 => find_partition(image, &target.topic, target.partition)
                .and_then(|partition| plan_change(settings, image, partition, target)),
            // It is unclear which of the targets is meant.
            times => Err(format!("the request names it {times} times")),
        };
        PartitionPlan {
            topic: target.topic.clone(),
            partition: target.partition,
            plan,
        }
    });
    plans.collect()
}

fn plan_change(
    settings: &Settings,
    image: &Image,
    partition: TopicPartition,
    target: &proto::Target,
) -> Result<ReassignmentChange, String> {
    let registration = image
        .partition(&partition)
        .ok_or("there is no such partition")?;
    if target.replicas.is_empty() {
        if registration.reassignment.is_none() {
            return Err("it has no reassignment to cancel".to_owned());
        }
        // The drain would begin the reassignment again.
        return match registration
            .removing()
            .find(|node| image.drain(*node).is_some())
        {
            Some(node) => Err(format!(
                "the drain of node {node} needs this reassignment; to cancel both: chronik cluster undrain {node}"
            )),
            None => Ok(ReassignmentChange::Cancel(partition)),
        };
    }
    let mut seen = BTreeSet::new();
    let mut replicas = Vec::with_capacity(target.replicas.len());
    for &id in &target.replicas {
        let node = NodeId::try_from(id).ok().and_then(|node| image.node(node));
        let node = node.ok_or_else(|| format!("there is no node {id}"))?;
        if image.drain(node.id).is_some() && !registration.replicas.contains(&node.id) {
            return Err(format!("node {id} is being drained"));
        }
        if !seen.insert(id) {
            return Err(format!("node {id} is named twice"));
        }
        replicas.push(node.id);
    }
    settings
        .topic_rules(image, &target.topic)
        .check_replicas(registration.target().len(), replicas.len())
        .map_err(|why| format!("POLICY_VIOLATION: {why}"))?;
    let partition_epoch = target
        .partition_epoch
        .map(PartitionEpoch::try_from)
        .transpose()
        .map_err(|why| why.to_string())?;
    Ok(ReassignmentChange::Begin(Move {
        partition,
        target: replicas,
        partition_epoch,
    }))
}

/// Plans the reassignments that give new or empty nodes their share of the replicas.
pub fn plan_fill(
    image: &Image,
    full_disks: &FullDisks,
    nodes: &[i32],
) -> Result<Vec<Move>, Status> {
    if nodes.is_empty() {
        return Err(Status::invalid_argument(
            "fill nodes: the request names no node",
        ));
    }
    let nodes = nodes
        .iter()
        .map(|&id| node_id(id))
        .collect::<Result<BTreeSet<_>, Status>>()?;
    fill_moves(image, full_disks, &nodes).map_err(|why| {
        let text = format!("fill nodes: {why}; see: chronik cluster nodes");
        match why {
            FillError::Unknown(_) => Status::not_found(text),
            FillError::Draining(_)
            | FillError::Fenced(_)
            | FillError::Stopping(_)
            | FillError::NoAddresses(_) => Status::failed_precondition(text),
        }
    })
}

/// The results of planned reassignments, with the names of their topics.
fn fill_results(
    image: &Image,
    moves: &[Move],
    outcomes: Vec<Result<(), Refused>>,
) -> Vec<PartitionResult> {
    let result = |(planned, outcome): (&Move, Result<(), Refused>)| PartitionResult {
        topic: image
            .topic_by_id(planned.partition.topic)
            .map_or_default(|topic| topic.name.to_string()),
        partition: planned.partition.partition.get(),
        error: outcome.err().map_or_default(|why| why.to_string()),
    };
    moves.iter().zip(outcomes).map(result).collect()
}

/// The partitions of an election request. If it names none, these are all partitions that the
/// election could change.
pub fn plan_election(
    image: &Image,
    request: &proto::ElectLeadersRequest,
    kind: ElectionKind,
) -> Vec<PartitionPlan<TopicPartition>> {
    if request.partitions.is_empty() {
        return plan_needed_elections(image, kind);
    }
    let plans = request.partitions.iter().map(|named| PartitionPlan {
        topic: named.topic.clone(),
        partition: named.partition,
        plan: find_partition(image, &named.topic, named.partition),
    });
    plans.collect()
}

fn plan_needed_elections(image: &Image, kind: ElectionKind) -> Vec<PartitionPlan<TopicPartition>> {
    let is_needed = |partition: &PartitionRegistration| match kind {
        ElectionKind::Preferred => !partition.is_led_by_preferred(),
        ElectionKind::Unclean => partition.leader.is_none(),
    };
    partitions(image)
        .filter(|(_, _, partition)| is_needed(partition))
        .map(|(topic, id, _)| PartitionPlan {
            topic: topic.name.to_string(),
            partition: id.partition.get(),
            plan: Ok(id),
        })
        .collect()
}

pub(super) fn find_partition(
    image: &Image,
    topic: &str,
    partition: i32,
) -> Result<TopicPartition, String> {
    let topic = image.topic(topic).ok_or("there is no such topic")?;
    let id = TopicPartition {
        topic: topic.id,
        partition: PartitionIndex::try_from(partition).map_err(|why| why.to_string())?,
    };
    match image.partition(&id) {
        Some(_) => Ok(id),
        None => Err(format!(
            "there is no such partition; the topic has {}",
            topic.partitions.len()
        )),
    }
}

/// The results of a request. `outcome` returns the outcome of each proposed change, in the order of
/// the plans.
fn results<T>(
    plans: Vec<PartitionPlan<T>>,
    mut outcome: impl FnMut(&T) -> Result<(), Refused>,
) -> Vec<PartitionResult> {
    let result = |plan: PartitionPlan<T>| {
        let ended = plan
            .plan
            .and_then(|proposed| outcome(&proposed).map_err(|why| why.to_string()));
        PartitionResult {
            topic: plan.topic,
            partition: plan.partition,
            error: ended.err().unwrap_or_default(),
        }
    };
    plans.into_iter().map(result).collect()
}

fn election_kind(kind: proto::ElectionKind) -> Result<ElectionKind, Status> {
    match kind {
        proto::ElectionKind::Preferred => Ok(ElectionKind::Preferred),
        proto::ElectionKind::Unclean => Ok(ElectionKind::Unclean),
        proto::ElectionKind::Unspecified => Err(Status::invalid_argument(
            "elect leaders: the request does not say which election, preferred or unclean",
        )),
    }
}

impl AdminService {
    /// Begins and cancels reassignments.
    pub(super) async fn reassign(
        &self,
        request: proto::ReassignPartitionsRequest,
    ) -> Result<Vec<PartitionResult>, Status> {
        let plans = plan_reassignment(&self.options.settings, &self.image(), &request.targets);
        if request.validate_only {
            return Ok(results(plans, |_| Ok(())));
        }
        let (mut begin, mut cancel) = (vec![], vec![]);
        for change in plans.iter().filter_map(|plan| plan.plan.as_ref().ok()) {
            match change {
                ReassignmentChange::Begin(planned) => begin.push(planned.clone()),
                ReassignmentChange::Cancel(partition) => cancel.push(*partition),
            }
        }
        let epoch = request.operator_epoch;
        let begin = Command::BeginReassignment(begin);
        let cancel = Command::CancelReassignment(cancel);
        let mut begun = self
            .propose_each("reassign partitions", epoch, begin)
            .await?
            .into_iter();
        let mut cancelled = self
            .propose_each("cancel reassignments", epoch, cancel)
            .await?
            .into_iter();
        Ok(results(plans, |change| {
            let outcome = match change {
                ReassignmentChange::Begin(_) => begun.next(),
                ReassignmentChange::Cancel(_) => cancelled.next(),
            };
            outcome.expect("a command has an outcome for each of its partitions")
        }))
    }

    /// Begins the reassignments that fill new or empty nodes.
    pub(super) async fn fill(
        &self,
        request: proto::FillNodesRequest,
    ) -> Result<Vec<PartitionResult>, Status> {
        let attempt = "fill nodes";
        self.catch_up(attempt).await?;
        // Commands check the lease, but there may be nothing to propose.
        self.check_lease(attempt, request.operator_epoch).await?;
        let image = self.image();
        let planned = {
            let image = Arc::clone(&image);
            let full_disks = self.options.metadata.full_disks();
            blocking(move || plan_fill(&image, &full_disks, &request.nodes)).await?
        };
        let mut results = Vec::with_capacity(planned.len());
        for moves in planned.chunks(MAX_MOVES_PER_COMMAND) {
            let command = Command::BeginReassignment(moves.to_vec());
            let outcomes = self
                .propose_each(attempt, request.operator_epoch, command)
                .await?;
            results.extend(fill_results(&image, moves, outcomes));
        }
        Ok(results)
    }

    /// Elects partition leaders.
    pub(super) async fn elect(
        &self,
        request: proto::ElectLeadersRequest,
    ) -> Result<Vec<PartitionResult>, Status> {
        let kind = election_kind(request.kind())?;
        let plans = plan_election(&self.image(), &request, kind);
        let partitions = plans
            .iter()
            .filter_map(|plan| plan.plan.as_ref().ok().copied())
            .collect();
        let command = Command::ElectLeaders { kind, partitions };
        let mut outcomes = self
            .propose_each("elect leaders", request.operator_epoch, command)
            .await?
            .into_iter();
        Ok(results(plans, |_| {
            let outcome = outcomes
                .next()
                .expect("a command has an outcome for each of its partitions");
            match outcome {
                // The partition already has the requested leader.
                Err(Refused::ElectionNotNeeded) => Ok(()),
                outcome => outcome,
            }
        }))
    }
}
