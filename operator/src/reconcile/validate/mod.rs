//! Checks that a cluster can be created or changed.
//!
//! Reading order:
//! - [`identity`]: its id, its image and its first voters
//! - [`checks`]: what the resource's schema can't check
//! - [`object_storage`]: the same for the object store
//! - [`resources`]: the same for the compute resources of containers
//! - [`config`]: whether the brokers accept its settings

pub(super) mod checks;
pub(super) mod config;
pub(super) mod identity;
pub(super) mod object_storage;
mod resources;
