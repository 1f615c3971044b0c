//! DeleteAcls (KIP-140, KIP-290): deletes the ACLs that fit filters.

use std::sync::Arc;

use chronik_base::security::acl::{AclBinding, AclBindingFilter, Acls};
use chronik_protocol::message;
use kafka_wire::delete_acls_request::DeleteAclsFilter;
use kafka_wire::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_wire::{DeleteAclsRequest, DeleteAclsResponse};

use crate::RequestContext;
use crate::common::acls::{MAX_ALTERED_ACLS, WireFilter, alter, check_enabled, invalid};
use crate::common::errors::ApiError;
use crate::common::group_requests::wire;

/// The most comparisons of a filter with an ACL that a request can cause. Each node makes them
/// while it applies the command, and applies no other command meanwhile.
const MAX_COMPARISONS: usize = 5_000_000;

/// Deletes the ACLs of all valid filters together. Responds once this node applies that.
pub async fn handle(context: &RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let deleted = delete(context, &request).await;
    deleted.unwrap_or_else(|error| error_response(&request, &error, context.version))
}

pub(super) fn error_response(
    request: &DeleteAclsRequest,
    error: &ApiError,
    _: i16,
) -> DeleteAclsResponse {
    message!(DeleteAclsResponse {
        filter_results: vec![error_result(error); request.filters.len()]
    })
}

async fn delete(
    context: &RequestContext,
    request: &DeleteAclsRequest,
) -> Result<DeleteAclsResponse, ApiError> {
    check_enabled(context)?;
    if request.filters.len() > MAX_ALTERED_ACLS {
        return Err(invalid(format!(
            "A request can have {MAX_ALTERED_ACLS} filters at most."
        )));
    }
    let filters: Vec<_> = request.filters.iter().map(filter).collect();
    let valid: Vec<_> = filters.iter().flatten().cloned().collect();
    let acls = Arc::clone(context.broker.metadata.image().acls());
    let checked = move || check_size(&acls, &valid).map(|()| valid);
    let valid = context.broker.offload.cpu.run(checked).await?;
    let mut deleted = alter(context, valid, Vec::new()).await?.into_iter();
    let results = filters.iter().map(|filter| match filter {
        Ok(_) => {
            let acls = deleted.next().expect("each valid filter has a result");
            message!(DeleteAclsFilterResult {
                error_message: None,
                matching_acls: acls.iter().map(matching_acl).collect()
            })
        }
        Err(error) => error_result(error),
    });
    Ok(message!(DeleteAclsResponse {
        filter_results: results.collect()
    }))
}

fn filter(filter: &DeleteAclsFilter) -> Result<AclBindingFilter, ApiError> {
    let filter = WireFilter {
        resource_type: filter.resource_type_filter,
        name: filter.resource_name_filter.as_ref(),
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_ref(),
        host: filter.host_filter.as_ref(),
        operation: filter.operation,
        permission_type: filter.permission_type,
    };
    filter.convert()
}

/// Bounds the work and the response. The command still has the filters, and not the ACLs that are
/// found here, because this node may not know the newest ACLs yet.
fn check_size(acls: &Acls, filters: &[AclBindingFilter]) -> Result<(), ApiError> {
    let comparisons = filters
        .iter()
        .flat_map(|filter| acls.candidates(filter).map(|it| filter.matches(it)));
    let mut matches = 0;
    for (index, is_match) in comparisons.enumerate() {
        matches += usize::from(is_match);
        if matches > MAX_ALTERED_ACLS {
            return Err(invalid(format!(
                "A request can delete {MAX_ALTERED_ACLS} ACLs at most."
            )));
        }
        if index == MAX_COMPARISONS {
            return Err(invalid(
                "The filters are too broad: send fewer, or give each a resource name.",
            ));
        }
    }
    Ok(())
}

fn matching_acl(AclBinding { pattern, entry }: &AclBinding) -> DeleteAclsMatchingAcl {
    message!(DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: pattern.resource_type.code(),
        resource_name: wire(&pattern.name),
        pattern_type: pattern.pattern_type.code(),
        principal: wire(entry.principal.as_str()),
        host: wire(&entry.host),
        operation: entry.operation.code(),
        permission_type: entry.permission_type.code(),
    })
}

fn error_result(error: &ApiError) -> DeleteAclsFilterResult {
    message!(DeleteAclsFilterResult {
        error_code: error.code.code(),
        error_message: error.message_field()
    })
}
