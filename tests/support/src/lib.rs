//! What the tests of the broker, of the operator and with real processes share. It uses none of Chronik's crates.

pub mod seaweedfs;
mod skip;

pub use self::skip::skip;
