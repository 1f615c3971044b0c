//! The operator, installed with helm as users do it.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use crate::kube::{Namespace, is_condition_true, kubectl, wait_for, wait_until};
use crate::tool::{path, run};

/// The name of the helm release.
const RELEASE_NAME: &str = "chronik";
/// The operator's Deployment and its Lease, as the chart names them.
const DEPLOYMENT: &str = "chronik-operator";
const SELECTOR: &str = "app.kubernetes.io/name=chronik-operator";
pub(crate) const OPERATOR_NAMESPACE: &str = "chronik-e2e-system";
const CLUSTER_NAMESPACE: &str = "chronik-e2e";
/// A second namespace for clusters, which a test can delete.
const DELETABLE_NAMESPACE: &str = "chronik-e2e-gone";
const START_TIMEOUT: Duration = Duration::from_mins(1);

/// The tag of the images under test.
pub fn image_tag() -> String {
    std::env::var("CHRONIK_E2E_TAG").unwrap_or_else(|_| "e2e".to_owned())
}

/// The prefix of the images' names: empty, or a registry with a `/` at its end.
fn image_repository() -> String {
    std::env::var("CHRONIK_E2E_REPOSITORY").unwrap_or_default()
}

/// An image under test, such as `chronik`.
pub fn image(name: &str) -> String {
    format!("{}{name}:{}", image_repository(), image_tag())
}

/// A released version to upgrade from. Its images are in the Kubernetes cluster.
#[derive(Debug)]
pub struct Release {
    pub commit: &'static str,
    checkout: PathBuf,
}

impl Release {
    /// A release that `tests/k8s/released` has prepared; `None` if it was not run.
    pub fn find(commit: &'static str) -> Option<Self> {
        let checkout = PathBuf::from(std::env::var_os("CHRONIK_E2E_RELEASED")?).join(commit);
        Some(Self { commit, checkout })
    }

    fn path(&self, relative: &str) -> String {
        self.checkout.join(relative).to_string_lossy().into_owned()
    }
}

/// An installed operator.
#[derive(Debug, Clone)]
pub struct Operator {
    namespace: Namespace,
}

impl Operator {
    /// Installs the version under test, or upgrades to it, and waits until it is ready.
    pub fn install() -> Self {
        let operator = Self::create_namespaces();
        operator.upgrade(&[]);
        operator
    }

    /// Installs a released version, or downgrades to it, and waits until it is ready.
    pub fn install_release(release: &Release) -> Self {
        let operator = Self::create_namespaces();
        // Neither helm nor an operator replaces the newer definitions that an earlier test has left.
        let apply = ["apply", "--server-side", "--force-conflicts"];
        let crds = [
            "--field-manager=chronik-operator",
            "-k",
            &release.path("crds"),
        ];
        kubectl(&[&apply[..], &crds].concat(), "").expect("applying the release's CRDs");
        helm_upgrade(
            &release.path("charts/chronik-operator"),
            release.commit,
            &[],
        );
        operator
    }

    fn create_namespaces() -> Self {
        Namespace::create(CLUSTER_NAMESPACE);
        Namespace::create(DELETABLE_NAMESPACE);
        Self {
            namespace: Namespace::create(OPERATOR_NAMESPACE),
        }
    }

    /// The namespace where tests create their clusters.
    pub fn cluster_namespace(&self) -> Namespace {
        Namespace::create(CLUSTER_NAMESPACE)
    }

    /// A namespace for a cluster that a test deletes together with its namespace.
    pub fn deletable_namespace(&self) -> Namespace {
        Namespace::create(DELETABLE_NAMESPACE)
    }

    /// Upgrades to the version under test with these values of the chart.
    pub fn upgrade(&self, values: &[&str]) {
        helm_upgrade(&path("charts/chronik-operator"), &image_tag(), values);
    }

    pub fn uninstall(&self) {
        let uninstall = [
            "uninstall",
            RELEASE_NAME,
            "--namespace",
            OPERATOR_NAMESPACE,
            "--wait",
        ];
        run("helm", &uninstall, "").expect("helm uninstall");
    }

    pub fn pods(&self) -> Vec<Value> {
        self.namespace.list("pods", SELECTOR)
    }

    /// Waits until a pod that is ready and not terminating holds the Lease, and returns it.
    pub fn leader(&self) -> Value {
        wait_for("an operator to be the leader", START_TIMEOUT, || {
            let lease = self.namespace.get("lease", DEPLOYMENT)?;
            self.pods().into_iter().find(|pod| {
                pod["metadata"]["name"] == lease["spec"]["holderIdentity"]
                    && pod["metadata"]["deletionTimestamp"].is_null()
                    && is_condition_true(pod, "Ready")
            })
        })
    }

    /// Kills the leader without a grace period. The standby takes over, and Kubernetes starts another pod.
    pub fn kill(&self) {
        let leader = self.leader();
        let name = leader["metadata"]["name"].as_str().expect("a name");
        self.namespace
            .kubectl(&["delete", "pod", name, "--grace-period=0", "--force"]);
    }

    /// Changes the number of the operator's pods (0 stops it), and waits until there are as many.
    pub fn scale(&self, replicas: usize) {
        let option = format!("--replicas={replicas}");
        self.namespace
            .kubectl(&["scale", "deployment", DEPLOYMENT, &option]);
        wait_until("the operator to be scaled", START_TIMEOUT, || {
            self.pods().len() == replicas
        });
    }

    /// Replaces the operator's pods, so that they are scheduled again.
    pub fn restart(&self) {
        let deployment = format!("deployment/{DEPLOYMENT}");
        self.namespace.kubectl(&["rollout", "restart", &deployment]);
        self.namespace
            .kubectl(&["rollout", "status", &deployment, "--timeout=2m"]);
        wait_until("the end of the former pods", START_TIMEOUT, || {
            let pods = self.pods();
            pods.iter()
                .all(|pod| pod["metadata"]["deletionTimestamp"].is_null())
        });
    }

    /// Waits until an operator is at work. A standby is ready, too.
    pub fn wait_until_ready(&self) {
        self.leader();
    }
}

fn helm_upgrade(chart: &str, image_tag: &str, values: &[&str]) {
    let repository = image_repository();
    let image_values = [
        format!("watchNamespaces={{{CLUSTER_NAMESPACE},{DELETABLE_NAMESPACE}}}"),
        format!("image.repository={repository}chronik-operator"),
        format!("image.tag={image_tag}"),
        format!("brokerImage.repository={repository}chronik"),
        format!("brokerImage.tag={image_tag}"),
    ];
    let mut arguments = vec!["upgrade", "--install", RELEASE_NAME, chart];
    arguments.extend(["--namespace", OPERATOR_NAMESPACE]);
    arguments.extend(["--wait", "--timeout", "90s"]);
    // Of a value that is given twice, helm takes the last one.
    for value in image_values
        .iter()
        .map(String::as_str)
        .chain(values.iter().copied())
    {
        arguments.extend(["--set", value]);
    }
    run("helm", &arguments, "").expect("helm upgrade --install");
}
