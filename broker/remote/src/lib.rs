//! Object storage: uploads, reads of tiered topics, backups and restore.

pub mod store;
