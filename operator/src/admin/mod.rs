//! The client of the brokers' admin service, which the broker's `admin.proto` defines, and of their
//! service for mirrors.
//!
//! Reading order: [`proto`] and [`mirror_proto`] (the messages), [`connections`] (one to each pod),
//! [`view`] (the responses in the terms of the lifecycle, pure), [`reason`] (the causes of errors, pure).

mod connections;
pub mod mirror_proto;
pub mod proto;
pub(crate) mod reason;
mod view;

pub use connections::{AdminResponses, BrokerConnections, Credentials, NodeAddress};
pub(crate) use connections::{MAX_RESPONSE_BYTES, root_cause, write};
pub use view::{broker_report, cluster_metadata, only_copies, stayed_active, stop_check};
