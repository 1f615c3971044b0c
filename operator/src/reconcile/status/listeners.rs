//! What the status says about the listeners: pure.

use kube::ResourceExt;

use super::routes::unaccepted_route;
use crate::build::{DesiredCluster, SECURITY_VERSION};
use crate::crd::{Listener, ListenerStatus};
use crate::lifecycle::{ClusterState, Decision, Problem};
use crate::names;
use crate::reconcile::common::reasons::{
    CERTIFICATE_UNUSABLE, ROUTES_UNAVAILABLE, VERSION_TOO_LOW,
};
use crate::reconcile::observe::addresses::{self, Addresses};
use crate::reconcile::observe::dereference::ObservedObjects;

#[derive(Debug)]
pub(crate) struct ListenerReport {
    pub(crate) listeners: Vec<ListenerStatus>,
    /// The bootstrap address of the first internal listener in the spec.
    pub(crate) bootstrap_servers: Option<String>,
    /// Why the listeners are not as the spec says yet.
    pub(crate) pending: Option<Problem>,
}

/// `problems` are all those of the cluster.
pub(crate) fn listener_report(
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    addresses: &Addresses,
    problems: &[Problem],
) -> ListenerReport {
    let present = desired.listeners();
    let listeners = if present.awaits_version {
        &present.all
    } else {
        &desired.spec.listeners
    };
    let bootstrap_servers = |listener: &Listener| {
        if !listener.is_external() {
            let service = names::bootstrap_service(&observed.name);
            return Some(format!(
                "{service}.{}.svc:{}",
                observed.namespace, listener.port
            ));
        }
        let found = addresses.get(&listener.name)?.bootstrap.iter();
        let found: Vec<String> = found.map(ToString::to_string).collect();
        (!found.is_empty()).then(|| found.join(","))
    };
    let status = |listener: &Listener| ListenerStatus {
        name: listener.name.clone(),
        bootstrap_servers: bootstrap_servers(listener),
    };
    let is_unusable =
        |it: &&Problem| matches!(it.reason, CERTIFICATE_UNUSABLE | ROUTES_UNAVAILABLE);
    let pending = if present.awaits_version {
        Some(Problem {
            reason: VERSION_TOO_LOW,
            message: format!(
                "The listeners and the authorization in the spec need cluster version {SECURITY_VERSION}. Until then the cluster \
                 keeps its listener, without TLS and without authentication."
            ),
        })
    } else if let Some(unusable) = problems.iter().find(is_unusable) {
        Some(unusable.clone())
    } else if desired.has_listeners_in_all_pods() {
        let mut external = present.external();
        external.find_map(|it| {
            missing_address(observed, it, addresses)
                .or_else(|| unaccepted_route(observed, desired, it))
        })
    } else {
        Some(Problem {
            reason: "PodsOutdated",
            message: "Some nodes still have the former listeners or authorization.".to_owned(),
        })
    };
    let internal = listeners.iter().find(|it| !it.is_external());
    ListenerReport {
        listeners: listeners.iter().map(status).collect(),
        bootstrap_servers: internal.and_then(bootstrap_servers),
        pending,
    }
}

fn missing_address(
    observed: &ObservedObjects,
    listener: &Listener,
    addresses: &Addresses,
) -> Option<Problem> {
    let (name, found) = (&listener.name, addresses.get(&listener.name)?);
    if let Some(mistake) = &found.mistake {
        return Some(Problem {
            reason: "AddressInvalid",
            message: format!(
                "Listener {name} would give {mistake}. Give each node its own host or port, with hostTemplate, \
                 advertisedPortBase or nodes."
            ),
        });
    }
    let mut message = observed.pods.iter().find_map(|pod| {
        let pod_name = pod.name_any();
        match found.nodes.get(&pod_name) {
            None => Some(format!(
                "Kubernetes has not given listener {name} of pod {pod_name} an address yet."
            )),
            Some(address) => {
                (addresses::annotated(pod, listener).as_ref() != Some(address)).then(|| {
                    format!("Pod {pod_name} is about to advertise {address} for listener {name}.")
                })
            }
        }
    });
    if found.bootstrap.is_empty() {
        let service = names::listener_service(&observed.name, name, None);
        message = Some(format!(
            "Kubernetes has not given Service {service} an address yet."
        ));
    }
    Some(Problem {
        reason: "AddressPending",
        message: message?,
    })
}

impl ListenerReport {
    /// The problem that the listeners wait for a cluster version that the brokers don't support. If
    /// they did, an operation would be raising it.
    pub(crate) fn outdated_image(
        &self,
        state: &ClusterState,
        decision: &Decision,
    ) -> Option<Problem> {
        let pending = self
            .pending
            .as_ref()
            .filter(|it| it.reason == VERSION_TOO_LOW)?;
        let version = state.metadata.as_ref()?.cluster_version;
        let is_stuck =
            decision.operation.is_none() && i64::from(version) < i64::from(SECURITY_VERSION);
        is_stuck.then(|| Problem {
            reason: VERSION_TOO_LOW,
            message: format!(
                "{} It has version {version}. Set spec.image to a newer image.",
                pending.message
            ),
        })
    }
}
