//! The settings of a topic, and the form that changes one.

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::admin::{ConfigResource, ConfigSource, alter_configs, topic_configs};
use chronik_client::units::{readable_setting, setting_value};
use maud::html;
use serde::Serialize;

use super::retention::{self, Deletion};
use super::topic;
use super::topics::TopicRow;
use crate::components::form::{self, Emphasis, Field, Form};
use crate::components::table::{self, Column, table};
use crate::components::{Level, nothing, notice, state, text, topic_url};
use crate::failure::Failure;
use crate::listing::Words;
use crate::params::Params;
use crate::view::{Action, Context, Format, Outcome, Page, View};

#[derive(Serialize)]
struct SettingRow {
    name: String,
    value: Option<String>,
    /// `topic`, `broker` or `default`.
    source: &'static str,
}

impl SettingRow {
    fn is_changed(&self) -> bool {
        self.source == "topic"
    }
}

/// Those that are set for the topic come first.
async fn settings(cx: &Context<'_>, topic: &str) -> Result<Vec<SettingRow>, Failure> {
    let settings = topic_configs(&cx.viewer.client, topic).await?;
    let rows = settings.into_iter().map(|it| SettingRow {
        name: it.name,
        value: it.value,
        source: match it.source {
            ConfigSource::Topic => "topic",
            ConfigSource::Default => "default",
            _ => "broker",
        },
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|it| !it.is_changed());
    Ok(rows)
}

/// The value that brokers take for one with a unit, such as `7d`. In a form, a retention of less than an hour needs one.
pub(super) fn plain_value(
    cx: &Context<'_>,
    field: &str,
    name: &str,
    value: &str,
) -> Result<String, Failure> {
    let is_retention = matches!(name, "retention.ms" | "local.retention.ms");
    if let Ok(number @ 1..3_600_000) = value.trim().parse::<i64>()
        && is_retention
        && cx.format == Format::Html
    {
        return Err(Failure {
            message: format!(
                "{name} is in milliseconds, and {number} is less than an hour. Write the unit that you mean: {number}ms, {number}s, {number}h or {number}d."
            ),
            ..Failure::invalid(field, "")
        });
    }
    setting_value(name, value)
        .map_err(|why| Failure::invalid(field, &format!("is not valid for {name}: {why}")))
}

#[derive(Serialize)]
pub(crate) struct Settings {
    #[serde(skip)]
    topic: TopicRow,
    settings: Vec<SettingRow>,
}

impl View for Settings {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let name = cx.params().name("topic")?;
        let mut settings = settings(cx, name).await?;
        let words = Words::new(cx.params());
        settings.retain(|it| words.are_in(&[&it.name]));
        let topic = TopicRow::new(&cx.viewer.client.topic(name).await?, None);
        Ok(Self { topic, settings })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let topic = &self.topic.name;
        let needs = [(AclOperation::AlterConfigs, Resource::Topic(topic))];
        let columns = [
            Column::text("Setting"),
            Column::text("Value"),
            Column::text("Source"),
            Column::actions(),
        ];
        let rows = html! {
            @for it in &self.settings {
                @let value = it.value.as_deref().unwrap_or_default();
                tr data-key=(it.name) {
                    td.mono { @if it.is_changed() { strong { (it.name) } } @else { (it.name) } }
                    td.fill {
                        (text::name(value))
                        @if let Some(readable) = readable_setting(&it.name, value) { span.tag { (readable) } }
                    }
                    td {
                        @match it.source {
                            "topic" => (state(Level::Info, "Set for this topic")),
                            "broker" => span.muted { "Set for the brokers" },
                            _ => span.muted { "Default" },
                        }
                    }
                    td {
                        div.actions {
                            (form::button(
                                cx,
                                "Edit",
                                Emphasis::Plain,
                                &topic_url("/topic/configure", topic).with("name", &it.name),
                                &needs,
                            ))
                        }
                    }
                }
            }
        };
        let body = html! {
            (topic::header(cx, &self.topic))
            section.panel {
                (table::filter(cx, "Filter settings", html! {}))
                @if self.settings.is_empty() { (nothing("No setting matches.")) } @else {
                    (table(cx, "Settings", &columns, rows))
                }
            }
        };
        Page::live(format!("Settings of {topic}"), body)
    }
}

#[derive(Serialize)]
pub(crate) struct Configure {
    topic: String,
    setting: SettingRow,
    /// What the change in the parameters would delete.
    deletion: Option<Deletion>,
}

/// The new value in the parameters. `None` resets the setting.
fn new_value(cx: &Context<'_>) -> Result<Option<String>, Failure> {
    let params = cx.params();
    match params.raw("value") {
        _ if params.flag("reset") => Ok(None),
        Some(value) => plain_value(cx, "value", params.name("name")?, value).map(Some),
        None => Err(Failure::invalid("value", "is missing")),
    }
}

async fn deletion(cx: &Context<'_>, value: Option<&str>) -> Result<Option<Deletion>, Failure> {
    let (topic, name) = (cx.params().name("topic")?, cx.params().name("name")?);
    if !retention::can_delete(name) {
        return Ok(None);
    }
    let settings = topic_configs(&cx.viewer.client, topic).await?;
    Ok(retention::deletion(cx, topic, &settings, (name, value)).await)
}

impl View for Configure {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let (topic, name) = (cx.params().name("topic")?, cx.params().name("name")?);
        let setting = settings(cx, topic)
            .await?
            .into_iter()
            .find(|it| it.name == name);
        let setting =
            setting.ok_or_else(|| Failure::not_found(format!("Topics have no setting {name}.")))?;
        let deletion = match new_value(cx) {
            Ok(value) => deletion(cx, value.as_deref()).await?,
            // The action reports a wrong value.
            Err(_) => None,
        };
        Ok(Self {
            topic: topic.to_owned(),
            setting,
            deletion,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let setting = &self.setting;
        let value = setting.value.as_deref().unwrap_or_default();
        let fields = html! {
            (form::operator_warning(cx, "ChronikTopic"))
            p { "The change applies to " (text::name(&self.topic)) " at once." @if self.deletion.is_some() { " Records are deleted at the next check of retention, by default within 5 minutes." } }
            (Field::new(cx, "value", &setting.name)
                .initial(value)
                .hint("Durations and sizes may have a unit, such as 7d or 10GiB.")
                .input())
            @if setting.is_changed() { (form::checkbox(cx, "reset", "Use the default instead")) }
            @if let Some(deletion) = &self.deletion {
                @if cx.failure.is_none() { (notice(Level::Warning, html! { (deletion.sentence()) })) }
                input type="hidden" name="previewed" value=(change(cx.params()));
                (form::confirmation(cx, &self.topic))
            }
        };
        let form = Form::new(
            cx,
            "Change setting",
            &["topic", "name"],
            topic_url("/topic/settings", &self.topic),
        );
        if self.deletion.is_some() {
            form.destructive()
        } else {
            form
        }
        .page(cx, fields)
    }
}

/// Stands for the change in the parameters, so that a confirmation counts only for the one that was shown.
fn change(params: &Params) -> String {
    format!("{} {}", params.flag("reset"), params.text("value"))
}

impl Action for Configure {
    const DONE: &'static str = "The setting was changed.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let params = cx.params();
        let (topic, name) = (params.name("topic")?, params.name("name")?);
        let value = new_value(cx)?;
        // Scripts that were written for earlier releases send no confirmation.
        if (cx.format == Format::Html || params.get("confirm").is_some())
            && let Some(deletion) = deletion(cx, value.as_deref()).await?
        {
            let is_previewed = params
                .get("previewed")
                .is_none_or(|it| it == change(params));
            if !is_previewed || params.get("confirm").is_none() {
                return Err(Failure {
                    message: format!(
                        "{} To apply it, confirm it with the topic's name.",
                        deletion.sentence()
                    ),
                    ..Failure::invalid("confirm", "")
                });
            }
            form::check_confirmation(cx, topic)?;
        }
        let resource = ConfigResource::Topic(topic.to_owned());
        alter_configs(
            &cx.viewer.client,
            &resource,
            &[(name.to_owned(), value)],
            false,
        )
        .await?;
        Ok(topic_url("/topic/settings", topic).into())
    }
}
