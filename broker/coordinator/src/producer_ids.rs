//! Ids for idempotent producers (KIP-98). They come from blocks that the metadata plane allocates
//! (KIP-730). An id is never used twice, because the rest of a block is dropped at a restart.
//!
//! The ids of a cluster begin at a random point, so they differ from those of a cluster that it
//! mirrors (mirroring rule 19). There is also a random gap before each block, so metadata that comes
//! back from an old copy does not repeat the blocks that it has forgotten. A partition would take the
//! first batches of such a producer for retries, and acknowledge them without storing them.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, ProducerId};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::io::rng::Rng;
use chronik_core::metadata::mirror::{MirrorCommand, random_first_producer_id};
use chronik_core::metadata::propose::{CommandError, propose};
use chronik_core::metadata::{Capability, Command, MetadataPlane, Outcome, ProposeError};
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
/// The largest gap before a block. One of 4,000 blocks then overlaps a forgotten one, and 2⁴⁰ ids are
/// enough for 130 million producers.
const MAX_SKIPPED_IDS: u64 = 1 << 24;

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

impl From<CommandError> for ProducerIdError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Refused(refused) => Self::Refused(refused.to_string()),
            CommandError::NotCommitted(error) => error.into(),
        }
    }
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
    pub fn start(node: NodeId, metadata: Arc<dyn MetadataPlane>, rng: Rng) -> Self {
        let (requests, queue) = mpsc::channel(MAX_QUEUED_REQUESTS);
        tokio::spawn(serve(node, metadata, rng, queue));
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

async fn serve(
    node: NodeId,
    metadata: Arc<dyn MetadataPlane>,
    rng: Rng,
    mut queue: mpsc::Receiver<Reply>,
) {
    let mut block: Range<i64> = 0..0;
    while let Some(reply) = queue.recv().await {
        if block.is_empty() || is_from_before_move(&block, &*metadata) {
            match allocate(node, &*metadata, &rng).await {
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

fn is_from_before_move(block: &Range<i64>, metadata: &dyn MetadataPlane) -> bool {
    let end = metadata.image().ambiguous_producer_ids();
    end.is_some_and(|end| block.start < end.get())
}

async fn allocate(
    node: NodeId,
    metadata: &dyn MetadataPlane,
    rng: &Rng,
) -> Result<Range<i64>, ProducerIdError> {
    let image = metadata.image();
    let move_ids = |first| Command::Mirror(MirrorCommand::MoveProducerIds(first));
    if !image.has_moved_producer_ids()
        && !image.has_given_producer_ids()
        && image.allows(&move_ids(random_first_producer_id(0)))
    {
        let first = random_first_producer_id(rng.u64());
        first_outcome(metadata, &move_ids(first)).await?;
    }
    let skipped = if image.supports(Capability::RandomProducerIds) {
        rng.below(MAX_SKIPPED_IDS) as u32
    } else {
        0
    };
    let block = allocate_block(node, metadata, skipped).await?;
    if is_from_before_move(&block, metadata) {
        // The ids have moved while the answer was on its way. They move only once.
        return allocate_block(node, metadata, skipped).await;
    }
    Ok(block)
}

async fn allocate_block(
    node: NodeId,
    metadata: &dyn MetadataPlane,
    skipped: u32,
) -> Result<Range<i64>, ProducerIdError> {
    let epoch = metadata.image().node(node).map(|node| node.epoch);
    let epoch =
        epoch.ok_or_else(|| ProducerIdError::Refused("the node is not registered yet".into()))?;
    let command = Command::AllocateProducerIds {
        node,
        epoch,
        skipped,
    };
    match first_outcome(metadata, &command).await? {
        Outcome::ProducerIds { first, count } if count > 0 => {
            Ok(first.get()..first.get() + i64::from(count))
        }
        outcome => Err(ProducerIdError::Refused(format!("{outcome:?}"))),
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
    use chronik_core::metadata::ClusterVersion;
    use std::sync::atomic::{AtomicBool, Ordering};

    use chronik_core::metadata::testing::{InMemoryMetadata, LeaderlessMetadata};
    use chronik_core::metadata::{Image, Proposal};
    use tokio::sync::watch;
    use tokio::time::Instant;

    use super::*;

    /// How long a proposal to [`LeaderlessMetadata`] takes to fail.
    const TIMEOUT: Duration = Duration::from_secs(30);

    /// A metadata plane that loses the first proposal.
    struct LossyMetadata {
        metadata: Arc<InMemoryMetadata>,
        has_lost: AtomicBool,
    }

    impl MetadataPlane for LossyMetadata {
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
        let metadata = Arc::new(LossyMetadata {
            metadata: InMemoryMetadata::new(),
            has_lost: AtomicBool::new(false),
        });
        let ids = ProducerIds::start(NodeId::FIRST, metadata, Rng::seeded(0));
        let next = timeout(Duration::from_secs(5), ids.next()).await;
        next.expect("in time").expect("there is a leader");
    }

    async fn next_of(ids: &ProducerIds) -> i64 {
        ids.next().await.expect("there is a leader").get()
    }

    #[tokio::test]
    async fn mirror_rule_19_only_a_new_cluster_of_the_newest_version_begins_at_a_random_id() {
        let start = |version, seed| {
            ProducerIds::start(
                NodeId::FIRST,
                InMemoryMetadata::at(version),
                Rng::seeded(seed),
            )
        };
        let one = next_of(&start(ClusterVersion::NEWEST, 1)).await;
        let other = next_of(&start(ClusterVersion::NEWEST, 2)).await;
        assert!(one >= 1 << 40 && other >= 1 << 40 && one != other);
        assert_eq!(next_of(&start(ClusterVersion::COORDINATORS, 1)).await, 0);
    }

    #[tokio::test]
    async fn mirror_rule_19_a_node_drops_its_block_when_the_ids_move() {
        let metadata = InMemoryMetadata::at(ClusterVersion::OPERATIONS);
        let used = allocate_block(NodeId::FIRST, &*metadata, 0).await;
        let ids = ProducerIds::start(NodeId::FIRST, metadata.clone(), Rng::seeded(0));
        assert_eq!(next_of(&ids).await, used.expect("allocated").end);
        let first = random_first_producer_id(5);
        let command = Command::Mirror(MirrorCommand::MoveProducerIds(first));
        propose(&*metadata, command).await.expect("moved");
        assert_eq!(next_of(&ids).await, first.get());
        assert_eq!(next_of(&ids).await, first.get() + 1);
    }

    #[tokio::test]
    async fn an_old_copy_of_the_metadata_gives_out_other_ids() {
        let mut firsts = Vec::new();
        for seed in [1, 2] {
            let copy = InMemoryMetadata::new();
            let command =
                Command::Mirror(MirrorCommand::MoveProducerIds(random_first_producer_id(5)));
            propose(&*copy, command).await.expect("moved");
            let ids = ProducerIds::start(NodeId::FIRST, copy, Rng::seeded(seed));
            firsts.push(next_of(&ids).await);
        }
        assert!(firsts[0].abs_diff(firsts[1]) >= 1000, "{firsts:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_leader_all_requests_fail_after_one_timeout() {
        let metadata = Arc::new(LeaderlessMetadata(InMemoryMetadata::new()));
        let ids = ProducerIds::start(NodeId::FIRST, metadata, Rng::seeded(0));
        let start = Instant::now();
        let responses = futures::future::join_all((0..5).map(|_| ids.next())).await;
        assert!(responses.iter().all(Result::is_err));
        assert_eq!(start.elapsed().as_secs(), TIMEOUT.as_secs());
    }
}
