//! Both sides of `proto/replicas.proto`, with which replicas compare and repair their logs.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{NodeId, Offset, TopicId, TopicPartition};
use chronik_coordinator::peers::Peers;
use chronik_core::log::segment::transaction_index::AbortedTransaction;
use chronik_core::log::{EpochEntry, LeaderEpochCache, LogPiece, LogSummary, RangeDigest};
use chronik_core::metadata::ManifestLocation;
use chronik_core::stream::{MAX_DESCRIBED, ReplicaManager, ReplicaPeers, ReplicaSummary};
use chronik_remote::read::RemoteReader;
use futures::future::BoxFuture;
use proto::replicas_client::ReplicasClient;
pub(super) use proto::replicas_server::ReplicasServer;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

#[allow(clippy::pedantic, unreachable_pub)]
mod proto {
    tonic::include_proto!("chronik.replicas.v1");
}

/// A piece has at least one batch, whose size is a 32-bit number.
const MAX_RESPONSE_BYTES: usize = i32::MAX as usize;
/// The repairs of other partitions wait meanwhile.
const STORE_TIMEOUT: Duration = Duration::from_secs(20);
const INVALID_RESPONSE: &str = "the response is not valid";

/// Answers the other nodes.
pub(super) struct ReplicaService(pub(super) Arc<ReplicaManager>);

impl proto::replicas_server::Replicas for ReplicaService {
    async fn describe(
        &self,
        request: Request<proto::DescribeRequest>,
    ) -> Result<Response<proto::DescribeResponse>, Status> {
        let partitions = &request.get_ref().partitions;
        if partitions.len() > MAX_DESCRIBED {
            let why = format!("a request may name at most {MAX_DESCRIBED} partitions");
            return Err(Status::invalid_argument(why));
        }
        let replicas = partitions.iter().map(|partition| {
            let summary = partition_from(partition).and_then(|id| self.0.describe(&id));
            proto::Replica {
                summary: summary.as_ref().map(summary_to),
            }
        });
        Ok(Response::new(proto::DescribeResponse {
            replicas: replicas.collect(),
        }))
    }

    async fn read(
        &self,
        request: Request<proto::ReadRequest>,
    ) -> Result<Response<proto::Piece>, Status> {
        let request = request.into_inner();
        let id = request.partition.as_ref().and_then(partition_from);
        let Some((id, from)) = id.zip(Offset::try_from(request.from).ok()) else {
            return Err(Status::invalid_argument(
                "the partition or the offset is not valid",
            ));
        };
        let piece = Box::pin(self.0.read_piece(&id, from)).await;
        let piece = piece.map_err(|error| Status::unavailable(error.to_string()))?;
        let aborted = piece.aborted.iter().flat_map(AbortedTransaction::encode);
        Ok(Response::new(proto::Piece {
            aborted: aborted.flatten().collect(),
            batches: piece.batches,
            end: piece.end.get(),
        }))
    }

    async fn checksum(
        &self,
        request: Request<proto::ChecksumRequest>,
    ) -> Result<Response<proto::ChecksumResponse>, Status> {
        let request = request.into_inner();
        let id = request.partition.as_ref().and_then(partition_from);
        let Some((id, offsets)) = id.zip(request.offsets.as_ref().and_then(range_from)) else {
            return Err(Status::invalid_argument(
                "the partition or the offsets are not valid",
            ));
        };
        let digest = Box::pin(self.0.digest(&id, offsets)).await;
        let digest = digest.map_err(|error| Status::unavailable(error.to_string()))?;
        let response = digest.map(|digest| proto::ChecksumResponse {
            offsets: Some(range_to(&digest.offsets)),
            last_epoch: digest.last_epoch,
            checksum: digest.checksum,
        });
        Ok(Response::new(response.unwrap_or_default()))
    }
}

/// Asks the other nodes, and the object store.
pub(super) struct OtherCopies {
    pub(super) peers: Arc<Peers>,
    pub(super) store: Option<Arc<RemoteReader>>,
}

fn client(channel: tonic::transport::Channel) -> ReplicasClient<tonic::transport::Channel> {
    ReplicasClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

impl ReplicaPeers for OtherCopies {
    fn describe(
        &self,
        node: NodeId,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'_, Result<Vec<Option<ReplicaSummary>>, String>> {
        Box::pin(async move {
            let request = proto::DescribeRequest {
                partitions: partitions.into_iter().map(partition_to).collect(),
            };
            let call = |channel| async { client(channel).describe(request).await };
            let response = self.peers.call(node, call).await;
            let replicas = response.map_err(|it| it.message().to_owned())?.replicas;
            let summary = |it| summary_from(&it).ok_or_else(|| INVALID_RESPONSE.to_owned());
            let summaries = replicas.into_iter();
            summaries
                .map(|it| it.summary.map(summary).transpose())
                .collect()
        })
    }

    fn read_piece(
        &self,
        node: NodeId,
        partition: TopicPartition,
        from: Offset,
    ) -> BoxFuture<'_, Result<LogPiece, String>> {
        Box::pin(async move {
            let request = proto::ReadRequest {
                partition: Some(partition_to(partition)),
                from: from.get(),
            };
            let call = |channel| async { client(channel).read(request).await };
            let piece = self.peers.call(node, call).await;
            let piece = piece.map_err(|it| it.message().to_owned())?;
            piece_from(piece).ok_or_else(|| INVALID_RESPONSE.to_owned())
        })
    }

    fn digest(
        &self,
        node: NodeId,
        partition: TopicPartition,
        offsets: Range<Offset>,
    ) -> BoxFuture<'_, Result<Option<RangeDigest>, String>> {
        Box::pin(async move {
            let request = proto::ChecksumRequest {
                partition: Some(partition_to(partition)),
                offsets: Some(range_to(&offsets)),
            };
            let call = |channel| async { client(channel).checksum(request).await };
            let response = self.peers.call(node, call).await;
            let response = response.map_err(|it| it.message().to_owned())?;
            let offsets = response.offsets.as_ref().and_then(range_from);
            Ok(offsets.map(|offsets| RangeDigest {
                offsets,
                last_epoch: response.last_epoch,
                checksum: response.checksum,
            }))
        })
    }

    fn has_store(&self) -> bool {
        self.store.is_some()
    }

    fn read_uploaded(
        &self,
        partition: TopicPartition,
        manifest: ManifestLocation,
        offsets: Range<Offset>,
    ) -> BoxFuture<'_, Result<LogPiece, String>> {
        Box::pin(async move {
            let store = self.store.as_ref().ok_or("this node has no object store")?;
            let read = timeout(
                STORE_TIMEOUT,
                store.read_piece(partition, manifest, offsets),
            )
            .await;
            let read = read.map_err(|elapsed| elapsed.to_string())?;
            read.map_err(|error| error.to_string())
        })
    }
}

fn partition_to(id: TopicPartition) -> proto::Partition {
    proto::Partition {
        topic_id: Bytes::copy_from_slice(&id.topic.to_bytes()),
        index: id.partition.get(),
    }
}

fn partition_from(partition: &proto::Partition) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: TopicId::from_bytes(partition.topic_id[..].try_into().ok()?)?,
        partition: partition.index.try_into().ok()?,
    })
}

fn range_to(range: &Range<Offset>) -> proto::OffsetRange {
    proto::OffsetRange {
        start: range.start.get(),
        end: range.end.get(),
    }
}

fn range_from(range: &proto::OffsetRange) -> Option<Range<Offset>> {
    Some(range.start.try_into().ok()?..range.end.try_into().ok()?)
}

fn summary_to(summary: &ReplicaSummary) -> proto::Summary {
    let log = &summary.log;
    let epochs = log.epochs.entries().iter().map(|entry| proto::Epoch {
        epoch: entry.epoch.get(),
        start: entry.start.get(),
    });
    proto::Summary {
        broker_epoch: summary.broker_epoch.get(),
        leader_epoch: summary.leader_epoch.get(),
        epochs: epochs.collect(),
        log_start: log.log_start.get(),
        offsets: Some(range_to(&log.offsets)),
        high_watermark: log.high_watermark.get(),
        cleaned_end: log.cleaned_end.get(),
        purged_end: log.purged_end.get(),
        compactions: log.compactions,
        holes: log.holes.iter().map(range_to).collect(),
    }
}

fn summary_from(summary: &proto::Summary) -> Option<ReplicaSummary> {
    let offset = |offset: i64| Offset::try_from(offset).ok();
    let epochs = summary.epochs.iter().map(|entry| {
        Some(EpochEntry {
            epoch: entry.epoch.try_into().ok()?,
            start: offset(entry.start)?,
        })
    });
    Some(ReplicaSummary {
        broker_epoch: summary.broker_epoch.try_into().ok()?,
        leader_epoch: summary.leader_epoch.try_into().ok()?,
        log: LogSummary {
            epochs: LeaderEpochCache::from_entries(epochs.collect::<Option<_>>()?)?,
            log_start: offset(summary.log_start)?,
            offsets: range_from(summary.offsets.as_ref()?)?,
            high_watermark: offset(summary.high_watermark)?,
            cleaned_end: offset(summary.cleaned_end)?,
            purged_end: offset(summary.purged_end)?,
            compactions: summary.compactions,
            holes: summary
                .holes
                .iter()
                .map(range_from)
                .collect::<Option<_>>()?,
        },
    })
}

fn piece_from(piece: proto::Piece) -> Option<LogPiece> {
    let aborted = piece.aborted.as_chunks().0.iter();
    Some(LogPiece {
        aborted: aborted
            .map(AbortedTransaction::decode)
            .collect::<Option<_>>()?,
        end: piece.end.try_into().ok()?,
        batches: piece.batches,
    })
}
