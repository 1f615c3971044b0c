//! Proxies between the operator and the API server, and between the operator and the brokers. They
//! pass each write to the [`WriteInterceptor`].

use std::net::{IpAddr, SocketAddr};

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header, request::Parts};
use axum::response::{IntoResponse, Response};
use chronik_operator::admin::proto::SetConfigsRequest;
use kube::Client;
use prost::Message;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::client::GrpcService;
use tonic::service::Routes;
use tonic::transport::{
    Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig,
};

use super::kill_plan::Write;
use super::operator::WriteInterceptor;
use crate::fixture::brokers::TlsIdentity;

const MAX_REQUEST_BYTES: usize = 16 << 20;

/// Serves the API of the API server on a loopback address, without authentication, until the test
/// ends.
pub(super) async fn serve_api(client: Client, interceptor: WriteInterceptor) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("an address");
    let router = Router::new()
        .fallback(forward_to_api_server)
        .with_state((client, interceptor));
    tokio::spawn(async move {
        axum::serve(listener, router)
            .await
            .expect("the proxy serves");
    });
    address
}

async fn forward_to_api_server(
    State((client, interceptor)): State<(Client, WriteInterceptor)>,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    // An incomplete request comes from an operator that was killed.
    let Ok(body) = to_bytes(body, MAX_REQUEST_BYTES).await else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    match api_write(&parts) {
        Some(write) => {
            interceptor
                .intercept(write, ask_api_server(&client, parts, body))
                .await
        }
        None => ask_api_server(&client, parts, body).await,
    }
}

/// A write to the API server, such as `PATCH statefulsets/events-main`. `None` for a read or a dry run.
fn api_write(parts: &Parts) -> Option<Write> {
    let is_dry_run = parts.uri.query().is_some_and(|it| it.contains("dryRun="));
    if parts.method == Method::GET || is_dry_run {
        return None;
    }
    let path = parts.uri.path();
    let object = path
        .split_once("/namespaces/")
        .and_then(|(_, rest)| rest.split_once('/'))
        .map_or(path, |it| it.1);
    // Each event has a unique name, which would make every write of an event a new one.
    let object = if object.starts_with("events") {
        "events"
    } else {
        object
    };
    Some(Write {
        name: format!("{} {object}", parts.method),
        is_lease: object.starts_with("leases"),
    })
}

async fn ask_api_server(client: &Client, mut parts: Parts, body: Bytes) -> Response {
    for name in [header::HOST, header::CONTENT_LENGTH, header::CONNECTION] {
        parts.headers.remove(name);
    }
    match client
        .send(Request::from_parts(parts, kube::client::Body::from(body)))
        .await
    {
        Ok(answer) => {
            let (mut parts, body) = answer.into_parts();
            parts.headers.remove(header::TRANSFER_ENCODING);
            Response::from_parts(parts, Body::new(body))
        }
        Err(why) => (StatusCode::BAD_GATEWAY, why.to_string()).into_response(),
    }
}

/// The admin service of a broker.
pub(super) struct AdminEndpoint {
    pub(super) node: i32,
    pub(super) ip: IpAddr,
    pub(super) port: u16,
    /// The host name in the broker's certificate.
    pub(super) host_name: String,
    /// The broker's certificate.
    pub(super) identity: TlsIdentity,
    /// The operator's certificate.
    pub(super) operator: TlsIdentity,
}

/// Serves a broker's admin service at another port of the broker's address.
pub(super) fn serve_admin(
    broker: &AdminEndpoint,
    port: u16,
    interceptor: WriteInterceptor,
) -> JoinHandle<()> {
    let (identity, operator) = (&broker.identity, &broker.operator);
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(&identity.certificate, &identity.key))
        .client_ca_root(Certificate::from_pem(&identity.authorities));
    let upstream = ClientTlsConfig::new()
        .domain_name(&broker.host_name)
        .ca_certificate(Certificate::from_pem(&operator.authorities))
        .identity(Identity::from_pem(&operator.certificate, &operator.key));
    let upstream_address = SocketAddr::new(broker.ip, broker.port);
    let endpoint = Endpoint::from_shared(format!("https://{upstream_address}"))
        .expect("an address")
        .tls_config(upstream);
    let channel = endpoint
        .expect("the operator's certificates are valid")
        .connect_lazy();
    let routes = Routes::from(
        Router::new()
            .fallback(forward_to_broker)
            .with_state((channel, interceptor)),
    );
    let serving = Server::builder()
        .tls_config(tls)
        .expect("the node's certificates are valid")
        .add_routes(routes);
    let (node, address) = (broker.node, SocketAddr::new(broker.ip, port));
    tokio::spawn(async move {
        if let Err(why) = serving.serve(address).await {
            panic!("serve the proxy of node {node} at {address}: {why:?}");
        }
    })
}

async fn forward_to_broker(
    State((channel, interceptor)): State<(Channel, WriteInterceptor)>,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let Ok(body) = to_bytes(body, MAX_REQUEST_BYTES).await else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    match admin_write(&parts, &body) {
        Some(write) => {
            interceptor
                .intercept(write, ask_broker(channel, parts, body))
                .await
        }
        None => ask_broker(channel, parts, body).await,
    }
}

/// The field that all write requests about one node have in common.
#[derive(Message)]
struct NodeRequest {
    #[prost(int32, optional, tag = "2")]
    node: Option<i32>,
}

/// The bytes before a gRPC message: the compression flag and the length.
const GRPC_PREFIX_LEN: usize = 5;

/// A write to a broker, such as `PrepareStop 2`. `None` for a read.
fn admin_write(parts: &Parts, body: &Bytes) -> Option<Write> {
    let call = parts.uri.path().rsplit('/').next().unwrap_or_default();
    if ["Describe", "List", "Watch", "IsSafe", "Check"]
        .iter()
        .any(|prefix| call.starts_with(prefix))
    {
        return None;
    }
    let message = body.get(GRPC_PREFIX_LEN..).unwrap_or_default();
    if call == "SetConfigs" && SetConfigsRequest::decode(message).is_ok_and(|it| it.validate_only) {
        return None;
    }
    let node = NodeRequest::decode(message).ok().and_then(|it| it.node);
    let name = match call {
        // Protobuf omits the node id 0.
        "PrepareStop" | "CancelStop" | "DrainNode" | "CancelDrain" | "RemoveNode"
        | "PromoteVoter" | "DemoteVoter" | "SetMaintenance" => {
            format!("{call} {}", node.unwrap_or(0))
        }
        _ => call.to_owned(),
    };
    Some(Write {
        name,
        is_lease: call == "AcquireOperatorLease",
    })
}

async fn ask_broker(mut channel: Channel, parts: Parts, body: Bytes) -> Response {
    let request = Request::from_parts(parts, tonic::body::Body::new(Body::from(body)));
    let ready =
        std::future::poll_fn(|context| GrpcService::poll_ready(&mut channel, context)).await;
    let answered = match ready {
        Ok(()) => GrpcService::call(&mut channel, request).await,
        Err(why) => Err(why),
    };
    match answered {
        Ok(answer) => answer.map(Body::new),
        Err(why) => {
            tonic::Status::unavailable(format!("connect to the broker: {why:?}")).into_http()
        }
    }
}
