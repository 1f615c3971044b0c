//! Publishes events about resources, which `kubectl describe` shows.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{Event, EventType};

use super::context::Context;
use crate::build::hash;

/// The longest note that the API server accepts.
const MAX_NOTE_BYTES: usize = 1024;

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
        // Events with the same action and reason form a series, which keeps the first note.
        action: format!("{reason}-{}", hash(&note.into())),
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
