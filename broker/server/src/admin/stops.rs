//! Stops of nodes: whether one is safe, and the grant for one node to stop.

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_core::metadata::{Command, Image, QuorumSafety, Refused, is_safe_to_stop};
use tonic::Status;

use super::describe;
use super::proposals::node_id;
use super::proto::{
    CancelStopRequest, IsSafeToStopResponse, Partition, PrepareStopRequest, StopGrant,
};
use super::refusal::refusal;
use super::service::AdminService;

/// The maximum number of partitions in each list of a response.
const MAX_LISTED_PARTITIONS: usize = 1000;

/// Describes what would become unavailable if the node stopped now.
pub fn stop_safety(image: &Image, node: NodeId) -> IsSafeToStopResponse {
    let safety = is_safe_to_stop(image, node);
    let mut reasons = Vec::new();
    if !safety.blocking.is_empty() {
        let partitions = match safety.blocking.len() {
            1 => "1 partition".to_owned(),
            count => format!("{count} partitions"),
        };
        reasons.push(format!(
            "{partitions} would have fewer in-sync replicas than min.insync.replicas"
        ));
    }
    if safety.quorum == QuorumSafety::Lost {
        reasons.push(
            "the metadata would lose its quorum, because too few other voters are alive".to_owned(),
        );
    }
    let list = |partitions: &[TopicPartition]| -> Vec<Partition> {
        partitions
            .iter()
            .take(MAX_LISTED_PARTITIONS)
            .filter_map(|id| named_partition(image, id))
            .collect()
    };
    let only_copies: Vec<TopicPartition> = image
        .partitions()
        .filter(|(_, partition)| partition.isr == [node])
        .map(|(id, _)| id)
        .collect();
    IsSafeToStopResponse {
        safe: safety.is_safe(),
        reasons,
        blocking: list(&safety.blocking),
        unavoidable: list(&safety.unavoidable),
        quorum_unavoidable: safety.quorum == QuorumSafety::Unavoidable,
        truncated: safety.blocking.len().max(safety.unavoidable.len()) > MAX_LISTED_PARTITIONS,
        only_copies: list(&only_copies),
        only_copies_total: Some(only_copies.len() as u32),
    }
}

fn named_partition(image: &Image, id: &TopicPartition) -> Option<Partition> {
    let topic = image.topic_by_id(id.topic)?.name.to_string();
    Some(Partition {
        topic,
        partition: id.partition.get(),
    })
}

impl AdminService {
    /// Grants a node's stop if it is safe.
    pub(super) async fn grant_stop(
        &self,
        request: PrepareStopRequest,
    ) -> Result<Option<StopGrant>, Status> {
        let node = node_id(request.node)?;
        let attempt = format!("stop node {node}");
        let epoch = self
            .image()
            .node(node)
            .ok_or_else(|| refusal(&attempt, Refused::UnknownNode))?
            .epoch;
        let command = Command::PrepareStop { node, epoch };
        self.propose(&attempt, request.operator_epoch, command)
            .await?;
        Ok(describe::stop_grant(&self.image()))
    }

    /// Ends the grant of a node that will not stop. Does nothing if the node has none.
    pub(super) async fn revoke_stop(&self, request: CancelStopRequest) -> Result<(), Status> {
        let node = node_id(request.node)?;
        let attempt = format!("cancel the stop of node {node}");
        // The grant may be newer than this node's image.
        self.catch_up(&attempt).await?;
        let image = self.image();
        if let Some(grant) = image.stop_grant().filter(|grant| grant.node == node) {
            let command = Command::EndStop {
                node,
                epoch: grant.epoch,
                as_of: Some(image.index()),
            };
            self.propose(&attempt, request.operator_epoch, command)
                .await?;
        }
        Ok(())
    }
}
