//! Validates and applies changes of dynamic settings. `AlterConfigs` replaces all settings of a
//! resource. `IncrementalAlterConfigs` changes single settings.

use std::collections::{BTreeSet, HashMap};

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_config::check::{
    CheckError, ConfigOverrides, check_broker, check_client_match, check_client_metrics,
    check_group, check_topic,
};
use chronik_config::topic_rules::{check_topic_defaults, is_of_cluster};
use chronik_config::{
    CLIENT_METRICS_DEFINITIONS, ConfigDefinition, ConfigType, dynamic_broker_definition,
    group_definition, topic_definition,
};
use chronik_core::metadata::deletion_protection::DELETION_PROTECTION;
use chronik_core::metadata::{Command, ConfigChange, ConfigResource, Image, MIN_INSYNC_REPLICAS};
use chronik_protocol::ErrorCode;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};

use super::controller_client::{ControllerClient, RequestDeadline};
use super::errors::ApiError;
use super::mirrors::check_not_mirrored;
use super::topics::check_name;
use crate::authorization::{Access, denial};

/// The resource types on the wire, as in Kafka's `ConfigResource.Type`.
pub(crate) mod resource_type {
    pub(crate) const TOPIC: i8 = 2;
    pub(crate) const BROKER: i8 = 4;
    pub(crate) const BROKER_LOGGER: i8 = 8;
    pub(crate) const CLIENT_METRICS: i8 = 16;
    pub(crate) const GROUP: i8 = 32;
}

/// An operation on a setting, as in Kafka's `AlterConfigOp.OpType`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ConfigOperation {
    Set(String),
    /// Removes the value, so that the default applies.
    Delete,
    /// Adds items to a list.
    Append(String),
    /// Removes items from a list.
    Subtract(String),
}

/// A change of the settings of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ConfigAlteration {
    /// Replaces all settings.
    Replace(Vec<(String, Option<String>)>),
    /// Changes single settings.
    Change(Vec<(String, ConfigOperation)>),
}

/// Checks an operation on the settings of a resource. Those that belong to no topic and no group
/// are the cluster's.
pub(crate) fn authorize(
    access: Access<'_>,
    operation: AclOperation,
    kind: i8,
    name: &str,
) -> Result<(), ApiError> {
    let resource = match kind {
        resource_type::TOPIC => Resource::Topic(name),
        resource_type::GROUP => Resource::Group(name),
        _ => Resource::Cluster,
    };
    access.authorize(operation, resource).map_err(denial)
}

/// Checks that a resource exists and that its settings can be changed here.
pub(crate) fn resource(
    controller: ControllerClient<'_>,
    image: &Image,
    kind: i8,
    name: &str,
) -> Result<ConfigResource, ApiError> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    match kind {
        resource_type::TOPIC | resource_type::GROUP | resource_type::CLIENT_METRICS
            if name.is_empty() =>
        {
            invalid("Resources of this type have no default: the name is empty.".to_owned())
        }
        resource_type::TOPIC => {
            check_name(name)?;
            if image.topic(name).is_none() {
                let message = format!("The topic '{name}' does not exist.");
                return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
            }
            Ok(ConfigResource::Topic(name.into()))
        }
        resource_type::BROKER if name.is_empty() => Ok(ConfigResource::BrokerDefault),
        resource_type::BROKER => match name.parse::<i32>() {
            Err(_) => invalid(format!("Node id must be an integer, but it is: {name}")),
            Ok(id) if id != controller.settings.node().get() => invalid(format!(
                "Unexpected broker id, expected {}, but received {name}",
                controller.settings.node()
            )),
            Ok(_) => Ok(ConfigResource::Broker(controller.settings.node())),
        },
        resource_type::GROUP => Ok(ConfigResource::Group(name.into())),
        resource_type::CLIENT_METRICS => Ok(ConfigResource::ClientMetrics(name.into())),
        resource_type::BROKER_LOGGER => invalid(
            "Log levels are not changed by requests: see the broker's log setting.".to_owned(),
        ),
        other => invalid(format!("Unknown resource type {other}")),
    }
}

/// Checks an alteration and applies it, unless `validate_only` is set.
pub(crate) async fn alter(
    controller: ControllerClient<'_>,
    resource: &ConfigResource,
    alteration: &ConfigAlteration,
    validate_only: bool,
    deadline: RequestDeadline,
) -> Result<(), ApiError> {
    let image = controller.metadata.image();
    let current: ConfigOverrides = image
        .configs(resource)
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let updated = apply_alteration(resource, &current, alteration)?;
    check(controller, &image, resource, &current, &updated)?;
    let mut changes = changes(alteration, &current, &updated);
    keep_mirrored_settings(&image, resource, &current, &mut changes)?;
    if validate_only || changes.is_empty() {
        return Ok(());
    }
    controller
        .propose(
            Command::SetConfigs {
                resource: resource.clone(),
                changes,
            },
            deadline,
        )
        .await
}

/// Leaves only the changes of a mirror topic's local settings. The others follow the source's
/// (mirroring rule 13), so a request may at most repeat their values.
fn keep_mirrored_settings(
    image: &Image,
    resource: &ConfigResource,
    current: &ConfigOverrides,
    changes: &mut Vec<ConfigChange>,
) -> Result<(), ApiError> {
    let ConfigResource::Topic(name) = resource else {
        return Ok(());
    };
    let Some(topic) = image.topic(name).filter(|it| image.is_mirror_topic(it.id)) else {
        return Ok(());
    };
    for (name, value) in
        changes.extract_if(.., |(name, _)| !image.may_change_setting(topic.id, name))
    {
        if current.get(&name) != value.as_ref() {
            check_not_mirrored(image, topic.id, &format!("Change {name}"))?;
        }
    }
    Ok(())
}

/// Returns the settings after the alteration.
fn apply_alteration(
    resource: &ConfigResource,
    current: &ConfigOverrides,
    alteration: &ConfigAlteration,
) -> Result<ConfigOverrides, ApiError> {
    match alteration {
        ConfigAlteration::Replace(settings) => {
            check_unique(settings.iter().map(|(name, _)| name))?;
            let value = |(name, value): &(String, Option<String>)| match value {
                Some(value) => Ok((name.clone(), value.clone())),
                None => Err(null_value_error(name)),
            };
            // A tool that knows only Kafka's settings must not end a protection or a rule by leaving it out.
            let kept = (current.iter())
                .filter(|(name, _)| *name == DELETION_PROTECTION || is_of_cluster(name))
                .map(|(name, value)| Ok((name.clone(), value.clone())));
            kept.chain(settings.iter().map(value)).collect()
        }
        ConfigAlteration::Change(changes) => {
            check_unique(changes.iter().map(|(name, _)| name))?;
            let mut updated = current.clone();
            for (name, operation) in changes {
                match operation {
                    ConfigOperation::Set(value) => {
                        updated.insert(name.clone(), value.clone());
                    }
                    ConfigOperation::Delete => {
                        updated.remove(name);
                    }
                    ConfigOperation::Append(items) | ConfigOperation::Subtract(items) => {
                        let mut list = list_items(resource, current, name, operation)?;
                        change_list(
                            &mut list,
                            items,
                            matches!(operation, ConfigOperation::Append(_)),
                        );
                        updated.insert(name.clone(), list.join(","));
                    }
                }
            }
            Ok(updated)
        }
    }
}

/// The error for a null value that must not be null.
pub(crate) fn null_value_error(name: &str) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidRequest,
        format!("Null value not supported for : {name}"),
    )
}

fn check_unique<'a>(names: impl Iterator<Item = &'a String>) -> Result<(), ApiError> {
    let mut counts: HashMap<&String, usize> = HashMap::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    if counts.values().any(|count| *count > 1) {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "Error due to duplicate config keys",
        ));
    }
    Ok(())
}

/// Returns the items of a list setting. If the resource has no value, these are the items of the
/// default.
fn list_items(
    resource: &ConfigResource,
    current: &ConfigOverrides,
    name: &str,
    operation: &ConfigOperation,
) -> Result<Vec<String>, ApiError> {
    let definition = definition(resource, name).filter(|it| it.kind == ConfigType::List);
    let Some(definition) = definition else {
        let what = if matches!(operation, ConfigOperation::Append(_)) {
            "APPEND to"
        } else {
            "SUBTRACT from"
        };
        let message = format!("Can't {what} key {name} because its type is not LIST.");
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    };
    let text = current
        .get(name)
        .map(String::as_str)
        .or(definition.default)
        .unwrap_or_default();
    Ok(split_list(text))
}

fn split_list(text: &str) -> Vec<String> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
        .map(str::to_owned)
        .collect()
}

fn change_list(list: &mut Vec<String>, changed: &str, append: bool) {
    for item in split_list(changed) {
        if !append {
            list.retain(|other| *other != item);
        } else if !list.contains(&item) {
            list.push(item);
        }
    }
}

fn definition(resource: &ConfigResource, name: &str) -> Option<&'static ConfigDefinition> {
    let find = |table: &'static [ConfigDefinition]| table.iter().find(|it| it.name == name);
    match resource {
        ConfigResource::Topic(_) => topic_definition(name),
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => {
            dynamic_broker_definition(name)
        }
        ConfigResource::Group(_) => group_definition(name),
        ConfigResource::ClientMetrics(_) => find(CLIENT_METRICS_DEFINITIONS),
    }
}

fn check(
    controller: ControllerClient<'_>,
    image: &Image,
    resource: &ConfigResource,
    current: &ConfigOverrides,
    updated: &ConfigOverrides,
) -> Result<(), ApiError> {
    let layers = controller.settings.layers(image);
    let with = |code: ErrorCode| move |error: CheckError| ApiError::new(code, error.to_string());
    match resource {
        ConfigResource::Topic(topic) => {
            check_topic(&layers, topic, current, updated)
                .map_err(with(ErrorCode::InvalidConfig))?;
            let rules = controller.settings.topic_rules(image, topic);
            Ok(rules.check_settings(current, updated)?)
        }
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => {
            let is_default = *resource == ConfigResource::BrokerDefault;
            check_broker(&layers, updated, is_default).map_err(with(ErrorCode::InvalidRequest))?;
            check_min_insync_replicas(is_default, current, updated)?;
            Ok(check_topic_defaults(&layers, updated, is_default)?)
        }
        ConfigResource::Group(_) => {
            // Releases up to 0.3 accepted any name, which must not keep other settings from changing.
            let (mut checked, name) = (updated.clone(), "errors.deadletterqueue.topic.name");
            if current.get(name) == updated.get(name) {
                checked.remove(name);
            }
            check_group(&layers, &checked).map_err(with(ErrorCode::InvalidConfig))
        }
        ConfigResource::ClientMetrics(_) => {
            check_client_metrics(updated).map_err(|error| {
                let code = client_metrics_error_code(&error, updated);
                with(code)(error)
            })?;
            let patterns = updated.get("match").map_or("", String::as_str);
            check_client_match(patterns).map_err(with(ErrorCode::InvalidConfig))
        }
    }
}

/// In Kafka, only a value of the wrong type is an invalid config. An unknown name, or a number out of
/// its range, is an invalid request.
fn client_metrics_error_code(error: &CheckError, updated: &ConfigOverrides) -> ErrorCode {
    let is_number = |name| {
        updated
            .get(name)
            .is_some_and(|it: &String| it.trim().parse::<i32>().is_ok())
    };
    match error {
        CheckError::InvalidValue(invalid) if !is_number(invalid.name) => ErrorCode::InvalidConfig,
        _ => ErrorCode::InvalidRequest,
    }
}

/// With eligible leader replicas (KIP-966), this is a setting of the cluster. Brokers cannot have
/// their own value, and as in Kafka it cannot be removed.
fn check_min_insync_replicas(
    is_default: bool,
    current: &ConfigOverrides,
    updated: &ConfigOverrides,
) -> Result<(), ApiError> {
    let refuse = |message: &str| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    match (
        current.get(MIN_INSYNC_REPLICAS),
        updated.get(MIN_INSYNC_REPLICAS),
    ) {
        (Some(_), None) if is_default => {
            refuse("The cluster's min.insync.replicas cannot be removed.")
        }
        (before, after) if !is_default && before != after => {
            refuse("min.insync.replicas is a setting of the cluster: a broker cannot have its own.")
        }
        _ => Ok(()),
    }
}

/// Returns a change for each setting that the alteration covers. This includes settings that have
/// their new value already: this node may have an old image, and the cluster another value.
fn changes(
    alteration: &ConfigAlteration,
    current: &ConfigOverrides,
    updated: &ConfigOverrides,
) -> Vec<ConfigChange> {
    let names: BTreeSet<&String> = match alteration {
        ConfigAlteration::Replace(_) => current.keys().chain(updated.keys()).collect(),
        ConfigAlteration::Change(changes) => changes.iter().map(|(name, _)| name).collect(),
    };
    names
        .into_iter()
        .map(|name| (name.clone(), updated.get(name).cloned()))
        .collect()
}

/// The alteration of a resource in a request.
pub(crate) struct ResourceAlteration<'a> {
    /// The resource type on the wire.
    pub kind: i8,
    pub name: &'a str,
    /// The alteration, or an error if it is invalid.
    pub alteration: Result<ConfigAlteration, ApiError>,
}

/// How many resources of a request are altered at once. Each waits until its change is committed.
const CONCURRENT_ALTERATIONS: usize = 64;

/// Alters each resource independently. Duplicate resources are rejected.
pub(crate) async fn alter_each(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    resources: Vec<ResourceAlteration<'_>>,
    validate_only: bool,
    deadline: RequestDeadline,
) -> Vec<Result<(), ApiError>> {
    let mut counts: HashMap<(i8, &str), usize> = HashMap::new();
    for ResourceAlteration { kind, name, .. } in &resources {
        *counts.entry((*kind, *name)).or_default() += 1;
    }
    let alterations = resources.into_iter().map(|mut resource| {
        let allowed = authorize(
            access,
            AclOperation::AlterConfigs,
            resource.kind,
            resource.name,
        );
        resource.alteration = allowed.and(resource.alteration);
        let is_duplicate = counts[&(resource.kind, resource.name)] > 1;
        alter_one(controller, resource, is_duplicate, validate_only, deadline).boxed()
    });
    let alterations: Vec<BoxFuture<'_, _>> = alterations.collect();
    stream::iter(alterations)
        .buffered(CONCURRENT_ALTERATIONS)
        .collect()
        .await
}

async fn alter_one(
    controller: ControllerClient<'_>,
    ResourceAlteration {
        kind,
        name,
        alteration,
    }: ResourceAlteration<'_>,
    is_duplicate: bool,
    validate_only: bool,
    deadline: RequestDeadline,
) -> Result<(), ApiError> {
    if is_duplicate {
        return Err(duplicate_resource());
    }
    let alteration = alteration?;
    let resource = resource(controller, &controller.metadata.image(), kind, name)?;
    alter(controller, &resource, &alteration, validate_only, deadline).await
}

fn duplicate_resource() -> ApiError {
    ApiError::new(
        ErrorCode::InvalidRequest,
        "Each resource must appear at most once.",
    )
}
