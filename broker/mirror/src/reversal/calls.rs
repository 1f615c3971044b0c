//! Calls of a cluster's `Mirrors` service, repeated while the cluster is not available.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codegen::StdError;
use tonic::{Code, Response, Status};

use crate::proto::mirrors_client::MirrorsClient;
use crate::proto::{DescribeMirrorsRequest, Mirror};

/// A gRPC channel, with or without interceptors.
pub trait Transport:
    GrpcService<
        Body,
        Error: Into<StdError>,
        Future: Send,
        ResponseBody: tonic::codegen::Body<Data = Bytes, Error: Into<StdError> + Send>
                          + Send
                          + 'static,
    > + Clone
    + Send
    + Sync
    + 'static
{
}

impl<T> Transport for T where
    T: GrpcService<
            Body,
            Error: Into<StdError>,
            Future: Send,
            ResponseBody: tonic::codegen::Body<Data = Bytes, Error: Into<StdError> + Send>
                              + Send
                              + 'static,
        > + Clone
        + Send
        + Sync
        + 'static
{
}

#[derive(Debug, Clone, Copy)]
pub struct PollOptions {
    /// Between two calls that wait for something.
    pub interval: Duration,
    /// For how long a call is repeated while its cluster is not available.
    pub retry_timeout: Duration,
}

impl Default for PollOptions {
    fn default() -> Self {
        Self {
            interval: Duration::from_millis(200),
            retry_timeout: Duration::from_secs(30),
        }
    }
}

pub(super) type Method<T, Q, A> =
    fn(MirrorsClient<T>, Q) -> BoxFuture<'static, Result<Response<A>, Status>>;

macro_rules! method {
    ($name:ident) => {
        |mut client, request| Box::pin(async move { client.$name(request).await })
    };
}
pub(super) use method;

/// Whether a call may succeed if it is repeated. It may also have had its effect.
pub(super) fn is_transient(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Unknown
            | Code::Internal
    )
}

pub(super) struct Cluster<T> {
    pub(super) client: MirrorsClient<T>,
    pub(super) polling: PollOptions,
}

impl<T: Transport> Cluster<T> {
    pub(super) async fn call<Q: Clone, A>(
        &self,
        method: Method<T, Q, A>,
        request: Q,
    ) -> Result<A, Status> {
        self.call_while(is_transient, method, request).await
    }

    pub(super) async fn call_while<Q: Clone, A>(
        &self,
        should_repeat: fn(&Status) -> bool,
        method: Method<T, Q, A>,
        request: Q,
    ) -> Result<A, Status> {
        let deadline = Instant::now() + self.polling.retry_timeout;
        loop {
            match method(self.client.clone(), request.clone()).await {
                Err(why) if should_repeat(&why) && Instant::now() < deadline => {}
                result => return result.map(Response::into_inner),
            }
            sleep(self.polling.interval).await;
        }
    }

    /// The cluster's id, and its mirror of this name.
    pub(super) async fn describe(&self, name: &str) -> Result<(String, Option<Mirror>), Status> {
        let request = |name: &str| DescribeMirrorsRequest {
            name: name.to_owned(),
            ..Default::default()
        };
        let described = match self.call(method!(describe_mirrors), request(name)).await {
            Err(why) if why.code() == Code::NotFound => {
                self.call(method!(describe_mirrors), request("")).await?
            }
            result => result?,
        };
        let mirror = described.mirrors.into_iter().find(|it| it.name == name);
        Ok((described.cluster_id, mirror))
    }
}
