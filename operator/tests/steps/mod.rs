//! Kills the operator at each step of each operation. The API server and the brokers are real, and
//! the brokers are under a steady load.
//!
//! The operator and the brokers run as local processes. [`kubelet`] stands in for the kubelet. All
//! requests of the operator go through [`proxy`], and [`kill_plan`] decides at which of them the
//! operator is killed: at one write of each operation, drawn from `CHRONIK_SEED`, or at all of them
//! with `CHRONIK_E2E_LONG`.

mod entities;
mod kill_plan;
mod kubelet;
mod operation;
mod operator;
mod proxy;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use chronik_operator::crd::ChronikCluster;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::fixture::environment::TestEnvironment;
use super::fixture::load::Load;
use super::fixture::programs::{Programs, TestFolder};
use super::fixture::volumes::{VolumeAccess, Volumes};
use super::fixture::{
    TestNamespace, cluster, free_address, is_settled, pool, reconciliations, test_namespace,
};
use kill_plan::KillPlan;
use kubelet::ProcessKubelet;
use operation::Operation;
use operator::{OperatorProgram, SupervisedOperator, WriteInterceptor};

const CLUSTER_NAME: &str = "events";
/// How long an operation may take, although the operator is killed again and again.
const TIMEOUT: Duration = Duration::from_mins(4);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How many records the load must write between two faults.
const RECORDS_BETWEEN_FAULTS: u64 = 100;
/// How often a settled cluster may still cause writes. Preferred leaders, for example, are restored
/// late, and the status shows them.
const MAX_LATE_WRITES: usize = 5;

struct CrashTest {
    namespace: TestNamespace,
    kubelet: ProcessKubelet,
    environment: TestEnvironment,
    interceptor: WriteInterceptor,
    http: SocketAddr,
    load: Option<Load>,
    operator: SupervisedOperator,
    folder: TestFolder,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Kubernetes and the programs of this build: tests/k8s/run"]
async fn the_operator_may_die_at_every_step_of_every_operation() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let programs = Programs::find();
    println!("CHRONIK_SEED={}", seed());
    let mut test = CrashTest::start(namespace, programs.broker).await;
    for operation in Operation::ALL {
        if operation == Operation::ImageRoll {
            // No other replica can take over its partitions, and a roll must not wait for that.
            let single = ["--partitions", "6", "--replication-factor", "1"];
            test.environment
                .chronik(&[["topic", "create", "single"].as_slice(), &single].concat())
                .await;
            let control = free_address();
            test.load = Some(
                Load::start(
                    &programs.load,
                    &test.environment.bootstrap(),
                    control,
                    test.folder.path(),
                )
                .await,
            );
        }
        let name = operation.name();
        let plan = plan_kills(name, operation.min_writes());
        println!("{name}: the operator is killed at {plan:?}");
        let begun = Instant::now();
        test.interceptor.set_plan(plan);
        operation.perform(&test).await;
        let (writes, kills) = test.interceptor.counts();
        println!(
            "{name}: {kills} kills, {writes} writes in {:.1} s",
            begun.elapsed().as_secs_f64()
        );
        assert!(
            kills > 0 && writes >= operation.min_writes(),
            "{name} needs at least {} writes",
            operation.min_writes()
        );
        test.interceptor.set_plan(KillPlan::Never);
        test.assert_new_operator_writes_nothing().await;
        if let Some(load) = &test.load {
            load.await_records(RECORDS_BETWEEN_FAULTS).await;
        }
    }
    test.end().await;
}

fn seed() -> u64 {
    std::env::var("CHRONIK_SEED").map_or(1, |seed| seed.parse().expect("CHRONIK_SEED is a number"))
}

/// The kills during an operation that has at least `min_writes` writes.
fn plan_kills(operation: &str, min_writes: usize) -> KillPlan {
    if std::env::var_os("CHRONIK_E2E_LONG").is_some() {
        KillPlan::EveryWrite
    } else {
        kill_plan::draw(seed(), operation, min_writes)
    }
}

impl CrashTest {
    /// Starts the operator and the kubelet, without a cluster.
    async fn start(namespace: TestNamespace, broker: PathBuf) -> Self {
        let folder = TestFolder::new();
        let (interceptor, kill_requests) = WriteInterceptor::new();
        let environment = TestEnvironment::new(&namespace, CLUSTER_NAME, broker, folder.path());
        let admin_port = free_address().port();
        Volumes::new(&environment, VolumeAccess::AllMachines)
            .create_class()
            .await;
        let kubelet =
            ProcessKubelet::start(environment.clone(), admin_port, 3, interceptor.clone());
        let http = free_address();
        let program = OperatorProgram {
            path: env!("CARGO_BIN_EXE_chronik-operator").into(),
            namespace: namespace.name().to_owned(),
            admin_port,
            http,
            api_server: proxy::serve_api(namespace.client(), interceptor.clone()).await,
            folder: folder.path().to_owned(),
        };
        let operator = SupervisedOperator::start(program, interceptor.clone(), kill_requests);
        Self {
            namespace,
            kubelet,
            environment,
            interceptor,
            http,
            load: None,
            operator,
            folder,
        }
    }

    /// Creates the cluster.
    async fn create(&self) {
        let mut pool = pool("main", 0);
        pool["storage"]["storageClassName"] = self.namespace.name().into();
        let config = json!({
            "log.retention.ms": "86400000", "offsets.topic.num.partitions": "4",
        });
        let overrides = json!({
            "pools": [pool], "config": config, "deletionPolicy": "Delete", "rebalance": "OnScale",
        });
        self.namespace
            .api()
            .create(&PostParams::default(), &cluster(CLUSTER_NAME, overrides))
            .await
            .expect("created");
    }

    /// Sets the field of the spec at a JSON path.
    async fn change(&self, path: &str, value: Value) {
        let patch = json!([{ "op": "add", "path": format!("/spec{path}"), "value": value }]);
        let patch: Patch<ChronikCluster> =
            Patch::Json(serde_json::from_value(patch).expect("a patch"));
        self.namespace
            .api::<ChronikCluster>()
            .patch(CLUSTER_NAME, &PatchParams::default(), &patch)
            .await
            .expect("patched");
    }

    /// Waits until `condition` holds. Fails after a timeout, or if a problem was reported.
    async fn until(&self, what: &str, condition: impl AsyncFn() -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !condition().await {
            let problems = self.interceptor.problems();
            let is_late = Instant::now() > deadline;
            if is_late || !problems.is_empty() {
                self.fail(&format!(
                    "failed while waiting until {what}. Problems: {problems:?}"
                ))
                .await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails with the status of the cluster and the directory with the logs.
    async fn fail(&self, what: &str) -> ! {
        let resource = self.namespace.get::<ChronikCluster>(CLUSTER_NAME).await;
        let status = serde_json::to_string_pretty(&resource.status).expect("JSON");
        panic!(
            "{what}\n{status}\nthe logs are in {}",
            self.folder.path().display()
        )
    }

    /// Waits until the cluster is as its newest spec says.
    async fn await_settled(&self) {
        self.until("the cluster is settled", async || {
            is_settled(&self.namespace.get(CLUSTER_NAME).await)
        })
        .await;
    }

    /// Restarts the operator, which must find nothing to write.
    async fn assert_new_operator_writes_nothing(&self) {
        for _ in 0..MAX_LATE_WRITES {
            let ((before, _), started) = (self.interceptor.counts(), self.interceptor.started());
            self.interceptor.kill();
            self.until("a new operator runs", async || {
                self.interceptor.started() > started
            })
            .await;
            self.await_reconciliations(1).await;
            if self.interceptor.counts().0 == before {
                return;
            }
            self.await_settled().await;
        }
        self.fail("every new operator writes something").await;
    }

    /// The running operator must find nothing to write, either.
    async fn assert_operator_writes_nothing(&self) {
        for _ in 0..MAX_LATE_WRITES {
            let ((before, _), reconciled) =
                (self.interceptor.counts(), reconciliations(self.http).await);
            self.await_reconciliations(reconciled + 2).await;
            if self.interceptor.counts().0 == before {
                return;
            }
        }
        self.fail("the operator does not stop writing").await;
    }

    /// Waits until the running operator has done `count` reconciliations since its start.
    async fn await_reconciliations(&self, count: u64) {
        self.until("the operator has reconciled", async || {
            reconciliations(self.http).await >= count
        })
        .await;
    }

    /// The UIDs of the first `nodes` pods and the numbers of their restarts, if all of them serve.
    fn serving(&self, nodes: u8) -> Option<Vec<(String, i32)>> {
        (0..nodes).map(|node| self.kubelet.serving(node)).collect()
    }

    async fn end(mut self) {
        self.assert_operator_writes_nothing().await;
        let report = self.load.take().expect("the load runs").verify().await;
        println!(
            "{} records, the longest pause {} ms",
            report.acked, report.longest_pause_ms
        );
        assert_eq!(self.interceptor.problems(), [""; 0]);
        drop(self.operator);
        self.kubelet.shut_down().await;
        self.namespace.delete().await;
    }
}
