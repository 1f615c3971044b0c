//! How commands find the admin service of a cluster, and connect to it.

mod connect;
mod discover;

pub(super) use connect::{
    AdminArgs, AdminConnection, ELECTION_POLL_INTERVAL, ELECTION_TIMEOUT, MirrorsServiceClient,
    RECONNECT_TIMEOUT, is_interrupted, send_command,
};
pub(super) use discover::{AdminSource, check_address};
