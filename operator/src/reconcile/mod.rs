//! Reconciles a cluster with its `ChronikCluster` resource, in phases:
//!
//! 1. [`dereference`] reads all objects once.
//! 2. [`identity`] and [`validate`] check that the cluster can be created or changed.
//! 3. The brokers are asked about themselves and the cluster ([`crate::admin`]).
//! 4. [`crate::lifecycle`] decides what to do next, and [`crate::build`] which objects should
//!    exist.
//! 5. [`apply`] writes objects that differ, [`orphans`] deletes objects that should not exist, and
//!    [`next_step`] takes the one step of the decision.
//! 6. [`report`] writes the status and publishes events.
//!
//! Objects that are as they should be are not written, so a settled cluster causes no writes.
//! [`entities`] reconciles the users and topics of a cluster.

mod addresses;
mod advertised;
mod apply;
mod claims;
mod cluster_state;
mod compare;
mod conditions;
mod context;
mod deadline;
mod dereference;
mod entities;
mod error;
mod events;
mod failure;
mod grace_period;
mod identity;
mod in_sync;
mod listener_secrets;
mod listener_status;
mod machines;
mod next_step;
mod nodes;
mod orphans;
mod patch;
mod pause;
mod phases;
mod pod_problems;
mod pods;
mod rack_watch;
mod racks;
mod report;
mod restart;
mod secrets;
mod settings;
mod status;
mod step;
mod stores;
#[cfg(test)]
mod tests;
mod unreadable;
mod validate;

use std::sync::Arc;

use kube::runtime::controller::Action;

use crate::crd::ClusterObject;

pub use claims::label_all as label_claims;
pub use context::{Context, Settings};
pub use entities::{EntityTrigger, entity_controllers};
pub use error::ReconcileError;
pub use rack_watch::annotate_scheduled_pods;
pub use stores::{Scope, Stores};

/// Brings a cluster one step closer to what its resource says. A resource that can't be read is
/// only reported.
pub async fn reconcile(
    object: Arc<ClusterObject>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    match &*object {
        ClusterObject::Readable(cluster) if pause::is_paused(cluster) => {
            pause::report(cluster, &context).await
        }
        ClusterObject::Readable(cluster) => phases::reconcile(Arc::clone(cluster), context).await,
        ClusterObject::Unreadable(cluster) => unreadable::report(&object, cluster, &context).await,
    }
}

/// Logs a failed reconciliation, and decides when to retry it.
pub fn error_policy(
    object: Arc<ClusterObject>,
    error: &ReconcileError,
    context: Arc<Context>,
) -> Action {
    match &*object {
        ClusterObject::Readable(cluster) => phases::error_policy(cluster, error, &context),
        ClusterObject::Unreadable(_) => unreadable::error_policy(&object, error),
    }
}
