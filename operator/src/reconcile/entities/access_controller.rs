//! Watches the `ChronikAccess` resources, and the objects that their Secrets are made from.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{join, join_all, ready};
use futures::stream::{self, BoxStream, select_all};
use k8s_openapi::api::core::v1::Secret;
use kube::api::DynamicObject;
use kube::core::ApiResource;
use kube::runtime::controller::{Action, Config};
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::Event;
use kube::runtime::{Controller, WatchStreamExt, watcher};
use kube::{Client, Resource, ResourceExt};
use serde_json::{Value, json};
use tokio::sync::mpsc::{self, UnboundedSender};

use super::access::{AccessReconciler, RETRY_INTERVAL, request};
use super::controller::skip_failure;
use crate::crd::{ChronikAccess, ChronikCluster, ChronikUser};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::common::stores::Scope;
use crate::user::connection::user_namespace;

/// Changes within this time cause one reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Number of resources that a controller reconciles at the same time.
const MAX_CONCURRENT_RECONCILES: u16 = 4;

/// A change in a namespace. With a name, it is one of the user or the Secret with that name. Without, it
/// concerns all users.
struct Change {
    namespace: String,
    name: Option<String>,
}

impl Change {
    fn concerns(&self, object: &DynamicObject) -> bool {
        let access = request(object);
        let is_source = user_namespace(&access) == self.namespace
            && self
                .name
                .as_ref()
                .is_none_or(|it| *it == access.spec.user.name);
        let is_delivered = access.metadata.namespace.as_ref() == Some(&self.namespace)
            && access.metadata.name == self.name;
        is_source || is_delivered
    }
}

/// The resources of a controller, and the way to make it reconcile one.
type ControllerHandle = (
    Store<DynamicObject>,
    UnboundedSender<ObjectRef<DynamicObject>>,
);

/// Runs the controllers of `ChronikAccess` resources until the future is dropped, which is safe at any
/// point. `scopes` have the clusters and users. Secrets are delivered there, and to `further_namespaces`.
pub async fn access_controllers(
    context: Arc<Context>,
    scopes: Vec<Scope>,
    further_namespaces: Vec<String>,
) {
    let mut targets = scopes.clone();
    if !scopes.contains(&Scope::All) {
        let further = further_namespaces.into_iter().collect::<BTreeSet<_>>();
        let further = further.into_iter().map(Scope::Namespace);
        targets.extend(further.filter(|it| !scopes.contains(it)));
    }
    let changes: Vec<_> = scopes
        .iter()
        .flat_map(|it| source_changes(&context.client, it))
        .collect();
    let reconciler = Arc::new(AccessReconciler { context, scopes });
    let (mut handles, mut controllers) = (Vec::new(), Vec::new());
    for scope in &targets {
        let (handle, controller) = controller(Arc::clone(&reconciler), scope);
        handles.push(handle);
        controllers.push(controller);
    }
    let forward = select_all(changes).for_each(move |change| {
        for (store, sender) in &handles {
            for object in store.state_filter(|it| change.concerns(it)) {
                let kind = ApiResource::erase::<ChronikAccess>(&());
                // The controllers are gone only while the operator shuts down.
                drop(sender.send(ObjectRef::from_obj_with(object.as_ref(), kind)));
            }
        }
        ready(())
    });
    join(join_all(controllers), forward).await;
}

fn controller(
    reconciler: Arc<AccessReconciler>,
    scope: &Scope,
) -> (ControllerHandle, impl Future<Output = ()> + Send + use<>) {
    let kind = ApiResource::erase::<ChronikAccess>(&());
    let writer = Writer::new(kind.clone());
    let store = writer.as_reader();
    let objects = events::<ChronikAccess>(
        &reconciler.context.client,
        scope,
        watcher::Config::default(),
    )
    .map(Ok::<_, watcher::Error>)
    .modify(|object| object.managed_fields_mut().clear())
    .reflect(writer)
    .applied_objects();
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let config = Config::default()
        .debounce(DEBOUNCE)
        .concurrency(MAX_CONCURRENT_RECONCILES);
    let running = Controller::for_stream_with(objects, store.clone(), kind)
        .with_config(config)
        .reconcile_on(stream::poll_fn(move |cx| receiver.poll_recv(cx)))
        .run(reconcile, error_policy, reconciler)
        // The error policy and the watch have logged the failures. Other errors are about deleted resources.
        .for_each(|_| ready(()));
    ((store, sender), running)
}

async fn reconcile(
    object: Arc<DynamicObject>,
    reconciler: Arc<AccessReconciler>,
) -> Result<Action, ReconcileError> {
    reconciler.reconcile(&object).await.map(Action::requeue)
}

fn error_policy(
    object: Arc<DynamicObject>,
    error: &ReconcileError,
    reconciler: Arc<AccessReconciler>,
) -> Action {
    let (namespace, access) = (object.namespace(), object.name_any());
    tracing::warn!(access, namespace, why = %error, "reconciliation failed, will retry");
    reconciler.context.metrics.record_failure();
    Action::requeue(RETRY_INTERVAL)
}

fn events<K>(
    client: &Client,
    scope: &Scope,
    config: watcher::Config,
) -> BoxStream<'static, Event<DynamicObject>>
where
    K: Resource<DynamicType = ()> + 'static,
{
    let api = scope.dynamic(client, &ApiResource::erase::<K>(&()));
    let events = watcher(api, config).default_backoff();
    events.filter_map(skip_failure::<K>).boxed()
}

/// The changes of users, of clusters, and of the operator's Secrets.
fn source_changes(client: &Client, scope: &Scope) -> [BoxStream<'static, Change>; 3] {
    let all = watcher::Config::default;
    let managed = all().labels(&format!("{}={}", names::MANAGED_BY, names::MANAGER));
    let user = |it: &DynamicObject| json!([it.metadata.generation, it.data["status"]["username"]]);
    let cluster =
        |it: &DynamicObject| json!([it.metadata.generation, it.data["status"]["listeners"]]);
    let secret = |it: &DynamicObject| json!(it.metadata.resource_version);
    // A cluster's own Secrets, which include its CA, have this label. Those of users don't.
    let secret_name =
        |it: &DynamicObject| (!it.labels().contains_key(names::INSTANCE)).then(|| it.name_any());
    [
        changes(events::<ChronikUser>(client, scope, all()), user, |it| {
            Some(it.name_any())
        }),
        changes(
            events::<ChronikCluster>(client, scope, all()),
            cluster,
            |_| None,
        ),
        changes(
            events::<Secret>(client, scope, managed),
            secret,
            secret_name,
        ),
    ]
}

/// Reports the objects that are new or deleted, or whose `relevant` part has changed.
fn changes(
    events: BoxStream<'static, Event<DynamicObject>>,
    relevant: fn(&DynamicObject) -> Value,
    name: fn(&DynamicObject) -> Option<String>,
) -> BoxStream<'static, Change> {
    let mut seen: HashMap<Option<String>, Value> = HashMap::new();
    let changes = events.filter_map(move |event| {
        let changed = match event {
            Event::Apply(object) | Event::InitApply(object) => {
                let part = relevant(&object);
                (seen.insert(object.uid(), part.clone()) != Some(part)).then_some(object)
            }
            Event::Delete(object) => {
                seen.remove(&object.uid());
                Some(object)
            }
            Event::Init => {
                seen.clear();
                None
            }
            Event::InitDone => None,
        };
        ready(changed.map(|it| Change {
            namespace: it.namespace().unwrap_or_default(),
            name: name(&it),
        }))
    });
    changes.boxed()
}
