//! Kubernetes objects in the form that is sent with server-side apply.

use serde_json::Value;

use super::hash::hash;
use crate::names;

/// The kinds of objects that the operator creates for a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    ServiceAccount,
    NetworkPolicy,
    ConfigMap,
    Secret,
    Service,
    Ingress,
    TlsRoute,
    Route,
    PodDisruptionBudget,
    StatefulSet,
}

impl Kind {
    /// The kinds that only some Kubernetes clusters have. They are in no cache.
    pub const ROUTES: [Self; 2] = [Self::TlsRoute, Self::Route];

    /// All other kinds.
    pub const WATCHED: [Self; 8] = [
        Self::ServiceAccount,
        Self::NetworkPolicy,
        Self::ConfigMap,
        Self::Secret,
        Self::Service,
        Self::Ingress,
        Self::PodDisruptionBudget,
        Self::StatefulSet,
    ];

    pub const fn as_str(self) -> &'static str {
        let (_, _, kind, _) = self.api();
        kind
    }

    /// The API group, version, kind and plural name.
    pub const fn api(self) -> (&'static str, &'static str, &'static str, &'static str) {
        match self {
            Self::ServiceAccount => ("", "v1", "ServiceAccount", "serviceaccounts"),
            Self::NetworkPolicy => (
                "networking.k8s.io",
                "v1",
                "NetworkPolicy",
                "networkpolicies",
            ),
            Self::ConfigMap => ("", "v1", "ConfigMap", "configmaps"),
            Self::Secret => ("", "v1", "Secret", "secrets"),
            Self::Service => ("", "v1", "Service", "services"),
            Self::Ingress => ("networking.k8s.io", "v1", "Ingress", "ingresses"),
            Self::TlsRoute => ("gateway.networking.k8s.io", "v1", "TLSRoute", "tlsroutes"),
            Self::Route => ("route.openshift.io", "v1", "Route", "routes"),
            Self::PodDisruptionBudget => (
                "policy",
                "v1",
                "PodDisruptionBudget",
                "poddisruptionbudgets",
            ),
            Self::StatefulSet => ("apps", "v1", "StatefulSet", "statefulsets"),
        }
    }
}

/// An object that should exist.
#[derive(Debug, Clone, PartialEq)]
pub struct Object {
    pub kind: Kind,
    pub name: String,
    /// The whole object. The annotation [`names::APPLIED_HASH`] has the hash of everything else.
    pub value: Value,
}

impl Object {
    /// Adds the annotation with the hash to `value`, which is the whole object.
    pub(super) fn new(kind: Kind, mut value: Value) -> Self {
        let hash = hash(&value);
        let metadata = value["metadata"]
            .as_object_mut()
            .expect("every object is built with metadata");
        let name = metadata["name"]
            .as_str()
            .expect("every object is built with a name")
            .to_owned();
        let annotations = metadata
            .entry("annotations")
            .or_insert_with(|| serde_json::json!({}));
        annotations[names::APPLIED_HASH] = Value::String(hash);
        Self { kind, name, value }
    }
}
