//! A reconciliation of the users, the topics or the mirrors of one cluster.
//!
//! The order of its writes lets the operator be killed at any point. The ledger lists an entity before
//! the entity is changed, and until it is removed. A status is written after the ledger.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use kube::Resource;
use kube::api::{Api, DynamicObject, ListParams, Patch, PatchParams};
use kube::core::ApiResource;
use kube::runtime::events::EventType;
use kube::runtime::reflector::{ObjectRef, Store};
use serde_json::json;
use tokio::time::Instant;

use super::brokers::Brokers;
use super::cache::StoredResource;
use super::ledger::{self, StoredLedger};
use super::outcome::{AvailableCluster, Drift, Outcome, Readiness, available};
use super::plan::{Ledger, Plan, plan};
use super::schedule::{CHECK_INTERVAL, RETRY_INTERVAL, Schedule, Versions};
use super::{ClusterName, Entity, notices};
use crate::crd::ClusterObject;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError, is_conflict};
use crate::reconcile::common::events;

/// After this time a reconciliation begins no further request to the brokers, so that a new change
/// does not wait for the checks of thousands of other resources.
const MAX_DURATION: Duration = Duration::from_secs(3);

/// What the operator remembers between reconciliations.
pub(in crate::reconcile) struct EntityMemory<E> {
    schedule: Schedule,
    /// Whether the ledger was created, and the entities that it lacks were not reported yet.
    has_new_ledger: bool,
    /// The last versions of deleted resources, until the ledger has their last changes.
    pub(in crate::reconcile) deleted: Vec<Arc<StoredResource<E>>>,
}

impl<E> Default for EntityMemory<E> {
    fn default() -> Self {
        Self {
            schedule: Schedule::default(),
            has_new_ledger: false,
            deleted: Vec::new(),
        }
    }
}

pub(in crate::reconcile) struct Reconciliation<'a, E> {
    pub(in crate::reconcile) context: &'a Context,
    pub(in crate::reconcile) clusters: &'a Store<ClusterObject>,
    pub(in crate::reconcile) cluster: &'a ClusterName,
    pub(in crate::reconcile) resources: Vec<Arc<StoredResource<E>>>,
    pub(in crate::reconcile) memory: &'a mut EntityMemory<E>,
}

/// An entity to apply or to remove.
struct Task<E> {
    entity: String,
    /// `None` for a removal.
    manager: Option<Arc<StoredResource<E>>>,
    versions: Versions,
}

type Outcomes<E> = Vec<(Arc<StoredResource<E>>, Outcome)>;

impl<E: Entity> Reconciliation<'_, E> {
    /// Returns the time at which the next reconciliation is due. `None` if only a change needs one.
    pub(in crate::reconcile) async fn run(mut self) -> Option<Instant> {
        self.context.stores.ready().await.ok()?;
        let is_unused = self.resources.is_empty() && self.memory.deleted.is_empty();
        if is_unused && ledger::cached_version::<E>(self.context, self.cluster).is_none() {
            return None;
        }
        let (outcomes, mut next) = match self.reconcile().await {
            Ok(done) => done,
            Err(obstacle) => {
                self.log_failure(&obstacle.message);
                self.memory.schedule = Schedule::default();
                let retry = Instant::now() + RETRY_INTERVAL;
                (self.for_all(&obstacle), Some(retry))
            }
        };
        let unreadable = self.resources.iter().filter_map(|stored| {
            let message = format!(
                "The operator can't read this resource: {}. It leaves the {} as it is. Correct the resource, or upgrade the \
                 operator.",
                stored.resource.as_ref().err()?,
                E::NOUN
            );
            Some((Arc::clone(stored), Outcome::failed("Unreadable", message)))
        });
        let unreadable: Outcomes<E> = unreadable.collect();
        for (stored, outcome) in outcomes.into_iter().chain(unreadable) {
            if let Err(error) = self.report(&stored, &outcome).await {
                self.log_failure(&error.to_string());
                let retry = Instant::now() + RETRY_INTERVAL;
                next = Some(next.map_or(retry, |next| next.min(retry)));
            }
        }
        next
    }

    async fn reconcile(&mut self) -> Result<(Outcomes<E>, Option<Instant>), Outcome> {
        let cluster = self.read_cluster().await?;
        let mut ledger = StoredLedger::<E>::read(self.context, self.cluster).await?;
        let cluster = match available(&self.cluster.name, cluster.as_deref()) {
            Ok(cluster) => cluster,
            Err(obstacle) => {
                // A changed deletion policy must be noted, because the resource may be deleted next.
                let mut entries = self.plan(&ledger).ledger;
                entries.retain(|entity, _| ledger.entries().contains_key(entity));
                self.save_plan(&mut ledger, &entries).await?;
                self.memory.deleted.clear();
                self.memory.schedule = Schedule::default();
                let next = (!self.resources.is_empty() || !entries.is_empty())
                    .then(|| Instant::now() + CHECK_INTERVAL);
                return Ok((self.for_all(&obstacle), next));
            }
        };
        self.memory.has_new_ledger |= ledger.is_missing();
        ledger.bind(&cluster.cluster_id);
        let begun = Instant::now();
        let mut plan = self.plan(&ledger);
        let is_due = |entity: &String| self.memory.schedule.is_due(entity, &Vec::new(), begun);
        if plan.removals.iter().any(is_due) {
            self.add_uncached_resources().await?;
            plan = self.plan(&ledger);
        }
        self.save_plan(&mut ledger, &plan.ledger).await?;
        self.memory.deleted.clear();

        let mut tasks = self.tasks(&plan);
        let (mut entries, conflicts) = (plan.ledger, plan.conflicts);
        let is_superseded = self.execute(&cluster, &tasks, &mut entries, begun).await?;
        ledger.save(&entries).await?;

        tasks.retain(|task| entries.contains_key(&task.entity));
        let schedule = &mut self.memory.schedule;
        schedule.retain(|entity| entries.contains_key(entity));
        let due = tasks
            .iter()
            .map(|it| schedule.due(&it.entity, &it.versions));
        let next = due.map(|due| due.unwrap_or(begun)).min();
        let outcomes = tasks.into_iter().filter_map(|task| {
            let outcome = schedule.outcome(&task.entity, &task.versions)?;
            Some((task.manager?, outcome.clone()))
        });
        let conflicts = conflicts.into_iter();
        let conflicts = conflicts.map(|(stored, manager)| {
            let outcome = notices::conflict::<E>(&stored.name, &manager);
            (stored, outcome)
        });
        let next = if is_superseded {
            // Meanwhile this operator checks its Lease, and exits if it has lost it.
            Some(Instant::now() + RETRY_INTERVAL)
        } else {
            next
        };
        Ok((outcomes.chain(conflicts).collect(), next))
    }

    fn plan(&self, ledger: &StoredLedger<'_, E>) -> Plan<E> {
        plan(ledger.entries(), &self.resources, &self.memory.deleted)
    }

    /// Saves the planned ledger, and reports the entities that another resource manages from now on.
    async fn save_plan(
        &self,
        ledger: &mut StoredLedger<'_, E>,
        planned: &Ledger<E::Record>,
    ) -> Result<(), Outcome> {
        let mut takeovers = Vec::new();
        for (entity, former) in ledger.entries() {
            let next = planned
                .get(entity)
                .filter(|it| it.resource != former.resource);
            let next = next.and_then(|it| {
                self.resources
                    .iter()
                    .find(|stored| stored.name == it.resource)
            });
            takeovers.extend(next.map(|stored| (stored, former.resource.clone())));
        }
        ledger.save(planned).await?;
        for (stored, former) in takeovers {
            notices::report_takeover(self.context, stored, &former).await;
        }
        Ok(())
    }

    /// Changes and removals come first, then the checks in the order in which they are due.
    fn tasks(&self, plan: &Plan<E>) -> Vec<Task<E>> {
        let removals = plan.removals.iter().map(|entity| Task {
            entity: entity.clone(),
            manager: None,
            versions: Vec::new(),
        });
        let managed = plan.managers.iter().filter_map(|stored| {
            let resource = stored.resource.as_ref().ok()?;
            let generation = stored.metadata.generation.map(|it| it.to_string());
            let mut versions = vec![stored.metadata.uid.clone(), generation];
            versions.extend(resource.input_versions(self.context, self.cluster));
            Some(Task {
                entity: resource.entity_name(),
                manager: Some(Arc::clone(stored)),
                versions,
            })
        });
        let mut tasks: Vec<Task<E>> = removals.chain(managed).collect();
        tasks.sort_by_key(|task| self.memory.schedule.due(&task.entity, &task.versions));
        tasks
    }

    /// Executes the tasks that are due, and notes the results in `entries` and in the schedule. Returns
    /// whether another operator has a newer epoch.
    async fn execute(
        &mut self,
        cluster: &AvailableCluster,
        tasks: &[Task<E>],
        entries: &mut Ledger<E::Record>,
        begun: Instant,
    ) -> Result<bool, Outcome> {
        let is_due = |it: &&Task<E>| self.memory.schedule.is_due(&it.entity, &it.versions, begun);
        let due: Vec<&Task<E>> = tasks.iter().filter(is_due).collect();
        if due.is_empty() {
            return Ok(false);
        }
        let brokers = Brokers::connect(self.context, self.cluster, &cluster.resource).await?;
        if self.memory.has_new_ledger {
            match E::with_access(&brokers).await {
                Ok(mut others) => {
                    others.retain(|it| !entries.contains_key(it));
                    notices::report_unmanaged::<E>(&brokers, &others).await;
                    self.memory.has_new_ledger = false;
                }
                Err(obstacle) => self.log_failure(&obstacle.message),
            }
        }
        let deadline = Instant::now() + MAX_DURATION;
        for task in due {
            let entry = entries.get_mut(&task.entity);
            let record = &mut entry.expect("the plan has an entry for each task").record;
            let manager = task.manager.as_ref();
            let outcome = match manager.and_then(|it| Some((it, it.resource.as_ref().ok()?))) {
                Some((stored, resource)) => {
                    let mut drift = Drift::default();
                    let (Ok(outcome) | Err(outcome)) =
                        resource.apply(record, &mut drift, &brokers).await;
                    notices::report_drift(self.context, stored, drift).await;
                    Some(outcome)
                }
                None => self.remove(&task.entity, record, &brokers).await.err(),
            };
            if let Some(outcome) = outcome {
                let schedule = &mut self.memory.schedule;
                schedule.record(&task.entity, task.versions.clone(), outcome, begun);
            } else {
                entries.remove(&task.entity);
            }
            if brokers.is_superseded() || Instant::now() > deadline {
                break;
            }
        }
        Ok(brokers.is_superseded())
    }

    /// A failure is an event of the cluster, because the entity has no resource with a status.
    async fn remove(
        &self,
        entity: &str,
        record: &E::Record,
        brokers: &Brokers<'_>,
    ) -> Result<(), Outcome> {
        let Err(outcome) = E::remove(entity, record, brokers).await else {
            return Ok(());
        };
        if self.memory.schedule.outcome(entity, &Vec::new()) != Some(&outcome) {
            let note = format!(
                "The {} {entity} is not removed. {}",
                E::NOUN,
                outcome.message
            );
            self.log_failure(&note);
            let regarding = brokers.cluster.object_ref(&());
            let warning = EventType::Warning;
            events::publish(self.context, &regarding, warning, "RemovalFailed", &note).await;
        }
        Err(outcome)
    }

    /// If the cluster is missing in the cache, the API server is asked, because the cache may not be
    /// filled yet.
    async fn read_cluster(&self) -> Result<Option<Arc<ClusterObject>>, ReconcileError> {
        let ClusterName { namespace, name } = self.cluster;
        if let Some(cached) = self.clusters.get(&ObjectRef::new(name).within(namespace)) {
            return Ok(Some(cached));
        }
        let api: Api<ClusterObject> = Api::namespaced(self.context.client.clone(), namespace);
        let found = api.get_opt(name).await;
        let found = found.attempt(|| format!("read the ChronikCluster {name}"))?;
        Ok(found.map(Arc::new))
    }

    fn api(&self) -> Api<DynamicObject> {
        let (client, resource) = (self.context.client.clone(), ApiResource::erase::<E>(&()));
        Api::namespaced_with(client, &self.cluster.namespace, &resource)
    }

    /// An outdated cache must not cause a removal. Resources that only the cache has stay, because the
    /// watch has yet to deliver their last versions.
    async fn add_uncached_resources(&mut self) -> Result<(), ReconcileError> {
        let listed = self.api().list(&ListParams::default()).await;
        let listed = listed.attempt(|| format!("list the {}", E::plural(&())))?;
        let listed = listed.into_iter().map(StoredResource::new);
        let listed = listed.filter(|it| it.cluster == *self.cluster);
        let all = self.resources.drain(..).chain(listed);
        let by_name: BTreeMap<_, _> = all.map(|it| (it.name.clone(), it)).collect();
        self.resources = by_name.into_values().collect();
        Ok(())
    }

    /// The same outcome for all readable resources.
    fn for_all(&self, outcome: &Outcome) -> Outcomes<E> {
        let readable = self.resources.iter().filter(|it| it.resource.is_ok());
        readable
            .map(|stored| (Arc::clone(stored), outcome.clone()))
            .collect()
    }

    /// Writes the status if it differs, and publishes an event if a person has to act.
    async fn report(
        &self,
        stored: &StoredResource<E>,
        outcome: &Outcome,
    ) -> Result<(), ReconcileError> {
        let StoredResource { name, metadata, .. } = stored;
        let status = outcome.status_patch(&stored.status, metadata.generation, Timestamp::now());
        let Some(status) = status.filter(|_| !stored.is_terminating()) else {
            return Ok(());
        };
        let version = json!({ "resourceVersion": metadata.resource_version });
        let patch = Patch::Merge(json!({ "metadata": version, "status": status }));
        let params = PatchParams::default();
        match self.api().patch_status(name, &params, &patch).await {
            // The watch delivers the new version of the resource.
            Err(why) if is_conflict(&why) => return Ok(()),
            written => written.attempt(|| format!("write the status of {name}"))?,
        };
        let was_reported = stored.status["conditions"][0]["message"] == outcome.message;
        if matches!(outcome.readiness, Readiness::Failed | Readiness::AtRisk) && !was_reported {
            notices::warn(self.context, stored, outcome.reason, &outcome.message).await;
        }
        Ok(())
    }

    fn log_failure(&self, why: &str) {
        let ClusterName { namespace, name } = self.cluster;
        let kind = E::kind(&());
        tracing::warn!(cluster = name, namespace, %kind, why, "reconciliation failed, will retry");
        self.context.metrics.record_failure();
    }
}
