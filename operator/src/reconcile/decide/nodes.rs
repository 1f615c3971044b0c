//! Assigns nodes to pools, each with its pod and its volume claims.
//!
//! A node id alone does not identify the pool: 100 may be the 101st node of one pool, or the first
//! node of a removed one. So the pool is taken from the pod, the StatefulSet, the address in the
//! cluster's metadata, or the volume claim.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use crate::admin::{self, AdminResponses, proto};
use crate::lifecycle::{NodeState, PoolState};
use crate::names;
use crate::reconcile::common::memory::machines::Machines;
use crate::reconcile::observe::claims::{self, node_id_of_claim, pod_of_claim};
use crate::reconcile::observe::dereference::{ObservedObjects, ordinal};
use crate::reconcile::observe::pods::{claim_state, is_newer, pod_state};
use crate::reconcile::validate::identity::ClusterIdentity;

#[derive(Debug)]
pub(crate) struct PoolNodes {
    /// The nodes of all pools, by id.
    pub(crate) nodes: BTreeMap<i32, NodeState>,
    /// See [`crate::lifecycle::ClusterState::other_claims`].
    pub(crate) other_claims: BTreeMap<i32, String>,
}

/// A pod or a volume claim, with its place in a pool.
struct PoolObject<'a, T> {
    pool: &'a PoolState,
    ordinal: i32,
    object: &'a T,
}

impl<'a, T> PoolObject<'a, T> {
    fn place(&self) -> (&'a PoolState, i32) {
        (self.pool, self.ordinal)
    }
}

pub(crate) fn assign_nodes(
    observed: &ObservedObjects,
    pools: &[PoolState],
    identity: &ClusterIdentity,
    responses: &AdminResponses,
    machines: &Machines,
) -> PoolNodes {
    let pods: Vec<PoolObject<'_, Pod>> = observed
        .pods
        .iter()
        .filter_map(|pod| pool_object(observed, pools, pod.as_ref(), &pod.name_any()))
        .collect();
    let cluster_claims = observed
        .claims
        .iter()
        .filter(|claim| claims::is_of(claim, &identity.cluster_id));
    let claims: Vec<PoolObject<'_, PersistentVolumeClaim>> = cluster_claims
        .clone()
        .filter_map(|claim| {
            let name = claim.name_any();
            pool_object(observed, pools, claim.as_ref(), pod_of_claim(&name)?)
        })
        .collect();
    let (desired_claims, surplus_claims): (Vec<_>, Vec<_>) = claims
        .iter()
        .map(PoolObject::place)
        .partition(|(pool, ordinal)| *ordinal < pool.desired_replicas);
    let in_stateful_sets = pools.iter().flat_map(|pool| {
        (0..pool.current_replicas.unwrap_or(0)).map(move |ordinal| (pool, ordinal))
    });
    let members: Vec<(i32, &str)> = responses
        .cluster
        .iter()
        .filter(|cluster| cluster.cluster_id == identity.cluster_id)
        .flat_map(member_addresses)
        .collect();
    let in_metadata = members
        .iter()
        .filter_map(|(id, address)| place_by_address(observed, pools, *id, address));

    // If several pools could have a node id, the first place in this order counts.
    let places = pods
        .iter()
        .map(PoolObject::place)
        .chain(in_stateful_sets)
        .chain(in_metadata)
        .chain(desired_claims)
        .chain(surplus_claims);
    let mut nodes = BTreeMap::new();
    for (pool, ordinal) in places {
        nodes
            .entry(pool.node_id(ordinal))
            .or_insert_with(|| empty_node(pool, ordinal));
    }
    let is_of_node = |id: i32, claim: &PersistentVolumeClaim| {
        let pool = claim.labels().get(names::POOL);
        nodes.get(&id).is_some_and(|node| Some(&node.pool) == pool)
    };
    // Of a node's claims, the one of its first volume has the lowest name, and is to be named.
    let other_claims: BTreeMap<i32, String> = cluster_claims
        .rev()
        .filter_map(|claim| Some((node_id_of_claim(observed, claim)?, claim)))
        .filter(|(id, claim)| !is_of_node(*id, claim))
        .map(|(id, claim)| (id, claim.name_any()))
        .collect();
    // A node of a pool without a StatefulSet keeps its id until it leaves the cluster.
    let is_taken = |id: i32| {
        let mut members = members.iter();
        other_claims.contains_key(&id)
            || members.any(|(it, address)| *it == id && !address.is_empty())
    };
    for pool in pools {
        for ordinal in 0..pool.desired_replicas {
            let id = pool.node_id(ordinal);
            if !is_taken(id) {
                nodes.entry(id).or_insert_with(|| empty_node(pool, ordinal));
            }
        }
    }

    let now = Timestamp::now();
    let mut claims_by_node = BTreeMap::new();
    for claim in claims {
        let id = claim.pool.node_id(claim.ordinal);
        if let Some(node) = nodes
            .get_mut(&id)
            .filter(|node| node.pool == claim.pool.name)
        {
            let stateful_set = observed.stateful_sets.get(&claim.pool.name);
            let uid = claim.object.uid().unwrap_or_default();
            let machine = machines.of_claims.get(&uid).cloned();
            let state = claim_state(claim.object, stateful_set, machine, now);
            match names::split_claim(&state.name) {
                Some((volume, _)) if volume != names::DATA_VOLUME => {
                    node.additional_claims.insert(volume.to_owned(), state);
                }
                _ => {
                    node.claim = Some(state);
                    claims_by_node.insert(id, claim.object);
                }
            }
        }
    }
    for pod in pods {
        let id = pod.pool.node_id(pod.ordinal);
        let report = responses.nodes.get(&id).map(admin::broker_report);
        let machine = machines.of_pods.get(&pod.object.name_any()).cloned();
        if let Some(node) = nodes.get_mut(&id).filter(|node| node.pool == pod.pool.name) {
            let mut state = pod_state(pod.object, report, machine);
            // The mark was for a former claim, which this one has replaced.
            let claim = claims_by_node.get(&id);
            state.replace_volume &= claim.is_none_or(|claim| !is_newer(*claim, pod.object));
            node.pod = Some(state);
        }
    }
    PoolNodes {
        nodes,
        other_claims,
    }
}

fn empty_node(pool: &PoolState, ordinal: i32) -> NodeState {
    NodeState {
        pool: pool.name.clone(),
        ordinal,
        pod: None,
        claim: None,
        additional_claims: BTreeMap::new(),
    }
}

/// Finds the place of an object by its pool label and the name of its pod.
fn pool_object<'a, T: ResourceExt>(
    observed: &ObservedObjects,
    pools: &'a [PoolState],
    object: &'a T,
    pod: &str,
) -> Option<PoolObject<'a, T>> {
    let name = object.labels().get(names::POOL)?;
    Some(PoolObject {
        pool: pools.iter().find(|pool| pool.name == *name)?,
        ordinal: ordinal(&observed.name, name, pod)?,
        object,
    })
}

/// The ids and addresses of registered nodes and of members of the Raft group.
fn member_addresses(cluster: &proto::DescribeClusterResponse) -> impl Iterator<Item = (i32, &str)> {
    let registered = cluster
        .nodes
        .iter()
        .map(|node| (node.id, node.grpc_address.as_str()));
    let in_raft_group = cluster
        .raft
        .iter()
        .flat_map(|raft| &raft.members)
        .map(|member| (member.node, member.grpc_address.as_str()));
    registered.chain(in_raft_group)
}

/// Finds the place of a node by its address, which begins with the name of its pod.
fn place_by_address<'a>(
    observed: &ObservedObjects,
    pools: &'a [PoolState],
    id: i32,
    address: &str,
) -> Option<(&'a PoolState, i32)> {
    let pod = address.split('.').next()?;
    let place_in = |pool: &'a PoolState| Some((pool, ordinal(&observed.name, &pool.name, pod)?));
    pools
        .iter()
        .filter_map(place_in)
        .find(|(pool, ordinal)| pool.node_id(*ordinal) == id)
}
