//! Annotates each pod with its rack. The broker reads the annotation from a downward API volume.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Api;
use serde_json::json;

use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::patch::{self, PatchFailures};
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::observe::racks::{annotated_rack, rack_annotation};

pub(crate) async fn annotate(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
) -> Option<Problem> {
    let mut failures = PatchFailures::default();
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace);
    for pod in &observed.pods {
        let node_name = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
        let (Some(node_name), None) = (node_name, &pod.metadata.deletion_timestamp) else {
            continue;
        };
        // A pod never moves to another Kubernetes node, but that node may get its zone later.
        if annotated_rack(pod).is_some() {
            continue;
        }
        let Some(rack) = rack_annotation(context, memory, &node_name).await else {
            continue;
        };
        if pod.annotations().get(names::RACK) == Some(&rack) {
            continue;
        }
        let name = pod.name_any();
        let annotation = json!({ "metadata": { "annotations": { names::RACK: rack } } });
        let changed = patch::merge(&api, &name, pod.uid().as_deref(), annotation).await;
        failures.record(&name, changed);
    }
    failures.into_problem("pods")
}
