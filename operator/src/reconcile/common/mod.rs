//! What all phases use.
//!
//! Reading order:
//! - [`error`]: the errors that end a reconciliation early
//! - [`reasons`]: the reasons of problems that several phases know
//! - [`memory`]: what lasts from one reconciliation of a cluster to the next
//! - [`stores`]: the watches and their caches
//! - [`context`]: the client, the caches, the settings, and the memory of each cluster
//! - [`patch`]: changes single fields of an object
//! - [`events`]: publishes events

pub(super) mod context;
pub(super) mod error;
pub(super) mod events;
pub(super) mod memory;
pub(super) mod patch;
pub(super) mod reasons;
pub(super) mod stores;
