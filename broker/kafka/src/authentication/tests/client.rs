//! A client that sends single requests.

use bytes::Bytes;
use chronik_base::security::sasl::testing::scram_final;
use chronik_base::security::scram::ScramMechanism;
use chronik_protocol::message;
use kafka_wire::{
    KafkaRequest, KafkaResponse, MetadataRequest, MetadataResponse, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_wire_core::{ApiVersion, DecodeLimits, KafkaEncode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::task::JoinHandle;

use crate::api_spec;
use crate::testing::encoded;

/// Every wait ends, because the broker closes idle connections.
pub(super) struct TestClient {
    pub(super) stream: DuplexStream,
    connection: JoinHandle<String>,
}

impl TestClient {
    pub(super) fn new(stream: DuplexStream, connection: JoinHandle<String>) -> Self {
        Self { stream, connection }
    }

    pub(super) async fn write_frame(&mut self, content: &[u8]) {
        let frame = [&(content.len() as i32).to_be_bytes()[..], content].concat();
        self.stream.write_all(&frame).await.unwrap();
    }

    pub(super) async fn read_frame(&mut self) -> Bytes {
        let mut frame = vec![0; self.stream.read_i32().await.unwrap() as usize];
        self.stream.read_exact(&mut frame).await.unwrap();
        frame.into()
    }

    pub(super) async fn send<Q: KafkaRequest + KafkaEncode>(&mut self, request: &Q, version: i16) {
        let api = api_spec::find(Q::API_KEY.value()).unwrap();
        let mut frame = [api.key.to_be_bytes(), version.to_be_bytes()].concat();
        // The correlation id 7, and no client id.
        frame.extend([0, 0, 0, 7, 0xff, 0xff]);
        frame.extend(api.is_flexible(version).then_some(0));
        frame.extend(encoded(request, version));
        self.write_frame(&frame).await;
    }

    /// Reads the response to a request of type `Q`.
    pub(super) async fn receive<Q: KafkaRequest, R: KafkaResponse>(&mut self, version: i16) -> R {
        let api = api_spec::find(Q::API_KEY.value()).unwrap();
        let frame = self.read_frame().await;
        assert_eq!(frame[..4], [0, 0, 0, 7]);
        let body = frame.slice(4 + api.response_header_version(version) as usize..);
        R::decode_from_bytes(body, ApiVersion::new(version), DecodeLimits::default()).unwrap()
    }

    pub(super) async fn call<Q: KafkaRequest + KafkaEncode, R: KafkaResponse>(
        &mut self,
        request: &Q,
        version: i16,
    ) -> R {
        self.send(request, version).await;
        self.receive::<Q, R>(version).await
    }

    pub(super) async fn handshake(&mut self, mechanism: &str) -> SaslHandshakeResponse {
        self.call(&handshake_request(mechanism), 1).await
    }

    pub(super) async fn token(&mut self, token: &str) -> SaslAuthenticateResponse {
        self.call(&token_request(token), 2).await
    }

    /// Logs in with PLAIN or SCRAM. Returns the last response.
    pub(super) async fn login(
        &mut self,
        mechanism: &str,
        user: &str,
        password: &str,
    ) -> SaslAuthenticateResponse {
        assert_eq!(self.handshake(mechanism).await.error_code, 0);
        let Some(scram) = ScramMechanism::from_name(mechanism) else {
            return self.token(&format!("\0{user}\0{password}")).await;
        };
        let bare = format!("n={user},r=abc");
        let challenge = self.token(&format!("n,,{bare}")).await;
        assert_eq!(challenge.error_code, 0);
        let challenge = std::str::from_utf8(&challenge.auth_bytes).unwrap();
        self.token(&scram_final(scram, password, &bare, challenge, ""))
            .await
    }

    pub(super) async fn assert_served(&mut self) {
        let response: MetadataResponse = self.call(&MetadataRequest::default(), 4).await;
        assert!(response.cluster_id.is_some());
    }

    /// Waits until the broker closes the connection, without sending anything more. Returns the
    /// principal, if there is one, and the reason.
    pub(super) async fn closed(mut self) -> String {
        let mut rest = Vec::new();
        self.stream.read_to_end(&mut rest).await.unwrap();
        assert_eq!(rest, b"");
        self.connection.await.unwrap()
    }

    /// Sends a Metadata request, which must close the connection. Returns the same as `closed`.
    pub(super) async fn closed_by_request(mut self) -> String {
        self.send(&MetadataRequest::default(), 4).await;
        self.closed().await
    }
}

pub(super) fn handshake_request(mechanism: &str) -> SaslHandshakeRequest {
    message!(SaslHandshakeRequest {
        mechanism: mechanism.into()
    })
}

pub(super) fn token_request(token: &str) -> SaslAuthenticateRequest {
    message!(SaslAuthenticateRequest {
        auth_bytes: Bytes::copy_from_slice(token.as_bytes())
    })
}

/// The error code and the message of a response.
pub(super) fn error(response: &SaslAuthenticateResponse) -> (i16, &str) {
    (
        response.error_code,
        response.error_message.as_deref().unwrap_or_default(),
    )
}
