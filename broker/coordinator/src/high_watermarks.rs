//! Nodes ask each other for the high watermarks of partitions, to compute the lag of groups and to
//! check their offsets. They use the gRPC port, because the listeners for clients may require a login.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset, TopicPartition};
use chronik_core::metadata::Image;
use chronik_core::stream::ReplicaManager;
use tonic::{Request, Response, Status};

use super::CoordinatorContext;
use super::peers::proto::partition_leaders_client::PartitionLeadersClient;
use super::peers::proto::partition_leaders_server::PartitionLeaders;
use super::peers::{Peers, decode_partition, encode_partition, proto};

/// The most partitions in a request of [`HighWatermarks::bounds`]. The leader does other work between two.
const MAX_PARTITIONS: usize = 1000;

/// What a leader has told about its log. `None` is what it does not know yet, or has not answered.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogBounds {
    /// From the log start to the high watermark.
    pub records: Option<Range<i64>>,
    pub epoch_end: Option<i64>,
}

/// Asks other leaders, and answers them.
pub struct HighWatermarks {
    node: NodeId,
    partitions: Arc<ReplicaManager>,
    peers: Arc<Peers>,
}

impl HighWatermarks {
    pub(super) fn new(context: &CoordinatorContext) -> Arc<Self> {
        Arc::new(Self {
            node: context.node,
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
        let found = self
            .call(leader, request(partitions.iter().map(|it| (*it, None))))
            .await?;
        Ok(found.iter().map(|it| it.offset).collect())
    }

    /// Like `ask`, for mirror partitions. One is also `None` until the leader has found that the source
    /// continues its log (mirroring rule 14).
    pub async fn ask_matched(
        &self,
        leader: NodeId,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Option<i64>>, Status> {
        let found = self
            .call(leader, request(partitions.iter().map(|it| (*it, None))))
            .await?;
        Ok(found.iter().map(|it| it.matched_offset).collect())
    }

    /// Asks the leaders of these partitions, also for the ends of the given epochs. The answers are in the
    /// same order.
    pub(crate) async fn bounds(
        &self,
        image: &Image,
        questions: &[(TopicPartition, Option<LeaderEpoch>)],
    ) -> Vec<LogBounds> {
        let mut by_leader: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (index, (id, _)) in questions.iter().enumerate() {
            if let Some(leader) = image.partition(id).and_then(|it| it.leader) {
                by_leader.entry(leader).or_default().push(index);
            }
        }
        let mut bounds = vec![LogBounds::default(); questions.len()];
        for (leader, indexes) in by_leader {
            for indexes in indexes.chunks(MAX_PARTITIONS) {
                let request = request(indexes.iter().map(|index| questions[*index]));
                let answers = match self.call(leader, request).await {
                    Ok(answers) => answers,
                    Err(status) => {
                        tracing::debug!(%leader, %status, "a leader did not tell the bounds of its logs");
                        break;
                    }
                };
                for (index, answer) in indexes.iter().zip(answers) {
                    bounds[*index] = LogBounds {
                        records: answer.offset.map(|end| answer.log_start..end),
                        epoch_end: answer.epoch_end,
                    };
                }
            }
        }
        bounds
    }

    async fn call(
        &self,
        leader: NodeId,
        request: proto::Partitions,
    ) -> Result<Vec<proto::HighWatermark>, Status> {
        if leader == self.node {
            return Ok(self.answer(&request));
        }
        let call = |channel| async {
            PartitionLeadersClient::new(channel)
                .get_high_watermarks(request)
                .await
        };
        Ok(self.peers.call(leader, call).await?.high_watermarks)
    }

    fn answer(&self, request: &proto::Partitions) -> Vec<proto::HighWatermark> {
        let answer = |(index, partition)| {
            let epoch = request
                .epochs
                .get(index)
                .and_then(|it: &i32| (*it).try_into().ok());
            self.own(partition, epoch).unwrap_or_default()
        };
        request.partitions.iter().enumerate().map(answer).collect()
    }

    fn own(
        &self,
        partition: &proto::Partition,
        epoch: Option<LeaderEpoch>,
    ) -> Option<proto::HighWatermark> {
        let partition = self.partitions.get(&decode_partition(partition)?)?;
        partition.check_leader(None).ok()?;
        let latest = partition.latest_offsets().ok();
        // An epoch that is newer than the log has not ended.
        let end = |epoch| partition.end_offset_for_epoch(epoch);
        Some(proto::HighWatermark {
            offset: latest.map(|it| it.high_watermark.get()),
            matched_offset: latest.and(partition.matched_high_watermark().map(Offset::get)),
            log_start: partition.offsets().log_start.get(),
            epoch_end: epoch.map(|epoch| end(epoch).map_or(i64::MAX, |(_, end)| end.get())),
        })
    }
}

fn request(
    questions: impl Iterator<Item = (TopicPartition, Option<LeaderEpoch>)>,
) -> proto::Partitions {
    let encode = |(id, epoch): (_, Option<LeaderEpoch>)| {
        (encode_partition(&id), epoch.map_or(-1, LeaderEpoch::get))
    };
    let (partitions, epochs) = questions.map(encode).unzip();
    proto::Partitions { partitions, epochs }
}

impl PartitionLeaders for HighWatermarks {
    async fn get_high_watermarks(
        &self,
        request: Request<proto::Partitions>,
    ) -> Result<Response<proto::HighWatermarks>, Status> {
        Ok(Response::new(proto::HighWatermarks {
            high_watermarks: self.answer(request.get_ref()),
        }))
    }
}
