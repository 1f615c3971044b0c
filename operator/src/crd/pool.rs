//! A pool of identical nodes, which is one StatefulSet.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::KubeSchema;
use kube::core::Rule;
use serde::{Deserialize, Serialize};

use super::template::PoolTemplate;
use crate::names;

/// Pool of identical nodes. Each pool is one StatefulSet.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(validation = Rule::new(
    "!has(self.storage.additionalVolumes) || !has(self.template) || !has(self.template.volumes) \
     || self.storage.additionalVolumes.all(v, self.template.volumes.all(t, t.name != 'volume-' + v.name))"
).message("An entry NAME of storage.additionalVolumes is called volume-NAME in the pods, and template.volumes has a volume of that name. Rename the one in template.volumes."))]
pub struct Pool {
    /// Name of the pool. It can't be changed: a pool under another name is a new pool, and the old
    /// one is drained and removed.
    #[schemars(
        length(min = 1, max = 40),
        regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub name: String,

    /// Desired number of nodes. When it is lowered, the nodes with the highest ids are drained and
    /// then removed. One pool may leave it out: `spec.replicas` is its number of nodes, which
    /// `kubectl scale` and autoscalers can change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "i32", range(min = 1, max = 1000))]
    pub replicas: Option<i32>,

    /// Node id of the pool's first pod. The other pods have the ids that follow, in the order of
    /// their ordinals. It can't be changed. Leave room for the pool to grow: node ids are unique in
    /// the cluster.
    #[schemars(range(min = 0, max = 2_147_483_646))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("firstNodeId can't change, because each volume belongs to a node id. Add a pool with other ids, and remove this one: it is drained first."))]
    pub first_node_id: i32,

    /// Volumes of each node.
    pub storage: Storage,

    /// Compute resources of each broker's container. Defaults to requests of 100m CPU and 256Mi
    /// memory, without limits. A change restarts the nodes one after the other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,

    /// Changes to the pool's pods: metadata, scheduling, and what runs beside the broker. A change
    /// restarts the nodes one after the other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<PoolTemplate>,
}

impl Pool {
    /// The node id of the pod with this ordinal.
    pub fn node_id(&self, ordinal: i32) -> i32 {
        self.first_node_id + ordinal
    }
}

/// Volumes of a node. `size` and `storageClassName` are those of the first one, which has the
/// metadata and a share of the partitions.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Storage {
    /// Size of the volume, such as `100Gi`. It can be raised if the storage class allows volume
    /// expansion; no node restarts for that. It can be lowered only until the volumes have grown.
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = valid_size())]
    pub size: String,

    /// Name of the volume's storage class. Defaults to the default storage class of the Kubernetes
    /// cluster. It can be changed only while the pool has no volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,

    /// Further volumes of each node. Each one is a data directory, as in Kafka's `log.dirs`. They
    /// need cluster version 4. Adding one restarts the nodes one after the other. One that may hold
    /// data can't be removed or renamed: add a pool without it, and remove this pool.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 15))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_owned()]))]
    pub additional_volumes: Vec<DataVolume>,
}

/// Further volume of a node.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DataVolume {
    /// Name of the volume, of lower-case letters and digits. Its claims are called
    /// `volume-NAME-POD`, and its data directory is `/var/lib/chronik-volumes/NAME`.
    #[schemars(length(min = 1, max = 20))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]+$')").message("The name of a volume must consist of lower-case letters and digits, such as disk2. It can't have '-', which separates it from the pod's name in the names of its claims."))]
    pub name: String,

    /// Size of the volume, such as `100Gi`. It changes in the same way as `storage.size`.
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = valid_size())]
    pub size: String,

    /// Name of the volume's storage class. Defaults to the default storage class of the Kubernetes
    /// cluster, not to that of the first volume. It can be changed only while no node has this volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
}

/// The journal takes 130 MiB under load, the reserves 32 MiB, and writes stop with less than 64 MiB free. A size that
/// an earlier release has accepted may stay.
fn valid_size() -> Rule {
    Rule::new(
        "oldSelf.hasValue() && oldSelf.value() == self \
         || isQuantity(self) && quantity(self).compareTo(quantity('256Mi')) >= 0",
    )
    .optional_old_self(true)
    .message("The size must be a quantity of at least 256Mi, such as 100Gi.")
}

/// One of a node's volumes, as a StatefulSet describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimTemplate {
    /// It is also the name of the volume in a pod, and begins the names of its claims.
    pub name: String,
    pub size: String,
    pub storage_class: Option<String>,
}

impl Storage {
    /// All volumes, beginning with the first one.
    pub fn claim_templates(&self) -> Vec<ClaimTemplate> {
        let first = ClaimTemplate {
            name: names::DATA_VOLUME.to_owned(),
            size: self.size.clone(),
            storage_class: self.storage_class_name.clone(),
        };
        let others = self.additional_volumes.iter().map(|it| ClaimTemplate {
            name: names::additional_volume(&it.name),
            size: it.size.clone(),
            storage_class: it.storage_class_name.clone(),
        });
        std::iter::once(first).chain(others).collect()
    }
}
