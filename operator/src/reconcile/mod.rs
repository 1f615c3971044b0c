//! Reconciles a cluster with its `ChronikCluster` resource. Objects that are as they should be are not
//! written, so a settled cluster causes no writes.
//!
//! Reading order: start with [`phases`], which calls these phases. Each imports only from those before
//! it, and from [`common`].
//!
//! 1. [`observe`] reads the objects, and asks the brokers.
//! 2. [`validate`] checks that the cluster can be created or changed.
//! 3. [`decide`] prepares the inputs of [`crate::lifecycle`] and [`crate::build`].
//! 4. [`secrets`] decides which certificates should exist.
//! 5. [`apply`] writes the objects that differ, and deletes those that should not exist.
//! 6. [`step`] takes the one step of the decision.
//! 7. [`status`] writes the status, and publishes events.
//!
//! [`pause`] and [`unreadable`] replace the phases for a resource that is paused or can't be read.
//! [`entities`] reconciles the users, topics and mirrors of a cluster.

mod apply;
mod common;
mod decide;
mod entities;
mod observe;
mod pause;
mod phases;
mod secrets;
mod status;
mod step;
#[cfg(test)]
mod tests;
mod unreadable;
mod validate;

use std::sync::Arc;

use kube::runtime::controller::Action;

use crate::crd::ClusterObject;

pub use apply::claim_metadata::label_all as label_claims;
pub use apply::rack_watch::annotate_scheduled_pods;
pub use common::context::{Context, Settings};
pub use common::error::ReconcileError;
pub use common::stores::{Scope, Stores};
pub use entities::{EntityTrigger, access_controllers, entity_controllers};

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
