//! Decides which resource manages which entity, and which entities are removed: pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Entity;
use super::cache::StoredResource;

/// The entities that the operator manages in a cluster, by their names.
pub(super) type Ledger<R> = BTreeMap<String, LedgerEntry<R>>;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct LedgerEntry<R> {
    /// The name of the resource that manages the entity.
    pub(super) resource: String,
    #[serde(flatten)]
    pub(super) record: R,
}

pub(super) struct Plan<E: Entity> {
    /// The ledger to save before the cluster is changed.
    pub(super) ledger: Ledger<E::Record>,
    /// The resources to apply.
    pub(super) managers: Vec<Arc<StoredResource<E>>>,
    /// The resources whose entity another resource manages, each with the name of that one.
    pub(super) conflicts: Vec<(Arc<StoredResource<E>>, String)>,
    /// The entities without a resource.
    pub(super) removals: Vec<String>,
}

/// `deleted` has the last versions of resources whose deletion the operator has seen. The ledger may
/// lack their last change, such as that to the policy `Retain`.
pub(super) fn plan<E: Entity>(
    before: &Ledger<E::Record>,
    resources: &[Arc<StoredResource<E>>],
    deleted: &[Arc<StoredResource<E>>],
) -> Plan<E> {
    let mut ledger = before.clone();
    for stored in deleted {
        if let Ok(resource) = &stored.resource
            && let Some(entry) = ledger.get_mut(&resource.entity_name())
            && entry.resource == stored.name
        {
            resource.prepare(&mut entry.record);
        }
    }
    let mut unreadable = BTreeSet::new();
    let mut candidates: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for stored in resources {
        if let Ok(resource) = &stored.resource {
            let of_entity = candidates.entry(resource.entity_name()).or_default();
            of_entity.push((stored, resource));
        } else {
            unreadable.insert(&stored.name);
        }
    }
    let removals = ledger
        .iter()
        .filter(|(name, it)| !candidates.contains_key(*name) && !unreadable.contains(&it.resource))
        .map(|(name, _)| name.clone())
        .collect();
    let (mut managers, mut conflicts) = (Vec::new(), Vec::new());
    for (name, mut candidates) in candidates {
        let entry = ledger.entry(name).or_default();
        // The manager stays, because times of creation have whole seconds, and a restore changes them.
        candidates.sort_by_key(|(it, _)| {
            let created = it.metadata.creation_timestamp.as_ref().map(|time| time.0);
            (it.name != entry.resource, created, it.name.clone())
        });
        if !unreadable.contains(&entry.resource) {
            let (stored, resource) = candidates.remove(0);
            entry.resource.clone_from(&stored.name);
            resource.prepare(&mut entry.record);
            if !stored.is_terminating() {
                managers.push(Arc::clone(stored));
            }
        }
        let others = candidates.into_iter();
        conflicts.extend(others.map(|(it, _)| (Arc::clone(it), entry.resource.clone())));
    }
    Plan {
        ledger,
        managers,
        conflicts,
        removals,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::crd::ChronikTopic;
    use crate::topic::TopicRecord;

    type Topic = Arc<StoredResource<ChronikTopic>>;

    /// A resource that was created in this second. An unknown policy makes it unreadable.
    fn topic(name: &str, topic: &str, second: u8, policy: &str) -> Topic {
        let created = format!("2026-01-01T00:00:{second:02}Z");
        let object = json!({
            "metadata": { "name": name, "creationTimestamp": created },
            "spec": { "cluster": "events", "topicName": topic, "deletionPolicy": policy },
        });
        StoredResource::new(serde_json::from_value(object).expect("an object"))
    }

    fn ledger(entries: Value) -> Ledger<TopicRecord> {
        serde_json::from_value(entries).expect("a ledger")
    }

    fn managers(plan: &Plan<ChronikTopic>) -> Vec<&str> {
        plan.managers.iter().map(|it| it.name.as_str()).collect()
    }

    #[test]
    fn the_older_of_two_new_resources_manages_the_topic() {
        let resources = [topic("a", "t", 2, "Delete"), topic("b", "t", 1, "Retain")];
        let plan = plan(&Ledger::new(), &resources, &[]);
        assert_eq!(managers(&plan), ["b"]);
        assert_eq!(plan.conflicts[0].1, "b");
        assert_eq!(plan.ledger, ledger(json!({ "t": { "resource": "b" } })));
    }

    #[test]
    fn a_second_resource_takes_over_instead_of_a_deletion() {
        let before = ledger(json!({ "t": { "resource": "a", "id": "1", "delete": true } }));
        let deleted = [topic("a", "t", 1, "Delete")];
        let plan = plan(&before, &[topic("b", "t", 2, "Retain")], &deleted);
        assert_eq!(plan.removals, [""; 0]);
        let after = ledger(json!({ "t": { "resource": "b", "id": "1" } }));
        assert_eq!(plan.ledger, after);
    }

    #[test]
    fn the_last_policy_of_the_manager_counts() {
        let before = ledger(json!({ "t": { "resource": "a", "id": "1", "delete": true } }));
        let deleted = [topic("a", "t", 1, "Retain"), topic("b", "t", 2, "Delete")];
        let plan = plan(&before, &[], &deleted);
        assert_eq!(plan.removals, ["t"]);
        assert_eq!(plan.ledger["t"].record.delete_request("t"), None);
    }

    fn any_resources() -> impl Strategy<Value = Vec<Topic>> {
        let policy = prop::sample::select(vec!["Retain", "Delete", "Unknown"]);
        prop::collection::btree_map("[a-e]", ("[x-z]", 0..3_u8, policy), 0..5).prop_map(|all| {
            let all = all.into_iter();
            all.map(|(name, (of, second, policy))| topic(&name, &of, second, policy))
                .collect()
        })
    }

    proptest! {
        #[test]
        fn an_entity_has_one_manager_and_is_removed_only_without_any(
            earlier in any_resources(),
            resources in any_resources(),
        ) {
            let before = plan(&Ledger::new(), &earlier, &[]).ledger;
            let now = plan(&before, &resources, &[]);
            let entity = |it: &Topic| it.resource.as_ref().ok().map(Entity::entity_name);
            let readable = resources.iter().filter_map(entity).count();
            prop_assert_eq!(now.managers.len() + now.conflicts.len(), readable);
            for manager in &now.managers {
                let name = entity(manager).expect("a manager is readable");
                prop_assert_eq!(&now.ledger[&name].resource, &manager.name);
            }
            for (name, entry) in &before {
                let is_manager = |it: &Topic| {
                    it.name == entry.resource && entity(it).is_none_or(|of| of == *name)
                };
                let has_manager = resources.iter().any(is_manager);
                let is_wanted = resources.iter().any(|it| entity(it).as_ref() == Some(name));
                prop_assert_eq!(now.removals.contains(name), !has_manager && !is_wanted);
                prop_assert!(!has_manager || now.ledger[name].resource == entry.resource);
            }
            prop_assert_eq!(&plan(&now.ledger, &resources, &[]).ledger, &now.ledger);
        }
    }
}
