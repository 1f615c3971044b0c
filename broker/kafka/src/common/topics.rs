//! Validates and creates topics: names, replica assignments and settings.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{NodeId, TopicId};
use chronik_config::{Settings, check::check_topic};
use chronik_core::metadata::Capability;
pub(crate) use chronik_core::metadata::placement::MAX_NEW_PARTITIONS;
use chronik_core::metadata::placement::{Replication, place_in};
pub use chronik_core::metadata::topic_names::is_internal;
use chronik_core::metadata::topic_names::{
    self, CLUSTER_METADATA, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC, TopicNameError,
};
use chronik_core::metadata::{Command, Image, NewTopic};
use chronik_protocol::ErrorCode;

use super::controller_client::{ControllerClient, RequestDeadline};
use super::errors::ApiError;
use super::mirrors::ReservedNames;

/// Fails for a topic that must neither be deleted nor get more partitions (rule txn-state-topic).
pub(crate) fn check_partitions_may_change(
    settings: &Settings,
    image: &Image,
    name: &str,
) -> Result<(), ApiError> {
    let consequence = match name {
        _ if settings.is_kept_by_registry(image, name) => {
            "the schema registry is on, and keeps its schemas there"
        }
        TRANSACTION_STATE_TOPIC => "open transactions would never end",
        SHARE_STATE_TOPIC => "share groups would lose their state",
        _ => return Ok(()),
    };
    if image.supports(Capability::Coordinators) {
        let message =
            format!("{name} can neither be deleted nor get more partitions: {consequence}.");
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    Ok(())
}

pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    topic_names::check_name(name).map_err(|error| invalid_topic(&error))
}

fn check_collision(image: &Image, name: &str) -> Result<(), ApiError> {
    topic_names::check_collision(image, name).map_err(|error| invalid_topic(&error))
}

fn invalid_topic(error: &TopicNameError) -> ApiError {
    ApiError::new(ErrorCode::InvalidTopicException, error.to_string())
}

/// A topic that a client wants to create.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestedTopic {
    pub name: String,
    /// −1 for the broker's default.
    pub partitions: i32,
    /// −1 for the broker's default.
    pub replication_factor: i16,
    /// The replicas of each partition, if the client has chosen them.
    pub assignments: Vec<(i32, Vec<i32>)>,
    pub configs: Vec<(String, Option<String>)>,
}

impl RequestedTopic {
    pub(crate) fn partition_count(&self, controller: ControllerClient<'_>) -> i64 {
        match (self.assignments.len(), self.partitions) {
            (0, -1) => i64::from(
                controller
                    .settings
                    .broker(&controller.metadata.image())
                    .num_partitions,
            ),
            (0, given) => i64::from(given.max(0)),
            (assigned, _) => assigned as i64,
        }
    }

    /// Checks the topic, in the same order as Kafka, and assigns the replicas. `image` is the
    /// metadata at the start of the request, so the topics of a request are not checked against
    /// each other.
    pub(crate) fn plan(
        &self,
        controller: ControllerClient<'_>,
        image: &Image,
    ) -> Result<NewTopic, ApiError> {
        if self.name == CLUSTER_METADATA {
            let message = format!("Creation of internal topic {CLUSTER_METADATA} is prohibited.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        check_name(&self.name)?;
        if image.topic(&self.name).is_some() {
            return Err(ApiError::new(
                ErrorCode::TopicAlreadyExists,
                format!("Topic '{}' already exists.", self.name),
            ));
        }
        // Its partitions and settings decide whether a coordinator works, and some can never change.
        if is_internal(&self.name) || controller.settings.is_kept_by_registry(image, &self.name) {
            let message = format!(
                "Creation of internal topic {} is prohibited: the brokers create it from their \
                 settings when it is first needed.",
                self.name
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        check_collision(image, &self.name)?;
        ReservedNames::of(image).check(&self.name)?;
        let configs = self.check_configs(controller, image)?;
        let assignment = if self.assignments.is_empty() {
            self.place_replicas(controller, image, &configs)?
        } else {
            self.requested_assignment(image)?
        };
        controller.check_room(image, &assignment)?;
        let topic = NewTopic {
            name: self.name.clone(),
            id: TopicId::random(),
            assignment,
            configs,
        };
        let rules = controller.settings.topic_rules(image, &self.name);
        rules.check_new(&topic)?;
        Ok(topic)
    }

    /// The command that creates the planned topic.
    pub(crate) fn command(
        &self,
        controller: ControllerClient<'_>,
        image: &Image,
        topic: NewTopic,
    ) -> Command {
        let has_default_replicas = self.replication_factor == -1
            && self.assignments.is_empty()
            && controller.settings.layers(image).has_default_replicas();
        image.creation_of(topic, has_default_replicas)
    }

    pub(crate) async fn create_if_missing(
        &self,
        controller: ControllerClient<'_>,
        deadline: RequestDeadline,
    ) -> Result<(), ApiError> {
        let image = controller.metadata.image();
        let outcome = match self.plan(controller, &image) {
            Ok(topic) => {
                let command = self.command(controller, &image, topic);
                controller.propose(command, deadline).await
            }
            Err(error) => Err(error),
        };
        match outcome {
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => Ok(()),
            other => other,
        }
    }

    fn check_configs(
        &self,
        controller: ControllerClient<'_>,
        image: &Image,
    ) -> Result<Vec<(String, String)>, ApiError> {
        let mut own = BTreeMap::new();
        for (name, value) in &self.configs {
            let Some(value) = value else {
                let message = format!("Null value not supported for topic configs: {name}");
                return Err(ApiError::new(ErrorCode::InvalidConfig, message));
            };
            own.insert(name.clone(), value.clone());
        }
        let layers = controller.settings.layers(image);
        check_topic(&layers, &self.name, &BTreeMap::new(), &own)
            .map_err(|error| ApiError::new(ErrorCode::InvalidConfig, error.to_string()))?;
        Ok(own.into_iter().collect())
    }

    /// Assigns the replicas to nodes.
    fn place_replicas(
        &self,
        controller: ControllerClient<'_>,
        image: &Image,
        configs: &[(String, String)],
    ) -> Result<Vec<Vec<NodeId>>, ApiError> {
        let settings = controller.settings.broker(image);
        let replicas = match self.replication_factor {
            -1 => settings.default_replication_factor,
            given => i32::from(given),
        };
        let partitions = if self.partitions == -1 {
            settings.num_partitions
        } else {
            self.partitions
        };
        if self.replication_factor != -1 && replicas < 1 {
            let message =
                "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        }
        if partitions < 1 {
            let message = "Number of partitions was set to an invalid non-positive value.";
            return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
        }
        let configs = configs.iter().map(|(name, value)| (&**name, &**value));
        place_in(
            image,
            &controller.metadata.full_disks(),
            partitions as usize,
            Replication::of_new_topic(image, configs, replicas.max(0) as usize),
            rand::random::<u32>() as usize,
        )
        .map_err(|error| ApiError::new(ErrorCode::InvalidReplicationFactor, error.to_string()))
    }

    /// Checks the replicas that the client has chosen.
    fn requested_assignment(&self, image: &Image) -> Result<Vec<Vec<NodeId>>, ApiError> {
        for (set, what) in [
            (self.replication_factor != -1, "replication factor"),
            (self.partitions != -1, "numPartitions"),
        ] {
            if set {
                let message = format!(
                    "A manual partition assignment was specified, but {what} was not set to -1."
                );
                return Err(ApiError::new(ErrorCode::InvalidRequest, message));
            }
        }
        let refuse =
            |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        let mut by_partition = BTreeMap::new();
        for (partition, replicas) in &self.assignments {
            let replicas =
                check_assignment(image, replicas, by_partition.values().next().map(Vec::len))?;
            if by_partition.insert(*partition, replicas).is_some() {
                return refuse(format!(
                    "Found multiple manual partition assignments for partition {partition}"
                ));
            }
        }
        if !by_partition
            .keys()
            .copied()
            .eq(0..by_partition.len() as i32)
        {
            return refuse(
                "partitions should be a consecutive 0-based integer sequence".to_owned(),
            );
        }
        Ok(by_partition.into_values().collect())
    }
}

/// Checks the replicas that a client has chosen for a new partition. `count` is the number of
/// replicas of the other partitions.
pub(crate) fn check_assignment(
    image: &Image,
    replicas: &[i32],
    count: Option<usize>,
) -> Result<Vec<NodeId>, ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    let ids = check_replicas(image, replicas)?;
    if let Some(count) = count.filter(|count| *count != replicas.len()) {
        return refuse(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with \
             the others, which have {count} replica(s).",
            replicas.len()
        ));
    }
    if ids
        .iter()
        .all(|id| image.node(*id).is_some_and(|node| node.fenced))
    {
        return refuse(
            "All brokers specified in the manual partition assignment are fenced or unknown."
                .to_owned(),
        );
    }
    Ok(ids)
}

/// Checks that there are replicas, that their nodes are registered, and that there are no
/// duplicates.
pub(crate) fn check_replicas(image: &Image, replicas: &[i32]) -> Result<Vec<NodeId>, ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    if replicas.is_empty() {
        return refuse(
            "The manual partition assignment includes an empty replica list.".to_owned(),
        );
    }
    let mut ids = Vec::with_capacity(replicas.len());
    let mut seen = BTreeSet::new();
    for replica in replicas {
        let node = NodeId::try_from(*replica)
            .ok()
            .and_then(|id| image.node(id));
        let Some(node) = node else {
            return refuse(format!(
                "The manual partition assignment includes broker {replica}, but no such broker is registered."
            ));
        };
        if !seen.insert(node.id) {
            return refuse(format!(
                "The manual partition assignment includes the broker {replica} more than once."
            ));
        }
        ids.push(node.id);
    }
    Ok(ids)
}

/// Creates a topic with the default settings, unless it exists.
pub(crate) async fn create_if_missing(
    controller: ControllerClient<'_>,
    name: &str,
    deadline: RequestDeadline,
) -> Result<(), ApiError> {
    let requested = RequestedTopic {
        name: name.to_owned(),
        partitions: -1,
        replication_factor: -1,
        ..RequestedTopic::default()
    };
    requested.create_if_missing(controller, deadline).await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::test_controller::TestController;

    #[test]
    fn names() {
        for good in [
            "a",
            "a.b_c-D9",
            "__consumer_offsets",
            "...",
            &"x".repeat(249),
        ] {
            assert_eq!(check_name(good), Ok(()), "{good}");
        }
        for bad in [
            "",
            ".",
            "..",
            "a/b",
            "a b",
            "ä",
            "__meta",
            "__commit",
            "a\0",
            &"x".repeat(250),
        ] {
            let error = check_name(bad).expect_err(bad);
            assert_eq!(error.code, ErrorCode::InvalidTopicException, "{bad}");
        }
    }

    #[tokio::test]
    async fn names_that_differ_only_in_dots_and_underscores_collide() {
        let controller = TestController::new(&[]);
        for name in ["a.b_c", "plain"] {
            controller.create(name, 1).await;
        }
        let refused = |name: &str| check_collision(&controller.image(), name).is_err();
        assert!(refused("a_b_c") && refused("a.b.c") && refused("a_b.c"));
        assert!(!refused("a.b-c") && !refused("a.b_d") && !refused("a_b") && !refused("plains"));
    }

    #[tokio::test]
    async fn a_missing_topic_gets_the_brokers_defaults_once() {
        let controller = TestController::new(&[("num.partitions", "7")]);
        for _ in 0..2 {
            let deadline = RequestDeadline::after(Duration::from_secs(5));
            create_if_missing(controller.client(), "t", deadline)
                .await
                .expect("one node is enough, and again is fine");
        }
        assert_eq!(
            controller
                .image()
                .topic("t")
                .map(|topic| topic.partitions.len()),
            Some(7)
        );
    }
}
