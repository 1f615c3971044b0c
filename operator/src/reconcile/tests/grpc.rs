//! Serves single calls of the admin service, so that a fake needs only those that its tests use.

use std::future::{Ready, ready};

use axum::Router;
use axum::extract::Request;
use axum::routing::post;
use prost::Message;
use tonic::server::{Grpc, UnaryService};
use tonic::{Response, Status};
use tonic_prost::ProstCodec;

struct Method<F>(F);

impl<I, O, F: Fn(I) -> Result<O, Status>> UnaryService<I> for Method<F> {
    type Response = O;
    type Future = Ready<Result<Response<O>, Status>>;

    fn call(&mut self, request: tonic::Request<I>) -> Self::Future {
        ready(self.0(request.into_inner()).map(Response::new))
    }
}

pub(super) fn admin_route<I, O>(
    name: &str,
    handler: impl Fn(I) -> Result<O, Status> + Clone + Send + Sync + 'static,
) -> Router
where
    I: Message + Default + 'static,
    O: Message + 'static,
{
    service_route("chronik.admin.v1.Admin", name, handler)
}

pub(super) fn service_route<I, O>(
    service: &str,
    name: &str,
    handler: impl Fn(I) -> Result<O, Status> + Clone + Send + Sync + 'static,
) -> Router
where
    I: Message + Default + 'static,
    O: Message + 'static,
{
    let answer = move |request: Request| async move {
        let mut grpc = Grpc::new(ProstCodec::<O, I>::default());
        grpc.unary(Method(handler), request).await
    };
    Router::new().route(&format!("/{service}/{name}"), post(answer))
}
