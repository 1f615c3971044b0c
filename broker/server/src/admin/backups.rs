//! Requests for backups, and the calls between the controller and the leaders during a backup.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{NodeId, Offset, TopicId, TopicPartition};
use chronik_core::metadata::audit::Requester;
use chronik_core::metadata::{Capability, MetadataPlane};
use chronik_remote::Remote;
use chronik_remote::backup::{
    Backup, BackupFailure, Backups, Leaders, MAX_UPLOAD_REQUESTS, UploadAnswer, UploadRequest,
    UploadState,
};
use chronik_remote::check::Checks;
use chronik_remote::deletion::Deletion;
use chronik_remote::ownership::NotOwner;
use tonic::{Code, Status};

use super::nodes::OtherNodes;
use super::proto;
use super::refusal::invalid;
use super::service::AdminService;

const MAX_TIMEOUT: Duration = Duration::from_hours(1);
/// How many controllers a request tries, one after the other.
const MAX_CONTROLLERS: usize = 3;
/// How often a node that waits for the controller checks whether that still is the controller.
const CONTROLLER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The most partitions or topics that a response lists.
const MAX_LISTED: usize = 1000;

/// The parts of a node that work with its object store.
#[derive(Clone)]
pub struct ObjectStorage {
    pub remote: Arc<Remote>,
    pub backups: Arc<Backups>,
    pub checks: Arc<Checks>,
    pub deletion: Arc<Deletion>,
}

/// How long a call for a backup with this timeout may take. It may have to wait for another backup, and
/// the store may be slow.
pub fn backup_call_timeout(timeout: Duration) -> Duration {
    (timeout.min(MAX_TIMEOUT) + Duration::from_mins(5)) * 2
}

pub fn describe_backup(backup: &Backup) -> proto::Backup {
    let behind = backup.behind.iter().map(|it| proto::PartitionBehind {
        topic: it.topic.clone(),
        partition: it.partition.get(),
        reason: it.reason.clone(),
    });
    let not_copied = backup.topics_not_copied.iter().cloned();
    proto::Backup {
        name: backup.header.id.to_string(),
        time_ms: backup.header.time_ms,
        partitions_behind: backup.header.partitions_behind,
        behind: behind.take(MAX_LISTED).collect(),
        group_offsets_time_ms: backup.header.group_offsets_time_ms,
        topics_not_copied: not_copied.take(MAX_LISTED).collect(),
    }
}

impl AdminService {
    /// Only the first call counts.
    pub fn set_object_storage(&self, storage: ObjectStorage) {
        self.storage.get_or_init(|| storage);
    }

    /// The leaders of all partitions, for this node's backups.
    pub fn leaders(&self, remote: Arc<Remote>) -> Arc<dyn Leaders> {
        let nodes = self.options.nodes.clone();
        Arc::new(GrpcLeaders { remote, nodes })
    }

    pub(super) fn storage(&self, attempt: &str) -> Result<&ObjectStorage, Status> {
        let node = self.options.node;
        if self.options.settings.config().remote.is_none() {
            return Err(Status::failed_precondition(format!(
                "{attempt}: node {node} has no object store; set chronik.remote.url on every node"
            )));
        }
        let starting = || Status::unavailable(format!("{attempt}: node {node} is starting"));
        self.storage.get().ok_or_else(starting)
    }

    pub(super) async fn take_backup(
        &self,
        requester: &Requester,
        request: proto::CreateBackupRequest,
    ) -> Result<proto::Backup, Status> {
        const ATTEMPT: &str = "take a backup";
        let timeout = request.timeout_ms.map(Duration::from_millis);
        if timeout.is_some_and(|it| it.is_zero() || it > MAX_TIMEOUT) {
            return Err(invalid(ATTEMPT, "the timeout must be from 1 ms to 1 hour"));
        }
        let backups = &self.storage(ATTEMPT)?.backups;
        let take = || async {
            let new = backups.now(timeout).await.map_err(|why| {
                let code = match why {
                    BackupFailure::NotController => Code::Aborted,
                    _ => Code::FailedPrecondition,
                };
                Status::new(code, format!("{ATTEMPT}: {why}"))
            });
            Ok(describe_backup(&new?.backup))
        };
        // Forwarded requests are audited too, because any caller can set that flag.
        audit(requester, "requested a backup");
        if request.forwarded {
            return take().await;
        }
        // The controller may run a release that does not know the call.
        if !self.image().supports(Capability::ObjectStorage) {
            let why = NotOwner::ClusterVersionTooOld;
            return Err(Status::failed_precondition(format!("{ATTEMPT}: {why}")));
        }
        let timeout = timeout.unwrap_or(backups.context().options.timeout);
        for _ in 0..MAX_CONTROLLERS {
            self.catch_up(ATTEMPT).await?;
            let result = match self.options.metadata.leader() {
                Some(node) if node != self.options.node => {
                    self.forward(node, request, backup_call_timeout(timeout))
                        .await
                }
                _ => take().await,
            };
            match result {
                Err(status) if status.code() == Code::Aborted => {}
                result => return result,
            }
        }
        Err(Status::unavailable(format!(
            "{ATTEMPT}: the controller changed {MAX_CONTROLLERS} times meanwhile (see: chronik cluster voters)"
        )))
    }

    /// Asks the controller. Fails with `Aborted` if that is gone.
    async fn forward(
        &self,
        controller: NodeId,
        request: proto::CreateBackupRequest,
        timeout: Duration,
    ) -> Result<proto::Backup, Status> {
        let request = proto::CreateBackupRequest {
            forwarded: true,
            ..request
        };
        let address = address_of(&*self.options.metadata, controller)?;
        let call = self
            .options
            .nodes
            .backup(controller, &address, request, timeout);
        let is_replaced = || self.options.metadata.leader() != Some(controller);
        let replaced = async {
            while !is_replaced() {
                tokio::time::sleep(CONTROLLER_CHECK_INTERVAL).await;
            }
        };
        let result = tokio::select! {
            biased;
            result = call => result,
            () = replaced => return Err(Status::aborted("the controller has changed")),
        };
        match result {
            // The connection ends before the other nodes elect the next controller.
            Err(status) if !matches!(status.code(), Code::FailedPrecondition | Code::Aborted) => {
                tokio::time::sleep(CONTROLLER_CHECK_INTERVAL).await;
                let code = if is_replaced() {
                    Code::Aborted
                } else {
                    Code::Unavailable
                };
                let why = failure_text(&status);
                let message = format!("take a backup: the controller, node {controller}: {why}");
                Err(Status::new(code, message))
            }
            result => result,
        }
    }

    pub(super) async fn reset_storage(
        &self,
        requester: &Requester,
    ) -> Result<proto::ResetObjectStorageResponse, Status> {
        const ATTEMPT: &str = "reset the object storage";
        let ownership = &self.storage(ATTEMPT)?.backups.context().ownership;
        self.catch_up(ATTEMPT).await?;
        audit(requester, "requested a reset of the object storage");
        let timeline = ownership.reset().await;
        let timeline =
            timeline.map_err(|why| Status::failed_precondition(format!("{ATTEMPT}: {why}")))?;
        Ok(proto::ResetObjectStorageResponse {
            timeline: timeline.get(),
        })
    }

    pub(super) fn upload(
        &self,
        request: &proto::UploadPartitionsRequest,
    ) -> Result<proto::UploadPartitionsResponse, Status> {
        const ATTEMPT: &str = "upload partitions";
        let storage = self.storage(ATTEMPT)?;
        if request.backup_enabled && !storage.backups.context().options.is_enabled {
            return Err(Status::failed_precondition(
                "it has chronik.backup.enable=false, unlike the controller",
            ));
        }
        if request.partitions.len() > MAX_UPLOAD_REQUESTS {
            let why = format!("a request may have at most {MAX_UPLOAD_REQUESTS}");
            return Err(invalid(ATTEMPT, why));
        }
        let requests: Option<Vec<_>> = request.partitions.iter().map(request_from).collect();
        let requests = requests.ok_or_else(|| invalid(ATTEMPT, "a partition is malformed"))?;
        let answers = requests
            .iter()
            .map(|it| UploadAnswer::of(&storage.remote.uploader, it));
        Ok(proto::UploadPartitionsResponse {
            partitions: answers.map(answer_to).collect(),
        })
    }
}

pub(super) fn audit(requester: &Requester, event: &str) {
    tracing::info!(
        target: "audit",
        principal = requester.principal,
        host = requester.host.map(tracing::field::display),
        port = requester.port,
        "{event}"
    );
}

pub(super) fn address_of(metadata: &dyn MetadataPlane, node: NodeId) -> Result<String, Status> {
    let image = metadata.image();
    let address = image.member(node).map(|member| member.address.clone());
    address.ok_or_else(|| Status::unavailable(format!("node {node} is not a member")))
}

fn failure_text(status: &Status) -> String {
    chronik_base::io::grpc::innermost(status).unwrap_or_else(|| status.message().to_owned())
}

/// Reaches the leaders on other nodes through their admin services, and those on this node directly.
struct GrpcLeaders {
    remote: Arc<Remote>,
    nodes: Arc<dyn OtherNodes>,
}

#[tonic::async_trait]
impl Leaders for GrpcLeaders {
    async fn upload(
        &self,
        node: NodeId,
        requests: &[UploadRequest],
    ) -> Result<Vec<UploadAnswer>, String> {
        let context = &self.remote.context;
        if node == context.node {
            let answers = requests
                .iter()
                .map(|it| UploadAnswer::of(&self.remote.uploader, it));
            return Ok(answers.collect());
        }
        let request = proto::UploadPartitionsRequest {
            partitions: requests.iter().map(request_to).collect(),
            backup_enabled: context.is_backup_enabled(),
        };
        let address = address_of(&*context.metadata, node).map_err(|why| failure_text(&why))?;
        let response = self.nodes.upload(node, &address, request).await;
        let response = response.map_err(|why| failure_text(&why))?;
        Ok(response.partitions.into_iter().map(answer_from).collect())
    }
}

fn request_to(request: &UploadRequest) -> proto::UploadRequest {
    proto::UploadRequest {
        topic_id: Bytes::copy_from_slice(&request.partition.topic.to_bytes()),
        partition: request.partition.partition.get(),
        leader_epoch: request.leader_epoch.get(),
        target: request.target.map(Offset::get),
    }
}

fn request_from(request: &proto::UploadRequest) -> Option<UploadRequest> {
    Some(UploadRequest {
        partition: TopicPartition {
            topic: TopicId::from_bytes(request.topic_id.as_ref().try_into().ok()?)?,
            partition: request.partition.try_into().ok()?,
        },
        leader_epoch: request.leader_epoch.try_into().ok()?,
        target: request.target.map(Offset::try_from).transpose().ok()?,
    })
}

fn answer_to(answer: UploadAnswer) -> proto::UploadProgress {
    proto::UploadProgress {
        target: answer.target.map(Offset::get),
        copy_disabled: answer.state == UploadState::CopyDisabled,
        pending: match answer.state {
            UploadState::Pending(reason) => Some(reason),
            UploadState::Done | UploadState::CopyDisabled => None,
        },
    }
}

fn answer_from(progress: proto::UploadProgress) -> UploadAnswer {
    UploadAnswer {
        target: progress.target.and_then(|it| it.try_into().ok()),
        state: match progress.pending {
            Some(reason) => UploadState::Pending(reason),
            None if progress.copy_disabled => UploadState::CopyDisabled,
            None => UploadState::Done,
        },
    }
}
