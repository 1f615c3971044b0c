//! Describes and changes ACLs, and converts them to and from the messages of the service.

use std::collections::BTreeSet;
use std::fmt::Display;

use chronik_base::security::Principal;
use chronik_base::security::acl::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType,
    PatternFilter, PatternType, ResourcePattern, ResourceType,
};
use chronik_core::metadata::audit::Requester;
use chronik_core::metadata::{Command, Outcome};
use tonic::Status;

use super::proto::{
    Acl, AclFilter, AlterAclsRequest, AlterAclsResponse, DescribeAclsRequest, DescribeAclsResponse,
};
use super::refusal::invalid;
use super::service::AdminService;

/// The pattern type of a filter that fits all patterns which include a resource.
const MATCH: &str = "MATCH";
/// In a filter, the same as no value.
const ANY: &str = "ANY";

impl AdminService {
    pub(super) async fn matching_acls(
        &self,
        request: DescribeAclsRequest,
    ) -> Result<DescribeAclsResponse, Status> {
        let attempt = "list ACLs";
        let filter = AclBindingFilter::try_from(request.filter.unwrap_or_default())
            .map_err(|why| invalid(attempt, why))?;
        let image = self.latest_image(attempt, None).await?;
        Ok(DescribeAclsResponse {
            acls: image.acls().matching(&filter).map(Acl::from).collect(),
            authorizer_enabled: self.has_authorizer(),
        })
    }

    pub(super) async fn change_acls(
        &self,
        requester: &Requester,
        request: AlterAclsRequest,
    ) -> Result<AlterAclsResponse, Status> {
        let attempt = "change ACLs";
        let delete = request.delete.into_iter().map(AclBindingFilter::try_from);
        let delete: Vec<AclBindingFilter> = delete
            .collect::<Result<_, _>>()
            .map_err(|why| invalid(attempt, why))?;
        let create = request.create.into_iter().map(valid_binding);
        let create: BTreeSet<AclBinding> = create
            .collect::<Result<_, _>>()
            .map_err(|why| invalid(attempt, why))?;

        let image = self.latest_image(attempt, request.operator_epoch).await?;
        let mut missing: BTreeSet<&AclBinding> = create.iter().collect();
        let mut has_surplus = false;
        for acl in image.acls().iter() {
            has_surplus |= !missing.remove(acl) && delete.iter().any(|it| it.matches(acl));
        }
        let mut deleted = BTreeSet::new();
        if has_surplus || !missing.is_empty() {
            let command = Command::AlterAcls {
                delete,
                create: create.iter().cloned().collect(),
            };
            match self
                .propose_audited(attempt, requester, request.operator_epoch, command)
                .await?
            {
                Outcome::DeletedAcls(acls) => deleted.extend(acls.into_iter().flatten()),
                other => unreachable!("a change of ACLs has no outcome like {other:?}"),
            }
        }
        Ok(AlterAclsResponse {
            deleted: deleted.difference(&create).map(Acl::from).collect(),
            created: missing.into_iter().map(Acl::from).collect(),
            authorizer_enabled: self.has_authorizer(),
        })
    }

    fn has_authorizer(&self) -> bool {
        self.options.settings.config().authorizer.is_some()
    }
}

fn valid_binding(acl: Acl) -> Result<AclBinding, String> {
    let binding = AclBinding::try_from(acl)?;
    binding.validate().map_err(|why| why.to_string())?;
    Ok(binding)
}

impl From<&AclBinding> for Acl {
    fn from(AclBinding { pattern, entry }: &AclBinding) -> Self {
        Self {
            resource_type: pattern.resource_type.to_string(),
            pattern_type: pattern.pattern_type.to_string(),
            name: pattern.name.to_string(),
            principal: entry.principal.to_string(),
            host: entry.host.to_string(),
            operation: entry.operation.to_string(),
            permission_type: entry.permission_type.to_string(),
        }
    }
}

impl TryFrom<Acl> for AclBinding {
    type Error = String;

    fn try_from(acl: Acl) -> Result<Self, String> {
        let principal = acl.principal.parse::<Principal>();
        Ok(Self {
            pattern: ResourcePattern {
                resource_type: resource_type(&acl.resource_type)?,
                pattern_type: pattern_type(&acl.pattern_type)?,
                name: acl.name.into(),
            },
            entry: AccessControlEntry {
                principal: principal.map_err(|why| why.to_string())?,
                host: acl.host.into(),
                operation: operation(&acl.operation)?,
                permission_type: permission_type(&acl.permission_type)?,
            },
        })
    }
}

impl From<&AclBindingFilter> for AclFilter {
    fn from(filter: &AclBindingFilter) -> Self {
        Self {
            resource_type: filter.resource_type.map(|it| it.to_string()),
            pattern_type: match filter.pattern {
                PatternFilter::Any => None,
                PatternFilter::Match => Some(MATCH.to_owned()),
                PatternFilter::Exact(pattern_type) => Some(pattern_type.to_string()),
            },
            name: filter.name.clone(),
            principal: filter.principal.clone(),
            host: filter.host.clone(),
            operation: filter.operation.map(|it| it.to_string()),
            permission_type: filter.permission_type.map(|it| it.to_string()),
        }
    }
}

impl TryFrom<AclFilter> for AclBindingFilter {
    type Error = String;

    fn try_from(filter: AclFilter) -> Result<Self, String> {
        Ok(Self {
            resource_type: unless_any(filter.resource_type.as_deref())
                .map(resource_type)
                .transpose()?,
            name: filter.name,
            pattern: match unless_any(filter.pattern_type.as_deref()) {
                None => PatternFilter::Any,
                Some(name) if name.eq_ignore_ascii_case(MATCH) => PatternFilter::Match,
                Some(name) => PatternFilter::Exact(pattern_type(name)?),
            },
            principal: filter.principal,
            host: filter.host,
            operation: unless_any(filter.operation.as_deref())
                .map(operation)
                .transpose()?,
            permission_type: unless_any(filter.permission_type.as_deref())
                .map(permission_type)
                .transpose()?,
        })
    }
}

fn unless_any(name: Option<&str>) -> Option<&str> {
    name.filter(|name| !name.eq_ignore_ascii_case(ANY))
}

fn resource_type(name: &str) -> Result<ResourceType, String> {
    ResourceType::from_name(name)
        .ok_or_else(|| unknown(name, "a resource type", ResourceType::VALUES))
}

fn pattern_type(name: &str) -> Result<PatternType, String> {
    PatternType::from_name(name).ok_or_else(|| unknown(name, "a pattern type", PatternType::VALUES))
}

/// Reads the name of an operation. The error lists the names.
pub fn operation(name: &str) -> Result<AclOperation, String> {
    AclOperation::from_name(name).ok_or_else(|| unknown(name, "an operation", AclOperation::VALUES))
}

fn permission_type(name: &str) -> Result<AclPermissionType, String> {
    AclPermissionType::from_name(name)
        .ok_or_else(|| unknown(name, "a permission type", AclPermissionType::VALUES))
}

fn unknown(name: &str, what: &str, values: &[impl Display]) -> String {
    let values: Vec<String> = values.iter().map(ToString::to_string).collect();
    format!("{name:?} is not {what}; use one of {}", values.join(", "))
}
