//! Logs in with SASL (KIP-43, KIP-152).

use std::time::Duration;

use bytes::Bytes;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{SaslAuthenticateRequest, SaslHandshakeRequest, SaslHandshakeResponse};
use kafka_wire_core::StrBytes;
use tokio::time::Instant;

use super::pipeline::RequestPipeline;
use crate::security::protocol_name;
use crate::security::sasl::TokenError;
use crate::{ClientError, ClientSecurity};

/// The part of a session's lifetime after which it is renewed.
const RENEW_AFTER: f64 = 0.8;
/// Brokers refuse to renew a session more often.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Logs in, if the client has credentials. Returns when to log in again, if the session ends.
pub(super) async fn authenticate(
    pipeline: &RequestPipeline,
    security: &ClientSecurity,
) -> Result<Option<Instant>, ClientError> {
    let Some(sasl) = &security.sasl else {
        return Ok(None);
    };
    let failed = |why: String| ClientError::Authentication {
        address: pipeline.address().to_owned(),
        mechanism: sasl.mechanism(),
        why,
    };
    let (mut exchange, mut message) = sasl.begin().await.map_err(|error| match error {
        TokenError::Unavailable(why) => pipeline.connection_error(&why),
        TokenError::Refused(why) => failed(why),
    })?;
    let response = match handshake(pipeline, sasl.mechanism()).await {
        Err(ClientError::Unsupported { .. }) => None,
        other => Some(other?).filter(|it| it.error_code != ErrorCode::IllegalSaslState.code()),
    };
    let Some(response) = response else {
        let protocol = protocol_name(security.tls.is_some(), false);
        return Err(failed(format!(
            "this listener has no SASL; set security.protocol={protocol}, or use another port"
        )));
    };
    if response.error_code != 0 {
        return Err(failed(format!(
            "the listener does not offer it; set sasl.mechanism to {}",
            mechanisms(&response)
        )));
    }
    loop {
        let request = message!(SaslAuthenticateRequest {
            auth_bytes: Bytes::from(message)
        });
        let response = pipeline.send(&request).await?;
        if response.error_code != 0 {
            let why = response
                .error_message
                .as_deref()
                .unwrap_or("refused")
                .trim_end_matches('.');
            return Err(failed(format!("{why}; {}", sasl.advice())));
        }
        match exchange.answer(&response.auth_bytes).map_err(failed)? {
            Some(next) => message = next,
            None => {
                return Ok(renewal_delay(response.session_lifetime_ms)
                    .and_then(|it| Instant::now().checked_add(it)));
            }
        }
    }
}

pub(super) async fn handshake(
    pipeline: &RequestPipeline,
    mechanism: &str,
) -> Result<SaslHandshakeResponse, ClientError> {
    pipeline
        .send(&message!(SaslHandshakeRequest {
            mechanism: StrBytes::from(mechanism)
        }))
        .await
}

/// The mechanisms that a listener offers, for a message.
pub(super) fn mechanisms(response: &SaslHandshakeResponse) -> String {
    let names: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
    names.join(" or ")
}

/// `None` for the lifetime 0, which means that the session does not end.
fn renewal_delay(lifetime_ms: i64) -> Option<Duration> {
    let lifetime = Duration::from_millis(u64::try_from(lifetime_ms).ok().filter(|it| *it > 0)?);
    Some(lifetime.mul_f64(RENEW_AFTER).max(MIN_RENEWAL_INTERVAL))
}
