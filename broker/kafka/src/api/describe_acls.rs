//! DescribeAcls (KIP-140, KIP-290): lists the ACLs that fit a filter.

use std::sync::Arc;

use chronik_base::security::acl::{AclBinding, AclBindingFilter, Acls};
use chronik_protocol::message;
use kafka_wire::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_wire::{DescribeAclsRequest, DescribeAclsResponse};

use crate::RequestContext;
use crate::common::acls::{WireFilter, check_enabled};
use crate::common::errors::ApiError;
use crate::common::group_requests::wire;

pub async fn handle(
    context: &RequestContext,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let filter = WireFilter {
        resource_type: request.resource_type_filter,
        name: request.resource_name_filter.as_ref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_ref(),
        host: request.host_filter.as_ref(),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let filter = match check_enabled(context).and_then(|()| filter.convert()) {
        Ok(filter) => filter,
        Err(error) => return error_response(&request, &error, context.version),
    };
    let acls = Arc::clone(context.broker.metadata.image().acls());
    // A list of all ACLs can take long.
    let describe = move || describe(&acls, &filter);
    context.broker.offload.cpu.run(describe).await
}

pub(super) fn error_response(
    _: &DescribeAclsRequest,
    error: &ApiError,
    _: i16,
) -> DescribeAclsResponse {
    message!(DescribeAclsResponse {
        error_code: error.code.code(),
        error_message: error.message_field()
    })
}

fn describe(acls: &Acls, filter: &AclBindingFilter) -> DescribeAclsResponse {
    let bindings: Vec<_> = acls.matching(filter).collect();
    let by_pattern = bindings.chunk_by(|one, other| one.pattern == other.pattern);
    message!(DescribeAclsResponse {
        resources: by_pattern.map(resource).collect()
    })
}

/// Describes ACLs that have the same pattern.
fn resource(bindings: &[&AclBinding]) -> DescribeAclsResource {
    let acls = bindings.iter().map(|AclBinding { entry, .. }| {
        message!(AclDescription {
            principal: wire(entry.principal.as_str()),
            host: wire(&entry.host),
            operation: entry.operation.code(),
            permission_type: entry.permission_type.code(),
        })
    });
    let pattern = &bindings[0].pattern;
    message!(DescribeAclsResource {
        resource_type: pattern.resource_type.code(),
        resource_name: wire(&pattern.name),
        pattern_type: pattern.pattern_type.code(),
        acls: acls.collect(),
    })
}
