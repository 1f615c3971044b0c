//! Which brokers lead the source's partitions.
//!
//! A broker that is cut off from its cluster keeps reporting old leaders, itself among them. So the
//! brokers are asked in turn, and an answer that is older than what is known counts only when all
//! of them keep giving it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, PartitionIndex, TopicId};
use chronik_base::io::propagate_panic;
use chronik_client::{ClientError, TopicMetadata};
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;
use kafka_wire::MetadataResponse;

use super::{SourceError, Sources};

/// The leader of a partition at the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) broker: i32,
    /// `None` if the source names no epochs.
    pub(crate) epoch: Option<LeaderEpoch>,
}

/// Why a partition has no leader that a mirror may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoLeader {
    #[error("the source has not named the partition's leader yet")]
    Unknown,
    #[error("the partition has no leader at the source")]
    Offline,
    #[error("the source has another topic under this name")]
    Recreated,
    #[error("{}", refusal("look up the topic at the source", *.0))]
    Refused(i16),
}

struct KnownTopic {
    /// Or the error code of the topic.
    metadata: Result<TopicMetadata, i16>,
    /// How many answers in a row were older than this.
    older_answers: usize,
}

#[derive(Default)]
pub(crate) struct Leaders {
    topics: BTreeMap<String, KnownTopic>,
    brokers: Vec<i32>,
    turn: usize,
}

impl Leaders {
    /// The leader of a partition, if its topic has this id at the source.
    pub(crate) fn of(
        &self,
        topic: &str,
        source_id: Option<TopicId>,
        index: PartitionIndex,
    ) -> Result<Leader, NoLeader> {
        let known = self.topics.get(topic).ok_or(NoLeader::Unknown)?;
        let topic = known.metadata.as_ref();
        let topic = topic.map_err(|code| NoLeader::Refused(*code))?;
        if source_id.is_some_and(|id| id.to_bytes() != topic.id.to_bytes()) {
            return Err(NoLeader::Recreated);
        }
        let partitions = &topic.partitions;
        let found = partitions.binary_search_by_key(&index.get(), |it| it.index);
        let partition = &partitions[found.map_err(|_| NoLeader::Unknown)?];
        Ok(Leader {
            broker: partition.leader.ok_or(NoLeader::Offline)?,
            epoch: LeaderEpoch::try_from(partition.leader_epoch).ok(),
        })
    }

    /// The next request for the leaders of these topics. All other topics are forgotten.
    pub(crate) fn lookup(&mut self, topics: BTreeSet<Arc<str>>) -> Lookup {
        self.topics.retain(|name, _| topics.contains(name.as_str()));
        self.turn += 1;
        let turn = self.turn.checked_rem(self.brokers.len());
        Lookup {
            broker: turn.map(|turn| self.brokers[turn]),
            topics,
        }
    }

    pub(crate) fn update(&mut self, response: MetadataResponse) {
        self.brokers = response.brokers.iter().map(|it| it.node_id).collect();
        self.brokers.sort_unstable();
        let max_older_answers = 2 * self.brokers.len();
        for topic in response.topics {
            let name = topic.name.as_deref().unwrap_or_default().to_owned();
            let mut metadata = match topic.error_code {
                0 => Ok(TopicMetadata::from(topic)),
                code => Err(code),
            };
            let mut older_answers = 0;
            if let Some(known) = self.topics.remove(&name)
                && let Ok(before) = known.metadata
                && known.older_answers < max_older_answers
                && keep_newer(before, &mut metadata)
            {
                older_answers = known.older_answers + 1;
            }
            let known = KnownTopic {
                metadata,
                older_answers,
            };
            self.topics.insert(name, known);
        }
    }
}

/// Replaces those parts of an answer that are older than what is known. Returns whether it has any.
fn keep_newer(known: TopicMetadata, answer: &mut Result<TopicMetadata, i16>) -> bool {
    match answer {
        Ok(answer)
            if answer.id == known.id && answer.partitions.len() >= known.partitions.len() =>
        {
            let mut is_older = false;
            for (answered, known) in answer.partitions.iter_mut().zip(known.partitions) {
                if answered.index == known.index && answered.leader_epoch < known.leader_epoch {
                    *answered = known;
                    is_older = true;
                }
            }
            is_older
        }
        _ => {
            *answer = Ok(known);
            true
        }
    }
}

/// A Metadata request.
pub(crate) struct Lookup {
    /// The broker whose turn it is.
    broker: Option<i32>,
    topics: BTreeSet<Arc<str>>,
}

impl Lookup {
    /// Asks the broker whose turn it is. If that one fails, or takes longer than `timeout`, any
    /// other will do.
    pub(crate) async fn send(
        self,
        sources: &Sources,
        image: &Image,
        mirror: &str,
        timeout: Duration,
    ) -> Result<MetadataResponse, SourceError> {
        let source = sources.named(image, mirror).await?;
        let client = source.client();
        let mut response = None;
        if let Some(broker) = self.broker {
            // It runs to its own timeout, which closes the connection to a broker that hangs.
            let (client, topics) = (Arc::clone(client), self.topics.clone());
            let ask = async move { client.metadata_from(broker, Some(&names(&topics))).await };
            let asked = tokio::time::timeout(timeout, tokio::spawn(ask)).await;
            // If the cause of an error is not this broker, the next request reports it.
            response = asked.ok().and_then(propagate_panic).and_then(Result::ok);
        }
        let mut response = match response {
            Some(response) => response,
            None => client.metadata(Some(&names(&self.topics))).await?,
        };
        let is_asked = |name: &str| self.topics.contains(name);
        let topics = &mut response.topics;
        topics.retain(|topic| topic.name.as_deref().is_some_and(is_asked));
        Ok(response)
    }
}

fn names(topics: &BTreeSet<Arc<str>>) -> Vec<&str> {
    topics.iter().map(|name| &**name).collect()
}

/// Describes an error code of the source.
pub(crate) fn refusal(attempt: &str, code: i16) -> SourceError {
    let refused = ClientError::refused(attempt, code, None);
    match ErrorCode::from_code(code) {
        // The client has no words for most codes.
        Some(known) if refused.to_string().ends_with(&code.to_string()) => {
            ClientError::refused(attempt, code, Some(&format!("{known:?}"))).into()
        }
        _ => refused.into(),
    }
}

#[cfg(test)]
mod tests {
    use chronik_protocol::{Uuid, message};
    use kafka_wire::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    /// Two brokers, and the topic `t` with one partition.
    fn answer(id: u8, leader_id: i32, leader_epoch: i32) -> MetadataResponse {
        let partition = message!(MetadataResponsePartition {
            leader_id,
            leader_epoch
        });
        message!(MetadataResponse {
            brokers: Vec::from([1, 2].map(|node_id| message!(MetadataResponseBroker { node_id }))),
            topics: vec![message!(MetadataResponseTopic {
                name: Some("t".into()),
                topic_id: Uuid::from_bytes([id; 16]),
                partitions: vec![partition],
            })],
        })
    }

    fn broker(leaders: &Leaders) -> Result<i32, NoLeader> {
        let leader = leaders.of("t", TopicId::from_bytes([1; 16]), PartitionIndex::FIRST);
        leader.map(|it| it.broker)
    }

    #[test]
    fn a_stale_broker_does_not_bring_an_old_leader_back() {
        let mut leaders = Leaders::default();
        assert_eq!(broker(&leaders), Err(NoLeader::Unknown));
        for _ in 0..10 {
            leaders.update(answer(1, 2, 6));
            leaders.update(answer(1, 1, 5));
            assert_eq!(broker(&leaders), Ok(2));
        }
        leaders.update(answer(1, -1, 7));
        assert_eq!(broker(&leaders), Err(NoLeader::Offline));
    }

    #[test]
    fn mirror_rule_12_a_topic_with_another_id_never_has_a_leader() {
        let mut leaders = Leaders::default();
        leaders.update(answer(1, 1, 5));
        for _ in 0..4 {
            leaders.update(answer(2, 2, 9));
            assert_eq!(broker(&leaders), Ok(1));
        }
        leaders.update(answer(2, 2, 9));
        assert_eq!(broker(&leaders), Err(NoLeader::Recreated));
    }

    #[test]
    fn the_brokers_are_asked_in_turn() {
        let mut leaders = Leaders::default();
        assert_eq!(leaders.lookup(BTreeSet::new()).broker, None);
        leaders.update(answer(1, 1, 0));
        let asked = [(); 3].map(|()| leaders.lookup(BTreeSet::new()).broker);
        assert_eq!(asked, [Some(1), Some(2), Some(1)]);
    }
}
