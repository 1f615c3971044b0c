//! Reads all Kubernetes objects that a reconciliation needs, once, from the caches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use kube::api::{Api, DynamicObject, ListParams};

use super::routes::RouteApis;
use super::volumes;
use crate::build::Kind;
use crate::crd::{ChronikCluster, ClaimTemplate, Pool};
use crate::decode::decode;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError};
use crate::reconcile::common::stores::resource;

/// Objects by kind and name.
type ObjectsByName = BTreeMap<(Kind, String), Arc<DynamicObject>>;

pub(crate) struct ObservedObjects {
    pub(crate) cluster: Arc<ChronikCluster>,
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) uid: String,
    /// The objects that this cluster owns or may adopt, by kind and name.
    pub(crate) objects: ObjectsByName,
    /// Objects of an earlier resource of this name. Kubernetes is deleting them.
    pub(crate) foreign_objects: Vec<(Kind, String)>,
    /// Empty until the routes were [added](super::routes::add_routes) to the objects.
    pub(crate) route_apis: RouteApis,
    /// The StatefulSets among the objects, by pool.
    pub(crate) stateful_sets: BTreeMap<String, StatefulSet>,
    pub(crate) pods: Vec<Arc<Pod>>,
    /// The volume claims that are labelled as this cluster's, by name.
    pub(crate) claims: Vec<Arc<PersistentVolumeClaim>>,
    /// All volume claims in the namespace that belong to a cluster of this operator, by name.
    pub(crate) all_claims: BTreeMap<String, Arc<PersistentVolumeClaim>>,
}

/// Whether an object has an owner reference to the resource with this UID.
pub(crate) fn is_owned(object: &impl ResourceExt, uid: &str) -> bool {
    object
        .owner_references()
        .iter()
        .any(|owner| owner.uid == uid)
}

/// Whether a cluster owns an object, or may adopt it. An object with the cluster's labels and without
/// any owner was restored from a backup, or its resource was deleted with `--cascade=orphan`. One that
/// volume claims own was kept with them, and may still name the resource that was deleted.
pub(crate) fn belongs_to(object: &impl ResourceExt, cluster: &str, uid: &str) -> bool {
    let is_labelled = || {
        let mut labels = names::labels(cluster).into_iter();
        labels.all(|(label, value)| object.labels().get(&label) == Some(&value))
    };
    let owners = object.owner_references();
    let is_claim = |owner: &OwnerReference| owner.kind == "PersistentVolumeClaim";
    let is_retained = owners.iter().any(is_claim)
        && owners
            .iter()
            .all(|it| is_claim(it) || is_cluster(it, cluster));
    is_owned(object, uid) || ((owners.is_empty() || is_retained) && is_labelled())
}

fn is_cluster(owner: &OwnerReference, cluster: &str) -> bool {
    owner.kind == "ChronikCluster" && owner.name == cluster
}

/// Whether an object was owned by a resource with this name. The present resource does not own it.
fn was_owned(object: &impl ResourceExt, cluster: &str) -> bool {
    object
        .owner_references()
        .iter()
        .any(|owner| is_cluster(owner, cluster))
}

pub(crate) async fn dereference(
    context: &Context,
    cluster: Arc<ChronikCluster>,
) -> Result<ObservedObjects, ReconcileError> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let uid = cluster.uid().unwrap_or_default();
    let mut objects = ObjectsByName::new();
    let mut foreign_objects = Vec::new();
    for kind in Kind::WATCHED {
        let is_candidate = |object: &DynamicObject| {
            object.namespace().as_deref() == Some(&namespace)
                && object.labels().get(names::INSTANCE) == Some(&name)
        };
        for object in context.stores.of(kind).state_filter(is_candidate) {
            if belongs_to(object.as_ref(), &name, &uid) {
                objects.insert((kind, object.name_any()), object);
            } else if was_owned(object.as_ref(), &name) {
                foreign_objects.push((kind, object.name_any()));
            }
        }
    }
    let mut stateful_sets = stateful_sets(&name, &objects)?;
    let is_here = |found: Option<String>| found.as_deref() == Some(&namespace);
    let claims: Vec<_> = context
        .stores
        .claims
        .state_filter(|claim| is_here(claim.namespace()));
    let is_own = |claim: &&Arc<PersistentVolumeClaim>| {
        names::cluster_of(claim.labels()) == Some(name.as_str())
    };
    let is_own_pod = |pod: &Pod, stateful_set_uids: &[String]| {
        // A pod has no controller while its StatefulSet is being recreated.
        let mut controllers = pod
            .owner_references()
            .iter()
            .filter(|it| it.controller == Some(true));
        controllers.all(|it| stateful_set_uids.contains(&it.uid))
    };
    let pools_in_spec = cluster.spec.pools.iter().map(|pool| pool.name.as_str());
    // In an outdated cache, pods still belong to a StatefulSet that is gone.
    let labelled = context.stores.pods.state_filter(|pod| {
        pod.labels().get(names::INSTANCE) == Some(&name) && is_here(pod.namespace())
    });
    let pools_of_pods = labelled.iter().filter_map(|pod| pool_of(pod, &name));
    let mut pools = pools_in_spec.chain(pools_of_pods);
    let mut pods: Vec<Arc<Pod>> = if pools.all(|pool| stateful_sets.contains_key(pool)) {
        labelled
    } else {
        // A StatefulSet is only created if there is none. In an outdated cache it may be missing, and with
        // it the size that the pool has.
        let kind = resource(Kind::StatefulSet);
        let api = Api::namespaced_with(context.client.clone(), &namespace, &kind);
        let mut listed: Vec<DynamicObject> = list_labelled(api, "StatefulSets", &name).await?;
        listed.retain(|set| belongs_to(set, &name, &uid));
        let key = |set: &DynamicObject| (Kind::StatefulSet, set.name_any());
        objects.extend(listed.into_iter().map(|set| (key(&set), Arc::new(set))));
        stateful_sets = self::stateful_sets(&name, &objects)?;
        // The size of a new StatefulSet depends on the pods that are left. In an outdated cache they may
        // still belong to the former StatefulSet.
        let api = Api::namespaced(context.client.clone(), &namespace);
        let pods = list_labelled(api, "pods", &name).await?;
        pods.into_iter().map(Arc::new).collect()
    };
    let uids = stateful_set_uids(&objects);
    pods.retain(|pod| is_own_pod(pod, &uids));
    // The cache has them in any order, and messages name the first one.
    pods.sort_by_key(|pod| pod.metadata.name.clone());
    let mut own_claims: Vec<_> = claims.iter().filter(is_own).cloned().collect();
    own_claims.sort_by_key(|claim| claim.metadata.name.clone());
    Ok(ObservedObjects {
        name,
        namespace,
        uid,
        foreign_objects,
        route_apis: RouteApis::new(),
        stateful_sets,
        pods,
        claims: own_claims,
        all_claims: claims
            .into_iter()
            .map(|claim| (claim.name_any(), claim))
            .collect(),
        objects,
        cluster,
    })
}

/// A StatefulSet that is being deleted controls its pods until the end.
fn stateful_set_uids(objects: &ObjectsByName) -> Vec<String> {
    let sets = objects
        .iter()
        .filter(|((kind, _), _)| *kind == Kind::StatefulSet);
    sets.filter_map(|(_, set)| set.uid()).collect()
}

/// Asks the API server for the objects with the label of a cluster. `what` names them in an error.
async fn list_labelled<K>(api: Api<K>, what: &str, cluster: &str) -> Result<Vec<K>, ReconcileError>
where
    K: Clone + std::fmt::Debug + serde::de::DeserializeOwned,
{
    let labelled = ListParams::default().labels(&format!("{}={cluster}", names::INSTANCE));
    let listed = api.list(&labelled).await;
    Ok(listed
        .attempt(|| format!("list the {what} of {cluster}"))?
        .items)
}

fn stateful_sets(
    cluster: &str,
    objects: &ObjectsByName,
) -> Result<BTreeMap<String, StatefulSet>, ReconcileError> {
    let mut sets = BTreeMap::new();
    for ((kind, name), object) in objects {
        if *kind != Kind::StatefulSet || object.metadata.deletion_timestamp.is_some() {
            continue;
        }
        let unreadable = |source| ReconcileError::Unreadable {
            object: format!("StatefulSet {name}"),
            source,
        };
        let set: StatefulSet = decode(object.as_ref()).map_err(unreadable)?;
        // Somebody may have copied a StatefulSet with its labels.
        if let Some(pool) = set.labels().get(names::POOL)
            && *name == names::stateful_set(cluster, pool)
        {
            sets.insert(pool.clone(), set);
        }
    }
    Ok(sets)
}

impl ObservedObjects {
    /// The former specs of pools that were removed from the spec and still have a StatefulSet or pods.
    /// Those in [`Self::unreadable_pools`] are left out.
    pub(crate) fn removed_pools(&self) -> Vec<Pool> {
        self.former_specs()
            .filter_map(|(_, spec)| spec.ok())
            .collect()
    }

    /// Removed pools whose former spec can't be read, and why.
    pub(crate) fn unreadable_pools(&self) -> Vec<(&str, String)> {
        self.former_specs()
            .filter_map(|(name, spec)| Some((name, spec.err()?)))
            .collect()
    }

    fn former_specs(&self) -> impl Iterator<Item = (&str, Result<Pool, String>)> {
        let in_spec = |name: &str| self.cluster.spec.pools.iter().any(|pool| pool.name == name);
        let pools_of_pods = self.pods.iter().filter_map(|pod| pool_of(pod, &self.name));
        let present: BTreeSet<&str> = self
            .stateful_sets
            .keys()
            .map(String::as_str)
            .chain(pools_of_pods)
            .collect();
        let removed = present.into_iter().filter(move |name| !in_spec(name));
        removed.map(|name| {
            let spec = match self.recorded_spec(name) {
                Some(spec) => serde_json::from_str(spec).map_err(|why| why.to_string()),
                None => Err(format!("the annotation {} is missing", names::POOL_SPEC)),
            };
            (name, spec)
        })
    }

    /// The spec that a pool had last. The pool's Secret has it, too, because the StatefulSet may be missing
    /// for a moment, while it is created again.
    pub(crate) fn recorded_spec(&self, pool: &str) -> Option<&String> {
        let secret = (Kind::Secret, names::pool_secret(&self.name, pool));
        let stateful_set = self.stateful_sets.get(pool).map(StatefulSet::annotations);
        let secret = self.objects.get(&secret).map(|it| it.annotations());
        [stateful_set, secret]
            .into_iter()
            .flatten()
            .find_map(|annotations| annotations.get(names::POOL_SPEC))
    }

    /// The replicas of a pool's StatefulSet, or those that it had before the cluster was suspended.
    pub(crate) fn replicas(&self, pool: &str) -> Option<i32> {
        let set = self.stateful_sets.get(pool)?;
        let current = set.spec.as_ref().and_then(|spec| spec.replicas);
        self.former_size(pool).or(current).or(Some(1))
    }

    /// The replicas that a pool's StatefulSet had before the cluster was suspended. `None` unless it is.
    pub(crate) fn former_size(&self, pool: &str) -> Option<i32> {
        let set = self.stateful_sets.get(pool)?;
        set.annotations().get(names::FORMER_SIZE)?.parse().ok()
    }

    /// The claim templates of a pool's StatefulSet, by name. Empty if there is no StatefulSet.
    pub(crate) fn claim_templates(&self, pool: &str) -> BTreeMap<String, ClaimTemplate> {
        let set = self.stateful_sets.get(pool);
        set.map_or_default(volumes::claim_templates)
    }
}

/// The requested size of a volume claim.
pub(crate) fn claim_size(claim: &PersistentVolumeClaim) -> Option<String> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    requests.get("storage").map(|size| size.0.clone())
}

/// The pool of a pod; `None` if its name is not that of a node.
fn pool_of<'a>(pod: &'a Pod, cluster: &str) -> Option<&'a str> {
    let pool = pod.labels().get(names::POOL)?;
    ordinal(cluster, pool, &pod.name_any()).map(|_| pool.as_str())
}

/// The ordinal in a pod's name; `None` if it is not a pod of the pool.
pub(crate) fn ordinal(cluster: &str, pool: &str, pod: &str) -> Option<i32> {
    let ordinal = pod
        .strip_prefix(&names::stateful_set(cluster, pool))?
        .strip_prefix('-')?;
    ordinal
        .parse()
        .ok()
        .filter(|number: &i32| number.to_string() == ordinal)
}

/// The pools of the spec with their replicas, then removed pools that still have a StatefulSet.
///
/// A pool has the volumes and storage classes of its StatefulSet: see [`volumes::present_storage`].
pub(crate) fn all_pools(observed: &ObservedObjects) -> Vec<(Pool, i32)> {
    let in_spec = observed.cluster.spec.pools.iter().map(|pool| {
        let mut pool = pool.clone();
        pool.storage = volumes::present_storage(observed, &pool);
        let replicas = observed.cluster.spec.replicas_of(&pool);
        // The former spec of a removed pool stands alone.
        pool.replicas = Some(replicas);
        (pool, replicas)
    });
    let removed = observed.removed_pools().into_iter().map(|pool| (pool, 0));
    in_spec.chain(removed).collect()
}
