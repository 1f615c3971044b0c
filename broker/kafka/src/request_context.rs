//! The context in which a handler runs.

use std::sync::Arc;

use chronik_base::limit::Client;
use chronik_protocol::StrBytes;

use crate::Broker;
use crate::api_spec::ApiSpec;
use crate::session::Session;
use crate::throttling::RequestThrottle;

/// What a handler needs to know beside the body of the request.
#[derive(Clone)]
pub struct RequestContext {
    /// This node.
    pub broker: Arc<Broker>,
    /// The requested API.
    pub api: &'static ApiSpec,
    /// The API version of the request.
    pub version: i16,
    /// `client.id`, or empty. Unlike the strings in the request, it can be stored without keeping
    /// the connection's receive buffer in memory.
    pub client_id: StrBytes,
    /// The client.
    pub session: Arc<Session>,
    /// The quotas of the client.
    pub throttle: RequestThrottle,
}

impl RequestContext {
    /// The sender of the request, as limits know it.
    pub(crate) fn client(&self) -> Client {
        Client {
            principal: self.session.principal.clone(),
            address: self.session.peer.ip().to_canonical(),
            id: self.client_id.as_str().into(),
        }
    }
}
