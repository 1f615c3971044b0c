//! What all reconciliations share, and what the operator remembers of each cluster.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use jiff::Timestamp;
use kube::Client;
use kube::runtime::events::Recorder;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::deadline::Progress;
use super::grace_period::SeenProblems;
use super::next_step::RefusedStep;
use super::stores::Stores;
use crate::admin::BrokerConnections;
use crate::metrics::Metrics;

/// Settings of the operator.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The broker image for clusters whose spec names none.
    pub default_image: String,
    /// The name of this operator instance, which is its pod's name.
    pub holder: String,
    /// The port of the brokers' admin service.
    pub admin_port: u16,
    /// Whether the platform assigns the user and group ids of pods.
    pub assigned_ids: bool,
}

pub struct Context {
    pub(super) client: Client,
    pub(super) stores: Stores,
    pub(super) settings: Settings,
    pub(super) recorder: Recorder,
    /// Notified when a broker refuses a write because another operator has a newer lease.
    pub(super) lease_lost: Arc<Notify>,
    pub(super) metrics: Arc<Metrics>,
    clusters: Mutex<HashMap<ClusterKey, Arc<tokio::sync::Mutex<ClusterMemory>>>>,
}

/// Namespace and name.
type ClusterKey = (String, String);

/// What the operator remembers of a cluster between reconciliations. All of it is dispensable: a
/// restarted operator finds it out again.
#[derive(Default)]
pub(super) struct ClusterMemory {
    /// The UID of the resource. A resource that is created again under the same name is another
    /// cluster.
    pub(super) uid: String,
    pub(super) connections: Option<BrokerConnections>,
    /// The UID of an unreadable resource, and the error that was reported for it.
    pub(super) unreadable: Option<(String, String)>,
    /// Consecutive failed reconciliations.
    pub(super) failures: u32,
    /// Nodes whose partition moves were planned, until the annotations of their StatefulSets say
    /// so.
    pub(super) filled: BTreeSet<i32>,
    /// The last progress of the operation that is under way.
    pub(super) progress: Option<Progress>,
    /// Problems that may pass by themselves.
    pub(super) seen_problems: SeenProblems,
    /// Whether the brokers don't know a setting in the spec, so that the configuration file stays.
    pub(super) keeps_config: bool,
    /// Steps that are not tried again for a while.
    pub(super) refused_steps: Vec<RefusedStep>,
    /// Why the pods of StatefulSets were not created, and when that was read, by pool.
    pub(super) failed_creations: HashMap<String, (Timestamp, Vec<String>)>,
    /// The rack annotations for the pods of Kubernetes nodes, and when the nodes were read.
    pub(super) racks: HashMap<String, (Timestamp, String)>,
    /// The addresses of Kubernetes nodes, and when they were read.
    pub(super) machine_addresses: HashMap<String, (Timestamp, String)>,
    /// Kubernetes nodes that are gone for good, as far as a volume waits for that.
    pub(super) lost_machines: BTreeSet<String>,
    /// Whether the volumes of a storage class can grow, and when that was read.
    pub(super) expandable: HashMap<String, (Timestamp, bool)>,
    /// Why the API server refused larger volumes, and when, by pool.
    pub(super) refused_growth: HashMap<String, (Timestamp, String)>,
}

impl Context {
    pub fn new(
        client: Client,
        stores: Stores,
        settings: Settings,
        recorder: Recorder,
        lease_lost: Arc<Notify>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            client,
            stores,
            settings,
            recorder,
            lease_lost,
            metrics,
            clusters: Mutex::default(),
        }
    }

    pub(super) fn memory(
        &self,
        namespace: &str,
        name: &str,
    ) -> Arc<tokio::sync::Mutex<ClusterMemory>> {
        self.clusters
            .lock()
            .entry((namespace.to_owned(), name.to_owned()))
            .or_default()
            .clone()
    }

    /// Forgets a cluster that is gone.
    pub fn forget(&self, namespace: &str, name: &str) {
        self.clusters
            .lock()
            .remove(&(namespace.to_owned(), name.to_owned()));
    }
}
