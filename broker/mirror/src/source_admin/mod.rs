//! Asks a source about its topics and partitions, with requests that Kafka 2.1 and later understand.
//! Nothing is retried here, and every request has a time limit.

mod cluster;
mod partitions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_client::{ClientError, NetworkClient};
use chronik_protocol::{ErrorCode, message};
use futures::future::join_all;
use kafka_wire::DescribeConfigsRequest;
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::describe_configs_response::DescribeConfigsResult;
use kafka_wire_core::StrBytes;
use tokio::time::timeout;

pub(crate) use self::cluster::{SourceCluster, SourcePartition, SourceTopic};
pub(crate) use self::partitions::{Bound, PartitionKey, PartitionResults};
use crate::source::Source;

/// The read-only setting by which a Chronik source shows that a topic is a mirror topic.
pub(crate) const MIRROR_NAME: &str = "mirror.name";

/// A response has about 2 KB for each.
const TOPICS_PER_DESCRIPTION: usize = 500;
/// The codes of DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
const DEFAULT_VALUE: i8 = 5;

/// Where a setting has its value from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Topic,
    Broker,
    Default,
}

/// The effective settings of a topic at the source, by name.
pub(crate) type SourceSettings = BTreeMap<String, (String, Origin)>;

/// The settings of topics, or why they could not be read.
pub(crate) type DescribedTopics = BTreeMap<String, Result<SourceSettings, ClientError>>;

#[derive(Clone)]
pub(crate) struct SourceAdmin {
    source: Arc<Source>,
    timeout: Duration,
}

impl SourceAdmin {
    pub(crate) fn new(source: Arc<Source>, timeout: Duration) -> Self {
        Self { source, timeout }
    }

    /// The same source with another time limit.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self::new(self.source.clone(), timeout)
    }

    pub(crate) fn source(&self) -> &Arc<Source> {
        &self.source
    }

    pub(crate) fn client(&self) -> &Arc<NetworkClient> {
        self.source.client()
    }

    /// Limits the time of an exchange with the source.
    pub(crate) async fn in_time<T>(
        &self,
        request: &'static str,
        exchange: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let result = timeout(self.timeout, exchange).await;
        result.unwrap_or_else(|_elapsed| {
            Err(ClientError::TimedOut {
                request,
                address: "the source".to_owned(),
            })
        })
    }

    /// Reads the named topics, or all that the mirror's user may describe, as one broker knows them.
    pub(crate) async fn cluster(
        &self,
        topics: Option<&BTreeSet<String>>,
    ) -> Result<SourceCluster, ClientError> {
        let names: Option<Vec<&str>> = topics.map(|it| it.iter().map(String::as_str).collect());
        let metadata = self.client().metadata(names.as_deref());
        let response = self.in_time("Metadata", Box::pin(metadata)).await?;
        Ok(response.into())
    }

    /// Asks each of these brokers the same. Leaves out those that don't answer.
    pub(crate) async fn views_of(
        &self,
        brokers: &[i32],
        topics: Option<&BTreeSet<String>>,
    ) -> Vec<SourceCluster> {
        let names: Option<Vec<&str>> = topics.map(|it| it.iter().map(String::as_str).collect());
        let names = names.as_deref();
        let ask =
            |broker: i32| self.in_time("Metadata", self.client().metadata_from(broker, names));
        let requests: Vec<_> = brokers.iter().copied().map(ask).collect();
        let responses = join_all(requests).await;
        responses.into_iter().flatten().map(Into::into).collect()
    }

    /// Reads the settings of topics. The result has an entry for each of them.
    pub(crate) async fn settings(&self, topics: &[String]) -> Result<DescribedTopics, ClientError> {
        let mut described = DescribedTopics::new();
        for names in topics.chunks(TOPICS_PER_DESCRIPTION) {
            let resource = |name: &String| {
                message!(DescribeConfigsResource {
                    resource_type: TOPIC_RESOURCE,
                    resource_name: StrBytes::from(name.as_str()),
                    configuration_keys: None,
                })
            };
            let request = message!(DescribeConfigsRequest {
                resources: names.iter().map(resource).collect()
            });
            let exchange = async { self.client().any_broker().await?.send(&request).await };
            let response = self.in_time("DescribeConfigs", Box::pin(exchange)).await?;
            let results: BTreeMap<&str, &DescribeConfigsResult> = response
                .results
                .iter()
                .map(|it| (it.resource_name.as_str(), it))
                .collect();
            for name in names {
                let result = results.get(name.as_str()).copied();
                described.insert(name.clone(), settings_in(name, result));
            }
        }
        Ok(described)
    }
}

fn settings_in(
    topic: &str,
    result: Option<&DescribeConfigsResult>,
) -> Result<SourceSettings, ClientError> {
    let attempt = "read its settings at the source";
    if let Some(result) = result.filter(|it| it.error_code != 0) {
        let error =
            ClientError::refused(attempt, result.error_code, result.error_message.as_deref());
        return Err(error.needs(AclOperation::DescribeConfigs, ResourceType::Topic, topic));
    }
    // Taken as an answer, an empty list would reset the topic's retention.
    let Some(result) = result.filter(|it| !it.configs.is_empty()) else {
        let code = ErrorCode::UnknownServerError.code();
        return Err(ClientError::refused(
            attempt,
            code,
            Some("the response has none"),
        ));
    };
    let settings = result.configs.iter().filter_map(|setting| {
        let origin = match setting.config_source {
            SET_ON_TOPIC => Origin::Topic,
            DEFAULT_VALUE => Origin::Default,
            _ => Origin::Broker,
        };
        let value = setting.value.as_ref()?.to_string();
        Some((setting.name.to_string(), (value, origin)))
    });
    Ok(settings.collect())
}

/// Whether the topic with these settings is a mirror topic at the source.
pub(crate) fn is_mirror_topic(settings: &SourceSettings) -> bool {
    let name = settings.get(MIRROR_NAME);
    name.is_some_and(|(name, _)| !name.is_empty())
}
