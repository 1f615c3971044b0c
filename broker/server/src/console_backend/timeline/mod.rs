//! The last events. They are recorded where metadata commands are applied, so each node has all that
//! happened while it ran. `describe` puts a command into words.

mod describe;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_base::io::clock::Clock;
use chronik_console::facts::{Event, EventKind, Severity};
use chronik_core::metadata::Node;
use chronik_core::raft::{AppliedEntry, ApplyObserver};
use parking_lot::Mutex;

use self::describe::{MAX_EXAMPLES, describe, new_event, summary_of_series};

const MAX_EVENTS: usize = 10_000;
/// A series of commands that do the same to different partitions ends after a pause of this length.
const SERIES_PAUSE_MS: i64 = 10_000;
/// How many series may run at once. A node that returns begins one, for example.
const MAX_OPEN_SERIES: usize = 16;

pub(super) struct Timeline {
    clock: Arc<dyn Clock>,
    state: Mutex<TimelineState>,
}

struct TimelineState {
    /// The newest Raft term whose leader was reported, or was elected before the start.
    term: u64,
    /// Each event with the time of its last command, the oldest first.
    events: VecDeque<(Arc<Event>, i64)>,
}

impl Timeline {
    pub(super) fn new(clock: Arc<dyn Clock>, term: u64) -> Self {
        let events = VecDeque::new();
        let state = Mutex::new(TimelineState { term, events });
        Self { clock, state }
    }

    /// Records this node's own registration, which came before the timeline. Its epoch is the index of
    /// the command, so other nodes' reports of it are recognised as the same event.
    pub(super) fn record_start(&self, node: &Node) {
        let summary = format!("Node {} started", node.id);
        let event = new_event(
            EventKind::NodeStarted,
            Severity::Info,
            Some(node.id),
            summary,
        );
        let index = node.epoch.get() as u64;
        self.state.lock().push(event, index, self.clock.wall_ms());
    }

    /// The newest events, without the topics that the caller may not see.
    pub(super) fn newest(&self, limit: usize, sees_topic: impl Fn(&str) -> bool) -> Vec<Event> {
        // Raft's thread needs the lock, so the ACLs are checked without it.
        let all: Vec<Arc<Event>> = {
            let state = self.state.lock();
            state.events.iter().map(|it| Arc::clone(&it.0)).collect()
        };
        let events = all.iter().rev().map(|event| &**event);
        let visible = events.filter(|it| it.topic.as_deref().is_none_or(&sees_topic));
        let mut events: Vec<Event> = visible.take(limit).cloned().collect();
        for event in &mut events {
            event.examples.retain(|it| sees_topic(&it.topic));
        }
        events
    }
}

impl ApplyObserver for Timeline {
    fn applied(&self, entry: &AppliedEntry<'_>) {
        let (index, now_ms) = (entry.after.index(), self.clock.wall_ms());
        let event = describe(entry);
        let mut state = self.state.lock();
        if entry.term > state.term {
            state.term = entry.term;
            let summary = match entry.leader {
                Some(leader) => format!("Node {leader} became the controller"),
                None => "A new controller was elected".to_owned(),
            };
            // Without its node, because a node that was behind does not know which it was.
            let elected = new_event(EventKind::ControllerElected, Severity::Info, None, summary);
            state.push(elected, index, now_ms);
        }
        if let Some(event) = event {
            state.push(event, index, now_ms);
        }
    }
}

impl TimelineState {
    fn push(&mut self, mut event: Event, index: u64, now_ms: i64) {
        (event.index, event.last_index, event.time_ms) = (index, index, now_ms);
        if let Some((series, last_ms)) = self.open_series(&event) {
            let series = Arc::make_mut(series);
            (series.last_index, *last_ms) = (index, now_ms);
            series.partitions = series.partitions.saturating_add(event.partitions);
            series.severity = series.severity.max(event.severity);
            series.examples.extend(event.examples);
            series.examples.truncate(MAX_EXAMPLES);
            series.summary = summary_of_series(series).unwrap_or_default();
            return;
        }
        if self.events.len() == MAX_EVENTS {
            self.events.pop_front();
        }
        self.events.push_back((Arc::new(event), now_ms));
    }

    /// The event that this one continues. Otherwise a node that rejoins 10,000 ISRs would push the
    /// cause out of the timeline.
    fn open_series(&mut self, event: &Event) -> Option<&mut (Arc<Event>, i64)> {
        let last = self.events.iter_mut().rev().take(MAX_OPEN_SERIES);
        last.take_while(|(it, _)| summary_of_series(it).is_some())
            .find(|(it, _)| it.node == event.node && (it.node.is_some() || it.kind == event.kind))
            .filter(|(it, last_ms)| {
                it.kind == event.kind && event.time_ms - last_ms < SERIES_PAUSE_MS
            })
    }
}
