//! Everything outside of the process, behind traits: disk, clock, network and random numbers. Tests
//! and the simulation replace them. Also helpers for blocking work, spawned tasks and text files.

pub mod backoff;
mod blocking;
pub mod clock;
pub mod disk;
mod exit;
pub mod grpc;
pub mod http;
pub mod keystore;
pub mod memory;
pub mod net;
pub mod path;
pub mod pem;
pub mod printable;
pub mod process;
pub mod properties;
pub mod rate_limited_log;
pub mod rng;
pub mod signals;
mod tasks;
pub mod text;

#[cfg(any(test, feature = "testing"))]
pub use blocking::simulated;
pub use blocking::{blocking, share_blocking_threads, threads};
pub use exit::set_exit_deadline;
pub use tasks::propagate_panic;
