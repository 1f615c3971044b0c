//! Reads records with `read_committed`, and committed offsets. The checker gets all that was read.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_wire::{FetchRequest, OffsetFetchRequest};

use super::Workload;
use super::checker::{OffsetRead, RecordsRead};
use super::client::{Client, CoordinatorType, Destination};
use super::plan::{GROUP, TOPIC};
use super::producer::transactional_id;
use crate::batches::{Record, parse_batches, without_aborted};
use crate::machine::ServingNode;

/// Reads random partitions at leaders and followers, and sometimes seeks back.
pub(super) async fn run(workload: Arc<Workload>) {
    let client = Client::new(workload.clone(), "the reader".to_owned());
    let cluster = &workload.cluster;
    let mut positions: BTreeMap<TopicPartition, i64> = BTreeMap::new();
    loop {
        workload.pause(120).await;
        let partition = workload.random_partition();
        let position = positions.entry(partition).or_insert(0);
        if cluster.chance(15) {
            *position = cluster.rng.below(*position as u64) as i64;
        }
        if let Some(node) = cluster.random_serving_node() {
            *position = fetch(&client, &node, partition, *position).await;
        }
    }
}

/// Reads each replica from its beginning to its end, and the offsets of each group.
pub(super) async fn read_everything(workload: &Arc<Workload>) {
    let mut client = Client::new(workload.clone(), "the last reader".to_owned());
    for node in workload.cluster.serving_nodes() {
        for id in workload.cluster.partitions_of_topic(TOPIC) {
            let mut position = 0;
            while let Some(replica) = node.partitions.get(&id)
                && position < replica.offsets().high_watermark.get()
                && !node.has_ended()
            {
                position = fetch(&client, &node, id, position).await;
            }
        }
    }
    let groups = (0..workload.plan.transactional_ids).map(transactional_id);
    for group in groups.chain([GROUP.to_owned()]) {
        while fetch_offsets(&mut client, &group).await.is_none() {}
    }
}

/// Fetches once, and returns the next position.
async fn fetch(client: &Client, node: &Arc<ServingNode>, id: TopicPartition, from: i64) -> i64 {
    let workload = &client.workload;
    let partition = message!(FetchPartition {
        partition: id.partition.get(),
        fetch_offset: from,
        partition_max_bytes: 1 + workload.cluster.rng.below(3_000) as i32,
    });
    let request = message!(FetchRequest {
        max_wait_ms: 30,
        min_bytes: 1,
        isolation_level: 1,
        topics: vec![message!(FetchTopic {
            topic: TOPIC.into(),
            partitions: vec![partition],
        })],
    });
    let Some(mut response) = client.send(node, 12, &request).await else {
        return from;
    };
    let data = response.responses.remove(0).partitions.remove(0);
    let batches = parse_batches(&data.records.unwrap_or_default());
    let Some(end) = batches.last().map(|batch| batch.header.end().get()) else {
        return from;
    };
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|it| (it.producer_id, it.first_offset));
    let records = without_aborted(&batches, aborted.collect());
    let read = RecordsRead {
        node: node.process.machine,
        partition: id,
        offsets: from..end,
        writes: records.into_iter().map(Record::write).collect(),
    };
    workload.history.lock().transactions.record_read(read);
    workload.count("reads of records");
    end
}

/// Asks once for the offsets of a group. `None` if that fails.
pub(super) async fn fetch_offsets(client: &mut Client, group: &str) -> Option<()> {
    let workload = client.workload.clone();
    let partitions = workload.cluster.partitions_of_topic(TOPIC).len() as i32;
    let require_stable = workload.cluster.chance(50);
    let request = message!(OffsetFetchRequest {
        group_id: group.into(),
        topics: Some(vec![message!(OffsetFetchRequestTopic {
            name: TOPIC.into(),
            partition_indexes: (0..partitions).collect(),
        })]),
        require_stable,
    });
    let coordinator = Destination::Coordinator(CoordinatorType::Group, group);
    let answer = client.request(coordinator, 7, &request, |response| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let mut codes = partitions.map(|partition| partition.error_code);
        codes.find(|code| *code != 0).unwrap_or(response.error_code)
    });
    let answer = answer.await.filter(|it| it.error == ErrorCode::None)?;
    for partition in &answer.response.topics[0].partitions {
        workload.history.lock().offsets.record_read(OffsetRead {
            time: workload.cluster.env.trace.elapsed(),
            key: (group.to_owned(), partition.partition_index),
            require_stable,
            high_watermark: answer.exchange.high_watermark.unwrap_or(0),
            offset: partition.committed_offset,
        });
    }
    workload.count("reads of offsets");
    Some(())
}
