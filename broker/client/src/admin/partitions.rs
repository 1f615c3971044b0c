//! Selects partitions, and checks that they exist and that the client may use them.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::{ErrorCode, message};
use kafka_wire::MetadataRequest;
use kafka_wire::metadata_request::MetadataRequestTopic;

use crate::error::{Needs, check_topic};
use crate::offsets::TopicPartition;
use crate::{ClientError, NetworkClient};

/// A topic, or some of its partitions, written as in Kafka's tools: `orders`, `orders:0,2`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSelection {
    pub topic: String,
    /// `None` for all.
    pub partitions: Option<BTreeSet<i32>>,
}

impl PartitionSelection {
    pub fn contains(&self, (topic, partition): &TopicPartition) -> bool {
        let partitions = self.partitions.as_ref();
        self.topic == *topic && partitions.is_none_or(|it| it.contains(partition))
    }
}

impl From<&TopicPartition> for PartitionSelection {
    fn from((topic, partition): &TopicPartition) -> Self {
        Self {
            topic: topic.clone(),
            partitions: Some(BTreeSet::from([*partition])),
        }
    }
}

impl FromStr for PartitionSelection {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const SYNTAX: &str = "must be TOPIC or TOPIC:PARTITION[,PARTITION…]";
        let index = |text: &str| text.parse::<i32>().ok().filter(|index| *index >= 0);
        let (topic, partitions) = match text.split_once(':') {
            None => (text, None),
            Some((topic, list)) => {
                let partitions: Option<BTreeSet<i32>> = list.split(',').map(index).collect();
                (topic, Some(partitions.ok_or(SYNTAX)?))
            }
        };
        if topic.is_empty() {
            return Err(SYNTAX);
        }
        let topic = topic.to_owned();
        Ok(Self { topic, partitions })
    }
}

/// Lists the selected partitions in order. Fails if one does not exist, or if the client may not do
/// `operation` on its topic. Brokers decide about each partition by itself, so without this check
/// they would apply a part of a change.
pub async fn select_partitions(
    client: &NetworkClient,
    selections: &[PartitionSelection],
    operation: AclOperation,
) -> Result<Vec<TopicPartition>, ClientError> {
    let names: BTreeSet<&str> = selections.iter().map(|it| it.topic.as_str()).collect();
    let mut topics = Vec::new();
    for name in names {
        topics.push(message!(MetadataRequestTopic {
            name: Some(name.into())
        }));
    }
    let request = message!(MetadataRequest {
        topics: Some(topics),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
    });
    let response = client.any_broker().await?.send(&request).await?;
    let mut counts = BTreeMap::new();
    for topic in &response.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        // A negative number means that the broker does not say.
        let allowed = topic.topic_authorized_operations;
        let code =
            if topic.error_code == 0 && allowed >= 0 && (allowed >> operation.code()) & 1 == 0 {
                ErrorCode::TopicAuthorizationFailed.code()
            } else {
                topic.error_code
            };
        check_topic(name, || format!("topic {name}"), code, None).needs(
            operation,
            ResourceType::Topic,
            name,
        )?;
        counts.insert(name, topic.partitions.len() as i32);
    }
    let mut selected = BTreeSet::new();
    for PartitionSelection { topic, partitions } in selections {
        let count = counts.get(topic.as_str());
        let count = *count.ok_or_else(|| ClientError::no_topic(topic))?;
        for index in partitions.clone().unwrap_or_else(|| (0..count).collect()) {
            if !(0..count).contains(&index) {
                let why = format!("it has no partition {index}; the last is {}", count - 1);
                return Err(ClientError::invalid(format!("topic {topic}"), &why));
            }
            selected.insert((topic.clone(), index));
        }
    }
    Ok(selected.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_is_a_topic_or_a_list_of_its_partitions() {
        let selected = |text: &str| {
            let selection: PartitionSelection = text.parse().ok()?;
            Some([0, 1, 2].map(|index| selection.contains(&("t".to_owned(), index))))
        };
        assert_eq!(selected("t"), Some([true; 3]));
        assert_eq!(selected("t:2,0"), Some([true, false, true]));
        assert_eq!(selected("u:1"), Some([false; 3]));
        for text in ["", ":1", "t:", "t:-1", "t:0,", "t:0-2"] {
            assert_eq!(selected(text), None, "{text}");
        }
    }
}
