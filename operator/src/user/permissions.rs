//! The requests that replace the ACLs and the quotas of a user.

use crate::admin::proto::{Acl, AclFilter, AlterAclsRequest, SetUserQuotasRequest};
use crate::crd::{AclOperation, AclPatternType, AclResourceType, AclRule, AclRuleType, UserQuotas};

/// The name of the cluster in Kafka's ACLs.
const CLUSTER_RESOURCE: &str = "kafka-cluster";

/// Replaces all ACLs of a user in one step, so that those that stay apply without a gap.
pub fn acls_request(user: &str, rules: &[AclRule], operator_epoch: u64) -> AlterAclsRequest {
    let principal = super::principal(user);
    let acls = rules.iter().flat_map(|rule| {
        let operations = rule.operations.iter();
        operations.map(|operation| acl(&principal, rule, *operation))
    });
    AlterAclsRequest {
        operator_epoch: Some(operator_epoch),
        create: acls.collect(),
        delete: vec![AclFilter {
            principal: Some(principal),
            ..AclFilter::default()
        }],
    }
}

fn acl(principal: &str, rule: &AclRule, operation: AclOperation) -> Acl {
    let resource = &rule.resource;
    // The brokers refuse an empty name, which the schema forbids.
    let name = resource.name.as_deref().unwrap_or_default();
    let (resource_type, name) = match resource.kind {
        AclResourceType::Topic => ("TOPIC", name),
        AclResourceType::Group => ("GROUP", name),
        AclResourceType::TransactionalId => ("TRANSACTIONAL_ID", name),
        AclResourceType::Cluster => ("CLUSTER", CLUSTER_RESOURCE),
    };
    let pattern_type = match resource.pattern_type {
        AclPatternType::Literal => "LITERAL",
        AclPatternType::Prefix => "PREFIXED",
    };
    let permission_type = match rule.kind {
        AclRuleType::Allow => "ALLOW",
        AclRuleType::Deny => "DENY",
    };
    Acl {
        resource_type: resource_type.to_owned(),
        pattern_type: pattern_type.to_owned(),
        name: name.to_owned(),
        principal: principal.to_owned(),
        host: rule.host.clone(),
        operation: operation_name(operation).to_owned(),
        permission_type: permission_type.to_owned(),
    }
}

fn operation_name(operation: AclOperation) -> &'static str {
    match operation {
        AclOperation::Read => "READ",
        AclOperation::Write => "WRITE",
        AclOperation::Create => "CREATE",
        AclOperation::Delete => "DELETE",
        AclOperation::Alter => "ALTER",
        AclOperation::Describe => "DESCRIBE",
        AclOperation::ClusterAction => "CLUSTER_ACTION",
        AclOperation::DescribeConfigs => "DESCRIBE_CONFIGS",
        AclOperation::AlterConfigs => "ALTER_CONFIGS",
        AclOperation::IdempotentWrite => "IDEMPOTENT_WRITE",
        AclOperation::TwoPhaseCommit => "TWO_PHASE_COMMIT",
        AclOperation::All => "ALL",
    }
}

/// Replaces all quotas of a user.
pub fn quotas_request(
    user: &str,
    quotas: &UserQuotas,
    operator_epoch: u64,
) -> SetUserQuotasRequest {
    let number = |limit: Option<i64>| limit.map(|limit| limit as f64);
    let limits = [
        ("producer_byte_rate", number(quotas.producer_byte_rate)),
        ("consumer_byte_rate", number(quotas.consumer_byte_rate)),
        ("request_percentage", number(quotas.request_percentage)),
        ("controller_mutation_rate", quotas.controller_mutation_rate),
    ];
    let limits = limits
        .into_iter()
        .filter_map(|(name, limit)| Some((name.to_owned(), limit?)));
    SetUserQuotasRequest {
        operator_epoch: Some(operator_epoch),
        user: user.to_owned(),
        quotas: limits.collect(),
    }
}
