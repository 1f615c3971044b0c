//! Creates a topic, adds partitions, deletes records, and deletes a topic.

use chronik_client::admin::{self, DeletionBound, RecordDeletion, TopicSpec};
use maud::html;
use serde::Serialize;

use super::plan::{self, Change};
use super::topic_settings::plain_value;
use super::topics::TopicRow;
use crate::components::form::{self, Field, Form};
use crate::components::{Level, notice, text, topic_url};
use crate::failure::{Failure, Part};
use crate::format::{self, count};
use crate::params::Url;
use crate::view::{Action, Context, Outcome, Page, View};

async fn load_topic(cx: &Context<'_>) -> Result<TopicRow, Failure> {
    let name = cx.params().name("topic")?;
    let metadata = cx.viewer.client.topic(name).await?;
    let statuses = cx.accept(cx.viewer.topics(Some(name)).await);
    Ok(TopicRow::new(&metadata, statuses.get(name)))
}

#[derive(Serialize)]
pub(crate) struct Create {
    /// The highest replication factor.
    brokers: u32,
}

impl View for Create {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let brokers = cx.brokers().await?.len() as u32;
        Ok(Self { brokers })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let most = format!("Copies of each partition, at most {}.", self.brokers);
        let fields = html! {
            (Field::new(cx, "topic", "Name").required().hint("Letters, digits, dots, underscores and hyphens.").input())
            div.fields {
                (Field::new(cx, "partitions", "Partitions")
                    .placeholder("default")
                    .hint("More can be added later.")
                    .input())
                (Field::new(cx, "replication_factor", "Replication factor").placeholder("default").hint(&most).input())
            }
            (Field::new(cx, "settings", "Settings")
                .placeholder("retention.ms=7d\ncleanup.policy=compact")
                .hint("One name=value in each line.")
                .text_area(3))
        };
        Form::new(cx, "Create topic", &[], Url::new("/topics")).page(cx, fields)
    }
}

impl Action for Create {
    const DONE: &'static str = "The topic was created.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let params = cx.params();
        params.allow_only(&["topic", "partitions", "replication_factor", "settings"])?;
        let mut spec = TopicSpec {
            name: params.name("topic")?.trim().to_owned(),
            partitions: params.number("partitions")?,
            replication_factor: params.number("replication_factor")?,
            configs: params.pairs("settings")?,
        };
        for (name, value) in &mut spec.configs {
            *value = plain_value(cx, "settings", name, value)?;
        }
        let created = admin::create_topic(&cx.viewer.client, &spec).await?;
        Ok(Outcome::from(topic_url("/topic", &spec.name)).with("partitions", created.partitions))
    }
}

#[derive(Serialize)]
pub(crate) struct AddPartitions {
    topic: TopicRow,
}

impl View for AddPartitions {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        Ok(Self {
            topic: load_topic(cx).await?,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let topic = &self.topic;
        let fields = html! {
            (form::operator_warning(cx, "ChronikTopic"))
            p { (text::name(&topic.name)) " has " (count(topic.partitions, "partition")) "." }
            (Field::new(cx, "partitions", "New total").required().input())
            (notice(Level::Warning, html! {
                "Partitions can't be removed. Most keys will go to another partition than before, so \
                 their old and new records are not in one order."
            }))
        };
        Form::new(
            cx,
            "Add partitions",
            &["topic"],
            topic_url("/topic", &topic.name),
        )
        .page(cx, fields)
    }
}

impl Action for AddPartitions {
    const DONE: &'static str = "The partitions were added.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let (topic, total) = (
            cx.params().name("topic")?,
            cx.params().required_number("partitions")?,
        );
        admin::add_partitions(&cx.viewer.client, topic, total, false).await?;
        Ok(topic_url("/topic", topic).into())
    }
}

#[derive(Serialize)]
pub(crate) struct DeleteRecords {
    topic: String,
    plan: Part<Vec<RecordDeletion>>,
}

/// With `offsets` of a preview, or else with `before`, `at` and `partition`.
async fn plan_deletion(cx: &Context<'_>) -> Result<Vec<RecordDeletion>, Failure> {
    let params = cx.params();
    let topic = params.name("topic")?;
    let (selection, bound) = if let Some(offsets) = plan::offsets(params)? {
        if offsets.keys().any(|(name, _)| name != topic) {
            return Err(Failure::invalid(
                "offsets",
                &format!("must all be of topic {topic}"),
            ));
        }
        (Vec::new(), DeletionBound::Offsets(offsets))
    } else {
        let bound = match params.choice("before", &["end", "time", "offset"].map(|it| (it, it)))? {
            "time" => DeletionBound::Time(params.time("at")?),
            "offset" => DeletionBound::Offset(params.required_number("at")?),
            _ => DeletionBound::All,
        };
        (plan::selection(params)?, bound)
    };
    Ok(admin::plan_record_deletion(&cx.viewer.client, &selection, &bound).await?)
}

impl View for DeleteRecords {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let topic = cx
            .viewer
            .client
            .topic(cx.params().name("topic")?)
            .await?
            .name;
        Ok(Self {
            topic,
            plan: Part::unless_forbidden(plan_deletion(cx).await)?,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let choices = [
            ("end", "All records"),
            ("time", "Before a time"),
            ("offset", "Before an offset"),
        ];
        let preview = html! {
            (form::hidden(cx, &["topic"]))
            div.fields {
                (Field::new(cx, "before", "Delete").select(&choices))
                (Field::new(cx, "at", "Time or offset").placeholder("2026-01-31 12:00, 7d").input())
                (Field::new(cx, "partition", "Partition").placeholder("all").input())
            }
        };
        let effect = plan::effect(cx, &self.plan, |plan| {
            let changes = plan.iter().map(|it| Change {
                topic: &it.topic,
                partition: it.partition,
                from: Some(it.from),
                to: it.to,
                note: String::new(),
            });
            plan::preview(
                cx,
                ["Start offset", "New start", "Deleted"],
                &changes.collect::<Vec<_>>(),
            )
        });
        let fields = html! { (effect) (form::confirmation(cx, &self.topic)) };
        Form::new(
            cx,
            "Delete records",
            &["topic", "before", "at", "partition"],
            topic_url("/topic", &self.topic),
        )
        .destructive()
        .with_preview(preview)
        .enabled_if(self.plan.get().is_some())
        .page(cx, fields)
    }
}

impl Action for DeleteRecords {
    const DONE: &'static str = "The records were deleted.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let topic = cx.params().name("topic")?;
        form::check_confirmation(cx, topic)?;
        cx.params()
            .allow_only(&["topic", "partition", "before", "at", "offsets", "confirm"])?;
        // The preview begins with all records. A request must say so.
        if cx.params().get("offsets").is_none() {
            cx.params().name("before")?;
        }
        admin::delete_records(&cx.viewer.client, &plan_deletion(cx).await?).await?;
        Ok(topic_url("/topic", topic).into())
    }
}

#[derive(Serialize)]
pub(crate) struct Delete {
    topic: TopicRow,
}

impl View for Delete {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        Ok(Self {
            topic: load_topic(cx).await?,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let topic = &self.topic;
        let fields = html! {
            (form::operator_warning(cx, "ChronikTopic"))
            p {
                "This deletes " (text::name(&topic.name)) " with its " (count(topic.partitions, "partition")) " and "
                strong { (topic.records.map_or("all its records".to_owned(), |it| count(it, "record"))) }
                @if topic.size_bytes.is_some() { " (" (format::size(topic.size_bytes)) ")" }
                ". It can't be undone."
            }
            @if topic.traffic.is_some_and(|it| it.bytes_in + it.bytes_out > 0.0) {
                (notice(Level::Warning, html! { "Clients are using this topic now." }))
            }
            (form::confirmation(cx, &topic.name))
        };
        Form::new(
            cx,
            "Delete topic",
            &["topic"],
            topic_url("/topic", &topic.name),
        )
        .destructive()
        .page(cx, fields)
    }
}

impl Action for Delete {
    const DONE: &'static str = "The topic was deleted.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let topic = cx.params().name("topic")?;
        form::check_confirmation(cx, topic)?;
        admin::delete_topic(&cx.viewer.client, topic).await?;
        Ok(Url::new("/topics").into())
    }
}
