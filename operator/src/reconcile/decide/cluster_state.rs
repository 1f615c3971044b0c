//! Puts together the state that the lifecycle decides on, from Kubernetes objects and the brokers'
//! answers.

use std::collections::BTreeMap;

use jiff::Timestamp;
use kube::ResourceExt;

use super::nodes::{PoolNodes, assign_nodes};
use super::settings;
use crate::admin::{self, AdminResponses};
use crate::crd::{BALANCED, Pool, Rebalance};
use crate::lifecycle::{
    self, BalancingState, ClusterState, MAX_ELECTIONS, OnlyCopies, PoolState, VolumeObstacle,
    VolumeState,
};
use crate::names;
use crate::reconcile::common::memory::{ClusterMemory, balance_check};
use crate::reconcile::common::reasons::EMPTY_NODES;
use crate::reconcile::observe::claims::PoolVolume;
use crate::reconcile::observe::dereference::{ObservedObjects, all_pools};
use crate::reconcile::observe::volumes::desired_storage;
use crate::reconcile::validate::identity::ClusterIdentity;

/// `template_hashes` are by pool.
pub(crate) fn cluster_state(
    observed: &ObservedObjects,
    identity: &ClusterIdentity,
    responses: &AdminResponses,
    template_hashes: &BTreeMap<String, String>,
    growth_obstacles: &BTreeMap<PoolVolume, String>,
    memory: &ClusterMemory,
) -> ClusterState {
    let spec = &observed.cluster.spec;
    let owned_settings = settings::owned(observed, &identity.cluster_id);
    let version = responses.cluster.as_ref().map(|it| it.cluster_version);
    let config_changes = (responses.settings.as_ref().zip(version)).map(|(current, version)| {
        settings::changes(&spec.config, &owned_settings, current, version)
    });
    let annotation = |pool: &str, name: &str| {
        let stateful_set = observed.stateful_sets.get(pool)?;
        stateful_set.annotations().get(name)
    };
    let pools: Vec<PoolState> = all_pools(observed)
        .into_iter()
        .map(|(pool, desired_replicas)| {
            let (volumes, volume_obstacle) = volume_states(observed, &pool, growth_obstacles);
            let templates = pool.storage.claim_templates().into_iter();
            PoolState {
                desired_replicas,
                current_replicas: observed.replicas(&pool.name),
                stopped: observed.former_size(&pool.name).is_some(),
                first_node_id: pool.first_node_id,
                surplus_from: annotation(&pool.name, names::SURPLUS_FROM)
                    .and_then(|from| from.parse().ok()),
                fill: annotation(&pool.name, names::FILL_FROM).and_then(|fill| fill.parse().ok()),
                template_hash: template_hashes.get(&pool.name).cloned().unwrap_or_default(),
                volumes,
                template_volumes: templates.map(|it| it.name).collect(),
                volume_obstacle,
                pod_refusal: None,
                name: pool.name,
            }
        })
        .collect();
    let metadata = responses
        .cluster
        .as_ref()
        .filter(|cluster| cluster.cluster_id == identity.cluster_id)
        .and_then(|_| admin::cluster_metadata(responses));
    let PoolNodes {
        nodes,
        other_claims,
    } = assign_nodes(observed, &pools, identity, responses, &memory.machines);
    let status = observed.cluster.status.as_ref();
    let mut conditions = status.iter().flat_map(|status| &status.conditions);
    let auto_elections = spec.config.get("auto.leader.rebalance.enable");
    let is_manual = auto_elections.is_some_and(|it| it.trim().eq_ignore_ascii_case("false"));
    ClusterState {
        cluster_id: identity.cluster_id.clone(),
        pools,
        nodes,
        other_claims,
        metadata,
        config_changes,
        refused_steps: memory.refused_steps.problems(),
        desired_voters: usize::try_from(spec.metadata_voters).unwrap_or(1),
        deletion_policy: spec.deletion_policy,
        replaces_lost_volumes: spec.replace_lost_volumes,
        rebalances: spec.rebalance != Rebalance::Manual,
        filled: memory.filled.clone(),
        fills_empty_nodes: conditions.any(|it| it.type_ == BALANCED && it.reason == EMPTY_NODES),
        balancing: balancing_state(observed, memory),
        elections_left: if is_manual {
            0
        } else {
            MAX_ELECTIONS.saturating_sub(memory.elections)
        },
        previous_operation: status.and_then(|it| Some(it.operation.as_ref()?.kind.clone())),
        formed: status.is_some_and(|status| status.metadata.is_some()),
        suspended: spec.suspend,
    }
}

fn balancing_state(observed: &ObservedObjects, memory: &ClusterMemory) -> BalancingState {
    let cluster = &observed.cluster;
    let is_continuous = cluster.spec.rebalance == Rebalance::Continuous;
    BalancingState {
        options: is_continuous.then(|| cluster.spec.balancing.unwrap_or_default()),
        is_check_due: balance_check::is_due(
            memory.balance_check.as_ref(),
            cluster.metadata.generation,
            Timestamp::now(),
        ),
        spread_over: Vec::new(),
    }
}

/// The volumes that the nodes of a pool should have. A pool that was removed from the spec keeps its own.
fn volume_states(
    observed: &ObservedObjects,
    pool: &Pool,
    growth_obstacles: &BTreeMap<PoolVolume, String>,
) -> (Vec<VolumeState>, Option<VolumeObstacle>) {
    let mut in_spec = observed.cluster.spec.pools.iter();
    let (storage, obstacle) = match in_spec.find(|it| it.name == pool.name) {
        Some(spec) => desired_storage(observed, spec),
        None => (pool.storage.clone(), None),
    };
    let templates = observed.claim_templates(&pool.name);
    let volumes = storage.claim_templates().into_iter().map(|volume| {
        let template = templates.get(&volume.name);
        let key = (pool.name.clone(), volume.name.clone());
        VolumeState {
            template_size: template.map(|it| it.size.clone()),
            template_storage_class: template.unwrap_or(&volume).storage_class.clone(),
            growth_obstacle: growth_obstacles.get(&key).cloned(),
            name: volume.name,
            size: volume.size,
            storage_class: volume.storage_class,
        }
    });
    (volumes.collect(), obstacle)
}

/// Asks the brokers which partitions would be lost with the volumes that a person has marked.
pub(crate) async fn add_only_copies(
    state: &mut ClusterState,
    responses: &AdminResponses,
    memory: &ClusterMemory,
) {
    let (Some(metadata), Some(connections)) = (&mut state.metadata, &memory.connections) else {
        return;
    };
    for (id, _) in state.nodes.iter().filter(|(_, node)| node.is_marked()) {
        let answer = connections.can_stop(*id).await;
        let mut copies = admin::only_copies(answer.as_ref());
        // The node may have been fenced since `responses`, which also gives an empty answer.
        if copies == OnlyCopies::Nothing {
            let after = connections.describe_cluster(&responses.nodes).await;
            if !admin::stayed_active(*id, responses.cluster.as_ref(), after.as_ref()) {
                copies = OnlyCopies::Unknown;
            }
        }
        metadata.only_copies.insert(*id, copies);
    }
}

/// Asks the brokers whether the only node that lags could stop.
pub(crate) async fn add_stop_check(state: &mut ClusterState, memory: &ClusterMemory) {
    let lagging = lifecycle::only_lagging_node(state);
    if let (Some(id), Some(metadata), Some(connections)) =
        (lagging, &mut state.metadata, &memory.connections)
    {
        let answer = connections.can_stop(id).await;
        metadata.stop_check = answer.map(|answer| admin::stop_check(id, &answer));
    }
}
