//! Nodes ask each other for the high watermarks of partitions, to compute the lag of groups. They
//! use the gRPC port, because the listeners for clients may require a login.

use std::sync::Arc;

use chronik_base::ids::{NodeId, TopicPartition};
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
        let request = proto::Partitions {
            partitions: partitions.iter().map(encode_partition).collect(),
        };
        let call = |channel| async {
            PartitionLeadersClient::new(channel)
                .get_high_watermarks(request)
                .await
        };
        let response = self.peers.call(leader, call).await?;
        Ok(response
            .high_watermarks
            .iter()
            .map(|it| it.offset)
            .collect())
    }

    fn own(&self, partition: &proto::Partition) -> Option<i64> {
        let offsets = self
            .partitions
            .get(&decode_partition(partition)?)?
            .latest_offsets();
        Some(offsets.ok()?.high_watermark.get())
    }
}

#[tonic::async_trait]
impl PartitionLeaders for HighWatermarks {
    async fn get_high_watermarks(
        &self,
        request: Request<proto::Partitions>,
    ) -> Result<Response<proto::HighWatermarks>, Status> {
        let partitions = request.get_ref().partitions.iter();
        let high_watermarks = partitions.map(|it| proto::HighWatermark {
            offset: self.own(it),
        });
        Ok(Response::new(proto::HighWatermarks {
            high_watermarks: high_watermarks.collect(),
        }))
    }
}
