//! Reads the routes of a cluster. Their kinds are optional in Kubernetes, and may be installed at any time,
//! so they are not watched: a cluster that has routes lists them in each reconciliation.

use std::collections::BTreeMap;
use std::sync::Arc;

use kube::ResourceExt;
use kube::api::{Api, ApiResource, DynamicObject, ListParams};

use super::dereference::{ObservedObjects, belongs_to};
use crate::build::{self, Kind};
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{explanation, is_refusal};
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::reasons::ROUTES_UNAVAILABLE;
use crate::reconcile::common::stores::resource;

/// For each kind of route that the cluster needs or has: the version that the API server serves, or why
/// there is none.
pub(crate) type RouteApis = BTreeMap<Kind, Result<ApiResource, Problem>>;

/// The versions of a kind, the newest first. The fields that the operator uses are the same in all.
fn versions(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::TlsRoute => &["v1", "v1alpha3", "v1alpha2"],
        _ => &["v1"],
    }
}

/// Adds the routes to the observed objects. A cluster without any looks once, for those of a former spec.
pub(crate) async fn add_routes(
    context: &Context,
    observed: &mut ObservedObjects,
    memory: &mut ClusterMemory,
) {
    for kind in Kind::ROUTES {
        let mut listeners = observed.cluster.spec.listeners.iter();
        let listener = listeners.find(|it| build::route_kind(it) == Some(kind));
        let listener = listener.map(|it| it.name.clone());
        if listener.is_some() {
            memory.unused_routes.remove(&kind);
        } else if memory.unused_routes.contains(&kind) {
            continue;
        }
        match (list(context, observed, kind).await, listener) {
            (Ok((api, routes)), listener) => {
                if routes.is_empty() && listener.is_none() {
                    memory.unused_routes.insert(kind);
                }
                let entry = |it: DynamicObject| ((kind, it.name_any()), Arc::new(it));
                observed.objects.extend(routes.into_iter().map(entry));
                observed.route_apis.insert(kind, Ok(api));
            }
            (Err(why), Some(listener)) => {
                let problem = unavailable(kind, &listener, &why);
                observed.route_apis.insert(kind, Err(problem));
            }
            (Err(why), None) if is_missing(&why) || is_refusal(&why) => {
                memory.unused_routes.insert(kind);
            }
            (Err(why), None) => {
                tracing::warn!(%why, kind = kind.as_str(), "failed to look for former routes, will retry");
            }
        }
    }
}

/// The cluster's routes, in the newest version that the API server serves.
async fn list(
    context: &Context,
    observed: &ObservedObjects,
    kind: Kind,
) -> Result<(ApiResource, Vec<DynamicObject>), kube::Error> {
    let labelled = ListParams::default().labels(&format!("{}={}", names::INSTANCE, observed.name));
    let mut versions = versions(kind).iter().peekable();
    loop {
        let version = versions.next().expect("the last version ends the loop");
        let mut served = resource(kind);
        served.api_version = format!("{}/{version}", served.group);
        (*version).clone_into(&mut served.version);
        let api: Api<DynamicObject> =
            Api::namespaced_with(context.client.clone(), &observed.namespace, &served);
        match api.list(&labelled).await {
            Err(why) if is_missing(&why) && versions.peek().is_some() => {}
            listed => {
                let mut routes = listed?.items;
                routes.retain(|it| belongs_to(it, &observed.name, &observed.uid));
                return Ok((served, routes));
            }
        }
    }
}

fn is_missing(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404)
}

fn unavailable(kind: Kind, listener: &str, why: &kube::Error) -> Problem {
    let (group, _, name, plural) = kind.api();
    let cause = if !is_missing(why) {
        let advice = if is_refusal(why) {
            format!("It needs permissions for {plural}.{group}")
        } else {
            "It tries again".to_owned()
        };
        let why = explanation(why);
        format!("the operator can't list these objects: {why}. {advice}")
    } else if kind == Kind::TlsRoute {
        "Kubernetes does not have this kind. Install the custom resource definitions of Gateway API; before its \
         version 1.5, those of the experimental channel"
            .to_owned()
    } else {
        "only OpenShift has this kind. Choose another type".to_owned()
    };
    Problem {
        reason: ROUTES_UNAVAILABLE,
        message: format!("Listener {listener} has the type {name}, but {cause}."),
    }
}

impl ObservedObjects {
    /// The API resource for requests about a kind. `None` for routes that are not available.
    pub(crate) fn resource(&self, kind: Kind) -> Option<ApiResource> {
        if Kind::ROUTES.contains(&kind) {
            self.route_apis.get(&kind)?.as_ref().ok().cloned()
        } else {
            Some(resource(kind))
        }
    }

    /// Why routes that the spec needs can't be created.
    pub(crate) fn route_problems(&self) -> impl Iterator<Item = Problem> {
        self.route_apis.values().filter_map(|it| it.clone().err())
    }
}
