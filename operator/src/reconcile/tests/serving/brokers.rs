//! The admin service of a Raft leader in memory, with the calls for rolls and rebalances.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use prost::Message;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::{Identity, ServerTlsConfig};

use crate::admin::proto::{self, RaftRole, RebalanceState};
use crate::reconcile::tests::ApiServer;
use crate::reconcile::tests::grpc::{admin_route, serve};

/// How many partitions prefer each node as their leader.
pub(super) const LEADERS: u32 = 4;

/// The settings that the brokers know. All are numbers or booleans.
const SETTINGS: [&str; 4] = [
    "auto.leader.rebalance.enable",
    "log.retention.ms",
    "min.insync.replicas",
    "num.partitions",
];

#[derive(Default)]
pub(super) struct FakeCluster {
    id: String,
    pub(super) nodes: Vec<proto::Node>,
    /// The nodes with lower ids are the voters.
    pub(super) voters: i32,
    pub(super) stop: Option<i32>,
    /// The partitions of the topic `orders` that have no leader.
    pub(super) offline: Vec<i32>,
    /// The replicas of each of them.
    pub(super) replicas_of_offline: Vec<i32>,
    /// How many partitions are in too few racks, and how many are being moved.
    pub(super) not_spread: u32,
    pub(super) reassigning: u32,
    /// Whether a fill finds no move for them.
    pub(super) cannot_spread: bool,
    /// The error for each partition of a fill.
    pub(super) fill_error: String,
    /// Whether preferred leaders can't be elected.
    pub(super) refuses_elections: bool,
    /// How many moves would balance the load.
    pub(super) moves_needed: u32,
    pub(super) hold: Option<proto::HoldReason>,
    pub(super) rebalance: Option<proto::Rebalance>,
    pub(super) cluster_version: u32,
    pub(super) object_storage: Option<proto::ObjectStorage>,
    pub(super) unreplicated_topics: Option<proto::UnreplicatedTopics>,
    /// The dynamic settings that are set.
    pub(super) settings: BTreeMap<String, String>,
    /// Whether the brokers are too old to check a configuration file.
    pub(super) accepts_any_file: bool,
    /// How often the load was checked.
    pub(super) checks: u32,
    /// The requests that would have written to the metadata.
    pub(super) changes: Vec<String>,
}

pub(super) struct FakeLeader {
    pub(super) cluster: Arc<Mutex<FakeCluster>>,
    pub(super) port: u16,
    _server: JoinSet<()>,
}

impl FakeLeader {
    /// Serves with the certificate that the operator has issued for node 0.
    pub(super) fn start(server: &ApiServer) -> Self {
        let secret = server
            .get("secrets", "events-main-tls")
            .expect("the Secret");
        let entry = |name: &str| {
            let text = secret["data"][name].as_str().expect("the entry");
            STANDARD.decode(text).expect("base64")
        };
        let identity = Identity::from_pem(entry("events-main-0.crt"), entry("events-main-0.key"));
        let resource = server
            .get("chronikclusters", "events")
            .expect("the cluster");
        let node = |id| proto::Node {
            id,
            replicas: 3 * LEADERS,
            leaders: LEADERS,
            preferred_leaders: LEADERS,
            ..proto::Node::default()
        };
        let cluster = Arc::new(Mutex::new(FakeCluster {
            id: resource["status"]["clusterId"]
                .as_str()
                .expect("an id")
                .to_owned(),
            nodes: (0..3).map(node).collect(),
            voters: 1,
            cluster_version: 4,
            ..FakeCluster::default()
        }));
        let tls = ServerTlsConfig::new().identity(identity);
        let (port, server) = serve(([127, 0, 0, 1], 0).into(), tls, routes(&cluster));
        Self {
            cluster,
            port,
            _server: server,
        }
    }
}

fn route<I: Message + Default + 'static, O: Message + 'static>(
    name: &str,
    cluster: &Arc<Mutex<FakeCluster>>,
    handler: fn(&mut FakeCluster, I) -> O,
) -> Router {
    let cluster = Arc::clone(cluster);
    admin_route(name, move |request| {
        Ok(handler(&mut cluster.lock(), request))
    })
}

fn routes(it: &Arc<Mutex<FakeCluster>>) -> Router {
    let safe = |_: &mut FakeCluster, ()| proto::IsSafeToStopResponse {
        safe: true,
        ..proto::IsSafeToStopResponse::default()
    };
    let cluster = Arc::clone(it);
    Router::new()
        .merge(route("DescribeNode", it, |it, ()| it.describe_node()))
        .merge(route("DescribeCluster", it, |it, ()| it.describe()))
        .merge(route("ListUnhealthyPartitions", it, |it, ()| {
            it.unhealthy()
        }))
        .merge(route("CheckConfigFile", it, |it, request| {
            it.check_file(&request)
        }))
        .merge(route("DescribeConfigs", it, |it, ()| {
            it.describe_settings()
        }))
        .merge(admin_route("SetConfigs", move |request| {
            cluster.lock().set_settings(request)
        }))
        .merge(route("AcquireOperatorLease", it, |_, ()| ()))
        .merge(route("IsSafeToStop", it, safe))
        .merge(route("PrepareStop", it, FakeCluster::prepare_stop))
        .merge(route("ElectLeaders", it, FakeCluster::elect))
        .merge(route("FillNodes", it, FakeCluster::fill))
        .merge(route("StartRebalance", it, FakeCluster::start_rebalance))
        .merge(route("CancelRebalance", it, |it, ()| {
            it.changes.push("cancel".to_owned());
            it.end_rebalance(RebalanceState::Cancelled);
        }))
}

/// Why the brokers refuse a setting.
fn setting_error((name, value): (&String, &String)) -> Option<String> {
    if !SETTINGS.contains(&name.as_str()) {
        return Some(format!("unknown setting {name}"));
    }
    let is_valid = value.parse::<i64>().is_ok() || value.parse::<bool>().is_ok();
    (!is_valid).then(|| format!("invalid value {value} for {name}"))
}

impl FakeCluster {
    fn check_file(
        &self,
        request: &proto::CheckConfigFileRequest,
    ) -> proto::CheckConfigFileResponse {
        let file: BTreeMap<String, BTreeMap<String, String>> =
            serde_yaml::from_str(&request.content).expect("a map of settings");
        let error = file["config"].iter().find_map(setting_error);
        proto::CheckConfigFileResponse {
            error: error.filter(|_| !self.accepts_any_file),
        }
    }

    fn describe_settings(&self) -> proto::DescribeConfigsResponse {
        let describe = |name: &str| proto::NodesConfig {
            name: name.to_owned(),
            value: self.settings.get(name).cloned(),
            is_set: self.settings.contains_key(name),
            ..proto::NodesConfig::default()
        };
        proto::DescribeConfigsResponse {
            configs: SETTINGS.map(describe).into(),
        }
    }

    fn set_settings(&mut self, request: proto::SetConfigsRequest) -> Result<(), Status> {
        if let Some(why) = request.values.iter().find_map(setting_error) {
            return Err(Status::invalid_argument(why));
        }
        if !request.validate_only {
            self.settings.extend(request.values);
            self.settings
                .retain(|name, _| !request.reset.contains(name));
        }
        Ok(())
    }

    fn describe_node(&self) -> proto::DescribeNodeResponse {
        proto::DescribeNodeResponse {
            cluster_id: self.id.clone(),
            leader: Some(0),
            ..proto::DescribeNodeResponse::default()
        }
    }

    fn describe(&self) -> proto::DescribeClusterResponse {
        let member = |node: &proto::Node| proto::RaftMember {
            node: node.id,
            role: match node.id {
                0 => RaftRole::Leader.into(),
                id if id < self.voters => RaftRole::Voter.into(),
                _ => RaftRole::Learner.into(),
            },
            wants_vote: node.id < self.voters,
            ..proto::RaftMember::default()
        };
        proto::DescribeClusterResponse {
            cluster_id: self.id.clone(),
            cluster_version: self.cluster_version,
            object_storage: self.object_storage.clone(),
            raft: Some(proto::RaftGroup {
                leader: Some(0),
                members: self.nodes.iter().map(member).collect(),
                ..proto::RaftGroup::default()
            }),
            nodes: self.nodes.clone(),
            partitions: Some(proto::PartitionCounts {
                offline: self.offline.len() as u32,
                not_spread: self.not_spread,
                reassigning: self.reassigning,
                under_replicated: self.nodes.iter().map(|it| it.out_of_sync).sum(),
                ..proto::PartitionCounts::default()
            }),
            stop: self.stop.map(|node| proto::StopGrant {
                node,
                leaders_left: 0,
            }),
            rebalance: self.rebalance.clone(),
            unreplicated_topics: self.unreplicated_topics.clone(),
            ..proto::DescribeClusterResponse::default()
        }
    }

    fn unhealthy(&self) -> proto::ListUnhealthyPartitionsResponse {
        let partition = |partition: &i32| proto::UnhealthyPartition {
            topic: "orders".to_owned(),
            partition: *partition,
            replicas: self.replicas_of_offline.clone(),
            ..proto::UnhealthyPartition::default()
        };
        proto::ListUnhealthyPartitionsResponse {
            partitions: self.offline.iter().map(partition).collect(),
            total: self.offline.len() as u32,
        }
    }

    fn prepare_stop(&mut self, request: proto::PrepareStopRequest) {
        self.changes.push(format!("stop {}", request.node));
        self.stop = Some(request.node);
        let node = request.node as usize;
        self.nodes[(node + 1) % 3].leaders += std::mem::take(&mut self.nodes[node].leaders);
    }

    fn elect(&mut self, request: proto::ElectLeadersRequest) {
        assert_eq!(request.kind(), proto::ElectionKind::Preferred);
        self.changes.push("elect".to_owned());
        for node in self.nodes.iter_mut().filter(|_| !self.refuses_elections) {
            node.leaders = node.preferred_leaders;
        }
    }

    /// The replicas are copied at once, and the former leaders stay. Moves to other racks only begin.
    fn fill(&mut self, request: proto::FillNodesRequest) -> proto::FillNodesResponse {
        self.changes.push(format!("fill {:?}", request.nodes));
        for node in request.nodes {
            let node = &mut self.nodes[node as usize];
            (node.replicas, node.preferred_leaders) = (3 * LEADERS, LEADERS);
        }
        let moves = if self.cannot_spread {
            0
        } else {
            self.not_spread
        };
        if self.fill_error.is_empty() {
            self.not_spread -= moves;
            self.reassigning += moves;
        }
        let result = proto::PartitionResult {
            error: self.fill_error.clone(),
            ..proto::PartitionResult::default()
        };
        proto::FillNodesResponse {
            results: vec![result; moves as usize],
        }
    }

    fn running_rebalance(&mut self) -> Option<&mut proto::Rebalance> {
        let rebalance = self.rebalance.as_mut();
        rebalance.filter(|it| it.state() == RebalanceState::Running)
    }

    fn start_rebalance(
        &mut self,
        request: proto::StartRebalanceRequest,
    ) -> proto::StartRebalanceResponse {
        self.checks += 1;
        let max_moves = request.max_moves.unwrap_or(10);
        if let Some(running) = self.running_rebalance() {
            running.max_moves = max_moves;
            self.changes.push(format!("limit to {max_moves}"));
            return proto::StartRebalanceResponse {
                rebalance: self.rebalance.clone(),
                ..proto::StartRebalanceResponse::default()
            };
        }
        let started = self.hold.is_none() && self.moves_needed > 0;
        if started {
            self.changes.push("start".to_owned());
            self.begin_rebalance(max_moves, request.operator_epoch.is_some());
        }
        // The texts of real brokers have measurements, which change from call to call.
        let plan = proto::RebalancePlan {
            balanced: true,
            summary: format!("{} moves, by check {}", self.moves_needed, self.checks),
            hold: self.hold.map(|reason| proto::RebalanceHold {
                reason: reason.into(),
                message: format!("check {}", self.checks),
            }),
            ..proto::RebalancePlan::default()
        };
        proto::StartRebalanceResponse {
            started,
            plan: Some(plan),
            rebalance: self.rebalance.clone().filter(|_| started),
        }
    }

    pub(super) fn begin_rebalance(&mut self, max_moves: u32, by_operator: bool) {
        self.rebalance = Some(proto::Rebalance {
            id: self.rebalance.as_ref().map_or(1, |it| it.id + 1),
            state: RebalanceState::Running.into(),
            moves_total: self.moves_needed,
            bytes_left: 1000 * u64::from(self.moves_needed),
            max_moves,
            by_operator,
            ..proto::Rebalance::default()
        });
    }

    pub(super) fn finish_move(&mut self) {
        let running = self.running_rebalance().expect("a rebalance is running");
        running.moves_done += 1;
        running.bytes_left -= 1000;
        self.moves_needed -= 1;
        if self.moves_needed == 0 {
            self.end_rebalance(RebalanceState::Done);
        }
    }

    fn end_rebalance(&mut self, state: RebalanceState) {
        if let Some(running) = self.running_rebalance() {
            running.set_state(state);
        }
    }
}
