//! Transactions that are open in a partition (KIP-664). They hang if no coordinator will end them.

use std::collections::BTreeMap;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::describe_producers_request::TopicRequest;
use kafka_wire::describe_producers_response::ProducerState;
use kafka_wire::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_wire::{DescribeProducersRequest, WriteTxnMarkersRequest};
use kafka_wire_core::StrBytes;

use super::{describe_transaction, list_transactions, single};
use crate::error::{Needs, check};
use crate::retry::retry;
use crate::{ClientError, NetworkClient, PartitionMetadata, TopicMetadata};

/// The leaders of this topic's partitions are the coordinators.
const STATE_TOPIC: &str = "__transaction_state";

/// A transaction that is open in a partition.
#[derive(Debug)]
pub struct OpenTransaction {
    pub topic: String,
    pub partition: i32,
    pub producer: ProducerState,
    /// `None` if it hangs, or if the client may not describe it.
    pub transactional_id: Option<String>,
    leader: i32,
}

/// By topic, partition and first offset.
type OpenTransactions = BTreeMap<(String, i32, i64), OpenTransaction>;

/// Finds the hanging transactions of one topic, or of all. Fails unless all coordinators answer.
pub async fn find_hanging_transactions(
    client: &NetworkClient,
    topic: Option<&str>,
) -> Result<Vec<OpenTransaction>, ClientError> {
    if let Some(name) = topic {
        // A wrong name must not look like a topic without hanging transactions.
        client.topic(name).await?;
    }
    retry(client, || async {
        let mut topics = client.topics().await?;
        let coordinators = coordinator_epochs(&topics)?;
        topics.retain(|it| topic.is_none_or(|name| it.name == name));
        let mut unknown = open_transactions(client, &topics).await?;
        remove_coordinated(client, &mut unknown).await?;
        // A transaction may have ended before its coordinator was asked.
        let mut hanging = open_transactions(client, &topics).await?;
        hanging.retain(|key, _| unknown.contains_key(key));
        // A coordinator that has moved may have been missed on both nodes.
        if coordinator_epochs(&client.topics().await?)? != coordinators {
            let code = ErrorCode::NotCoordinator.code();
            return Err(ClientError::refused(
                "find hanging transactions",
                code,
                Some("a coordinator has moved"),
            ));
        }
        Ok(hanging.into_values().collect())
    })
    .await
}

/// Lists the open transactions in these partitions of a topic, by partition and first offset. The
/// first of a partition holds its last stable offset.
pub async fn open_transactions_of(
    client: &NetworkClient,
    topic: &TopicMetadata,
) -> Result<Vec<OpenTransaction>, ClientError> {
    let open = open_transactions(client, std::slice::from_ref(topic)).await?;
    let mut open: Vec<OpenTransaction> = open.into_values().collect();
    if !open.is_empty() {
        let listed = list_transactions(client, true).await?;
        for it in &mut open {
            let producer_id = it.producer.producer_id;
            let own = listed.iter().find(|(_, it)| it.producer_id == producer_id);
            it.transactional_id = own.map(|(_, it)| it.transactional_id.to_string());
        }
    }
    Ok(open)
}

fn leader_of(topic: &str, partition: &PartitionMetadata) -> Result<i32, ClientError> {
    partition.leader.ok_or_else(|| ClientError::NoLeader {
        topic: topic.to_owned(),
        partition: partition.index,
    })
}

fn coordinator_epochs(topics: &[TopicMetadata]) -> Result<Vec<i32>, ClientError> {
    topics
        .iter()
        .filter(|topic| topic.name == STATE_TOPIC)
        .flat_map(|topic| &topic.partitions)
        .map(|partition| leader_of(STATE_TOPIC, partition).map(|_| partition.leader_epoch))
        .collect()
}

/// Sends one request to each leader.
async fn open_transactions(
    client: &NetworkClient,
    topics: &[TopicMetadata],
) -> Result<OpenTransactions, ClientError> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            let led = by_leader
                .entry(leader_of(&topic.name, partition)?)
                .or_default();
            led.entry(&topic.name).or_default().push(partition.index);
        }
    }
    let mut open = OpenTransactions::new();
    for (leader, led) in by_leader {
        let topics = led.into_iter().map(|(name, partition_indexes)| {
            message!(TopicRequest {
                name: StrBytes::from(name),
                partition_indexes
            })
        });
        let request = message!(DescribeProducersRequest {
            topics: topics.collect()
        });
        for topic in client.broker(leader).await?.send(&request).await?.topics {
            for described in topic.partitions {
                let (topic, partition) = (topic.name.as_str(), described.partition_index);
                check(
                    || format!("producers of {topic}-{partition}"),
                    described.error_code,
                    None,
                )
                .needs(AclOperation::Read, ResourceType::Topic, topic)?;
                let producers = described.active_producers.into_iter();
                for producer in producers.filter(|it| it.current_txn_start_offset >= 0) {
                    let topic = topic.to_owned();
                    let key = (topic.clone(), partition, producer.current_txn_start_offset);
                    open.insert(
                        key,
                        OpenTransaction {
                            topic,
                            partition,
                            producer,
                            transactional_id: None,
                            leader,
                        },
                    );
                }
            }
        }
    }
    Ok(open)
}

/// Removes the transactions that a coordinator will write a marker for.
async fn remove_coordinated(
    client: &NetworkClient,
    open: &mut OpenTransactions,
) -> Result<(), ClientError> {
    for (_, listed) in list_transactions(client, true).await? {
        let is_of_producer = |it: &OpenTransaction| it.producer.producer_id == listed.producer_id;
        if !open.values().any(is_of_producer) {
            continue;
        }
        let described = describe_transaction(client, &listed.transactional_id).await?;
        for topic in described.topics {
            open.retain(|_, it| {
                !(is_of_producer(it)
                    && it.topic == topic.topic.as_str()
                    && topic.partitions.contains(&it.partition))
            });
        }
    }
    Ok(())
}

/// Writes an abort marker. It is not retried, because it could then end a later transaction.
pub async fn abort_hanging_transaction(
    client: &NetworkClient,
    hanging: &OpenTransaction,
) -> Result<(), ClientError> {
    let topic = message!(WritableTxnMarkerTopic {
        name: StrBytes::from(hanging.topic.as_str()),
        partition_indexes: vec![hanging.partition],
    });
    let marker = message!(WritableTxnMarker {
        producer_id: hanging.producer.producer_id,
        producer_epoch: hanging.producer.producer_epoch as i16,
        transaction_result: false,
        topics: vec![topic],
        coordinator_epoch: hanging.producer.coordinator_epoch.max(0),
    });
    let request = message!(WriteTxnMarkersRequest {
        markers: vec![marker]
    });
    let response = client.broker(hanging.leader).await?.send(&request).await?;
    let attempt = || {
        format!(
            "abort the transaction in {}-{}",
            hanging.topic, hanging.partition
        )
    };
    let topic = single(single(response.markers, attempt)?.topics, attempt)?;
    check(attempt, single(topic.partitions, attempt)?.error_code, None).needs(
        AclOperation::Alter,
        ResourceType::Cluster,
        "",
    )
}
