//! Consumers with `read_committed`, at leaders and followers. These rules must hold:
//! - They get the committed records and no others, from the store as from a disk (rules 1, 5 and 9).
//! - Compaction has removed nothing because of records that are not uploaded (rule 15).
//! - No offset above the log start is out of range (rule 11).
//! - A search by time finds the first such record (rule 12).

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, TopicPartition};
use chronik_core::log::LogOffsets;
use chronik_kafka::testing::wire_id;
use chronik_protocol::{ErrorCode, message};
use futures::future::join_all;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::{FetchRequest, ListOffsetsRequest};

use super::history::PartitionHistory;
use super::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, Workload};
use crate::batches::{Batch, parse_batches, without_aborted};
use crate::machine::ServingNode;
use crate::scenario::{CleanupPolicy, TopicPlan};
use crate::views::view_of;

/// The state of a replica just before or after a request.
#[derive(Debug, Clone, Copy)]
struct ReplicaState {
    offsets: LogOffsets,
    led_epoch: Option<LeaderEpoch>,
}

impl ReplicaState {
    fn of(node: &ServingNode, id: TopicPartition) -> Option<Self> {
        let replica = node.partitions.get(&id)?;
        Some(Self {
            offsets: replica.offsets(),
            led_epoch: replica.led_epoch(),
        })
    }

    /// Whether the local log was that of the reference during a request. After an unclean election,
    /// other replicas have the lost records until they truncate them.
    fn is_current(self, after: Self, partition: &PartitionHistory) -> bool {
        let leads = |it: Self| it.led_epoch.is_some() && it.led_epoch == partition.led_epoch;
        !partition.is_unclean || (leads(self) && leads(after))
    }
}

/// The response to a fetch of one partition.
pub(super) struct Fetched {
    error_code: i16,
    pub(super) batches: Vec<Batch>,
    /// The producer and the first offset of each aborted transaction.
    pub(super) aborted: Vec<(i64, i64)>,
    /// The offset after the batches.
    pub(super) end: i64,
}

impl Workload {
    /// Reads random partitions at random nodes, and often seeks back.
    pub(super) async fn read(self: Arc<Self>) {
        let cluster = &self.cluster;
        let mut positions: BTreeMap<TopicPartition, i64> = BTreeMap::new();
        loop {
            self.pause(120).await;
            let (Some((id, topic)), Some(node)) =
                (self.random_partition(), cluster.random_serving_node())
            else {
                continue;
            };
            let position = positions.entry(id).or_insert(0);
            if cluster.chance(35) {
                *position = cluster.rng.below(*position as u64) as i64;
            }
            if cluster.chance(15) {
                self.search_by_time(id, &topic).await;
            } else {
                let max_bytes = 1 + cluster.rng.below(3_000) as i32;
                *position = self.fetch(&node, id, *position, max_bytes).await;
            }
        }
    }

    /// Reads each replica from its log start to the end of the reference.
    pub(super) async fn read_everything(&self) {
        let mut reads = Vec::new();
        for node in self.cluster.serving_nodes() {
            for (id, _) in self.data_partitions() {
                reads.push(self.read_replica(node.clone(), id));
            }
        }
        join_all(reads).await;
    }

    async fn read_replica(&self, node: Arc<ServingNode>, id: TopicPartition) {
        let end = self.history.lock().partitions[&id].log.end();
        let mut position = 0;
        while position < end && node.partitions.get(&id).is_some() && !node.has_ended() {
            let from = position;
            position = self.fetch(&node, id, from, 1 << 20).await;
            if position == from {
                self.pause(100).await;
            }
        }
    }

    /// Checks that each replica of a compacted topic has the newest value of each key, and no key that
    /// was deleted. The cluster must have converged, and all transactions must have ended.
    pub(super) fn check_views(&self) -> Result<(), String> {
        let history = self.history.lock();
        for (id, topic) in self.cluster.partitions() {
            if topic.cleanup != CleanupPolicy::Compaction || topic.name == TRANSACTIONS_TOPIC {
                continue;
            }
            let PartitionHistory { name, log, .. } = &history.partitions[&id];
            let expected = log.view();
            for node in self.cluster.serving_nodes() {
                let Some(replica) = node.partitions.get(&id).filter(|_| log.has(0..log.end()))
                else {
                    continue;
                };
                let place = format!("{name} at node {}", node.process.machine);
                let view = view_of(&replica).map_err(|problem| format!("{place}: {problem}"))?;
                let mut keys = view.keys().chain(expected.keys());
                if let Some(key) = keys.find(|key| view.get(*key) != expected.get(*key)) {
                    let (actual, expected) = (view.get(key), expected.get(key));
                    return Err(format!(
                        "{place}: the key {key:?} is {actual:?}, but should be {expected:?}"
                    ));
                }
                let is_table = topic.name != OFFSETS_TOPIC;
                (self.cluster.env.trace).count("views compared", is_table.into());
            }
        }
        Ok(())
    }

    /// Fetches with `read_committed`. `None` if there is no response.
    pub(super) async fn send_fetch(
        &self,
        node: &Arc<ServingNode>,
        id: TopicPartition,
        from: i64,
        max_bytes: i32,
    ) -> Option<Fetched> {
        let partition = message!(FetchPartition {
            partition: id.partition.get(),
            fetch_offset: from,
            partition_max_bytes: max_bytes,
        });
        let request = message!(FetchRequest {
            max_wait_ms: 50,
            min_bytes: 1,
            isolation_level: 1,
            topics: vec![message!(FetchTopic {
                topic_id: wire_id(id.topic),
                partitions: vec![partition],
            })],
        });
        let mut response = self.cluster.send(node, 13, &request).await?;
        let data = response.responses.remove(0).partitions.remove(0);
        let batches = parse_batches(&data.records.unwrap_or_default());
        let aborted = data.aborted_transactions.iter().flatten();
        Some(Fetched {
            error_code: data.error_code,
            end: batches.last().map_or(from, |it| it.header.end().get()),
            batches,
            aborted: aborted
                .map(|it| (it.producer_id, it.first_offset))
                .collect(),
        })
    }

    /// Fetches once, and returns the next position.
    async fn fetch(
        &self,
        node: &Arc<ServingNode>,
        id: TopicPartition,
        from: i64,
        max_bytes: i32,
    ) -> i64 {
        let Some(before) = ReplicaState::of(node, id) else {
            return from;
        };
        let from = from.max(before.offsets.log_start.get());
        let fetched = self.send_fetch(node, id, from, max_bytes).await;
        let (Some(data), Some(after)) = (fetched, ReplicaState::of(node, id)) else {
            return from;
        };
        let (batches, end) = (&data.batches, data.end);
        let delivered = without_aborted(batches, data.aborted.clone());
        let is_remote = from < before.offsets.local_start.get();
        let is_limited = self.limits_compaction();
        self.check_partition(id, |partition| {
            if !is_remote && !before.is_current(after, partition) {
                return Ok(());
            }
            let place = format!(
                "a fetch from offset {from} at node {}",
                node.process.machine
            );
            let log_end = before.offsets.log_end.min(after.offsets.log_end).get();
            let is_in_range = (partition.log_start..log_end).contains(&from);
            if data.error_code == ErrorCode::OffsetOutOfRange.code() && is_in_range {
                return Err(format!("{place} is out of range: {before:?}, {after:?}"));
            }
            let compacted_end = match partition.topic.cleanup {
                CleanupPolicy::Compaction if is_limited => partition.remote_end,
                CleanupPolicy::Compaction => i64::MAX,
                CleanupPolicy::Never | CleanupPolicy::Retention => 0,
            };
            let log = &partition.log;
            let result = log.check_read(from..end, batches, &delivered, compacted_end);
            result.map_err(|problem| format!("in {place}, {problem}"))
        });
        if end > from {
            self.count(if is_remote {
                "remote reads"
            } else {
                "local reads"
            });
        } else if is_remote && data.error_code == ErrorCode::KafkaStorageError.code() {
            self.count("failed remote reads");
        }
        end
    }

    /// Asks the leader for the first offset at or after the time of a random record.
    async fn search_by_time(&self, id: TopicPartition, topic: &TopicPlan) -> Option<()> {
        let node = self.cluster.find_leader(id)?;
        let before = ReplicaState::of(&node, id)?;
        let offset = (self.cluster.rng).below(before.offsets.high_watermark.get() as u64) as i64;
        let (_, timestamp) = {
            let history = self.history.lock();
            let log = &history.partitions.get(&id)?.log;
            log.timestamps(offset..log.end()).next()?
        };
        let partition = message!(ListOffsetsPartition {
            partition_index: id.partition.get(),
            timestamp,
        });
        let request = message!(ListOffsetsRequest {
            replica_id: -1,
            timeout_ms: 1_000,
            topics: vec![message!(ListOffsetsTopic {
                name: topic.name.as_str().into(),
                partitions: vec![partition],
            })],
        });
        let response = self.cluster.send(&node, 10, &request).await?;
        let found = &response.topics[0].partitions[0];
        // The request names the topic, which may have been created again.
        let after = ReplicaState::of(&node, id).filter(|_| self.exists(id))?;
        if found.error_code != 0 || topic.cleanup == CleanupPolicy::Compaction {
            return None;
        }
        self.check_partition(id, |partition| {
            let end = match found.offset {
                -1 => before.offsets.high_watermark.get(),
                offset => offset,
            };
            let mut earlier = partition.log.timestamps(partition.log_start..end);
            let mut at = partition.log.timestamps(found.offset..found.offset + 1);
            let is_right = earlier.all(|(_, time)| time < timestamp)
                && at.all(|(_, time)| time >= timestamp)
                && (found.offset == -1 || found.offset >= before.offsets.log_start.get());
            if is_right || !before.is_current(after, partition) {
                return Ok(());
            }
            Err(format!(
                "node {} finds offset {} for the time of offset {offset}: {before:?}",
                node.process.machine, found.offset
            ))
        });
        if (0..before.offsets.local_start.get()).contains(&found.offset) {
            self.count("remote searches by time");
        }
        Some(())
    }
}
