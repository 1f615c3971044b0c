//! Builds the Kubernetes objects of a cluster, without I/O. An object is the JSON that is sent with
//! server-side apply, and has only the fields that the operator manages.

mod changes;
mod cloud_identity;
pub mod config;
mod containers;
mod earlier;
mod existing;
mod external;
mod hash;
mod layout;
mod listener_settings;
mod mirrors;
mod object_storage;
mod objects;
mod pod;
mod policy;
mod restore;
mod routes;
mod services;
mod source_ranges;
mod stateful_pod;
mod stateful_set;
#[cfg(test)]
mod tests;
mod web_ports;

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use serde_json::Value;

use crate::crd::{ChronikClusterSpec, Pool};
use crate::lifecycle::Fill;
use crate::names;

pub use changes::changed_fields;
pub use containers::broker_container;
pub use existing::ExistingObjects;
pub use hash::{hash, template_hash};
pub use layout::{DesiredListeners, SECURITY_VERSION, is_external_profile, profile};
pub use listener_settings::broker_name;
pub use mirrors::{MIRRORS_PATH, MIRRORS_SETTING, takes_mirrors_path};
pub use object_storage::{OBJECT_STORAGE_VERSION, STORE_SETTINGS};
pub use objects::{Kind, Object};
pub use policy::disruption_budgets;
pub use routes::route_kind;
pub use stateful_pod::{new_claims, new_pod};
pub use stateful_set::{pool_spec, stateful_set};

/// The desired state of a cluster, after all decisions were made.
#[derive(Debug, Clone, PartialEq)]
pub struct DesiredCluster {
    /// The name of the `ChronikCluster` resource.
    pub name: String,
    pub namespace: String,
    /// The UID of the resource, which owns all objects.
    pub uid: String,
    pub spec: ChronikClusterSpec,
    /// The container image of the brokers.
    pub image: String,
    pub cluster_id: String,
    /// The last known cluster version. `None` until the cluster has had a Raft leader.
    pub cluster_version: Option<i32>,
    /// Whether the cluster's version is known to allow several data directories.
    pub allows_log_dirs: bool,
    /// The nodes that form the cluster.
    pub initial_voters: Vec<InitialVoter>,
    /// The pools in the spec, and those that were removed from it and are still being drained.
    pub pools: Vec<DesiredPool>,
    /// The dynamic settings that the operator has set or is about to set.
    pub owned_settings: BTreeSet<String>,
    /// How many pods others may evict at once.
    pub max_unavailable: i32,
    /// The UID of the pod that the disruption budgets leave out.
    pub evictable_pod: Option<String>,
    /// Whether the platform assigns the user and group ids of pods, as OpenShift does.
    pub assigned_ids: bool,
    pub existing: ExistingObjects,
}

/// A node that forms the cluster with the other initial voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialVoter {
    pub node_id: i32,
    /// The name of its pod.
    pub pod: String,
}

/// The desired state of a pool.
#[derive(Debug, Clone, PartialEq)]
pub struct DesiredPool {
    /// The pool's spec, or the last one of a pool that was removed.
    pub pool: Pool,
    /// The replicas of the StatefulSet. They include all nodes that still have data. 0 if the cluster is
    /// suspended.
    pub replicas: i32,
    /// The replicas that the StatefulSet had before the cluster was suspended. `None` if it is not.
    pub former_size: Option<i32>,
    /// The lowest ordinal of the nodes that are being drained.
    pub surplus_from: Option<i32>,
    /// The added nodes that partitions are moved to.
    pub fill: Option<Fill>,
    /// The sizes in the claim templates of the existing StatefulSet, by volume. They can't be changed, so
    /// they may differ from those in the spec.
    pub claim_sizes: BTreeMap<String, String>,
}

impl DesiredCluster {
    /// The id and the pod's name of each node, also while the cluster is suspended.
    pub fn nodes(&self) -> Vec<(i32, String)> {
        let mut nodes = Vec::new();
        for it in &self.pools {
            let node = |ordinal| {
                (
                    it.pool.node_id(ordinal),
                    names::pod(&self.name, &it.pool.name, ordinal),
                )
            };
            nodes.extend((0..it.former_size.unwrap_or(it.replicas)).map(node));
        }
        nodes
    }

    fn owner_references(&self) -> Value {
        serde_json::json!([{
            "apiVersion": "chronik.io/v1alpha1",
            "kind": "ChronikCluster",
            "name": self.name,
            "uid": self.uid,
            "controller": true,
            "blockOwnerDeletion": true,
        }])
    }

    /// The metadata of an object that belongs to the whole cluster.
    fn metadata(&self, name: &str) -> Value {
        self.metadata_with(name, names::labels(&self.name), BTreeMap::new())
    }

    /// The metadata of an object with its own labels and annotations, and those that it inherits.
    fn metadata_with(
        &self,
        name: &str,
        own_labels: BTreeMap<String, String>,
        own_annotations: BTreeMap<String, String>,
    ) -> Value {
        let inherited = self.spec.inherited_metadata.clone().unwrap_or_default();
        let (mut labels, mut annotations) = (inherited.labels, inherited.annotations);
        labels.extend(own_labels);
        annotations.extend(own_annotations);
        serde_json::json!({
            "name": name,
            "namespace": self.namespace,
            "labels": labels,
            "annotations": annotations,
            "ownerReferences": self.owner_references(),
        })
    }

    /// The name of the ServiceAccount, the NetworkPolicy or the PodDisruptionBudget.
    fn policy_name(&self, kind: Kind) -> String {
        if self.existing.has_bare_name(kind) {
            self.name.clone()
        } else {
            names::nodes_policy(&self.name)
        }
    }

    /// The value of the broker setting `initial_voters`.
    fn initial_voters(&self) -> String {
        let address = |voter: &InitialVoter| {
            let host = names::pod_host(&self.name, &self.namespace, &voter.pod);
            format!("{}@{host}:{}", voter.node_id, names::GRPC_PORT)
        };
        self.initial_voters
            .iter()
            .map(address)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// The value of the broker setting `seeds`: the address where new nodes find the cluster.
    fn seeds(&self) -> String {
        format!(
            "{}.{}.svc:{}",
            names::nodes_service(&self.name),
            self.namespace,
            names::GRPC_PORT
        )
    }
}

/// Builds all objects except the Secrets, in the order in which they are applied.
pub fn build(desired: &DesiredCluster) -> Vec<Object> {
    let mut objects = vec![
        policy::service_account(desired),
        policy::network_policy(desired),
        config::config_map(desired),
    ];
    objects.extend(services::services(desired));
    objects.extend(disruption_budgets(desired));
    objects.extend(desired.pools.iter().map(|pool| stateful_set(desired, pool)));
    // These come last, because the nodes can run even if a quota or a webhook refuses one.
    objects.extend(external::services(desired));
    objects.extend(routes::objects(desired));
    let web_ports = web_ports::DesiredWebPort::all(desired);
    objects.extend(
        web_ports
            .filter(web_ports::DesiredWebPort::is_exposed)
            .map(|it| it.service()),
    );
    objects
}

/// The hash of each pool's pod template. A pod with another hash is outdated.
pub fn template_hashes(desired: &DesiredCluster) -> BTreeMap<String, String> {
    let hash = |pool: &DesiredPool| {
        (
            pool.pool.name.clone(),
            template_hash(&pod::template(desired, pool)),
        )
    };
    desired.pools.iter().map(hash).collect()
}

/// Builds a Secret that is deleted with the cluster's resource.
pub fn secret(
    desired: &DesiredCluster,
    name: &str,
    annotations: BTreeMap<String, String>,
    data: &BTreeMap<String, Vec<u8>>,
) -> Object {
    secret_with(
        desired.metadata_with(name, names::labels(&desired.name), annotations),
        data,
    )
}

/// Builds a Secret with further owners. Kubernetes deletes it when the resource and all of these are gone.
pub fn lasting_secret(
    desired: &DesiredCluster,
    name: &str,
    owners: &[OwnerReference],
    annotations: BTreeMap<String, String>,
    data: &BTreeMap<String, Vec<u8>>,
) -> Object {
    let mut metadata = desired.metadata_with(name, names::labels(&desired.name), annotations);
    let all = metadata["ownerReferences"].as_array_mut();
    let all = all.expect("every object is built with an owner");
    all.extend(owners.iter().map(|it| serde_json::json!(it)));
    secret_with(metadata, data)
}

fn secret_with(metadata: Value, data: &BTreeMap<String, Vec<u8>>) -> Object {
    let data: BTreeMap<&str, Value> = data
        .iter()
        .map(|(key, value)| {
            let bytes = k8s_openapi::ByteString(value.clone());
            (
                key.as_str(),
                serde_json::to_value(bytes).expect("bytes can be written as base64"),
            )
        })
        .collect();
    let value = serde_json::json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata,
        "type": "Opaque",
        "data": data,
    });
    Object::new(Kind::Secret, value)
}
