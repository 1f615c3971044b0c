//! A version of a subject, and what has changed since another one.

use std::time::Duration;

use chronik_base::security::acl::AclOperation;
use chronik_client::schema_registry::{RegistryClient, RegistryError, SubjectVersion, Version};
use futures::join;
use maud::{Html, html};
use serde::Serialize;
use similar::{ChangeTag, TextDiff};

use super::schemas::{format_name, subject_url, topic_of};
use crate::components::{form, head, nothing, panel, part, subtitle, text};
use crate::failure::{Failure, Part};
use crate::format::count;
use crate::json;
use crate::view::{Context, Page, View};

/// After this time a comparison gives up, and shows larger changes than there are.
const DIFF_TIMEOUT: Duration = Duration::from_millis(300);
const CONTEXT_LINES: usize = 3;
/// The most lines of a schema, and of a comparison, on a page.
const MAX_LINES: usize = 10_000;

#[derive(Serialize)]
pub(crate) struct Subject {
    versions: Vec<i32>,
    compatibility: Part<Option<String>>,
    shown: SubjectVersion,
    /// By default the version before the one that is shown.
    compared: Option<SubjectVersion>,
}

async fn level(registry: &RegistryClient, subject: &str) -> Result<Option<String>, RegistryError> {
    match registry
        .config(Some(subject))
        .await?
        .and_then(|it| it.level)
    {
        Some(level) => Ok(Some(level)),
        None => Ok(registry.config(None).await?.and_then(|it| it.level)),
    }
}

/// A subject and version that have the schema with this id or GUID, and that the person may see.
async fn place_of(
    cx: &Context<'_>,
    registry: &RegistryClient,
    id: &str,
) -> Result<(String, Option<i32>), Failure> {
    let mut places = registry.versions_with(id).await?.into_iter();
    let place =
        places.find(|(subject, _)| cx.viewer.allows(AclOperation::Describe, topic_of(subject)));
    let place = place.map(|(subject, version)| (subject, Some(version)));
    place.ok_or_else(|| Failure::not_found("No subject that you may describe has this schema."))
}

impl View for Subject {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let params = cx.params();
        if params.get("id").is_none() {
            cx.require(AclOperation::Describe, topic_of(params.name("subject")?))?;
        }
        let registry = cx.viewer.schema_registry();
        let registry = registry
            .ok_or_else(|| Failure::not_found("The schema registry is off."))?
            .client;
        let (subject, version) = match params.get("id") {
            Some(id) => place_of(cx, &registry, id).await?,
            None => (params.text("subject").to_owned(), params.number("version")?),
        };
        let (subject, version) = (&subject, version.map_or(Version::Latest, Version::Number));
        // A reference may lead to a version that is softly deleted.
        let with_deleted = version != Version::Latest;
        let (shown, versions, compatibility) = join!(
            registry.version(subject, version, with_deleted),
            registry.versions(subject, false),
            level(&registry, subject)
        );
        let (shown, mut versions) = (shown?, versions?);
        versions.insert(shown.version);
        let previous = versions.range(..shown.version).next_back().copied();
        let compared = match params.number("compare")?.or(previous) {
            Some(number) => Some(
                registry
                    .version(subject, Version::Number(number), true)
                    .await?,
            ),
            None => None,
        };
        Ok(Self {
            versions: versions.into_iter().collect(),
            compatibility: compatibility.into(),
            shown,
            compared,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let (shown, subject) = (&self.shown, &self.shown.subject);
        let summary = html! {
            span { (text::text(format_name(&shown.schema.format))) }
            span { (count(self.versions.len(), "version")) }
            @if let Some(Some(level)) = self.compatibility.get() { span { "Compatibility " (text::text(level)) } }
        };
        let (layout, title) = (layout(shown), format!("Version {}", shown.version));
        let schema = html! {
            @if !shown.schema.references.is_empty() { (references(shown)) }
            pre.schema tabindex="0" {
                @for line in layout.lines().take(MAX_LINES) { span { (text::lines(line)) "\n" } }
                (rest(layout.lines().count()))
            }
        };
        let body = html! {
            (head(subtitle("Schemas", "/schemas", subject), summary, self.chooser(cx)))
            (part(&self.compatibility, |_| html! {}))
            @if let Some(compared) = &self.compared {
                @let title = format!("Changes from version {} to {}", compared.version, shown.version);
                (panel(&title, html! {}, changes(&with_references(compared), &with_references(shown))))
            }
            (panel(&title, html! { span.muted { "Id " (shown.id) } }, schema))
        };
        Page::fixed(format!("Schemas of {subject}"), body)
    }
}

impl Subject {
    fn chooser(&self, cx: &Context<'_>) -> Html {
        let select = |name, label, default, word: &str| {
            let named: Vec<_> = self
                .versions
                .iter()
                .rev()
                .map(|it| (it.to_string(), format!("{word} {it}")))
                .collect();
            let named = named.iter().map(|(value, label)| (&**value, &**label));
            form::select(
                cx,
                name,
                label,
                &[("", default)].into_iter().chain(named).collect::<Vec<_>>(),
            )
        };
        html! {
            form.actions action="/schema" data-filter {
                input type="hidden" name="subject" value=(self.shown.subject);
                @let default = if cx.params().get("id").is_some() { "Choose a version" } else { "Latest version" };
                (select("version", "Version", default, "Version"))
                (select("compare", "Compare with", "Compare with the one before", "Compare with version"))
                button.button.without-script { "Show" }
            }
        }
    }
}

/// Registries store JSON in one line.
fn layout(version: &SubjectVersion) -> String {
    let text = &version.schema.text;
    if !json::is_document(text) {
        return text.clone();
    }
    json::indented(text)
        .map(|(space, _, token)| space + &json::readable(token))
        .collect()
}

/// A new version may differ only in its references.
fn with_references(version: &SubjectVersion) -> String {
    let references = version.schema.references.iter();
    let lines = references.map(|it| {
        format!(
            "reference {}: version {} of {}\n",
            it.name, it.version, it.subject
        )
    });
    lines
        .chain([layout(version).trim_end().to_owned() + "\n"])
        .collect()
}

fn references(version: &SubjectVersion) -> Html {
    html! {
        dl.facts.references {
            @for it in &version.schema.references {
                dt { "Reference " (text::name(&it.name)) }
                dd { a href=(subject_url(&it.subject).with("version", it.version)) { (text::name(&it.subject)) ", version " (it.version) } }
            }
        }
    }
}

fn rest(lines: usize) -> Html {
    html! { @if lines > MAX_LINES { span.muted { "… and " (count(lines - MAX_LINES, "more line")) } } }
}

fn changes(old: &str, new: &str) -> Html {
    let diff = TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(old, new);
    let mut lines = Vec::new();
    for (index, group) in diff.grouped_ops(CONTEXT_LINES).iter().enumerate() {
        lines.extend((index > 0).then_some((None, "…")));
        let changes = group.iter().flat_map(|it| diff.iter_changes(it));
        lines.extend(changes.map(|it| (Some(it.tag()), it.value().trim_end_matches(['\r', '\n']))));
    }
    if lines.is_empty() {
        return nothing("The texts and the references are the same.");
    }
    html! {
        pre.schema tabindex="0" {
            @for (tag, line) in lines.iter().take(MAX_LINES) {
                @match tag {
                    Some(ChangeTag::Insert) => ins { "+ " (text::lines(line)) "\n" },
                    Some(ChangeTag::Delete) => del { "− " (text::lines(line)) "\n" },
                    _ => span.muted[tag.is_none()] { "  " (text::lines(line)) "\n" },
                }
            }
            (rest(lines.len()))
        }
    }
}
