//! A metadata plane in memory with settings, for the tests of the admin APIs.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, PartitionIndex, TopicPartition};
use chronik_config::{Settings, load};
use chronik_core::metadata::testing::{InMemoryMetadata, node};
use chronik_core::metadata::{
    AlterPartition, Command, Image, MetadataPlane, Move, PartitionRegistration,
};

use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::topics::RequestedTopic;

/// A cluster with one node, node 0.
pub(crate) struct TestController {
    pub metadata: Arc<InMemoryMetadata>,
    pub settings: Settings,
}

impl TestController {
    pub(crate) fn new(settings: &[(&str, &str)]) -> Self {
        let given = settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let settings = Settings::new(load(None, [], given).expect("the test's settings are valid"));
        Self {
            metadata: InMemoryMetadata::new(),
            settings,
        }
    }

    pub(crate) fn client(&self) -> ControllerClient<'_> {
        ControllerClient {
            request: None,
            metadata: &*self.metadata,
            settings: &self.settings,
            throttle: None,
        }
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.metadata.image()
    }

    /// Creates a topic with one replica for each partition.
    pub(crate) async fn create(&self, name: &str, partitions: i32) {
        let requested = RequestedTopic {
            name: name.to_owned(),
            partitions,
            replication_factor: 1,
            ..RequestedTopic::default()
        };
        let topic = requested
            .plan(self.client(), &self.image())
            .expect("the test's topic is valid");
        let deadline = RequestDeadline::after(Duration::from_secs(5));
        self.client()
            .propose(Command::CreateTopic(topic), deadline)
            .await
            .expect("created");
    }

    pub(crate) async fn with_nodes(count: i32) -> Self {
        let controller = Self::new(&[]);
        for id in 1..count {
            controller
                .apply(Command::RegisterNode {
                    node: node(id),
                    acked_may_be_lost: false,
                })
                .await;
        }
        controller
    }

    pub(crate) async fn create_with(&self, name: &str, partitions: i32, replication_factor: i16) {
        let requested = RequestedTopic {
            name: name.to_owned(),
            partitions,
            replication_factor,
            ..RequestedTopic::default()
        };
        let topic = requested
            .plan(self.client(), &self.image())
            .expect("the test's topic is valid");
        self.apply(Command::CreateTopic(topic)).await;
    }

    pub(crate) fn registration(&self, topic: &str, partition: i32) -> Arc<PartitionRegistration> {
        let image = self.image();
        let topic = image.topic(topic).expect("the test's topic is there");
        Arc::clone(&topic.partitions[partition as usize])
    }

    pub(crate) fn replicas(&self, topic: &str, partition: i32) -> Vec<i32> {
        self.registration(topic, partition)
            .replicas
            .iter()
            .copied()
            .map(NodeId::get)
            .collect()
    }

    /// Starts a reassignment.
    pub(crate) async fn reassign(&self, topic: &str, partition: i32, replicas: &[i32]) {
        let target = replicas.iter().copied().map(NodeId::new).collect();
        let partition = self.partition(topic, partition);
        self.apply(Command::BeginReassignment(vec![Move {
            partition,
            target,
            partition_epoch: None,
        }]))
        .await;
    }

    /// Fences a node and registers it again.
    pub(crate) async fn restart(&self, id: i32) {
        let epoch = self
            .image()
            .node(NodeId::new(id))
            .expect("the test's node is registered")
            .epoch;
        self.apply(Command::FenceNode {
            node: NodeId::new(id),
            epoch,
        })
        .await;
        self.apply(Command::RegisterNode {
            node: node(id),
            acked_may_be_lost: false,
        })
        .await;
    }

    /// Adds all replicas of a partition to the ISR.
    pub(crate) async fn catch_up(&self, topic: &str, partition: i32) {
        let image = self.image();
        let now = self.registration(topic, partition);
        let epoch = |node: &NodeId| {
            image
                .node(*node)
                .expect("the test's node is registered")
                .epoch
        };
        let leader = now.leader.expect("the test's partition has a leader");
        let change = AlterPartition {
            partition: self.partition(topic, partition),
            leader,
            leader_broker_epoch: epoch(&leader),
            leader_epoch: now.leader_epoch,
            partition_epoch: now.partition_epoch,
            isr: now
                .replicas
                .iter()
                .map(|node| (*node, epoch(node)))
                .collect(),
            ends_leader_epoch: false,
        };
        self.apply(Command::AlterPartition(change)).await;
    }

    fn partition(&self, topic: &str, partition: i32) -> TopicPartition {
        let topic = self
            .image()
            .topic(topic)
            .expect("the test's topic is there")
            .id;
        TopicPartition {
            topic,
            partition: PartitionIndex::new(partition),
        }
    }

    pub(crate) async fn apply(&self, command: Command) {
        let outcome = self
            .metadata
            .propose(command.clone())
            .await
            .expect("applied at once");
        assert_eq!(outcome.refused(), None, "{command:?}");
    }
}
