//! Changes cluster metadata on behalf of clients, for the admin APIs.

use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_config::Settings;
use chronik_core::metadata::audit::{Requester, propose_audited};
use chronik_core::metadata::propose;
use chronik_core::metadata::{Command, Image, MetadataPlane, Outcome};
use chronik_protocol::ErrorCode;
use tokio::time::{Instant, timeout_at};

use super::errors::ApiError;
use crate::session::Session;
use crate::throttling::RequestThrottle;
use crate::{Broker, RequestContext};

static NO_ROOM: RateLimitedLog = RateLimitedLog::new("refused partitions");

/// The timeout for changes whose request has no timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads cluster metadata and settings, and proposes changes to the controller.
#[derive(Clone, Copy)]
pub(crate) struct ControllerClient<'a> {
    pub metadata: &'a dyn MetadataPlane,
    pub settings: &'a Settings,
    /// The quotas that created and deleted partitions count against.
    pub throttle: Option<&'a RequestThrottle>,
    /// The request, for log lines that name the client.
    pub request: Option<&'a RequestContext>,
}

impl<'a> ControllerClient<'a> {
    pub(crate) fn new(broker: &'a Broker) -> Self {
        Self {
            metadata: &*broker.metadata,
            settings: &broker.settings,
            throttle: None,
            request: None,
        }
    }

    /// A client for a request that changes topics, which `controller_mutation_rate` limits.
    pub(crate) fn with_quota(context: &'a RequestContext) -> Self {
        Self {
            throttle: Some(&context.throttle),
            request: Some(context),
            ..Self::new(&context.broker)
        }
    }

    /// Fails if the nodes can't hold new partitions with these replicas. The command is checked again
    /// when it is applied.
    pub(crate) fn check_room(
        &self,
        image: &Image,
        assignment: &[Vec<NodeId>],
    ) -> Result<(), ApiError> {
        image.check_room(assignment).map_err(|refused| {
            if let Some(line) = NO_ROOM.line() {
                let client = self.request.map(RequestContext::client);
                let client = client.as_ref();
                tracing::warn!(
                    principal = client.map(|it| it.principal.to_string()),
                    address = client.map(|it| tracing::field::display(it.address)),
                    client_id = client.map(|it| &*it.id),
                    left_out = line.left_out(),
                    "refused new partitions, because {refused}"
                );
            }
            refused.into()
        })
    }

    /// Proposes a command and waits until it has been applied.
    pub(crate) async fn propose(
        &self,
        command: Command,
        deadline: RequestDeadline,
    ) -> Result<(), ApiError> {
        self.propose_for_outcome(command, deadline).await.map(drop)
    }

    /// Like [`Self::propose`], for a command that has a result.
    pub(crate) async fn propose_for_outcome(
        &self,
        command: Command,
        deadline: RequestDeadline,
    ) -> Result<Outcome, ApiError> {
        if let Some(throttle) = self.throttle
            && let Some(partitions) = self.mutated_partitions(&command)
        {
            throttle.admit_mutation(partitions)?;
        }
        deadline
            .limit(propose::propose(self.metadata, command))
            .await
    }

    /// Proposes a change of credentials, ACLs or quotas, and writes it to the audit log.
    pub(crate) async fn propose_audited(
        &self,
        session: &Session,
        command: Command,
    ) -> Result<Outcome, ApiError> {
        let requester = Requester {
            principal: session.principal.to_string(),
            host: Some(session.peer.ip().to_canonical()),
            port: "kafka",
        };
        let change = propose_audited(self.metadata, &requester, command);
        RequestDeadline::default().limit(change).await
    }

    /// The number of partitions that a command creates or deletes, if it is one of those.
    fn mutated_partitions(&self, command: &Command) -> Option<usize> {
        match command {
            Command::CreateTopic(topic) | Command::CreateNarrowTopic(topic) => {
                Some(topic.assignment.len())
            }
            Command::CreatePartitions { assignment, .. } => Some(assignment.len()),
            Command::DeleteTopic(id) => {
                Some(self.metadata.image().topic_by_id(*id)?.partitions.len())
            }
            _ => None,
        }
    }

    /// Proposes a command on many partitions. Returns one outcome for each partition, in the order
    /// of the command.
    pub(crate) async fn propose_each(
        &self,
        command: Command,
        deadline: RequestDeadline,
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let outcomes = deadline
            .limit(propose::propose_each(self.metadata, command))
            .await?;
        Ok(outcomes
            .into_iter()
            .map(|outcome| outcome.map_err(ApiError::from))
            .collect())
    }
}

/// The time until which a client waits for its response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestDeadline(Instant);

impl RequestDeadline {
    /// The deadline of a request with a timeout. 0 or less asks for the change without a wait, and librdkafka
    /// then reports even REQUEST_TIMED_OUT as success. So such a change gets the time that it needs.
    pub(crate) fn from_timeout_ms(timeout_ms: i32) -> Self {
        match u64::try_from(timeout_ms) {
            Ok(timeout) if timeout > 0 => Self::after(Duration::from_millis(timeout)),
            _ => Self::default(),
        }
    }

    pub(crate) fn after(timeout: Duration) -> Self {
        Self(Instant::now() + timeout)
    }

    pub(crate) fn has_passed(self) -> bool {
        self.0 <= Instant::now()
    }

    /// Waits for the output of `work`. Returns `None` at the deadline.
    pub(crate) async fn wait_for<T>(self, work: impl Future<Output = T>) -> Option<T> {
        timeout_at(self.0, work).await.ok()
    }

    /// Waits for a change, but not beyond the deadline. After the deadline, the change is not even
    /// proposed, because the client expects it to fail.
    async fn limit<T, E: Into<ApiError>>(
        self,
        change: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ApiError> {
        if !self.has_passed()
            && let Some(outcome) = self.wait_for(change).await
        {
            return outcome.map_err(Into::into);
        }
        Err(ApiError::without_message(ErrorCode::RequestTimedOut))
    }

    /// Waits until the replicas on this node match the newest metadata image, so that a client can
    /// use what it has just created. Does not fail at the deadline, because clients retry.
    pub(crate) async fn wait_until_applied(self, broker: &Broker) {
        let index = broker.metadata.image().index();
        self.wait_for(broker.partitions.applied(index)).await;
    }
}

/// Makes the changes of a request, and holds its response back until this node has applied them.
/// `deadline` is `None` if the request changes nothing, because it only validates.
pub(crate) async fn respond_once_applied<R>(
    broker: &Broker,
    deadline: Option<RequestDeadline>,
    changes: impl Future<Output = R>,
) -> R {
    let response = changes.await;
    if let Some(deadline) = deadline {
        deadline.wait_until_applied(broker).await;
    }
    response
}

impl Default for RequestDeadline {
    /// The deadline of a request without a timeout.
    fn default() -> Self {
        Self::after(DEFAULT_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::ConfigResource;

    use super::*;
    use crate::test_controller::TestController;

    /// The topics of a request are changed one after another, and the time may end before the last.
    #[tokio::test]
    async fn nothing_is_proposed_after_the_deadline() {
        let controller = TestController::new(&[]);
        let index = controller.image().index();
        let command = Command::SetConfigs {
            resource: ConfigResource::BrokerDefault,
            changes: vec![("num.partitions".to_owned(), Some("3".to_owned()))],
        };
        let deadline = RequestDeadline::after(Duration::ZERO);
        let outcome = controller.client().propose(command, deadline).await;
        assert_eq!(
            outcome.map_err(|error| error.code),
            Err(ErrorCode::RequestTimedOut)
        );
        assert_eq!(controller.image().index(), index);
    }
}
