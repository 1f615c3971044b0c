//! Shows how far a mirror is: as bars on a terminal, otherwise as a line now and then.

use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use chronik_base::io::printable::escape;
use chronik_mirror::proto::{Mirror, MirrorTopic, TopicState};
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use parking_lot::Mutex;

use super::rows::{Lag, TopicRow, lag_time};
use crate::exit;

/// The interval between two lines if standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// Only the topics with the most lag get a bar, so that all bars fit on the screen.
const MAX_BARS: usize = 15;

/// One line that says what a command waits for.
pub(super) struct StatusLine {
    bar: ProgressBar,
    /// When the next line is due. `None` on a terminal.
    next_line: Option<Mutex<Instant>>,
}

impl StatusLine {
    /// Without a terminal, the first line is printed after `delay`.
    pub(super) fn new(delay: Duration) -> Self {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        Self {
            bar: bar.with_style(style("{spinner} {elapsed} {wide_msg}")),
            next_line: (!std::io::stderr().is_terminal())
                .then(|| Mutex::new(Instant::now() + delay)),
        }
    }

    pub(super) fn show(&self, text: &str) {
        let Some(next_line) = &self.next_line else {
            self.bar.set_message(escape(text).into_owned());
            return self.bar.tick();
        };
        let mut next_line = next_line.lock();
        if Instant::now() >= *next_line {
            exit::note(text);
            *next_line = Instant::now() + LINE_INTERVAL;
        }
    }

    /// Prints a line that stays.
    pub(super) fn note(&self, text: &str) {
        self.bar.suspend(|| exit::note(text));
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

/// A status line with the mirror's lag, and on a terminal a bar for each topic.
pub(super) struct CopyProgress {
    all: MultiProgress,
    line: StatusLine,
    bars: Vec<ProgressBar>,
}

impl CopyProgress {
    /// Without a terminal, the first line is printed after `delay`.
    pub(super) fn new(delay: Duration) -> Self {
        let all = MultiProgress::with_draw_target(ProgressDrawTarget::stderr());
        let line = StatusLine::new(delay);
        all.add(line.bar.clone());
        Self {
            all,
            line,
            bars: Vec::new(),
        }
    }

    pub(super) fn show(&mut self, mirror: &Mirror) {
        self.line.show(&summary(mirror));
        let mut topics: Vec<&MirrorTopic> = mirror.topics.iter().collect();
        topics.retain(|it| it.state() != TopicState::Stopped);
        topics.sort_by_key(|it| std::cmp::Reverse(it.lag_records.unwrap_or(u64::MAX)));
        topics.truncate(MAX_BARS);
        topics.sort_by_key(|it| &it.name);
        for bar in self.bars.drain(topics.len().min(self.bars.len())..) {
            bar.finish_and_clear();
            self.all.remove(&bar);
        }
        self.bars.resize_with(topics.len(), || {
            let template = "{prefix:30!} {bar:20} {percent:>3}% {wide_msg}";
            let bar = self.all.add(ProgressBar::hidden());
            bar.with_style(style(template))
        });
        for (bar, topic) in self.bars.iter().zip(topics) {
            let (copied, lag) = topic.lag_records.map_or((0, 1), |lag| (topic.records, lag));
            bar.set_prefix(escape(&topic.name).into_owned());
            bar.set_length(copied.saturating_add(lag));
            bar.set_position(copied);
            bar.set_message(topic_detail(topic));
        }
    }
}

impl Drop for CopyProgress {
    fn drop(&mut self) {
        self.bars.iter().for_each(ProgressBar::finish_and_clear);
    }
}

fn summary(mirror: &Mirror) -> String {
    let Some(lag) = Lag::of_mirror(mirror) else {
        return format!("mirror {} has ended", mirror.name);
    };
    let mut text = format!("mirror {}: lag {lag}", mirror.name);
    if !mirror.source_error.is_empty() {
        text.extend(["; can't read the source: ", &mirror.source_error]);
    }
    text
}

fn topic_detail(topic: &MirrorTopic) -> String {
    let state = TopicRow::state_of(topic);
    match topic.lag_records.zip(topic.lag_ms) {
        Some((records, ms)) => format!("{state}, lag {records}, {}", lag_time(ms)),
        None => format!("{state}, lag unknown"),
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the template is valid, because it is a constant")
}
