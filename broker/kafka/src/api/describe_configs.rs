//! DescribeConfigs (KIP-133, KIP-226, KIP-569): the settings of resources, with their sources and
//! documentation.

use std::collections::{HashMap, HashSet};

use chronik_base::security::acl::AclOperation;
use chronik_config::ConfigType;
use chronik_config::describe::{
    ConfigEntry, broker_default_entries, broker_entries, client_metrics_entries, group_entries,
    topic_entries,
};
use chronik_core::metadata::{ConfigResource, Image};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_wire::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::configs::{authorize, resource_type};
use crate::common::controller_client::ControllerClient;
use crate::common::errors::ApiError;
use crate::common::long_response::{self, EncodedList, ListMessage, ListResponse, SharedEntries};
use crate::common::mirrors::mirror_of;
use crate::common::topics::check_name;

/// The most groups and client metrics subscriptions in a request. Every name is valid for them, and
/// each has settings, so a short request could cause a huge response.
const MAX_UNREGISTERED_RESOURCES: usize = 10_000;
/// The config source of log levels, named as in Kafka.
const DYNAMIC_BROKER_LOGGER_CONFIG: i8 = 6;
/// The config source of a topic's own settings.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;
/// Only a mirror topic has this setting (KIP-1279).
const MIRROR_NAME: &str = "mirror.name";
/// The documentation of settings without an effect.
const NO_EFFECT: &str = "Accepted for compatibility with Apache Kafka; has no effect in Chronik.";
/// A response for more resources than this takes too long for a network thread.
const MAX_SHORT_RESOURCES: usize = 4;

impl ListMessage for DescribeConfigsResponse {
    fn bytes_after_list(_version: i16) -> usize {
        0
    }
}

pub async fn handle(
    context: &RequestContext,
    request: DescribeConfigsRequest,
) -> ListResponse<DescribeConfigsResponse> {
    let is_long = request.resources.len() > MAX_SHORT_RESOURCES;
    let built = long_response::build(context, is_long, move |context, results| {
        let controller = ControllerClient::new(&context.broker);
        respond(
            controller,
            context.access(),
            &request,
            context.version,
            results,
        );
    });
    match built.await {
        Some(((), results)) => ListResponse::new(DescribeConfigsResponse::default(), results),
        None => ListResponse::unread(context),
    }
}

/// All that the settings in the result for a topic or a group depend on. Most topics have the same
/// few settings of their own, so their results are computed once, and share their memory.
#[derive(PartialEq, Eq, Hash)]
struct Profile<'a> {
    resource_type: i8,
    own: Vec<(&'a str, &'a str)>,
    mirror: Option<&'a str>,
    keys: Option<&'a [StrBytes]>,
}

impl<'a> Profile<'a> {
    /// `None` for other resources, and for invalid ones.
    fn of(image: &'a Image, requested: &'a DescribeConfigsResource) -> Option<Self> {
        let name = requested.resource_name.as_str();
        let (resource, mirror) = match requested.resource_type {
            resource_type::TOPIC => {
                let mirror = mirror_of(image, image.topic(name)?.id);
                (ConfigResource::Topic(name.into()), mirror)
            }
            resource_type::GROUP if !name.is_empty() => (ConfigResource::Group(name.into()), None),
            _ => return None,
        };
        Some(Self {
            resource_type: requested.resource_type,
            own: image.configs(&resource).collect(),
            mirror,
            keys: requested.configuration_keys.as_deref(),
        })
    }
}

fn respond(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    request: &DescribeConfigsRequest,
    version: i16,
    results: &mut EncodedList,
) {
    let image = controller.metadata.image();
    let builder = EntryBuilder {
        version,
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    // As in Kafka, a resource of an unknown type fails the whole request.
    let has_unknown_type = request
        .resources
        .iter()
        .any(|resource| !RESOURCE_TYPES.contains(&resource.resource_type));
    let is_unregistered = |requested: &&DescribeConfigsResource| {
        matches!(
            requested.resource_type,
            resource_type::GROUP | resource_type::CLIENT_METRICS
        )
    };
    let unregistered = request.resources.iter().filter(is_unregistered).count();
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let mut known: HashMap<Profile<'_>, SharedEntries> = HashMap::new();
    // Duplicate resources are only answered once, so that a short request cannot cause a huge
    // response.
    let mut seen = HashSet::new();
    for requested in &request.resources {
        let (kind, name) = (requested.resource_type, &requested.resource_name);
        if !seen.insert((kind, name)) {
            continue;
        }
        let found = if has_unknown_type {
            invalid("The request has a resource of an unknown type.".to_owned())
        } else if unregistered > MAX_UNREGISTERED_RESOURCES {
            invalid(format!(
                "A request can name {MAX_UNREGISTERED_RESOURCES} groups and client metrics subscriptions, not \
                 {unregistered}."
            ))
        } else if results.is_full() {
            invalid(
                "The response exceeds chronik.response.memory.bytes. Ask for fewer resources at once."
                    .to_owned(),
            )
        } else {
            authorize(access, AclOperation::DescribeConfigs, kind, name).and_then(|()| {
                let profile = Profile::of(&image, requested);
                if let Some(entries) = profile.as_ref().and_then(|it| known.get(it)) {
                    return Ok(entries.clone());
                }
                let entries = results.share(&configs(controller, &image, requested, &builder)?);
                known.extend(profile.map(|profile| (profile, entries.clone())));
                Ok(entries)
            })
        };
        let mut result = message!(DescribeConfigsResult {
            resource_type: kind,
            resource_name: name.clone(),
            error_message: Some(StrBytes::default()),
        });
        match found {
            Ok(configs) => results.push_with(&result, &configs),
            Err(error) => {
                result.error_code = error.code.code();
                result.error_message = Some(error.message_field().unwrap_or_default());
                results.push(&result);
            }
        }
    }
}

const RESOURCE_TYPES: &[i8] = &[
    resource_type::TOPIC,
    resource_type::BROKER,
    resource_type::BROKER_LOGGER,
    resource_type::CLIENT_METRICS,
    resource_type::GROUP,
];

fn configs(
    controller: ControllerClient<'_>,
    image: &Image,
    requested: &DescribeConfigsResource,
    builder: &EntryBuilder,
) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let name = requested.resource_name.as_str();
    let layers = controller.settings.layers(image);
    let own = |resource: ConfigResource| move |setting: &str| image.config(&resource, setting);
    let invalid = |message: &str| ApiError::new(ErrorCode::InvalidRequest, message);
    let mut mirror = None;
    let entries = match requested.resource_type {
        resource_type::TOPIC => {
            check_name(name)?;
            let topic = image.topic(name).ok_or(ApiError::without_message(
                ErrorCode::UnknownTopicOrPartition,
            ))?;
            mirror = mirror_of(image, topic.id);
            let layers = layers.with_replicas(topic.replication_factor());
            topic_entries(&layers, own(ConfigResource::Topic(name.into())))
        }
        resource_type::BROKER if name.is_empty() => broker_default_entries(&layers),
        resource_type::BROKER => {
            check_broker(controller, name, "or empty string, ")?;
            broker_entries(&layers)
        }
        resource_type::BROKER_LOGGER if name.is_empty() => {
            return Err(invalid("Broker id must not be empty"));
        }
        resource_type::BROKER_LOGGER => {
            check_broker(controller, name, "")?;
            return Ok(loggers(requested.configuration_keys.as_deref()));
        }
        resource_type::GROUP if name.is_empty() => {
            return Err(invalid("Group name must not be empty"));
        }
        resource_type::GROUP => group_entries(&layers, own(ConfigResource::Group(name.into()))),
        _ if name.is_empty() => {
            return Err(invalid(
                "Client metrics subscription name must not be empty",
            ));
        }
        _ => client_metrics_entries(own(ConfigResource::ClientMetrics(name.into()))),
    };
    let keys = requested
        .configuration_keys
        .as_deref()
        .filter(|keys| !keys.is_empty());
    let keys: Option<HashSet<&str>> = keys.map(|keys| keys.iter().map(StrBytes::as_str).collect());
    let is_requested = |name: &str| keys.as_ref().is_none_or(|keys| keys.contains(name));
    let mirror = mirror.filter(|_| is_requested(MIRROR_NAME));
    Ok(entries
        .into_iter()
        .filter(|entry| is_requested(entry.definition.name))
        .map(|entry| builder.entry(entry))
        .chain(mirror.map(|name| builder.mirror_name(name)))
        .collect())
}

fn check_broker(controller: ControllerClient<'_>, name: &str, or: &str) -> Result<(), ApiError> {
    let node = controller.settings.node();
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    match name.parse::<i32>() {
        Err(_) => refuse(format!("Broker id must be an integer, but it is: {name}")),
        Ok(id) if id != node.get() => refuse(format!(
            "Unexpected broker id, expected {node} {or}but received {name}"
        )),
        Ok(_) => Ok(()),
    }
}

/// Returns the log levels. There is only one, for all loggers.
fn loggers(keys: Option<&[StrBytes]>) -> Vec<DescribeConfigsResourceResult> {
    let requested =
        keys.is_none_or(|keys| keys.is_empty() || keys.iter().any(|key| key.as_str() == "root"));
    let level = tracing::level_filters::LevelFilter::current()
        .to_string()
        .to_ascii_uppercase();
    let root = message!(DescribeConfigsResourceResult {
        name: "root".into(),
        value: Some(level.into()),
        config_source: DYNAMIC_BROKER_LOGGER_CONFIG,
    });
    requested.then_some(root).into_iter().collect()
}

/// Builds response entries with the fields that the request asks for.
struct EntryBuilder {
    version: i16,
    synonyms: bool,
    documentation: bool,
}

impl EntryBuilder {
    fn mirror_name(&self, name: &str) -> DescribeConfigsResourceResult {
        let mut shown = message!(DescribeConfigsResourceResult {
            name: MIRROR_NAME.into(),
            value: Some(name.into()),
            read_only: true,
            config_source: DYNAMIC_TOPIC_CONFIG,
        });
        if self.version >= 3 {
            shown.config_type = ConfigType::String.wire();
            let text = "The mirror that copies this topic. It is read-only until its promotion.";
            shown.documentation = self.documentation.then(|| text.into());
        }
        shown
    }

    fn entry(&self, entry: ConfigEntry) -> DescribeConfigsResourceResult {
        let definition = entry.definition;
        let mut shown = message!(DescribeConfigsResourceResult {
            name: definition.name.into(),
            value: entry.value.map(Into::into),
            read_only: entry.read_only,
            config_source: entry.source.wire(),
            is_sensitive: definition.sensitive(),
        });
        if self.synonyms {
            let synonym = |it: chronik_config::ConfigSynonym| {
                message!(DescribeConfigsSynonym {
                    name: it.name.into(),
                    value: it.value.map(Into::into),
                    source: it.source.wire(),
                })
            };
            shown.synonyms = entry.synonyms.into_iter().map(synonym).collect();
        }
        if self.version >= 3 {
            shown.config_type = definition.kind.wire();
            if self.documentation {
                let text = if definition.has_effect() {
                    definition.documentation
                } else {
                    NO_EFFECT
                };
                shown.documentation = Some(text.into());
            }
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{NodeId, TopicId};
    use chronik_core::metadata::{Command, NewTopic};
    use chronik_protocol::EncodeResponse;

    use super::*;
    use crate::test_controller::TestController;
    use crate::testing::{TestBroker, decoded};

    fn of(kind: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsResource {
        message!(DescribeConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configuration_keys: keys.map(|keys| keys.iter().map(|key| (*key).into()).collect()),
        })
    }

    fn send(
        controller: &TestController,
        resources: Vec<DescribeConfigsResource>,
        version: i16,
    ) -> DescribeConfigsResponse {
        let request = message!(DescribeConfigsRequest {
            resources,
            include_synonyms: true,
            include_documentation: true
        });
        let mut results = EncodedList::new(version, version >= 4);
        respond(
            controller.client(),
            Access::UNRESTRICTED,
            &request,
            version,
            &mut results,
        );
        ListResponse::new(DescribeConfigsResponse::default(), results).decoded()
    }

    #[tokio::test]
    async fn error_paths() {
        let controller = TestController::new(&[]);
        for (resource, expected) in [
            (of(2, "none", None), ErrorCode::UnknownTopicOrPartition),
            (of(2, "a/b", None), ErrorCode::InvalidTopicException),
            (of(2, "", None), ErrorCode::InvalidTopicException),
            (of(4, "77777", None), ErrorCode::InvalidRequest),
            (of(4, "one", None), ErrorCode::InvalidRequest),
            (of(8, "77777", None), ErrorCode::InvalidRequest),
            (of(8, "", None), ErrorCode::InvalidRequest),
            (of(16, "", None), ErrorCode::InvalidRequest),
            (of(32, "", None), ErrorCode::InvalidRequest),
            (of(99, "x", None), ErrorCode::InvalidRequest),
        ] {
            let result = &send(&controller, vec![resource.clone()], 4).results[0];
            assert_eq!(
                (result.error_code, result.configs.len()),
                (expected.code(), 0),
                "{resource:?}"
            );
        }
        let has_unknown_type = send(&controller, vec![of(4, "", None), of(0, "x", None)], 4);
        assert!(
            has_unknown_type
                .results
                .iter()
                .all(|it| it.error_code == ErrorCode::InvalidRequest.code())
        );
    }

    #[test]
    fn a_request_cannot_name_any_number_of_groups() {
        let controller = TestController::new(&[]);
        for (count, expected) in [
            (100, ErrorCode::None),
            (MAX_UNREGISTERED_RESOURCES + 1, ErrorCode::InvalidRequest),
        ] {
            let keys = Some(&["consumer.session.timeout.ms"][..]);
            let groups = (0..count).map(|number| of(32, &format!("g{number}"), keys));
            let results = send(&controller, groups.collect(), 4).results;
            assert_eq!(results.len(), count);
            let is_expected = |it: &DescribeConfigsResult| it.error_code == expected.code();
            assert!(results.iter().all(is_expected), "{count} groups");
        }
    }

    #[tokio::test]
    async fn names_choose_and_an_empty_list_chooses_all() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        for (kind, name, keys, count) in [
            (2, "t", None, 37),
            (2, "t", Some(&[][..]), 37),
            (2, "t", Some(&["cleanup.policy", "no.such"][..]), 1),
            (4, "0", None, 350),
            (4, "0", Some(&["num.partitions"][..]), 1),
            (4, "", None, 0),
            (8, "0", None, 1),
            (16, "cm", None, 3),
            (32, "g", None, 21),
        ] {
            let response = send(&controller, vec![of(kind, name, keys)], 4);
            assert_eq!(
                response.results[0].configs.len(),
                count,
                "{kind} {name} {keys:?}"
            );
            assert_eq!(response.results[0].error_message.as_deref(), Some(""));
        }
    }

    #[tokio::test]
    async fn resources_that_share_their_settings_get_the_same_results_as_alone() {
        let controller = TestController::new(&[]);
        for (name, retention) in [("a", None), ("b", Some("1")), ("c", None), ("d", Some("2"))] {
            let own = retention.map(|it: &str| ("retention.ms".to_owned(), it.to_owned()));
            let topic = NewTopic {
                name: name.to_owned(),
                id: TopicId::random(),
                assignment: vec![vec![NodeId::FIRST]],
                configs: own.into_iter().collect(),
            };
            controller.apply(Command::CreateTopic(topic)).await;
        }
        controller.create("e", 1).await;
        let mut resources = ["a", "b", "c", "d", "none"]
            .map(|name| of(2, name, None))
            .to_vec();
        resources.push(of(2, "e", Some(&["retention.ms"])));
        resources.extend(["a", "b", ""].map(|name| of(32, name, None)));
        for version in 1..=4 {
            let alone = |it: &DescribeConfigsResource| {
                send(&controller, vec![it.clone()], version)
                    .results
                    .remove(0)
            };
            let expected: Vec<_> = resources.iter().map(alone).collect();
            assert_eq!(
                send(&controller, resources.clone(), version).results,
                expected
            );
        }
    }

    #[tokio::test]
    async fn a_response_stays_within_the_memory_for_responses() {
        const MEMORY_BYTES: usize = 8 << 20;
        let test = TestBroker::with(&[("chronik.response.memory.bytes", "8388608")]);
        let context = test.context::<DescribeConfigsRequest>(4);
        let describe = async |resources| {
            let request = message!(DescribeConfigsRequest {
                resources,
                include_synonyms: true,
                include_documentation: true,
            });
            let body = handle(&context, request)
                .await
                .encode(4)
                .expect("it is valid");
            let used = test.broker.response_memory.usage().used_bytes;
            (
                decoded::<DescribeConfigsResponse>(&body, 4).results,
                body.len(),
                used,
            )
        };
        let groups = || (0..4000).map(|number| format!("g{number}"));
        let (results, len, used) = describe(groups().map(|it| of(32, &it, None)).collect()).await;
        assert!(results.iter().all(|it| it.configs.len() == 21));
        assert!(
            len > MEMORY_BYTES && (1..MEMORY_BYTES / 4).contains(&used),
            "{len} {used}"
        );

        // A key that is unique keeps the results from being shared.
        let mut keys: Vec<&str> = results[0]
            .configs
            .iter()
            .map(|it| it.name.as_str())
            .collect();
        let names: Vec<String> = groups().collect();
        keys.push("");
        let unshared = names.iter().map(|name| {
            keys[21] = name;
            of(32, name, Some(&keys))
        });
        let (results, _, used) = describe(unshared.collect()).await;
        assert_eq!(used, test.broker.response_memory.max_reservation());
        assert_eq!((results.len(), results[0].configs.len()), (4000, 21));
        let refusal = results[3999].error_message.as_deref().unwrap_or_default();
        assert!(
            refusal.contains("chronik.response.memory.bytes"),
            "{refusal}"
        );
    }

    #[tokio::test]
    async fn every_version_can_be_encoded() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        for version in 1..=4 {
            let response = send(
                &controller,
                vec![of(2, "t", None), of(4, "0", None), of(8, "0", None)],
                version,
            );
            let typed = response.results[0].configs[0].config_type != 0;
            assert_eq!(typed, version >= 3);
            response
                .encode(version)
                .unwrap_or_else(|error| panic!("v{version}: {error}"));
        }
    }
}
