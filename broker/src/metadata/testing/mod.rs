//! Helpers for tests: a metadata plane in memory, and a state machine with short functions for its
//! commands.

use std::cell::Cell;
use std::sync::Arc;

use chronik_base::ids::{BrokerEpoch, NodeId, PartitionIndex, TopicId, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::metadata::{
    AlterPartition, ClusterVersion, Command, Feature, FeatureUpdate, Image, MetadataPlane, Move,
    NewTopic, Node, Outcome, PartitionRegistration, Proposal, State, Timeline, TimelineCommand,
};

mod leaderless;
mod member;
pub mod mirror;
mod security;

pub use leaderless::LeaderlessMetadata;
pub use member::TestMember;

pub use self::security::security_commands;

thread_local! {
    /// A bug that the simulation can plant: a node that registers with a new data directory stays in
    /// the ISRs.
    pub static WIPED_ELECTABLE: Cell<bool> = const { Cell::new(false) };
    /// Another one: `CommitRemoteLogs` is accepted from a deposed leader.
    pub static NO_UPLOAD_EPOCH_CHECK: Cell<bool> = const { Cell::new(false) };
    /// Another one: a cluster with a mirror keeps giving out the producer ids that its source uses.
    pub static COLLIDING_PRODUCER_IDS: Cell<bool> = const { Cell::new(false) };
    /// Another one: the controller tells each node that the majority has its time.
    pub static CONFIRMS_ANY_CLOCK: Cell<bool> = const { Cell::new(false) };
}

/// A metadata plane without Raft, which applies each command at once.
pub struct InMemoryMetadata {
    state: Mutex<State>,
    images: watch::Sender<Arc<Image>>,
}

impl InMemoryMetadata {
    /// A cluster with one registered node, whose id is 0.
    pub fn new() -> Arc<Self> {
        Self::at(ClusterVersion::NEWEST)
    }

    /// Like `new`, with this cluster version.
    pub fn at(version: ClusterVersion) -> Arc<Self> {
        let mut state = State::new(Image::empty_at("test-cluster", version));
        state.apply(
            1,
            Command::RegisterNode {
                node: node(0),
                acked_may_be_lost: false,
            },
        );
        Self::with_state(state)
    }

    /// A cluster that continues from this state.
    pub fn with_state(state: State) -> Arc<Self> {
        Arc::new(Self {
            images: watch::Sender::new(state.image()),
            state: Mutex::new(state),
        })
    }
}

impl MetadataPlane for InMemoryMetadata {
    fn image(&self) -> Arc<Image> {
        Arc::clone(&self.images.borrow())
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        self.images.subscribe()
    }

    fn propose(&self, command: Command) -> Proposal<'_> {
        let mut state = self.state.lock();
        let index = state.image().index() + 1;
        let outcome = state.apply(index, command);
        member::grant_target_roles(&mut state);
        self.images.send_replace(state.image());
        Box::pin(std::future::ready(Ok(outcome)))
    }

    fn propose_in(&self, _term: u64, command: Command) -> Proposal<'_> {
        self.propose(command)
    }

    fn leader(&self) -> Option<NodeId> {
        Some(NodeId::FIRST)
    }
}

/// A node as it registers itself.
pub fn node(id: i32) -> Node {
    Node {
        id: NodeId::new(id),
        directory: uuid::Uuid::from_u128(0x1000 + id as u128),
        epoch: BrokerEpoch::FIRST,
        fenced: false,
        stopping: false,
        host: format!("node{id}.example"),
        port: 9092,
        wal: None,
        grpc: None,
        rack: None,
        version: "0.1.0".to_owned(),
        newest_version: ClusterVersion::NEWEST,
    }
}

/// The command that lowers the level of a feature.
pub fn downgrade(feature: Feature, level: i16) -> Command {
    Command::UpdateFeatures(vec![FeatureUpdate {
        feature,
        level,
        downgrade: true,
    }])
}

/// The commands that give a cluster the first timeline.
pub fn claim_commands() -> [Command; 2] {
    let (token, object) = (uuid::Uuid::from_u128(0xc1), uuid::Uuid::from_u128(0xc2));
    let begin = TimelineCommand::Begin {
        token,
        replaces: None,
    };
    [begin, TimelineCommand::Confirm { token, object }].map(Command::Timeline)
}

pub fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId::new).collect()
}

/// A state machine with the next Raft index for each command.
#[derive(Debug, Clone)]
pub struct Cluster(pub State);

impl Cluster {
    /// A cluster with this many nodes, starting at id 0, and without topics.
    pub fn of(nodes: i32) -> Self {
        Self::at(ClusterVersion::NEWEST, nodes)
    }

    /// Like `of`, with this cluster version.
    pub fn at(version: ClusterVersion, nodes: i32) -> Self {
        let mut cluster = Self(State::new(Image::empty_at("cluster", version)));
        for id in 0..nodes {
            cluster.register(node(id), false);
        }
        cluster
    }

    pub fn image(&self) -> Arc<Image> {
        self.0.image()
    }

    pub fn apply(&mut self, command: Command) -> Outcome {
        self.0.apply(self.0.index() + 1, command)
    }

    /// Applies a command that must succeed.
    pub fn done(&mut self, command: Command) {
        assert_eq!(self.apply(command.clone()), Outcome::Done, "{command:?}");
    }

    pub fn register(&mut self, node: Node, acked_may_be_lost: bool) -> Outcome {
        self.apply(Command::RegisterNode {
            node,
            acked_may_be_lost,
        })
    }

    pub fn topic_id(number: u128) -> TopicId {
        TopicId::from_uuid(uuid::Uuid::from_u128(number)).expect("not nil")
    }

    /// Creates a topic with these replicas for each partition.
    pub fn create(
        &mut self,
        name: &str,
        id: u128,
        assignment: &[&[i32]],
        min_insync_replicas: u32,
    ) {
        self.done(Command::CreateTopic(NewTopic {
            name: name.to_owned(),
            id: Self::topic_id(id),
            assignment: assignment.iter().map(|replicas| ids(replicas)).collect(),
            configs: vec![(
                "min.insync.replicas".to_owned(),
                min_insync_replicas.to_string(),
            )],
        }));
    }

    pub fn epoch(&self, id: i32) -> BrokerEpoch {
        self.image()
            .node(NodeId::new(id))
            .expect("registered")
            .epoch
    }

    pub fn fence(&mut self, id: i32) {
        let epoch = self.epoch(id);
        self.done(Command::FenceNode {
            node: NodeId::new(id),
            epoch,
        });
    }

    pub fn unfence(&mut self, id: i32) {
        let epoch = self.epoch(id);
        self.done(Command::UnfenceNode {
            node: NodeId::new(id),
            epoch,
        });
    }

    pub fn begin_stop(&mut self, id: i32) {
        let epoch = self.epoch(id);
        self.done(Command::BeginStop {
            node: NodeId::new(id),
            epoch,
        });
    }

    /// Publishes the address of a node's first listener, and whether a second one still lacks its own.
    pub fn set_awaits_addresses(&mut self, id: i32, awaits_addresses: bool) {
        let Node { host, port, .. } = node(id);
        self.done(Command::SetEndpoints {
            node: NodeId::new(id),
            epoch: self.epoch(id),
            endpoints: [("INNER".into(), crate::metadata::Endpoint { host, port })].into(),
            awaits_addresses,
        });
    }

    /// Claims the first timeline, so that uploads and backups are accepted.
    pub fn own_store(&mut self) -> Timeline {
        for command in claim_commands() {
            self.done(command);
        }
        Timeline::FIRST
    }

    /// Makes these nodes the only voters of the Raft group.
    pub fn set_voters(&mut self, voters: &[i32]) {
        self.0.set_voting_roles(
            voters
                .iter()
                .map(|&voter| (NodeId::new(voter), crate::metadata::VotingRole::Voter)),
        );
    }

    /// The first partition of the topic.
    pub fn partition(&self, topic: &str) -> PartitionRegistration {
        let image = self.image();
        PartitionRegistration::clone(&image.topic(topic).expect("created").partitions[0])
    }

    pub fn first_partition_of(&self, topic: &str) -> TopicPartition {
        let topic = self.image().topic(topic).expect("created").id;
        TopicPartition {
            topic,
            partition: PartitionIndex::FIRST,
        }
    }

    /// The command by which the partition's leader would propose this ISR now.
    pub fn proposal(&self, topic: &str, isr: &[i32]) -> AlterPartition {
        let partition = self.partition(topic);
        let leader = partition.leader.expect("led");
        AlterPartition {
            partition: self.first_partition_of(topic),
            leader,
            leader_broker_epoch: self.epoch(leader.get()),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: isr
                .iter()
                .map(|&id| (NodeId::new(id), self.epoch(id)))
                .collect(),
            ends_leader_epoch: false,
        }
    }

    pub fn set_isr(&mut self, topic: &str, isr: &[i32]) {
        let change = self.proposal(topic, isr);
        self.done(Command::AlterPartition(change));
    }

    /// Starts to reassign the topic's first partition.
    pub fn reassign(&mut self, topic: &str, target: &[i32]) -> Outcome {
        let (partition, target) = (self.first_partition_of(topic), ids(target));
        self.apply(Command::BeginReassignment(vec![Move {
            partition,
            target,
            partition_epoch: None,
        }]))
    }

    /// Tries to complete the reassignment of the topic's first partition.
    pub fn complete(&mut self, topic: &str) -> Outcome {
        let (partition, partition_epoch) = (
            self.first_partition_of(topic),
            self.partition(topic).partition_epoch,
        );
        self.apply(Command::CompleteReassignment {
            partition,
            partition_epoch,
        })
    }
}
