//! Takes the step of a decision if that is allowed, and adds to the decision why it was not taken.

use jiff::Timestamp;

use super::execute::execute;
use crate::lifecycle::{self, ClusterState, Decision, Problem, Step};
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ReconcileError, is_refusal};
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::memory::refused_steps::StepOutcome;
use crate::reconcile::common::reasons::{
    CERTIFICATE_UNUSABLE, FOREIGN_OBJECT, OBJECT_REFUSED, ROUTES_UNAVAILABLE,
};
use crate::reconcile::observe::dereference::ObservedObjects;

/// Takes the step of a decision, unless one of the `problems` with the cluster's objects forbids it.
///
/// If the step is refused, the decision is replaced by the one that follows from that. The next
/// reconciliation takes its step.
pub(crate) async fn take_if_allowed(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    state: &mut ClusterState,
    problems: &[Problem],
    decision: &mut Decision,
    now: Timestamp,
) {
    let Some(step) = allowed_step(decision, problems) else {
        return;
    };
    let outcome = match memory.refused_steps.outcome(&step) {
        Some(outcome) => outcome,
        None => try_step(context, observed, memory, &step, now).await,
    };
    match (outcome, &mut decision.operation) {
        (StepOutcome::Done, _) | (StepOutcome::Retry(_), None) => {}
        (StepOutcome::Retry(why), Some(operation)) => {
            operation.step = format!("{}: {why}", operation.step);
        }
        (StepOutcome::Refused(problem), _) => {
            state.refused_steps.push((step, problem));
            *decision = lifecycle::decide(state);
        }
    }
}

async fn try_step(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    step: &Step,
    now: Timestamp,
) -> StepOutcome {
    let taken = execute(context, observed, memory, step).await;
    let is_refused = match &taken {
        Ok(outcome) => matches!(outcome, StepOutcome::Refused(_)),
        Err(ReconcileError::Kubernetes { source, .. }) => is_refusal(source),
        Err(_) => false,
    };
    let outcome = taken.unwrap_or_else(|why| {
        tracing::warn!(cluster = observed.name, namespace = observed.namespace, %why, "a step failed, will retry");
        StepOutcome::Retry(why.to_string())
    });
    if is_refused {
        memory.refused_steps.add(step.clone(), outcome.clone(), now);
    }
    outcome
}

/// The step of a decision, unless a problem forbids it. The operation then names that problem instead
/// of the step.
fn allowed_step(decision: &mut Decision, problems: &[Problem]) -> Option<Step> {
    let step = decision.step.as_ref()?;
    let Some(problem) = problems.iter().find(|it| !is_allowed(step, it)) else {
        return Some(step.clone());
    };
    if let Some(operation) = &mut decision.operation {
        operation.step = format!("Waiting until the problem {} is solved", problem.reason);
    }
    None
}

/// Whether a step may be taken in spite of a problem.
fn is_allowed(step: &Step, problem: &Problem) -> bool {
    match problem.reason {
        // An object that the cluster needs is missing. Growing a volume disturbs no broker, and a missing pod
        // would be created anyway if the StatefulSet controller got to it.
        FOREIGN_OBJECT | OBJECT_REFUSED => {
            matches!(step, Step::GrowClaims { .. } | Step::CreatePod { .. })
        }
        // New nodes may lack their names in the certificate, or their routes, so clients could not reach
        // leaders there.
        CERTIFICATE_UNUSABLE | ROUTES_UNAVAILABLE => !matches!(
            step,
            Step::Fill(_) | Step::RepairSpread(_) | Step::StartRebalance(_)
        ),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::Operation;

    #[test]
    fn no_partitions_move_to_new_nodes_while_a_certificate_is_unusable() {
        let decide = |step: Step, reason: &'static str| {
            let mut decision = Decision {
                step: Some(step),
                operation: Some(Operation {
                    kind: "ScaleUp",
                    step: "Planning".to_owned(),
                    progress: None,
                    to_copy: None,
                }),
                ..Decision::default()
            };
            let problem = Problem {
                reason,
                message: String::new(),
            };
            let is_taken = allowed_step(&mut decision, &[problem]).is_some();
            (is_taken, decision.operation.expect("it stays").step)
        };
        let waiting = "Waiting until the problem CertificateUnusable is solved";
        assert_eq!(
            decide(Step::Fill(vec![3]), CERTIFICATE_UNUSABLE),
            (false, waiting.to_owned())
        );
        let taken = (true, "Planning".to_owned());
        assert_eq!(decide(Step::Promote(3), CERTIFICATE_UNUSABLE), taken);
        assert_eq!(decide(Step::Fill(vec![3]), "ClientsCaAmbiguous"), taken);
        assert!(!decide(Step::Promote(3), FOREIGN_OBJECT).0);
        let start = Step::StartRebalance(crate::crd::Balancing::default());
        assert!(!decide(start, CERTIFICATE_UNUSABLE).0);
    }

    #[test]
    fn only_moves_to_new_nodes_wait_while_routes_are_unavailable() {
        let problem = Problem {
            reason: ROUTES_UNAVAILABLE,
            message: String::new(),
        };
        let steps = [
            Step::Fill(vec![3]),
            Step::StartRebalance(Default::default()),
            Step::PrepareStop(2),
        ];
        assert_eq!(
            steps.map(|it| is_allowed(&it, &problem)),
            [false, false, true]
        );
    }

    /// For example, the API server refuses a Service because its node port is taken.
    #[test]
    fn an_operation_does_not_claim_a_step_that_a_problem_forbids() {
        let mut decision = Decision {
            step: Some(Step::PrepareStop(2)),
            operation: Some(Operation {
                step: "Preparing node 2 to stop".to_owned(),
                ..Operation::default()
            }),
            ..Decision::default()
        };
        let problem = Problem {
            reason: OBJECT_REFUSED,
            message: String::new(),
        };
        assert_eq!(allowed_step(&mut decision, &[problem]), None);
        assert_eq!(
            decision.operation.expect("it stays").step,
            "Waiting until the problem ObjectRefused is solved"
        );
    }
}
