//! SaslHandshake (KIP-43): chooses the mechanism of a login.
//!
//! `kafka::authentication` answers the requests that belong to a login. This handler gets the
//! others: those on a listener without SASL, and those after a login that cannot be renewed now.

use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{KafkaRequest, SaslHandshakeRequest, SaslHandshakeResponse};

use crate::RequestContext;

/// The API key of SaslHandshake.
pub const KEY: i16 = <SaslHandshakeRequest as KafkaRequest>::API_KEY.value();

pub async fn handle(_: &RequestContext, _: SaslHandshakeRequest) -> SaslHandshakeResponse {
    message!(SaslHandshakeResponse {
        error_code: ErrorCode::IllegalSaslState.code()
    })
}
