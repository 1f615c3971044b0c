//! Takes the one step that the lifecycle has decided.
//!
//! Reading order:
//! - [`execute`]: the requests of each step, to Kubernetes or to the brokers
//! - [`create_pod`]: the pods that the StatefulSet controller does not get to
//! - [`delete_claim`]: a claim that goes, and what becomes of its volume
//! - [`balance`]: the request that starts a rebalance
//! - [`gate`]: whether a step may be taken, and what follows from a refusal

mod balance;
mod create_pod;
mod delete_claim;
mod execute;
pub(super) mod gate;
