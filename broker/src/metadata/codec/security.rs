//! Encodes and decodes ACLs, SCRAM credentials and client quotas.

use chronik_base::security::acl::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType,
    PatternFilter, PatternType, ResourcePattern, ResourceType,
};
use chronik_base::security::quota::{
    EntityName, QuotaAlteration, QuotaEntity, QuotaKey, QuotaValue,
};
use chronik_base::security::scram::{
    MockSaltKey, ScramAlteration, ScramCredential, ScramMechanism,
};

use super::DecodeError;
use crate::metadata::proto;

/// Decodes one of Kafka's codes.
fn kind<T>(code: i32, from_code: fn(i8) -> Option<T>) -> Result<T, DecodeError> {
    let known = i8::try_from(code).ok().and_then(from_code);
    known.ok_or(DecodeError::UnknownKind)
}

fn optional_kind<T>(
    code: Option<i32>,
    from_code: fn(i8) -> Option<T>,
) -> Result<Option<T>, DecodeError> {
    code.map(|code| kind(code, from_code)).transpose()
}

pub(in crate::metadata) fn acl_to(AclBinding { pattern, entry }: &AclBinding) -> proto::Acl {
    proto::Acl {
        resource_type: pattern.resource_type.code().into(),
        pattern_type: pattern.pattern_type.code().into(),
        name: pattern.name.to_string(),
        principal: entry.principal.to_string(),
        host: entry.host.to_string(),
        operation: entry.operation.code().into(),
        permission_type: entry.permission_type.code().into(),
    }
}

pub(in crate::metadata) fn acl_from(message: proto::Acl) -> Result<AclBinding, DecodeError> {
    let principal = message.principal.parse();
    Ok(AclBinding {
        pattern: ResourcePattern {
            resource_type: kind(message.resource_type, ResourceType::from_code)?,
            pattern_type: kind(message.pattern_type, PatternType::from_code)?,
            name: message.name.into(),
        },
        entry: AccessControlEntry {
            principal: principal.map_err(|error| DecodeError::Invalid(format!("{error}")))?,
            host: message.host.into(),
            operation: kind(message.operation, AclOperation::from_code)?,
            permission_type: kind(message.permission_type, AclPermissionType::from_code)?,
        },
    })
}

pub(super) fn acl_filter_to(filter: &AclBindingFilter) -> proto::AclFilter {
    proto::AclFilter {
        resource_type: filter.resource_type.map(|it| it.code().into()),
        pattern_type: filter.pattern.code().into(),
        name: filter.name.clone(),
        principal: filter.principal.clone(),
        host: filter.host.clone(),
        operation: filter.operation.map(|it| it.code().into()),
        permission_type: filter.permission_type.map(|it| it.code().into()),
    }
}

pub(super) fn acl_filter_from(message: proto::AclFilter) -> Result<AclBindingFilter, DecodeError> {
    Ok(AclBindingFilter {
        resource_type: optional_kind(message.resource_type, ResourceType::from_code)?,
        pattern: kind(message.pattern_type, PatternFilter::from_code)?,
        name: message.name,
        principal: message.principal,
        host: message.host,
        operation: optional_kind(message.operation, AclOperation::from_code)?,
        permission_type: optional_kind(message.permission_type, AclPermissionType::from_code)?,
    })
}

pub(in crate::metadata) fn scram_to(
    user: &str,
    mechanism: ScramMechanism,
    credential: Option<&ScramCredential>,
) -> proto::UserScramCredential {
    proto::UserScramCredential {
        user: user.to_owned(),
        mechanism: mechanism.code().into(),
        credential: credential.map(|credential| proto::ScramCredential {
            salt: credential.salt.clone().into(),
            stored_key: credential.stored_key.clone().into(),
            server_key: credential.server_key.clone().into(),
            iterations: credential.iterations,
        }),
    }
}

pub(in crate::metadata) fn scram_from(
    message: proto::UserScramCredential,
) -> Result<ScramAlteration, DecodeError> {
    Ok(ScramAlteration {
        user: message.user.into(),
        mechanism: kind(message.mechanism, ScramMechanism::from_code)?,
        credential: message.credential.map(|credential| ScramCredential {
            salt: credential.salt.to_vec(),
            stored_key: credential.stored_key.to_vec(),
            server_key: credential.server_key.to_vec(),
            iterations: credential.iterations,
        }),
    })
}

pub(in crate::metadata) fn mock_salt_key_from(bytes: &[u8]) -> Result<MockSaltKey, DecodeError> {
    let key = bytes.try_into().map(MockSaltKey);
    key.map_err(|_| DecodeError::Invalid("the key for mock salts is not 32 bytes".to_owned()))
}

pub(in crate::metadata) fn quota_to(
    entity: &QuotaEntity,
    key: QuotaKey,
    value: Option<QuotaValue>,
) -> proto::ClientQuota {
    let (user, client_id, ip) = match entity {
        QuotaEntity::User(user) => (Some(user), None, None),
        QuotaEntity::ClientId(client_id) => (None, Some(client_id), None),
        QuotaEntity::UserAndClientId(user, client_id) => (Some(user), Some(client_id), None),
        QuotaEntity::Ip(ip) => (None, None, Some(ip)),
    };
    let name_to = |name: &EntityName| proto::EntityName {
        name: match name {
            EntityName::Default => None,
            EntityName::Name(name) => Some(name.to_string()),
        },
    };
    proto::ClientQuota {
        user: user.map(name_to),
        client_id: client_id.map(name_to),
        ip: ip.map(name_to),
        key: key.name().to_owned(),
        value: value.map(QuotaValue::get),
    }
}

pub(in crate::metadata) fn quota_from(
    message: proto::ClientQuota,
) -> Result<QuotaAlteration, DecodeError> {
    let name_from = |message: proto::EntityName| {
        let name = message.name.map(Into::into);
        name.map_or(EntityName::Default, EntityName::Name)
    };
    let names = [message.user, message.client_id, message.ip].map(|name| name.map(name_from));
    let entity = match names {
        [Some(user), None, None] => QuotaEntity::User(user),
        [None, Some(client_id), None] => QuotaEntity::ClientId(client_id),
        [Some(user), Some(client_id), None] => QuotaEntity::UserAndClientId(user, client_id),
        [None, None, Some(ip)] => QuotaEntity::Ip(ip),
        _ => return Err(DecodeError::UnknownKind),
    };
    let value = message.value.map(|value| {
        QuotaValue::new(value).ok_or_else(|| DecodeError::Invalid(format!("a quota of {value}")))
    });
    Ok(QuotaAlteration {
        entity,
        key: QuotaKey::from_name(&message.key).ok_or(DecodeError::UnknownKind)?,
        value: value.transpose()?,
    })
}
