//! The log of a test.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;
use tracing::Dispatch;
use tracing::dispatcher::{DefaultGuard, set_default};
use tracing::subscriber::NoSubscriber;

use super::{LineFormat, LogLevelHandle, subscriber};

/// Collects the lines that this thread logs, until it is dropped.
pub struct CapturedLog {
    pub level: LogLevelHandle,
    buffer: Buffer,
    _default: DefaultGuard,
    /// While there is only one subscriber, `tracing` lets the first thread that reaches a line decide
    /// for all threads whether it is logged.
    _second: Dispatch,
}

#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl io::Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl CapturedLog {
    pub fn json() -> Self {
        Self::start("info", LineFormat::Json)
    }

    pub(super) fn start(filter: &str, format: LineFormat) -> Self {
        let (buffer, second) = (Buffer::default(), Dispatch::new(NoSubscriber::new()));
        let out = buffer.clone();
        let (dispatch, level) =
            subscriber(filter, format, move || out.clone()).expect("the test's filter is valid");
        Self {
            level,
            buffer,
            _default: set_default(&dispatch),
            _second: second,
        }
    }

    pub fn text(&self) -> String {
        String::from_utf8(self.buffer.0.lock().clone()).expect("a log is text")
    }

    /// The message and the fields of each line of the audit log.
    pub fn audit_fields(&self) -> Vec<Value> {
        let fields = |line: &str| {
            let mut fields: serde_json::Map<_, _> = serde_json::from_str(line).expect("it is JSON");
            fields.retain(|name, _| name != "timestamp" && name != "level");
            (fields.remove("target")? == "audit").then_some(fields.into())
        };
        self.text().lines().filter_map(fields).collect()
    }
}
