//! Builds the status of a `ChronikCluster`: pure.

use jiff::Timestamp;
use kube::ResourceExt;

use super::backups::{backup_condition, last_backup_time, restored_from};
use super::balance::{balanced_condition, rebalance_status};
use super::conditions::conditions;
use super::results::ReconcileResults;
use super::zones::zone_condition;
use crate::admin::{self, AdminResponses};
use crate::crd::{
    ChronikCluster, ChronikClusterStatus, MetadataStatus, NodeStatus, OperationStatus,
};
use crate::lifecycle::ClusterState;
use crate::reconcile::validate::identity::ClusterIdentity;
use crate::reconcile::validate::object_storage::tiered_topics;
use crate::{names, versions};

/// How many partitions without a leader the status lists.
const MAX_OFFLINE: usize = 20;

pub(crate) struct StatusInputs<'a> {
    pub(crate) cluster: &'a ChronikCluster,
    pub(crate) results: &'a ReconcileResults,
    /// Partitions that become unavailable whatever the order of stops.
    pub(crate) unavoidable: Vec<String>,
    /// The image that this operator chooses for new clusters.
    pub(crate) default_image: &'a str,
    pub(crate) now: Timestamp,
}

pub(crate) fn cluster_status(inputs: &StatusInputs<'_>) -> ChronikClusterStatus {
    let ReconcileResults {
        identity,
        state,
        responses,
        decision,
        listeners,
        ..
    } = inputs.results;
    let before = inputs.cluster.status.clone().unwrap_or_default();
    let spec = &inputs.cluster.spec;
    let desired = spec.total_replicas();
    let nodes = state
        .as_ref()
        .map_or_else(Vec::new, |state| node_statuses(state, responses));
    let is_desired = |id| state.as_ref().is_some_and(|state| state.is_desired(id));
    let ready = nodes
        .iter()
        .filter(|node| node.ready && is_desired(node.node_id))
        .count();
    let conditions = conditions(inputs.results, ready, usize::try_from(desired).unwrap_or(0));
    let version = versions::lowest(&nodes).or_else(|| before.version.clone());
    let scalable = spec.scalable_pool();
    // An image in the spec is the user's choice, for which no upgrade is offered.
    let chosen_image = identity
        .as_ref()
        .and_then(|identity| identity.image.as_deref())
        .filter(|_| spec.image.is_none());
    ChronikClusterStatus {
        observed_generation: inputs.cluster.metadata.generation,
        conditions: conditions
            .into_iter()
            .chain(balanced_condition(inputs.cluster, inputs.results))
            .chain(backup_condition(inputs.cluster, inputs.results))
            .chain(zone_condition(inputs.cluster, inputs.results))
            .map(|condition| condition.with_transition_time(&before, inputs.now))
            .collect(),
        ready: Some(format!("{ready}/{desired}")),
        replicas: scalable.and_then(|pool| match state {
            Some(state) => Some(pod_count(state, &pool.name)),
            None => before.replicas,
        }),
        selector: scalable.map(|pool| selector(inputs.cluster, &pool.name)),
        bootstrap_servers: listeners
            .as_ref()
            .map_or(before.bootstrap_servers, |it| it.bootstrap_servers.clone()),
        listeners: listeners
            .as_ref()
            .map_or(before.listeners, |it| it.listeners.clone()),
        // Without an answer the last known metadata stay. Their presence means that the cluster was
        // formed.
        metadata: metadata_status(responses).or_else(|| {
            before.metadata.map(|metadata| MetadataStatus {
                leader: None,
                ..metadata
            })
        }),
        nodes,
        operation: decision
            .operation
            .as_ref()
            .map(|operation| OperationStatus {
                kind: operation.kind.to_owned(),
                cause: operation_cause(inputs, operation.kind),
                step: operation.step.clone(),
                progress: operation.progress_text(),
                unavoidable: inputs.unavoidable.clone(),
            }),
        rebalance: rebalance_status(inputs.cluster, inputs.results),
        last_backup_time: last_backup_time(inputs.cluster, inputs.results),
        restored_from: restored_from(inputs.cluster, inputs.results),
        tiered_topics: tiered_topics(inputs.cluster, responses),
        offline_partitions: state.as_ref().map_or_else(Vec::new, offline_partitions),
        upgrade_available: chosen_image
            .filter(|image| versions::is_upgrade(inputs.default_image, image, version.as_deref()))
            .map(|_| inputs.default_image.to_owned()),
        version,
        cluster_id: identity
            .as_ref()
            .map(|it| it.cluster_id.clone())
            .or(before.cluster_id),
        image: identity
            .as_ref()
            .map_or(before.image, |it| kept_image(inputs, it)),
        initial_voters: identity
            .as_ref()
            .map_or(before.initial_voters, |it| it.initial_voters.clone()),
    }
}

/// An operation keeps the cause with which it began, until the spec changes.
fn operation_cause(inputs: &StatusInputs<'_>, kind: &str) -> Option<String> {
    let status = inputs.cluster.status.as_ref();
    let operation = status.and_then(|it| it.operation.as_ref());
    let former = operation
        .filter(|it| it.kind == kind)
        .and_then(|it| it.cause.clone());
    let is_same_spec =
        status.is_some_and(|it| it.observed_generation == inputs.cluster.metadata.generation);
    let present = inputs.results.cause.clone();
    if is_same_spec {
        former.or(present)
    } else {
        present.or(former)
    }
}

fn offline_partitions(state: &ClusterState) -> Vec<String> {
    let leaderless = state.metadata.iter().flat_map(|it| &it.leaderless);
    leaderless
        .take(MAX_OFFLINE)
        .map(|it| it.name.clone())
        .collect()
}

fn pod_count(state: &ClusterState, pool: &str) -> i32 {
    let own = state.nodes.values().filter(|node| node.pool == pool);
    let count = own.filter(|node| node.pod.is_some()).count();
    i32::try_from(count).unwrap_or(i32::MAX)
}

/// The labels of a pool's pods, as autoscalers read them.
fn selector(cluster: &ChronikCluster, pool: &str) -> String {
    let labels = names::pool_selector(&cluster.name_any(), pool).into_iter();
    let terms: Vec<String> = labels
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    terms.join(",")
}

/// The image that the cluster keeps while the spec names none. An image from the spec is kept once all
/// nodes run it, because former versions may not read newer metadata. It is not kept earlier, so that
/// nodes get the former image back if a bad one is removed from the spec.
fn kept_image(inputs: &StatusInputs<'_>, identity: &ClusterIdentity) -> Option<String> {
    let ReconcileResults {
        state,
        decision,
        recent_problem,
        ..
    } = inputs.results;
    let has_leader = state.as_ref().is_some_and(|it| it.metadata.is_some());
    let has_problem = recent_problem.is_some() || !decision.problems.is_empty();
    let is_settled = has_leader && decision.operation.is_none() && !has_problem;
    let image = inputs.cluster.spec.image.clone();
    image
        .filter(|_| is_settled)
        .or_else(|| identity.image.clone())
}

fn node_statuses(state: &ClusterState, responses: &AdminResponses) -> Vec<NodeStatus> {
    let described = |id: i32| {
        let cluster = responses.cluster.as_ref()?;
        cluster.nodes.iter().find(|node| node.id == id)
    };
    let nodes = state.nodes.iter().filter_map(|(id, node)| {
        let pod = node.pod.as_ref()?;
        let described = described(*id);
        Some(NodeStatus {
            node_id: *id,
            pod: pod.name.clone(),
            ready: pod.ready && !pod.terminating,
            voter: state.member(*id).is_some_and(|member| member.votes),
            version: responses
                .nodes
                .get(id)
                .map(|node| node.version.clone())
                .or(described.map(|node| node.version.clone())),
            leaders: described.map_or(0, |node| node.leaders as i32),
            under_replicated: described.map_or(0, |node| node.out_of_sync as i32),
        })
    });
    nodes.collect()
}

fn metadata_status(responses: &AdminResponses) -> Option<MetadataStatus> {
    let raft = responses.cluster.as_ref()?.raft.as_ref()?;
    let metadata = admin::cluster_metadata(responses)?;
    Some(MetadataStatus {
        leader: Some(metadata.leader),
        term: raft.term as i64,
        voters: metadata
            .members
            .iter()
            .filter(|(_, member)| member.votes)
            .map(|(id, _)| *id)
            .collect(),
        cluster_version: metadata.cluster_version as i32,
    })
}
