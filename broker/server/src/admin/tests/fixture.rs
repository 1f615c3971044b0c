//! A cluster of admin services without a network or a disk.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId, PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::clock::SystemClock;
use chronik_config::{Settings, load};
pub(super) use chronik_core::metadata::Node as NodeRegistration;
use chronik_core::metadata::testing::{InMemoryMetadata, TestMember, node};
use chronik_core::metadata::{
    AlterPartition, Command, Endpoint, Image, MetadataPlane, NewTopic, Outcome,
};
use chronik_core::stream::{LoadReport, LoadSource};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};
use uuid::Uuid;

use super::super::LeaderView;
use super::super::nodes::{OtherNodes, ResponseFuture};
use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::super::replica_sizes::{LocalReplicas, ReplicaTotals};
use super::super::service::{AdminOptions, AdminService};

/// The replicas of a node, with the sizes and rates that a test sets.
#[derive(Default)]
struct TestReplicas(Mutex<LoadReport>);

impl LoadSource for TestReplicas {
    fn report(&self) -> LoadReport {
        self.0.lock().clone()
    }
}

impl LocalReplicas for TestReplicas {
    fn bytes(&self, partition: &TopicPartition) -> Option<u64> {
        self.0.lock().replicas.get(partition)?.bytes
    }

    fn totals(&self) -> ReplicaTotals {
        let logs = &self.0.lock().replicas;
        ReplicaTotals {
            replicas: logs.len() as u32,
            leaders: 0,
            bytes: logs.values().filter_map(|load| load.bytes).sum(),
        }
    }
}

/// Calls the services of the other nodes without a network.
#[derive(Default)]
struct InProcessNodes(OnceLock<Weak<Vec<AdminService>>>);

impl InProcessNodes {
    fn service(&self, address: &str) -> Result<AdminService, Status> {
        let services = self
            .0
            .get()
            .and_then(Weak::upgrade)
            .expect("the test holds the services");
        let of = |id: &usize| address == grpc(*id as i32).to_string();
        let id = (0..services.len())
            .find(of)
            .ok_or_else(|| Status::unavailable("there is no such node"))?;
        Ok(services[id].clone())
    }
}

impl OtherNodes for InProcessNodes {
    fn uploads<'a>(&'a self, _node: NodeId, address: &'a str) -> ResponseFuture<'a, NodeUploads> {
        Box::pin(async move {
            Ok(self
                .service(address)?
                .describe_uploads(Request::new(DescribeUploadsRequest {}))
                .await?
                .into_inner())
        })
    }

    fn upload<'a>(
        &'a self,
        _node: NodeId,
        address: &'a str,
        request: UploadPartitionsRequest,
    ) -> ResponseFuture<'a, UploadPartitionsResponse> {
        Box::pin(async move {
            Ok(self
                .service(address)?
                .upload_partitions(Request::new(request))
                .await?
                .into_inner())
        })
    }

    fn backup<'a>(
        &'a self,
        _node: NodeId,
        address: &'a str,
        request: CreateBackupRequest,
        _timeout: Duration,
    ) -> ResponseFuture<'a, Backup> {
        Box::pin(async move {
            Ok(self
                .service(address)?
                .create_backup(Request::new(request))
                .await?
                .into_inner())
        })
    }

    fn load<'a>(
        &'a self,
        _node: NodeId,
        address: &'a str,
    ) -> ResponseFuture<'a, DescribeLoadResponse> {
        Box::pin(async move {
            let request = Request::new(DescribeLoadRequest {});
            Ok(self
                .service(address)?
                .describe_load(request)
                .await?
                .into_inner())
        })
    }

    fn raft<'a>(&'a self, _node: NodeId, address: &'a str) -> ResponseFuture<'a, RaftGroup> {
        Box::pin(async move {
            Ok(self
                .service(address)?
                .describe_raft(Request::new(DescribeRaftRequest {}))
                .await?
                .into_inner())
        })
    }

    fn replicas<'a>(
        &'a self,
        _node: NodeId,
        address: &'a str,
    ) -> ResponseFuture<'a, DescribeReplicasResponse> {
        Box::pin(async move {
            Ok(self
                .service(address)?
                .describe_replicas(Request::new(DescribeReplicasRequest {}))
                .await?
                .into_inner())
        })
    }
}

fn grpc(id: i32) -> Endpoint {
    Endpoint {
        host: format!("node{id}.example"),
        port: 9391,
    }
}

pub(super) fn id(number: i32) -> NodeId {
    NodeId::new(number)
}

/// A cluster whose nodes share one metadata image in memory. All nodes vote, and node 0 leads the
/// Raft group.
pub(super) struct Cluster {
    pub(super) plane: Arc<InMemoryMetadata>,
    replicas: Vec<Arc<TestReplicas>>,
    /// The admin service of each node.
    pub(super) services: Arc<Vec<AdminService>>,
}

impl Cluster {
    pub(super) async fn of(count: i32) -> Self {
        let plane = InMemoryMetadata::new();
        for number in 0..count {
            let node = NodeRegistration {
                grpc: Some(grpc(number)),
                ..node(number)
            };
            let admit = Command::AdmitMember {
                node: node.id,
                directory: node.directory,
                address: grpc(number).to_string(),
                vote: true,
            };
            let register = Command::RegisterNode {
                node,
                acked_may_be_lost: false,
            };
            for command in [register, admit] {
                let outcome = plane.propose(command).await.expect("applied at once");
                assert_eq!(outcome.refused(), None);
            }
        }
        let replicas: Vec<Arc<TestReplicas>> = (0..count).map(|_| Arc::default()).collect();
        let nodes = Arc::new(InProcessNodes::default());
        let service =
            |(number, (member, replicas)): (i32, (Arc<TestMember>, &Arc<TestReplicas>))| {
                AdminService::new(AdminOptions {
                    node: id(number),
                    directory: node(number).directory,
                    clock: crate::clock::NodeClock::new(Arc::new(SystemClock::start()), None),
                    quorum: Arc::new(LeaderView::new(member.clone(), nodes.clone())),
                    metadata: member,
                    replicas: replicas.clone(),
                    load: replicas.clone(),
                    nodes: nodes.clone(),
                    settings: Arc::new(Settings::new(
                        load(None, [], []).expect("the defaults are valid"),
                    )),
                    environment: Vec::new(),
                    stop: CancellationToken::new(),
                })
            };
        let members = TestMember::for_nodes(&plane, (0..count).map(id));
        let services: Vec<AdminService> = (0..count)
            .zip(members.into_iter().zip(&replicas))
            .map(service)
            .collect();
        let services = Arc::new(services);
        nodes.0.set(Arc::downgrade(&services)).expect("set once");
        Self {
            plane,
            replicas,
            services,
        }
    }

    /// The admin service of any node.
    pub(super) fn service(&self) -> &AdminService {
        self.services.last().expect("there is a node")
    }

    pub(super) fn image(&self) -> Arc<Image> {
        self.plane.image()
    }

    pub(super) async fn apply(&self, command: Command) -> Outcome {
        self.plane.propose(command).await.expect("applied at once")
    }

    /// Gives the lease to another operator. Returns its epoch.
    pub(super) async fn lease(&self) -> u64 {
        let holder = "operator".to_owned();
        match self.apply(Command::AcquireOperatorLease { holder }).await {
            Outcome::Leased(epoch) => epoch,
            other => panic!("{other:?}"),
        }
    }

    /// Creates topic `t`. `assignment` has the replicas of each partition, `bytes` is the size of
    /// each replica.
    pub(super) async fn topic(&self, assignment: &[&[i32]], bytes: u64) {
        let topic = NewTopic {
            name: "t".to_owned(),
            id: TopicId::from_uuid(Uuid::from_u128(7)).expect("not zero"),
            assignment: assignment
                .iter()
                .map(|replicas| replicas.iter().copied().map(id).collect())
                .collect(),
            configs: vec![],
        };
        assert_eq!(self.apply(Command::CreateTopic(topic)).await, Outcome::Done);
        for (index, replicas) in assignment.iter().enumerate() {
            for &replica in *replicas {
                self.set_size(replica, index as i32, bytes);
            }
        }
    }

    /// Sets the size of a replica of topic `t`.
    pub(super) fn set_size(&self, node: i32, partition: i32, bytes: u64) {
        let replicas = &mut self.replicas[node as usize].0.lock().replicas;
        replicas.entry(self.partition(partition)).or_default().bytes = Some(bytes);
    }

    /// Sets how fast producers have written to a partition of topic `t` through a node.
    pub(super) fn set_rate(&self, node: i32, partition: i32, bytes_per_second: u64) {
        let replicas = &mut self.replicas[node as usize].0.lock().replicas;
        replicas
            .entry(self.partition(partition))
            .or_default()
            .bytes_in = bytes_per_second;
    }

    pub(super) fn set_warm_up(&self, node: i32, left: Duration) {
        self.replicas[node as usize].0.lock().warm_up = left;
    }

    pub(super) fn partition(&self, index: i32) -> TopicPartition {
        let topic = self.image().topic("t").expect("the topic is there").id;
        TopicPartition {
            topic,
            partition: PartitionIndex::new(index),
        }
    }

    /// Completes the reassignment of a partition, whose added replicas become in sync.
    pub(super) async fn complete(&self, index: i32) {
        let partition = self.partition(index);
        let image = self.image();
        let registration = image.partition(&partition).expect("it is there");
        let epoch = |node: NodeId| {
            image
                .node(node)
                .map_or(BrokerEpoch::FIRST, |node| node.epoch)
        };
        let alter = AlterPartition {
            partition,
            leader: registration.leader.expect("it has a leader"),
            leader_broker_epoch: registration.leader_broker_epoch.expect("it has a leader"),
            leader_epoch: registration.leader_epoch,
            partition_epoch: registration.partition_epoch,
            isr: registration
                .replicas
                .iter()
                .map(|&node| (node, epoch(node)))
                .collect(),
            ends_leader_epoch: false,
        };
        assert_eq!(
            self.apply(Command::AlterPartition(alter)).await,
            Outcome::Done
        );
        let partition_epoch = self
            .image()
            .partition(&partition)
            .expect("it is there")
            .partition_epoch;
        assert_eq!(
            self.apply(Command::CompleteReassignment {
                partition,
                partition_epoch
            })
            .await,
            Outcome::Done
        );
    }

    pub(super) async fn fence(&self, number: i32) {
        let epoch = self.image().node(id(number)).expect("registered").epoch;
        assert_eq!(
            self.apply(Command::FenceNode {
                node: id(number),
                epoch
            })
            .await,
            Outcome::Done
        );
    }

    pub(super) async fn describe(&self) -> DescribeClusterResponse {
        self.service()
            .describe_cluster(Request::new(DescribeClusterRequest { latest: true }))
            .await
            .expect("answered")
            .into_inner()
    }

    /// Begins a drain.
    pub(super) async fn drain(&self, node: i32) -> Drain {
        let request = DrainNodeRequest {
            node,
            ..Default::default()
        };
        let response = self.service().drain_node(Request::new(request)).await;
        let drain = response.expect("the drain begins").into_inner().drain;
        drain.expect("the response describes the drain")
    }

    /// Requests a reassignment of a partition of topic `t`. Returns the error of its result.
    pub(super) async fn reassign(&self, partition: i32, replicas: &[i32]) -> String {
        let target = Target {
            topic: "t".to_owned(),
            partition,
            replicas: replicas.to_vec(),
            ..Default::default()
        };
        let errors = self.reassign_each(vec![target]).await;
        errors.into_iter().next().expect("one result")
    }

    /// Requests reassignments. Returns the error of each result.
    pub(super) async fn reassign_each(&self, targets: Vec<Target>) -> Vec<String> {
        let request = ReassignPartitionsRequest {
            targets,
            ..Default::default()
        };
        let answer = self
            .service()
            .reassign_partitions(Request::new(request))
            .await
            .expect("answered")
            .into_inner();
        answer.results.into_iter().map(|it| it.error).collect()
    }
}
