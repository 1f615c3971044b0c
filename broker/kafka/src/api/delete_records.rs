//! DeleteRecords (KIP-107): advances the log start offset of partitions. Responds once Raft has committed
//! the new log start, and all alive replicas have deleted the records. So no crash brings them back, and no
//! replica that was away.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::security::acl::AclOperation;
use chronik_core::metadata::propose::{CommandError, propose_each};
use chronik_core::metadata::{
    Capability, Command, MAX_REMOTE_COMMITS, Refused, RemoteChange, RemoteCommit,
};
use chronik_core::stream::Partition;
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use futures::future::join_all;
use kafka_wire::delete_records_request::DeleteRecordsPartition;
use kafka_wire::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_wire::{DeleteRecordsRequest, DeleteRecordsResponse};
use tokio::time::{Instant, timeout_at};

use crate::RequestContext;
use crate::common::errors::ToErrorCode;
use crate::common::replica_lookup::find_replica_by_name;
use crate::common::topics::is_internal;

/// Requests the deletion of all records below the high watermark.
const HIGH_WATERMARK: i64 = -1;
/// Stands for no low watermark in a response.
const NO_LOW_WATERMARK: i64 = -1;
/// How long a request waits at least for its commit. In Kafka its timeout applies only to the followers.
const MIN_COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn handle(
    context: &RequestContext,
    mut request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    // The names are slices of the request's buffer. They are copied, so that the buffer is free while
    // this waits for followers.
    for topic in &mut request.topics {
        topic.name = StrBytes::from(topic.name.as_str());
    }
    let deadline =
        Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut deletions: Vec<Vec<_>> = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let begin = |requested: &DeleteRecordsPartition| begin(context, &topic.name, requested);
        deletions.push(topic.partitions.iter().map(begin).collect());
    }
    let uncommitted = deletions.iter_mut().flatten();
    let mut uncommitted: Vec<_> = uncommitted
        .filter(|it| it.as_ref().is_ok_and(|it| it.needs_commit))
        .collect();
    let commit_deadline = deadline.max(Instant::now() + MIN_COMMIT_TIMEOUT);
    for some in uncommitted.chunks_mut(MAX_REMOTE_COMMITS) {
        commit_and_delete(context, some, commit_deadline).await;
    }
    let topics = request.topics.iter().zip(&deletions);
    let topics = topics.map(async |(topic, deletions)| {
        let partitions = topic.partitions.iter().zip(deletions);
        let partitions = partitions.map(async |(requested, deletion)| {
            let (error, low_watermark) = match deletion {
                Ok(deletion) => deletion.wait(context, &topic.name, deadline).await,
                Err(error) => (*error, NO_LOW_WATERMARK),
            };
            message!(DeleteRecordsPartitionResult {
                partition_index: requested.partition_index,
                low_watermark,
                error_code: error.code()
            })
        });
        message!(DeleteRecordsTopicResult {
            name: topic.name.clone(),
            partitions: join_all(partitions).await
        })
    });
    message!(DeleteRecordsResponse {
        topics: join_all(topics).await
    })
}

/// Checks a deletion, and makes it on this node unless that has to wait for the commit. Followers make it
/// later.
fn begin(
    context: &RequestContext,
    topic: &str,
    requested: &DeleteRecordsPartition,
) -> Result<Deletion, ErrorCode> {
    context
        .access()
        .authorize_topic(AclOperation::Delete, topic)?;
    let partition = find_replica_by_name(&context.broker, topic, requested.partition_index)?;
    if is_internal(topic) || context.broker.is_kept_by_registry(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let leader_epoch = partition
        .check_leader(None)
        .map_err(|error| error.error_code())?;
    let config = partition.log().config();
    // The log start of a mirror partition follows the source's (mirroring rule 9).
    if partition.is_mirror() {
        return Err(ErrorCode::PolicyViolation);
    }
    if config.cleanup_policy.compact && !config.cleanup_policy.delete {
        return Err(ErrorCode::PolicyViolation);
    }
    let offsets = partition.offsets();
    let end_offset = match requested.offset {
        HIGH_WATERMARK => offsets.high_watermark,
        end_offset => Offset::try_from(end_offset).map_err(|_| ErrorCode::OffsetOutOfRange)?,
    };
    if end_offset > offsets.high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let image = context.broker.metadata.image();
    let committed = image.remote_log(&partition.id());
    let deletion = Deletion {
        needs_commit: image.supports(Capability::ObjectStorage)
            && end_offset > committed.map_or(Offset::FIRST, |it| it.log_start),
        partition,
        leader_epoch,
        end_offset,
    };
    // This frees a full disk even without a controller. But the records of a tiered topic live on in the
    // object store, where the next leader would find them.
    if !(deletion.needs_commit && config.tiering.is_tiered) {
        deletion.delete_locally()?;
    }
    Ok(deletion)
}

/// Commits the log starts with one command, and then deletes on this node what is not deleted yet.
/// Replaces the deletions that fail by their errors.
async fn commit_and_delete(
    context: &RequestContext,
    deletions: &mut [&mut Result<Deletion, ErrorCode>],
    deadline: Instant,
) {
    let mut commits = Vec::with_capacity(deletions.len());
    commits.extend(
        deletions
            .iter()
            .flat_map(|it| it.iter())
            .map(Deletion::commit),
    );
    let proposal = propose_each(
        &*context.broker.metadata,
        Command::CommitRemoteLogs(commits),
    );
    let outcomes = timeout_at(deadline, proposal).await;
    for (index, deletion) in deletions.iter_mut().enumerate() {
        let committed = match &outcomes {
            Ok(Ok(each)) => each[index].map_err(refusal_code),
            Ok(Err(CommandError::Refused(refused))) => Err(refusal_code(*refused)),
            // It may still be committed. The replicas then take their log start from the metadata.
            Ok(Err(CommandError::NotCommitted(_))) | Err(_) => Err(ErrorCode::RequestTimedOut),
        };
        let deleted =
            committed.and_then(|()| deletion.iter().try_for_each(Deletion::delete_locally));
        if let Err(error) = deleted {
            **deletion = Err(error);
        }
    }
}

fn refusal_code(refused: Refused) -> ErrorCode {
    match refused {
        Refused::UnknownTopic | Refused::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        // All others say that this leadership has ended, or has not begun yet.
        _ => ErrorCode::NotLeaderOrFollower,
    }
}

/// A deletion of the records below `end_offset`, which followers may not have made yet.
struct Deletion {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    end_offset: Offset,
    /// Whether the metadata lacks the new log start.
    needs_commit: bool,
}

impl Deletion {
    fn commit(&self) -> RemoteCommit {
        RemoteCommit {
            partition: self.partition.id(),
            leader_epoch: self.leader_epoch,
            change: RemoteChange::LogStart(self.end_offset),
        }
    }

    fn delete_locally(&self) -> Result<(), ErrorCode> {
        let deleted = self.partition.delete_records(self.end_offset);
        deleted.map(drop).map_err(|error| error.error_code())
    }

    /// Waits until the low watermark has reached `end_offset`. Returns the error code and the low
    /// watermark.
    async fn wait(
        &self,
        context: &RequestContext,
        topic: &str,
        deadline: Instant,
    ) -> (ErrorCode, i64) {
        // As in Kafka, a response after the timeout has the low watermark from before the wait.
        let initial = self.low_watermark(context, topic);
        let outcome = timeout_at(deadline, self.wait_for_low_watermark(context, topic)).await;
        match outcome.unwrap_or_else(|_| initial.map(|low| (ErrorCode::RequestTimedOut, low))) {
            Ok((error, low_watermark)) => (error, low_watermark.get()),
            Err(error) => (error, NO_LOW_WATERMARK),
        }
    }

    async fn wait_for_low_watermark(
        &self,
        context: &RequestContext,
        topic: &str,
    ) -> Result<(ErrorCode, Offset), ErrorCode> {
        let mut images = context.broker.metadata.subscribe();
        loop {
            let change = self.partition.low_watermark_moves();
            images.mark_unchanged();
            let low_watermark = self.low_watermark(context, topic)?;
            if low_watermark >= self.end_offset {
                return Ok((ErrorCode::None, low_watermark));
            }
            tokio::select! {
                () = change => {}
                changed = images.changed() => changed.map_err(|_| ErrorCode::NotLeaderOrFollower)?,
            }
        }
    }

    fn low_watermark(&self, context: &RequestContext, topic: &str) -> Result<Offset, ErrorCode> {
        let current = find_replica_by_name(&context.broker, topic, self.partition.index().get())?;
        if current.id() != self.partition.id() {
            // The topic was deleted, and another one created with its name.
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        let image = context.broker.metadata.image();
        let is_alive = |node| image.node(node).is_some_and(|node| !node.fenced);
        self.partition
            .low_watermark(is_alive)
            .map_err(|error| error.error_code())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_base::ids::{BrokerEpoch, NodeId};
    use chronik_core::log::{CleanupPolicy, LogConfig};
    use chronik_core::metadata::MetadataPlane;
    use chronik_core::metadata::testing::node;
    use chronik_core::stream::Acks;
    use chronik_core::stream::replication::{FollowerOffsets, LeaderReplicas, LedPartition};
    use chronik_core::stream::testing::{batch, changed, follow, lead, registration};
    use kafka_wire::delete_records_request::DeleteRecordsTopic;

    use super::*;
    use crate::testing::TestBroker;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// Creates topic `t` with five flushed records and two that are not flushed.
    fn with_data(config: LogConfig) -> TestBroker {
        let broker = TestBroker::start();
        *broker.node.settings.log.lock() = Arc::new(config);
        let partition = broker.node.partition("t");
        for records in [5, 2] {
            broker.node.flush();
            // A compacted topic rejects records without keys. This test needs none there.
            let _ = chronik_core::stream::testing::append(&partition, batch(records), Acks::Leader);
        }
        broker
    }

    async fn deleted(broker: &TestBroker, topic: &str, index: i32, offset: i64) -> (i16, i64) {
        let partitions = vec![message!(DeleteRecordsPartition {
            partition_index: index,
            offset
        })];
        let topics = vec![message!(DeleteRecordsTopic {
            name: StrBytes::from(topic),
            partitions
        })];
        let context = broker.context::<DeleteRecordsRequest>(2);
        let response = handle(
            &context,
            message!(DeleteRecordsRequest {
                topics,
                timeout_ms: TIMEOUT.as_millis() as i32
            }),
        )
        .await;
        let partition = &response.topics[0].partitions[0];
        (partition.error_code, partition.low_watermark)
    }

    #[tokio::test]
    async fn the_log_start_moves_up_to_the_high_watermark_and_never_back() {
        let broker = with_data(LogConfig::default());
        let out_of_range = (ErrorCode::OffsetOutOfRange.code(), -1);
        assert_eq!(deleted(&broker, "t", 0, 2).await, (0, 2));
        assert_eq!(deleted(&broker, "t", 0, 1).await, (0, 2));
        assert_eq!(
            deleted(&broker, "t", 0, 6).await,
            out_of_range,
            "appended, but not committed"
        );
        assert_eq!(deleted(&broker, "t", 0, -9).await, out_of_range);
        assert_eq!(deleted(&broker, "t", 0, HIGH_WATERMARK).await, (0, 5));
    }

    #[tokio::test]
    async fn the_metadata_has_the_log_start_before_the_response() {
        let broker = with_data(LogConfig::default());
        let partition = broker.node.partitions.by_name("t", 0).expect("it exists");
        // As after a request whose commit has timed out.
        partition.delete_records(Offset::new(3)).expect("deleted");
        for offset in [3, 4] {
            assert_eq!(deleted(&broker, "t", 0, offset).await, (0, offset));
            let image = broker.node.plane.image();
            let committed = image.remote_log(&partition.id()).map(|it| it.log_start);
            assert_eq!(committed, Some(Offset::new(offset)));
        }
    }

    #[tokio::test]
    async fn unknown_compacted_and_internal_topics_are_refused() {
        let cleanup_policy = CleanupPolicy {
            delete: false,
            compact: true,
        };
        let broker = with_data(LogConfig {
            cleanup_policy,
            ..LogConfig::default()
        });
        broker.node.create("__consumer_offsets", 1);
        let refused = |error: ErrorCode| (error.code(), -1);
        assert_eq!(
            deleted(&broker, "t", 0, 0).await,
            refused(ErrorCode::PolicyViolation)
        );
        assert_eq!(
            deleted(&broker, "t", 6, 0).await,
            refused(ErrorCode::UnknownTopicOrPartition)
        );
        assert_eq!(
            deleted(&broker, "u", 0, 0).await,
            refused(ErrorCode::UnknownTopicOrPartition)
        );
        let internal = deleted(&broker, "__consumer_offsets", 0, 0).await;
        assert_eq!(internal, refused(ErrorCode::InvalidTopicException));
    }

    /// Creates topic `t` as `with_data` does, with all records committed, and node 1 as an in-sync
    /// follower.
    fn with_follower() -> (TestBroker, LedPartition) {
        let broker = with_data(LogConfig::default());
        let alive = Command::RegisterNode {
            node: node(1),
            acked_may_be_lost: false,
        };
        broker.node.command(alive);
        let partition = broker
            .node
            .partitions
            .by_name("t", 0)
            .expect("it was created");
        // In the epoch that the metadata has, because it commits the log start.
        lead(&partition, &changed(registration(0, &[0, 1], &[0, 1])));
        broker.node.flush();
        let led = LedPartition {
            partition: partition.id(),
            epoch: LeaderEpoch::FIRST,
        };
        acked(&broker, led, 0);
        (broker, led)
    }

    /// The follower reports its log start offset.
    fn acked(broker: &TestBroker, led: LedPartition, log_start: i64) {
        let extent = FollowerOffsets {
            log_start: Offset::new(log_start),
            flushed_end: Offset::new(7),
        };
        broker
            .node
            .partitions
            .on_follower_ack(led, NodeId::new(1), BrokerEpoch::new(5), extent);
    }

    /// Starts a deletion and polls it once. Returns `None` if there is no response yet.
    macro_rules! requested {
        ($broker:ident, $end_offset:literal) => {{
            let requested = tokio::time::timeout(
                Duration::from_hours(1),
                deleted(&$broker, "t", 0, $end_offset),
            );
            let mut requested = Box::pin(requested);
            assert!(
                futures::poll!(&mut requested).is_pending(),
                "the follower has not deleted anything yet"
            );
            requested
        }};
    }

    #[tokio::test(start_paused = true)]
    async fn it_is_answered_when_the_followers_log_begins_there_too() {
        let (broker, led) = with_follower();
        let mut requested = requested!(broker, 4);
        acked(&broker, led, 3);
        assert!(
            futures::poll!(&mut requested).is_pending(),
            "not far enough"
        );
        acked(&broker, led, 4);
        assert_eq!(requested.await.expect("answered"), (0, 4));
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_does_not_delete_in_time_times_it_out() {
        let (broker, led) = with_follower();
        acked(&broker, led, 1);
        let before = Instant::now();
        assert_eq!(
            deleted(&broker, "t", 0, 4).await,
            (ErrorCode::RequestTimedOut.code(), 1)
        );
        assert_eq!(before.elapsed().as_secs(), TIMEOUT.as_secs());
        let partition = broker
            .node
            .partitions
            .by_name("t", 0)
            .expect("it was created");
        assert_eq!(
            partition.offsets().log_start.get(),
            4,
            "it is deleted nevertheless"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_is_fenced_is_not_waited_for() {
        let (broker, _) = with_follower();
        let requested = requested!(broker, 4);
        let epoch = broker
            .node
            .plane
            .image()
            .node(NodeId::new(1))
            .expect("registered")
            .epoch;
        let fence = Command::FenceNode {
            node: NodeId::new(1),
            epoch,
        };
        broker
            .node
            .plane
            .propose(fence)
            .await
            .expect("the plane is running");
        assert_eq!(requested.await.expect("answered"), (0, 4));
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_of_the_leadership_ends_the_wait() {
        let (broker, _) = with_follower();
        let requested = requested!(broker, 4);
        let partition = broker
            .node
            .partitions
            .by_name("t", 0)
            .expect("it was created");
        follow(&partition, &registration(2, &[0, 1], &[1]));
        assert_eq!(
            requested.await.expect("answered"),
            (ErrorCode::NotLeaderOrFollower.code(), -1)
        );
    }
}
