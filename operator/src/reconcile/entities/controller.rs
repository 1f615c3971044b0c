//! Watches the resources of one kind, and reconciles a cluster when they have changed or a check is due.
//!
//! kube's `Controller` does not fit, because it reconciles only objects that exist, one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join3;
use futures::stream::FuturesUnordered;
use kube::core::{ApiResource, DynamicObject};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{WatchStreamExt, watcher};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::time::{Instant, sleep, sleep_until};

use super::cache::{Cache, StoredResource};
use super::phases::{EntityMemory, Reconciliation};
use super::{ClusterName, Entity};
use crate::crd::{ChronikMirror, ChronikTopic, ChronikUser, ClusterObject};
use crate::reconcile::common::context::Context;
use crate::reconcile::common::stores::Scope;

/// Changes within this time cause one reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// How often the operator asks for a kind that is not installed or not permitted. The watch's own
/// backoff does not grow for a failed list, so it would ask every second.
const INSTALLATION_INTERVAL: Duration = Duration::from_secs(30);

/// Tells the controllers of users, topics and mirrors that a cluster or one of its objects has changed.
#[derive(Clone)]
pub struct EntityTrigger([UnboundedSender<ClusterName>; 3]);

impl EntityTrigger {
    pub fn notify(&self, cluster: &ObjectRef<ClusterObject>) {
        for sender in &self.0 {
            // The controllers are gone only while the operator shuts down.
            drop(sender.send(ClusterName {
                namespace: cluster.namespace.clone().unwrap_or_default(),
                name: cluster.name.clone(),
            }));
        }
    }
}

/// The controllers of users, topics and mirrors. They run until the future is dropped, which is safe at any
/// point.
pub fn entity_controllers(
    context: Arc<Context>,
    scope: Scope,
    clusters: Store<ClusterObject>,
) -> (EntityTrigger, impl Future<Output = ()> + Send) {
    let (users, user_triggers) = mpsc::unbounded_channel();
    let (topics, topic_triggers) = mpsc::unbounded_channel();
    let (mirrors, mirror_triggers) = mpsc::unbounded_channel();
    let controllers = async move {
        join3(
            run::<ChronikUser>(&context, &scope, &clusters, user_triggers),
            run::<ChronikTopic>(&context, &scope, &clusters, topic_triggers),
            run::<ChronikMirror>(&context, &scope, &clusters, mirror_triggers),
        )
        .await;
    };
    (EntityTrigger([users, topics, mirrors]), controllers)
}

/// The clusters that wait for a reconciliation. Each has one at a time.
#[derive(Default)]
struct Queue {
    due: BTreeMap<ClusterName, Instant>,
    running: BTreeSet<ClusterName>,
}

impl Queue {
    fn add(&mut self, cluster: ClusterName, at: Instant) {
        let due = self.due.entry(cluster).or_insert(at);
        *due = at.min(*due);
    }

    fn next(&self) -> Option<(ClusterName, Instant)> {
        let idle = self.due.iter().filter(|it| !self.running.contains(it.0));
        let (cluster, due) = idle.min_by_key(|(_, due)| **due)?;
        Some((cluster.clone(), *due))
    }
}

async fn run<E: Entity>(
    context: &Context,
    scope: &Scope,
    clusters: &Store<ClusterObject>,
    mut triggers: UnboundedReceiver<ClusterName>,
) {
    let api = scope.dynamic(&context.client, &ApiResource::erase::<E>(&()));
    let events = watcher(api, watcher::Config::default()).default_backoff();
    let mut events = events.filter_map(skip_failure::<E>).boxed();
    let (mut cache, mut queue) = (Cache::<E>::new(), Queue::default());
    let mut memories: BTreeMap<ClusterName, EntityMemory<E>> = BTreeMap::new();
    let mut reconciliations = FuturesUnordered::new();
    loop {
        let next = queue.next().filter(|_| cache.is_filled());
        let due = next.as_ref().map_or_else(Instant::now, |(_, due)| *due);
        tokio::select! {
            Some(event) = events.next() => {
                for cluster in cache.update(event) {
                    queue.add(cluster, Instant::now() + DEBOUNCE);
                }
            }
            Some(cluster) = triggers.recv() => queue.add(cluster, Instant::now() + DEBOUNCE),
            Some((cluster, memory, next)) = reconciliations.next() => {
                queue.running.remove(&cluster);
                if let Some(next) = next {
                    queue.add(cluster.clone(), next);
                    memories.insert(cluster, memory);
                }
            }
            () = sleep_until(due), if next.is_some() => {
                let (cluster, _) = next.expect("the branch has this condition");
                queue.due.remove(&cluster);
                queue.running.insert(cluster.clone());
                let mut memory = memories.remove(&cluster).unwrap_or_default();
                memory.deleted.extend(cache.take_deleted(&cluster));
                let resources = cache.resources(&cluster);
                count_not_ready(context, &cluster, &resources);
                reconciliations.push(async move {
                    let reconciliation = Reconciliation {
                        context,
                        clusters,
                        cluster: &cluster,
                        resources,
                        memory: &mut memory,
                    };
                    let next = reconciliation.run().await;
                    (cluster, memory, next)
                });
            }
            else => return,
        }
    }
}

/// Updates the metric. Each change of a resource, its status included, causes a reconciliation.
fn count_not_ready<E: Entity>(
    context: &Context,
    cluster: &ClusterName,
    all: &[Arc<StoredResource<E>>],
) {
    let count = (!all.is_empty()).then(|| all.iter().filter(|it| !it.is_applied()).count());
    let (namespace, kind) = (&cluster.namespace, E::kind(&()));
    context
        .metrics
        .set_not_ready(namespace, &cluster.name, &kind, count);
}

/// Logs a failure of the watch. The watch starts again by itself, so a kind that is installed later is
/// picked up.
pub(super) async fn skip_failure<E: kube::Resource<DynamicType = ()>>(
    event: watcher::Result<watcher::Event<DynamicObject>>,
) -> Option<watcher::Event<DynamicObject>> {
    let kind = E::kind(&());
    match event {
        Ok(event) => return Some(event),
        Err(watcher::Error::InitialListFailed(kube::Error::Api(status)))
            if matches!(status.code, 403 | 404) =>
        {
            tracing::warn!(
                %kind,
                why = status.message.trim(),
                "these resources are not reconciled until their definition and the operator's permissions for them are installed"
            );
            sleep(INSTALLATION_INTERVAL).await;
        }
        Err(why) => tracing::warn!(%kind, %why, "a watch failed, restarting it"),
    }
    None
}
