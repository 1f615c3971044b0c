//! Forwards requests to the leader over gRPC, and serves those of other nodes.

use std::io;
use std::sync::{Arc, Weak};

use chronik_base::ids::NodeId;
use chronik_base::io::propagate_panic;
use chronik_base::security::Groups;
use chronik_coordinator::peers::Peers;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, oneshot};
use tonic::{Code, Status};

use self::proto::registry_peers_client::RegistryPeersClient;
use self::proto::registry_peers_server::RegistryPeers;
use self::proto::{ForwardRequest, ForwardResponse};
use crate::Registry;
use crate::error::{ApiError, Result, Retry};
use crate::message::{Caller, MAX_RESPONSE_BYTES, Request, Response};

/// The messages and the service of `proto/registry.proto`.
#[allow(clippy::pedantic, unreachable_pub)]
pub(crate) mod proto {
    tonic::include_proto!("chronik.registry.v1");
}

pub(crate) async fn forward(peers: &Peers, leader: NodeId, request: &Request) -> Result<Response> {
    let message = ForwardRequest {
        principal: request.caller.principal.to_string(),
        groups: request.caller.groups.names(),
        address: request.caller.address.to_string(),
        method: request.method.clone(),
        target: request.target.clone(),
        body: request.body.clone(),
        accepts_new_fields: request.accepts_new_fields,
    };
    let called = peers.call(leader, |channel| async move {
        let client = RegistryPeersClient::new(channel);
        client
            .max_decoding_message_size(2 * MAX_RESPONSE_BYTES)
            .forward(message)
            .await
    });
    match called.await {
        Ok(response) => Ok(Response {
            status: response.status as u16,
            body: response.body,
            cacheable_for: response.cacheable_for,
        }),
        Err(status) if status.code() == Code::FailedPrecondition => {
            Err(ApiError::unavailable(Retry::Always, status.message()))
        }
        Err(status) => {
            let message = format!(
                "Node {leader} leads the registry, and failed: {}",
                status.message()
            );
            Err(ApiError::unavailable(Retry::IfIdempotent, message))
        }
    }
}

/// Serves the requests that other nodes forward. It has a thread of its own from the first one on, so that
/// they delay no message of Raft.
pub struct RegistryService {
    /// The gRPC port stays open for longer than the registry.
    registry: Weak<Registry>,
    /// The thread ends when the sender is dropped.
    thread: OnceCell<(Handle, oneshot::Sender<()>)>,
}

impl RegistryService {
    pub fn new(registry: &Arc<Registry>) -> Self {
        Self {
            registry: Arc::downgrade(registry),
            thread: OnceCell::new(),
        }
    }
}

fn start_thread() -> io::Result<(Handle, oneshot::Sender<()>)> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
    std::thread::Builder::new()
        .name("registry-peers".to_owned())
        .spawn(move || {
            // Nothing is ever sent.
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
    Ok((handle, stop))
}

impl RegistryPeers for RegistryService {
    async fn forward(
        &self,
        request: tonic::Request<ForwardRequest>,
    ) -> std::result::Result<tonic::Response<ForwardResponse>, Status> {
        let message = request.into_inner();
        let (Ok(principal), Ok(groups), Ok(address)) = (
            message.principal.parse(),
            Groups::new(&message.groups),
            message.address.parse(),
        ) else {
            return Err(Status::invalid_argument(
                "the principal, the groups or the address are invalid",
            ));
        };
        let request = Request {
            caller: Caller {
                principal,
                groups,
                address,
            },
            method: message.method,
            target: message.target,
            body: message.body,
            accepts_new_fields: message.accepts_new_fields,
        };
        let stopping = || Status::aborted("The leader is stopping.");
        let registry = self.registry.upgrade().ok_or_else(stopping)?;
        let (runtime, _) = self
            .thread
            .get_or_try_init(|| async { start_thread() })
            .await?;
        let answering = runtime.spawn(async move { registry.answer_as_leader(&request).await });
        let response = match propagate_panic(answering.await).ok_or_else(stopping)? {
            Ok(response) => response,
            Err(error) => match error.retry {
                Retry::Never => error.into(),
                Retry::Always | Retry::WithTopic => {
                    return Err(Status::failed_precondition(error.message));
                }
                Retry::IfIdempotent => return Err(Status::aborted(error.message)),
            },
        };
        Ok(tonic::Response::new(ForwardResponse {
            status: response.status.into(),
            body: response.body,
            cacheable_for: response.cacheable_for,
        }))
    }
}
