//! Explains errors to the people who read them in `chronik cluster` or in the operator's status.
//! Each message says what was attempted, why it failed, and what to do.
//!
//! Advice with a command has the form "see: chronik cluster nodes". The command line appends
//! the address of the cluster.

use std::fmt::Display;

use chronik_config::topic_rules::PolicyViolation;
use chronik_core::metadata::{ClusterVersion, Image, MembershipError, ProposeError, Refused};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::describe::widest_topic;
use super::proto::{self, ErrorReason};

/// The entry of a status's metadata that has its [`ErrorReason`].
const REASON_KEY: &str = "chronik-error-reason";

/// Explains why a command was not committed. `attempt` says what the request was to do, as in
/// "drain node 3".
pub(super) fn proposal_error(attempt: &str, why: &ProposeError) -> Status {
    let (code, advice) = match why {
        ProposeError::TimedOut => (
            Code::DeadlineExceeded,
            "a majority of the voters must be up (see: chronik cluster voters); the request may still take effect, so check before you repeat it",
        ),
        ProposeError::LeaderChanged => (Code::Unavailable, "repeat the request"),
        ProposeError::TooLarge { .. } => (Code::InvalidArgument, "split it into several requests"),
        ProposeError::Stopping => (Code::Unavailable, "send the request to another node"),
    };
    Status::new(code, format!("{attempt}: {why}; {advice}"))
}

/// Explains why a request is invalid.
pub(super) fn invalid(attempt: &str, why: impl Display) -> Status {
    Status::invalid_argument(format!("{attempt}: {why}"))
}

/// Explains which of the cluster's rules for topics a request would break.
pub(super) fn policy_violation(attempt: &str, why: &PolicyViolation) -> Status {
    Status::failed_precondition(format!("{attempt}: POLICY_VIOLATION: {why}"))
}

/// Explains why a command was refused.
pub(crate) fn refusal(attempt: &str, why: Refused) -> Status {
    let (code, advice) = match why {
        Refused::UnknownTopic | Refused::UnknownPartition => {
            (Code::NotFound, "see: chronik topic list")
        }
        Refused::UnknownNode => (Code::NotFound, "see: chronik cluster nodes"),
        Refused::UnknownMember => (Code::NotFound, "see: chronik cluster voters"),
        Refused::NotDraining => (Code::NotFound, "see: chronik cluster status"),
        Refused::NoReassignment => (Code::NotFound, "see: chronik cluster reassign"),
        Refused::InvalidAssignment => (
            Code::InvalidArgument,
            "name registered nodes, each only once, and at least one that is alive",
        ),
        Refused::TooManyReplicas { .. } | Refused::TooManyPartitions { .. } => (
            Code::ResourceExhausted,
            "delete unused topics, add nodes, or give the node more memory",
        ),
        Refused::TooManyEntries { .. } => (
            Code::ResourceExhausted,
            "delete unused ones, or give the node more memory",
        ),
        Refused::StaleOperatorLease => (
            Code::PermissionDenied,
            "acquire a new lease before any other request",
        ),
        Refused::StaleBrokerEpoch
        | Refused::PartitionEpochChanged
        | Refused::PartitionCountChanged => (
            Code::Aborted,
            "check the current state and repeat the request",
        ),
        Refused::AnotherStop => (
            Code::FailedPrecondition,
            "wait until that node is back or its stop grant has ended",
        ),
        Refused::UnsafeStop => (
            Code::FailedPrecondition,
            "wait until all replicas are in sync; see: chronik cluster status",
        ),
        Refused::NodeAlive => (Code::FailedPrecondition, "stop it first"),
        Refused::NodeNotEmpty => (
            Code::FailedPrecondition,
            "drain it first; see: chronik cluster drain",
        ),
        Refused::TooFewNodes => (
            Code::FailedPrecondition,
            "add a node, or lower the replication factor of the largest topics",
        ),
        Refused::VotersDown => (
            Code::FailedPrecondition,
            "start the voters that are down, or demote them first",
        ),
        Refused::LastVoter => (
            Code::FailedPrecondition,
            "promote another node first; see: chronik cluster voters promote",
        ),
        Refused::MemberLeaving => (Code::FailedPrecondition, "wait until it is removed"),
        Refused::RefillsLostReplicas => (
            Code::FailedPrecondition,
            "replace or drain the lost nodes, or reassign the partition to other replicas",
        ),
        Refused::NotEnoughInSync => (
            Code::FailedPrecondition,
            "wait until the replicas are in sync",
        ),
        Refused::ClusterVersionTooOld => (
            Code::FailedPrecondition,
            "raise the cluster's version first; see: chronik cluster upgrade",
        ),
        Refused::UnsupportedClusterVersion => (
            Code::FailedPrecondition,
            "upgrade every node first; the version can't be lowered",
        ),
        Refused::MirrorTopic => {
            return mirror_topic_refusal(format!(
                "{attempt}: {why}; the request waits for promotion; see: chronik mirror list"
            ));
        }
        Refused::UnknownMirror => (Code::NotFound, "see: chronik mirror list"),
        Refused::MirrorExists => (Code::AlreadyExists, "alter it, or choose another name"),
        Refused::InvalidMirror(why) => return invalid(attempt, why),
        Refused::MirrorSourceChanged => (
            Code::FailedPrecondition,
            "fail them over or delete them, or choose another name",
        ),
        Refused::MirrorNotRunning => (
            Code::FailedPrecondition,
            "resume it, or create it again; see: chronik mirror list",
        ),
        Refused::MirrorTopicPaused => (Code::FailedPrecondition, "resume it first"),
        Refused::TooManyMirrors => (Code::FailedPrecondition, "delete one that has ended"),
        Refused::PromotionRunning => (Code::Aborted, "repeat the request when it has ended"),
        Refused::ResetPending | Refused::LeaderRecovering => {
            (Code::Unavailable, "repeat the request")
        }
        other => return Status::failed_precondition(format!("{attempt}: {other}")),
    };
    Status::new(code, format!("{attempt}: {why}; {advice}"))
}

/// Refuses a request about a topic that a mirror manages. The message must contain "waits for promotion",
/// because the operator of commit f23af196 looks for these words instead of the reason.
pub(super) fn mirror_topic_refusal(message: String) -> Status {
    let mut status = Status::failed_precondition(message);
    let reason = MetadataValue::from_static(ErrorReason::MirrorTopic.as_str_name());
    status.metadata_mut().insert(REASON_KEY, reason);
    status
}

/// Explains why a drain was refused. If the cluster has too few nodes for a topic, the message
/// names the topic.
pub(super) fn drain_refusal(attempt: &str, why: Refused, image: &Image) -> Status {
    let status = refusal(attempt, why);
    match widest_topic(image).filter(|_| why == Refused::TooFewNodes) {
        Some(proto::ReplicatedTopic {
            topic,
            replication_factor,
        }) => Status::new(
            status.code(),
            format!(
                "{}: {topic} has {replication_factor} replicas",
                status.message()
            ),
        ),
        None => status,
    }
}

/// Refuses to raise the cluster version while nodes may not understand it, and names them.
pub(super) fn check_cluster_version(
    attempt: &str,
    image: &Image,
    version: ClusterVersion,
) -> Result<(), Status> {
    let old = image.nodes_older_than(version).map(|node| {
        let state = if node.fenced { " is down and" } else { "" };
        format!(
            "node {}{state} supports up to {}",
            node.id, node.newest_version
        )
    });
    let unknown = image
        .unregistered_members()
        .map(|member| format!("node {} has not finished joining", member.node));
    let obstacles: Vec<String> = old.chain(unknown).collect();
    if obstacles.is_empty() || version <= image.cluster_version() {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "{attempt}: {}; run the new release on each, or remove it; see: chronik cluster nodes",
        obstacles.join(", ")
    )))
}

/// Explains why the Raft group did not change, or could not be asked.
pub(super) fn membership_error(attempt: &str, why: &MembershipError) -> Status {
    let (code, advice) = match why {
        MembershipError::NotAVoter(_) => (
            Code::FailedPrecondition,
            "promote it first; see: chronik cluster voters promote",
        ),
        MembershipError::Unfinished(_) => (Code::DeadlineExceeded, "see: chronik cluster voters"),
        MembershipError::NoLeader => (
            Code::Unavailable,
            "a majority of the voters must be up; see: chronik cluster voters",
        ),
        MembershipError::Stopping => (Code::Unavailable, "send the request to another node"),
    };
    Status::new(code, format!("{attempt}: {why}; {advice}"))
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::testing::Cluster;

    use super::*;

    #[test]
    fn a_refusal_says_what_was_attempted_why_and_what_to_do() {
        let status = refusal("drain node 3", Refused::TooFewNodes);
        let message = "drain node 3: too few nodes would be left for a topic's replicas; add a node, or lower the \
                       replication factor of the largest topics";
        assert_eq!(
            (status.code(), status.message()),
            (Code::FailedPrecondition, message)
        );
    }

    #[test]
    fn a_refused_drain_names_the_topic_with_most_replicas() {
        let mut cluster = Cluster::of(3);
        cluster.create("wide", 1, &[&[0, 1, 2]], 2);
        let message = |why| {
            drain_refusal("drain node 2", why, &cluster.image())
                .message()
                .to_owned()
        };
        assert!(
            message(Refused::TooFewNodes).ends_with("of the largest topics: wide has 3 replicas")
        );
        assert!(!message(Refused::UnknownNode).contains("wide"));
    }

    /// Operators depend on the name of the entry and on its value, or, in commit f23af196, on the words.
    #[test]
    fn a_refusal_about_a_mirror_topic_has_its_reason_and_the_words_that_older_operators_match() {
        let status = refusal("apply topic t", Refused::MirrorTopic);
        assert_eq!(status.code(), Code::FailedPrecondition);
        let reason = status.metadata().get("chronik-error-reason");
        assert_eq!(reason.unwrap(), "ERROR_REASON_MIRROR_TOPIC");
        assert!(status.message().contains("waits for promotion"));
    }

    /// An operator that has lost its lease must not take this for a transient error.
    #[test]
    fn a_stale_lease_has_a_code_of_its_own() {
        for (why, code) in [
            (Refused::StaleOperatorLease, Code::PermissionDenied),
            (Refused::UnknownNode, Code::NotFound),
            (Refused::UnsafeStop, Code::FailedPrecondition),
            (Refused::PartitionEpochChanged, Code::Aborted),
            (Refused::InvalidAssignment, Code::InvalidArgument),
        ] {
            assert_eq!(refusal("it", why).code(), code, "{why}");
        }
        assert_eq!(
            proposal_error("it", &ProposeError::TimedOut).code(),
            Code::DeadlineExceeded
        );
        assert_eq!(
            membership_error("it", &MembershipError::NoLeader).code(),
            Code::Unavailable
        );
    }
}
