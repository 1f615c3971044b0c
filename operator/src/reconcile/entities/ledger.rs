//! The ConfigMap with the ledger of a cluster's users, topics or mirrors.
//!
//! The volume claims own it, because it describes what the brokers store on them. So it lasts as long as the
//! data, also while there is no `ChronikCluster`.

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use kube::api::{Api, Patch, PatchParams, PostParams};
use kube::runtime::reflector::ObjectRef;
use serde_json::json;

use super::outcome::Outcome;
use super::plan::Ledger;
use super::{ClusterName, Entity};
use crate::build::Kind;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ErrorContext;
use crate::reconcile::common::reasons::FOREIGN_OBJECT;
use crate::reconcile::common::stores;
use crate::reconcile::observe::claims;

/// The ConfigMap's entry with the ledger, as JSON.
const ENTRIES: &str = "ledger.json";

fn name<E: Entity>(cluster: &ClusterName) -> String {
    format!("{}-{}", cluster.name, E::plural(&()))
}

/// The version of the ConfigMap. `None` if the cache does not have it.
pub(super) fn cached_version<E: Entity>(
    context: &Context,
    cluster: &ClusterName,
) -> Option<String> {
    let reference = ObjectRef::new_with(&name::<E>(cluster), stores::resource(Kind::ConfigMap));
    let cache = context.stores.of(Kind::ConfigMap);
    cache
        .get(&reference.within(&cluster.namespace))?
        .resource_version()
}

pub(super) struct StoredLedger<'a, E: Entity> {
    context: &'a Context,
    cluster: &'a ClusterName,
    api: Api<ConfigMap>,
    /// `None` if there is no ConfigMap.
    version: Option<String>,
    saved: LedgerContent<E::Record>,
    /// The id and the owners that the next write saves.
    cluster_id: String,
    owners: Vec<OwnerReference>,
}

#[derive(Default, PartialEq)]
struct LedgerContent<R> {
    cluster_id: String,
    owners: Vec<OwnerReference>,
    entries: Ledger<R>,
}

impl<'a, E: Entity> StoredLedger<'a, E> {
    /// Asks the API server, because an outdated ledger could have a former deletion policy.
    pub(super) async fn read(
        context: &'a Context,
        cluster: &'a ClusterName,
    ) -> Result<Self, Outcome> {
        let api: Api<ConfigMap> = Api::namespaced(context.client.clone(), &cluster.namespace);
        let name = name::<E>(cluster);
        let found = api.get_opt(&name).await;
        let found = found.attempt(|| format!("read the ConfigMap {name}"))?;
        let saved = match &found {
            Some(map) => content(map, &cluster.name)?,
            None => LedgerContent::default(),
        };
        Ok(Self {
            context,
            cluster,
            api,
            version: found.and_then(|map| map.metadata.resource_version),
            cluster_id: saved.cluster_id.clone(),
            owners: saved.owners.clone(),
            saved,
        })
    }

    /// Whether there is no ConfigMap. A cluster that was restored without it has forgotten what it managed.
    pub(super) fn is_missing(&self) -> bool {
        self.version.is_none()
    }

    pub(super) fn entries(&self) -> &Ledger<E::Record> {
        &self.saved.entries
    }

    /// Makes this the ledger of the cluster with this id. The entries of another cluster with the same
    /// name are dropped.
    pub(super) fn bind(&mut self, cluster_id: &str) {
        if self.cluster_id != cluster_id {
            cluster_id.clone_into(&mut self.cluster_id);
            self.saved.entries.clear();
        }
        self.owners = claims::as_owners(self.context, &self.cluster.namespace, cluster_id);
    }

    /// Writes the ledger if it differs. Fails if the ConfigMap has changed since it was read.
    pub(super) async fn save(&mut self, entries: &Ledger<E::Record>) -> Result<(), Outcome> {
        let content = LedgerContent {
            cluster_id: self.cluster_id.clone(),
            owners: self.owners.clone(),
            entries: entries.clone(),
        };
        if content == self.saved || (self.version.is_none() && entries.is_empty()) {
            return Ok(());
        }
        let name = name::<E>(self.cluster);
        let text = serde_json::to_string(entries).expect("a ledger has string keys");
        let object = json!({
            "metadata": {
                "name": name,
                "resourceVersion": self.version,
                "labels": names::entity_labels(&self.cluster.name),
                "annotations": { names::CLUSTER_ID: content.cluster_id },
                "ownerReferences": content.owners,
            },
            "data": { ENTRIES: text },
        });
        let written = if self.version.is_some() {
            let patch = Patch::Merge(object);
            self.api.patch(&name, &PatchParams::default(), &patch).await
        } else {
            let map = serde_json::from_value(object).expect("the object is a ConfigMap");
            self.api.create(&PostParams::default(), &map).await
        };
        let written = written.attempt(|| format!("write the ConfigMap {name}"))?;
        self.context.metrics.record_apply(Kind::ConfigMap.as_str());
        (self.version, self.saved) = (written.metadata.resource_version, content);
        Ok(())
    }
}

fn content<R: serde::de::DeserializeOwned>(
    map: &ConfigMap,
    cluster: &str,
) -> Result<LedgerContent<R>, Outcome> {
    let name = map.name_any();
    let mut labels = names::entity_labels(cluster).into_iter();
    if !labels.all(|(label, value)| map.labels().get(&label) == Some(&value)) {
        let message = format!(
            "The operator needs the name {name} for a ConfigMap, and does not change the one that has it. Rename that ConfigMap."
        );
        return Err(Outcome::failed(FOREIGN_OBJECT, message));
    }
    let text = map.data.as_ref().and_then(|data| data.get(ENTRIES));
    let entries = serde_json::from_str(text.map_or("{}", String::as_str)).map_err(|why| {
        let message = format!(
            "The operator can't read the ConfigMap {name}: {why}. Restore it, or delete it: then the operator forgets \
             deletions that it has not carried out yet."
        );
        Outcome::failed("LedgerUnreadable", message)
    })?;
    let cluster_id = map.annotations().get(names::CLUSTER_ID);
    Ok(LedgerContent {
        cluster_id: cluster_id.cloned().unwrap_or_default(),
        owners: map.owner_references().to_vec(),
        entries,
    })
}
