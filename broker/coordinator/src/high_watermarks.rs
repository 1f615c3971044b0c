//! Nodes ask each other for the high watermarks of partitions, to compute the lag of groups. They
//! use the gRPC port, because the listeners for clients may require a login.

use std::sync::Arc;

use chronik_base::ids::{NodeId, Offset, TopicPartition};
use chronik_core::stream::ReplicaManager;
use tonic::{Request, Response, Status};

use super::CoordinatorContext;
use super::peers::proto::partition_leaders_client::PartitionLeadersClient;
use super::peers::proto::partition_leaders_server::PartitionLeaders;
use super::peers::{Peers, decode_partition, encode_partition, proto};

/// Asks other leaders, and answers them.
pub struct HighWatermarks {
    partitions: Arc<ReplicaManager>,
    peers: Arc<Peers>,
}

impl HighWatermarks {
    pub(super) fn new(context: &CoordinatorContext) -> Arc<Self> {
        Arc::new(Self {
            partitions: Arc::clone(&context.partitions),
            peers: Arc::clone(&context.peers),
        })
    }

    /// Asks a node for the high watermarks of these partitions, in their order. One is `None` if the
    /// node does not lead the partition, or has only just begun to.
    pub async fn ask(
        &self,
        leader: NodeId,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Option<i64>>, Status> {
        let found = self.call(leader, partitions).await?;
        Ok(found.iter().map(|it| it.offset).collect())
    }

    /// Like `ask`, for mirror partitions. One is also `None` until the leader has found that the source
    /// continues its log (mirroring rule 14).
    pub async fn ask_matched(
        &self,
        leader: NodeId,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Option<i64>>, Status> {
        let found = self.call(leader, partitions).await?;
        Ok(found.iter().map(|it| it.matched_offset).collect())
    }

    async fn call(
        &self,
        leader: NodeId,
        partitions: &[TopicPartition],
    ) -> Result<Vec<proto::HighWatermark>, Status> {
        let request = proto::Partitions {
            partitions: partitions.iter().map(encode_partition).collect(),
        };
        let call = |channel| async {
            PartitionLeadersClient::new(channel)
                .get_high_watermarks(request)
                .await
        };
        Ok(self.peers.call(leader, call).await?.high_watermarks)
    }

    fn own(&self, partition: &proto::Partition) -> Option<proto::HighWatermark> {
        let partition = self.partitions.get(&decode_partition(partition)?)?;
        Some(proto::HighWatermark {
            offset: Some(partition.latest_offsets().ok()?.high_watermark.get()),
            matched_offset: partition.matched_high_watermark().map(Offset::get),
        })
    }
}

impl PartitionLeaders for HighWatermarks {
    async fn get_high_watermarks(
        &self,
        request: Request<proto::Partitions>,
    ) -> Result<Response<proto::HighWatermarks>, Status> {
        let partitions = request.get_ref().partitions.iter();
        let high_watermarks = partitions.map(|it| self.own(it).unwrap_or_default());
        Ok(Response::new(proto::HighWatermarks {
            high_watermarks: high_watermarks.collect(),
        }))
    }
}
