//! Applies a `ChronikTopic`, and deletes its topic. [`crate::topic`] makes the decisions.

use serde_json::json;
use tonic::Status;

use super::brokers::{Brokers, REFUSED, expecting};
use super::mirrors::await_new_mirrors;
use super::outcome::{Drift, Outcome};
use super::{ClusterName, Entity};
use crate::admin::proto::ErrorReason;
use crate::admin::reason::error_reason;
use crate::crd::ChronikTopic;
use crate::reconcile::common::context::Context;
use crate::text::count;
use crate::topic::{self, TopicRecord};

impl Entity for ChronikTopic {
    type Record = TopicRecord;

    const NOUN: &'static str = "topic";
    const TAKEOVER: &'static str = "its config replaces the topic's settings, which can delete records, and its deletionPolicy applies";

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
        drift: &mut Drift,
        brokers: &Brokers<'_>,
    ) -> Result<Outcome, Outcome> {
        let request = record.apply_request(self);
        if request.is_err() {
            record.set_refused(true);
        }
        let mut request = request.map_err(|why| Outcome::failed("InvalidConfig", why))?;
        if record.id().is_none() {
            await_new_mirrors(brokers).await?;
        }
        request.operator_epoch = Some(brokers.epoch());
        let mut client = brokers.client();
        let topic = topic::name(self);
        let is_mirrored = |it: &Status| error_reason(it) == ErrorReason::MirrorTopic;
        let call = expecting(is_mirrored, client.apply_topic(request));
        let answer = brokers.write("the topic", call).await;
        record.set_refused(answer.as_ref().is_err_and(|it| it.reason == REFUSED));
        let applied = answer?.map_err(|status| {
            let message = format!(
                "The topic belongs to a mirror for now: {}.",
                status.message().trim_end_matches('.')
            );
            Outcome::waiting("AwaitingPromotion", message)
        })?;
        if let Some(former) = record.id().filter(|it| *it != applied.topic_id) {
            let how = if applied.created {
                "The operator has created it again, empty"
            } else {
                "Another tool has created it again"
            };
            let note = format!(
                "The topic {topic} with the id {former} was deleted with another tool, and its records are lost. {how}, with the id {}.",
                applied.topic_id
            );
            drift.loss = Some(("TopicRecreated", note));
        }
        if applied.changed && !applied.created {
            drift.changed.push("its settings, partitions or replicas");
        }
        record.complete(&self.spec, &applied.topic_id);
        if applied.created || applied.changed {
            let ClusterName { namespace, name } = brokers.name;
            let created = applied.created;
            tracing::info!(cluster = name, namespace, topic, created, "applied a topic");
        }
        let outcome = if applied.reassigning == 0 {
            applied_outcome(self, applied.partitions)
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

/// The outcome of a resource that was applied to a topic with this number of partitions.
fn applied_outcome(topic: &ChronikTopic, partitions: u32) -> Outcome {
    let wanted = topic.spec.partitions.map(i32::unsigned_abs);
    if let Some(wanted) = wanted.filter(|it| *it < partitions) {
        let message = format!(
            "The topic has {partitions} partitions instead of {wanted}, and partitions can't be removed. The rest of the spec \
             is applied. Set spec.partitions to {partitions}, or remove it."
        );
        return Outcome::at_risk("MorePartitions", message);
    }
    let mut obsolete = topic::OBSOLETE_SETTINGS.to_vec();
    obsolete.retain(|it| topic.spec.config.contains_key(*it));
    if obsolete.is_empty() {
        return Outcome::ready("Applied", "");
    }
    let message = format!(
        "These settings are ignored, because there is only one record format, as in Kafka 4: {}.",
        obsolete.join(", ")
    );
    Outcome::ready("Applied", message)
}
