//! The web console in real processes, through HTTP. `tests/console` has the tests with a browser.

mod access;
mod actions;
mod diagnostics;
mod kafka_port;
mod limits;
mod rights;
