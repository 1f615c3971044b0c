//! Prepares the inputs of [`crate::lifecycle`], which decides what to do next, and of [`crate::build`],
//! which decides which objects should exist.
//!
//! Reading order:
//! - [`nodes`]: which pod and which volume claim belong to which node
//! - [`settings`]: the dynamic settings to change
//! - [`cluster_state`]: the input of the lifecycle
//! - [`desired`]: the input of the builders
//! - [`cause`]: why the operation of a decision is needed

pub(super) mod cause;
pub(super) mod cluster_state;
pub(super) mod desired;
mod nodes;
pub(super) mod settings;
