//! Ids for idempotent producers (KIP-98). They come from blocks that the metadata plane allocates
//! (KIP-730). An id is never used twice, because the rest of a block is dropped at a restart.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, ProducerId};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::propose::{CommandError, propose};
use chronik_core::metadata::{Command, MetadataPlane, Outcome, ProposeError};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

static ALLOCATION_FAILED: RateLimitedLog =
    RateLimitedLog::new("failed allocations of producer ids");

/// Maximum number of requests that wait for a block. Connections wait while there are more.
const MAX_QUEUED_REQUESTS: usize = 1024;
/// After this time without an answer a block is requested again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(2);
/// How often a block is requested at most. Each request may take a block of ids.
const MAX_REQUESTS: usize = 5;

/// The reason for which there is no id now. A client can try again.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProducerIdError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The node is not registered, or another process has registered with its id.
    #[error("the metadata plane gave no block of producer ids: {0}")]
    Refused(String),
    #[error("the node is stopping")]
    Stopping,
}

type Reply = oneshot::Sender<Result<ProducerId, ProducerIdError>>;

/// Allocates the producer ids of this node.
#[derive(Debug, Clone)]
pub struct ProducerIds {
    requests: mpsc::Sender<Reply>,
}

impl ProducerIds {
    /// Starts without a block. The first request allocates one. The task ends when the last handle
    /// is dropped.
    pub fn start(node: NodeId, metadata: Arc<dyn MetadataPlane>) -> Self {
        let (requests, queue) = mpsc::channel(MAX_QUEUED_REQUESTS);
        tokio::spawn(serve(node, metadata, queue));
        Self { requests }
    }

    /// An id that was never used before.
    pub async fn next(&self) -> Result<ProducerId, ProducerIdError> {
        let (reply, response) = oneshot::channel();
        self.requests
            .send(reply)
            .await
            .map_err(|_| ProducerIdError::Stopping)?;
        response.await.map_err(|_| ProducerIdError::Stopping)?
    }
}

async fn serve(node: NodeId, metadata: Arc<dyn MetadataPlane>, mut queue: mpsc::Receiver<Reply>) {
    let mut block: Range<i64> = 0..0;
    while let Some(reply) = queue.recv().await {
        if block.is_empty() {
            match allocate(node, &*metadata).await {
                Ok(new_block) => block = new_block,
                Err(error) => {
                    if let Some(line) = ALLOCATION_FAILED.line() {
                        tracing::warn!(%error, left_out = line.left_out(), "no producer id");
                    }
                    // Those that wait get the same answer. Otherwise each would wait for a timeout of
                    // its own. They may have stopped waiting.
                    while let Ok(waiting) = queue.try_recv() {
                        drop(waiting.send(Err(error.clone())));
                    }
                    drop(reply.send(Err(error)));
                    continue;
                }
            }
        }
        let id = block.next().expect("an empty block is replaced above");
        drop(reply.send(Ok(ProducerId::new(id))));
    }
}

async fn allocate(
    node: NodeId,
    metadata: &dyn MetadataPlane,
) -> Result<Range<i64>, ProducerIdError> {
    let epoch = metadata.image().node(node).map(|node| node.epoch);
    let epoch =
        epoch.ok_or_else(|| ProducerIdError::Refused("the node is not registered yet".into()))?;
    match first_outcome(metadata, &Command::AllocateProducerIds { node, epoch }).await {
        Ok(Outcome::ProducerIds { first, count }) if count > 0 => {
            Ok(first.get()..first.get() + i64::from(count))
        }
        Ok(outcome) => Err(ProducerIdError::Refused(format!("{outcome:?}"))),
        Err(CommandError::Refused(refused)) => Err(ProducerIdError::Refused(refused.to_string())),
        Err(CommandError::NotCommitted(error)) => Err(error.into()),
    }
}

/// Proposes the command, and proposes it again while there is no answer: the request to the metadata
/// leader may be lost. The earlier proposals are kept, because their answers may only be slow. So a
/// command may take effect several times.
async fn first_outcome(
    metadata: &dyn MetadataPlane,
    command: &Command,
) -> Result<Outcome, CommandError> {
    let mut proposals = FuturesUnordered::new();
    while proposals.len() < MAX_REQUESTS {
        proposals.push(propose(metadata, command.clone()));
        if let Ok(outcome) = timeout(REPEAT_INTERVAL, proposals.select_next_some()).await {
            return outcome;
        }
    }
    proposals.select_next_some().await
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use chronik_core::metadata::testing::InMemoryMetadata;
    use chronik_core::metadata::{Image, Proposal};
    use tokio::sync::watch;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// A metadata plane without a leader.
    struct Leaderless(Arc<InMemoryMetadata>);

    const TIMEOUT: Duration = Duration::from_secs(30);

    impl MetadataPlane for Leaderless {
        fn image(&self) -> Arc<Image> {
            self.0.image()
        }

        fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
            self.0.subscribe()
        }

        fn propose(&self, _: Command) -> Proposal<'_> {
            Box::pin(async {
                sleep(TIMEOUT).await;
                Err(ProposeError::TimedOut)
            })
        }

        fn propose_in(&self, _: u64, command: Command) -> Proposal<'_> {
            self.propose(command)
        }

        fn leader(&self) -> Option<NodeId> {
            None
        }
    }

    /// A metadata plane that loses the first proposal.
    struct LosesFirst {
        metadata: Arc<InMemoryMetadata>,
        has_lost: AtomicBool,
    }

    impl MetadataPlane for LosesFirst {
        fn image(&self) -> Arc<Image> {
            self.metadata.image()
        }

        fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
            self.metadata.subscribe()
        }

        fn propose(&self, command: Command) -> Proposal<'_> {
            if self.has_lost.swap(true, Ordering::Relaxed) {
                self.metadata.propose(command)
            } else {
                Box::pin(std::future::pending())
            }
        }

        fn propose_in(&self, _: u64, command: Command) -> Proposal<'_> {
            self.propose(command)
        }

        fn leader(&self) -> Option<NodeId> {
            self.metadata.leader()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_request_for_a_block_is_repeated_soon() {
        let metadata = Arc::new(LosesFirst {
            metadata: InMemoryMetadata::new(),
            has_lost: AtomicBool::new(false),
        });
        let ids = ProducerIds::start(NodeId::FIRST, metadata);
        let next = timeout(Duration::from_secs(5), ids.next()).await;
        next.expect("in time").expect("there is a leader");
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_leader_all_requests_fail_after_one_timeout() {
        let metadata = Arc::new(Leaderless(InMemoryMetadata::new()));
        let ids = ProducerIds::start(NodeId::FIRST, metadata);
        let start = Instant::now();
        let responses = futures::future::join_all((0..5).map(|_| ids.next())).await;
        assert!(responses.iter().all(Result::is_err));
        assert_eq!(start.elapsed().as_secs(), TIMEOUT.as_secs());
    }
}
