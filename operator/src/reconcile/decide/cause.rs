//! Why an operation began, in words for the status and for events.

use std::collections::BTreeSet;

use kube::ResourceExt;
use serde_json::json;

use super::missing_identity::missing_variables;
use crate::build::{self, DesiredCluster};
use crate::lifecycle::{ClusterState, kinds, lost_machine};
use crate::names;
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::text::{count, nodes};

/// The cause of an operation of this kind that begins now.
pub(crate) fn cause(
    kind: &str,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    state: &ClusterState,
) -> Option<String> {
    let spec = &observed.cluster.spec;
    let text = match kind {
        kinds::ROLL => return roll_cause(observed, desired, state),
        kinds::RECOVER if state.metadata.is_some() => {
            let down = Vec::from_iter(state.down());
            return Some(format!("{} went down", nodes(&down)));
        }
        kinds::SCALE_UP | kinds::SCALE_DOWN => {
            let nodes = count(spec.total_replicas(), "node");
            return Some(format!("the spec asks for {nodes}"));
        }
        kinds::VOTER_CHANGE => {
            let voters = count(spec.metadata_voters, "voter");
            return Some(format!(
                "the cluster needs {voters}, spread over its zones and pools"
            ));
        }
        kinds::FORM if let Some(restore) = &spec.restore => {
            return Some(format!(
                "the cluster is restored from the backup {}",
                restore.backup
            ));
        }
        kinds::RESTORE => "the object store has records that leaders lack",
        kinds::RECOVER => "no Raft leader answers",
        kinds::FORM => "the cluster is new",
        kinds::CONFIGURE => "the brokers' settings differ from spec.config",
        kinds::UPGRADE => "all nodes support a newer cluster version",
        kinds::SUSPEND => "spec.suspend is true",
        kinds::RESUME => "spec.suspend is no longer true",
        kinds::VOLUME_GROWTH => "the spec asks for another size of volumes",
        kinds::VOLUME_CHANGE => "the spec asks for other volumes",
        kinds::VOLUME_REPLACEMENT => {
            let loss = state.nodes.keys().find_map(|id| lost_machine(state, *id));
            return Some(loss.unwrap_or_else(|| "a volume has to be replaced".to_owned()));
        }
        _ => return None,
    };
    Some(text.to_owned())
}

/// `None` if no pod is outdated, as when a stop is only cancelled.
fn roll_cause(
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    state: &ClusterState,
) -> Option<String> {
    let hashes = build::template_hashes(desired);
    let (mut fields, mut other_cause) = (BTreeSet::new(), None);
    for node in state.nodes.values().filter(|node| state.is_outdated(node)) {
        let name = &node.pod.as_ref()?.name;
        let pod = observed.pods.iter().find(|pod| pod.name_any() == *name)?;
        let pool = desired.pools.iter().find(|it| it.pool.name == node.pool)?;
        if pod.annotations().get(names::TEMPLATE_HASH) == hashes.get(&node.pool) {
            other_cause = Some(match missing_variables(pod) {
                Some(_) => "a pod lacks its cloud identity",
                None => "a restart was requested",
            });
        } else {
            fields.extend(build::changed_fields(desired, pool, &json!(**pod)));
        }
    }
    if fields.is_empty() {
        return other_cause.map(str::to_owned);
    }
    Some(format!("{} changed", Vec::from_iter(fields).join(", ")))
}
