//! Prepares the inputs of [`crate::lifecycle`], which decides what to do next, and of [`crate::build`],
//! which decides which objects should exist.
//!
//! Reading order:
//! - [`nodes`]: which pod and which volume claim belong to which node
//! - [`settings`]: the dynamic settings to change
//! - [`cluster_state`]: the input of the lifecycle
//! - [`zones`]: wrong racks, and partitions that share a zone
//! - [`missing_identity`]: the pods that a cloud's webhook has overlooked
//! - [`quota`]: whether a new pod fits into a quota once the old one is gone
//! - [`admission`]: whether Kubernetes would create the pods of a roll
//! - [`desired`]: the input of the builders
//! - [`cause`]: why the operation of a decision is needed

pub(super) mod admission;
pub(super) mod cause;
pub(super) mod cluster_state;
pub(super) mod desired;
pub(super) mod missing_identity;
mod nodes;
mod quota;
pub(super) mod settings;
pub(super) mod zones;
