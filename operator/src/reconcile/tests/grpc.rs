//! Serves single calls of the brokers' services, so that a fake needs only those that its tests use. The
//! tests in `operator/tests` include this file too.

use std::future::{Ready, ready};
use std::net::SocketAddr;

use axum::Router;
use axum::extract::Request;
use axum::routing::{MethodRouter, post};
use prost::Message;
use tokio::task::JoinSet;
use tonic::server::{Grpc, UnaryService};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::{ServerTlsConfig, TcpIncoming};
use tonic::{Response, Status};
use tonic_prost::ProstCodec;

/// Returns the port, and the server's task, which ends when the set is dropped.
pub(super) fn serve(
    address: SocketAddr,
    tls: ServerTlsConfig,
    routes: Router,
) -> (u16, JoinSet<()>) {
    let incoming = TcpIncoming::bind(address).expect("a free port");
    let port = incoming.local_addr().expect("bound").port();
    let mut server = Server::builder().tls_config(tls).expect("a certificate");
    let serving = server
        .add_routes(Routes::from(routes))
        .serve_with_incoming(incoming.with_nodelay(Some(true)));
    let mut task = JoinSet::new();
    task.spawn(async move { serving.await.expect("the server runs") });
    (port, task)
}

pub(super) fn admin_route<I, O>(
    name: &str,
    handler: impl Fn(I) -> Result<O, Status> + Clone + Send + Sync + 'static,
) -> Router
where
    I: Message + Default + 'static,
    O: Message + 'static,
{
    Router::new().route(&format!("/chronik.admin.v1.Admin/{name}"), unary(handler))
}

/// A call with one request and one response. A request can be read as `()`, which ignores its fields, and
/// `()` is a response with default values.
pub(super) fn unary<I, O>(
    handler: impl Fn(I) -> Result<O, Status> + Clone + Send + Sync + 'static,
) -> MethodRouter
where
    I: Message + Default + 'static,
    O: Message + 'static,
{
    post(move |request: Request| async move {
        let mut grpc = Grpc::new(ProstCodec::<O, I>::default());
        grpc.unary(Method(handler), request).await
    })
}

struct Method<F>(F);

impl<I, O, F: Fn(I) -> Result<O, Status>> UnaryService<I> for Method<F> {
    type Response = O;
    type Future = Ready<Result<Response<O>, Status>>;

    fn call(&mut self, request: tonic::Request<I>) -> Self::Future {
        ready(self.0(request.into_inner()).map(Response::new))
    }
}
