//! Steps that the API server or the brokers have refused. They are not retried for a while.

use jiff::{SignedDuration, Timestamp};

use crate::lifecycle::{Problem, Step};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    Done,
    /// The step failed for this reason. The next reconciliation decides again.
    Retry(String),
    /// The step fails until a person solves the problem. The lifecycle recommends such a step with
    /// `step_unless_refused`, so that it holds up no others.
    Refused(Problem),
}

/// After this time a refused step is retried.
const RETRY_INTERVAL: SignedDuration = SignedDuration::from_secs(30);

/// A step that the API server or the brokers have refused.
#[derive(Debug)]
struct RefusedStep {
    step: Step,
    outcome: StepOutcome,
    at: Timestamp,
}

#[derive(Debug, Default)]
pub(crate) struct RefusedSteps(Vec<RefusedStep>);

impl RefusedSteps {
    pub(crate) fn add(&mut self, step: Step, outcome: StepOutcome, at: Timestamp) {
        self.0.push(RefusedStep { step, outcome, at });
    }

    /// Forgets the steps that may be retried.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        self.0
            .retain(|it| now.duration_since(it.at) < RETRY_INTERVAL);
    }

    /// The outcome of the last attempt, if the step was refused.
    pub(crate) fn outcome(&self, step: &Step) -> Option<StepOutcome> {
        let refused = self.0.iter().find(|it| it.step == *step)?;
        Some(refused.outcome.clone())
    }

    /// The refused steps that hold up no others, each with the problem to report.
    pub(crate) fn problems(&self) -> Vec<(Step, Problem)> {
        let problem = |refused: &RefusedStep| match &refused.outcome {
            StepOutcome::Refused(problem) => Some((refused.step.clone(), problem.clone())),
            StepOutcome::Done | StepOutcome::Retry(_) => None,
        };
        self.0.iter().filter_map(problem).collect()
    }
}
