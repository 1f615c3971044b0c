//! Puts together the description of the cluster from which [`crate::build`] builds its objects.

use std::collections::BTreeSet;

use kube::ResourceExt;

use crate::build::{self, DesiredCluster, DesiredPool, ExistingObjects};
use crate::lifecycle::Decision;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::observe::dereference::{ObservedObjects, all_pools, is_owned};
use crate::reconcile::observe::volumes;
use crate::reconcile::validate::identity::{self, ClusterIdentity};

pub(crate) fn desired_cluster(
    context: &Context,
    observed: &ObservedObjects,
    identity: &ClusterIdentity,
    decision: &Decision,
) -> DesiredCluster {
    let spec = observed.cluster.spec.clone();
    let image = spec.image.clone().or_else(|| identity.image.clone());
    let pools = all_pools(observed)
        .into_iter()
        .map(|(pool, replicas)| DesiredPool {
            replicas: decision
                .replicas
                .get(&pool.name)
                .copied()
                .unwrap_or(replicas),
            former_size: decision.former_sizes.get(&pool.name).copied(),
            surplus_from: decision.surplus_from.get(&pool.name).copied(),
            fill: decision.fill.get(&pool.name).copied(),
            claim_sizes: observed
                .claim_templates(&pool.name)
                .into_values()
                .map(|it| (it.name, it.size))
                .collect(),
            pool,
        });
    let status = observed.cluster.status.as_ref();
    let mut objects = observed.objects.iter();
    let policy = objects.find(|((kind, _), it)| {
        *kind == build::Kind::NetworkPolicy && is_owned(it.as_ref(), &observed.uid)
    });
    let config_map = (build::Kind::ConfigMap, names::config_map(&observed.name));
    let mirrors = context
        .stores
        .mirrors_version(&observed.namespace, &observed.name);
    DesiredCluster {
        cluster_version: status.and_then(|it| Some(it.metadata.as_ref()?.cluster_version)),
        allows_log_dirs: volumes::allows_log_dirs(observed),
        pools: pools.collect(),
        name: observed.name.clone(),
        namespace: observed.namespace.clone(),
        uid: observed.uid.clone(),
        image: image.unwrap_or_default(),
        cluster_id: identity.cluster_id.clone(),
        initial_voters: identity::initial_voters(observed, &identity.initial_voters),
        owned_settings: BTreeSet::new(),
        max_unavailable: decision.max_unavailable,
        evictable_pod: decision.evictable.as_ref().map(|pod| pod.uid.clone()),
        assigned_ids: context.settings.assigned_ids,
        existing: ExistingObjects::new(
            &observed.name,
            observed.objects.keys(),
            observed.stateful_sets.values(),
            &observed.pods,
        )
        .with_network_policy(policy.map(|(_, it)| &it.data))
        .with_config_map(observed.objects.get(&config_map).map(|it| it.annotations()))
        .with_mirrors(mirrors.is_some()),
        spec,
    }
}
