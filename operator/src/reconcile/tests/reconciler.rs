//! Reconciles the cluster `events` when a test asks for it. So tests need not wait for any time to pass.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::select_all;
use kube::ResourceExt;
use kube::runtime::events::{Recorder, Reporter};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::{ApiServer, cluster, create_pods};
use crate::build::Kind;
use crate::crd::ClusterObject;
use crate::metrics::Metrics;
use crate::names;
use crate::reconcile::{Context, Scope, Settings, Stores, error_policy, reconcile};

/// No test needs more.
const MAX_RECONCILIATIONS: usize = 200;

/// The cluster `events` with its pods, after the operator has done all that it can without brokers.
pub(super) async fn settled_cluster() -> (ApiServer, Reconciler) {
    let server = ApiServer::new();
    server.put("chronikclusters", cluster("events", &json!({})));
    let operator = Reconciler::new(&server);
    operator.settle().await;
    create_pods(&server, "events-main");
    operator.settle().await;
    (server, operator)
}

pub(super) struct Reconciler {
    server: ApiServer,
    context: Arc<Context>,
    watches: JoinHandle<()>,
}

impl Drop for Reconciler {
    fn drop(&mut self) {
        self.watches.abort();
    }
}

impl Reconciler {
    pub(super) fn new(server: &ApiServer) -> Self {
        Self::with_admin_port(server, 9391)
    }

    pub(super) fn with_admin_port(server: &ApiServer, admin_port: u16) -> Self {
        let client = server.client();
        let (stores, triggers) = Stores::watch(&client, &Scope::All);
        let watches = tokio::spawn(async move {
            let mut triggers = select_all(triggers);
            while triggers.next().await.is_some() {}
        });
        let settings = Settings {
            default_image: "chronik:1".to_owned(),
            holder: "operator".to_owned(),
            admin_port,
            assigned_ids: false,
        };
        let reporter = Reporter {
            controller: "operator".to_owned(),
            instance: None,
        };
        let context = Context::new(
            client.clone(),
            stores,
            settings,
            Recorder::new(client, reporter),
            Arc::new(Notify::new()),
            Arc::new(Metrics::default()),
        );
        Self {
            server: server.clone(),
            context: Arc::new(context),
            watches,
        }
    }

    pub(super) fn context(&self) -> Arc<Context> {
        Arc::clone(&self.context)
    }

    /// Whether the caches have the present objects.
    fn is_current(&self) -> bool {
        let versions = |plural| {
            let objects = self
                .server
                .list(plural)
                .into_iter()
                .map(|it| it["metadata"].clone());
            let managed = objects.filter(|it| it["labels"][names::MANAGED_BY] == names::MANAGER);
            managed
                .map(|it| it["resourceVersion"].as_str().map(str::to_owned))
                .collect()
        };
        let stores = &self.context.stores;
        let cached: BTreeSet<_> = stores
            .pods
            .state()
            .iter()
            .map(|it| it.resource_version())
            .collect();
        let mut is_current = cached == versions("pods");
        let claims = stores.claims.state();
        is_current &= versions("persistentvolumeclaims")
            == claims.iter().map(|it| it.resource_version()).collect();
        Kind::WATCHED.into_iter().all(|kind| {
            let objects = stores.of(kind).state();
            versions(kind.api().3) == objects.iter().map(|it| it.resource_version()).collect()
        }) && is_current
    }

    /// Waits until the caches have the present objects.
    pub(super) async fn await_caches(&self) {
        while !self.is_current() {
            tokio::task::yield_now().await;
        }
    }

    /// Reconciles once, after the caches have the present objects.
    pub(super) async fn reconcile(&self) {
        self.await_caches().await;
        let cluster = self.server.get("chronikclusters", "events");
        let cluster = serde_json::from_value(cluster.expect("the cluster exists"));
        let cluster: Arc<ClusterObject> = Arc::new(cluster.expect("any object can be decoded"));
        if let Err(error) = reconcile(Arc::clone(&cluster), Arc::clone(&self.context)).await {
            error_policy(cluster, &error, Arc::clone(&self.context));
        }
    }

    /// Reconciles until nothing is left to do.
    pub(super) async fn settle(&self) {
        for _ in 0..MAX_RECONCILIATIONS {
            let before = self.server.writes().len();
            self.reconcile().await;
            if self.server.writes().len() == before {
                return;
            }
        }
        panic!(
            "the operator does not stop writing: {:#?}",
            self.server.writes()
        );
    }
}

/// A condition of the cluster `events`.
pub(super) fn condition(server: &ApiServer, kind: &str) -> Value {
    let cluster = server
        .get("chronikclusters", "events")
        .expect("the cluster");
    let conditions = cluster["status"]["conditions"]
        .as_array()
        .expect("conditions");
    let found = conditions.iter().find(|it| it["type"] == kind);
    found.expect("the condition exists").clone()
}
