//! Publishes events about clusters, which `kubectl describe` shows.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Resource;
use kube::runtime::events::{Event, EventType};

use super::context::Context;
use crate::crd::{ChronikCluster, RECONCILING, STALLED};
use crate::lifecycle::Decision;

/// The longest note that the API server accepts.
const MAX_NOTE_BYTES: usize = 1024;

/// Publishes an event when an operation begins or a problem appears, which is when the former
/// status does not have it.
pub(crate) async fn report(context: &Context, cluster: &ChronikCluster, decision: &Decision) {
    let (type_, condition, reason, note) = match (decision.problems.first(), &decision.operation) {
        (Some(problem), _) => (
            EventType::Warning,
            STALLED,
            problem.reason,
            &problem.message,
        ),
        (None, Some(operation)) => (
            EventType::Normal,
            RECONCILING,
            operation.kind,
            &operation.step,
        ),
        (None, None) => return,
    };
    let mut before = cluster.status.iter().flat_map(|status| &status.conditions);
    if !before.any(|it| it.type_ == condition && it.status == "True" && it.reason == reason) {
        publish(context, &cluster.object_ref(&()), type_, reason, note).await;
    }
}

/// Publishes one event. A failure is only logged, because the status has the same information.
pub(crate) async fn publish(
    context: &Context,
    regarding: &ObjectReference,
    type_: EventType,
    reason: &str,
    note: &str,
) {
    let event = Event {
        type_,
        action: reason.to_owned(),
        reason: reason.to_owned(),
        note: Some(shorten(note, MAX_NOTE_BYTES)),
        secondary: None,
    };
    if let Err(why) = context.recorder.publish(&event, regarding).await {
        tracing::debug!(%why, "failed to publish an event");
    }
}

/// Replaces the middle of a long text by an ellipsis. The end often has the advice.
fn shorten(text: &str, max_bytes: usize) -> String {
    const ELLIPSIS: &str = " … ";
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let half = (max_bytes - ELLIPSIS.len()) / 2;
    let start = text.floor_char_boundary(half);
    let end = text.ceil_char_boundary(text.len() - half);
    [&text[..start], ELLIPSIS, &text[end..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_note_keeps_its_advice() {
        let advice = "Correct the spec, and the pod is replaced.";
        let note = format!(
            "Pod events-main-0 can't start: {} {advice}",
            "ärger ".repeat(500)
        );
        let short = shorten(&note, MAX_NOTE_BYTES);
        assert!((1020..=1024).contains(&short.len()), "{}", short.len());
        assert!(short.starts_with("Pod events-main-0") && short.ends_with(advice));
        let fits = "a".repeat(1024);
        assert_eq!(shorten(&fits, MAX_NOTE_BYTES), fits);
    }
}
