//! Watches the objects of all clusters, and caches them.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Api, DynamicObject};
use kube::core::{ApiResource, NamespaceResourceScope};
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, OnceCell};

use super::error::ReconcileError;
use crate::build::Kind;
use crate::crd::ClusterObject;
use crate::decode::DecodedResource;
use crate::names;

/// Where one controller manages clusters. The operator runs a controller for each watched namespace,
/// or one for all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    All,
    Namespace(String),
}

impl Scope {
    fn api<K>(&self, client: &Client) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        match self {
            Self::All => Api::all(client.clone()),
            Self::Namespace(namespace) => Api::namespaced(client.clone(), namespace),
        }
    }

    pub(crate) fn dynamic(&self, client: &Client, resource: &ApiResource) -> Api<DynamicObject> {
        match self {
            Self::All => Api::all_with(client.clone(), resource),
            Self::Namespace(namespace) => Api::namespaced_with(client.clone(), namespace, resource),
        }
    }
}

/// The API resource of a kind.
pub(crate) fn resource(kind: Kind) -> ApiResource {
    let (group, version, kind, plural) = kind.api();
    let api_version = if group.is_empty() {
        version.to_owned()
    } else {
        format!("{group}/{version}")
    };
    ApiResource {
        group: group.to_owned(),
        version: version.to_owned(),
        api_version,
        kind: kind.to_owned(),
        plural: plural.to_owned(),
    }
}

/// The caches of one [`Scope`].
pub struct Stores {
    objects: BTreeMap<Kind, Store<DynamicObject>>,
    pub(crate) pods: Store<Pod>,
    pub(crate) claims: Store<PersistentVolumeClaim>,
    /// Notified when a pod has changed.
    pub(crate) pods_changed: Arc<Notify>,
    /// Set once all caches are filled. If several tasks wait for one `Store`, only the last is
    /// woken. So one task waits for the stores, and all others wait for this cell.
    filled: OnceCell<()>,
}

/// The clusters whose objects have changed.
pub(crate) type TriggerStream = BoxStream<'static, ObjectRef<ClusterObject>>;

impl Stores {
    /// Starts the watches. The caches are only filled while the triggers are polled.
    pub fn watch(client: &Client, scope: &Scope) -> (Self, Vec<TriggerStream>) {
        let mut triggers = Vec::new();
        let mut objects = BTreeMap::new();
        for kind in Kind::WATCHED {
            let resource = resource(kind);
            let writer = reflector::store::Writer::new(resource.clone());
            objects.insert(kind, writer.as_reader());
            let api = scope.dynamic(client, &resource);
            let events = watch(api);
            triggers.push(if kind == Kind::Ingress {
                cache(empty_if_forbidden(events), writer)
            } else {
                cache(events, writer)
            });
        }
        let (pods, writer) = reflector::store();
        let pods_changed = Arc::new(Notify::new());
        let changed = Arc::clone(&pods_changed);
        let pod_triggers = cache(watch_typed::<Pod>(scope.api(client)), writer);
        triggers.push(pod_triggers.inspect(move |_| changed.notify_one()).boxed());
        let (claims, writer) = reflector::store();
        triggers.push(cache(
            watch_typed::<PersistentVolumeClaim>(scope.api(client)),
            writer,
        ));
        (
            Self {
                objects,
                pods,
                claims,
                pods_changed,
                filled: OnceCell::new(),
            },
            triggers,
        )
    }

    /// Watches the `ChronikCluster` resources. An unreadable one is part of the stream, instead of
    /// failing it.
    ///
    /// The other watches don't need this, because the API server decodes objects of built-in kinds
    /// before it stores them.
    pub fn clusters(
        client: &Client,
        scope: &Scope,
    ) -> (
        Store<ClusterObject>,
        impl Stream<Item = Result<ClusterObject, watcher::Error>> + Send + use<>,
    ) {
        let (store, writer) = reflector::store();
        let stream = watcher(
            scope.api::<ClusterObject>(client),
            watcher::Config::default(),
        )
        .default_backoff()
        .modify(|cluster| cluster.managed_fields_mut().clear())
        .reflect(writer)
        .touched_objects();
        (store, stream)
    }

    /// Waits until all caches are filled.
    pub(crate) async fn ready(&self) -> Result<(), ReconcileError> {
        self.filled
            .get_or_try_init(|| self.wait_until_filled())
            .await
            .map(|&()| ())
    }

    async fn wait_until_filled(&self) -> Result<(), ReconcileError> {
        for store in self.objects.values() {
            store
                .wait_until_ready()
                .await
                .map_err(|_| ReconcileError::WatchesEnded)?;
        }
        self.pods
            .wait_until_ready()
            .await
            .map_err(|_| ReconcileError::WatchesEnded)?;
        self.claims
            .wait_until_ready()
            .await
            .map_err(|_| ReconcileError::WatchesEnded)
    }

    pub(crate) fn of(&self, kind: Kind) -> &Store<DynamicObject> {
        &self.objects[&kind]
    }

    /// The version of the Secret with the sources of a cluster's mirrors. `None` until it has had a mirror.
    pub(crate) fn mirrors_version(&self, namespace: &str, cluster: &str) -> Option<String> {
        let name = ObjectRef::new_with(&names::mirrors_secret(cluster), resource(Kind::Secret));
        let secret = self.of(Kind::Secret).get(&name.within(namespace))?;
        secret.resource_version()
    }
}

/// Watches the objects that the operator manages, and retries after errors.
fn watch<K>(api: Api<K>) -> BoxStream<'static, watcher::Result<watcher::Event<K>>>
where
    K: Resource + Clone + DeserializeOwned + std::fmt::Debug + Send + 'static,
{
    let managed = format!("{}={}", names::MANAGED_BY, names::MANAGER);
    watcher(api, watcher::Config::default().labels(&managed))
        .default_backoff()
        .boxed()
}

/// Like [`watch`], for objects of a built-in kind. [`crate::decode`] says why they are wrapped.
fn watch_typed<K>(
    api: Api<DecodedResource<K>>,
) -> BoxStream<'static, watcher::Result<watcher::Event<K>>>
where
    K: Resource + Clone + DeserializeOwned + std::fmt::Debug + Send + 'static,
{
    use watcher::Event::{Apply, Delete, Init, InitApply, InitDone};
    let unwrap = |event: watcher::Event<DecodedResource<K>>| match event {
        Apply(DecodedResource(object)) => Apply(object),
        Delete(DecodedResource(object)) => Delete(object),
        Init => Init,
        InitApply(DecodedResource(object)) => InitApply(object),
        InitDone => InitDone,
    };
    watch(api).map_ok(unwrap).boxed()
}

/// Treats a list that is forbidden as an empty one. The Role of an earlier release does not allow
/// Ingresses, and clusters without any must not wait for them.
fn empty_if_forbidden<K: Send + 'static>(
    events: impl Stream<Item = watcher::Result<watcher::Event<K>>> + Send + 'static,
) -> impl Stream<Item = watcher::Result<watcher::Event<K>>> + Send + 'static {
    events.flat_map(|event| {
        let is_forbidden = matches!(
            &event,
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status))) if status.code == 403
        );
        let end_of_list = is_forbidden.then_some(Ok(watcher::Event::InitDone));
        futures::stream::iter(std::iter::once(event).chain(end_of_list))
    })
}

/// Fills a cache from a watch.
fn cache<K>(
    events: impl Stream<Item = watcher::Result<watcher::Event<K>>> + Send + 'static,
    writer: reflector::store::Writer<K>,
) -> TriggerStream
where
    K: Resource + Clone + DeserializeOwned + std::fmt::Debug + Send + Sync + 'static,
    K::DynamicType: Eq + std::hash::Hash + Clone + Send + Sync,
{
    events
        .modify(|object| object.managed_fields_mut().clear())
        .reflect(writer)
        .touched_objects()
        .filter_map(|touched| {
            let cluster = match touched {
                Ok(object) => cluster_of(&object),
                Err(why) => {
                    tracing::warn!(%why, "a watch failed, restarting it");
                    None
                }
            };
            std::future::ready(cluster)
        })
        .boxed()
}

/// The cluster that an object belongs to, by its label.
fn cluster_of(object: &impl ResourceExt) -> Option<ObjectRef<ClusterObject>> {
    let name = names::cluster_of(object.labels())?;
    Some(ObjectRef::new(name).within(&object.namespace()?))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn only_a_forbidden_list_counts_as_empty() {
        use futures::FutureExt as _;
        for (code, is_filled) in [(403, true), (500, false)] {
            let status = kube::core::Status::failure("", "").with_code(code).boxed();
            let failed = watcher::Error::InitialListFailed(kube::Error::Api(status));
            let events = futures::stream::iter([Ok(watcher::Event::Init), Err(failed)]);
            let (pods, writer) = reflector::store::<Pod>();
            let mut triggers = cache(empty_if_forbidden(events), writer);
            assert!(triggers.next().await.is_none());
            let ready = pods.wait_until_ready().now_or_never();
            assert_eq!(
                ready.is_some_and(|ready| ready.is_ok()),
                is_filled,
                "{code}"
            );
        }
    }

    /// A starting operator reconciles many clusters before its caches are filled.
    #[tokio::test]
    async fn all_tasks_that_wait_for_the_caches_continue_once_they_are_filled() {
        let (pods, mut pods_writer) = reflector::store();
        let (claims, mut claims_writer) = reflector::store();
        let stores = Arc::new(Stores {
            objects: BTreeMap::new(),
            pods,
            claims,
            pods_changed: Arc::default(),
            filled: OnceCell::new(),
        });
        let mut waiting = tokio::task::JoinSet::new();
        for _ in 0..8 {
            let stores = Arc::clone(&stores);
            waiting.spawn(async move { stores.ready().await.is_ok() });
        }
        tokio::task::yield_now().await;
        pods_writer.apply_watcher_event(&watcher::Event::Init);
        pods_writer.apply_watcher_event(&watcher::Event::InitDone);
        tokio::task::yield_now().await;
        claims_writer.apply_watcher_event(&watcher::Event::Init);
        claims_writer.apply_watcher_event(&watcher::Event::InitDone);
        let all = tokio::time::timeout(Duration::from_secs(5), waiting.join_all()).await;
        assert_eq!(all.expect("all tasks are woken"), [true; 8]);
    }
}
