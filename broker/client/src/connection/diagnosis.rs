//! Finds out why a broker has closed a new connection.
//!
//! A listener closes the connection without a word if the client speaks another security protocol.
//! A broker that stops does the same, and that is worth a retry. So the client opens one more
//! connection and tries the other protocol. It sends no credentials on it.

use std::sync::Arc;

use chronik_protocol::ErrorCode;
use kafka_wire::SaslHandshakeRequest;

use super::authentication::{handshake, mechanisms};
use super::pipeline::RequestPipeline;
use super::request::{CLIENT_ID, RequestType};
use crate::security::protocol_name;
use crate::security::tls::TlsConfig;
use crate::{ClientError, ClientSecurity};

/// Replaces the error if the listener differs from the client in the use of TLS.
pub(super) async fn explain_failed_open(
    address: &str,
    security: &ClientSecurity,
    error: ClientError,
) -> ClientError {
    if !matches!(error, ClientError::Connection { .. }) {
        return error;
    }
    let other = security.tls.is_none().then(TlsConfig::without_trust);
    let has_sasl = security.sasl.is_some();
    let why = match (probe(address, other.as_ref()).await, other) {
        (Ok(_), None) => format!(
            "has no TLS; set security.protocol={} in --command-config, or use another port",
            protocol_name(false, has_sasl)
        ),
        (Err(ClientError::Tls { .. }), Some(_)) => format!(
            "requires TLS; use --command-config FILE with security.protocol={}",
            if has_sasl {
                "SASL_SSL"
            } else {
                "SSL or SASL_SSL"
            }
        ),
        _ => return error,
    };
    wrong_protocol(address, why)
}

/// Replaces the error of a client that has not logged in, if the listener requires that.
pub(super) async fn explain_first_request(
    failed: &RequestPipeline,
    security: &ClientSecurity,
    error: ClientError,
) -> ClientError {
    let handshake_type = RequestType::of::<SaslHandshakeRequest>();
    let knows_sasl = failed.version_for(handshake_type, i16::MAX).is_ok();
    if !matches!(error, ClientError::Connection { .. }) || !knows_sasl {
        return error;
    }
    let Ok(pipeline) = probe(failed.address(), security.tls.as_ref()).await else {
        return error;
    };
    // A listener with SASL answers an unknown mechanism with those that it has.
    match handshake(&pipeline, "NONE").await {
        Ok(response) if response.error_code == ErrorCode::UnsupportedSaslMechanism.code() => {
            let why = format!(
                "requires a login; use --command-config FILE with security.protocol={}, sasl.mechanism={}, and credentials",
                protocol_name(security.tls.is_some(), true),
                mechanisms(&response)
            );
            wrong_protocol(failed.address(), why)
        }
        _ => error,
    }
}

async fn probe(address: &str, tls: Option<&TlsConfig>) -> Result<RequestPipeline, ClientError> {
    RequestPipeline::open(address, tls, CLIENT_ID, Arc::new(|_| ())).await
}

fn wrong_protocol(address: &str, why: String) -> ClientError {
    ClientError::WrongProtocol {
        address: address.to_owned(),
        why,
    }
}
