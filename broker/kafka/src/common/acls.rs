//! What CreateAcls, DeleteAcls and DescribeAcls have in common.

use chronik_base::security::acl::{
    AclBinding, AclBindingFilter, AclOperation, AclPermissionType, PatternFilter, ResourceType,
};
use chronik_core::metadata::{Capability, Command, Outcome};
use chronik_protocol::{ErrorCode, StrBytes};

use super::controller_client::ControllerClient;
use super::errors::ApiError;
use crate::RequestContext;

/// The most ACLs that one request can create or delete, as in Kafka.
pub(crate) const MAX_ALTERED_ACLS: usize = 10_000;
/// In a filter, this code of a resource type, operation or permission type fits all of them.
const ANY: i8 = 1;

/// Fails if the node has no authorizer.
pub(crate) fn check_enabled(context: &RequestContext) -> Result<(), ApiError> {
    if context.access().has_authorizer() {
        return Ok(());
    }
    let message = "No authorizer is configured on the broker: set authorizer.class.name.";
    Err(ApiError::new(ErrorCode::SecurityDisabled, message))
}

pub(crate) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Converts a code of a request. `field` names it in the error.
pub(crate) fn known<T>(field: &str, code: i8, convert: fn(i8) -> Option<T>) -> Result<T, ApiError> {
    convert(code).ok_or_else(|| invalid(format!("Invalid {field} {code}.")))
}

/// The fields of a filter in DescribeAcls and DeleteAcls.
pub(crate) struct WireFilter<'a> {
    pub resource_type: i8,
    pub name: Option<&'a StrBytes>,
    pub pattern_type: i8,
    pub principal: Option<&'a StrBytes>,
    pub host: Option<&'a StrBytes>,
    pub operation: i8,
    pub permission_type: i8,
}

impl WireFilter<'_> {
    pub(crate) fn convert(&self) -> Result<AclBindingFilter, ApiError> {
        fn unless_any<T>(
            field: &str,
            code: i8,
            convert: fn(i8) -> Option<T>,
        ) -> Result<Option<T>, ApiError> {
            (code != ANY)
                .then(|| known(field, code, convert))
                .transpose()
        }
        let text = |text: &StrBytes| text.as_str().to_owned();
        Ok(AclBindingFilter {
            resource_type: unless_any(
                "resource type",
                self.resource_type,
                ResourceType::from_code,
            )?,
            name: self.name.map(text),
            pattern: known("pattern type", self.pattern_type, PatternFilter::from_code)?,
            principal: self.principal.map(text),
            host: self.host.map(text),
            operation: unless_any("operation", self.operation, AclOperation::from_code)?,
            permission_type: unless_any(
                "permission type",
                self.permission_type,
                AclPermissionType::from_code,
            )?,
        })
    }
}

/// Deletes and creates ACLs, and writes the changes to the audit log. Returns the deleted ACLs of
/// each filter.
pub(crate) async fn alter(
    context: &RequestContext,
    delete: Vec<AclBindingFilter>,
    create: Vec<AclBinding>,
) -> Result<Vec<Vec<AclBinding>>, ApiError> {
    if delete.is_empty() && create.is_empty() {
        return Ok(Vec::new());
    }
    let controller = ControllerClient::new(&context.broker);
    if !controller.metadata.image().supports(Capability::Security) {
        let message = "ACLs need a newer cluster version: run `chronik cluster upgrade`.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    let command = Command::AlterAcls { delete, create };
    let outcome = controller.propose_audited(&context.session, command);
    let Outcome::DeletedAcls(deleted) = outcome.await? else {
        unreachable!("AlterAcls returns the deleted ACLs, unless it is refused")
    };
    Ok(deleted)
}
