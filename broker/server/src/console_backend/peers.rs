//! Calls the consoles of other nodes. The errors are for people, and speak of that node as "it".

use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::grpc;
use chronik_base::io::net::Network;
use chronik_console::NODE_TIMEOUT;
use chronik_console::backend::Caller;
use chronik_console::facts::{Answer, Query};
use chronik_coordinator::peers::Peers;
use chronik_core::metadata::MetadataPlane;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use tokio::io::DuplexStream;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::proto::console_client::ConsoleClient;
use super::proto::{CHUNK_BYTES, Chunk, Question, SessionId, read_chunks, write_chunks};
use super::refresh::SessionState;

const MAX_ANSWER_BYTES: usize = 64 << 20;

/// The connections are not those of the coordinators, so that a download can't delay a transaction.
pub(super) struct ConsolePeers(Arc<Peers>);

impl ConsolePeers {
    pub(super) fn new(network: Arc<dyn Network>, metadata: Arc<dyn MetadataPlane>) -> Self {
        Self(Peers::new(network, metadata))
    }

    /// Opens a connection of the Kafka protocol, which ends when the stream is dropped.
    pub(super) async fn connect(
        &self,
        node: NodeId,
        caller: &Caller,
    ) -> Result<DuplexStream, String> {
        let (stream, far_end) = tokio::io::duplex(CHUNK_BYTES);
        let (reader, writer) = tokio::io::split(far_end);
        let first = Chunk {
            caller: Some(caller.into()),
            ..Chunk::default()
        };
        let requests = futures::stream::iter([first]).chain(read_chunks(reader));
        let call = self.call(node, |mut client| {
            Box::pin(async move { client.serve_kafka(requests).await })
        });
        tokio::spawn(write_chunks(call.await?, writer));
        Ok(stream)
    }

    pub(super) async fn ask(
        &self,
        node: NodeId,
        caller: &Caller,
        query: &Query,
    ) -> Result<Answer, String> {
        let question = Question {
            caller: Some(caller.into()),
            query: serde_json::to_vec(query)
                .map_err(|why| why.to_string())?
                .into(),
        };
        let call = self.call(node, |mut client| {
            Box::pin(async move { client.ask(question).await })
        });
        serde_json::from_slice(&call.await?.answer)
            .map_err(|why| format!("its answer is invalid: {why}"))
    }

    pub(super) async fn find_session(
        &self,
        node: NodeId,
        id: &str,
    ) -> Result<SessionState, String> {
        let id = SessionId { id: id.to_owned() };
        let call = self.call(node, |mut client| {
            Box::pin(async move { client.find_session(id).await })
        });
        Ok(call.await?.into())
    }

    pub(super) async fn end_session(&self, node: NodeId, id: &str) -> Result<(), String> {
        let id = SessionId { id: id.to_owned() };
        let call = self.call(node, |mut client| {
            Box::pin(async move { client.end_session(id).await })
        });
        call.await.map(drop)
    }

    async fn call<T>(
        &self,
        node: NodeId,
        call: impl FnOnce(ConsoleClient<Channel>) -> BoxFuture<'static, Result<Response<T>, Status>>,
    ) -> Result<T, String> {
        let client =
            |channel| ConsoleClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        let called = self.0.call(node, |channel| call(client(channel)));
        match tokio::time::timeout(NODE_TIMEOUT, called).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                Err("its console is off, or it runs an earlier release".to_owned())
            }
            Ok(Err(status)) => {
                Err(grpc::innermost(&status).unwrap_or_else(|| status.message().to_owned()))
            }
            Err(_elapsed) => Err(format!(
                "it did not answer within {} s",
                NODE_TIMEOUT.as_secs()
            )),
        }
    }
}
