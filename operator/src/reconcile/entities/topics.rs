//! Applies a `ChronikTopic`, and deletes its topic. [`crate::topic`] makes the decisions.

use serde_json::json;

use super::brokers::Brokers;
use super::outcome::Outcome;
use super::{ClusterName, Entity};
use crate::crd::ChronikTopic;
use crate::reconcile::Context;
use crate::text::count;
use crate::topic::{self, TopicRecord};

impl Entity for ChronikTopic {
    type Record = TopicRecord;

    const NOUN: &'static str = "topic";

    fn entity_name(&self) -> String {
        topic::name(self)
    }

    fn prepare(&self, record: &mut TopicRecord) {
        record.prepare(&self.spec);
    }

    fn input_versions(&self, _: &Context, _: &ClusterName) -> Vec<Option<String>> {
        Vec::new()
    }

    async fn apply(
        &self,
        record: &mut TopicRecord,
        brokers: &Brokers<'_>,
    ) -> Result<Outcome, Outcome> {
        let request = record.apply_request(self);
        let mut request = request.map_err(|why| Outcome::failed("InvalidConfig", why))?;
        request.operator_epoch = Some(brokers.epoch());
        let mut client = brokers.client();
        let applied = brokers
            .write("the topic", client.apply_topic(request))
            .await?;
        record.complete(&self.spec, &applied.topic_id);
        let topic = topic::name(self);
        if applied.created || applied.changed {
            let ClusterName { namespace, name } = brokers.name;
            let created = applied.created;
            tracing::info!(cluster = name, namespace, topic, created, "applied a topic");
        }
        let outcome = if applied.reassigning == 0 {
            Outcome::ready("Applied", "")
        } else {
            let partitions = count(applied.reassigning, "partition");
            let message = format!("The replicas of {partitions} are being moved.");
            Outcome::waiting("Reassigning", message)
        };
        Ok(outcome.with_fields(json!({
            "topicName": topic,
            "topicId": applied.topic_id,
            "partitions": applied.partitions,
            "replicas": applied.replication_factor,
        })))
    }

    async fn remove(
        topic: &str,
        record: &TopicRecord,
        brokers: &Brokers<'_>,
    ) -> Result<(), Outcome> {
        let Some(mut request) = record.delete_request(topic) else {
            return Ok(());
        };
        request.operator_epoch = Some(brokers.epoch());
        let mut client = brokers.client();
        let response = brokers.write("the topic", client.delete_topic(request));
        if response.await?.deleted {
            let ClusterName { namespace, name } = brokers.name;
            tracing::info!(cluster = name, namespace, topic, "deleted a topic");
        }
        Ok(())
    }
}
