//! Logging to standard error: text on a terminal, JSON otherwise. The log level can change while
//! the node runs.
//!
//! Messages and fields have text from clients. Both formats escape it, so it can neither begin a
//! line nor control a terminal.

mod aliases;
mod filter;
mod queue;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::fmt;
use std::io::{self, IsTerminal, stderr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tracing::Dispatch;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, reload};

pub use self::filter::InvalidLogFilter;
use self::filter::{LogFilter, is_empty, parse_filter};
use self::queue::LineQueue;
use crate::io::printable::{EscapingWriter, escape, escape_json};

const DEFAULT_FILTER: &str = "info";
/// How long a thread waits for its line to be written. Less than it takes to elect another Raft leader.
const MAX_LINE_WAIT: Duration = Duration::from_millis(250);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static LINES: LazyLock<Arc<LineQueue>> = LazyLock::new(|| {
    LineQueue::start(stderr(), MAX_LINE_WAIT, |dropped| {
        tracing::warn!(
            dropped,
            "log lines were dropped, because standard error was blocked"
        );
    })
});

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    Auto,
    /// Text for people.
    Text,
    /// One JSON object per line.
    Json,
}

/// A [`LogFormat`] for a known output.
#[derive(Clone, Copy)]
enum LineFormat {
    Text { has_colors: bool },
    Json,
}

/// Reads and changes the log level of the running process.
#[derive(Debug, Clone)]
pub struct LogLevelHandle(reload::Handle<LogFilter, Registry>);

impl LogLevelHandle {
    /// Returns the current filter.
    pub fn filter(&self) -> String {
        let filter = self.0.with_current(|it| it.directives.text.clone());
        filter.unwrap_or_default()
    }

    /// Replaces the filter. That can't turn the audit log off.
    pub fn set(&self, filter: &str) -> Result<(), InvalidLogFilter> {
        let directives = parse_filter(filter)?;
        self.0
            .modify(|it| it.directives = directives)
            .map_err(|error| InvalidLogFilter::new(filter, &error))
    }
}

/// Starts logging. The filter has the syntax of `RUST_LOG`; an empty one counts as absent. Panics if
/// logging was started before.
pub fn start(filter: Option<&str>, format: LogFormat) -> Result<LogLevelHandle, InvalidLogFilter> {
    let filter = filter.filter(|it| !is_empty(it)).unwrap_or(DEFAULT_FILTER);
    let format = match (format, stderr().is_terminal()) {
        (LogFormat::Json, _) | (LogFormat::Auto, false) => LineFormat::Json,
        (LogFormat::Text | LogFormat::Auto, has_colors) => LineFormat::Text { has_colors },
    };
    let (dispatch, level) = subscriber(filter, format, || LINES.line())?;
    dispatch.init();
    Ok(level)
}

/// Waits briefly for lines that are not written yet. To be called before the process ends.
pub fn flush() {
    LINES.drain(FLUSH_TIMEOUT);
}

fn subscriber<W: io::Write + 'static>(
    filter: &str,
    format: LineFormat,
    out: impl Fn() -> W + Send + Sync + 'static,
) -> Result<(Dispatch, LogLevelHandle), InvalidLogFilter> {
    let (filter, handle) = reload::Layer::new(LogFilter::at_start(filter)?);
    let lines = match format {
        LineFormat::Text { has_colors } => tracing_subscriber::fmt::layer()
            .with_writer(out)
            .with_target(false)
            .with_ansi(has_colors)
            .fmt_fields(EscapedFields)
            .boxed(),
        LineFormat::Json => tracing_subscriber::fmt::layer()
            .with_writer(move || EscapingWriter::new(out(), escape_json))
            .json()
            .flatten_event(true)
            .boxed(),
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(lines);
    Ok((Dispatch::new(subscriber), LogLevelHandle(handle)))
}

/// Writes the message and the fields of an event or a span as text.
struct EscapedFields;

impl<'a> FormatFields<'a> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'a>, fields: R) -> fmt::Result {
        let mut escaping = EscapingWriter::new(writer, escape);
        DefaultFields::new().format_fields(Writer::new(&mut escaping), fields)
    }
}

#[cfg(test)]
mod tests {
    use super::testing::CapturedLog;
    use super::*;

    #[test]
    fn the_error_for_an_invalid_filter_contains_the_filter() {
        let error = parse_filter("chronik_broker=loud").unwrap_err().to_string();
        assert!(error.contains("chronik_broker=loud"), "{error}");
        assert!(parse_filter("warn,chronik_broker::wal=trace").is_ok());
        let error = parse_filter("info,warning").unwrap_err().to_string();
        assert!(
            error.contains("\"warning\" is not one of the levels"),
            "{error}"
        );
        assert!(parse_filter("").is_err(), "it would hide warnings");
        assert!(parse_filter("info,").is_ok());
    }

    #[test]
    fn the_level_can_change_while_the_process_runs() {
        let log = CapturedLog::json();
        let level = &log.level;
        level.set("debug").unwrap();
        assert_eq!(level.filter(), "debug");
        assert!(level.set("=,=").is_err());
        assert_eq!(level.filter(), "debug");
    }

    #[test]
    fn only_the_filter_at_the_start_can_turn_the_audit_log_off() {
        let logged = |log: &CapturedLog| {
            let before = log.text().lines().count();
            tracing::info!(target: "audit", user = "a", "kept");
            tracing::debug!(target: "audit", "filtered");
            tracing::info!("filtered");
            log.text().lines().count() - before
        };
        let log = CapturedLog::start("warn", LineFormat::Json);
        assert_eq!(logged(&log), 1);
        for filter in ["off", "error", "audit=off", "audit[{user}]=off"] {
            log.level.set(filter).unwrap();
            assert_eq!(logged(&log), 1, "{filter}");
        }
        log.level.set("error,audit=debug").unwrap();
        assert_eq!(logged(&log), 2);
        assert_eq!(
            logged(&CapturedLog::start("warn,audit=off", LineFormat::Json)),
            0
        );
    }

    #[test]
    fn no_message_field_or_span_can_begin_a_line_or_control_a_terminal() {
        let text = "a\nINFO forged\r\u{1b}[2J\u{9b}\u{202e}";
        for format in [LineFormat::Text { has_colors: false }, LineFormat::Json] {
            let log = CapturedLog::start("info", format);
            let error = io::Error::other(text);
            tracing::info_span!("span", group = %text).in_scope(|| {
                let error: &(dyn std::error::Error + 'static) = &error;
                tracing::info!(shown = %text, text, error, "about {text}");
            });
            let logged = log.text();
            let line = logged.strip_suffix('\n').unwrap();
            assert!(
                line.chars().all(|it| it == ' ' || it.is_ascii_graphic()),
                "{line:?}"
            );
            assert!(line.matches(r"a\nINFO forged\r").count() >= 5, "{line}");
        }
    }
}
