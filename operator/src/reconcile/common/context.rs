//! What all reconciliations share.

use std::collections::HashMap;
use std::sync::Arc;

use kube::Client;
use kube::runtime::events::Recorder;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::memory::ClusterMemory;
use super::stores::Stores;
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
    pub(crate) client: Client,
    pub(crate) stores: Stores,
    pub(crate) settings: Settings,
    pub(crate) recorder: Recorder,
    /// Notified when a broker refuses a write because another operator has a newer lease.
    pub(crate) lease_lost: Arc<Notify>,
    pub(crate) metrics: Arc<Metrics>,
    clusters: Mutex<HashMap<ClusterKey, Arc<tokio::sync::Mutex<ClusterMemory>>>>,
}

/// Namespace and name.
type ClusterKey = (String, String);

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

    pub(crate) fn memory(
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
