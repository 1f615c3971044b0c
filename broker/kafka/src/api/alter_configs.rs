//! AlterConfigs (KIP-133): replaces all settings of a resource. Current clients use
//! IncrementalAlterConfigs instead.

use chronik_protocol::message;
use kafka_wire::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_wire::alter_configs_response::AlterConfigsResourceResponse;
use kafka_wire::{AlterConfigsRequest, AlterConfigsResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::configs::{ConfigAlteration, ResourceAlteration, alter_each};
use crate::common::controller_client::{ControllerClient, RequestDeadline, respond_once_applied};
use crate::common::errors::error_fields;

/// Alters each resource independently. Responds once the replicas on this node use their new
/// settings.
pub async fn handle(
    context: &RequestContext,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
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
    request: &AlterConfigsRequest,
    deadline: RequestDeadline,
) -> AlterConfigsResponse {
    let alterations = request.resources.iter().map(|it| ResourceAlteration {
        kind: it.resource_type,
        name: &it.resource_name,
        // Only IncrementalAlterConfigs can have an invalid alteration here.
        alteration: Ok(alteration(it)),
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
    message!(AlterConfigsResponse {
        responses: responses.collect::<Vec<_>>()
    })
}

fn alteration(resource: &AlterConfigsResource) -> ConfigAlteration {
    let setting = |config: &AlterableConfig| {
        (
            config.name.as_str().to_owned(),
            config.value.as_ref().map(|it| it.as_str().to_owned()),
        )
    };
    ConfigAlteration::Replace(resource.configs.iter().map(setting).collect())
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::{ConfigResource, MinInsync};
    use chronik_protocol::{EncodeResponse, ErrorCode};

    use super::*;
    use crate::test_controller::TestController;

    fn of(kind: i8, name: &str, configs: &[(&str, Option<&str>)]) -> AlterConfigsResource {
        let config = |(name, value): &(&str, Option<&str>)| {
            message!(AlterableConfig {
                name: (*name).into(),
                value: value.map(Into::into)
            })
        };
        message!(AlterConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configs: configs.iter().map(config).collect(),
        })
    }

    async fn send(controller: &TestController, resources: Vec<AlterConfigsResource>) -> Vec<i16> {
        let request = message!(AlterConfigsRequest { resources });
        let response = respond(
            controller.client(),
            Access::UNRESTRICTED,
            &request,
            RequestDeadline::default(),
        )
        .await;
        for version in 0..=2 {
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

    #[tokio::test]
    async fn what_is_not_named_is_removed() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        assert_eq!(
            send(
                &controller,
                vec![of(
                    2,
                    "t",
                    &[("retention.ms", Some("1")), ("segment.ms", Some("2"))]
                )]
            )
            .await,
            [0]
        );
        assert_eq!(
            send(&controller, vec![of(2, "t", &[("segment.ms", Some("3"))])]).await,
            [0]
        );
        let image = controller.image();
        let settings: Vec<_> = image.configs(&ConfigResource::Topic("t".into())).collect();
        assert_eq!(settings, [("segment.ms", "3")]);
    }

    #[tokio::test]
    async fn the_rules_for_topics_stay_unless_they_are_named() {
        let controller = TestController::new(&[]);
        let rule = ("chronik.topic.rules.max.partitions", Some("5"));
        for settings in [rule, ("log.retention.ms", Some("1000"))] {
            assert_eq!(send(&controller, vec![of(4, "", &[settings])]).await, [0]);
        }
        let image = controller.image();
        assert_eq!(image.config(&ConfigResource::BrokerDefault, rule.0), rule.1);
    }

    #[tokio::test]
    async fn error_paths() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        for (resource, expected) in [
            (of(2, "none", &[]), ErrorCode::UnknownTopicOrPartition),
            (
                of(2, "t", &[("no.such", Some("1"))]),
                ErrorCode::InvalidConfig,
            ),
            (
                of(2, "t", &[("retention.ms", None)]),
                ErrorCode::InvalidRequest,
            ),
            (
                of(2, "t", &[("a", Some("1")), ("a", Some("2"))]),
                ErrorCode::InvalidRequest,
            ),
            (
                of(4, "0", &[("num.partitions", Some("1"))]),
                ErrorCode::InvalidRequest,
            ),
            (of(8, "0", &[]), ErrorCode::InvalidRequest),
            (of(99, "t", &[]), ErrorCode::InvalidRequest),
        ] {
            assert_eq!(
                send(&controller, vec![resource.clone()]).await,
                [expected.code()],
                "{resource:?}"
            );
        }
        assert_eq!(
            send(&controller, vec![of(2, "t", &[]), of(2, "t", &[])]).await,
            [ErrorCode::InvalidRequest.code(); 2]
        );
    }

    #[tokio::test]
    async fn the_clusters_min_insync_replicas_can_be_changed_and_not_removed() {
        let controller = TestController::new(&[]);
        let two = of(4, "", &[("min.insync.replicas", Some("2"))]);
        assert_eq!(send(&controller, vec![two]).await, [0]);
        assert_eq!(
            controller
                .settings
                .topic(&controller.image(), "t")
                .min_insync_replicas,
            2
        );
        let name = "min.insync.replicas";
        assert_eq!(
            send(&controller, vec![of(4, "", &[])]).await,
            [ErrorCode::InvalidConfig.code()]
        );
        assert_eq!(
            send(&controller, vec![of(4, "", &[(name, Some("1"))])]).await,
            [0]
        );
        assert_eq!(
            controller
                .settings
                .topic(&controller.image(), "t")
                .min_insync_replicas,
            1
        );
    }

    #[tokio::test]
    async fn the_controller_reads_a_topics_min_insync_replicas_as_its_leaders_do() {
        let controller = TestController::new(&[]);
        let two = of(4, "", &[("min.insync.replicas", Some("2"))]);
        assert_eq!(send(&controller, vec![two]).await, [0]);
        controller.create("t", 1).await;
        for (value, minimum) in [("3", 3), (" 1", 1), ("1\n", 1), ("+3", 3)] {
            assert_eq!(
                send(
                    &controller,
                    vec![of(2, "t", &[("min.insync.replicas", Some(value))])]
                )
                .await,
                [0]
            );
            let image = controller.image();
            let leaders = controller.settings.topic(&image, "t").min_insync_replicas;
            assert_eq!(
                (image.min_insync_replicas(&"t".into()), leaders),
                (MinInsync::Set(minimum), minimum as i32),
                "{value:?}"
            );
        }
    }
}
