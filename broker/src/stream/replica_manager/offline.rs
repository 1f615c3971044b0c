//! Hands over the leadership of offline replicas: those of partitions that this node should lead,
//! but whose logs it could not open because its disk is full.
//!
//! Without a log this node has acknowledged nothing as their leader. So any other member of the ISR
//! may lead.

use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use futures::future::join_all;

use super::ReplicaManager;
use crate::metadata::{AlterPartition, Command, MetadataPlane, Outcome, ProposeError};
use crate::stream::isr_maintenance::REPLY_TIMEOUT;

/// Proposals at a time. The others follow after the next image is applied.
const MAX_PROPOSALS: usize = 1000;

/// Removes this node from the ISRs of the partitions that it leads and whose replica here is
/// offline, so that another member leads. Looks for offline replicas each time that an image was
/// applied. Runs until it is dropped.
pub async fn resign_offline_replicas(
    replica_manager: Arc<ReplicaManager>,
    plane: Arc<dyn MetadataPlane>,
) {
    let mut applied = replica_manager.applied_index.subscribe();
    loop {
        let proposals = replica_manager
            .resignations()
            .into_iter()
            .map(|proposal| propose(&*plane, proposal));
        join_all(proposals).await;
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Proposes once, whatever the outcome: a replica that is still offline gets another proposal
/// later.
async fn propose(plane: &dyn MetadataPlane, proposal: AlterPartition) {
    let partition = proposal.partition;
    let reply = plane.propose(Command::AlterPartition(proposal));
    let reply = tokio::time::timeout(REPLY_TIMEOUT, reply).await;
    match reply.unwrap_or(Err(ProposeError::TimedOut)) {
        Ok(Outcome::Refused { why, .. }) => {
            tracing::info!(%partition, %why, "cannot hand over the leadership of an offline replica");
        }
        Ok(_) => tracing::warn!(%partition, "handed over the leadership of an offline replica"),
        Err(error) => {
            tracing::debug!(%partition, %error, "cannot hand over the leadership of an offline replica yet");
        }
    }
}

impl ReplicaManager {
    /// For each offline replica that this node leads, the ISR without this node. Replicas without
    /// another live member are left out.
    fn resignations(&self) -> Vec<AlterPartition> {
        let replicas = self.replicas.load();
        let Some(image) = self.image.load_full() else {
            return Vec::new();
        };
        let resignation = |id: &TopicPartition| {
            let registration = image.partition(id)?;
            // One command reports all replicas of a directory, and a move ends in a moment.
            let leads = !self.logs.is_offline(id)
                && replicas.switching != Some(*id)
                && registration.leader == Some(self.node)
                && registration.leader_broker_epoch == Some(self.broker_epoch);
            let others = registration
                .isr
                .iter()
                .filter(|member| **member != self.node);
            let alive = others.filter_map(|&member| image.node(member).filter(|node| !node.fenced));
            let isr: Vec<_> = alive.map(|node| (node.id, node.epoch)).collect();
            (leads && !isr.is_empty()).then_some(AlterPartition {
                partition: *id,
                leader: self.node,
                leader_broker_epoch: self.broker_epoch,
                leader_epoch: registration.leader_epoch,
                partition_epoch: registration.partition_epoch,
                isr,
                ends_leader_epoch: false,
            })
        };
        replicas
            .offline
            .iter()
            .filter_map(resignation)
            .take(MAX_PROPOSALS)
            .collect()
    }
}
