//! A writer sets and deletes keys of its own in one partition. It sends each batch until it is
//! acknowledged, and only then the next one. So it knows what the partition must contain.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{ProducerEpoch, ProducerId, TopicPartition};
use chronik_base::record::{
    BatchBuilder, Compression, EndTransactionMarker, TransactionResult, TransactionVersion,
};
use chronik_core::log::{AppendOrigin, Verification};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::clock::START_MS;
use crate::cluster::Cluster;
use crate::machine::ServingNode;
use crate::views::{View, apply};

/// The value of each record in a transaction that will be aborted.
pub(super) const ABORTED: &[u8] = b"aborted";
/// So few that all records of a transaction are soon replaced, which lets its marker be purged.
const MAX_KEYS: usize = 5;
const ACK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Writer {
    cluster: Arc<Cluster>,
    partition: TopicPartition,
    number: i64,
    producer: ProducerId,
    /// Counts the records, so that each value and each new key is unique.
    records: u64,
    committed: View,
}

impl Writer {
    pub(super) fn new(cluster: Arc<Cluster>, partition: TopicPartition, number: i64) -> Self {
        Self {
            cluster,
            partition,
            number,
            producer: ProducerId::new(number * 1_000_000),
            records: 0,
            committed: View::new(),
        }
    }

    /// Writes until `stop`, and returns what it has committed.
    pub(super) async fn run(mut self, stop: CancellationToken) -> (TopicPartition, View) {
        while !stop.is_cancelled() {
            if self.cluster.chance(50) {
                self.write_transaction().await;
            } else {
                let (key, value) = self.next_change();
                let offset = self.write(&key, &value, None).await;
                apply(&mut self.committed, offset, key, value);
            }
            self.pause(200).await;
        }
        (self.partition, self.committed)
    }

    async fn write_transaction(&mut self) {
        let result = TransactionResult::from_is_commit(self.cluster.chance(50));
        for _ in 0..=self.cluster.rng.below(2) {
            let (key, value) = self.next_change();
            if result == TransactionResult::Commit {
                let offset = self.write(&key, &value, Some(self.producer)).await;
                apply(&mut self.committed, offset, key, value);
            } else {
                self.write(&key, ABORTED, Some(self.producer)).await;
            }
            self.pause(400).await;
        }
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        };
        let batch = |now_ms| {
            BatchBuilder::transaction_marker(now_ms, self.producer, ProducerEpoch::FIRST, marker)
        };
        self.append(AppendOrigin::Marker(TransactionVersion::V1), batch)
            .await;
        if self.cluster.chance(20) {
            // The former producer expires.
            self.producer = ProducerId::new(self.producer.get() + 1);
        }
    }

    /// A new key, a new value for a key, or its deletion. A deleted key is never used again, so
    /// nothing repairs a replica that has missed the tombstone.
    fn next_change(&mut self) -> (Bytes, Bytes) {
        self.records += 1;
        let unique = Bytes::from(format!("{}-{}", self.number, self.records));
        let needs_key = self.committed.len() < MAX_KEYS && self.cluster.chance(70);
        match self.cluster.choose(self.committed.keys()) {
            Some(key) if !needs_key && self.cluster.chance(60) => (key.clone(), Bytes::new()),
            Some(key) if !needs_key => (key.clone(), unique),
            _ => (unique.clone(), unique),
        }
    }

    /// Writes a record, or a tombstone if the value is empty. Returns its offset.
    async fn write(&self, key: &[u8], value: &[u8], transaction: Option<ProducerId>) -> i64 {
        let origin = match transaction {
            Some(_) => AppendOrigin::TransactionalCoordinator(Verification::Disabled),
            None => AppendOrigin::Coordinator,
        };
        let batch = |now_ms| {
            let mut batch = BatchBuilder::new(Compression::None);
            if let Some(producer) = transaction {
                batch = batch.transactional(producer, ProducerEpoch::FIRST, -1);
            }
            batch.record(now_ms, Some(key), Some(value).filter(|it| !it.is_empty()))
        };
        self.append(origin, batch).await
    }

    async fn append(&self, origin: AppendOrigin, batch: impl Fn(i64) -> BatchBuilder) -> i64 {
        let (cluster, id) = (&self.cluster, self.partition);
        loop {
            let now_ms = START_MS + cluster.env.trace.elapsed().as_millis() as i64;
            let records = batch(now_ms).build();
            let append = async move |node: &ServingNode| {
                let partition = node.partitions.get(&id)?;
                let append = partition.append_and_wait(records, partition.led_epoch()?, origin);
                timeout(ACK_TIMEOUT, append).await.ok()?.ok()
            };
            let mut leaders = cluster.serving_nodes();
            leaders.retain(|node| {
                let replica = node.partitions.get(&id);
                replica.is_some_and(|it| it.led_epoch().is_some())
            });
            if let Some(leader) = cluster.choose(leaders)
                && let Ok(Some(appended)) = cluster.call(&leader, append).await
            {
                cluster.env.trace.count("batches acknowledged", 1);
                return appended.base_offset.get();
            }
            self.pause(200).await;
        }
    }

    async fn pause(&self, max_ms: u64) {
        sleep(Duration::from_millis(1 + self.cluster.rng.below(max_ms))).await;
    }
}
