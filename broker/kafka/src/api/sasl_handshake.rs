//! SaslHandshake (KIP-43): chooses the mechanism of a login.
//!
//! `crate::authentication` answers the requests that belong to a login. This handler gets the
//! others: those on a listener without SASL, and those after a login that cannot be renewed now.

use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::RequestContext;

pub async fn handle(_: &RequestContext, _: SaslHandshakeRequest) -> SaslHandshakeResponse {
    message!(SaslHandshakeResponse {
        error_code: ErrorCode::IllegalSaslState.code()
    })
}
