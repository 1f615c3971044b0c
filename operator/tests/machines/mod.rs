//! Clusters on several machines and zones: placement, lost machines, and drains.
//!
//! The API server and the scheduler are real. [`machine`] registers Kubernetes nodes, and [`kubelet`]
//! runs the pods on them as local processes with real brokers.

mod drain;
mod kubelet;
mod loss;
mod machine;
mod only_copy;
mod placement;

use std::time::{Duration, Instant};

use chronik_operator::crd::ChronikCluster;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use crate::fixture::environment::TestEnvironment;
use crate::fixture::load::Load;
use crate::fixture::programs::{Programs, TestFolder};
use crate::fixture::volumes::{VolumeAccess, Volumes};
use crate::fixture::{
    Operator, TestNamespace, cluster, free_address, is_settled, pool, test_namespace,
};
use kubelet::Kubelets;
use machine::Machines;

const CLUSTER_NAME: &str = "events";
/// Generous: Kubernetes needs almost two minutes to remove the pods of a lost machine.
const TIMEOUT: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A cluster on machines of its own.
struct MachineTest {
    namespace: TestNamespace,
    environment: TestEnvironment,
    programs: Programs,
    machines: Machines,
    volumes: Volumes,
    kubelets: Kubelets,
    operator: Option<Operator>,
    folder: TestFolder,
}

impl MachineTest {
    /// Starts a machine in each of these zones, and creates a cluster. Returns when it is settled. `None`
    /// without an API server.
    async fn start(zones: &[&str], nodes: u8, access: VolumeAccess) -> Option<Self> {
        let namespace = test_namespace().await?;
        let (programs, folder) = (Programs::find(), TestFolder::new());
        let broker = programs.broker.clone();
        let environment = TestEnvironment::new(&namespace, CLUSTER_NAME, broker, folder.path());
        let machines = Machines::start(namespace.client(), namespace.name(), zones).await;
        let volumes = Volumes::new(&environment, access);
        volumes.create_class().await;
        let kubelets = Kubelets::start(environment.clone(), access, machines.running());
        let operator = Some(namespace.start_operator());
        let test = Self {
            namespace,
            environment,
            programs,
            machines,
            volumes,
            kubelets,
            operator,
            folder,
        };
        test.create_cluster(nodes).await;
        test.await_settled().await;
        Some(test)
    }

    async fn create_cluster(&self, nodes: u8) {
        let mut pool = pool("main", 0);
        pool["replicas"] = nodes.into();
        pool["storage"]["storageClassName"] = self.namespace.name().into();
        pool["template"] = machine::pod_template(self.namespace.name());
        let config = json!({ "offsets.topic.num.partitions": "4" });
        let overrides = json!({ "pools": [pool], "config": config, "deletionPolicy": "Delete" });
        self.namespace
            .api()
            .create(&PostParams::default(), &cluster(CLUSTER_NAME, overrides))
            .await
            .expect("created");
    }

    fn start_operator(&mut self) {
        self.operator = Some(self.namespace.start_operator());
    }

    async fn stop_operator(&mut self) {
        self.operator.take().expect("it runs").crash().await;
    }

    async fn start_load(&self) -> Load {
        let bootstrap = self.environment.bootstrap();
        let folder = self.folder.path();
        Load::start(&self.programs.load, &bootstrap, free_address(), folder).await
    }

    /// Waits until `condition` holds. Fails after a timeout, with the status of the cluster.
    async fn until(&self, what: &str, condition: impl AsyncFn() -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !condition().await {
            if Instant::now() > deadline {
                let status = serde_json::to_string_pretty(&self.cluster().await.status);
                panic!("timed out while waiting until {what}: {status:?}");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn await_settled(&self) {
        self.until("the cluster is settled", async || {
            is_settled(&self.cluster().await)
        })
        .await;
    }

    async fn cluster(&self) -> ChronikCluster {
        self.namespace.get(CLUSTER_NAME).await
    }

    async fn pod(&self, node: u8) -> Pod {
        self.namespace.get(&self.environment.pod(node)).await
    }

    /// Sets an annotation of a node's pod to `true`, as `kubectl annotate` does.
    async fn annotate_pod(&self, node: u8, annotation: &str) {
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { annotation: "true" } } }));
        let (pods, pod) = (self.namespace.api::<Pod>(), self.environment.pod(node));
        let patched = pods.patch(&pod, &PatchParams::default(), &patch).await;
        patched.expect("patched");
    }

    async fn claim_uid(&self, node: u8) -> String {
        let name = format!("data-{}", self.environment.pod(node));
        let claim = self.namespace.get::<PersistentVolumeClaim>(&name).await;
        claim.uid().expect("a claim has a UID")
    }

    /// The machine of a node's pod.
    async fn machine_of(&self, node: u8) -> String {
        let spec = self.pod(node).await.spec.expect("a pod has a spec");
        spec.node_name.expect("the pod is scheduled")
    }

    /// Waits until a node serves on another machine than this one.
    async fn await_moved(&self, node: u8, former: &str) {
        let pods = self.namespace.api::<Pod>();
        self.until("the node serves on another machine", async || {
            let pod = pods.get_opt(&self.environment.pod(node)).await;
            pod.expect("the API server answers").is_some_and(|pod| {
                let machine = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref());
                machine.is_some_and(|machine| machine != former) && is_ready(&pod)
            })
        })
        .await;
    }

    /// Runs a command for the admin service, with the certificate of a node.
    async fn administer(&self, command: &[&str]) -> String {
        let tls = self.folder.path().join(self.environment.pod(0)).join("tls");
        let admin: Vec<String> = (0..3)
            .map(|node| format!("{}:9391", self.environment.ip(node)))
            .collect();
        let tls = tls.to_str().expect("the folder's name is text");
        let connection = ["--admin", &admin.join(","), "--tls-dir", tls];
        self.environment
            .chronik(&[command, &connection].concat())
            .await
    }

    /// What `chronik cluster status` says.
    async fn status(&self) -> Value {
        let status = self
            .administer(&["cluster", "status", "--output", "json"])
            .await;
        serde_json::from_str(&status).expect("JSON")
    }

    /// The partitions of a topic.
    async fn partitions(&self, topic: &str) -> Vec<Value> {
        let command = ["topic", "describe", topic, "--output", "json"];
        let described = self.environment.chronik(&command).await;
        let described: Value = serde_json::from_str(&described).expect("JSON");
        described["partitions"]
            .as_array()
            .expect("partitions")
            .clone()
    }

    /// Deletes everything that the test has made.
    async fn end(mut self) {
        self.stop_operator().await;
        drop(self.kubelets);
        let pods = self.namespace.api::<Pod>();
        self.namespace.delete().await;
        // No kubelet confirms that they have ended.
        let at_once = DeleteParams::default().grace_period(0);
        pods.delete_collection(&at_once, &ListParams::default())
            .await
            .expect("pods can be deleted");
        self.machines.shut_down().await;
        self.volumes.delete().await;
    }
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|it| it.conditions.as_ref());
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|it| it.type_ == "Ready" && it.status == "True")
}

/// The node ids in a field of a JSON object.
fn ids(object: &Value, field: &str) -> Vec<u8> {
    serde_json::from_value(object[field].clone()).expect("a list of ids")
}
