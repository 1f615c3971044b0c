//! Writes to Kubernetes what differs from the desired state.
//!
//! Reading order:
//! - [`compare`]: whether an object differs
//! - [`objects`]: applies the objects that the cluster owns
//! - [`orphans`]: deletes those that it no longer needs
//! - [`renewal`]: applies only renewed certificates
//! - [`claim_metadata`]: the labels, annotations and owners of volume claims
//! - [`reclaim_policy`]: which persistent volumes outlast their claims
//! - [`rack_annotations`]: the racks of pods
//! - [`rack_watch`]: the same, without waiting for a reconciliation
//! - [`advertised`]: the addresses that pods advertise
//! - [`in_sync`]: the label that the disruption budget selects
//! - [`restart`]: the restarts that a person asks for

pub(super) mod advertised;
pub(super) mod claim_metadata;
mod compare;
pub(super) mod in_sync;
pub(super) mod objects;
pub(super) mod orphans;
pub(super) mod rack_annotations;
pub(super) mod rack_watch;
pub(super) mod reclaim_policy;
pub(super) mod renewal;
pub(super) mod restart;
