//! Requests to the leaders of a source's partitions. All leaders are asked at the same time.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset, ProducerId};
use chronik_base::record::batch::{BYTES_TO_MAGIC, BatchHeader};
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_client::{BrokerConnection, ClientError};
use chronik_protocol::{ErrorCode, message};
use futures::future::{BoxFuture, join_all};
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use kafka_wire_core::StrBytes;

use super::{SourceAdmin, SourceCluster};

const CONSUMER: i32 = -1;
/// Gets the log end instead of the high watermark (mirroring rule 21).
const DEBUGGING_CONSUMER: i32 = -2;
/// Newer versions add nothing that is needed here.
const LIST_OFFSETS_VERSION: i16 = 7;
/// The last version with topic names.
const FETCH_VERSION: i16 = 12;
const MAX_FETCH_BYTES: i32 = 4 << 20;
/// What is first asked of a partition. It doubles for those whose batch is larger.
const FIRST_PARTITION_BYTES: i32 = 16 << 10;

/// A topic's name and a partition's index.
pub(crate) type PartitionKey = (String, i32);

/// Has an entry for each partition that was asked for.
pub(crate) type PartitionResults<T> = BTreeMap<PartitionKey, Result<T, ClientError>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    LogStart,
    LastStable,
    HighWatermark,
    LogEnd,
    /// The first record with this timestamp or a later one. Without any, the largest possible offset.
    Time(i64),
}

impl Bound {
    /// As ListOffsets names it.
    fn timestamp(self) -> i64 {
        match self {
            Self::LogStart => -2,
            Self::LastStable | Self::HighWatermark | Self::LogEnd => -1,
            Self::Time(ms) => ms,
        }
    }
}

/// What the header of a batch says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchSummary {
    pub(crate) magic: i8,
    pub(crate) producer: Option<ProducerId>,
}

#[derive(Clone, Copy)]
struct PartitionRequest<Q> {
    index: i32,
    /// Without it, a deposed leader would answer a debugging consumer.
    leader_epoch: i32,
    detail: Q,
}

/// The requests to one leader, by topic.
type PartitionRequests<Q> = BTreeMap<String, Vec<PartitionRequest<Q>>>;
/// A leader's answers, or their error codes.
type Reply<T> = BTreeMap<PartitionKey, Result<T, i16>>;
type SendRequests<Q, T> = fn(
    Arc<BrokerConnection>,
    PartitionRequests<Q>,
) -> BoxFuture<'static, Result<Reply<T>, ClientError>>;

impl SourceAdmin {
    pub(crate) async fn offsets(
        &self,
        cluster: &SourceCluster,
        partitions: &[PartitionKey],
        bound: Bound,
    ) -> PartitionResults<Offset> {
        let requests = partitions.iter().map(|key| (key.clone(), bound)).collect();
        self.offsets_of_each(cluster, requests).await
    }

    /// The bounds may differ only in their times.
    pub(crate) async fn offsets_of_each(
        &self,
        cluster: &SourceCluster,
        requests: Vec<(PartitionKey, Bound)>,
    ) -> PartitionResults<Offset> {
        let ask: SendRequests<_, _> = |leader, requests| Box::pin(list_offsets(leader, requests));
        self.ask_leaders("ListOffsets", cluster, requests, ask)
            .await
    }

    /// For each partition, the source's last epoch up to the given one, and where it ends.
    pub(crate) async fn epoch_ends(
        &self,
        cluster: &SourceCluster,
        epochs: Vec<(PartitionKey, LeaderEpoch)>,
    ) -> PartitionResults<Option<(LeaderEpoch, Offset)>> {
        let ask: SendRequests<_, _> = |leader, requests| Box::pin(epoch_ends(leader, requests));
        self.ask_leaders("OffsetForLeaderEpoch", cluster, epochs, ask)
            .await
    }

    /// Reads the batch at an offset of each partition. `None` if there is none.
    pub(crate) async fn batches_at(
        &self,
        cluster: &SourceCluster,
        offsets: Vec<(PartitionKey, Offset)>,
    ) -> PartitionResults<Option<BatchSummary>> {
        let ask: SendRequests<_, _> = |leader, requests| Box::pin(read_batches(leader, requests));
        self.ask_leaders("Fetch", cluster, offsets, ask).await
    }

    async fn ask_leaders<Q, T>(
        &self,
        request: &'static str,
        cluster: &SourceCluster,
        requests: Vec<(PartitionKey, Q)>,
        ask: SendRequests<Q, T>,
    ) -> PartitionResults<T> {
        let mut answers = PartitionResults::new();
        let mut by_leader: BTreeMap<i32, (Vec<PartitionKey>, PartitionRequests<Q>)> =
            BTreeMap::new();
        for ((topic, index), detail) in requests {
            let known = cluster.topics.get(&topic);
            let known = known.and_then(|it| it.partitions.get(index as usize));
            let Some((leader, epoch)) = known.and_then(|it| Some((it.leader?, it.leader_epoch)))
            else {
                let error = ClientError::NoLeader {
                    topic: topic.clone(),
                    partition: index,
                };
                answers.insert((topic, index), Err(error));
                continue;
            };
            let (keys, requests) = by_leader.entry(leader).or_default();
            keys.push((topic.clone(), index));
            requests.entry(topic).or_default().push(PartitionRequest {
                index,
                leader_epoch: epoch.map_or(-1, LeaderEpoch::get),
                detail,
            });
        }
        let mut exchanges = Vec::new();
        for (leader, (keys, requests)) in by_leader {
            exchanges.push(async move {
                let exchange = async { ask(self.client().broker(leader).await?, requests).await };
                (keys, self.in_time(request, exchange).await)
            });
        }
        for (keys, mut reply) in join_all(exchanges).await {
            for key in keys {
                let answer = match &mut reply {
                    Ok(reply) => take_answer(request, reply, &key),
                    Err(error) => Err(error.clone()),
                };
                answers.insert(key, answer);
            }
        }
        answers
    }
}

fn take_answer<T>(
    request: &str,
    reply: &mut Reply<T>,
    key: &PartitionKey,
) -> Result<T, ClientError> {
    let answer = reply
        .remove(key)
        .unwrap_or(Err(ErrorCode::UnknownServerError.code()));
    answer.map_err(|code| {
        ClientError::refused(request, code, None).needs(
            AclOperation::Read,
            ResourceType::Topic,
            &key.0,
        )
    })
}

fn unless_error<T>(code: i16, answer: T) -> Result<T, i16> {
    if code == 0 { Ok(answer) } else { Err(code) }
}

/// All requests have the same kind of bound.
async fn list_offsets(
    leader: Arc<BrokerConnection>,
    requests: PartitionRequests<Bound>,
) -> Result<Reply<Offset>, ClientError> {
    let bound = requests.values().flatten().next().map(|it| it.detail);
    let partition = |it: &PartitionRequest<Bound>| {
        message!(ListOffsetsPartition {
            partition_index: it.index,
            current_leader_epoch: it.leader_epoch,
            timestamp: it.detail.timestamp(),
        })
    };
    let topics = requests.iter().map(|(name, partitions)| {
        message!(ListOffsetsTopic {
            name: StrBytes::from(name.as_str()),
            partitions: partitions.iter().map(partition).collect(),
        })
    });
    let request = message!(ListOffsetsRequest {
        replica_id: if bound == Some(Bound::LogEnd) {
            DEBUGGING_CONSUMER
        } else {
            CONSUMER
        },
        isolation_level: i8::from(bound == Some(Bound::LastStable)),
        topics: topics.collect(),
    });
    let mut reply = Reply::new();
    for topic in leader
        .send_up_to(LIST_OFFSETS_VERSION, &request)
        .await?
        .topics
    {
        for it in topic.partitions {
            let is_beyond_end = it.offset == -1 && matches!(bound, Some(Bound::Time(_)));
            let offset = if is_beyond_end { i64::MAX } else { it.offset };
            let offset = unless_error(it.error_code, offset).and_then(|offset| {
                Offset::try_from(offset).map_err(|_| ErrorCode::OffsetNotAvailable.code())
            });
            reply.insert((topic.name.to_string(), it.partition_index), offset);
        }
    }
    Ok(reply)
}

async fn epoch_ends(
    leader: Arc<BrokerConnection>,
    requests: PartitionRequests<LeaderEpoch>,
) -> Result<Reply<Option<(LeaderEpoch, Offset)>>, ClientError> {
    let partition = |it: &PartitionRequest<LeaderEpoch>| {
        message!(OffsetForLeaderPartition {
            partition: it.index,
            current_leader_epoch: it.leader_epoch,
            leader_epoch: it.detail.get(),
        })
    };
    let topics = requests.iter().map(|(name, partitions)| {
        message!(OffsetForLeaderTopic {
            topic: StrBytes::from(name.as_str()),
            partitions: partitions.iter().map(partition).collect(),
        })
    });
    let request = message!(OffsetForLeaderEpochRequest {
        replica_id: CONSUMER,
        topics: topics.collect(),
    });
    let mut reply = Reply::new();
    for topic in leader.send(&request).await?.topics {
        for it in topic.partitions {
            let epoch = LeaderEpoch::try_from(it.leader_epoch).ok();
            let end = epoch.zip(Offset::try_from(it.end_offset).ok());
            // Before Kafka 2.3, only brokers may ask.
            let answer = if it.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                Ok(None)
            } else {
                unless_error(it.error_code, end)
            };
            reply.insert((topic.topic.to_string(), it.partition), answer);
        }
    }
    Ok(reply)
}

/// A broker leaves out batches that exceed a limit, except the first of a response. So this asks again
/// for what is missing, as long as that helps.
async fn read_batches(
    leader: Arc<BrokerConnection>,
    mut requests: PartitionRequests<Offset>,
) -> Result<Reply<Option<BatchSummary>>, ClientError> {
    let mut reply = Reply::new();
    let mut partition_max_bytes = FIRST_PARTITION_BYTES;
    loop {
        let request = fetch_request(&requests, partition_max_bytes);
        let response = leader.send_up_to(FETCH_VERSION, &request).await?;
        if response.error_code != 0 {
            return Err(ClientError::refused("Fetch", response.error_code, None));
        }
        let mut received = Reply::new();
        for topic in response.responses {
            for it in topic.partitions {
                let batch = it.records.as_deref().and_then(summarize);
                let key = (topic.topic.to_string(), it.partition_index);
                received.insert(key, unless_error(it.error_code, batch));
            }
        }
        let mut has_progress = false;
        requests.retain(|topic, partitions| {
            partitions.retain(|it| {
                let key = (topic.clone(), it.index);
                let answer = received.remove(&key).unwrap_or(Ok(None));
                let is_missing = answer == Ok(None);
                has_progress |= !is_missing;
                reply.insert(key, answer);
                is_missing
            });
            !partitions.is_empty()
        });
        if requests.is_empty() || !has_progress {
            return Ok(reply);
        }
        partition_max_bytes = (2 * partition_max_bytes).min(MAX_FETCH_BYTES);
    }
}

fn fetch_request(requests: &PartitionRequests<Offset>, partition_max_bytes: i32) -> FetchRequest {
    let partition = |it: &PartitionRequest<Offset>| {
        message!(FetchPartition {
            partition: it.index,
            fetch_offset: it.detail.get(),
            partition_max_bytes,
        })
    };
    let topics = requests.iter().map(|(name, partitions)| {
        message!(FetchTopic {
            topic: StrBytes::from(name.as_str()),
            partitions: partitions.iter().map(partition).collect(),
        })
    });
    message!(FetchRequest {
        replica_id: CONSUMER,
        max_bytes: MAX_FETCH_BYTES,
        topics: topics.collect(),
    })
}

fn summarize(records: &[u8]) -> Option<BatchSummary> {
    Some(BatchSummary {
        magic: *records.get(BYTES_TO_MAGIC - 1)? as i8,
        producer: BatchHeader::read(records).ok().and_then(|it| it.producer()),
    })
}
