//! AlterClientQuotas (KIP-546): sets and removes quotas. The changes of one entity are applied
//! together or not at all.

use std::collections::{HashMap, HashSet};

use chronik_base::security::quota::{InvalidQuota, QuotaAlteration, QuotaEntity};
use chronik_core::metadata::{Capability, Command};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::alter_client_quotas_request::EntryData;
use kafka_wire::alter_client_quotas_response as response;
use kafka_wire::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use crate::RequestContext;
use crate::common::controller_client::ControllerClient;
use crate::common::errors::{ApiError, error_fields};

pub async fn handle(
    context: &RequestContext,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let controller = ControllerClient::new(&context.broker);
    let planned = plan(&request.entries);
    let alterations: Vec<_> = planned.iter().flatten().flatten().cloned().collect();
    let applied = if !controller.metadata.image().supports(Capability::Security) {
        let message = "Client quotas need cluster version 3. Upgrade all nodes, then run `chronik cluster upgrade`.";
        Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
    } else if request.validate_only || alterations.is_empty() {
        Ok(())
    } else {
        let command = Command::AlterClientQuotas(alterations);
        let outcome = controller.propose_audited(&context.session, command);
        outcome.await.map(drop)
    };
    let entries = (request.entries.iter().zip(planned))
        .map(|(entry, plan)| result(entry, &plan.and_then(|_| applied.clone())));
    message!(AlterClientQuotasResponse {
        entries: entries.collect()
    })
}

pub(super) fn error_response(
    request: &AlterClientQuotasRequest,
    error: &ApiError,
    _version: i16,
) -> AlterClientQuotasResponse {
    let outcome = Err(error.clone());
    let entries = request.entries.iter().map(|entry| result(entry, &outcome));
    message!(AlterClientQuotasResponse {
        entries: entries.collect()
    })
}

/// Checks the entries. Returns the alterations of each.
fn plan(entries: &[EntryData]) -> Vec<Result<Vec<QuotaAlteration>, ApiError>> {
    let entities: Vec<_> = entries.iter().map(entity).collect();
    let mut counts: HashMap<&QuotaEntity, usize> = HashMap::new();
    for entity in entities.iter().flatten() {
        *counts.entry(entity).or_default() += 1;
    }
    let plan = |(entry, entity): (&EntryData, &Result<QuotaEntity, InvalidQuota>)| match entity {
        Ok(entity) if counts[entity] > 1 => Err(invalid("Duplicate entity.")),
        Ok(entity) => alterations(entity, entry),
        Err(error) => Err(invalid(error.to_string())),
    };
    entries.iter().zip(&entities).map(plan).collect()
}

fn entity(entry: &EntryData) -> Result<QuotaEntity, InvalidQuota> {
    let parts = entry.entity.iter();
    QuotaEntity::from_parts(parts.map(|it| (it.entity_type.as_str(), it.entity_name.as_deref())))
}

fn alterations(entity: &QuotaEntity, entry: &EntryData) -> Result<Vec<QuotaAlteration>, ApiError> {
    let mut keys = HashSet::new();
    let mut alterations = Vec::new();
    for op in &entry.ops {
        let key = op.key.as_str();
        if !keys.insert(key) {
            return Err(invalid(format!("Duplicate quota key {key}")));
        }
        match QuotaAlteration::validate(entity.clone(), key, (!op.remove).then_some(op.value)) {
            Ok(alteration) => alterations.push(alteration),
            // As in Kafka, it is not an error to remove a quota that cannot exist.
            Err(InvalidQuota::InvalidKey(_)) if op.remove => {}
            Err(error) => return Err(invalid(error.to_string())),
        }
    }
    Ok(alterations)
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// The result has the entity as the client has spelled it, because clients look it up by that.
fn result(entry: &EntryData, outcome: &Result<(), ApiError>) -> response::EntryData {
    let (error_code, error_message) = error_fields(outcome);
    let entity = entry.entity.iter().map(|part| {
        message!(response::EntityData {
            entity_type: part.entity_type.clone(),
            entity_name: part.entity_name.clone(),
        })
    });
    message!(response::EntryData {
        error_code,
        error_message,
        entity: entity.collect(),
    })
}

#[cfg(test)]
mod tests {
    use kafka_wire::alter_client_quotas_request::{EntityData, OpData};

    use super::*;
    use crate::testing::TestBroker;

    const PRODUCE: &str = "producer_byte_rate";
    const CONSUME: &str = "consumer_byte_rate";

    fn entry(entity_type: &str, name: &str, ops: &[(&str, Option<f64>)]) -> EntryData {
        let ops = ops.iter().map(|&(key, value)| {
            message!(OpData {
                key: key.into(),
                value: value.unwrap_or_default(),
                remove: value.is_none(),
            })
        });
        let entity = vec![message!(EntityData {
            entity_type: entity_type.into(),
            entity_name: Some(name.into()),
        })];
        message!(EntryData {
            entity,
            ops: ops.collect()
        })
    }

    /// Returns the error codes.
    async fn alter(test: &TestBroker, entries: &[EntryData], validate_only: bool) -> Vec<i16> {
        let request = message!(AlterClientQuotasRequest {
            entries: entries.to_vec(),
            validate_only
        });
        let response = handle(&test.context::<AlterClientQuotasRequest>(1), request).await;
        for (entry, result) in entries.iter().zip(&response.entries) {
            assert_eq!(result.entity[0].entity_name, entry.entity[0].entity_name);
        }
        response.entries.iter().map(|it| it.error_code).collect()
    }

    fn stored(test: &TestBroker) -> Vec<String> {
        let mut stored = Vec::new();
        for (entity, quotas) in test.broker.metadata.image().client_quotas().iter() {
            let name = entity.parts().next().unwrap().1.get().unwrap();
            let quotas = quotas.iter();
            stored.extend(quotas.map(|(key, it)| format!("{name} {} {}", key.name(), it.get())));
        }
        stored
    }

    #[tokio::test]
    async fn quotas_are_set_changed_and_removed() {
        let test = TestBroker::start();
        let set = [
            entry("user", "a", &[(PRODUCE, Some(1.0)), (CONSUME, Some(2.0))]),
            entry("ip", "[::1]", &[("connection_creation_rate", Some(3.0))]),
        ];
        assert_eq!(alter(&test, &set, true).await, [0, 0]);
        assert!(stored(&test).is_empty(), "it was only validated");
        assert_eq!(alter(&test, &set, false).await, [0, 0]);
        let ops = [(PRODUCE, None), (CONSUME, Some(4.0)), ("unknown", None)];
        assert_eq!(alter(&test, &[entry("user", "a", &ops)], false).await, [0]);
        assert_eq!(
            stored(&test),
            ["a consumer_byte_rate 4", "::1 connection_creation_rate 3"]
        );
    }

    #[tokio::test]
    async fn an_invalid_entry_changes_nothing_and_does_not_affect_the_others() {
        let test = TestBroker::start();
        let valid = (PRODUCE, Some(1.0));
        let entries = [
            entry("user", "value", &[valid, (CONSUME, Some(0.0))]),
            entry("user", "key", &[valid, ("unknown", Some(1.0))]),
            entry("user", "key twice", &[valid, valid]),
            entry("user", "twice", &[valid]),
            entry("user", "twice", &[(CONSUME, Some(1.0))]),
            entry("group", "type", &[valid]),
            entry("user", "valid", &[valid]),
        ];
        let codes = alter(&test, &entries, false).await;
        assert_eq!(codes, [42, 42, 42, 42, 42, 42, 0]);
        assert_eq!(stored(&test), ["valid producer_byte_rate 1"]);
    }

    #[tokio::test]
    async fn quotas_cannot_be_set_before_the_cluster_is_upgraded() {
        let test = TestBroker::at_first_version();
        let entries = [entry("user", "a", &[(PRODUCE, Some(1.0))])];
        assert_eq!(alter(&test, &entries, false).await, [35]);
        assert!(stored(&test).is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_that_is_not_committed_is_reported() {
        let test = TestBroker::without_metadata_leader();
        let entries = [entry("user", "a", &[(PRODUCE, Some(1.0))])];
        let timed_out = ErrorCode::RequestTimedOut.code();
        assert_eq!(alter(&test, &entries, false).await, [timed_out]);
    }
}
