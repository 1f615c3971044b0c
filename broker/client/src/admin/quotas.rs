//! Client quotas (KIP-546).

use std::collections::BTreeMap;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_base::security::quota::{QuotaEntity, QuotaKey};
use chronik_protocol::{ErrorCode, message};
use kafka_wire::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_wire::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use kafka_wire_core::StrBytes;

use super::single;
use crate::error::{Needs, check};
use crate::{ClientError, NetworkClient};

/// The limits of each entity that has any.
pub type Quotas = BTreeMap<QuotaEntity, BTreeMap<QuotaKey, f64>>;

/// Lists all quotas.
pub async fn list_quotas(client: &NetworkClient) -> Result<Quotas, ClientError> {
    let request = DescribeClientQuotasRequest::default();
    let response = client.any_broker().await?.send(&request).await?;
    let attempt = || "list quotas".to_owned();
    let message = response.error_message.as_deref();
    check(attempt, response.error_code, message).needs(
        AclOperation::DescribeConfigs,
        ResourceType::Cluster,
        "",
    )?;
    let unknown = || {
        let why = "the response has a kind of quota that this release does not know";
        ClientError::refused(attempt(), ErrorCode::UnknownServerError.code(), Some(why))
    };
    let mut quotas = Quotas::new();
    for entry in response.entries.iter().flatten() {
        let parts = entry.entity.iter();
        let parts = parts.map(|it| (it.entity_type.as_str(), it.entity_name.as_deref()));
        let entity = QuotaEntity::from_parts(parts).map_err(|_| unknown())?;
        let limits = quotas.entry(entity).or_default();
        for limit in &entry.values {
            let key = QuotaKey::from_name(&limit.key).ok_or_else(unknown)?;
            limits.insert(key, limit.value);
        }
    }
    Ok(quotas)
}

/// Changes quotas of one entity. `None` removes a quota.
pub async fn alter_quotas(
    client: &NetworkClient,
    entity: &QuotaEntity,
    changes: &[(QuotaKey, Option<f64>)],
    validate_only: bool,
) -> Result<(), ClientError> {
    let mut entry = EntryData::default();
    for (entity_type, name) in entity.parts() {
        entry.entity.push(message!(EntityData {
            entity_type: entity_type.name().into(),
            entity_name: name.get().map(StrBytes::from),
        }));
    }
    for (key, value) in changes {
        entry.ops.push(message!(OpData {
            key: key.name().into(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        }));
    }
    let request = message!(AlterClientQuotasRequest {
        entries: vec![entry],
        validate_only
    });
    let response = client.any_broker().await?.send(&request).await?;
    let attempt = || "change quotas".to_owned();
    let result = single(response.entries, attempt)?;
    check(attempt, result.error_code, result.error_message.as_deref()).needs(
        AclOperation::AlterConfigs,
        ResourceType::Cluster,
        "",
    )
}
