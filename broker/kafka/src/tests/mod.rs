//! Tests of connections, with a request handler that the test controls; of dynamic settings; and of
//! the APIs for committed offsets.

mod authorization;
mod bad_input;
mod bounds;
mod committed_offsets;
mod dynamic_settings;
mod manual_handler;
mod mirroring;
mod ordering;
mod quotas;
mod share_groups;
mod slow_clients;
mod tiered;
mod tls;
mod transactions;
mod withdrawal;
