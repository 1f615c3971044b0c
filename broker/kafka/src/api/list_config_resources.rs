//! ListConfigResources (KIP-1142): lists the resources that have settings. Version 0 only lists
//! client metrics subscriptions (KIP-714).

use chronik_core::metadata::{ConfigResource, Image};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::list_config_resources_response::ConfigResource as Listed;
use kafka_wire::{ListConfigResourcesRequest, ListConfigResourcesResponse};

use crate::RequestContext;
use crate::common::configs::resource_type::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use crate::common::errors::ApiError;

pub async fn handle(
    context: &RequestContext,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    respond(&context.broker.metadata.image(), &request, context.version)
}

pub(super) fn error_response(
    _: &ListConfigResourcesRequest,
    error: &ApiError,
    _: i16,
) -> ListConfigResourcesResponse {
    message!(ListConfigResourcesResponse {
        error_code: error.code.code()
    })
}

fn respond(
    image: &Image,
    request: &ListConfigResourcesRequest,
    version: i16,
) -> ListConfigResourcesResponse {
    const ALL: &[i8] = &[TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];
    let requested = &*request.resource_types;
    let types: Vec<i8> = match version {
        0 => vec![CLIENT_METRICS],
        _ if requested.is_empty() => ALL.to_vec(),
        _ => ALL
            .iter()
            .copied()
            .filter(|it| requested.contains(it))
            .collect(),
    };
    if requested.iter().any(|it| !ALL.contains(it)) {
        return message!(ListConfigResourcesResponse {
            error_code: ErrorCode::UnsupportedVersion.code()
        });
    }
    let mut config_resources = Vec::new();
    for kind in types {
        config_resources.extend(names(image, kind).into_iter().map(|name| {
            let mut listed = message!(Listed {
                resource_name: name.into()
            });
            if version >= 1 {
                listed.resource_type = kind;
            }
            listed
        }));
    }
    message!(ListConfigResourcesResponse { config_resources })
}

/// Returns the names of the resources of a type. All topics and brokers have settings. Groups and
/// subscriptions are only listed if they have settings of their own.
fn names(image: &Image, kind: i8) -> Vec<String> {
    match kind {
        TOPIC => image.topics().map(|topic| topic.name.to_string()).collect(),
        BROKER | BROKER_LOGGER => image
            .nodes()
            .filter(|node| !node.fenced)
            .map(|node| node.id.to_string())
            .collect(),
        _ => image
            .config_resources()
            .filter_map(|resource| match resource {
                ConfigResource::Group(name) if kind == GROUP => Some(name.to_string()),
                ConfigResource::ClientMetrics(name) if kind == CLIENT_METRICS => {
                    Some(name.to_string())
                }
                _ => None,
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::{Command, MetadataPlane};
    use chronik_protocol::EncodeResponse;

    use super::*;
    use crate::test_controller::TestController;

    #[tokio::test]
    async fn lists() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        for resource in [
            ConfigResource::Group("g".into()),
            ConfigResource::ClientMetrics("cm".into()),
        ] {
            let changes = vec![("x".to_owned(), Some("1".to_owned()))];
            controller
                .metadata
                .propose(Command::SetConfigs { resource, changes })
                .await
                .expect("applied");
        }
        let send = |types: &[i8], version: i16| {
            let request = message!(ListConfigResourcesRequest {
                resource_types: types.to_vec()
            });
            let response = respond(&controller.image(), &request, version);
            response
                .clone()
                .encode(version)
                .unwrap_or_else(|error| panic!("v{version}: {error}"));
            let listed = response.config_resources.into_iter();
            (
                response.error_code,
                listed
                    .map(|it| it.resource_name.into_string())
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        };
        for (types, version, expected) in [
            (&[][..], 0, "cm"),
            (&[], 1, "t 0 0 cm g"),
            (&[2], 1, "t"),
            (&[4], 1, "0"),
            (&[8], 1, "0"),
            (&[16], 1, "cm"),
            (&[32], 1, "g"),
            (&[32, 2], 1, "t g"),
        ] {
            assert_eq!(send(types, version), (0, expected.to_owned()), "{types:?}");
        }
        assert_eq!(
            send(&[99], 1),
            (ErrorCode::UnsupportedVersion.code(), String::new())
        );
    }
}
