//! The subjects of the schema registry.

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::schema_registry::Version;
use futures::{StreamExt as _, stream};
use maud::{Html, html};
use serde::Serialize;

use crate::backend::SchemaRegistry;
use crate::components::table::{self, Column};
use crate::components::{Icon, command, empty, head, text};
use crate::failure::{Failure, Part};
use crate::format::count;
use crate::listing::{Listing, Words};
use crate::params::Url;
use crate::view::{Context, Page, View, promptly};

const CONCURRENT_REQUESTS: usize = 25;

/// A subject has the ACLs of its topic. The cluster's own registry checks them too, but another one
/// sees only the console's credentials.
pub(super) fn topic_of(subject: &str) -> Resource<'_> {
    // Other registries have contexts, as in `:.staging:orders-value`.
    let in_context = subject.strip_prefix(":.").and_then(|it| it.split_once(':'));
    let subject = in_context.map_or(subject, |(_, subject)| subject);
    let stem = subject
        .strip_suffix("-key")
        .or_else(|| subject.strip_suffix("-value"));
    Resource::Topic(stem.filter(|it| !it.is_empty()).unwrap_or(subject))
}

pub(super) fn subject_url(subject: &str) -> Url {
    Url::new("/schema").with("subject", subject)
}

pub(super) fn format_name(format: &str) -> &str {
    match format {
        "AVRO" => "Avro",
        "PROTOBUF" => "Protobuf",
        "JSON" => "JSON Schema",
        other => other,
    }
}

#[derive(Serialize)]
pub(crate) struct Schemas {
    /// `None` without a registry.
    subjects: Option<Listing<SubjectRow>>,
    is_external: bool,
}

#[derive(Serialize)]
struct SubjectRow {
    subject: String,
    latest: Part<LatestVersion>,
}

#[derive(Serialize)]
struct LatestVersion {
    version: i32,
    id: i32,
    r#type: String,
}

async fn row(registry: &SchemaRegistry, subject: String) -> SubjectRow {
    let latest = promptly(registry.client.version(&subject, Version::Latest, false)).await;
    let latest = latest.map(|it| LatestVersion {
        version: it.version,
        id: it.id,
        r#type: it.schema.format,
    });
    SubjectRow {
        subject,
        latest: latest.into(),
    }
}

impl View for Schemas {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let Some(registry) = cx.viewer.schema_registry() else {
            return Ok(Self {
                subjects: None,
                is_external: false,
            });
        };
        let (words, mut names) = (
            Words::new(cx.params()),
            registry.client.subjects(false).await?,
        );
        names.retain(|it| {
            words.are_in(&[it]) && cx.viewer.allows(AclOperation::Describe, topic_of(it))
        });
        let Listing { rows, total, page } = Listing::new(cx.params(), names.into_iter().collect())?;
        let rows: Vec<_> = rows
            .into_iter()
            .map(|subject| row(&registry, subject))
            .collect();
        let rows = stream::iter(rows)
            .buffered(CONCURRENT_REQUESTS)
            .collect()
            .await;
        Ok(Self {
            subjects: Some(Listing { rows, total, page }),
            is_external: registry.is_external,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let summary = html! {
            @if let Some(subjects) = &self.subjects { span { (count(subjects.total, "subject")) } }
            @if self.is_external { span { "in an external registry" } }
        };
        let body = html! {
            (head("Schemas", summary, html! {}))
            section.panel {
                @if let Some(subjects) = &self.subjects { (list(cx, subjects)) } @else {
                    (empty(
                        Icon::Schemas,
                        "The schema registry is off",
                        "With it, the console decodes Avro and Protobuf. To use another registry, set console_schema_registry_url.",
                        command(cx, "broker config --set chronik.schema.registry.enable=true"),
                    ))
                }
            }
        };
        Page::fixed("Schemas", body)
    }
}

fn list(cx: &Context<'_>, subjects: &Listing<SubjectRow>) -> Html {
    let columns = [
        Column::text("Subject"),
        Column::text("Type"),
        Column::number("Latest version"),
        Column::number("Id").optional(),
    ];
    let row = |it: &SubjectRow| {
        html! {
            tr data-key=(text::escaped(&it.subject)) {
                td.fill { a href=(subject_url(&it.subject)) { (text::name(&it.subject)) } }
                @match &it.latest {
                    Part::Loaded(latest) => {
                        td { (text::text(format_name(&latest.r#type))) }
                        td.number { (latest.version) }
                        td.number.muted.optional { (latest.id) }
                    }
                    Part::Failed(why) => td.muted.cut colspan="3" { (text::text(&why.message)) },
                }
            }
        }
    };
    let if_empty = empty(
        Icon::Schemas,
        "No schemas yet",
        "Serializers register their schemas when they first write.",
        html! {},
    );
    html! {
        (table::filter(cx, "Filter subjects", html! {}))
        (table::list(cx, "subject", subjects, &columns, row, if_empty))
    }
}
