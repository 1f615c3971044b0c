//! CreateAcls (KIP-140, KIP-290): creates ACLs.

use chronik_base::security::Principal;
use chronik_base::security::acl::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType,
};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::create_acls_request::AclCreation;
use kafka_wire::create_acls_response::AclCreationResult;
use kafka_wire::{CreateAclsRequest, CreateAclsResponse};

use crate::RequestContext;
use crate::common::acls::{MAX_ALTERED_ACLS, alter, check_enabled, invalid, known};
use crate::common::errors::{ApiError, error_fields};
use crate::common::group_requests::owned;

/// Validates each ACL separately, and creates the valid ones together. One that exists is a success.
/// Responds once this node applies them.
pub async fn handle(context: &RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    if let Err(error) = check_enabled(context).and_then(|()| check_size(&request)) {
        return error_response(&request, &error, context.version);
    }
    let bindings: Vec<_> = request.creations.iter().map(binding).collect();
    let valid = bindings.iter().flatten().cloned().collect();
    let created = alter(context, Vec::new(), valid).await.map(drop);
    let results = bindings
        .into_iter()
        .map(|binding| result(&binding.and(created.clone())));
    message!(CreateAclsResponse {
        results: results.collect()
    })
}

pub(super) fn error_response(
    request: &CreateAclsRequest,
    error: &ApiError,
    _: i16,
) -> CreateAclsResponse {
    message!(CreateAclsResponse {
        results: vec![result(&Err(error.clone())); request.creations.len()]
    })
}

fn check_size(request: &CreateAclsRequest) -> Result<(), ApiError> {
    if request.creations.len() > MAX_ALTERED_ACLS {
        let message = format!("A request can create {MAX_ALTERED_ACLS} ACLs at most.");
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

fn binding(creation: &AclCreation) -> Result<AclBinding, ApiError> {
    let refuse = |error: &dyn std::error::Error| invalid(format!("Invalid ACL: {error}."));
    let pattern = ResourcePattern {
        resource_type: known(
            "resource type",
            creation.resource_type,
            ResourceType::from_code,
        )?,
        pattern_type: known(
            "pattern type",
            creation.resource_pattern_type,
            PatternType::from_code,
        )?,
        name: owned(&creation.resource_name),
    };
    let principal = creation.principal.parse::<Principal>();
    let entry = AccessControlEntry {
        principal: principal.map_err(|error| refuse(&error))?,
        host: owned(&creation.host),
        operation: known("operation", creation.operation, AclOperation::from_code)?,
        permission_type: known(
            "permission type",
            creation.permission_type,
            AclPermissionType::from_code,
        )?,
    };
    let binding = AclBinding { pattern, entry };
    binding.validate().map_err(|error| refuse(&error))?;
    Ok(binding)
}

fn result(outcome: &Result<(), ApiError>) -> AclCreationResult {
    let (error_code, error_message) = error_fields(outcome);
    message!(AclCreationResult {
        error_code,
        error_message
    })
}
