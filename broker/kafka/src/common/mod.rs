//! What the handlers of several APIs share.

pub(crate) mod acls;
pub(crate) mod configs;
pub(crate) mod controller_client;
pub(crate) mod errors;
pub(crate) mod features;
pub mod fenced_brokers;
pub mod fetch_session;
pub(crate) mod group_requests;
pub(crate) mod listener_view;
pub(crate) mod listing;
pub mod long_response;
pub(crate) mod mirrors;
pub mod missed_records;
pub mod offload;
pub(crate) mod partition_reads;
pub(crate) mod replica_lookup;
pub(crate) mod share_requests;
pub(crate) mod time_search;
pub mod topics;
pub(crate) mod transaction_requests;
pub(crate) mod version_negotiation;
