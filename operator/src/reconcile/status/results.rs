//! What a reconciliation found out and decided.

use super::listeners::ListenerReport;
use crate::admin::AdminResponses;
use crate::lifecycle::{ClusterState, Decision, Problem};
use crate::reconcile::validate::identity::ClusterIdentity;

#[derive(Debug, Default)]
pub(crate) struct ReconcileResults {
    /// `None` if it can't be determined.
    pub(crate) identity: Option<ClusterIdentity>,
    /// `None` without an identity.
    pub(crate) state: Option<ClusterState>,
    pub(crate) responses: AdminResponses,
    pub(crate) decision: Decision,
    /// `None` without an identity.
    pub(crate) listeners: Option<ListenerReport>,
    /// A transient problem in its grace period. It is not in the decision.
    pub(crate) recent_problem: Option<Problem>,
}
