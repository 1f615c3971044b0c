//! Reads the cause of an error of the brokers. The operator decides by it and by the status code, so that
//! brokers can reword their messages.

use tonic::{Code, Status};

use super::proto::ErrorReason;

/// The entry of a status's metadata that has its [`ErrorReason`].
pub(crate) const REASON_KEY: &str = "chronik-error-reason";

/// `Unspecified` if the error has no reason, or one of a later release.
pub(crate) fn error_reason(status: &Status) -> ErrorReason {
    let reason = match status.metadata().get(REASON_KEY) {
        Some(name) => name.to_str().ok().and_then(ErrorReason::from_str_name),
        None => reason_of_message(status),
    };
    reason.unwrap_or(ErrorReason::Unspecified)
}

/// Brokers of commit f23af196 have mirrors, but send no reasons. Those of 0.1 and 0.2 have neither.
fn reason_of_message(status: &Status) -> Option<ErrorReason> {
    let is_mirror_topic = status.code() == Code::FailedPrecondition
        && status.message().contains("waits for promotion");
    is_mirror_topic.then_some(ErrorReason::MirrorTopic)
}

#[cfg(test)]
mod tests {
    use tonic::metadata::MetadataValue;

    use super::*;

    const RELEASED_MESSAGE: &str = "apply topic t: mirror old includes this topic, so the request waits for promotion; see: chronik mirror describe old";

    fn refusal(message: &str, reason: &'static str) -> Status {
        let mut status = Status::failed_precondition(message);
        let reason = MetadataValue::from_static(reason);
        status.metadata_mut().insert("chronik-error-reason", reason);
        status
    }

    #[test]
    fn a_reworded_message_is_recognised_by_its_reason() {
        let status = refusal("promote it first", "ERROR_REASON_MIRROR_TOPIC");
        assert_eq!(error_reason(&status), ErrorReason::MirrorTopic);
    }

    #[test]
    fn the_message_of_a_broker_that_sends_no_reasons_is_recognised() {
        let status = Status::failed_precondition(RELEASED_MESSAGE);
        assert_eq!(error_reason(&status), ErrorReason::MirrorTopic);
    }

    #[test]
    fn other_errors_have_no_known_reason() {
        for status in [
            Status::failed_precondition("delete topic t: delete.topic.enable is false"),
            Status::invalid_argument(RELEASED_MESSAGE),
            refusal(RELEASED_MESSAGE, "ERROR_REASON_OF_A_LATER_RELEASE"),
        ] {
            assert_eq!(error_reason(&status), ErrorReason::Unspecified, "{status}");
        }
    }
}
