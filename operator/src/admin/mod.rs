//! The client of the brokers' admin service, which the broker's `admin.proto` defines.
//!
//! Reading order: [`proto`] (the messages), [`connections`] (one to each pod), [`view`] (the
//! responses in the terms of the lifecycle, pure).

mod connections;
pub mod proto;
mod view;

pub use connections::{AdminResponses, BrokerConnections, Credentials, NodeAddress};
pub(crate) use connections::{root_cause, write};
pub use view::{broker_report, cluster_metadata, only_copies, stayed_active};
