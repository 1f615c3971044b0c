//! SaslAuthenticate (KIP-152, KIP-368): carries one message of a SASL exchange.
//!
//! `kafka::authentication` answers the requests that belong to a login. This handler gets the
//! others.

use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{KafkaRequest, SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::RequestContext;

/// The API key of SaslAuthenticate.
pub const KEY: i16 = <SaslAuthenticateRequest as KafkaRequest>::API_KEY.value();

pub async fn handle(_: &RequestContext, _: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    let message = "SaslAuthenticate request received after successful authentication";
    message!(SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some(message.into()),
    })
}

/// Removes the session's lifetime from a response of version 0. The session still expires.
pub(crate) fn for_version(
    mut response: SaslAuthenticateResponse,
    version: i16,
) -> SaslAuthenticateResponse {
    if version == 0 {
        response.session_lifetime_ms = 0;
    }
    response
}
