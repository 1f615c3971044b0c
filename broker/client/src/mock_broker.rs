//! A broker for the client's tests. It listens on 127.0.0.1 and does what a test wants.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use chronik_protocol::message;
use kafka_wire::api_versions_response::ApiVersion as ApiVersionRange;
use kafka_wire::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_wire::{
    ApiVersionsRequest, ApiVersionsResponse, DeleteTopicsRequest, DescribeConfigsRequest,
    FetchRequest, KafkaRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
    ProduceRequest, RequestResponsePair, SaslAuthenticateRequest, SaslHandshakeRequest,
    response_header_version_for,
};
use kafka_wire_core::{ApiKey, ApiVersion, DecodeLimits, KafkaDecode, KafkaEncode, StrBytes};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::frame::read_frame;

/// The node id of every mock broker.
pub(super) const NODE_ID: i32 = 1;

/// A request that a mock broker has received.
#[derive(Clone)]
pub(super) struct MockRequest {
    pub(super) api: ApiKey,
    pub(super) version: ApiVersion,
    correlation_id: i32,
    /// The rest of the frame.
    rest: Bytes,
    /// The broker's address.
    address: SocketAddr,
}

/// What a mock broker does after a request.
pub(super) enum Reaction {
    /// It sends this frame.
    Respond(Vec<u8>),
    /// It keeps the connection open, and neither reads nor writes any more.
    Hang,
    CloseConnection,
}

impl MockRequest {
    /// The SASL message of a SaslAuthenticate request.
    pub(super) fn auth_bytes(&self) -> Bytes {
        let mut rest = self.rest.clone();
        // The client id, and the number of tagged fields.
        let client_id = rest.get_u16();
        rest.advance(usize::from(client_id) + 1);
        let request =
            SaslAuthenticateRequest::decode_from_bytes(rest, self.version, DecodeLimits::default());
        request.expect("the request is valid").auth_bytes
    }

    pub(super) fn respond<R: RequestResponsePair>(&self, response: &R::Response) -> Reaction {
        let header_version = response_header_version_for::<R>(self.version);
        let body = response.encode_to_bytes(self.version);
        // The only field after the correlation id is the number of tagged fields.
        let tagged_fields: &[u8] = match header_version.expect("the version is supported") {
            0 => &[],
            _ => &[0],
        };
        let content = [
            &self.correlation_id.to_be_bytes()[..],
            tagged_fields,
            &body.expect("the response is valid"),
        ]
        .concat();
        let length = i32::try_from(content.len()).expect("the response is short");
        Reaction::Respond([&length.to_be_bytes()[..], &content].concat())
    }

    /// Responds to a Metadata request: the broker leads the only partition of topic `t`.
    pub(super) fn respond_with_metadata(&self) -> Reaction {
        self.respond::<MetadataRequest>(&self.metadata())
    }

    /// What `respond_with_metadata` responds.
    pub(super) fn metadata(&self) -> MetadataResponse {
        let broker = message!(MetadataResponseBroker {
            node_id: NODE_ID,
            host: StrBytes::from(self.address.ip().to_string()),
            port: i32::from(self.address.port()),
        });
        let partition = message!(MetadataResponsePartition { leader_id: NODE_ID });
        let topic = message!(MetadataResponseTopic {
            name: Some(StrBytes::from("t")),
            partitions: vec![partition],
        });
        message!(MetadataResponse {
            brokers: vec![broker],
            controller_id: NODE_ID,
            topics: vec![topic],
        })
    }

    fn respond_with_api_versions(&self, has_sasl: bool) -> Reaction {
        fn range<R: KafkaRequest>() -> ApiVersionRange {
            message!(ApiVersionRange {
                api_key: R::API_KEY.value(),
                min_version: R::SUPPORTED_VERSIONS.min().value(),
                max_version: R::SUPPORTED_VERSIONS.max().value(),
            })
        }
        let mut api_keys = vec![
            range::<MetadataRequest>(),
            range::<DescribeConfigsRequest>(),
            range::<ProduceRequest>(),
            range::<FetchRequest>(),
            range::<ListOffsetsRequest>(),
            range::<DeleteTopicsRequest>(),
        ];
        if has_sasl {
            api_keys.extend([
                range::<SaslHandshakeRequest>(),
                range::<SaslAuthenticateRequest>(),
            ]);
        }
        self.respond::<ApiVersionsRequest>(&message!(ApiVersionsResponse { api_keys }))
    }
}

/// Accepts connections until it is dropped.
pub(super) struct MockBroker {
    address: SocketAddr,
    _connections: JoinSet<()>,
}

impl MockBroker {
    /// Starts a broker. `react` decides about each request, except for ApiVersions, which is always
    /// answered.
    pub(super) async fn start(
        react: impl Fn(&MockRequest) -> Reaction + Send + Sync + 'static,
    ) -> Self {
        Self::start_with(None, false, react).await
    }

    /// Like `start`. With `has_sasl` the broker advertises the APIs of SASL.
    pub(super) async fn start_with(
        tls: Option<TlsAcceptor>,
        has_sasl: bool,
        react: impl Fn(&MockRequest) -> Reaction + Send + Sync + 'static,
    ) -> Self {
        let react = move |request: &MockRequest| {
            if request.api == ApiVersionsRequest::API_KEY {
                request.respond_with_api_versions(has_sasl)
            } else {
                react(request)
            }
        };
        Self::start_raw(tls, react).await
    }

    /// Starts a broker at which `react` also decides about ApiVersions.
    pub(super) async fn start_raw(
        tls: Option<TlsAcceptor>,
        react: impl Fn(&MockRequest) -> Reaction + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("there is a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let mut connections = JoinSet::new();
        connections.spawn(async move {
            let react = Arc::new(react);
            let mut accepted = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, react) = (tls.clone(), react.clone());
                accepted.spawn(async move {
                    let Some(tls) = tls else {
                        return serve(stream, address, react).await;
                    };
                    if let Ok(stream) = tls.accept(stream).await {
                        serve(stream, address, react).await;
                    }
                });
            }
        });
        Self {
            address,
            _connections: connections,
        }
    }

    pub(super) fn address(&self) -> String {
        self.address.to_string()
    }
}

/// Serves a connection until either side closes it.
async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    address: SocketAddr,
    react: Arc<impl Fn(&MockRequest) -> Reaction>,
) {
    while let Ok(mut frame) = read_frame(&mut stream).await {
        let request = MockRequest {
            api: ApiKey::new(frame.get_i16()),
            version: ApiVersion::new(frame.get_i16()),
            correlation_id: frame.get_i32(),
            rest: frame,
            address,
        };
        match react(&request) {
            Reaction::Respond(response) => {
                if stream.write_all(&response).await.is_err() {
                    return;
                }
            }
            Reaction::Hang => std::future::pending().await,
            Reaction::CloseConnection => return,
        }
    }
}
