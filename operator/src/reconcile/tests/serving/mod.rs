//! The cluster `events` while it serves. Node 0 is its only voter, and answers for all three nodes.

mod admission;
mod balancing;
mod brokers;
mod cloud_identity;
mod data_safe;
mod evictions;
mod machines;
mod object_storage;
mod on_call;
mod permissions;
mod reclaim_policy;
mod settings;
mod zones;

use parking_lot::MutexGuard;
use serde_json::{Value, json};

use super::reconciler::{Reconciler, condition};
use super::{ApiServer, change_spec, cluster, create_pods};
use brokers::{FakeCluster, FakeLeader};

struct Fixture {
    server: ApiServer,
    operator: Reconciler,
    leader: FakeLeader,
}

impl Fixture {
    /// A cluster that is ready. `overrides` replaces fields of its spec.
    async fn start(overrides: Value) -> Self {
        let fixture = Self::form(overrides, |_| {}).await;
        assert_eq!(fixture.condition("Ready"), "True Serving");
        fixture
    }

    /// A cluster whose pods are ready. `prepare` changes its brokers before the operator first asks them.
    async fn form(mut overrides: Value, prepare: fn(&mut FakeCluster)) -> Self {
        overrides["metadataVoters"] = json!(1);
        let server = ApiServer::new();
        server.put("chronikclusters", cluster("events", &overrides));
        Reconciler::new(&server).settle().await;
        let leader = FakeLeader::start(&server);
        prepare(&mut leader.cluster.lock());
        let operator = Reconciler::with_admin_port(&server, leader.port);
        let fixture = Self {
            server,
            operator,
            leader,
        };
        // The brokers form their cluster before all pods are ready.
        fixture.start_pods(&[0, 1]);
        fixture.operator.settle().await;
        fixture.start_pods(&[2]);
        fixture.operator.settle().await;
        fixture
    }

    /// Creates the missing pods, and makes those of these nodes ready.
    fn start_pods(&self, nodes: &[i32]) {
        create_pods(&self.server, "events-main");
        for node in nodes {
            let name = format!("events-main-{node}");
            let mut pod = self.server.get("pods", &name).expect("it was created");
            pod["status"] = json!({
                "conditions": [{ "type": "Ready", "status": "True" }],
                "containerStatuses": [{
                    "name": "chronik", "state": { "running": {} },
                    "image": "", "imageID": "", "ready": true, "restartCount": 0,
                }],
            });
            if *node == 0 {
                pod["status"]["podIP"] = json!("127.0.0.1");
            }
            self.server.put("pods", pod);
        }
    }

    fn brokers(&self) -> MutexGuard<'_, FakeCluster> {
        self.leader.cluster.lock()
    }

    /// Replaces the operator by one that remembers nothing.
    fn restart_operator(&mut self) {
        self.operator = Reconciler::with_admin_port(&self.server, self.leader.port);
    }

    /// Makes the next check of the load due, and the next attempt to spread partitions, as the passing of a minute does.
    async fn let_a_minute_pass(&self) {
        let memory = self.operator.context().memory("default", "events");
        let mut memory = memory.lock().await;
        if let Some(check) = &mut memory.balance_check {
            check.at -= jiff::SignedDuration::from_mins(1);
        }
        if let Some((at, _)) = memory
            .spread_repair
            .as_mut()
            .and_then(|it| it.request.as_mut())
        {
            *at -= jiff::SignedDuration::from_mins(1);
        }
    }

    async fn change(&self, fields: Value) {
        change_spec(&self.server, &fields);
        self.operator.settle().await;
    }

    /// Lets the operator replace all outdated pods. Returns the progress that the status has shown.
    async fn roll(&self) -> Vec<String> {
        let mut progress = Vec::new();
        for _ in 0..100 {
            self.operator.reconcile().await;
            let operation = self.status()["operation"].take();
            if operation.is_null() {
                progress.dedup();
                return progress;
            }
            progress.push(operation["progress"].as_str().unwrap_or("none").to_owned());
            let is_missing = |node: &i32| {
                self.server
                    .get("pods", &format!("events-main-{node}"))
                    .is_none()
            };
            if let Some(node) = (0..3).find(is_missing) {
                // The operator sees the node without a pod, and then with one that is not ready.
                self.operator.reconcile().await;
                progress.extend(
                    self.status()["operation"]["progress"]
                        .as_str()
                        .map(str::to_owned),
                );
                self.start_pods(&[]);
                self.brokers().stop = None;
                self.operator.reconcile().await;
                self.start_pods(&[node]);
            }
        }
        panic!("the roll does not end: {:#}", self.status());
    }

    fn status(&self) -> Value {
        let cluster = self.server.get("chronikclusters", "events");
        cluster.expect("the cluster")["status"].take()
    }

    /// The status and the reason of a condition.
    fn condition(&self, kind: &str) -> String {
        let condition = condition(&self.server, kind);
        ["status", "reason"]
            .map(|it| condition[it].as_str().expect("text"))
            .join(" ")
    }

    /// The notes of the cluster's events in their order, which is that of their names.
    fn events(&self) -> Vec<String> {
        let events = self.server.list("events").into_iter();
        events
            .filter_map(|it| Some(it["note"].as_str()?.to_owned()))
            .collect()
    }

    /// Asserts that nothing is written, however often the load is checked.
    async fn assert_no_writes(&self) {
        let (writes, calls) = (self.server.writes(), self.brokers().changes.clone());
        for _ in 0..5 {
            self.let_a_minute_pass().await;
            self.operator.reconcile().await;
        }
        assert_eq!(self.server.writes()[writes.len()..], [""; 0]);
        assert_eq!(self.brokers().changes, calls);
    }
}
