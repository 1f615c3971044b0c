//! SaslAuthenticate (KIP-152, KIP-368): carries one message of a SASL exchange.
//!
//! `crate::authentication` answers the requests that belong to a login. This handler gets the
//! others.

use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::RequestContext;

pub async fn handle(_: &RequestContext, _: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    let message = "SaslAuthenticate request received after successful authentication";
    message!(SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some(message.into()),
    })
}
