//! The gRPC service `DeadLetters`, and the reminders that share coordinators send with it.
//!
//! A node loads a share partition when a member fetches from it. After a change of the leader, the
//! records that wait for a dead-letter topic would thus wait for a member too. So the coordinator
//! that has their state tells the leader to load it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_coordinator::CoordinatorContext;
use chronik_coordinator::peers::proto::dead_letters_client::DeadLettersClient;
use chronik_coordinator::peers::proto::dead_letters_server::{DeadLetters, DeadLettersServer};
use chronik_coordinator::peers::{decode_partition, proto};
use chronik_coordinator::share_state::SharePartitionKey;
use chronik_core::metadata::{Capability, ConfigResource, Image};
use futures::future::join_all;
use tokio::time::sleep;
use tonic::{Request, Response, Status};

use super::MAX_BATCH_BYTES;
use crate::share_partition::{ShareOptions, SharePartitions};

const REMINDER_INTERVAL: Duration = Duration::from_secs(2);
/// So many fit into a message, also with the longest group ids.
const MAX_KEYS_PER_CALL: usize = 1_000;
/// For the fields of a message other than its batch.
const MESSAGE_OVERHEAD_BYTES: usize = 1 << 10;

/// Serves the calls that other nodes make for dead-letter queues.
pub struct DeadLetterService(Arc<SharePartitions>);

impl DeadLetterService {
    pub fn new(shares: &Arc<SharePartitions>) -> Self {
        Self(Arc::clone(shares))
    }

    pub fn into_server(self) -> DeadLettersServer<Self> {
        DeadLettersServer::new(self)
            .max_decoding_message_size(MAX_BATCH_BYTES + MESSAGE_OVERHEAD_BYTES)
    }

    fn node(&self) -> &CoordinatorContext {
        &self.0.context.dead_letters.node
    }

    /// Runs until the coordinators stop.
    pub(in crate::share_partition) async fn remind_leaders(self) {
        loop {
            sleep(REMINDER_INTERVAL).await;
            if !has_dead_letter_queues(&self.node().metadata.image()) {
                continue;
            }
            let keys = self.0.context.coordinator.archiving_partitions().await;
            let image = self.node().metadata.image();
            let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
            for key in keys {
                if let Some(leader) = image.partition(&key.partition).and_then(|it| it.leader) {
                    by_leader.entry(leader).or_default().push(key);
                }
            }
            join_all(
                by_leader
                    .iter()
                    .map(|(leader, keys)| self.remind(*leader, keys)),
            )
            .await;
        }
    }

    async fn remind(&self, leader: NodeId, keys: &[SharePartitionKey]) {
        if leader == self.node().node {
            for key in keys {
                self.load(key);
            }
            return;
        }
        for keys in keys.chunks(MAX_KEYS_PER_CALL) {
            let request = proto::ResumeDeadLettersRequest {
                share_partitions: keys
                    .iter()
                    .map(SharePartitionKey::coordinator_key)
                    .collect(),
            };
            let call =
                |channel| async move { DeadLettersClient::new(channel).resume(request).await };
            if let Err(status) = self.node().peers.call(leader, call).await {
                tracing::debug!(%leader, %status, "a leader was not reminded of its dead letters");
                return;
            }
        }
    }

    /// Loads a share partition, or keeps it loaded. If another node leads it by now, the next
    /// reminder goes there.
    fn load(&self, key: &SharePartitionKey) {
        let node = self.node();
        if let Some(replica) = node.partitions.get(&key.partition) {
            let options = ShareOptions::of(&node.settings, &node.metadata.image(), &key.group);
            if let Err(error) = self.0.open(&key.group, replica, options) {
                tracing::debug!(?key, %error, "dead letters were not resumed");
            }
        }
    }
}

/// Whether any group names a dead-letter topic. Otherwise no dead letter is left to write.
fn has_dead_letter_queues(image: &Image) -> bool {
    let names_topic = |it| {
        image
            .config(it, "errors.deadletterqueue.topic.name")
            .is_some()
    };
    let mut resources = image.config_resources();
    image.supports(Capability::DeadLetterQueues)
        && resources.any(|it| matches!(it, ConfigResource::Group(_)) && names_topic(it))
}

impl DeadLetters for DeadLetterService {
    async fn append(
        &self,
        request: Request<proto::AppendDeadLettersRequest>,
    ) -> Result<Response<proto::AppendDeadLettersResponse>, Status> {
        let request = request.into_inner();
        let partition = (request.partition.as_ref().and_then(decode_partition))
            .ok_or_else(|| Status::invalid_argument("the partition is malformed"))?;
        let writer = &self.0.context.dead_letters;
        Ok(Response::new(
            match writer.append_here(partition, request.batch).await {
                Ok(()) => proto::AppendDeadLettersResponse::default(),
                Err(failure) => proto::AppendDeadLettersResponse {
                    error: failure.code.code().into(),
                    message: failure.message,
                },
            },
        ))
    }

    async fn resume(
        &self,
        request: Request<proto::ResumeDeadLettersRequest>,
    ) -> Result<Response<proto::ResumeDeadLettersResponse>, Status> {
        for key in &request.get_ref().share_partitions {
            // The reminders for other groups go on.
            if let Some(key) = SharePartitionKey::parse(key) {
                self.load(&key);
            } else {
                tracing::debug!(?key, "the name of a share partition is malformed");
            }
        }
        Ok(Response::new(proto::ResumeDeadLettersResponse {}))
    }
}
