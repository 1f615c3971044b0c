//! Which topics may take dead letters, and their automatic creation.
//!
//! No ACL is checked, because it is a node that writes. As in Kafka, a group can only write to a
//! topic that allows it, and whose name has the cluster's prefix.

use std::time::Duration;

use chronik_base::ids::{NodeId, PartitionIndex, TopicPartition};
use chronik_config::Settings;
use chronik_config::check::check_dead_letter_topic_name;
use chronik_coordinator::CoordinatorContext;
use chronik_core::metadata::Image;

use super::DeadLetterError;
use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::topics::RequestedTopic;

const CREATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The partition that takes the dead letters of a share partition.
pub(super) struct Destination {
    pub(super) partition: TopicPartition,
    pub(super) leader: NodeId,
    pub(super) max_message_bytes: usize,
}

/// Checks that a topic may take dead letters. One that does not exist needs only a suitable name.
pub(super) fn check(settings: &Settings, image: &Image, name: &str) -> Result<(), DeadLetterError> {
    // Earlier versions stored names without checking them.
    check_dead_letter_topic_name(name)?;
    let prefix = &settings
        .broker(image)
        .errors_deadletterqueue_topic_name_prefix;
    if !name.starts_with(prefix.as_str()) {
        return Err(DeadLetterError::WrongPrefix(name.into(), prefix.clone()));
    }
    if settings.is_kept_by_registry(image, name) {
        return Err(DeadLetterError::KeptByRegistry(name.into()));
    }
    if image.topic(name).is_some()
        && !settings
            .topic(image, name)
            .errors_deadletterqueue_group_enable
    {
        return Err(DeadLetterError::NotEnabled(name.into()));
    }
    Ok(())
}

/// Finds the partition of the topic `name` for the records of the partition `source`. Creates the
/// topic if the cluster's settings allow that.
pub(super) async fn find(
    node: &CoordinatorContext,
    name: &str,
    source: PartitionIndex,
) -> Result<Destination, DeadLetterError> {
    let mut image = node.metadata.image();
    let broker = node.settings.broker(&image);
    if image.topic(name).is_none() && broker.errors_deadletterqueue_auto_create_topics_enable {
        check(&node.settings, &image, name)?;
        create(node, name).await?;
        image = node.metadata.image();
    }
    check(&node.settings, &image, name)?;
    let topic = image.topic(name);
    let topic = topic.ok_or_else(|| DeadLetterError::Missing(name.into()))?;
    let index = source.get() as usize % topic.partitions.len();
    let (partition, registration) = topic.indexed().nth(index).expect("the index is in range");
    let leader = registration.leader;
    Ok(Destination {
        partition,
        leader: leader.ok_or_else(|| DeadLetterError::NoLeader(name.into(), index))?,
        max_message_bytes: node.settings.topic(&image, name).max_message_bytes as usize,
    })
}

async fn create(node: &CoordinatorContext, name: &str) -> Result<(), DeadLetterError> {
    let configs = [
        ("errors.deadletterqueue.group.enable", "true"),
        ("message.timestamp.type", "CreateTime"),
    ];
    let topic = RequestedTopic {
        name: name.to_owned(),
        partitions: -1,
        replication_factor: -1,
        configs: Vec::from(configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned())))),
        ..RequestedTopic::default()
    };
    let controller = ControllerClient {
        metadata: &*node.metadata,
        settings: &node.settings,
        throttle: None,
        request: None,
    };
    let created = topic.create_if_missing(controller, RequestDeadline::after(CREATION_TIMEOUT));
    created.await.map_err(|error| {
        let reason = error.message.unwrap_or_else(|| format!("{:?}", error.code));
        DeadLetterError::NotCreated(name.into(), reason)
    })
}
