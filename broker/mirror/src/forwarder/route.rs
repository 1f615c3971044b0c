//! A connection to one broker of the source, on which requests are sent without waiting for those
//! before.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{Offset, PartitionIndex, TopicId};
use chronik_client::BrokerConnection;
use chronik_protocol::{StrBytes, Uuid, message};
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use kafka_wire::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_wire::produce_response::PartitionProduceResponse;
use kafka_wire::{ProduceRequest, ProduceResponse};
use tokio::sync::mpsc;

use super::rules::Failure;
use super::{ForwardedBatch, ForwarderOptions};
use crate::source::{SourceError, within};

/// The last version with topic names.
const PRODUCE_BY_NAME: i16 = 12;

/// A batch in a request. A request has at most one for each partition.
pub(super) struct Item {
    pub(super) topic: Arc<str>,
    pub(super) source_id: Option<TopicId>,
    pub(super) index: PartitionIndex,
    pub(super) records: Bytes,
}

/// The outcome of each item of a request.
pub(super) type Outcomes = Vec<Result<ForwardedBatch, Failure>>;

/// Sends requests in their order, and reports their outcomes in the same order. Ends when the
/// connection fails, or nobody is left to send any.
pub(super) async fn serve(
    connection: &BrokerConnection,
    mut requests: mpsc::UnboundedReceiver<Vec<Item>>,
    options: &ForwarderOptions,
    report: impl Fn(Outcomes),
) -> Result<(), SourceError> {
    let (newest, timeout) = (
        connection.version_of::<ProduceRequest>()?,
        options.request_timeout,
    );
    // The source answers a little before the connection is given up.
    let timeout_ms = i32::try_from(timeout.as_millis() * 3 / 4).unwrap_or(i32::MAX);
    let mut responses = FuturesOrdered::new();
    loop {
        tokio::select! {
            biased;
            Some(outcomes) = responses.next() => report(outcomes?),
            items = requests.recv() => {
                let Some(items) = items else {
                    return Ok(());
                };
                let (request, version) = request(&items, newest, timeout_ms);
                let queued = async { Ok::<_, SourceError>(connection.enqueue(version, &request).await?) };
                let response = within(timeout, queued).await?;
                responses.push_back(within(timeout, async move {
                    Ok::<_, SourceError>(outcomes(&items, version, response.await?))
                }));
            }
        }
    }
}

/// A topic as a request and its response name it: one of the two is empty.
fn topic_key(item: &Item, version: i16) -> (StrBytes, Uuid) {
    match item.source_id.filter(|_| version > PRODUCE_BY_NAME) {
        Some(id) => (StrBytes::default(), Uuid::from_bytes(id.to_bytes())),
        None => (StrBytes::from(&*item.topic), Uuid::default()),
    }
}

/// The request and its version. The items of a topic are next to each other.
fn request(items: &[Item], newest: i16, timeout_ms: i32) -> (ProduceRequest, i16) {
    let has_ids = items.iter().all(|it| it.source_id.is_some());
    let version = newest.min(if has_ids { i16::MAX } else { PRODUCE_BY_NAME });
    let partition = |item: &Item| {
        message!(PartitionProduceData {
            index: item.index.get(),
            records: Some(item.records.clone())
        })
    };
    let topics = items.chunk_by(|a, b| a.topic == b.topic).map(|items| {
        let (name, topic_id) = topic_key(&items[0], version);
        message!(TopicProduceData {
            name,
            topic_id,
            partition_data: items.iter().map(partition).collect()
        })
    });
    let request = message!(ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms,
        topic_data: topics.collect()
    });
    (request, version)
}

fn outcomes(items: &[Item], version: i16, response: ProduceResponse) -> Outcomes {
    let mut answers = BTreeMap::new();
    for topic in response.responses {
        for answer in topic.partition_responses {
            answers.insert(((topic.name.clone(), topic.topic_id), answer.index), answer);
        }
    }
    let answer = |item: &Item| answers.get(&(topic_key(item, version), item.index.get()));
    items.iter().map(answer).map(outcome).collect()
}

fn outcome(answer: Option<&PartitionProduceResponse>) -> Result<ForwardedBatch, Failure> {
    let invalid = || Failure::Unknown("the mirror's source names no offset for it".to_owned());
    let answer = answer.ok_or_else(invalid)?;
    if answer.error_code != 0 {
        let message = answer.error_message.as_deref();
        return Err(Failure::of(answer.error_code, message));
    }
    Ok(ForwardedBatch {
        base_offset: Offset::try_from(answer.base_offset).map_err(|_| invalid())?,
        log_append_time_ms: Some(answer.log_append_time_ms).filter(|ms| *ms >= 0),
    })
}

#[cfg(test)]
mod tests {
    use kafka_wire::produce_response::TopicProduceResponse;
    use kafka_wire_core::{ApiVersion, KafkaEncode};

    use super::*;

    #[test]
    fn mirror_rule_23_each_batch_gets_its_own_answer_by_name_and_by_id() {
        let items = [("a", 0), ("a", 1), ("b", 0)].map(|(topic, index)| Item {
            topic: topic.into(),
            source_id: TopicId::from_bytes([topic.as_bytes()[0]; 16]),
            index: PartitionIndex::new(index),
            records: Bytes::from_static(b"unchanged"),
        });
        for newest in [7, 13] {
            let (request, version) = request(&items, newest, 100);
            request.encode_to_bytes(ApiVersion::new(version)).unwrap();
            assert_eq!((request.acks, request.topic_data.len()), (-1, 2));
            let topic = &request.topic_data[0];
            assert_eq!(topic.name.is_empty(), newest == 13);
            let answer =
                |index, base_offset| message!(PartitionProduceResponse { index, base_offset });
            let response = message!(ProduceResponse {
                responses: vec![message!(TopicProduceResponse {
                    name: topic.name.clone(),
                    topic_id: topic.topic_id,
                    partition_responses: vec![answer(1, 20), answer(0, 10)],
                })]
            });
            let outcomes = outcomes(&items, version, response).into_iter();
            let offsets: Vec<_> = outcomes
                .map(|it| Some(it.ok()?.base_offset.get()))
                .collect();
            assert_eq!(offsets, [Some(10), Some(20), None]);
        }
    }
}
