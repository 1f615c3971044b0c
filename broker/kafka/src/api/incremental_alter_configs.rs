//! IncrementalAlterConfigs (KIP-339): sets, removes and extends single settings.

use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::incremental_alter_configs_request::AlterConfigsResource;
use kafka_wire::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_wire::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::configs::{
    ConfigAlteration, ConfigOperation, ResourceAlteration, alter_each, null_value_error,
};
use crate::common::controller_client::{ControllerClient, RequestDeadline, respond_once_applied};
use crate::common::errors::{ApiError, error_fields};

/// Alters each resource independently. Responds once the replicas on this node use their new
/// settings.
pub async fn handle(
    context: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let deadline = RequestDeadline::default();
    let changes = respond(
        ControllerClient::new(&context.broker),
        context.access(),
        &request,
        deadline,
    );
    respond_once_applied(&context.broker, Some(deadline), changes).await
}

async fn respond(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    request: &IncrementalAlterConfigsRequest,
    deadline: RequestDeadline,
) -> IncrementalAlterConfigsResponse {
    // As in Kafka, an unknown operation fails the whole request, without a message.
    let has_unknown_operation = request
        .resources
        .iter()
        .flat_map(|it| &it.configs)
        .any(|it| !(0..=3).contains(&it.config_operation));
    let alterations = request.resources.iter().map(|it| ResourceAlteration {
        kind: it.resource_type,
        name: &it.resource_name,
        alteration: if has_unknown_operation {
            Err(ApiError::without_message(ErrorCode::UnknownServerError))
        } else {
            alteration(it)
        },
    });
    let outcomes = alter_each(
        controller,
        access,
        alterations.collect(),
        request.validate_only,
        deadline,
    )
    .await;
    let responses = request
        .resources
        .iter()
        .zip(&outcomes)
        .map(|(resource, outcome)| {
            let (error_code, error_message) = error_fields(outcome);
            message!(AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
            })
        });
    message!(IncrementalAlterConfigsResponse {
        responses: responses.collect::<Vec<_>>()
    })
}

fn alteration(resource: &AlterConfigsResource) -> Result<ConfigAlteration, ApiError> {
    let changes = resource.configs.iter().map(|config| {
        let name = config.name.as_str().to_owned();
        let value = || {
            config
                .value
                .as_ref()
                .map(|it| it.as_str().to_owned())
                .ok_or_else(|| null_value_error(&config.name))
        };
        let operation = match config.config_operation {
            0 => ConfigOperation::Set(value()?),
            1 => ConfigOperation::Delete,
            2 => ConfigOperation::Append(value()?),
            _ => ConfigOperation::Subtract(value()?),
        };
        Ok((name, operation))
    });
    Ok(ConfigAlteration::Change(
        changes.collect::<Result<_, ApiError>>()?,
    ))
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::{Command, ConfigResource};
    use chronik_protocol::EncodeResponse;
    use kafka_wire::incremental_alter_configs_request::AlterableConfig;

    use super::*;
    use crate::test_controller::TestController;
    use crate::testing::TestBroker;

    fn of(kind: i8, name: &str, configs: &[(&str, i8, Option<&str>)]) -> AlterConfigsResource {
        let config = |(name, operation, value): &(&str, i8, Option<&str>)| {
            message!(AlterableConfig {
                name: (*name).into(),
                config_operation: *operation,
                value: value.map(Into::into),
            })
        };
        message!(AlterConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configs: configs.iter().map(config).collect(),
        })
    }

    async fn send(
        controller: &TestController,
        resources: Vec<AlterConfigsResource>,
        validate_only: bool,
    ) -> Vec<i16> {
        let request = message!(IncrementalAlterConfigsRequest {
            resources,
            validate_only
        });
        let response = respond(
            controller.client(),
            Access::UNRESTRICTED,
            &request,
            RequestDeadline::default(),
        )
        .await;
        for version in 0..=1 {
            response
                .clone()
                .encode(version)
                .unwrap_or_else(|error| panic!("v{version}: {error}"));
        }
        response
            .responses
            .into_iter()
            .map(|it| it.error_code)
            .collect()
    }

    fn setting(controller: &TestController, name: &str) -> Option<String> {
        controller
            .image()
            .config(&ConfigResource::Topic("t".into()), name)
            .map(str::to_owned)
    }

    /// All cases that Kafka rejects, with their error codes.
    #[tokio::test]
    async fn error_paths() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        for (resource, expected) in [
            (of(2, "none", &[]), ErrorCode::UnknownTopicOrPartition),
            (of(2, "a/b", &[]), ErrorCode::InvalidTopicException),
            (of(2, "", &[]), ErrorCode::InvalidRequest),
            (
                of(16, "m", &[("interval.ms", 0, Some("bbb"))]),
                ErrorCode::InvalidConfig,
            ),
            (
                of(2, "t", &[("no.such", 0, Some("1"))]),
                ErrorCode::InvalidConfig,
            ),
            (
                of(2, "t", &[("retention.ms", 0, Some("soon"))]),
                ErrorCode::InvalidConfig,
            ),
            (
                of(2, "t", &[("retention.ms", 0, None)]),
                ErrorCode::InvalidRequest,
            ),
            (
                of(2, "t", &[("cleanup.policy", 2, None)]),
                ErrorCode::InvalidRequest,
            ),
            (
                of(2, "t", &[("retention.ms", 2, Some("1"))]),
                ErrorCode::InvalidConfig,
            ),
            (
                of(2, "t", &[("no.such", 3, Some("1"))]),
                ErrorCode::InvalidConfig,
            ),
            (
                of(2, "t", &[("cleanup.policy", 2, Some("bad"))]),
                ErrorCode::InvalidConfig,
            ),
            (
                of(2, "t", &[("a", 1, None), ("a", 1, None)]),
                ErrorCode::InvalidRequest,
            ),
            (
                of(2, "t", &[("retention.ms", 9, Some("1"))]),
                ErrorCode::UnknownServerError,
            ),
            (
                of(4, "0", &[("num.partitions", 0, Some("2"))]),
                ErrorCode::InvalidRequest,
            ),
            (
                of(4, "", &[("log.cleaner.threads", 0, Some("x"))]),
                ErrorCode::InvalidRequest,
            ),
            (
                of(4, "", &[("ssl.provider", 0, Some("x"))]),
                ErrorCode::InvalidRequest,
            ),
            (of(4, "7777", &[]), ErrorCode::InvalidRequest),
            (of(4, "one", &[]), ErrorCode::InvalidRequest),
            (
                of(4, "0", &[("min.insync.replicas", 0, Some("1"))]),
                ErrorCode::InvalidConfig,
            ),
            (of(8, "0", &[]), ErrorCode::InvalidRequest),
            (of(16, "", &[]), ErrorCode::InvalidRequest),
            (
                of(16, "cm", &[("interval.ms", 0, Some("1"))]),
                ErrorCode::InvalidRequest,
            ),
            (
                of(16, "cm", &[("match", 0, Some("foo"))]),
                ErrorCode::InvalidConfig,
            ),
            (of(32, "", &[]), ErrorCode::InvalidRequest),
            (
                of(32, "g", &[("consumer.session.timeout.ms", 0, Some("1"))]),
                ErrorCode::InvalidConfig,
            ),
            (of(99, "x", &[]), ErrorCode::InvalidRequest),
        ] {
            assert_eq!(
                send(&controller, vec![resource.clone()], false).await,
                [expected.code()],
                "{resource:?}"
            );
        }
        assert_eq!(controller.image().config_resources().count(), 0);
    }

    #[tokio::test]
    async fn lists_are_appended_to_and_subtracted_from() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        for (operation, value, expected) in [
            (2, Some("compact"), Some("delete,compact")),
            (2, Some("compact,delete"), Some("delete,compact")),
            (3, Some("delete"), Some("compact")),
            (3, Some("compact"), Some("")),
            (1, None, None),
            (3, Some("compact"), Some("delete")),
        ] {
            assert_eq!(
                send(
                    &controller,
                    vec![of(2, "t", &[("cleanup.policy", operation, value)])],
                    false
                )
                .await,
                [0]
            );
            assert_eq!(
                setting(&controller, "cleanup.policy").as_deref(),
                expected,
                "{operation} {value:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_resource_named_twice_is_refused_and_the_others_are_not() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        let set = |kind: i8, name: &str, config: &str| of(kind, name, &[(config, 0, Some("1"))]);
        let resources = vec![
            set(2, "t", "retention.ms"),
            set(4, "", "log.cleaner.threads"),
            set(2, "t", "segment.ms"),
        ];
        let invalid = ErrorCode::InvalidRequest.code();
        assert_eq!(
            send(&controller, resources, false).await,
            [invalid, 0, invalid]
        );
        assert_eq!(setting(&controller, "retention.ms"), None);
    }

    /// The node may be cut off from the others, and they may have another value.
    #[tokio::test(start_paused = true)]
    async fn a_node_without_a_metadata_leader_does_not_confirm_the_value_that_it_knows() {
        let broker = TestBroker::without_metadata_leader();
        broker.node.create("t", 1);
        broker.node.command(Command::SetConfigs {
            resource: ConfigResource::Topic("t".into()),
            changes: vec![("retention.ms".to_owned(), Some("1".to_owned()))],
        });
        let resources = vec![of(2, "t", &[("retention.ms", 0, Some("1"))])];
        let request = message!(IncrementalAlterConfigsRequest { resources });
        let controller = ControllerClient::new(&broker.broker);
        let response = respond(
            controller,
            Access::UNRESTRICTED,
            &request,
            RequestDeadline::default(),
        )
        .await;
        assert_eq!(
            response.responses[0].error_code,
            ErrorCode::RequestTimedOut.code()
        );
    }

    #[tokio::test]
    async fn validate_only_changes_nothing() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        assert_eq!(
            send(
                &controller,
                vec![of(2, "t", &[("retention.ms", 0, Some("1"))])],
                true
            )
            .await,
            [0]
        );
        assert_eq!(setting(&controller, "retention.ms"), None);
    }
}
