//! Finds Kubernetes nodes that are gone for good. A person confirms that to Kubernetes: they delete the Node
//! object, or add the taint for nodes that are shut down. Kubernetes then removes the pods of the node.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use kube::api::Api;

use super::dereference::ObservedObjects;
use super::pods::{has_lost_volume, pod_volumes};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::memory::ClusterMemory;

const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// Looks up the machines of terminating pods whose volume a person has marked as lost. The volume can be
/// replaced once the machine is gone.
pub(crate) async fn find_lost(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
) {
    let is_marked = |pod: &Pod| {
        let has_marked_claim = |volume: &String| {
            let claim = observed
                .all_claims
                .get(&names::claim(volume, &pod.name_any()));
            claim.is_some_and(|claim| has_lost_volume(claim.annotations()))
        };
        has_lost_volume(pod.annotations()) || pod_volumes(pod).iter().any(has_marked_claim)
    };
    let terminating = observed
        .pods
        .iter()
        .filter(|pod| pod.metadata.deletion_timestamp.is_some() && is_marked(pod));
    let machines: BTreeSet<&String> = terminating
        .filter_map(|pod| pod.spec.as_ref()?.node_name.as_ref())
        .collect();
    let api: Api<Node> = Api::all(context.client.clone());
    memory.lost_machines.clear();
    for machine in machines {
        match api.get_opt(machine).await {
            Ok(node) if node.as_ref().is_none_or(is_out_of_service) => {
                memory.lost_machines.insert(machine.clone());
            }
            Ok(_) => {}
            // An operator with a Role for one namespace may not read it. Then the volume is replaced after
            // Kubernetes has removed the pod.
            Err(why) => tracing::debug!(%why, machine, "failed to read a Kubernetes node"),
        }
    }
}

fn is_out_of_service(node: &Node) -> bool {
    let taints = node.spec.as_ref().and_then(|spec| spec.taints.as_ref());
    taints.is_some_and(|taints| taints.iter().any(|taint| taint.key == OUT_OF_SERVICE))
}
