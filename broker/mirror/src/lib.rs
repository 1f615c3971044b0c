//! Mirrors another cluster, batch for batch and at the same offsets, and takes over from it.
//!
//! `docs/internals/mirroring.md` has the rules that comments cite by their number.

mod context;
pub mod fetcher;
pub mod forwarder;
pub mod groups;
pub mod source;

pub use context::MirrorContext;

/// The messages and services of `proto/mirror.proto` and `proto/mirror_peers.proto`.
#[allow(clippy::pedantic, unreachable_pub)]
pub mod proto {
    tonic::include_proto!("chronik.mirror.v1");
}
