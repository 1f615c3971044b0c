//! Reconciles the users, the topics or the mirrors of the cluster `events`, whose brokers are in memory.

mod access;
mod brokers;
mod mirror_service;
mod mirrors;
mod topics;
mod users;

use std::sync::Arc;

use kube::runtime::reflector;
use serde_json::{Value, json};

use super::merge::merge;
use super::reconciler::Reconciler;
use super::{ApiServer, Operator, await_object, cluster};
use crate::reconcile::entities::cache::StoredResource;
use crate::reconcile::entities::phases::{EntityMemory, Reconciliation};
use crate::reconcile::entities::{ClusterName, Entity};
use brokers::{CLUSTER_ID, FakeBrokers};

/// A change needs at most three reconciliations.
const MAX_RECONCILIATIONS: usize = 5;

struct Fixture<E> {
    server: ApiServer,
    brokers: FakeBrokers,
    reconciler: Reconciler,
    memory: EntityMemory<E>,
}

impl<E: Entity> Fixture<E> {
    async fn start() -> Self {
        let server = ApiServer::new();
        let mut events = cluster("events", &json!({}));
        let metadata = json!({ "leader": 0, "clusterVersion": 3 });
        events["status"] = json!({ "clusterId": CLUSTER_ID, "metadata": metadata });
        server.put("chronikclusters", events);
        let mut fixture = Self {
            reconciler: Reconciler::new(&server),
            brokers: FakeBrokers::start(),
            memory: EntityMemory::default(),
            server,
        };
        fixture.restart().await;
        fixture
    }

    /// Forgets everything that a restarted operator does not know.
    async fn restart(&mut self) {
        self.memory = EntityMemory::default();
        let cluster = self.server.get("chronikclusters", "events");
        let uid = cluster.expect("the cluster exists")["metadata"]["uid"].take();
        let memory = self.reconciler.context().memory("default", "events");
        let mut memory = memory.lock().await;
        memory.uid = serde_json::from_value(uid).expect("a UID");
        memory.connections = Some(self.brokers.connections());
    }

    fn stored(object: Value) -> Arc<StoredResource<E>> {
        StoredResource::new(serde_json::from_value(object).expect("an object"))
    }

    fn resources(&self) -> Vec<Arc<StoredResource<E>>> {
        let objects = self.server.list(&E::plural(&()));
        objects.into_iter().map(Self::stored).collect()
    }

    /// Reconciles once, with these resources in the cache.
    async fn reconcile(&mut self, resources: Vec<Arc<StoredResource<E>>>) {
        self.reconciler.await_caches().await;
        let cluster = ClusterName {
            namespace: "default".to_owned(),
            name: "events".to_owned(),
        };
        let reconciliation = Reconciliation {
            context: &self.reconciler.context(),
            clusters: &reflector::store().0,
            cluster: &cluster,
            resources,
            memory: &mut self.memory,
        };
        reconciliation.run().await;
    }

    /// Reconciles until nothing is written.
    async fn settle(&mut self) {
        for _ in 0..MAX_RECONCILIATIONS {
            let before = self.server.writes().len();
            self.reconcile(self.resources()).await;
            if self.server.writes().len() == before {
                return;
            }
        }
        panic!(
            "the operator does not stop writing: {:#?}",
            self.server.writes()
        );
    }

    /// Creates a resource, or merges these fields into it.
    fn put(&self, name: &str, fields: Value) {
        let plural = E::plural(&());
        let mut object = self
            .server
            .get(&plural, name)
            .unwrap_or_else(|| resource::<E>(name));
        merge(&mut object, &fields);
        self.server.put(&plural, object);
    }

    /// Like [`Self::put`] for fields of the spec, and reconciles.
    async fn apply(&mut self, name: &str, spec: Value) {
        self.put(name, json!({ "spec": spec }));
        self.settle().await;
    }

    /// Deletes a resource. The operator sees that, unless it is restarted next.
    fn delete(&mut self, name: &str) {
        let object = self.server.get(&E::plural(&()), name);
        self.memory.deleted.extend(object.map(Self::stored));
        self.server.delete(&E::plural(&()), name);
    }

    /// Merges fields into an object of another kind.
    fn change(&self, plural: &str, name: &str, fields: Value) {
        let mut object = self.server.get(plural, name).expect("the object exists");
        merge(&mut object, &fields);
        self.server.put(plural, object);
    }

    fn status(&self, name: &str) -> Value {
        let object = self.server.get(&E::plural(&()), name);
        object.expect("the resource exists")["status"].take()
    }

    /// The warnings about a resource, as `REASON: NOTE`, in the order of their reasons.
    fn warnings(&self, name: &str) -> Vec<String> {
        let mut events = self.server.list("events");
        events.retain(|it| it["type"] == "Warning" && it["regarding"]["name"] == name);
        let text = |event: &Value| {
            Some(format!(
                "{}: {}",
                event["reason"].as_str()?,
                event["note"].as_str()?
            ))
        };
        let mut warnings: Vec<String> = events.iter().filter_map(text).collect();
        warnings.sort();
        warnings
    }

    /// Reconciles as if the next check was due.
    async fn check(&mut self) {
        self.restart().await;
        self.settle().await;
    }

    /// The status and the reason of the condition `Ready`.
    fn ready(&self, name: &str) -> String {
        let condition = &self.status(name)["conditions"][0];
        let text = |field: &str| condition[field].as_str().unwrap_or_default();
        format!("{} {}", text("status"), text("reason"))
    }
}

fn resource<E: Entity>(name: &str) -> Value {
    json!({
        "apiVersion": E::api_version(&()), "kind": E::kind(&()),
        "metadata": { "name": name }, "spec": { "cluster": "events" },
    })
}

#[tokio::test(start_paused = true)]
async fn clusters_are_managed_without_permissions_for_users_and_users_once_they_are_granted() {
    let server = ApiServer::new();
    server.forbid("chronikusers");
    server.put("chronikclusters", cluster("events", &json!({})));
    server.put("chronikusers", resource::<crate::crd::ChronikUser>("app"));
    let _operator = Operator::start(&server);
    await_object(&server, "statefulsets", "events-main").await;

    server.allow("chronikusers");
    let reported = |server: &ApiServer| {
        let status = server.get("chronikusers", "app")?["status"].take();
        (status["conditions"][0]["reason"] == "ClusterNotReady").then_some(())
    };
    server
        .wait("the user waits for its cluster", reported)
        .await;
}
