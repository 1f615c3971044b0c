//! The Kubernetes operator for Chronik. It creates the cluster that a `ChronikCluster` resource
//! describes, and keeps the cluster in that state without losing data.
//!
//! Reading order:
//! - [`crd`]: the resources `ChronikCluster`, `ChronikUser`, `ChronikTopic`, `ChronikAccess` and `ChronikMirror`
//! - [`lifecycle`]: decides the next step, without I/O
//! - [`build`]: builds the Kubernetes objects of a cluster, without I/O
//! - [`certificates`]: issues the certificates of the nodes and of the operator, without I/O
//! - [`user`], [`topic`] and [`mirror`]: what each of these means for the brokers, without I/O
//! - [`admin`]: the client for the brokers' admin service
//! - [`reconcile`]: the controller, which puts the parts above together

pub mod admin;
pub mod build;
#[cfg(test)]
mod cases;
pub mod certificates;
pub mod crd;
mod decode;
pub mod definitions;
pub mod http;
pub mod leader;
pub mod lifecycle;
pub mod logging;
pub mod metrics;
pub mod mirror;
pub mod names;
pub mod quantity;
pub mod reconcile;
pub mod run;
pub mod text;
pub mod topic;
pub mod user;
mod versions;
