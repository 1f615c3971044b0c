//! Writes the decisions of the authorizer to the log target `audit`, and counts the denials.
//!
//! Names come from clients. They are logged as strings, which the log quotes and escapes.

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_base::security::audit::AuditLimiter;
use chronik_base::security::authorizer::{Resource, Rule};
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tracing::Level;

use super::shortened;
use crate::RequestContext;
use crate::api_spec::APIS;
use crate::diagnostics::{Refusal, RefusalKind, bounded};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DenialLabels {
    resource_type: &'static str,
    operation: &'static str,
}

/// The denials of a node.
#[derive(Debug, Default)]
pub struct AuditLog {
    limiter: Mutex<AuditLimiter>,
    denials: Family<DenialLabels, Counter>,
}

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

impl AuditLog {
    pub fn register(&self, registry: &mut Registry) {
        // An alert on the increase of a counter misses the first denial, unless it has seen a 0.
        for &(resource_type, operation) in APIS.iter().flat_map(|api| api.operations) {
            self.count(resource_type, operation, 0);
        }
        registry.sub_registry_with_prefix("kafka").register(
            "authorization_denials",
            "Operations that the authorizer has denied",
            self.denials.clone(),
        );
    }

    fn count(&self, resource_type: ResourceType, operation: AclOperation, denials: u64) {
        let labels = DenialLabels {
            resource_type: resource_type.name(),
            operation: operation.name(),
        };
        self.denials.get_or_create(&labels).inc_by(denials);
    }

    pub(super) fn denied(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
        rule: Rule<'_>,
    ) {
        self.count(resource.resource_type(), operation, 1);
        if let Some(diagnostics) = &context.broker.diagnostics {
            diagnostics.refused(refusal(context, operation, resource, rule));
        }
        let now = context.broker.clock.monotonic();
        let admitted = self.limiter.lock().admit(&context.session.principal, now);
        if let Some(left_out) = admitted {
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
