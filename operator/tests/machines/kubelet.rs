//! Stands in for the kubelets of all machines. It runs the pods that Kubernetes has scheduled to them as
//! local processes.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{DeleteParams, Preconditions};
use tokio::task::JoinHandle;

use super::machine::RunningMachines;
use crate::fixture::environment::TestEnvironment;
use crate::fixture::pod_processes::{POLL_INTERVAL, PodProcesses};
use crate::fixture::pods::has_written;
use crate::fixture::volumes::{VolumeAccess, Volumes};

/// Kills its processes when it is dropped.
pub(super) struct Kubelets {
    task: JoinHandle<()>,
    processes: PodProcesses,
}

impl Drop for Kubelets {
    fn drop(&mut self) {
        self.task.abort();
        self.processes.running().clear();
    }
}

impl Kubelets {
    pub(super) fn start(
        environment: TestEnvironment,
        access: VolumeAccess,
        machines: RunningMachines,
    ) -> Self {
        let volumes = Volumes::new(&environment, access);
        let processes = PodProcesses::new(environment);
        let worker = PodWorker {
            processes: processes.clone(),
            volumes,
            machines,
        };
        Self {
            task: tokio::spawn(worker.run()),
            processes,
        }
    }
}

struct PodWorker {
    processes: PodProcesses,
    volumes: Volumes,
    machines: RunningMachines,
}

impl PodWorker {
    async fn run(self) {
        loop {
            let pods = self.processes.provision_and_list(&self.volumes).await;
            self.kill_lost_pods(&pods);
            for pod in &pods {
                if self.has_running_machine(pod) {
                    self.sync_pod(pod).await;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn has_running_machine(&self, pod: &Pod) -> bool {
        let machine = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref());
        machine.is_some_and(|it| self.machines.lock().contains(it))
    }

    /// Kills the processes of lost machines, and of pods that no longer exist.
    fn kill_lost_pods(&self, pods: &[Pod]) {
        self.processes.running().retain(|_, it| {
            it.find_in(pods)
                .is_some_and(|pod| self.has_running_machine(pod))
        });
    }

    async fn sync_pod(&self, pod: &Pod) {
        let processes = &self.processes;
        let (name, is_deleted) = (pod.name_any(), pod.metadata.deletion_timestamp.is_some());
        if !processes.running().contains_key(&name) {
            if is_deleted {
                self.confirm_deletion(pod).await;
            } else if let Some(files) = processes.environment.write_files(pod).await {
                processes.start(pod, files.folders).await;
            }
            return;
        }
        let exit_status = processes.with(&name, |it| {
            it.folders.write_rack(pod);
            if is_deleted {
                it.terminate();
            }
            it.process.exit_status()
        });
        if exit_status.is_some() && is_deleted {
            processes.running().remove(&name);
            self.confirm_deletion(pod).await;
        } else if let Some(status) = exit_status {
            processes.restart(pod, status).await;
        } else if !is_deleted {
            processes.probe(pod).await;
        }
    }

    /// Tells Kubernetes that nothing of a deleted pod runs any more.
    async fn confirm_deletion(&self, pod: &Pod) {
        let preconditions = Preconditions {
            uid: pod.uid(),
            resource_version: None,
        };
        let params = DeleteParams::default()
            .grace_period(0)
            .preconditions(preconditions);
        has_written(self.processes.pods.delete(&pod.name_any(), &params).await);
    }
}
