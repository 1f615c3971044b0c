//! The replicas on this node: their sizes, their followers, and the age of their records.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_base::ids::Offset;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_console::facts::{
    Follower, MAX_QUERY_ITEMS, PartitionSelection, PartitionStatus, Position, TopicStatus,
};
use chronik_core::metadata::Image;
use chronik_core::stream::{Partition, ReadRequest};

use crate::console_backend::NodeBackend;
use crate::console_backend::rights::Rights;

const MAX_BEHIND: usize = 200;
/// The time for the reads of one query. The ages that remain are unknown.
const READ_TIME: Duration = Duration::from_millis(400);
/// How many transaction markers in a row are skipped to find a record.
const MAX_MARKERS: usize = 16;

impl NodeBackend {
    pub(super) fn topics(
        &self,
        rights: &Rights<'_>,
        only: Option<&str>,
    ) -> Vec<(String, TopicStatus)> {
        let mut topics: HashMap<Arc<str>, TopicStatus> = HashMap::new();
        let sees_sizes = rights.allows(AclOperation::Describe, Resource::Cluster);
        for replica in self.broker.partitions.all() {
            if only.is_some_and(|name| name != &**replica.topic()) {
                continue;
            }
            let size = sees_sizes.then(|| replica.log().size_bytes());
            let mut status = TopicStatus {
                disk_bytes: size,
                ..TopicStatus::default()
            };
            if replica.led_epoch().is_some() {
                let offsets = replica.offsets();
                status.partitions = 1;
                status.records = distance(offsets.log_start, offsets.high_watermark);
                status.size_bytes = size;
                if sees_sizes && rights.image.is_tiered(replica.topic()) {
                    let remote = rights.image.remote_log(&replica.id());
                    status.remote_bytes = Some(remote.map_or(0, |it| it.bytes));
                }
            }
            *topics.entry(Arc::clone(replica.topic())).or_default() += status;
        }
        let sampler = self.traffic.lock();
        let visible = topics
            .into_iter()
            .filter(|(name, _)| rights.sees_topic(name));
        let with_traffic = visible.map(|(name, status)| {
            let traffic = sampler.of_topic(&name);
            (name.to_string(), TopicStatus { traffic, ..status })
        });
        with_traffic.collect()
    }

    pub(super) fn partitions(
        &self,
        rights: &Rights<'_>,
        selection: &PartitionSelection,
    ) -> Vec<PartitionStatus> {
        let replicas = &self.broker.partitions;
        let describe = |replica: Arc<Partition>| partition_status(&replica, &rights.image);
        let is_visible = |it: &PartitionStatus| rights.sees_topic(&it.topic);
        match selection {
            PartitionSelection::Listed(ids) => {
                let ids = ids.iter().take(MAX_QUERY_ITEMS);
                let listed = ids.filter_map(|(topic, index)| replicas.by_name(topic, *index));
                listed.filter_map(describe).filter(is_visible).collect()
            }
            PartitionSelection::Behind => {
                let worst = |it: &PartitionStatus| {
                    let followers = it.followers.iter();
                    followers.map(|it| (!it.in_sync, it.lag.unwrap_or(0))).max()
                };
                let all = replicas.all().into_iter().filter_map(describe);
                let behind = all.filter(|it| worst(it) > Some((false, 0)));
                let mut behind: Vec<_> = behind.filter(is_visible).collect();
                behind
                    .sort_by_cached_key(|it| (Reverse(worst(it)), it.topic.clone(), it.partition));
                behind.truncate(MAX_BEHIND);
                behind
            }
        }
    }

    /// The ages at the positions in the partitions that this node leads.
    pub(super) async fn lag_ages(
        &self,
        rights: &Rights<'_>,
        positions: &[Position],
    ) -> Vec<(Position, u64)> {
        let led = positions
            .iter()
            .take(MAX_QUERY_ITEMS)
            .filter_map(|position| {
                let replica = self
                    .broker
                    .partitions
                    .by_name(&position.topic, position.partition)?;
                let is_wanted = replica.led_epoch().is_some() && rights.sees_topic(&position.topic);
                is_wanted.then(|| (position.clone(), replica))
            });
        let led: Vec<_> = led.collect();
        let (now_ms, deadline) = (self.broker.clock.wall_ms(), Instant::now() + READ_TIME);
        let read = move || {
            let in_time = led.into_iter().take_while(|_| Instant::now() < deadline);
            let ages = in_time.filter_map(|(position, replica)| {
                let age = age_at(&replica, position.offset, now_ms)?;
                Some((position, age))
            });
            ages.collect()
        };
        self.broker.offload.disk.run(read).await
    }
}

fn distance(from: Offset, to: Offset) -> u64 {
    (to.get() - from.get()).max(0) as u64
}

/// `None` unless this node leads the partition.
fn partition_status(replica: &Partition, image: &Image) -> Option<PartitionStatus> {
    replica.led_epoch()?;
    let registration = image.partition(&replica.id())?;
    // In this order, so that a follower that keeps up never seems to be behind.
    let offsets = replica.offsets();
    let followers = replica
        .follower_positions()
        .into_iter()
        .map(|(node, end)| Follower {
            node: node.get(),
            in_sync: registration.isr.contains(&node),
            acknowledged: end.map(Offset::get),
            lag: end.map(|end| distance(end, offsets.flushed_end)),
        });
    Some(PartitionStatus {
        topic: replica.topic().to_string(),
        partition: replica.index().get(),
        leader: registration.leader?.get(),
        log_start: offsets.log_start.get(),
        high_watermark: offsets.high_watermark.get(),
        log_end: offsets.log_end.get(),
        size_bytes: replica.log().size_bytes(),
        followers: followers.collect(),
    })
}

/// The age of the first batch of records from an offset on, in milliseconds. A consumer of transactions
/// stops before the last marker, which is no lag. Blocks.
fn age_at(replica: &Partition, offset: i64, now_ms: i64) -> Option<u64> {
    let offsets = replica.offsets();
    let mut from = offset.max(offsets.log_start.get());
    for _ in 0..MAX_MARKERS {
        if from >= offsets.high_watermark.get() {
            return Some(0);
        }
        let read = replica.read(&ReadRequest {
            offsets,
            from,
            max_bytes: HEADER_BYTES,
            at_least_one: true,
            read_committed: false,
            may_block: true,
            // A large batch stays in its file, and only its header is read.
            min_region_bytes: Some(4 << 10),
        });
        let read = read
            .inspect_err(|why| tracing::debug!("the age of a batch is unknown: {why}"))
            .ok()?;
        let bytes = match read.region {
            Some(region) => region.read(HEADER_BYTES).ok()?,
            None => read.data.into_iter().next()?,
        };
        let header = BatchHeader::read(&bytes).ok()?;
        if !header.is_control() {
            // Producers choose the timestamp. A negative one stands for none.
            return (header.max_timestamp >= 0)
                .then(|| (now_ms - header.max_timestamp).max(0) as u64);
        }
        from = header.last_offset() + 1;
    }
    None
}
