//! The latest offsets of the partitions that groups consume, for the lag of the groups.
//!
//! The coordinator of a group leads only some of these partitions. It asks the leaders of the others
//! at their gRPC port. Nodes of earlier releases lack that call, and have only a plaintext listener.
//! They get ListOffsets, as from a Kafka client.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_client::BrokerConnection;
use chronik_client::offsets::list_latest_offsets_of_leader;
use chronik_core::metadata::{Capability, Image, Node};
use chronik_kafka::Broker;
use futures::future::join_all;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

/// Maximum time that a request for metrics waits for other nodes.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum time after the answers of other nodes, or after the timeout, before they are asked again.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// How long the last known offset of a partition is used while its leader does not return a new one.
const MAX_AGE: Duration = Duration::from_mins(1);
/// Maximum number of partitions in a request. The leader does other work between two of them.
const MAX_PARTITIONS: usize = 1000;

/// A partition by the name of its topic and its index.
pub(crate) type TopicPartition = (Arc<str>, i32);

/// Finds the latest offsets, and keeps them for a while.
#[derive(Default)]
pub(crate) struct LatestOffsets(Mutex<KnownOffsets>);

#[derive(Default)]
struct KnownOffsets {
    offsets: HashMap<TopicPartition, KnownOffset>,
    /// When the last requests to other nodes ended.
    asked_at: Option<Instant>,
}

struct KnownOffset {
    offset: i64,
    known_at: Instant,
}

impl LatestOffsets {
    /// Returns the latest offsets of these partitions. A partition is missing if its leader has not
    /// returned one for some time.
    pub(crate) async fn list(
        &self,
        broker: &Broker,
        partitions: BTreeSet<TopicPartition>,
    ) -> HashMap<TopicPartition, i64> {
        let mut known = self.0.lock().await;
        known.offsets.retain(|id, _| partitions.contains(id));
        let image = broker.metadata.image();
        let led_by_others = known.update_from_replicas(broker, &image, partitions);
        let now = Instant::now();
        if known
            .asked_at
            .is_none_or(|asked_at| now - asked_at >= MIN_INTERVAL)
            && !led_by_others.is_empty()
        {
            let requests = led_by_others
                .iter()
                .filter_map(|(leader, partitions)| Some((image.node(*leader)?, partitions)))
                .map(|(leader, partitions)| {
                    ask_leader(broker, &image, leader, partitions, now + TIMEOUT)
                });
            for (id, offset) in join_all(requests).await.into_iter().flatten() {
                known.set(id, offset);
            }
            known.asked_at = Some(Instant::now());
        }
        let now = Instant::now();
        known
            .offsets
            .retain(|_, known| now - known.known_at < MAX_AGE);
        let offsets = known.offsets.iter();
        offsets
            .map(|(id, known)| (id.clone(), known.offset))
            .collect()
    }
}

impl KnownOffsets {
    fn set(&mut self, id: TopicPartition, offset: i64) {
        let known_at = Instant::now();
        self.offsets.insert(id, KnownOffset { offset, known_at });
    }

    /// Updates the offsets of partitions that this node leads. Returns the others by their leader.
    fn update_from_replicas(
        &mut self,
        broker: &Broker,
        image: &Image,
        partitions: BTreeSet<TopicPartition>,
    ) -> BTreeMap<NodeId, Vec<TopicPartition>> {
        let mut led_by_others: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for id in partitions {
            let (topic, index) = &id;
            let replica = broker.partitions.by_name(topic, *index);
            if let Some(offsets) = replica.and_then(|replica| replica.latest_offsets().ok()) {
                self.set(id, offsets.high_watermark.get());
                continue;
            }
            let registration = usize::try_from(*index)
                .ok()
                .and_then(|index| image.topic(topic)?.partitions.get(index));
            let leader = registration.and_then(|registration| registration.leader);
            match leader {
                Some(leader) if leader != broker.node => {
                    led_by_others.entry(leader).or_default().push(id);
                }
                Some(_) => {}
                // Without a leader there are no new records, so the offset is still the latest.
                None => {
                    if let Some(known) = self.offsets.get_mut(&id) {
                        known.known_at = Instant::now();
                    }
                }
            }
        }
        led_by_others
    }
}

/// Limits the log lines about leaders that do not answer.
static UNKNOWN_LAG: RateLimitedLog =
    RateLimitedLog::new("unanswered requests for the latest offsets");

type Offsets = Vec<(TopicPartition, i64)>;

/// Asks a leader for the latest offsets. Returns those that it has sent before the deadline.
async fn ask_leader(
    broker: &Broker,
    image: &Image,
    leader: &Node,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> Offsets {
    let mut offsets = Vec::with_capacity(partitions.len());
    let ask = async {
        if leader.newest_version.supports(Capability::PeerOffsets) {
            ask_as_node(broker, image, leader.id, partitions, &mut offsets).await
        } else {
            ask_as_client(leader, partitions, &mut offsets).await
        }
    };
    let outcome = timeout_at(deadline, ask).await;
    if let Err(why) = outcome.unwrap_or_else(|_| Err("no answer in time".to_owned()))
        && let Some(line) = UNKNOWN_LAG.line()
    {
        let (leader, left_out) = (leader.id.get(), line.left_out());
        tracing::warn!(leader, why, left_out, "the lag of some groups is unknown");
    }
    offsets
}

async fn ask_as_node(
    broker: &Broker,
    image: &Image,
    leader: NodeId,
    partitions: &[TopicPartition],
    offsets: &mut Offsets,
) -> Result<(), String> {
    let with_id = |(name, index): &TopicPartition| {
        let id = chronik_base::ids::TopicPartition {
            topic: image.topic(name)?.id,
            partition: (*index).try_into().ok()?,
        };
        Some(((Arc::clone(name), *index), id))
    };
    for partitions in partitions.chunks(MAX_PARTITIONS) {
        let (names, ids): (Vec<_>, Vec<_>) = partitions.iter().filter_map(with_id).unzip();
        let listed = broker.groups.high_watermarks.ask(leader, &ids).await;
        let listed = names
            .into_iter()
            .zip(listed.map_err(|status| status.message().to_owned())?);
        offsets.extend(listed.filter_map(|(name, offset)| Some((name, offset?))));
    }
    Ok(())
}

/// The usual cause of an error is an advertised address that only clients can reach.
async fn ask_as_client(
    leader: &Node,
    partitions: &[TopicPartition],
    offsets: &mut Offsets,
) -> Result<(), String> {
    let address = format!("{}:{}", leader.host, leader.port);
    let leader = BrokerConnection::open(&address, Arc::default(), Arc::new(|_| ())).await;
    let leader = leader.map_err(|why| why.to_string())?;
    for partitions in partitions.chunks(MAX_PARTITIONS) {
        let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (topic, index) in partitions {
            by_topic.entry(topic).or_default().push(*index);
        }
        let listed = list_latest_offsets_of_leader(&leader, &by_topic).await;
        let listed = listed.map_err(|why| why.to_string())?.into_iter();
        offsets.extend(listed.map(|((topic, index), offset)| ((topic.into(), index), offset)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::ClusterVersion;
    use std::io::ErrorKind;
    use std::net::TcpListener;

    use chronik_core::metadata::testing::{Cluster, ids, node};
    use chronik_core::metadata::{Command, NewTopic};
    use chronik_core::stream::Acks;
    use chronik_core::stream::testing::{append, batch};
    use chronik_kafka::testing::TestBroker;

    use super::*;

    /// Accepts all connections that wait, and returns their number.
    fn accept_all(listener: &TcpListener) -> usize {
        let connections = std::iter::from_fn(|| match listener.accept() {
            Ok(connection) => Some(connection),
            Err(why) if why.kind() == ErrorKind::WouldBlock => None,
            Err(why) => panic!("{why}"),
        });
        connections.count()
    }

    /// A port that accepts connections and never answers.
    fn silent_port() -> TcpListener {
        let silent = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        silent.set_nonblocking(true).expect("it is a socket");
        silent
    }

    /// A broker that leads topic `here`. Topic `there` is led by a node with these ports.
    async fn broker_with_peer(
        newest_version: ClusterVersion,
        kafka: &TcpListener,
        grpc: &TcpListener,
    ) -> TestBroker {
        let address = kafka.local_addr().expect("it listens");
        let broker = TestBroker::at_first_version();
        let partition = broker.node.partition("here");
        append(&partition, batch(3), Acks::Leader).expect("it is taken");
        broker.node.flush();
        let register = Command::RegisterNode {
            node: Node {
                host: address.ip().to_string(),
                port: address.port(),
                newest_version,
                ..node(1)
            },
            acked_may_be_lost: false,
        };
        let admit = Command::AdmitMember {
            node: node(1).id,
            directory: node(1).directory,
            address: grpc.local_addr().expect("it listens").to_string(),
            vote: false,
        };
        let create = Command::CreateTopic(NewTopic {
            name: "there".to_owned(),
            id: Cluster::topic_id(7),
            assignment: vec![ids(&[1])],
            configs: vec![],
        });
        for command in [register, admit, create] {
            let outcome = broker.broker.metadata.propose(command).await;
            assert_eq!(outcome.expect("applied at once").refused(), None);
        }
        broker
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_of_this_release_is_not_asked_at_its_listener_for_clients() {
        let (kafka, grpc) = (silent_port(), silent_port());
        let broker = broker_with_peer(ClusterVersion::SECURITY, &kafka, &grpc).await;
        let (offsets, start) = (LatestOffsets::default(), Instant::now());
        let consumed = BTreeSet::from([("there".into(), 0)]);
        assert!(offsets.list(&broker.broker, consumed).await.is_empty());
        assert!(start.elapsed() <= TIMEOUT + Duration::from_millis(10));
        assert_eq!((accept_all(&kafka), accept_all(&grpc)), (0, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_does_not_answer_is_asked_once_a_second_and_delays_nothing_for_longer() {
        let silent = silent_port();
        let broker = broker_with_peer(ClusterVersion::FIRST, &silent, &silent_port()).await;
        let here: TopicPartition = ("here".into(), 0);
        let consumed = BTreeSet::from([here.clone(), ("there".into(), 0)]);
        let offsets = LatestOffsets::default();
        let only_here = HashMap::from([(here, 3)]);
        let start = Instant::now();
        let list = || offsets.list(&broker.broker, consumed.clone());
        assert_eq!(list().await, only_here);
        assert!(start.elapsed() <= TIMEOUT + Duration::from_millis(10));
        assert_eq!(accept_all(&silent), 1);
        assert_eq!(list().await, only_here);
        assert_eq!(accept_all(&silent), 0, "the interval has not passed");
        tokio::time::advance(MIN_INTERVAL).await;
        assert_eq!(list().await, only_here);
        assert_eq!(accept_all(&silent), 1);
    }
}
