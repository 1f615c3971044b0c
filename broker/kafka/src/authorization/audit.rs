//! Writes the decisions of the authorizer to the log target `audit`.
//!
//! Names come from clients. They are logged as strings, which the log quotes and escapes.

use std::net::IpAddr;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::{Authorizer, Resource, Rule};
use chronik_base::security::{Groups, Principal};
use tracing::Level;

use super::shortened;
use crate::diagnostics::{Refusal, RefusalKind, bounded};
use crate::{Broker, RequestContext};

/// The client and the API of a request, as needed for authorization and the audit log.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    pub broker: &'a Broker,
    pub principal: &'a Principal,
    pub address: IpAddr,
    pub listener: &'a str,
    pub client_id: Option<&'a str>,
    pub api: &'a str,
}

impl<'a> From<&'a RequestContext> for Requester<'a> {
    fn from(context: &'a RequestContext) -> Self {
        Self {
            broker: &context.broker,
            principal: &context.session.principal,
            address: context.session.peer.ip(),
            listener: context.session.listener_name(),
            client_id: Some(context.client_id.as_str()),
            api: context.api.name(),
        }
    }
}

impl Requester<'_> {
    /// Decides for a request that is not Kafka's. With `is_attempt`, a denial is counted and logged.
    pub fn may(
        self,
        groups: &Groups,
        operation: AclOperation,
        resource: Resource<'_>,
        is_attempt: bool,
    ) -> bool {
        let Some(config) = &self.broker.settings.config().authorizer else {
            return true;
        };
        let image = self.broker.metadata.image();
        let authorizer = Authorizer {
            config,
            acls: image.acls(),
            principal: self.principal,
            groups,
            address: self.address,
        };
        let rule = authorizer.decide(operation, resource);
        match (rule.allows(), is_attempt) {
            (true, true) => log_allowed(self, operation, resource, rule),
            (false, true) => record_denial(self, groups, operation, resource, rule),
            (_, false) => {}
        }
        rule.allows()
    }
}

/// Writes the line about a decision.
macro_rules! log_decision {
    ($level:expr, $requester:ident, $operation:ident, $resource:ident, $rule:ident, $($rest:tt)*) => {
        tracing::event!(
            target: "audit",
            $level,
            principal = $requester.principal.as_str(),
            host = %$requester.address.to_canonical(),
            api = $requester.api,
            operation = $operation.name(),
            resource_type = $resource.resource_type().name(),
            resource = shortened($resource.name()),
            rule = $rule.to_string(),
            $($rest)*
        )
    };
}

pub(super) fn record_denial(
    requester: Requester<'_>,
    groups: &Groups,
    operation: AclOperation,
    resource: Resource<'_>,
    rule: Rule<'_>,
) {
    let audit = &requester.broker.audit;
    audit.count(resource.resource_type(), operation, 1);
    if let Some(diagnostics) = &requester.broker.diagnostics {
        diagnostics.refused(refusal(requester, operation, resource, rule));
    }
    let now = requester.broker.clock.monotonic();
    if let Some(left_out) = audit.admit_line(requester.principal, now) {
        let left_out = (left_out > 0).then_some(left_out);
        let names: Vec<_> = groups.as_slice().iter().map(Principal::as_str).collect();
        let groups = (!names.is_empty()).then(|| bounded(&names.join(", ")));
        log_decision!(
            Level::INFO,
            requester,
            operation,
            resource,
            rule,
            groups,
            left_out,
            "denied an operation"
        );
    }
}

fn refusal(
    requester: Requester<'_>,
    operation: AclOperation,
    resource: Resource<'_>,
    rule: Rule<'_>,
) -> Refusal {
    let api = requester.api;
    let (kind, name) = (resource.resource_type(), shortened(resource.name()));
    Refusal {
        kind: RefusalKind::Operation,
        principal: Some(bounded(requester.principal.as_str())),
        address: requester.address,
        listener: requester.listener.to_owned(),
        client_id: requester.client_id.map(bounded),
        attempt: format!("{operation} on {kind} {name} ({api})"),
        cause: bounded(&rule.to_string()),
    }
}

pub(super) fn logs_allowed() -> bool {
    tracing::enabled!(target: "audit", Level::DEBUG)
}

pub(super) fn log_allowed(
    requester: Requester<'_>,
    operation: AclOperation,
    resource: Resource<'_>,
    rule: Rule<'_>,
) {
    log_decision!(
        Level::DEBUG,
        requester,
        operation,
        resource,
        rule,
        "allowed an operation"
    );
}
