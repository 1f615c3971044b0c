//! An example of each command of cluster version 3.

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::security::Principal;
use chronik_base::security::acl::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType, PatternType,
    ResourcePattern, ResourceType,
};
use chronik_base::security::quota::{
    EntityName, QuotaAlteration, QuotaEntity, QuotaKey, QuotaValue,
};
use chronik_base::security::scram::{
    MockSaltKey, ScramAlteration, ScramCredential, ScramMechanism,
};

use crate::metadata::{Command, Endpoint};

/// `epoch` is the broker epoch of node 3.
pub fn security_commands(epoch: BrokerEpoch) -> [Command; 4] {
    let outer = Endpoint {
        host: "outer".to_owned(),
        port: 9094,
    };
    let acl = AclBinding {
        pattern: ResourcePattern {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Prefixed,
            name: "orders".into(),
        },
        entry: AccessControlEntry {
            principal: Principal::user("ann"),
            host: "*".into(),
            operation: AclOperation::Read,
            permission_type: AclPermissionType::Allow,
        },
    };
    let credential = ScramCredential {
        salt: vec![1],
        stored_key: vec![2],
        server_key: vec![3],
        iterations: 4096,
    };
    let alterations = [
        (ScramMechanism::Sha512, Some(credential)),
        (ScramMechanism::Sha256, None),
    ];
    let alterations = alterations.map(|(mechanism, credential)| ScramAlteration {
        user: "ann".into(),
        mechanism,
        credential,
    });
    let ann = || EntityName::Name("ann".into());
    let quotas = [
        (QuotaEntity::User(ann()), QuotaKey::ProducerByteRate, 1024.0),
        (
            QuotaEntity::ClientId(ann()),
            QuotaKey::ConsumerByteRate,
            0.0,
        ),
        (
            QuotaEntity::UserAndClientId(ann(), EntityName::Default),
            QuotaKey::RequestPercentage,
            0.5,
        ),
        (
            QuotaEntity::Ip(EntityName::Default),
            QuotaKey::ConnectionCreationRate,
            9.0,
        ),
    ];
    let quotas = quotas.map(|(entity, key, value)| QuotaAlteration {
        entity,
        key,
        value: QuotaValue::new(value),
    });
    [
        Command::SetEndpoints {
            node: NodeId::new(3),
            epoch,
            endpoints: [("OUTER".into(), outer)].into(),
            awaits_addresses: false,
        },
        Command::AlterAcls {
            delete: vec![AclBindingFilter::default(), AclBindingFilter::exactly(&acl)],
            create: vec![acl],
        },
        Command::AlterScramCredentials {
            alterations: alterations.into(),
            mock_salt_key: MockSaltKey([7; 32]),
        },
        Command::AlterClientQuotas(quotas.into()),
    ]
}
