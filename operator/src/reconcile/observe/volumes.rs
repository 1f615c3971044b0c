//! Which volumes the nodes of a pool have, and which ones they should have. Both may differ from the spec:
//! claim templates can't be changed, a volume with data is never taken away, and further volumes wait for the
//! cluster version.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use super::dereference::{ObservedObjects, claim_size};
use super::pods::{claim_phase, is_running, pod_volumes};
use crate::crd::{ClaimTemplate, DataVolume, Pool, Storage};
use crate::lifecycle::{ClaimPhase, LOG_DIRS_VERSION, VolumeObstacle};
use crate::names;

/// The claim templates of a StatefulSet, by name.
pub(crate) fn claim_templates(set: &StatefulSet) -> BTreeMap<String, ClaimTemplate> {
    let spec = set.spec.as_ref();
    let templates = spec.and_then(|spec| spec.volume_claim_templates.as_ref());
    let templates = templates.into_iter().flatten();
    templates
        .map(|it| (it.name_any(), as_template(&it.name_any(), it)))
        .collect()
}

/// The template from which a claim could have been created.
pub(crate) fn as_template(volume: &str, claim: &PersistentVolumeClaim) -> ClaimTemplate {
    let spec = claim.spec.as_ref();
    ClaimTemplate {
        name: volume.to_owned(),
        size: claim_size(claim).unwrap_or_default(),
        storage_class: spec.and_then(|it| it.storage_class_name.clone()),
    }
}

/// The entry of `storage.additionalVolumes` for a template; `None` for that of the first volume.
fn as_entry(template: &ClaimTemplate) -> Option<DataVolume> {
    Some(DataVolume {
        name: names::entry_of_volume(&template.name)?.to_owned(),
        size: template.size.clone(),
        storage_class_name: template.storage_class.clone(),
    })
}

/// Whether the last known cluster version allows several data directories. `None` until the cluster has had
/// a Raft leader.
fn has_version(observed: &ObservedObjects) -> Option<bool> {
    let metadata = observed.cluster.status.as_ref()?.metadata.as_ref()?;
    Some(i64::from(metadata.cluster_version) >= i64::from(LOG_DIRS_VERSION))
}

/// Whether brokers may be given several data directories.
pub(crate) fn allows_log_dirs(observed: &ObservedObjects) -> bool {
    has_version(observed).unwrap_or_else(|| {
        let mut claims = observed.claims.iter().filter(|it| may_hold_data(it));
        claims.any(|claim| claim.annotations().contains_key(names::LOG_DIRS))
    })
}

fn may_hold_data(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_none() && claim_phase(claim) != ClaimPhase::Pending
}

/// The additional volumes of a pool that may hold data, by the name of their entry. Each has one of its claims.
fn used_volumes<'a>(
    observed: &'a ObservedObjects,
    pool: &str,
) -> BTreeMap<String, (DataVolume, &'a PersistentVolumeClaim)> {
    let mut used = BTreeMap::new();
    let claims = observed.claims.iter().map(AsRef::as_ref);
    for claim in claims.filter(|it| it.labels().get(names::POOL).is_some_and(|it| it == pool)) {
        let name = claim.name_any();
        let Some((volume, pod)) = names::split_claim(&name) else {
            continue;
        };
        // The cache of claims may be behind that of pods.
        let writes_to_it =
            |it: &Pod| it.name_any() == pod && is_running(it) && pod_volumes(it).contains(volume);
        if let Some(entry) = as_entry(&as_template(volume, claim))
            && (may_hold_data(claim) || observed.pods.iter().any(|it| writes_to_it(it)))
        {
            used.entry(entry.name.clone()).or_insert((entry, claim));
        }
    }
    used
}

/// The volumes that the nodes of a pool in the spec should have now, and why they can't use those of the spec.
/// The additional ones are sorted, so that their order in the spec restarts nothing.
pub(crate) fn desired_storage(
    observed: &ObservedObjects,
    pool: &Pool,
) -> (Storage, Option<VolumeObstacle>) {
    let templates = observed.claim_templates(&pool.name);
    let template = |entry: &str| templates.get(&names::additional_volume(entry));
    let used = used_volumes(observed, &pool.name);
    let in_spec = &pool.storage.additional_volumes;
    let is_removed = |name: &String| in_spec.iter().all(|it| it.name != *name);
    let kept: Vec<_> = used.values().filter(|it| is_removed(&it.0.name)).collect();
    // A renamed volume must not become a second one, which could not be removed either. A new cluster gets
    // its claims before its version is known, so that its pods are placed where all of them can be bound.
    let may_add = kept.is_empty() && has_version(observed) != Some(false);
    let mut volumes = in_spec.clone();
    volumes.retain(|it| may_add || used.contains_key(&it.name) || template(&it.name).is_some());
    for (entry, _) in &kept {
        let present = template(&entry.name).and_then(as_entry);
        volumes.push(present.unwrap_or_else(|| entry.clone()));
    }
    volumes.sort_by(|a, b| a.name.cmp(&b.name));
    let obstacle = match kept.first() {
        Some((entry, claim)) => Some(VolumeObstacle::InUse {
            entry: entry.name.clone(),
            claim: claim.name_any(),
        }),
        None => (!in_spec.is_empty() && !allows_log_dirs(observed))
            .then_some(VolumeObstacle::ClusterVersion),
    };
    let storage = Storage {
        additional_volumes: volumes,
        ..pool.storage.clone()
    };
    (storage, obstacle)
}

/// The volumes that new pods of a pool in the spec get: those of its StatefulSet, with their storage classes.
/// The lifecycle decides whether the StatefulSet is created again with the desired ones.
pub(crate) fn present_storage(observed: &ObservedObjects, pool: &Pool) -> Storage {
    let templates = observed.claim_templates(&pool.name);
    let Some(first) = templates.get(names::DATA_VOLUME) else {
        return desired_storage(observed, pool).0;
    };
    Storage {
        size: pool.storage.size.clone(),
        storage_class_name: first.storage_class.clone(),
        additional_volumes: templates.values().filter_map(as_entry).collect(),
    }
}
