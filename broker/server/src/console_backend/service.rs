//! Serves the consoles of other nodes. This node authorizes what they ask for. The work is done on the
//! console's thread.

use std::sync::{Arc, Weak};

use chronik_base::io::propagate_panic;
use chronik_console::facts::Query;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, Streaming};

use super::NodeBackend;
use super::proto::console_server::Console;
use super::proto::{
    Chunk, Question, Reply, SessionId, SessionOwner, decode_caller, read_chunks, write_chunks,
};

/// The queries that are answered at once. Further ones wait.
const MAX_QUERIES: usize = 32;

pub(crate) struct ConsoleService {
    /// The gRPC port stays open for longer than the console.
    backend: Weak<NodeBackend>,
    queries: Semaphore,
}

impl ConsoleService {
    pub(crate) fn new(backend: &Arc<NodeBackend>) -> Self {
        Self {
            backend: Arc::downgrade(backend),
            queries: Semaphore::new(MAX_QUERIES),
        }
    }

    /// The service of a node whose console has ended.
    #[cfg(test)]
    pub(crate) fn stopped() -> Self {
        Self {
            backend: Weak::new(),
            queries: Semaphore::new(MAX_QUERIES),
        }
    }

    fn backend(&self) -> Result<Arc<NodeBackend>, Status> {
        self.backend.upgrade().ok_or_else(stopping)
    }
}

fn stopping() -> Status {
    Status::unavailable("it is stopping")
}

impl Console for ConsoleService {
    type ServeKafkaStream = BoxStream<'static, Result<Chunk, Status>>;

    async fn serve_kafka(
        &self,
        request: Request<Streaming<Chunk>>,
    ) -> Result<Response<Self::ServeKafkaStream>, Status> {
        let mut chunks = request.into_inner();
        let caller = decode_caller(chunks.message().await?.and_then(|first| first.caller))?;
        let backend = self.backend()?;
        let stream = backend
            .connections
            .connect(caller.identity(), caller.address);
        let stream = stream.map_err(|why| Status::unavailable(why.to_string()))?;
        let (reader, writer) = tokio::io::split(stream);
        backend.runtime.spawn(write_chunks(chunks, writer));
        Ok(Response::new(read_chunks(reader).map(Ok).boxed()))
    }

    async fn ask(&self, request: Request<Question>) -> Result<Response<Reply>, Status> {
        let Question { caller, query } = request.into_inner();
        let caller = decode_caller(caller)?;
        let _turn = self.queries.acquire().await.map_err(|_| stopping())?;
        let backend = self.backend()?;
        let runtime = backend.runtime.clone();
        let answering = runtime.spawn(async move {
            let query: Query = serde_json::from_slice(&query).map_err(|why| {
                Status::invalid_argument(format!("it does not know the query: {why}"))
            })?;
            let answer = backend.answer(&caller, &query).await;
            let answer = answer.map_err(|why| Status::permission_denied(why.to_string()))?;
            serde_json::to_vec(&answer).map_err(|why| Status::internal(why.to_string()))
        });
        let answer =
            propagate_panic(AbortOnDropHandle::new(answering).await).ok_or_else(stopping)??;
        Ok(Response::new(Reply {
            answer: answer.into(),
        }))
    }

    async fn find_session(
        &self,
        request: Request<SessionId>,
    ) -> Result<Response<SessionOwner>, Status> {
        let state = self.backend()?.own_session(&request.get_ref().id).await;
        Ok(Response::new(state.into()))
    }

    async fn end_session(
        &self,
        request: Request<SessionId>,
    ) -> Result<Response<SessionOwner>, Status> {
        self.backend()?.sessions.lock().end(&request.get_ref().id);
        Ok(Response::new(SessionOwner::default()))
    }
}
