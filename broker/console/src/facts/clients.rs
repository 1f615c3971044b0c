//! Kafka clients, and what they were refused. Clients have chosen most of these texts.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

/// The connections to one node that have the same principal, address, client id and software. Those
/// that have written or read records still count for five minutes after their end.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Client {
    pub node: i32,
    pub principal: String,
    /// The IP address.
    pub address: String,
    pub listener: String,
    pub client_id: String,
    /// The name and version of its library, if it has told them.
    pub software: Option<String>,
    /// The open connections.
    pub connections: u32,
    /// When the oldest connection was opened.
    pub connected_at_ms: i64,
    pub request_rate: f64,
    /// The rates of the records that it writes and reads.
    pub bytes_in: f64,
    pub bytes_out: f64,
    /// The share of the time in which a quota has kept a connection waiting, from 0 to 1.
    pub throttled: f64,
    /// By name. Of each connection only the first 64 count.
    pub topics: Vec<ClientTopic>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClientTopic {
    pub topic: String,
    pub bytes_in: f64,
    pub bytes_out: f64,
    /// Since its connections were opened.
    pub total_bytes_in: u64,
    pub total_bytes_out: u64,
}

/// Something that a client was refused, once or repeatedly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    pub node: i32,
    pub kind: RefusalKind,
    /// For a login, who the client claimed to be. `None` if it did not get that far.
    pub principal: Option<String>,
    /// The IP address.
    pub address: String,
    pub listener: String,
    /// Known only for operations.
    pub client_id: Option<String>,
    /// Such as "WRITE on TOPIC orders (Produce)", "login with SCRAM-SHA-512", or "connection".
    pub attempt: String,
    /// Such as "wrong password", "no ACL allows it", or the ACL that denies it.
    pub cause: String,
    pub count: u64,
    pub first_ms: i64,
    pub last_ms: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalKind {
    /// A failed TLS handshake, a wrong protocol, or a limit.
    Connection,
    Login,
    Operation,
}

/// Orders the refusals of all nodes, the latest first.
pub(crate) fn merge_refusals(mut refusals: Vec<Refusal>) -> Vec<Refusal> {
    refusals.sort_by_key(|refusal| Reverse(refusal.last_ms));
    refusals
}
