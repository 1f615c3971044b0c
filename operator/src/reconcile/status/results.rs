//! What a reconciliation found out and decided.

use super::listeners::ListenerReport;
use crate::admin::AdminResponses;
use crate::lifecycle::{ClusterState, Decision, Problem};
use crate::reconcile::common::memory::balance_check::BalanceCheck;
use crate::reconcile::common::memory::spread_repair::SpreadRepair;
use crate::reconcile::validate::identity::ClusterIdentity;

#[derive(Debug, Default)]
pub(crate) struct ReconcileResults {
    /// `None` if it can't be determined.
    pub(crate) identity: Option<ClusterIdentity>,
    /// `None` without an identity.
    pub(crate) state: Option<ClusterState>,
    pub(crate) responses: AdminResponses,
    pub(crate) decision: Decision,
    /// False if a problem kept the operator from looking for work. The decision then has only problems.
    pub(crate) has_decided: bool,
    /// Why the operation of the decision is needed now.
    pub(crate) cause: Option<String>,
    /// What the brokers last said about their load.
    pub(crate) balance_check: Option<BalanceCheck>,
    /// What they last said about partitions that share a zone.
    pub(crate) spread_repair: Option<SpreadRepair>,
    /// `None` without an identity.
    pub(crate) listeners: Option<ListenerReport>,
    /// A transient problem in its grace period. It is not in the decision.
    pub(crate) recent_problem: Option<Problem>,
}
