//! The rate limits of replication that Kafka's tools set (KIP-73), for example
//! `kafka-reassign-partitions --throttle`. A topic lists the throttled replicas, and a broker has
//! the rates.

use std::collections::{BTreeSet, HashMap, HashSet};

use chronik_base::ids::{NodeId, TopicId, TopicPartition};

use super::{ConfigResource, Image};

/// The rate at which a leader sends to throttled followers, bytes per second.
pub const LEADER_RATE: &str = "leader.replication.throttled.rate";
/// The rate at which a throttled follower receives, bytes per second.
pub const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
/// The rate at which a node copies replicas between its data directories, bytes per second.
pub const LOG_DIR_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// The replicas whose leaders are throttled: `*`, or a list of `partition:broker`.
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
/// The replicas that are throttled as followers, in the same form.
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// The rates at which replicas that are not in sync are filled, in bytes per second. `None` means
/// unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FillRates {
    /// The rate of the leader's node, which all its followers share.
    pub leader: Option<u64>,
    /// The rate at which this leader's node may send to the follower.
    pub follower: Option<u64>,
}

/// The quotas between a leader's node and one follower. They are read once for each image, because
/// a link needs them for each read of the log.
#[derive(Debug)]
pub struct ReplicationQuotas {
    leader: NodeId,
    follower: NodeId,
    /// The image that the other fields are from.
    image_revision: Option<u64>,
    rates: FillRates,
    topics: HashMap<TopicId, ThrottledPartitions>,
}

/// The partitions of a topic that are throttled between the two nodes.
#[derive(Debug)]
struct ThrottledPartitions {
    by_leader: PartitionSet,
    by_follower: PartitionSet,
}

#[derive(Debug)]
enum PartitionSet {
    All,
    Some(HashSet<i32>),
}

impl ReplicationQuotas {
    pub fn new(leader: NodeId, follower: NodeId) -> Self {
        Self {
            leader,
            follower,
            image_revision: None,
            rates: FillRates::default(),
            topics: HashMap::new(),
        }
    }

    /// Returns the rates for a partition while the follower is not in sync.
    pub fn rates(&mut self, image: &Image, partition: &TopicPartition) -> FillRates {
        if self.image_revision != Some(image.revision()) {
            self.update(image);
        }
        if self.rates == FillRates::default() {
            return self.rates;
        }
        let (leader, follower) = (self.leader, self.follower);
        let throttled = self
            .topics
            .entry(partition.topic)
            .or_insert_with(|| ThrottledPartitions {
                by_leader: throttled_partitions(image, partition.topic, leader, LEADER_REPLICAS),
                by_follower: throttled_partitions(
                    image,
                    partition.topic,
                    follower,
                    FOLLOWER_REPLICAS,
                ),
            });
        let index = partition.partition.get();
        FillRates {
            leader: self
                .rates
                .leader
                .filter(|_| throttled.by_leader.contains(index)),
            follower: self
                .rates
                .follower
                .filter(|_| throttled.by_follower.contains(index)),
        }
    }

    fn update(&mut self, image: &Image) {
        self.image_revision = Some(image.revision());
        self.topics.clear();
        // With a rate of 0 the replicas would never be in sync.
        let share = |rate: u64| (rate / leaders_that_fill(image, self.follower)).max(1);
        self.rates = FillRates {
            leader: rate(image, self.leader, LEADER_RATE).map(|rate| rate.max(1)),
            follower: rate(image, self.follower, FOLLOWER_RATE).map(share),
        };
    }
}

impl PartitionSet {
    fn contains(&self, index: i32) -> bool {
        match self {
            Self::All => true,
            Self::Some(partitions) => partitions.contains(&index),
        }
    }
}

fn rate(image: &Image, node: NodeId, setting: &str) -> Option<u64> {
    [ConfigResource::Broker(node), ConfigResource::BrokerDefault]
        .iter()
        .find_map(|resource| image.config(resource, setting))
        .and_then(|rate| rate.trim().parse().ok())
}

/// Returns the partitions for which a list of `partition:broker` names the node.
fn throttled_partitions(
    image: &Image,
    topic: TopicId,
    node: NodeId,
    setting: &str,
) -> PartitionSet {
    let list = image.topic_by_id(topic).and_then(|topic| {
        let resource = ConfigResource::Topic(topic.name.clone());
        image.config(&resource, setting)
    });
    let list = list.unwrap_or_default().trim();
    if list == "*" {
        return PartitionSet::All;
    }
    let partition = |replica: &str| {
        let (index, broker) = replica.split_once(':')?;
        let index = index.trim().parse().ok()?;
        (broker.trim().parse() == Ok(node.get())).then_some(index)
    };
    PartitionSet::Some(list.split(',').filter_map(partition).collect())
}

/// Returns how many leaders share the rate of a follower.
fn leaders_that_fill(image: &Image, follower: NodeId) -> u64 {
    let leaders: BTreeSet<NodeId> = image
        .partitions()
        .filter(|(_, partition)| {
            partition.replicas.contains(&follower) && !partition.isr.contains(&follower)
        })
        .filter_map(|(_, partition)| partition.leader)
        .collect();
    leaders.len().max(1) as u64
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::PartitionIndex;

    use super::*;
    use crate::metadata::testing::node;
    use crate::metadata::{Command, Move, NewTopic, State};

    /// Node 3 gets a replica of both partitions, which nodes 1 and 2 lead.
    fn reassigned() -> (State, [TopicPartition; 2]) {
        let [one, two, three] = [1, 2, 3].map(NodeId::new);
        let topic = TopicId::from_bytes([9; 16]).expect("not zero");
        let partitions = [0, 1].map(|index| TopicPartition {
            topic,
            partition: PartitionIndex::try_from(index).expect("not negative"),
        });
        let moves = partitions.map(|partition| Move {
            partition,
            target: vec![three],
            partition_epoch: None,
        });
        let registered = [1, 2, 3].map(|id| Command::RegisterNode {
            node: node(id),
            acked_may_be_lost: false,
        });
        let commands = registered.into_iter().chain([
            Command::CreateTopic(NewTopic {
                name: "t".to_owned(),
                id: topic,
                assignment: vec![vec![one], vec![two]],
                configs: vec![],
            }),
            Command::BeginReassignment(moves.to_vec()),
        ]);
        let mut state = State::new(Image::empty("c"));
        for (index, command) in (1..).zip(commands) {
            state.apply(index, command);
        }
        (state, partitions)
    }

    #[test]
    fn throttled_replicas_have_the_rates_of_their_brokers() {
        let (mut state, [first, second]) = reassigned();
        let [one, two, three] = [1, 2, 3].map(NodeId::new);
        let mut quotas = [one, two].map(|leader| ReplicationQuotas::new(leader, three));
        // Sets a value, and returns the rates of both partitions, of the leader and the follower.
        let mut set = |resource, name: &str, value: Option<&str>| {
            let index = state.image().index() + 1;
            let changes = vec![(name.to_owned(), value.map(str::to_owned))];
            state.apply(index, Command::SetConfigs { resource, changes });
            let image = state.image();
            [(0, first), (1, second)].map(|(leader, partition)| {
                let rates = quotas[leader].rates(&image, &partition);
                (rates.leader, rates.follower)
            })
        };
        let topic = || ConfigResource::Topic("t".into());
        let broker = ConfigResource::Broker;
        let none = (None, None);
        assert_eq!(set(broker(one), LEADER_RATE, Some("1000")), [none, none]);
        assert_eq!(
            set(topic(), LEADER_REPLICAS, Some("0:1,1:2")),
            [(Some(1000), None), none],
            "node 2 has no rate"
        );
        set(broker(three), FOLLOWER_RATE, Some("600"));
        assert_eq!(
            set(topic(), FOLLOWER_REPLICAS, Some("0:3, 1:3")),
            [(Some(1000), Some(300)), (None, Some(300))],
            "two leaders share the rate of the follower"
        );
        assert_eq!(
            set(broker(three), FOLLOWER_RATE, Some("0")),
            [(Some(1000), Some(1)), (None, Some(1))],
            "a reassignment ends some time"
        );
        set(topic(), FOLLOWER_REPLICAS, None);
        assert_eq!(
            set(topic(), LEADER_REPLICAS, Some("*")),
            [(Some(1000), None), none]
        );
        assert_eq!(
            set(ConfigResource::BrokerDefault, LEADER_RATE, Some("7")),
            [(Some(1000), None), (Some(7), None)]
        );
    }
}
