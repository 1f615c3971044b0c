//! Requests and responses, without what concerns only an HTTP connection.

use std::net::IpAddr;

use bytes::Bytes;
use chronik_base::security::{Groups, Principal};
use serde_json::Value;

/// Room for the largest schema as a JSON string, and for its references.
pub const MAX_REQUEST_BYTES: usize = 3 << 20;
pub(crate) const MAX_RESPONSE_BYTES: usize = 32 << 20;

/// The client, as the authorizer sees it.
#[derive(Debug, Clone)]
pub struct Caller {
    pub principal: Principal,
    pub groups: Groups,
    pub address: IpAddr,
}

#[derive(Debug, Clone)]
pub struct Request {
    pub caller: Caller,
    pub method: String,
    /// The path and the query, percent-encoded.
    pub target: String,
    pub body: Bytes,
    /// Old Java clients fail on fields that they don't know, such as `guid`.
    pub accepts_new_fields: bool,
}

#[derive(Debug, Clone)]
pub struct Response {
    pub status: u16,
    pub body: Bytes,
    /// Set if the response may be cached. All clients that may describe this subject get the same one.
    pub(crate) cacheable_for: Option<String>,
}

impl Response {
    pub(crate) fn new(status: u16, body: String) -> Self {
        Self {
            status,
            body: body.into(),
            cacheable_for: None,
        }
    }
}

impl From<Value> for Response {
    fn from(body: Value) -> Self {
        Self::new(200, body.to_string())
    }
}
