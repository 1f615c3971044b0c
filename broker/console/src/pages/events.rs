//! The timeline: changes to the metadata in their order, and refused clients among them.

use futures::join;
use maud::{Html, html};
use serde::Serialize;

use super::replication;
use crate::components::chart::Mark;
use crate::components::table::{self, Column};
use crate::components::{Icon, Level, ago, empty, form, nothing, state, text, topic_url};
use crate::facts::{Event, Refusal, Severity};
use crate::failure::Failure;
use crate::format;
use crate::listing::{Listing, Words};
use crate::view::{Context, Page, View};

/// The events that the page can filter.
const LOADED_EVENTS: usize = 1000;

#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Entry {
    Event(Event),
    Refusal(Refusal),
}

impl Entry {
    fn time_ms(&self) -> i64 {
        match self {
            Self::Event(event) => event.time_ms,
            Self::Refusal(refusal) => refusal.last_ms,
        }
    }

    fn level(&self) -> (Level, &'static str) {
        match self {
            Self::Event(event) => match event.severity {
                Severity::Info => (Level::Idle, "Info"),
                Severity::Warning => (Level::Warning, "Warning"),
                Severity::Critical => (Level::Bad, "Critical"),
            },
            Self::Refusal(_) => (Level::Warning, "Refused"),
        }
    }

    fn summary(&self) -> String {
        match self {
            Self::Event(event) => event.summary.clone(),
            Self::Refusal(it) => {
                let who = it.principal.as_deref().unwrap_or("A client");
                let repeats = if it.count > 1 {
                    format!(" ({} times)", it.count)
                } else {
                    String::new()
                };
                format!(
                    "{who} at {} was refused {}: {}{repeats}",
                    it.address, it.attempt, it.cause
                )
            }
        }
    }

    /// The first partitions that an event has changed, with their leaders.
    fn examples(&self) -> Html {
        const SHOWN: usize = 4;
        let Self::Event(event) = self else {
            return html! {};
        };
        let leader = |node: Option<i32>| node.map_or("none".to_owned(), |it| it.to_string());
        html! {
            div.list {
                @for it in event.examples.iter().take(SHOWN) {
                    span {
                        a href=(topic_url("/topic", &it.topic)) {
                            (text::name(&format!("{}-{}", it.topic, it.partition)))
                        }
                        @if it.old_leader != it.new_leader {
                            span.muted title="The old and the new leader" {
                                " " (leader(it.old_leader)) "→" (leader(it.new_leader))
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The newest entry is first.
#[derive(Debug, Serialize)]
pub(super) struct Timeline(Vec<Entry>);

impl Timeline {
    /// The refusals have a limit of their own, so that a client that keeps trying hides no failover.
    pub(super) async fn load(
        cx: &Context<'_>,
        limit: usize,
        refusal_limit: usize,
    ) -> Result<Self, Failure> {
        let (events, refusals) = join!(cx.viewer.events(limit), cx.viewer.refusals());
        // Refusals need a further permission. Without it the timeline has only the events.
        let mut refusals = refusals.map_or_default(|it| cx.accept(it));
        refusals.truncate(refusal_limit);
        Ok(Self::merge(cx.accept(events?), refusals))
    }

    /// Events keep the order of the Raft log, even if the clocks of the nodes differ.
    fn merge(events: Vec<Event>, refusals: Vec<Refusal>) -> Self {
        let mut refusals = refusals.into_iter().peekable();
        let mut entries = Vec::new();
        for event in events {
            while let Some(newer) = refusals.next_if(|it| it.last_ms > event.time_ms) {
                entries.push(Entry::Refusal(newer));
            }
            entries.push(Entry::Event(event));
        }
        entries.extend(refusals.map(Entry::Refusal));
        Self(entries)
    }

    /// The events that may explain a change in a chart.
    pub(super) fn marks(&self) -> Vec<Mark> {
        let is_notable =
            |it: &&Entry| matches!(it, Entry::Event(event) if event.severity > Severity::Info);
        let mark = |it: &Entry| Mark {
            time_ms: it.time_ms(),
            level: it.level().0,
            label: it.summary(),
        };
        self.0.iter().filter(is_notable).map(mark).collect()
    }

    pub(super) fn latest(&self, cx: &Context<'_>, limit: usize) -> Html {
        if self.0.is_empty() {
            return nothing("Nothing has happened since the nodes started.");
        }
        html! {
            ol.timeline {
                @for entry in self.0.iter().take(limit) {
                    @let (level, word) = entry.level();
                    li {
                        (state(level, html! { span.unseen { (word) } }))
                        @let summary = entry.summary();
                        p title=(text::escaped(&summary)) { (text::text(&summary)) }
                        (ago(cx, entry.time_ms()))
                    }
                }
            }
        }
    }
}

#[derive(Serialize)]
pub(crate) struct Events {
    events: Listing<Entry>,
}

impl View for Events {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let Timeline(mut entries) = Timeline::load(cx, LOADED_EVENTS, LOADED_EVENTS).await?;
        let (words, only_problems) = (Words::new(cx.params()), cx.params().flag("problems"));
        entries.retain(|it| {
            words.are_in(&[&it.summary()]) && (!only_problems || it.level().0 >= Level::Warning)
        });
        let events = Listing::new(cx.params(), entries)?;
        Ok(Self { events })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let columns = [
            Column::text("Time (UTC)"),
            Column::text("Level"),
            Column::text("Event"),
        ];
        let row = |entry: &Entry| {
            let (level, word) = entry.level();
            html! {
                tr {
                    td.muted {
                        time title=(format::age(entry.time_ms(), cx.now_ms)) {
                            (format::time(entry.time_ms(), format::DATE_AND_TIME))
                        }
                    }
                    td { (state(level, word)) }
                    td.wrap.wide { (text::text(&entry.summary())) (entry.examples()) }
                }
            }
        };
        let explanation = "Failovers, elections, reassignments and changes to topics appear here. \
                           Each node remembers them since its start.";
        let if_empty = empty(Icon::Overview, "No events", explanation, html! {});
        let body = html! {
            (replication::header(cx, html! {}))
            section.panel {
                (table::filter(cx, "Filter events", form::checkbox(cx, "problems", "Only problems")))
                (table::list(cx, "event", &self.events, &columns, row, if_empty))
            }
        };
        Page::live("Events", body)
    }
}
