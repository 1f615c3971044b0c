//! The resources of one kind, as their watch reports them: pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kube::ResourceExt;
use kube::api::{DynamicObject, ObjectMeta};
use kube::runtime::watcher::Event;
use serde_json::{Value, json};

use super::{ClusterName, Entity};

/// A resource as the API server stores it. This operator may be unable to read its spec, for example
/// because of a field of a newer version.
#[derive(Debug)]
pub(in crate::reconcile) struct StoredResource<E> {
    pub(super) metadata: ObjectMeta,
    pub(super) name: String,
    pub(super) cluster: ClusterName,
    /// The resource without its status, or why it can't be read.
    pub(super) resource: Result<E, String>,
    pub(super) status: Value,
}

impl<E: Entity> StoredResource<E> {
    pub(in crate::reconcile) fn new(mut object: DynamicObject) -> Arc<Self> {
        object.metadata.managed_fields = None;
        let spec = &object.data["spec"];
        let cluster = ClusterName {
            namespace: object.namespace().unwrap_or_default(),
            name: spec["cluster"].as_str().unwrap_or_default().to_owned(),
        };
        let resource = json!({ "metadata": object.metadata, "spec": spec });
        Arc::new(Self {
            name: object.name_any(),
            cluster,
            resource: serde_path_to_error::deserialize(&resource).map_err(|why| why.to_string()),
            status: object.data["status"].clone(),
            metadata: object.metadata,
        })
    }

    /// Whether the status says that the present spec was applied.
    pub(super) fn is_applied(&self) -> bool {
        self.status["observedGeneration"].as_i64() == self.metadata.generation
            && self.status["conditions"][0]["status"] == "True"
    }

    /// Whether only a finalizer keeps the resource.
    pub(super) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }
}

type ResourcesByCluster<E> = BTreeMap<ClusterName, BTreeMap<String, Arc<StoredResource<E>>>>;

/// Removes the former version of a resource, and returns the cluster that it named.
fn take_out<E>(
    resources: &mut ResourcesByCluster<E>,
    object: &DynamicObject,
) -> BTreeSet<ClusterName> {
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    let mut former = BTreeSet::new();
    resources.retain(|cluster, of_cluster| {
        if cluster.namespace == namespace && of_cluster.remove(&name).is_some() {
            former.insert(cluster.clone());
        }
        !of_cluster.is_empty()
    });
    former
}

pub(super) struct Cache<E> {
    /// `None` until the resources were listed. Until then a missing resource is not a deleted one.
    resources: Option<ResourcesByCluster<E>>,
    /// The resources of a list that is not complete yet.
    listed: ResourcesByCluster<E>,
    /// The last versions of deleted resources, until they are taken.
    deleted: BTreeMap<ClusterName, Vec<Arc<StoredResource<E>>>>,
}

impl<E: Entity> Cache<E> {
    pub(super) fn new() -> Self {
        Self {
            resources: None,
            listed: BTreeMap::new(),
            deleted: BTreeMap::new(),
        }
    }

    pub(super) fn is_filled(&self) -> bool {
        self.resources.is_some()
    }

    /// Returns the clusters whose resources may have changed.
    pub(super) fn update(&mut self, event: Event<DynamicObject>) -> BTreeSet<ClusterName> {
        let insert = |into: &mut ResourcesByCluster<E>, object| {
            let stored = StoredResource::<E>::new(object);
            let cluster = stored.cluster.clone();
            let of_cluster = into.entry(cluster.clone()).or_default();
            of_cluster.insert(stored.name.clone(), stored);
            cluster
        };
        match event {
            Event::Init => {
                self.listed.clear();
                BTreeSet::new()
            }
            Event::InitApply(object) => {
                insert(&mut self.listed, object);
                BTreeSet::new()
            }
            Event::InitDone => {
                let listed = std::mem::take(&mut self.listed);
                let mut changed: BTreeSet<ClusterName> = listed.keys().cloned().collect();
                let former = self.resources.replace(listed);
                changed.extend(former.unwrap_or_default().into_keys());
                changed
            }
            Event::Apply(object) => {
                let resources = self.resources.get_or_insert_default();
                // A resource that was never applied may name another cluster now.
                let mut changed = take_out(resources, &object);
                changed.insert(insert(resources, object));
                changed
            }
            Event::Delete(object) => [self.delete(StoredResource::new(object))].into(),
        }
    }

    fn delete(&mut self, stored: Arc<StoredResource<E>>) -> ClusterName {
        let cluster = stored.cluster.clone();
        if let Some(resources) = &mut self.resources
            && let Some(of_cluster) = resources.get_mut(&cluster)
        {
            of_cluster.remove(&stored.name);
            if of_cluster.is_empty() {
                resources.remove(&cluster);
            }
        }
        self.deleted
            .entry(cluster.clone())
            .or_default()
            .push(stored);
        cluster
    }

    pub(super) fn resources(&self, cluster: &ClusterName) -> Vec<Arc<StoredResource<E>>> {
        let of_cluster = self.resources.as_ref().and_then(|all| all.get(cluster));
        let resources = of_cluster.into_iter().flat_map(BTreeMap::values);
        resources.cloned().collect()
    }

    /// The resources that were deleted since the last call, in the order of their deletion.
    pub(super) fn take_deleted(&mut self, cluster: &ClusterName) -> Vec<Arc<StoredResource<E>>> {
        self.deleted.remove(cluster).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::ChronikTopic;

    fn topic(name: &str, cluster: &str) -> DynamicObject {
        let metadata = json!({ "name": name, "namespace": "default" });
        let object = json!({ "metadata": metadata, "spec": { "cluster": cluster } });
        serde_json::from_value(object).expect("an object")
    }

    fn cluster(name: &str) -> ClusterName {
        ClusterName {
            namespace: "default".to_owned(),
            name: name.to_owned(),
        }
    }

    #[test]
    fn a_resource_whose_cluster_is_corrected_belongs_only_to_the_new_one() {
        let mut cache = Cache::<ChronikTopic>::new();
        cache.update(Event::Apply(topic("orders", "evnets")));
        let changed = cache.update(Event::Apply(topic("orders", "events")));
        assert_eq!(changed, [cluster("evnets"), cluster("events")].into());
        let counts = ["evnets", "events"].map(|it| cache.resources(&cluster(it)).len());
        assert_eq!(counts, [0, 1]);
    }

    #[test]
    fn a_list_counts_only_when_it_is_complete() {
        let mut cache = Cache::<ChronikTopic>::new();
        cache.update(Event::Init);
        cache.update(Event::InitApply(topic("orders", "a")));
        assert!(!cache.is_filled());
        assert_eq!(cache.update(Event::InitDone), [cluster("a")].into());

        cache.update(Event::Init);
        cache.update(Event::InitApply(topic("payments", "b")));
        assert_eq!(cache.resources(&cluster("a")).len(), 1);
        let changed = cache.update(Event::InitDone);
        assert_eq!(changed, [cluster("a"), cluster("b")].into());
        assert_eq!(cache.resources(&cluster("a")).len(), 0);
    }
}
