//! The cluster's objects that exist already, as far as new ones depend on them: what pods use has to
//! stay, and an upgrade of the operator must not restart pods.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use serde_json::Value;

use super::containers::{ANY_IPV4, broker_container};
use super::layout::{Layout, ListenerPort};
use super::web_ports::{WebPort, is_new_console_setting};
use super::{Kind, cloud_identity, object_storage, restore};
use crate::certificates::listeners::CLIENTS_CA;
use crate::crd::Restore;
use crate::names;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExistingObjects {
    /// The kinds of which the cluster has an object with its own bare name. Earlier operators gave
    /// the ServiceAccount, the NetworkPolicy and the PodDisruptionBudget this name.
    bare_names: BTreeSet<Kind>,
    /// The hashes of the pod templates of StatefulSets and pods.
    template_hashes: BTreeSet<String>,
    /// The different listeners of StatefulSets, and then those of pods.
    layouts: Vec<Layout>,
    /// The listeners of the brokers' consoles and registries. `None` stands for an only listener without a name.
    web_listeners: BTreeSet<(WebPort, Option<String>)>,
    has_new_console_settings: bool,
    /// The URLs of the brokers' object stores.
    store_urls: BTreeSet<String>,
    /// The restore that the cluster's pods were made for.
    restore: Option<Restore>,
    /// The rules of the NetworkPolicy.
    ingress_rules: Vec<Value>,
    /// The images of brokers that listen on IPv4 addresses only.
    ipv4_images: BTreeSet<String>,
    /// The number of pods.
    pods: i32,
    /// The number of pods without the label [`names::IN_SYNC`].
    unsynced_pods: usize,
    /// Whether the Secret [`names::mirrors_secret`] exists.
    has_mirrors: bool,
    /// The hash of the first annotations for a [cloud identity](cloud_identity). `None` for a new cluster.
    first_identity: Option<String>,
}

impl ExistingObjects {
    /// `objects` are the names of the objects that the cluster owns.
    pub fn new<'a>(
        cluster: &str,
        objects: impl Iterator<Item = &'a (Kind, String)>,
        stateful_sets: impl Iterator<Item = &'a StatefulSet>,
        pods: &[Arc<Pod>],
    ) -> Self {
        let bare_names = objects.filter(|(_, name)| name == cluster);
        let mut existing = Self {
            bare_names: bare_names.map(|(kind, _)| *kind).collect(),
            unsynced_pods: pods
                .iter()
                .filter(|pod| !pod.labels().contains_key(names::IN_SYNC))
                .count(),
            pods: i32::try_from(pods.len()).expect("node ids are 32-bit numbers"),
            ..Self::default()
        };
        for set in stateful_sets {
            if let Some(spec) = &set.spec {
                let template = &spec.template;
                existing.add_template(cluster, template.metadata.as_ref(), template.spec.as_ref());
            }
        }
        for pod in pods {
            existing.add_template(cluster, Some(&pod.metadata), pod.spec.as_ref());
        }
        existing
    }

    /// Adds the cluster's NetworkPolicy.
    #[must_use]
    pub fn with_network_policy(mut self, policy: Option<&Value>) -> Self {
        let rules = policy.and_then(|it| it["spec"]["ingress"].as_array());
        self.ingress_rules = rules.cloned().unwrap_or_default();
        self
    }

    /// Adds the annotations of the cluster's ConfigMap.
    #[must_use]
    pub fn with_config_map(mut self, annotations: Option<&BTreeMap<String, String>>) -> Self {
        if let Some(annotations) = annotations {
            self.first_identity = Some(cloud_identity::first_hash(annotations));
        }
        self
    }

    pub(super) fn first_identity(&self) -> Option<&str> {
        self.first_identity.as_deref()
    }

    /// Says whether the Secret with the sources of mirrors exists.
    #[must_use]
    pub fn with_mirrors(mut self, has_mirrors: bool) -> Self {
        self.has_mirrors = has_mirrors;
        self
    }

    pub(super) fn has_mirrors(&self) -> bool {
        self.has_mirrors
    }

    fn add_template(
        &mut self,
        cluster: &str,
        metadata: Option<&ObjectMeta>,
        spec: Option<&PodSpec>,
    ) {
        let annotations = metadata.and_then(|metadata| metadata.annotations.as_ref());
        let hash = annotations.and_then(|all| all.get(names::TEMPLATE_HASH));
        self.template_hashes.extend(hash.cloned());
        // If the ConfigMap was deleted, pods still show that the annotations are not the first ones.
        if annotations.is_some_and(|all| all.contains_key(cloud_identity::IDENTITY_HASH)) {
            self.first_identity = Some("unknown".to_owned());
        }
        let Some(spec) = spec else { return };
        // Pods need the ServiceAccount that they name. If it was deleted, it is made again.
        if spec.service_account_name.as_deref() == Some(cluster) {
            self.bare_names.insert(Kind::ServiceAccount);
        }
        let Some(broker) = broker_container(spec) else {
            return;
        };
        let layout = Layout::read(metadata, broker);
        if !self.layouts.contains(&layout) {
            self.layouts.push(layout);
        }
        let variable = |name: &str| broker.env.iter().flatten().find(|it| it.name == name);
        for port in WebPort::ALL
            .into_iter()
            .filter(|it| variable(&it.variable("ADDR")).is_some())
        {
            let listener = variable(&port.variable("LISTENER")).and_then(|it| it.value.clone());
            self.web_listeners.insert((port, listener));
        }
        self.has_new_console_settings |= (broker.env.iter().flatten())
            .any(|it| is_new_console_setting(&it.name, it.value.as_deref().unwrap_or_default()));
        let store_url = variable(object_storage::URL_VARIABLE).and_then(|it| it.value.clone());
        self.store_urls.extend(store_url);
        self.restore = self
            .restore
            .take()
            .or_else(|| restore::read(metadata, broker));
        let mut variables = broker.env.iter().flatten();
        let is_ipv4 = variables.any(|variable| {
            let address = variable.value.as_deref().unwrap_or_default();
            variable.name == "CHRONIK_KAFKA_ADDR" && address.starts_with(ANY_IPV4)
        });
        if is_ipv4 {
            self.ipv4_images.extend(broker.image.clone());
        }
    }

    pub(super) fn has_bare_name(&self, kind: Kind) -> bool {
        self.bare_names.contains(&kind)
    }

    /// Whether a StatefulSet or a pod was made from the template with this hash.
    pub(super) fn has_template(&self, hash: &str) -> bool {
        self.template_hashes.contains(hash)
    }

    pub(super) fn layouts(&self) -> &[Layout] {
        &self.layouts
    }

    /// The ports on which brokers accept Kafka clients.
    pub(super) fn kafka_ports(&self) -> impl Iterator<Item = &ListenerPort> {
        self.layouts.iter().flat_map(|layout| &layout.ports)
    }

    pub fn has_tls(&self) -> bool {
        self.kafka_ports().any(ListenerPort::has_tls)
    }

    /// Whether brokers read the certificate of a listener, or with [`CLIENTS_CA`] the clients CA.
    pub fn needs_certificate(&self, listener: &str) -> bool {
        self.kafka_ports().any(|port| match listener {
            CLIENTS_CA => port.needs_client_certificate(),
            _ => port.name == listener && port.has_tls(),
        })
    }

    /// The peers that the NetworkPolicy allows on a port; `null` for all. `None` if it has no rule for it.
    pub(super) fn allowed_peers(&self, port: i32) -> Option<&Value> {
        let has_port = |rule: &&Value| {
            let mut ports = rule["ports"].as_array().into_iter().flatten();
            ports.any(|it| it["port"] == port)
        };
        self.ingress_rules
            .iter()
            .find(has_port)
            .map(|rule| &rule["from"])
    }

    pub(super) fn has_web_port(&self, port: WebPort) -> bool {
        self.web_listeners.iter().any(|it| it.0 == port)
    }

    /// Whether a broker has the logins of another listener than this one on the port.
    pub(super) fn has_other_web_listener(&self, port: WebPort, listener: Option<&str>) -> bool {
        let mut listeners = self.web_listeners.iter();
        listeners.any(|it| it.0 == port && it.1.as_deref() != listener)
    }

    /// Whether brokers have settings of the console that those before release 0.3 lack.
    pub(super) fn has_new_console_settings(&self) -> bool {
        self.has_new_console_settings
    }

    /// Empty if no StatefulSet and no pod has an object store.
    pub fn store_urls(&self) -> &BTreeSet<String> {
        &self.store_urls
    }

    pub(super) fn restore(&self) -> Option<&Restore> {
        self.restore.as_ref()
    }

    pub(super) fn pods(&self) -> i32 {
        self.pods
    }

    pub(super) fn unsynced_pods(&self) -> usize {
        self.unsynced_pods
    }

    pub(super) fn listens_on_ipv4_only(&self, image: &str) -> bool {
        self.ipv4_images.contains(image)
    }
}
