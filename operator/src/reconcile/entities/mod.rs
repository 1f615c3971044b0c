//! Reconciles the users, topics and mirrors of clusters, called entities here, with their `ChronikUser`,
//! `ChronikTopic` and `ChronikMirror` resources. All resources of one kind and one cluster are reconciled
//! together.
//!
//! Resources have no finalizers. Instead, a ledger lists the entities that the operator manages. An
//! entity that is in the ledger and has no resource is removed.
//!
//! Reading order:
//! - [`cache`]: the resources, as their watch reports them
//! - [`plan`]: which resource manages which entity, and which entities are removed
//! - [`outcome`]: whether a cluster can be changed, and the status of a resource
//! - [`notices`]: the events about a resource
//! - [`ledger`]: the ConfigMap with the ledger
//! - [`phases`]: a reconciliation, which uses [`users`], [`topics`] or [`mirrors`] for each resource
//! - [`controller`]: when each cluster is reconciled
//! - [`access_sources`]: what the Secret of a `ChronikAccess` is made from
//! - [`access`]: delivers and withdraws that Secret
//! - [`access_controller`]: when that Secret is checked

mod access;
mod access_controller;
mod access_sources;
mod brokers;
pub(super) mod cache;
mod controller;
mod ledger;
mod mirror_calls;
mod mirror_health;
mod mirror_secret;
mod mirrors;
mod notices;
mod outcome;
mod passwords;
pub(super) mod phases;
mod plan;
mod schedule;
mod topics;
mod user_secrets;
mod users;

use std::collections::BTreeSet;
use std::fmt::Debug;

use kube::Resource;
use kube::core::NamespaceResourceScope;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::common::context::Context;
#[cfg(test)]
pub(super) use access::AccessReconciler;
pub use access_controller::access_controllers;
use brokers::Brokers;
pub use controller::{EntityTrigger, entity_controllers};
use outcome::{Drift, Outcome};

/// The namespace and the name of a cluster, which need not exist.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClusterName {
    pub(super) namespace: String,
    pub(super) name: String,
}

/// A resource that describes a user, a topic or a mirror.
pub(super) trait Entity:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()>
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    /// What the ledger says about an entity.
    type Record: Clone + Debug + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync;

    /// What messages call the entity.
    const NOUN: &'static str;

    /// What happens to the entity when another resource takes it over.
    const TAKEOVER: &'static str;

    /// The entity's name in the cluster.
    fn entity_name(&self) -> String;

    /// Adds to the record what [`Self::apply`] is about to do.
    fn prepare(&self, record: &mut Self::Record);

    /// The versions of everything besides the spec that [`Self::apply`] reads, as far as watches
    /// report them. A change causes a reconciliation of this resource at once.
    fn input_versions(&self, context: &Context, cluster: &ClusterName) -> Vec<Option<String>>;

    /// Makes the entity what the resource says, and notes that in the record. It changes nothing if
    /// the entity already matches. What it finds different is added to `drift`, also after an error.
    fn apply(
        &self,
        record: &mut Self::Record,
        drift: &mut Drift,
        brokers: &Brokers<'_>,
    ) -> impl Future<Output = Result<Outcome, Outcome>> + Send;

    /// Removes an entity that has no resource.
    fn remove(
        name: &str,
        record: &Self::Record,
        brokers: &Brokers<'_>,
    ) -> impl Future<Output = Result<(), Outcome>> + Send;

    /// The entities in the brokers that give somebody access, with or without a resource.
    fn with_access(
        _: &Brokers<'_>,
    ) -> impl Future<Output = Result<BTreeSet<String>, Outcome>> + Send {
        std::future::ready(Ok(BTreeSet::new()))
    }
}
