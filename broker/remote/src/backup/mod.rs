//! Backups (rule 18 in `docs/internals/object-storage.md`). A backup is one object: a snapshot of the
//! metadata, whose remote logs name the objects with the records.
//!
//! In reading order:
//! - `format`: the object's bytes
//! - `expiry`: which earlier backups a new one keeps
//! - `shortening`: which deletions of records pin the backup before them
//! - `catalog`: finds and reads backups, with nothing but the store
//! - `verification`: checks all objects that a backup needs
//! - `step`: has the leaders upload a set of partitions
//! - `attempt`: takes one backup
//! - `schedule`: takes them each interval and on request, while this node is the controller

mod attempt;
mod catalog;
mod expiry;
mod format;
mod schedule;
mod shortening;
#[cfg(test)]
mod shortening_tests;
mod step;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod verification;

pub use attempt::{BackupContext, BackupFailure, BackupOptions, NewBackup};
pub(crate) use catalog::expected;
pub use catalog::{kept, read, read_header};
pub use format::{Backup, BackupError, BackupHeader, KeptBackup, PartitionBehind, is_backup};
pub use schedule::Backups;
pub(crate) use schedule::while_controller;
pub use shortening::{MAX_PINS_OF_TOPIC, Shortening};
pub use step::{Leaders, MAX_UPLOAD_REQUESTS, UploadAnswer, UploadRequest, UploadState};
pub(crate) use verification::read_object;
pub use verification::{Problem, Verification, VerifyDepth, verify};
