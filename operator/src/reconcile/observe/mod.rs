//! Reads the state of a cluster from Kubernetes and from the brokers. It changes nothing.
//!
//! Reading order:
//! - [`dereference`]: the objects of the cluster, read once from the caches
//! - [`routes`]: its routes, which are in no cache
//! - [`claims`]: what volume claims say
//! - [`volumes`]: which volumes the nodes of a pool have, and should have
//! - [`racks`]: the zones of Kubernetes nodes
//! - [`addresses`]: the addresses of external listeners
//! - [`pods`]: pods and volume claims in the terms of the lifecycle
//! - [`machines`]: the machines of pods that don't serve, and of their local volumes
//! - [`brokers`]: the answers of the brokers

pub(super) mod addresses;
pub(super) mod brokers;
pub(super) mod claims;
pub(super) mod dereference;
pub(super) mod machines;
pub(super) mod pods;
pub(super) mod racks;
pub(super) mod routes;
pub(super) mod volumes;
