//! The parts that pages are made of. `assets/console.css` has their looks.

pub(crate) mod chart;
pub(crate) mod form;
pub(crate) mod frame;
mod icon;
pub(crate) mod table;
pub(crate) mod text;

use axum::http::StatusCode;
pub(crate) use icon::{Icon, logo};
use maud::{Html, Output, ToHtml, html};

use crate::failure::{Failure, Part};
use crate::format::{self, UNKNOWN, Unit};
use crate::params::Url;
use crate::view::Context;

/// How good a state is. Each level has its own colour and shape.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Level {
    Good,
    Idle,
    Info,
    Warning,
    Bad,
}

impl Level {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Idle => "idle",
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }
}

pub(crate) fn state(level: Level, word: impl ToHtml) -> Html {
    html! { span.state.(level.class()) { (word) } }
}

/// The title of a page, a line about it, and its buttons.
pub(crate) fn head(title: impl ToHtml, summary: Html, actions: Html) -> Html {
    html! {
        header.head {
            div { h1 { (title) } div.summary { (summary) } }
            div.actions { (actions) }
        }
    }
}

/// The title of one topic or group, after a link to the list.
pub(crate) fn subtitle(list: &str, path: &str, name: &str) -> Html {
    html! { a href=(path) { (list) } span.slash aria-hidden="true" { "/" } (text::name(name)) }
}

pub(crate) fn tabs(cx: &Context<'_>, tabs: &[(&str, Url)]) -> Html {
    html! {
        nav.tabs aria-label="Views" {
            @for (label, url) in tabs {
                a href=(url) aria-current=[(url.path() == cx.url.path()).then_some("page")] { (label) }
            }
        }
    }
}

/// Links that set one parameter of a URL.
pub(crate) fn segments(url: &Url, name: &str, current: &str, choices: &[(&str, &str)]) -> Html {
    html! {
        @for (value, label) in choices {
            a href=(url.clone().with(name, value)) aria-current=[(*value == current).then_some("true")] { (label) }
        }
    }
}

pub(crate) fn panel(title: &str, aside: Html, body: Html) -> Html {
    html! { section.panel { header { h2 { (title) } (aside) } (body) } }
}

/// The content of a part, or why it is missing.
pub(crate) fn part<T>(part: &Part<T>, render: impl FnOnce(&T) -> Html) -> Html {
    match part {
        Part::Loaded(value) => render(value),
        Part::Failed(why) if why.is_forbidden() => html! {
            div.empty { (Icon::Lock) p { (text::text(&why.message)) } }
        },
        Part::Failed(why) => failure(why),
    }
}

pub(crate) fn notice(level: Level, content: Html) -> Html {
    let icon = match level {
        Level::Good => Icon::Check,
        Level::Idle | Level::Info => Icon::Info,
        Level::Warning | Level::Bad => Icon::Alert,
    };
    html! { div.notice.(level.class()) role=[(level == Level::Bad).then_some("alert")] { (icon) div { (content) } } }
}

pub(crate) fn failure(why: &Failure) -> Html {
    let is_passing = why.status == StatusCode::SERVICE_UNAVAILABLE;
    notice(
        if is_passing {
            Level::Warning
        } else {
            Level::Bad
        },
        text::text(&why.message),
    )
}

/// Stands where a list has no rows: what belongs there, and how to get it.
pub(crate) fn empty(icon: Icon, title: &str, explanation: &str, remedy: Html) -> Html {
    html! { div.empty { (icon) h2 { (title) } p { (text::text(explanation)) } (remedy) } }
}

/// The same for a small panel.
pub(crate) fn nothing(explanation: &str) -> Html {
    html! { div.empty { p { (explanation) } } }
}

/// A command for this cluster.
pub(crate) fn command(cx: &Context<'_>, arguments: &str) -> Html {
    let bootstrap = &cx.viewer.about.bootstrap;
    html! { code.command { "chronik " (text::text(arguments)) " --bootstrap " (bootstrap) } }
}

/// One figure, with a line about it and its recent course.
pub(crate) fn tile(label: &str, figure: Html, note: Html, sparkline: Html) -> Html {
    html! { section.tile { h2 { (label) } p.figure { (figure) } (sparkline) p.note { (note) } } }
}

/// A number with its unit in smaller type.
pub(crate) fn figure(unit: Unit, value: Option<f64>) -> Html {
    let Some((number, unit)) = value.map(|it| unit.parts(it)) else {
        return html! { span.muted { (UNKNOWN) } };
    };
    html! { (number) @if !unit.is_empty() { small { (unit) } } }
}

/// A duration with its units in smaller type.
pub(crate) fn duration_figure(ms: Option<i64>) -> Html {
    html! {
        @for word in format::duration(ms).split(' ') {
            @if word.starts_with(char::is_alphabetic) { small { (word) } } @else {
                span.muted[ms.is_none()] { " " (word) }
            }
        }
    }
}

/// A topic with some of its partitions.
pub(crate) fn topic_partitions(topic: &str, partitions: &[i32]) -> Html {
    html! { div { (topic_link(topic)) span.tag.wrap title="Partitions" { (partition_ranges(partitions)) } } }
}

/// A bar for a share from 0 to 1. The figure beside it says the same.
pub(crate) fn meter(level: Level, share: f64) -> Html {
    let width = format!("{:.0}%", share.clamp(0.0, 1.0) * 100.0);
    html! { svg.meter.(level.class()) aria-hidden="true" { rect width=(width) height="100%" {} } }
}

/// How long ago a time was. The time itself is its tooltip.
pub(crate) fn ago(cx: &Context<'_>, ms: i64) -> Html {
    html! { time title={ (format::time(ms, format::DATE_AND_TIME)) " UTC" } { (format::age(ms, cx.now_ms)) } }
}

pub(crate) fn topic_url(path: &'static str, topic: &str) -> Url {
    Url::new(path).with("topic", topic)
}

pub(crate) fn group_url(path: &'static str, group: &str) -> Url {
    Url::new(path).with("group", group)
}

pub(crate) fn topic_link(topic: &str) -> Html {
    html! { a href=(topic_url("/topic", topic)) { (text::name(topic)) } }
}

pub(crate) fn group_link(group: &str) -> Html {
    html! { a href=(group_url("/group", group)) { (text::name(group)) } }
}

pub(crate) fn node_link(node: i32) -> Html {
    html! { a href=(Url::new("/replication").with("node", node)) { "Node " (node) } }
}

/// Links to the first topics of a list, and the number of the others.
pub(crate) fn topic_links<'a>(topics: impl IntoIterator<Item = &'a str>) -> Html {
    const SHOWN: usize = 3;
    let mut topics = topics.into_iter();
    html! {
        span.list { @for topic in topics.by_ref().take(SHOWN) { (topic_link(topic)) } }
        @let others = topics.count();
        @if others > 0 { span.tag { "+" (others) } }
    }
}

/// Partition numbers with their runs joined: "0–3, 7".
pub(crate) fn partition_ranges(partitions: &[i32]) -> String {
    let mut sorted = partitions.to_vec();
    sorted.sort_unstable();
    let runs = sorted.chunk_by(|a, b| a.checked_add(1) == Some(*b));
    let runs = runs.map(|run| match run {
        [first, .., last] => format!("{first}–{last}"),
        _ => run.iter().map(i32::to_string).collect(),
    });
    runs.collect::<Vec<_>>().join(", ")
}

impl ToHtml for Url {
    fn append_html_to(&self, output: &mut Output) {
        output.push(self.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_partitions_are_joined() {
        assert_eq!(
            partition_ranges(&[7, 0, 2, 1, i32::MAX]),
            "0–2, 7, 2147483647"
        );
    }
}
