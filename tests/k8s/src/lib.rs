//! The harness of the Kubernetes tests. They run against the cluster that `KUBECONFIG` names.
//!
//! A test installs the [`Operator`], creates a [`Cluster`], and changes it while a [`LoadPod`]
//! writes to it. [`PodWatch`] checks that only one node at a time is down, and [`OperatorKiller`]
//! kills the operator in the middle of an operation. `tests/e2e/load.rs` has short examples.

pub mod api_server;
pub mod broker_process;
pub mod client_pod;
pub mod cluster;
pub mod kube;
pub mod load;
pub mod load_pod;
pub mod machines;
pub mod operator;
pub mod operator_killer;
pub mod pod_watch;
pub mod port_probe;
pub mod store_pod;
pub mod tool;

pub use client_pod::ClientPod;
pub use cluster::Cluster;
pub use kube::{Namespace, wait_for, wait_until};
pub use load_pod::LoadPod;
pub use operator::Operator;
pub use operator_killer::OperatorKiller;
pub use pod_watch::PodWatch;
