//! The admin service, with one function for each RPC. The functions check requests; the answers are
//! made in the other modules.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use chronik_base::ids::NodeId;
use chronik_config::{Settings, check_file};
use chronik_core::log::LogDirs;
use chronik_core::metadata::quorum::QuorumView;
use chronik_core::metadata::{
    ClusterVersion, Command, ConfigResource, Image, Membership, Outcome, Refused,
};
use chronik_core::raft::RaftNode;
use chronik_core::stream::LoadSource;
use futures::Stream;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::backups::ObjectStorage;
use super::caller::requester;
use super::drain_watch::DrainWatch;
use super::kafka_requests::KafkaResponder;
use super::nodes::OtherNodes;
use super::proposals::node_id;
use super::proto;
use super::proto::admin_server::Admin;
use super::refusal::{check_cluster_version, drain_refusal, membership_error, refusal};
use super::replica_sizes::LocalReplicas;
use super::scrub::ScrubStream;
use super::{configs, damage, describe, health, load_reports, progress, stops};

/// The longest name of an operator, in bytes.
const MAX_HOLDER_BYTES: usize = 256;

/// What the service needs from its node.
pub struct AdminOptions {
    pub node: NodeId,
    /// The UUID of the node's data directory.
    pub directory: Uuid,
    /// A clock that started with the process. It gives the process's uptime.
    pub clock: Arc<crate::clock::NodeClock>,
    /// This node's access to the metadata and to its Raft group.
    pub metadata: Arc<dyn Membership>,
    /// Asks the Raft leader how far the members are.
    pub quorum: Arc<dyn QuorumView>,
    pub replicas: Arc<dyn LocalReplicas>,
    pub load: Arc<dyn LoadSource>,
    pub nodes: Arc<dyn OtherNodes>,
    pub settings: Arc<Settings>,
    /// The variables of the process, with which a configuration file is checked.
    pub environment: Vec<(String, String)>,
    /// Ends watches when the node stops.
    pub stop: CancellationToken,
}

/// The admin service of one node. It is cheap to clone.
#[derive(Clone)]
pub struct AdminService {
    pub(super) options: Arc<AdminOptions>,
    pub(super) kafka: Arc<OnceLock<Arc<dyn KafkaResponder>>>,
    /// Set if the node has an object store, when its work with it has started.
    pub(super) storage: Arc<OnceLock<ObjectStorage>>,
    /// Held while a rebalance is being planned.
    pub(super) planning: Arc<Mutex<()>>,
    pub(super) storage_to_scrub: Arc<OnceLock<StorageToScrub>>,
    /// Held while a request scrubs the logs.
    pub(super) scrubbing: Arc<Mutex<()>>,
}

type StorageToScrub = (Arc<LogDirs>, Arc<RaftNode>);
type RpcResult<T> = Result<Response<T>, Status>;

#[expect(clippy::unnecessary_wraps, reason = "each call ends in an answer")]
fn answer<T>(message: T) -> RpcResult<T> {
    Ok(Response::new(message))
}

impl AdminService {
    pub fn new(options: AdminOptions) -> Self {
        Self {
            options: Arc::new(options),
            kafka: Arc::default(),
            storage: Arc::default(),
            planning: Arc::default(),
            storage_to_scrub: Arc::default(),
            scrubbing: Arc::default(),
        }
    }

    /// This node's image of the metadata.
    pub(super) fn image(&self) -> Arc<Image> {
        self.options.metadata.image()
    }

    /// The progress of a node's drain.
    async fn drain(&self, node: NodeId) -> Result<proto::Drain, Status> {
        let image = self.image();
        let not_draining = || {
            refusal(
                &format!("describe the drain of node {node}"),
                Refused::NotDraining,
            )
        };
        if image.drain(node).is_none() {
            return Err(not_draining());
        }
        progress::drain(&image, &self.replica_sizes(&image).await, node).ok_or_else(not_draining)
    }
}

impl Admin for AdminService {
    async fn describe_cluster(
        &self,
        request: Request<proto::DescribeClusterRequest>,
    ) -> RpcResult<proto::DescribeClusterResponse> {
        if request.into_inner().latest {
            self.catch_up("describe the cluster").await?;
        }
        answer(self.cluster_description().await)
    }

    async fn describe_raft(
        &self,
        _request: Request<proto::DescribeRaftRequest>,
    ) -> RpcResult<proto::RaftGroup> {
        answer(describe::raft_group(
            &self.image(),
            &self.options.metadata.status(),
        ))
    }

    async fn list_unhealthy_partitions(
        &self,
        _request: Request<proto::ListUnhealthyPartitionsRequest>,
    ) -> RpcResult<proto::ListUnhealthyPartitionsResponse> {
        answer(health::unhealthy_partitions(&self.image()))
    }

    async fn describe_node(
        &self,
        _request: Request<proto::DescribeNodeRequest>,
    ) -> RpcResult<proto::DescribeNodeResponse> {
        answer(self.node_description())
    }

    async fn promote_voter(
        &self,
        request: Request<proto::PromoteVoterRequest>,
    ) -> RpcResult<proto::PromoteVoterResponse> {
        self.promote(request.into_inner()).await?;
        answer(proto::PromoteVoterResponse {})
    }

    async fn demote_voter(
        &self,
        request: Request<proto::DemoteVoterRequest>,
    ) -> RpcResult<proto::DemoteVoterResponse> {
        self.demote(request.into_inner()).await?;
        answer(proto::DemoteVoterResponse {})
    }

    async fn remove_node(
        &self,
        request: Request<proto::RemoveNodeRequest>,
    ) -> RpcResult<proto::RemoveNodeResponse> {
        let request = request.into_inner();
        self.remove(node_id(request.node)?, request.operator_epoch)
            .await?;
        answer(proto::RemoveNodeResponse {})
    }

    async fn transfer_raft_leadership(
        &self,
        request: Request<proto::TransferRaftLeadershipRequest>,
    ) -> RpcResult<proto::TransferRaftLeadershipResponse> {
        let request = request.into_inner();
        let attempt = "transfer the Raft leadership";
        self.check_lease(attempt, request.operator_epoch).await?;
        let to = match request.to {
            Some(to) => node_id(to)?,
            None => self.successor(attempt).await?,
        };
        self.options
            .metadata
            .transfer_leadership(to)
            .await
            .map_err(|why| membership_error(attempt, &why))?;
        answer(proto::TransferRaftLeadershipResponse { leader: to.get() })
    }

    async fn drain_node(
        &self,
        request: Request<proto::DrainNodeRequest>,
    ) -> RpcResult<proto::DrainNodeResponse> {
        let request = request.into_inner();
        let node = node_id(request.node)?;
        let attempt = format!("drain node {node}");
        self.try_propose(&attempt, request.operator_epoch, Command::BeginDrain(node))
            .await?
            .map_err(|why| drain_refusal(&attempt, why, &self.image()))?;
        answer(proto::DrainNodeResponse {
            drain: Some(self.drain(node).await?),
        })
    }

    async fn cancel_drain(
        &self,
        request: Request<proto::CancelDrainRequest>,
    ) -> RpcResult<proto::CancelDrainResponse> {
        let request = request.into_inner();
        let node = node_id(request.node)?;
        let attempt = format!("cancel the drain of node {node}");
        self.propose(&attempt, request.operator_epoch, Command::CancelDrain(node))
            .await?;
        answer(proto::CancelDrainResponse {})
    }

    async fn describe_drain(
        &self,
        request: Request<proto::DescribeDrainRequest>,
    ) -> RpcResult<proto::Drain> {
        answer(self.drain(node_id(request.into_inner().node)?).await?)
    }

    type WatchDrainStream = Pin<Box<dyn Stream<Item = Result<proto::Drain, Status>> + Send>>;

    async fn watch_drain(
        &self,
        request: Request<proto::WatchDrainRequest>,
    ) -> RpcResult<Self::WatchDrainStream> {
        let node = node_id(request.into_inner().node)?;
        if self.image().drain(node).is_none() {
            return Err(refusal(
                &format!("watch the drain of node {node}"),
                Refused::NotDraining,
            ));
        }
        answer(Box::pin(DrainWatch::stream(self.clone(), node)))
    }

    async fn fill_nodes(
        &self,
        request: Request<proto::FillNodesRequest>,
    ) -> RpcResult<proto::FillNodesResponse> {
        let results = self.fill(request.into_inner()).await?;
        answer(proto::FillNodesResponse { results })
    }

    async fn reassign_partitions(
        &self,
        request: Request<proto::ReassignPartitionsRequest>,
    ) -> RpcResult<proto::ReassignPartitionsResponse> {
        let results = self.reassign(request.into_inner()).await?;
        answer(proto::ReassignPartitionsResponse { results })
    }

    async fn list_reassignments(
        &self,
        request: Request<proto::ListReassignmentsRequest>,
    ) -> RpcResult<proto::ListReassignmentsResponse> {
        let image = self.image();
        let sizes = self.replica_sizes(&image).await;
        let reassignments = progress::reassignments(&image, &sizes, &request.into_inner().topics);
        answer(proto::ListReassignmentsResponse { reassignments })
    }

    async fn describe_replicas(
        &self,
        _request: Request<proto::DescribeReplicasRequest>,
    ) -> RpcResult<proto::DescribeReplicasResponse> {
        answer(self.own_replica_sizes(&self.image()))
    }

    async fn set_throttle(
        &self,
        request: Request<proto::SetThrottleRequest>,
    ) -> RpcResult<proto::SetThrottleResponse> {
        let request = request.into_inner();
        if request.bytes_per_second == Some(0) {
            return Err(Status::invalid_argument(
                "throttle reassignments: with 0 bytes per second they would never finish; cancel them instead",
            ));
        }
        let command = Command::SetThrottle(request.bytes_per_second);
        self.propose("throttle reassignments", request.operator_epoch, command)
            .await?;
        answer(proto::SetThrottleResponse {})
    }

    async fn plan_rebalance(
        &self,
        request: Request<proto::PlanRebalanceRequest>,
    ) -> RpcResult<proto::RebalancePlan> {
        answer(self.dry_run(request.into_inner()).await?)
    }

    async fn start_rebalance(
        &self,
        request: Request<proto::StartRebalanceRequest>,
    ) -> RpcResult<proto::StartRebalanceResponse> {
        answer(self.begin_rebalance(request.into_inner()).await?)
    }

    async fn cancel_rebalance(
        &self,
        request: Request<proto::CancelRebalanceRequest>,
    ) -> RpcResult<proto::CancelRebalanceResponse> {
        let rebalance = self.end_rebalance(request.into_inner()).await?;
        answer(proto::CancelRebalanceResponse { rebalance })
    }

    async fn describe_load(
        &self,
        _request: Request<proto::DescribeLoadRequest>,
    ) -> RpcResult<proto::DescribeLoadResponse> {
        let report = self.options.load.report();
        answer(load_reports::report_to(self.options.node, &report))
    }

    async fn create_backup(
        &self,
        request: Request<proto::CreateBackupRequest>,
    ) -> RpcResult<proto::Backup> {
        answer(
            self.take_backup(&requester(&request), request.into_inner())
                .await?,
        )
    }

    async fn reset_object_storage(
        &self,
        request: Request<proto::ResetObjectStorageRequest>,
    ) -> RpcResult<proto::ResetObjectStorageResponse> {
        answer(self.reset_storage(&requester(&request)).await?)
    }

    async fn reclaim_prefix(
        &self,
        request: Request<proto::ReclaimPrefixRequest>,
    ) -> RpcResult<proto::ReclaimPrefixResponse> {
        answer(
            self.reclaim(&requester(&request), request.into_inner())
                .await?,
        )
    }

    async fn restore_topic(
        &self,
        request: Request<proto::RestoreTopicRequest>,
    ) -> RpcResult<proto::RestoreTopicResponse> {
        answer(
            self.begin_topic_restore(&requester(&request), request.into_inner())
                .await?,
        )
    }

    async fn describe_topic_restore(
        &self,
        request: Request<proto::DescribeTopicRestoreRequest>,
    ) -> RpcResult<proto::TopicRestore> {
        answer(self.topic_restore(request.into_inner()).await?)
    }

    async fn skip_lost_objects(
        &self,
        request: Request<proto::SkipLostObjectsRequest>,
    ) -> RpcResult<proto::SkipLostObjectsResponse> {
        self.skip_lost(&requester(&request), request.get_ref())
            .await?;
        answer(proto::SkipLostObjectsResponse {})
    }

    async fn upload_partitions(
        &self,
        request: Request<proto::UploadPartitionsRequest>,
    ) -> RpcResult<proto::UploadPartitionsResponse> {
        answer(self.upload(request.get_ref())?)
    }

    async fn describe_uploads(
        &self,
        _request: Request<proto::DescribeUploadsRequest>,
    ) -> RpcResult<proto::NodeUploads> {
        answer(self.own_uploads())
    }

    async fn elect_leaders(
        &self,
        request: Request<proto::ElectLeadersRequest>,
    ) -> RpcResult<proto::ElectLeadersResponse> {
        let results = self.elect(request.into_inner()).await?;
        answer(proto::ElectLeadersResponse { results })
    }

    async fn list_damaged_partitions(
        &self,
        request: Request<proto::ListDamagedPartitionsRequest>,
    ) -> RpcResult<proto::ListDamagedPartitionsResponse> {
        let topic = request.into_inner().topic;
        answer(damage::list(&self.image(), topic.as_deref())?)
    }

    async fn accept_loss(
        &self,
        request: Request<proto::AcceptLossRequest>,
    ) -> RpcResult<proto::AcceptLossResponse> {
        answer(
            self.give_up_records(&requester(&request), request.into_inner())
                .await?,
        )
    }

    type ScrubStream = ScrubStream;

    async fn scrub(&self, request: Request<proto::ScrubRequest>) -> RpcResult<ScrubStream> {
        answer(self.begin_scrub(request.into_inner())?)
    }

    async fn is_safe_to_stop(
        &self,
        request: Request<proto::IsSafeToStopRequest>,
    ) -> RpcResult<proto::IsSafeToStopResponse> {
        let node = node_id(request.into_inner().node)?;
        let attempt = format!("check whether node {node} can stop");
        self.catch_up(&attempt).await?;
        let image = self.image();
        image
            .node(node)
            .ok_or_else(|| refusal(&attempt, Refused::UnknownNode))?;
        answer(stops::stop_safety(&image, node))
    }

    async fn prepare_stop(
        &self,
        request: Request<proto::PrepareStopRequest>,
    ) -> RpcResult<proto::PrepareStopResponse> {
        let grant = self.grant_stop(request.into_inner()).await?;
        answer(proto::PrepareStopResponse { grant })
    }

    async fn cancel_stop(
        &self,
        request: Request<proto::CancelStopRequest>,
    ) -> RpcResult<proto::CancelStopResponse> {
        self.revoke_stop(request.into_inner()).await?;
        answer(proto::CancelStopResponse {})
    }

    async fn set_maintenance(
        &self,
        request: Request<proto::SetMaintenanceRequest>,
    ) -> RpcResult<proto::SetMaintenanceResponse> {
        answer(self.switch_maintenance(request.into_inner()).await?)
    }

    async fn describe_configs(
        &self,
        _request: Request<proto::DescribeConfigsRequest>,
    ) -> RpcResult<proto::DescribeConfigsResponse> {
        answer(configs::describe(&self.image()))
    }

    async fn check_config_file(
        &self,
        request: Request<proto::CheckConfigFileRequest>,
    ) -> RpcResult<proto::CheckConfigFileResponse> {
        let environment = self.options.environment.iter().cloned();
        let checked = check_file(&request.into_inner().content, environment);
        let error = checked.err().map(|error| error.to_string());
        answer(proto::CheckConfigFileResponse { error })
    }

    async fn set_configs(
        &self,
        request: Request<proto::SetConfigsRequest>,
    ) -> RpcResult<proto::SetConfigsResponse> {
        let request = request.into_inner();
        let attempt = "change settings";
        // The changes are found by a comparison with the image, which must be as new as the
        // cluster's.
        self.catch_up(attempt).await?;
        let changes = configs::changes(&self.options.settings, &self.image(), &request)?;
        let changed = changes.iter().map(|(name, _)| name.clone()).collect();
        if !request.validate_only && !changes.is_empty() {
            let command = Command::SetConfigs {
                resource: ConfigResource::BrokerDefault,
                changes,
            };
            self.propose(attempt, request.operator_epoch, command)
                .await?;
        }
        answer(proto::SetConfigsResponse { changed })
    }

    async fn list_users(
        &self,
        _request: Request<proto::ListUsersRequest>,
    ) -> RpcResult<proto::ListUsersResponse> {
        answer(self.users().await?)
    }

    async fn set_user_password(
        &self,
        request: Request<proto::SetUserPasswordRequest>,
    ) -> RpcResult<proto::SetUserPasswordResponse> {
        answer(
            self.set_password(&requester(&request), request.into_inner())
                .await?,
        )
    }

    async fn describe_acls(
        &self,
        request: Request<proto::DescribeAclsRequest>,
    ) -> RpcResult<proto::DescribeAclsResponse> {
        answer(self.matching_acls(request.into_inner()).await?)
    }

    async fn alter_acls(
        &self,
        request: Request<proto::AlterAclsRequest>,
    ) -> RpcResult<proto::AlterAclsResponse> {
        answer(
            self.change_acls(&requester(&request), request.into_inner())
                .await?,
        )
    }

    async fn set_user_quotas(
        &self,
        request: Request<proto::SetUserQuotasRequest>,
    ) -> RpcResult<proto::SetUserQuotasResponse> {
        answer(
            self.set_quotas(&requester(&request), request.into_inner())
                .await?,
        )
    }

    async fn describe_with_kafka(
        &self,
        request: Request<proto::DescribeWithKafkaRequest>,
    ) -> RpcResult<proto::DescribeWithKafkaResponse> {
        answer(self.answer_kafka_request(request).await?)
    }

    async fn apply_topic(
        &self,
        request: Request<proto::ApplyTopicRequest>,
    ) -> RpcResult<proto::ApplyTopicResponse> {
        answer(self.create_or_change_topic(request.into_inner()).await?)
    }

    async fn delete_topic(
        &self,
        request: Request<proto::DeleteTopicRequest>,
    ) -> RpcResult<proto::DeleteTopicResponse> {
        answer(self.delete_topic_if_present(request.into_inner()).await?)
    }

    async fn set_cluster_version(
        &self,
        request: Request<proto::SetClusterVersionRequest>,
    ) -> RpcResult<proto::SetClusterVersionResponse> {
        let request = request.into_inner();
        let version = ClusterVersion::new(request.version).ok_or_else(|| {
            Status::invalid_argument(
                "raise the cluster's version: 0 is not a version, they begin at 1",
            )
        })?;
        let attempt = format!("raise the cluster's version to {version}");
        self.catch_up(&attempt).await?;
        check_cluster_version(&attempt, &self.image(), version)?;
        self.propose(
            &attempt,
            request.operator_epoch,
            Command::SetClusterVersion(version),
        )
        .await?;
        answer(proto::SetClusterVersionResponse {})
    }

    async fn acquire_operator_lease(
        &self,
        request: Request<proto::AcquireOperatorLeaseRequest>,
    ) -> RpcResult<proto::AcquireOperatorLeaseResponse> {
        let holder = request.into_inner().holder;
        if holder.is_empty() || holder.len() > MAX_HOLDER_BYTES {
            return Err(Status::invalid_argument(format!(
                "acquire the operator lease: the holder's name must have 1 to {MAX_HOLDER_BYTES} bytes"
            )));
        }
        match self
            .propose(
                "acquire the operator lease",
                None,
                Command::AcquireOperatorLease { holder },
            )
            .await?
        {
            Outcome::Leased(epoch) => answer(proto::AcquireOperatorLeaseResponse { epoch }),
            other => unreachable!("the outcome of a lease is its epoch, not {other:?}"),
        }
    }
}
