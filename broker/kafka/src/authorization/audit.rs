//! Writes the decisions of the authorizer to the log target `audit`.
//!
//! Names come from clients. They are logged as strings, which the log quotes and escapes.

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::{Resource, Rule};
use tracing::Level;

use super::shortened;
use crate::RequestContext;
use crate::diagnostics::{Refusal, RefusalKind, bounded};

/// Writes the line about a decision.
macro_rules! log_decision {
    ($level:expr, $context:ident, $operation:ident, $resource:ident, $rule:ident, $($rest:tt)*) => {
        tracing::event!(
            target: "audit",
            $level,
            principal = $context.session.principal.as_str(),
            host = %$context.session.peer.ip().to_canonical(),
            api = $context.api.name(),
            operation = $operation.name(),
            resource_type = $resource.resource_type().name(),
            resource = shortened($resource.name()),
            rule = $rule.to_string(),
            $($rest)*
        )
    };
}

pub(super) fn record_denial(
    context: &RequestContext,
    operation: AclOperation,
    resource: Resource<'_>,
    rule: Rule<'_>,
) {
    let audit = &context.broker.audit;
    audit.count(resource.resource_type(), operation, 1);
    if let Some(diagnostics) = &context.broker.diagnostics {
        diagnostics.refused(refusal(context, operation, resource, rule));
    }
    let now = context.broker.clock.monotonic();
    if let Some(left_out) = audit.admit_line(&context.session.principal, now) {
        let left_out = (left_out > 0).then_some(left_out);
        log_decision!(
            Level::INFO,
            context,
            operation,
            resource,
            rule,
            left_out,
            "denied an operation"
        );
    }
}

fn refusal(
    context: &RequestContext,
    operation: AclOperation,
    resource: Resource<'_>,
    rule: Rule<'_>,
) -> Refusal {
    let (session, api) = (&context.session, context.api.name());
    let (kind, name) = (resource.resource_type(), shortened(resource.name()));
    Refusal {
        kind: RefusalKind::Operation,
        principal: Some(bounded(session.principal.as_str())),
        address: session.peer.ip(),
        listener: session.listener_name().to_owned(),
        client_id: Some(bounded(context.client_id.as_str())),
        attempt: format!("{operation} on {kind} {name} ({api})"),
        cause: bounded(&rule.to_string()),
    }
}

pub(super) fn logs_allowed() -> bool {
    tracing::enabled!(target: "audit", Level::DEBUG)
}

pub(super) fn log_allowed(
    context: &RequestContext,
    operation: AclOperation,
    resource: Resource<'_>,
    rule: Rule<'_>,
) {
    log_decision!(
        Level::DEBUG,
        context,
        operation,
        resource,
        rule,
        "allowed an operation"
    );
}
