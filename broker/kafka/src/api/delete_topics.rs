//! DeleteTopics (KIP-4, KIP-516): deletes topics by name or by id.

use std::collections::{HashMap, HashSet};

use chronik_base::ids::TopicId;
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_core::metadata::{Command, Image};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes, Uuid};
use kafka_wire::delete_topics_request::DeleteTopicState;
use kafka_wire::delete_topics_response::DeletableTopicResult;
use kafka_wire::{DeleteTopicsRequest, DeleteTopicsResponse};

use crate::RequestContext;
use crate::authorization::{Access, denial};
use crate::common::controller_client::{ControllerClient, RequestDeadline, respond_once_applied};
use crate::common::errors::ApiError;
use crate::common::mirrors::mirror_of;
use crate::common::topics::check_partitions_may_change;

/// First version whose clients know `TopicDeletionDisabled`.
const DELETION_DISABLED_VERSION: i16 = 3;

/// Waits until this node has deleted its replicas, but not longer than the request's timeout.
pub async fn handle(
    context: &RequestContext,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let deadline = RequestDeadline::from_timeout_ms(request.timeout_ms);
    let changes = respond(
        ControllerClient::with_quota(context),
        context.access(),
        &request,
        context.version,
        deadline,
    );
    respond_once_applied(&context.broker, Some(deadline), changes).await
}

/// The name, the id, or both, that a request has for a topic.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum TopicSelector {
    Name(StrBytes),
    Id(Uuid),
    Both(StrBytes, Uuid),
    Neither,
}

impl TopicSelector {
    fn new(state: &DeleteTopicState) -> Self {
        match (&state.name, state.topic_id) {
            (Some(name), id) if id.is_zero() => Self::Name(name.clone()),
            (Some(name), id) => Self::Both(name.clone(), id),
            (None, id) if id.is_zero() => Self::Neither,
            (None, id) => Self::Id(id),
        }
    }

    fn name(&self) -> Option<StrBytes> {
        match self {
            Self::Name(name) | Self::Both(name, _) => Some(name.clone()),
            Self::Id(_) | Self::Neither => None,
        }
    }

    fn id(&self) -> Uuid {
        match self {
            Self::Id(id) | Self::Both(_, id) => *id,
            Self::Name(_) | Self::Neither => Uuid::ZERO,
        }
    }
}

async fn respond(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    request: &DeleteTopicsRequest,
    version: i16,
    deadline: RequestDeadline,
) -> DeleteTopicsResponse {
    let image = controller.metadata.image();
    if !controller.settings.broker(&image).delete_topic_enable {
        // As in Kafka, the topics are not even looked up.
        let disabled = Err(deletion_disabled(version));
        let refuse = |topic: TopicSelector| result(topic.name(), topic.id(), &disabled, version);
        let responses = selectors(request).map(refuse).collect();
        return message!(DeleteTopicsResponse { responses });
    }
    let mut responses = Vec::new();
    for (selector, found) in selected_topics(&image, access, request) {
        let (name, id) = match &found {
            Ok((name, id)) => (
                Some(StrBytes::from(&**name)),
                Uuid::from_bytes(id.to_bytes()),
            ),
            Err(_) => (selector.name(), selector.id()),
        };
        let allowed = found.and_then(|(name, topic)| {
            check_partitions_may_change(controller.settings, &image, &name)?;
            controller.settings.check_not_protected(&image, &name)?;
            Ok(topic)
        });
        let outcome = match allowed {
            Ok(topic) => delete(controller, topic, deadline).await,
            Err(error) => Err(error),
        };
        responses.push(result(name, id, &outcome, version));
    }
    message!(DeleteTopicsResponse { responses })
}

async fn delete(
    controller: ControllerClient<'_>,
    topic: TopicId,
    deadline: RequestDeadline,
) -> Result<(), ApiError> {
    let deletion = controller.propose(Command::DeleteTopic(topic), deadline);
    deletion.await.map_err(|error| {
        let image = controller.metadata.image();
        match mirror_of(&image, topic) {
            Some(mirror) if error.code == ErrorCode::PolicyViolation => {
                let message = format!(
                    "Mirror {mirror} copies the topic. Exclude it from the mirror first: chronik \
                     mirror alter {mirror} --exclude-topics PATTERN"
                );
                ApiError::new(error.code, message)
            }
            _ => error,
        }
    })
}

fn deletion_disabled(version: i16) -> ApiError {
    let code = if version >= DELETION_DISABLED_VERSION {
        ErrorCode::TopicDeletionDisabled
    } else {
        ErrorCode::InvalidRequest
    };
    ApiError::new(code, "delete.topic.enable is false.")
}

/// The topics as the request names them.
fn selectors(request: &DeleteTopicsRequest) -> impl Iterator<Item = TopicSelector> {
    let by_name = request
        .topic_names
        .iter()
        .map(|name| TopicSelector::Name(name.clone()));
    request.topics.iter().map(TopicSelector::new).chain(by_name)
}

type TopicLookup = Result<(std::sync::Arc<str>, TopicId), ApiError>;

/// Looks up the requested topics. Duplicates are only returned once, as an error.
fn selected_topics(
    image: &Image,
    access: Access<'_>,
    request: &DeleteTopicsRequest,
) -> Vec<(TopicSelector, TopicLookup)> {
    let all: Vec<TopicSelector> = selectors(request).collect();
    let mut counts: HashMap<&TopicSelector, usize> = HashMap::new();
    for selector in &all {
        *counts.entry(selector).or_default() += 1;
    }
    let by_id: HashSet<TopicId> = all
        .iter()
        .filter_map(|selector| match selector {
            TopicSelector::Id(id) => TopicId::from_bytes(id.to_bytes()),
            _ => None,
        })
        .collect();
    let names: HashSet<&str> = all
        .iter()
        .filter(|selector| counts[selector] == 1)
        .filter_map(|selector| match selector {
            TopicSelector::Name(name) => Some(name.as_str()),
            _ => None,
        })
        .collect();
    let mut selected = Vec::new();
    for selector in &all {
        // Each invalid selector gets its own response.
        let count = if matches!(selector, TopicSelector::Neither | TopicSelector::Both(..)) {
            Some(1)
        } else {
            counts.remove(selector)
        };
        let Some(count) = count else { continue };
        let found = if count > 1 {
            let what = if matches!(selector, TopicSelector::Id(_)) {
                "id"
            } else {
                "name"
            };
            Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!("Duplicate topic {what}."),
            ))
        } else {
            authorize(image, access, selector).and_then(|()| look_up(image, selector))
        };
        match found {
            // The request has the topic by name and by id. It gets one response with both.
            Ok((name, _)) if matches!(selector, TopicSelector::Id(_)) && names.contains(&*name) => {
            }
            Ok((name, id)) if matches!(selector, TopicSelector::Name(_)) && by_id.contains(&id) => {
                let message = "The provided topic name maps to an ID that was already supplied.";
                let both =
                    TopicSelector::Both(StrBytes::from(&*name), Uuid::from_bytes(id.to_bytes()));
                selected.push((both, Err(ApiError::new(ErrorCode::InvalidRequest, message))));
            }
            Err(error) if error.code == ErrorCode::TopicAuthorizationFailed => {
                selected.push((with_visible_name(image, access, selector), Err(error)));
            }
            found => selected.push((selector.clone(), found)),
        }
    }
    selected
}

/// A client that may describe a name learns whether its topic exists, even if it may not delete it.
fn authorize(image: &Image, access: Access<'_>, selector: &TopicSelector) -> Result<(), ApiError> {
    if access.allows(AclOperation::Delete, Resource::Cluster) {
        return Ok(());
    }
    if let TopicSelector::Name(name) = selector {
        access
            .authorize_topic(AclOperation::Describe, name)
            .map_err(denial)?;
    }
    let (name, _) = look_up(image, selector)?;
    access
        .authorize_topic(AclOperation::Delete, &name)
        .map_err(denial)
}

/// Adds the name to an id, if the client may describe the topic.
fn with_visible_name(image: &Image, access: Access<'_>, selector: &TopicSelector) -> TopicSelector {
    if let (TopicSelector::Id(id), Ok((name, _))) = (selector, look_up(image, selector))
        && access.allows(AclOperation::Describe, Resource::Topic(&name))
    {
        return TopicSelector::Both(StrBytes::from(&*name), *id);
    }
    selector.clone()
}

fn look_up(image: &Image, selector: &TopicSelector) -> TopicLookup {
    let refuse = |code: ErrorCode, message: &str| Err(ApiError::new(code, message));
    match selector {
        TopicSelector::Neither => refuse(
            ErrorCode::InvalidRequest,
            "Neither topic name nor id were specified.",
        ),
        TopicSelector::Both(..) => refuse(
            ErrorCode::InvalidRequest,
            "You may not specify both topic name and topic id.",
        ),
        TopicSelector::Name(name) => match image.topic(name) {
            Some(topic) => Ok((topic.name.clone(), topic.id)),
            None => refuse(
                ErrorCode::UnknownTopicOrPartition,
                "This server does not host this topic-partition.",
            ),
        },
        TopicSelector::Id(id) => {
            match TopicId::from_bytes(id.to_bytes()).and_then(|id| image.topic_by_id(id)) {
                Some(topic) => Ok((topic.name.clone(), topic.id)),
                None => refuse(
                    ErrorCode::UnknownTopicId,
                    "This server does not host this topic ID.",
                ),
            }
        }
    }
}

fn result(
    name: Option<StrBytes>,
    id: Uuid,
    outcome: &Result<(), ApiError>,
    version: i16,
) -> DeletableTopicResult {
    let mut result = message!(DeletableTopicResult { name });
    if version >= 6 {
        result.topic_id = id;
    }
    if let Err(error) = outcome {
        result.error_code = error.code.code();
        if version >= 5 {
            result.error_message = error.message_field();
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chronik_protocol::EncodeResponse;

    use super::*;
    use crate::test_controller::TestController;

    fn by_name(name: &str) -> DeleteTopicState {
        message!(DeleteTopicState {
            name: Some(name.into())
        })
    }

    fn by_id(controller: &TestController, name: &str) -> DeleteTopicState {
        let id = controller
            .image()
            .topic(name)
            .map_or([7; 16], |topic| topic.id.to_bytes());
        message!(DeleteTopicState {
            topic_id: Uuid::from_bytes(id)
        })
    }

    async fn send(
        controller: &TestController,
        topics: Vec<DeleteTopicState>,
    ) -> Vec<(Option<String>, i16)> {
        let request = message!(DeleteTopicsRequest {
            topics,
            timeout_ms: 5000
        });
        let response = respond(
            controller.client(),
            Access::UNRESTRICTED,
            &request,
            6,
            RequestDeadline::from_timeout_ms(5000),
        )
        .await;
        response
            .responses
            .into_iter()
            .map(|it| (it.name.map(StrBytes::into_string), it.error_code))
            .collect()
    }

    #[tokio::test]
    async fn each_way_to_name_a_topic() {
        let controller = TestController::new(&[]);
        for name in ["a", "b", "c"] {
            controller.create(name, 1).await;
        }
        let invalid = ErrorCode::InvalidRequest.code();
        let selector = |name: &str, code: i16| (Some(name.to_owned()), code);
        let mut both = by_id(&controller, "c");
        both.name = Some("c".into());
        let (a, b, unknown) = (
            by_name("a"),
            by_id(&controller, "b"),
            by_id(&controller, "unknown"),
        );
        for (topics, expected) in [
            (
                vec![by_name("a/b")],
                vec![selector("a/b", ErrorCode::UnknownTopicOrPartition.code())],
            ),
            (
                vec![unknown],
                vec![(None, ErrorCode::UnknownTopicId.code())],
            ),
            (vec![DeleteTopicState::default()], vec![(None, invalid)]),
            (vec![both], vec![selector("c", invalid)]),
            (vec![a.clone(), a.clone()], vec![selector("a", invalid)]),
            (vec![b.clone(), b.clone()], vec![(None, invalid)]),
            (vec![b.clone(), by_name("b")], vec![selector("b", invalid)]),
            (
                vec![b.clone(), b.clone(), by_name("b")],
                vec![(None, invalid), selector("b", invalid)],
            ),
            (vec![], vec![]),
            (vec![a, b], vec![selector("a", 0), selector("b", 0)]),
        ] {
            assert_eq!(
                send(&controller, topics.clone()).await,
                expected,
                "{topics:?}"
            );
        }
        assert_eq!(
            controller
                .image()
                .topics()
                .map(|topic| &*topic.name)
                .collect::<Vec<_>>(),
            ["c"]
        );
    }

    #[tokio::test]
    async fn deletion_can_be_disabled() {
        let controller = TestController::new(&[("delete.topic.enable", "false")]);
        controller.create("a", 1).await;
        let disabled = ErrorCode::TopicDeletionDisabled.code();
        assert_eq!(
            send(&controller, vec![by_name("a"), by_name("unknown")]).await,
            [
                (Some("a".to_owned()), disabled),
                (Some("unknown".to_owned()), disabled)
            ]
        );
        let invalid = ErrorCode::InvalidRequest.code();
        for (version, expected) in [(1, invalid), (2, invalid), (3, disabled)] {
            let request = message!(DeleteTopicsRequest {
                topic_names: vec!["a".into()],
                timeout_ms: 5000
            });
            let deadline = RequestDeadline::from_timeout_ms(5000);
            let response = respond(
                controller.client(),
                Access::UNRESTRICTED,
                &request,
                version,
                deadline,
            )
            .await;
            assert_eq!(
                response.responses[0].error_code, expected,
                "version {version}"
            );
        }
    }

    #[tokio::test]
    async fn every_version_can_be_encoded() {
        let controller = TestController::new(&[]);
        for version in 1..=6 {
            controller.create("a", 1).await;
            let mut request = message!(DeleteTopicsRequest { timeout_ms: 5000 });
            if version < 6 {
                request.topic_names = vec!["a".into(), "none".into()];
            } else {
                request.topics = vec![by_name("a"), by_name("none")];
            }
            let response = respond(
                controller.client(),
                Access::UNRESTRICTED,
                &request,
                version,
                RequestDeadline::after(Duration::from_secs(5)),
            )
            .await;
            assert_eq!(response.responses[0].error_code, 0);
            response
                .encode(version)
                .unwrap_or_else(|error| panic!("v{version}: {error}"));
        }
    }
}
