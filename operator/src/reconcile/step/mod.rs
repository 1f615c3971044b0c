//! Takes the one step that the lifecycle has decided.
//!
//! Reading order:
//! - [`execute`]: the requests of each step, to Kubernetes or to the brokers
//! - [`gate`]: whether a step may be taken, and what follows from a refusal

mod execute;
pub(super) mod gate;
