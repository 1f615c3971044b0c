//! Reports in the status why reconciliations fail.

use jiff::Timestamp;

use super::conditions::failed_conditions;
use super::publish::write_status;
use super::transitions;
use crate::crd::{ChronikCluster, ChronikClusterStatus};
use crate::lifecycle::Problem;
use crate::reconcile::apply::objects::refusal;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;

/// This many failures take half a minute. Fewer are not reported, because an overloaded API server or a
/// concurrent change often causes one.
const MAX_UNREPORTED: u32 = 5;

/// Writes the error to the conditions if it is not transient, or if `failures` reconciliations in a
/// row have failed before. The rest of the status stays.
pub(crate) async fn report(
    context: &Context,
    cluster: &ChronikCluster,
    error: &ReconcileError,
    failures: u32,
) {
    let lasting = || Problem {
        reason: "ReconciliationFailed",
        message: format!("The operator can't continue, and tries again: {error}."),
    };
    let is_lasting = failures >= MAX_UNREPORTED;
    let Some(problem) = refusal(error).or_else(|| is_lasting.then(lasting)) else {
        return;
    };
    let before = cluster.status.clone().unwrap_or_default();
    let status = ChronikClusterStatus {
        observed_generation: cluster.metadata.generation,
        conditions: failed_conditions(&before, problem.reason, &problem.message, Timestamp::now()),
        ..before
    };
    if cluster.status.as_ref() == Some(&status) {
        return;
    }
    if let Err(why) = write_status(context, cluster, &status).await {
        tracing::debug!(%why, "failed to report a failure");
    }
    transitions::report(context, cluster, &status, false).await;
}
