//! Access control lists (KIP-140, KIP-290).

use chronik_base::security::acl::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType,
};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::create_acls_request::AclCreation;
use kafka_wire::delete_acls_request::DeleteAclsFilter;
use kafka_wire::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_wire::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_wire_core::StrBytes;

use super::super::error::{Needs, check};
use super::super::{ClientError, NetworkClient};

/// In a filter, the code that fits every type and every operation.
const ANY: i8 = 1;

/// Lists all ACLs.
pub async fn list_acls(client: &NetworkClient) -> Result<Vec<AclBinding>, ClientError> {
    let request = message!(DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    });
    let response = client.any_broker().await?.send(&request).await?;
    let attempt = || "list ACLs".to_owned();
    check(
        attempt,
        response.error_code,
        response.error_message.as_deref(),
    )
    .needs(AclOperation::Describe, ResourceType::Cluster, "")?;
    let resources = response.resources.iter();
    let acls =
        resources.flat_map(|resource| resource.acls.iter().map(move |acl| binding(resource, acl)));
    acls.collect::<Option<_>>().ok_or_else(|| {
        let why = "the response has a kind of ACL that this release does not know";
        ClientError::refused(attempt(), ErrorCode::UnknownServerError.code(), Some(why))
    })
}

fn binding(resource: &DescribeAclsResource, acl: &AclDescription) -> Option<AclBinding> {
    Some(AclBinding {
        pattern: ResourcePattern {
            resource_type: ResourceType::from_code(resource.resource_type)?,
            pattern_type: PatternType::from_code(resource.pattern_type)?,
            name: resource.resource_name.as_str().into(),
        },
        entry: AccessControlEntry {
            principal: acl.principal.as_str().parse().ok()?,
            host: acl.host.as_str().into(),
            operation: AclOperation::from_code(acl.operation)?,
            permission_type: AclPermissionType::from_code(acl.permission_type)?,
        },
    })
}

/// Creates ACLs. The broker validates each separately, so after an error some of them may exist.
pub async fn create_acls(client: &NetworkClient, acls: &[AclBinding]) -> Result<(), ClientError> {
    let creation = |AclBinding { pattern, entry }: &AclBinding| {
        message!(AclCreation {
            resource_type: pattern.resource_type.code(),
            resource_name: StrBytes::from(&*pattern.name),
            resource_pattern_type: pattern.pattern_type.code(),
            principal: StrBytes::from(entry.principal.as_str()),
            host: StrBytes::from(&*entry.host),
            operation: entry.operation.code(),
            permission_type: entry.permission_type.code(),
        })
    };
    let request = message!(CreateAclsRequest {
        creations: acls.iter().map(creation).collect()
    });
    let response = client.any_broker().await?.send(&request).await?;
    let mut results = response.results.iter();
    results.try_for_each(|it| {
        check(
            || "add ACLs".to_owned(),
            it.error_code,
            it.error_message.as_deref(),
        )
        .needs(AclOperation::Alter, ResourceType::Cluster, "")
    })
}

/// Deletes exactly these ACLs.
pub async fn delete_acls(client: &NetworkClient, acls: &[AclBinding]) -> Result<(), ClientError> {
    let filter = |AclBinding { pattern, entry }: &AclBinding| {
        message!(DeleteAclsFilter {
            resource_type_filter: pattern.resource_type.code(),
            resource_name_filter: Some(StrBytes::from(&*pattern.name)),
            pattern_type_filter: pattern.pattern_type.code(),
            principal_filter: Some(StrBytes::from(entry.principal.as_str())),
            host_filter: Some(StrBytes::from(&*entry.host)),
            operation: entry.operation.code(),
            permission_type: entry.permission_type.code(),
        })
    };
    let request = message!(DeleteAclsRequest {
        filters: acls.iter().map(filter).collect()
    });
    let response = client.any_broker().await?.send(&request).await?;
    let attempt = || "remove ACLs".to_owned();
    for result in &response.filter_results {
        check(attempt, result.error_code, result.error_message.as_deref()).needs(
            AclOperation::Alter,
            ResourceType::Cluster,
            "",
        )?;
        for acl in &result.matching_acls {
            check(attempt, acl.error_code, acl.error_message.as_deref())?;
        }
    }
    Ok(())
}
