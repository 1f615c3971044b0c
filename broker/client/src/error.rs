//! Errors of the client, in words for the users of the command line.

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;

/// Why a request to a broker failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ClientError {
    #[error(
        "can't connect to {address}: {why}; is the broker running there? (--bootstrap HOST:PORT)"
    )]
    Connect { address: String, why: String },
    /// Like `Connect`, for an address that the cluster's metadata named.
    #[error(
        "can't connect to node {node} at {address}, the address that it advertises: {why}; is its advertised_addr right?"
    )]
    Unreachable {
        node: i32,
        address: String,
        why: String,
    },
    /// An open connection failed.
    #[error("the connection to {address} failed: {why}")]
    Connection { address: String, why: String },
    /// The client or the broker does not accept the other's certificate or TLS versions.
    #[error("TLS with {address} failed: {why}")]
    Tls { address: String, why: String },
    /// The listener has another security protocol than the client.
    #[error("the listener at {address} {why}")]
    WrongProtocol { address: String, why: String },
    #[error("can't log in at {address} with {mechanism}: {why}")]
    Authentication {
        address: String,
        mechanism: &'static str,
        why: String,
    },
    /// The broker does not belong to the cluster that the client is pinned to.
    #[error("{address} belongs to the cluster with the id {found:?}, not to {expected}")]
    WrongCluster {
        address: String,
        expected: String,
        found: String,
    },
    /// The response takes long. The request has not failed yet.
    #[error("{address} has not answered {request} yet")]
    Unanswered {
        request: &'static str,
        address: String,
    },
    #[error("{address} did not answer {request} in time")]
    TimedOut {
        request: &'static str,
        address: String,
    },
    /// The broker and this client have no version of this API in common.
    #[error("{address} does not support {api}")]
    Unsupported { api: &'static str, address: String },
    /// The broker answered with an error code.
    #[error("{attempt}: {message}")]
    Refused {
        attempt: String,
        code: i16,
        /// The broker's message, or this client's explanation of the code.
        message: String,
    },
    #[error("{topic}-{partition} has an unreadable batch at offset {offset}: {why}")]
    Records {
        topic: String,
        partition: i32,
        offset: i64,
        why: String,
    },
    #[error("{topic}-{partition} has no leader now")]
    NoLeader { topic: String, partition: i32 },
    /// A quota delays requests. None has failed.
    #[error("throttled by a quota for {:.0} s at {address} ({quotas})", time.as_secs_f64())]
    Throttled {
        address: String,
        /// The quotas that may be the cause.
        quotas: &'static str,
        time: std::time::Duration,
    },
}

impl ClientError {
    /// An error code of a broker. If the broker sent no message, the code is explained here.
    pub fn refused(attempt: impl Into<String>, code: i16, message: Option<&str>) -> Self {
        let message = match (access_advice(code), message) {
            (Some(advice), _) => advice.to_owned(),
            (None, Some(message)) if !message.is_empty() => message.to_owned(),
            _ => explain(code),
        };
        Self::Refused {
            attempt: attempt.into(),
            code,
            message,
        }
    }

    /// The topic does not exist.
    pub fn no_topic(name: &str) -> Self {
        Self::refused(
            format!("topic {name}"),
            ErrorCode::UnknownTopicOrPartition.code(),
            Some(NO_TOPIC),
        )
    }

    /// The consumer group does not exist.
    pub fn no_group(name: &str) -> Self {
        Self::refused(
            format!("group {name}"),
            ErrorCode::GroupIdNotFound.code(),
            Some(NO_GROUP),
        )
    }

    /// Turns `Connect` into `Unreachable`, because the address came from the cluster's metadata and
    /// not from `--bootstrap`.
    pub(super) fn at_node(self, node: i32) -> Self {
        match self {
            Self::Connect { address, why } => Self::Unreachable { node, address, why },
            other => other,
        }
    }

    /// Names the permission that the request needs, if it was refused for lack of a permission on
    /// this type of resource. Other errors stay as they are. The cluster has no `name`.
    #[must_use]
    pub fn needs(mut self, operation: AclOperation, resource: ResourceType, name: &str) -> Self {
        use AclOperation::{Alter, Delete, Describe, Read, Write};
        let (denied, noun) = match resource {
            ResourceType::Topic => (ErrorCode::TopicAuthorizationFailed, "topic"),
            ResourceType::Group => (ErrorCode::GroupAuthorizationFailed, "group"),
            ResourceType::Cluster => (ErrorCode::ClusterAuthorizationFailed, "cluster"),
            ResourceType::TransactionalId => (
                ErrorCode::TransactionalIdAuthorizationFailed,
                "transactional id",
            ),
            ResourceType::DelegationToken | ResourceType::User => return self,
        };
        let advice = |operation: AclOperation| {
            let on = format!("{noun} {name}");
            format!(
                "not authorized for the {noun}: this needs {operation} on {}; an administrator can see why with: chronik acl list",
                on.trim_end()
            )
        };
        // An earlier request of the same job may have named its own permission. That stays, unless
        // this one includes it.
        let includes_describe = matches!(operation, Read | Write | Delete | Alter);
        if let Self::Refused { code, message, .. } = &mut self
            && *code == denied.code()
            && (access_advice(*code) == Some(message.as_str())
                || includes_describe && *message == advice(Describe))
        {
            *message = advice(operation);
        }
        self
    }

    /// This client refuses a change before it asks a broker for it.
    pub(super) fn invalid(attempt: impl Into<String>, why: &str) -> Self {
        Self::refused(attempt, ErrorCode::InvalidRequest.code(), Some(why))
    }

    /// A client may not change a topic that the brokers have for their own use.
    pub(super) fn internal_topic(attempt: String) -> Self {
        Self::invalid(
            attempt,
            "it is an internal topic, which only the brokers change",
        )
    }

    /// The type and the name of the topic or group that does not exist, if that is the error.
    pub(super) fn missing_name(&self) -> Option<(ResourceType, &str)> {
        let Self::Refused {
            attempt, message, ..
        } = self
        else {
            return None;
        };
        match message.as_str() {
            NO_TOPIC => Some((ResourceType::Topic, attempt.strip_prefix("topic ")?)),
            NO_GROUP => Some((ResourceType::Group, attempt.strip_prefix("group ")?)),
            _ => None,
        }
    }

    /// Whether the broker answered with this error code.
    pub fn is(&self, wanted: ErrorCode) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == wanted.code())
    }

    /// Whether a coordinator did nothing because it is loading, or has moved to another node. The
    /// same request succeeds once the group has a coordinator again.
    pub fn is_coordinator_unavailable(&self) -> bool {
        const CODES: [ErrorCode; 3] = [
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::CoordinatorNotAvailable,
            ErrorCode::NotCoordinator,
        ];
        CODES.iter().any(|code| self.is(*code))
    }

    /// Whether the same request may succeed later, possibly at another broker.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connection { .. }
            | Self::Unanswered { .. }
            | Self::TimedOut { .. }
            | Self::NoLeader { .. }
            | Self::Throttled { .. }
            | Self::Connect { .. }
            | Self::Unreachable { .. } => true,
            Self::Refused { code, .. } => {
                RETRIABLE.iter().any(|retriable| retriable.code() == *code)
            }
            Self::Unsupported { .. }
            | Self::Records { .. }
            | Self::Tls { .. }
            | Self::WrongProtocol { .. }
            | Self::WrongCluster { .. }
            | Self::Authentication { .. } => false,
        }
    }
}

/// [`ClientError::needs`] for results.
pub(super) trait Needs {
    fn needs(self, operation: AclOperation, resource: ResourceType, name: &str) -> Self;
}

impl<T> Needs for Result<T, ClientError> {
    fn needs(self, operation: AclOperation, resource: ResourceType, name: &str) -> Self {
        self.map_err(|why| why.needs(operation, resource, name))
    }
}

/// The codes that Apache Kafka's clients retry, of those that this client's requests can get.
const RETRIABLE: [ErrorCode; 17] = [
    ErrorCode::ConcurrentTransactions,
    ErrorCode::UnstableOffsetCommit,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::RequestTimedOut,
    ErrorCode::ReplicaNotAvailable,
    ErrorCode::NetworkException,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::KafkaStorageError,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::OffsetNotAvailable,
];

/// The names that Kafka accepts for a topic, and Chronik does not.
const RESERVED_TOPICS: [&str; 2] = ["__meta", "__commit"];
const NO_TOPIC: &str = "there is no such topic";
const NO_GROUP: &str = "there is no such group";

/// Explains the errors about ACLs. The messages of brokers do not say what to do about them.
fn access_advice(code: i16) -> Option<&'static str> {
    const ADVICE: [(ErrorCode, &str); 5] = [
        (
            ErrorCode::TopicAuthorizationFailed,
            "not authorized for the topic; an administrator can see why with: chronik acl list",
        ),
        (
            ErrorCode::GroupAuthorizationFailed,
            "not authorized for the group; an administrator can see why with: chronik acl list",
        ),
        (
            ErrorCode::ClusterAuthorizationFailed,
            "not authorized for the cluster; an administrator can see why with: chronik acl list",
        ),
        (
            ErrorCode::TransactionalIdAuthorizationFailed,
            "not authorized for the transactional id; an administrator can see why with: chronik acl list",
        ),
        (
            ErrorCode::SecurityDisabled,
            "the broker has no authorizer; set authorizer.class.name, or prepare ACLs with --admin",
        ),
    ];
    let known = ADVICE.iter().find(|(known, _)| known.code() == code);
    known.map(|(_, advice)| *advice)
}

/// Says what an error code means, and what to do if that is not clear. Codes that users rarely meet
/// keep their number.
fn explain(code: i16) -> String {
    const EXPLANATIONS: [(ErrorCode, &str); 25] = [
        (
            ErrorCode::PolicyViolation,
            "a limit or a rule of the cluster forbids it; the node's log names the setting",
        ),
        (
            ErrorCode::GroupMaxSizeReached,
            "the group is full, or its coordinator has reached chronik.group.memory.bytes",
        ),
        (
            ErrorCode::GroupSubscribedToTopic,
            "members of the group consume the topic; stop them first",
        ),
        (
            ErrorCode::LogDirNotFound,
            "the node has no such data directory",
        ),
        (
            ErrorCode::OffsetOutOfRange,
            "the partition has no such offset",
        ),
        (
            ErrorCode::TransactionalIdNotFound,
            "there is no such transactional id",
        ),
        (
            ErrorCode::UnstableOffsetCommit,
            "an open transaction has offsets of the group",
        ),
        (
            ErrorCode::UnknownTopicOrPartition,
            "there is no such topic or partition",
        ),
        (ErrorCode::TopicAlreadyExists, "the topic exists already"),
        (
            ErrorCode::InvalidTopicException,
            "not a valid topic name: use 1 to 249 letters, digits, '.', '_' and '-'",
        ),
        (
            ErrorCode::InvalidPartitions,
            "not a valid number of partitions",
        ),
        (
            ErrorCode::InvalidReplicationFactor,
            "not a valid replication factor; it must be at least 1 and at most the number of nodes",
        ),
        (
            ErrorCode::MessageTooLarge,
            "larger than the topic's max.message.bytes",
        ),
        (
            ErrorCode::NotEnoughReplicas,
            "the partition has fewer in-sync replicas than min.insync.replicas",
        ),
        (
            ErrorCode::RequestTimedOut,
            "the broker could not finish the request in time",
        ),
        (
            ErrorCode::NonEmptyGroup,
            "the group has members; stop them first",
        ),
        (ErrorCode::GroupIdNotFound, NO_GROUP),
        (ErrorCode::InvalidConfig, "not a valid setting"),
        (
            ErrorCode::InconsistentGroupProtocol,
            "the group's members are not consumers, or assign partitions in another way; choose another group",
        ),
        (
            ErrorCode::KafkaStorageError,
            "the broker's disk is full or failed, the records are being repaired, or it cannot read the object store; its log has the cause",
        ),
        (
            ErrorCode::UnknownMemberId,
            "the group has other members, or has removed this one",
        ),
        (
            ErrorCode::CoordinatorNotAvailable,
            "its coordinator is not available now",
        ),
        (
            ErrorCode::CoordinatorLoadInProgress,
            "its coordinator is still loading",
        ),
        (
            ErrorCode::NotLeaderOrFollower,
            "its leader is moving to another node",
        ),
        (
            ErrorCode::NotCoordinator,
            "its coordinator is moving to another node",
        ),
    ];
    EXPLANATIONS
        .iter()
        .find(|(known, _)| known.code() == code)
        .map_or_else(
            || format!("Kafka error {code}"),
            |(_, explanation)| (*explanation).to_owned(),
        )
}

/// Checks the error code of a response about a topic. Every command reports an unknown topic in the
/// same words.
pub(super) fn check_topic(
    name: &str,
    attempt: impl FnOnce() -> String,
    code: i16,
    message: Option<&str>,
) -> Result<(), ClientError> {
    if code == ErrorCode::UnknownTopicOrPartition.code() {
        return Err(ClientError::no_topic(name));
    }
    // A response to Metadata has no message.
    if code == ErrorCode::InvalidTopicException.code() && RESERVED_TOPICS.contains(&name) {
        let why = "the name is reserved, because a node's data directory has a directory of that name; choose another";
        return check(attempt, code, Some(why));
    }
    check(attempt, code, message)
}

/// Checks the error code of a response about a group, like `check_topic`.
pub(super) fn check_group(
    name: &str,
    attempt: impl FnOnce() -> String,
    code: i16,
    message: Option<&str>,
) -> Result<(), ClientError> {
    if code == ErrorCode::GroupIdNotFound.code() {
        return Err(ClientError::no_group(name));
    }
    check(attempt, code, message)
}

/// Checks the error code of a response. `attempt` says what the request was to do.
pub(super) fn check(
    attempt: impl FnOnce() -> String,
    code: i16,
    message: Option<&str>,
) -> Result<(), ClientError> {
    if code == ErrorCode::None.code() {
        Ok(())
    } else {
        Err(ClientError::refused(attempt(), code, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_topic_is_reported_in_the_same_words_whatever_was_attempted() {
        let code = ErrorCode::UnknownTopicOrPartition.code();
        for message in [
            None,
            Some("This server does not host this topic-partition."),
        ] {
            let error = check_topic("t", || "delete topic t".to_owned(), code, message)
                .expect_err("the code is an error");
            assert_eq!(error.to_string(), "topic t: there is no such topic");
            assert!(error.is(ErrorCode::UnknownTopicOrPartition) && error.is_retriable());
        }
    }

    #[test]
    fn a_denial_names_the_permission_that_the_whole_job_needs() {
        use AclOperation::{Create, Describe, Read, Write};
        let needed = |steps: &[(AclOperation, ResourceType)]| {
            let mut error =
                ClientError::refused("", ErrorCode::TopicAuthorizationFailed.code(), None);
            for (operation, resource) in steps {
                error = error.needs(*operation, *resource, "t");
            }
            error.to_string()
        };
        let (topic, group) = (ResourceType::Topic, ResourceType::Group);
        assert!(needed(&[(Describe, topic), (Write, topic)]).contains("needs WRITE on topic t;"));
        assert!(needed(&[(Create, topic), (Write, topic)]).contains("needs CREATE on topic t;"));
        assert!(!needed(&[(Read, group)]).contains("needs"));
    }

    #[test]
    fn an_advertised_address_is_not_blamed_on_the_bootstrap_flag() {
        let refused = ClientError::Connect {
            address: "inside:9092".to_owned(),
            why: "unknown host".to_owned(),
        };
        assert!(refused.to_string().contains("--bootstrap"));
        let message = refused.at_node(3).to_string();
        assert!(
            message.contains("node 3")
                && message.contains("advertised_addr")
                && !message.contains("--bootstrap"),
            "{message}"
        );
    }
}
