//! A stand-in for the kubelet, which runs the pods of one cluster as local processes on loopback
//! addresses.
//!
//! It sends SIGTERM to the process of a deleted pod, and restarts processes that died. A finalizer
//! keeps a deleted pod until its process has ended, as a kubelet does.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_operator::certificates::tls_server_name;
use chronik_operator::crd::ChronikCluster;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use kube::api::{Api, ListParams, Patch, PatchParams};
use serde_json::json;
use tokio::task::JoinHandle;

use super::operator::WriteInterceptor;
use super::proxy::{self, AdminEndpoint};
use crate::fixture::brokers::TlsIdentity;
use crate::fixture::environment::TestEnvironment;
use crate::fixture::pod_processes::{POLL_INTERVAL, PodProcesses, RunningPod};
use crate::fixture::pods::{self, has_written, ordinal};
use crate::fixture::volumes::{VolumeAccess, Volumes};

/// Keeps a pod until its process has ended.
const FINALIZER: &str = "chronik.io/steps";

/// Kills its processes when it is dropped.
pub(super) struct ProcessKubelet {
    task: JoinHandle<()>,
    processes: PodProcesses,
    /// Whether all nodes may be down at once.
    suspended: Arc<AtomicBool>,
}

impl Drop for ProcessKubelet {
    fn drop(&mut self) {
        self.task.abort();
        self.processes.running().clear();
    }
}

impl ProcessKubelet {
    /// Runs the pods of a cluster with one pool, `main`, whose first node id is 0.
    ///
    /// It reports a problem if two of the first `permanent_nodes` nodes are down at once.
    pub(super) fn start(
        environment: TestEnvironment,
        admin_port: u16,
        permanent_nodes: u8,
        interceptor: WriteInterceptor,
    ) -> Self {
        let suspended = Arc::default();
        let volumes = Volumes::new(&environment, VolumeAccess::AllMachines);
        let processes = PodProcesses::new(environment);
        let worker = PodWorker {
            processes: processes.clone(),
            volumes,
            admin_port,
            permanent_nodes,
            interceptor,
            suspended: Arc::clone(&suspended),
            proxies: BTreeMap::new(),
            served: BTreeSet::new(),
        };
        Self {
            task: tokio::spawn(worker.run()),
            processes,
            suspended,
        }
    }

    /// The UID of a node's pod and the number of its restarts, if its broker serves.
    pub(super) fn serving(&self, node: u8) -> Option<(String, i32)> {
        let running = self.processes.running();
        running
            .get(&self.processes.environment.pod(node))
            .filter(|it| it.serves())
            .map(|it| (it.uid.clone(), it.restarts))
    }

    /// Allows that all nodes are down at once, or forbids it again.
    pub(super) fn set_suspended(&self, suspended: bool) {
        self.suspended.store(suspended, Ordering::Relaxed);
    }

    /// Kills a node's process as `kill -9` does.
    pub(super) fn kill(&self, node: u8) {
        let name = self.processes.environment.pod(node);
        self.processes.with(&name, RunningPod::kill);
    }

    /// Kills all processes, and deletes the volumes.
    pub(super) async fn shut_down(self) {
        self.task.abort();
        self.processes.running().clear();
        Volumes::new(&self.processes.environment, VolumeAccess::AllMachines)
            .delete()
            .await;
        let pods = &self.processes.pods;
        for pod in pods
            .list(&ListParams::default())
            .await
            .expect("pods can be listed")
        {
            remove_finalizer(pods, &pod).await;
        }
    }
}

/// Removes the finalizer of a pod, so that Kubernetes deletes it.
async fn remove_finalizer(pods: &Api<Pod>, pod: &Pod) {
    let patch = json!({ "metadata": { "uid": pod.uid(), "finalizers": null } });
    has_written(
        pods.patch(
            &pod.name_any(),
            &PatchParams::default(),
            &Patch::Merge(&patch),
        )
        .await,
    );
}

struct PodWorker {
    processes: PodProcesses,
    volumes: Volumes,
    /// The port at which the operator finds the admin service of each node.
    admin_port: u16,
    permanent_nodes: u8,
    interceptor: WriteInterceptor,
    /// Whether all nodes may be down at once.
    suspended: Arc<AtomicBool>,
    /// The proxies of the admin services, by node.
    proxies: BTreeMap<u8, JoinHandle<()>>,
    /// The pods whose brokers have served so far.
    served: BTreeSet<String>,
}

impl Drop for PodWorker {
    fn drop(&mut self) {
        self.proxies.values().for_each(JoinHandle::abort);
    }
}

impl PodWorker {
    async fn run(mut self) {
        loop {
            let pods = self.processes.provision_and_list(&self.volumes).await;
            self.check_deleted_pods(&pods);
            for pod in &pods {
                self.sync_pod(pod).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reports pods that were deleted before their process had ended.
    fn check_deleted_pods(&self, pods: &[Pod]) {
        self.processes.running().retain(|name, it| {
            let exists = it.find_in(pods).is_some();
            if !exists {
                self.interceptor.report_problem(format!(
                    "pod {name} was deleted before its process had ended"
                ));
            }
            exists
        });
    }

    async fn sync_pod(&mut self, pod: &Pod) {
        let name = pod.name_any();
        let is_deleted = pod.metadata.deletion_timestamp.is_some();
        if !self.processes.running().contains_key(&name) {
            if is_deleted {
                remove_finalizer(&self.processes.pods, pod).await;
            } else {
                self.start_pod(pod).await;
            }
        } else if let Some(status) = self.exit_status(&name, is_deleted) {
            if is_deleted {
                self.processes.running().remove(&name);
                remove_finalizer(&self.processes.pods, pod).await;
            } else {
                self.processes.restart(pod, status).await;
            }
        } else if !is_deleted && self.processes.probe(pod).await {
            self.served.insert(name);
        }
    }

    /// Returns the exit status of a process that has ended. Sends SIGTERM if the pod is deleted.
    fn exit_status(&self, name: &str, is_deleted: bool) -> Option<ExitStatus> {
        let (begins_to_stop, status, is_expected) = self.processes.with(name, |it| {
            let begins_to_stop = is_deleted && it.terminate();
            let status = it.process.exit_status();
            let is_expected = status.is_none_or(|status| it.expects(status));
            (begins_to_stop, status, is_expected)
        });
        if begins_to_stop {
            self.check_others_serve(name);
        }
        if let Some(status) = status
            && !is_expected
        {
            let log = self.processes.environment.folder.join(name).join("log");
            self.interceptor.report_problem(format!(
                "the process of {name} ended by itself ({status}): {}",
                log.display()
            ));
        }
        status
    }

    /// Reports a problem if a permanent node stops while another one is down.
    fn check_others_serve(&self, name: &str) {
        if self.suspended.load(Ordering::Relaxed) {
            return;
        }
        let running = self.processes.running();
        let is_permanent = |it: &&String| {
            (0..self.permanent_nodes).any(|node| self.processes.environment.pod(node) == **it)
        };
        let serves = |it: &String| running.get(it).is_some_and(RunningPod::serves);
        let down: Vec<&String> = self
            .served
            .iter()
            .filter(is_permanent)
            .filter(|it| !serves(it))
            .collect();
        if down.len() > 1 && down.iter().any(|it| *it == name) {
            self.interceptor
                .report_problem(format!("these nodes are down at once: {down:?}"));
        }
    }

    /// Starts the process of a new pod, once its volume and its Secret exist.
    async fn start_pod(&mut self, pod: &Pod) {
        let (name, node) = (pod.name_any(), ordinal(pod));
        let Some(files) = self.processes.environment.write_files(pod).await else {
            return;
        };
        let patch = json!({ "metadata": { "uid": pod.uid(), "finalizers": [FINALIZER] } });
        if !has_written(
            self.processes
                .pods
                .patch(&name, &PatchParams::default(), &Patch::Merge(&patch))
                .await,
        ) {
            return;
        }
        if !self.proxies.contains_key(&node) {
            self.start_proxy(node, files.identity).await;
        }
        self.processes.start(pod, files.folders).await;
    }

    /// Starts the proxy for a node's admin service.
    async fn start_proxy(&mut self, node: u8, identity: TlsIdentity) {
        let environment = &self.processes.environment;
        let (client, namespace) = (&environment.client, &environment.namespace);
        let clusters: Api<ChronikCluster> = Api::namespaced(client.clone(), namespace);
        let cluster = clusters.get(&environment.cluster).await;
        let id = cluster
            .expect("the cluster exists")
            .status
            .and_then(|status| status.cluster_id)
            .expect("a cluster with pods has an id");
        let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
        let secret = format!("{}-operator-tls", environment.cluster);
        let operator = pods::tls_identity(&secrets, &secret, "tls.crt", "tls.key").await;
        let broker = AdminEndpoint {
            node: node.into(),
            ip: environment.ip(node),
            port: 9391,
            host_name: tls_server_name(&id, node.into()),
            identity,
            operator: operator.expect("the operator has a certificate"),
        };
        self.proxies.insert(
            node,
            proxy::serve_admin(&broker, self.admin_port, self.interceptor.clone()),
        );
    }
}
