//! Dynamic settings: changed in all running brokers at once, without a restart.

use super::decision::{Decision, Step};
use super::kinds::CONFIGURE;
use super::recommendation::{Activity, Recommendation};
use super::state::{ClusterState, ConfigChanges};
use super::wait::kind_unless_forming;

pub(super) fn update(state: &ClusterState) -> Recommendation {
    let Some(ConfigChanges { values, reset, .. }) = &state.config_changes else {
        return Recommendation::Nothing;
    };
    if state.metadata.is_none() || (values.is_empty() && reset.is_empty()) {
        return Recommendation::Nothing;
    }
    let names: Vec<&str> = values.keys().chain(reset).map(String::as_str).collect();
    let step = Step::SetConfigs {
        values: values.clone(),
        reset: reset.clone(),
    };
    let message = format!("Changing {}", names.join(", "));
    // The first settings are made before all nodes are ready. Those nodes have not gone down.
    let kind = kind_unless_forming(state, CONFIGURE);
    Recommendation::step_unless_refused(state, kind, message, step)
}

/// Changes settings while a roll waits. That may be the only way to end the wait: if a disk is full, its replicas
/// lag until the retention is lowered.
///
/// The new version of the brokers may accept a setting that the former one refuses. A refusal therefore does not count
/// as a problem before the roll has ended, and only the operation mentions it.
pub(super) fn update_during_wait(state: &ClusterState, decision: &mut Decision) {
    let (None, Some(waiting)) = (&decision.step, &mut decision.operation) else {
        return;
    };
    let Some(Activity {
        operation,
        step,
        problems,
        ..
    }) = update(state).into_activity()
    else {
        return;
    };
    let is_reported = |problem| decision.problems.contains(problem);
    if !problems.iter().any(is_reported) {
        waiting.step = format!("{}. {}", waiting.step, operation.step);
        decision.step = step;
    }
}
