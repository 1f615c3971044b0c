//! Object storage: uploads, reads of tiered topics, backups and restore.
//!
//! `docs/internals/object-storage.md` has the rules that comments cite by their number, and the order
//! of the modules. A node starts [`Remote`].

pub mod backup;
pub mod check;
mod commit;
mod context;
pub mod deletion;
pub mod format;
pub mod keys;
pub mod manifest;
mod memory;
pub mod ownership;
mod proof;
pub mod read;
pub mod recovery;
pub mod restore;
mod retention;
mod service;
pub mod store;
#[cfg(test)]
mod test_cluster;
#[cfg(test)]
mod test_leader;
#[cfg(test)]
mod testing;
pub mod upload;

pub use context::RemoteContext;
pub use proof::DELETION_REASONS;
pub use service::{Remote, RemoteOptions, RemoteParts};
