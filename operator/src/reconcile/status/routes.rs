//! Whether Gateways and routers have accepted a listener's routes: pure.

use std::iter;

use kube::api::DynamicObject;
use serde_json::Value;

use crate::build::{self, DesiredCluster, Kind};
use crate::crd::Listener;
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::observe::dereference::ObservedObjects;

/// The first route of a listener that clients can't use.
pub(super) fn unaccepted_route(
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    listener: &Listener,
) -> Option<Problem> {
    let kind = build::route_kind(listener)?;
    let nodes = desired.nodes().into_iter().map(|(id, _)| Some(id));
    let message = iter::once(None).chain(nodes).find_map(|node| {
        let name = names::listener_service(&observed.name, &listener.name, node);
        let why = match observed.objects.get(&(kind, name.clone())) {
            Some(route) => obstacle(kind, route)?,
            None => "does not exist yet".to_owned(),
        };
        Some(format!("{} {name} {why}.", kind.as_str()))
    })?;
    Some(Problem {
        reason: "RouteNotAccepted",
        message,
    })
}

/// `None` if a proxy has accepted the route, and none has refused it.
fn obstacle(kind: Kind, route: &DynamicObject) -> Option<String> {
    let (proxies, accepted, waiting) = match kind {
        Kind::TlsRoute => (
            "parents",
            "Accepted",
            "is not accepted by a Gateway yet. Check parentRefs, and that the Gateway's controller supports TLSRoute",
        ),
        _ => ("ingress", "Admitted", "is not admitted by a router yet"),
    };
    let proxies = route.data["status"][proxies]
        .as_array()
        .into_iter()
        .flatten();
    let conditions = proxies
        .filter_map(|it| it["conditions"].as_array())
        .flatten();
    let is_current = |it: &&Value| {
        let observed = it["observedGeneration"].as_i64();
        observed.is_none() || observed >= route.metadata.generation
    };
    let mut conditions = conditions.filter(is_current);
    let is_refusal = |it: &&Value| {
        it["status"] == "False" && (it["type"] == accepted || it["type"] == "ResolvedRefs")
    };
    if let Some(refusal) = conditions.clone().find(is_refusal) {
        let text = |field: &str| refusal[field].as_str().unwrap_or_default();
        let message = text("message").trim_end_matches('.');
        return Some(format!("is refused ({}): {message}", text("reason")));
    }
    let is_accepted = conditions.any(|it| it["type"] == accepted && it["status"] == "True");
    (!is_accepted).then(|| waiting.to_owned())
}
