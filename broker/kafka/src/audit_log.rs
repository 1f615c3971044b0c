//! Counts the operations that the authorizer denies, and limits the lines about them in the log.

use std::time::Duration;

use chronik_base::security::Principal;
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_base::security::audit::AuditLimiter;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use crate::api_spec::APIS;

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

    pub(crate) fn count(&self, resource_type: ResourceType, operation: AclOperation, denials: u64) {
        let labels = DenialLabels {
            resource_type: resource_type.name(),
            operation: operation.name(),
        };
        self.denials.get_or_create(&labels).inc_by(denials);
    }

    /// `None` if a denial of this principal gets no line now. Otherwise, how many were left out.
    pub(crate) fn admit_line(&self, principal: &Principal, now: Duration) -> Option<u64> {
        self.limiter.lock().admit(principal, now)
    }
}
