//! The events of a run, in order. They show whether a seed reproduces its run, and the last notes are
//! the report of a failed run.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    /// One side of a connection has received bytes, or the end of the stream.
    Received { connection: u64, side: usize },
    /// A line of the report.
    Note(String),
}

/// How often clients have done what. It shows that the runs have tested something.
#[derive(Debug, Clone, Default)]
pub(super) struct EventCounts(BTreeMap<&'static str, u64>);

impl EventCounts {
    pub(super) fn get(&self, event: &str) -> u64 {
        self.0.get(event).copied().unwrap_or(0)
    }
}

impl std::ops::AddAssign for EventCounts {
    fn add_assign(&mut self, other: Self) {
        for (event, count) in other.0 {
            *self.0.entry(event).or_default() += count;
        }
    }
}

impl fmt::Display for EventCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self
            .0
            .iter()
            .map(|(event, count)| format!("{count} {event}"));
        f.write_str(&counts.collect::<Vec<_>>().join(", "))
    }
}

struct TraceState {
    counts: EventCounts,
    start: Instant,
    events: Vec<(Duration, Event)>,
}

/// The events of one run. Clones share them.
#[derive(Clone)]
pub(super) struct Trace {
    state: Arc<Mutex<TraceState>>,
    /// What the notes of this clone begin with.
    label: &'static str,
}

impl Trace {
    pub(super) fn begin() -> Self {
        let state = TraceState {
            counts: EventCounts::default(),
            start: Instant::now(),
            events: Vec::new(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            label: "",
        }
    }

    /// The same trace, for one of several clusters.
    pub(super) fn labelled(&self, label: &'static str) -> Self {
        let state = self.state.clone();
        Self { state, label }
    }

    pub(super) fn add(&self, event: Event) {
        let mut state = self.state.lock();
        let time = state.start.elapsed();
        state.events.push((time, event));
    }

    /// Adds a note. Call it with [`note!`].
    pub(super) fn note(&self, text: fmt::Arguments<'_>) {
        let text = format!("{}{text}", self.label);
        tracing::debug!("{text}");
        self.add(Event::Note(text));
    }

    pub(super) fn count(&self, event: &'static str, times: u64) {
        *self.state.lock().counts.0.entry(event).or_default() += times;
    }

    pub(super) fn counts(&self) -> EventCounts {
        self.state.lock().counts.clone()
    }

    /// The simulated time since the start of the run.
    pub(super) fn elapsed(&self) -> Duration {
        self.state.lock().start.elapsed()
    }

    pub(super) fn events(&self) -> Vec<(Duration, Event)> {
        self.state.lock().events.clone()
    }

    /// The last notes, one in each line, with the simulated time in seconds.
    pub(super) fn last_notes(&self, count: usize) -> String {
        let state = self.state.lock();
        let notes = state.events.iter().filter_map(|(time, event)| match event {
            Event::Note(text) => Some((time, text)),
            Event::Received { .. } => None,
        });
        let mut lines: Vec<String> = notes
            .rev()
            .take(count)
            .map(|(time, text)| format!("{:>10.3} {text}\n", time.as_secs_f64()))
            .collect();
        lines.reverse();
        lines.concat()
    }
}

/// Adds a note to a trace. The arguments after the trace are those of `format!`.
macro_rules! note {
    ($trace:expr, $($text:tt)*) => { $trace.note(format_args!($($text)*)) };
}
pub(super) use note;
