//! Decides what the Secrets with certificates should contain. It writes none of them.
//!
//! Reading order:
//! - [`stored`]: the Secrets as they are
//! - [`ca`]: a CA and its rotation
//! - [`internal`]: the certificates of the nodes and of the operator
//! - [`trust`]: the CA that applications trust
//! - [`listeners`]: the certificates of listeners with TLS

mod ca;
pub(super) mod internal;
pub(super) mod listeners;
pub(super) mod stored;
mod trust;
