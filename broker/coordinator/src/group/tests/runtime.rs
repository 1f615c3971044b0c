//! Tests of a shard on a real log, whose simulated disk the test flushes: what clients see before
//! and after a write, and what happens to waiting requests when the leadership ends.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::disk::sim::Operation;
use chronik_core::stream::Partition;
use chronik_core::stream::testing::{TestNode, lead, registration};
use chronik_protocol::ErrorCode;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::Coordinators;
use crate::group::{
    CommitOffsetsRequest, CommittedOffset, FetchOffsetsRequest, GroupCoordinator, GroupRequest,
    JoinRequest, JoinResponse, OFFSETS_TOPIC, OffsetKey,
};
use crate::runtime::MAX_QUEUED_RECORDS;

const GROUP: &str = "g";

/// Fails if the future takes too long.
async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(30), future)
        .await
        .expect("the future completes soon")
}

struct Harness {
    node: TestNode,
    coordinators: Coordinators,
    partition: Arc<Partition>,
}

impl Harness {
    /// Starts a coordinator with one shard, and waits until it is loaded.
    async fn start() -> Self {
        let node = TestNode::stepped();
        let context = crate::testing::context(&node, Arc::clone(&node.plane) as _, &[]);
        let coordinators = Coordinators::start(&context);
        node.create(OFFSETS_TOPIC, 1);
        let partition = node
            .partitions
            .by_name(OFFSETS_TOPIC, 0)
            .expect("it was created");
        let harness = Self {
            node,
            coordinators,
            partition,
        };
        harness.wait_until_loaded().await;
        harness
    }

    fn groups(&self) -> &Arc<GroupCoordinator> {
        &self.coordinators.groups
    }

    async fn wait_until_loaded(&self) {
        let loaded = async {
            while self.committed().await == Err(ErrorCode::CoordinatorLoadInProgress) {
                tokio::task::yield_now().await;
            }
        };
        soon(loaded).await;
    }

    /// The committed offset, as OffsetFetch returns it.
    async fn committed(&self) -> Result<Option<i64>, ErrorCode> {
        let request = FetchOffsetsRequest::Some {
            group: GROUP.into(),
            keys: vec![key()],
        };
        let found = self
            .groups()
            .request(GROUP, |reply| GroupRequest::FetchOffsets(request, reply))
            .await?;
        Ok(found[0].1.as_ref().map(|value| value.offset))
    }

    /// Sends a commit, and returns once it is in the log, or waits for a running append.
    async fn commit(&self, offset: i64) -> JoinHandle<Result<(), ErrorCode>> {
        let groups = self.groups().clone();
        let commit = commit(offset);
        let response = tokio::spawn(async move {
            groups
                .request(GROUP, |reply| GroupRequest::CommitOffsets(commit, reply))
                .await?
        });
        // Requests are handled in order. After the response to a later one, the commit was handled.
        tokio::task::yield_now().await;
        soon(self.committed()).await.expect("it is loaded");
        response
    }

    async fn join(&self) -> JoinHandle<Result<JoinResponse, ErrorCode>> {
        let groups = self.groups().clone();
        let response = tokio::spawn(async move {
            groups
                .request(GROUP, |reply| GroupRequest::Join(join(), reply))
                .await
        });
        tokio::task::yield_now().await;
        soon(self.committed()).await.expect("it is loaded");
        assert!(
            !response.is_finished(),
            "an empty group waits for more members"
        );
        response
    }

    /// This node becomes the leader in the next epoch. The coordinator gets to know only the end of
    /// the previous leadership.
    fn start_next_leadership(&self, epoch: i32) {
        lead(&self.partition, &registration(epoch, &[0], &[0]));
        self.groups().runtime.resigned(self.partition.index());
    }
}

fn key() -> OffsetKey {
    OffsetKey {
        topic: "t".into(),
        partition: 0,
    }
}

fn commit(offset: i64) -> CommitOffsetsRequest {
    let value = CommittedOffset::at(offset);
    CommitOffsetsRequest {
        group: GROUP.into(),
        generation: -1,
        member_id: "".into(),
        instance_id: None,
        offsets: vec![(key(), value)],
        supports_member_epoch: false,
    }
}

fn join() -> JoinRequest {
    JoinRequest {
        group: GROUP.into(),
        member_id: "".into(),
        instance_id: None,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        session_timeout: Duration::from_mins(5),
        rebalance_timeout: Duration::from_mins(5),
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::new())],
        requires_known_id: false,
        supports_skip_assignment: false,
    }
}

#[tokio::test]
async fn a_commit_is_neither_answered_nor_visible_before_it_is_durable() {
    let harness = Harness::start().await;
    let response = harness.commit(7).await;
    assert_eq!(harness.committed().await, Ok(None));
    assert!(!response.is_finished());
    harness.node.flush();
    assert_eq!(soon(response).await.expect("no panic"), Ok(()));
    assert_eq!(harness.committed().await, Ok(Some(7)));
}

/// While a disk hangs, clients give up and try again. Their requests must not fill the memory.
#[tokio::test]
async fn while_too_many_records_wait_for_the_log_commits_are_rejected() {
    let harness = Harness::start().await;
    let first = harness.commit(1).await;
    let groups = harness.groups().clone();
    let mut many = commit(2);
    many.offsets = vec![many.offsets.remove(0); MAX_QUEUED_RECORDS];
    let waiting = tokio::spawn(async move {
        groups
            .request(GROUP, |reply| GroupRequest::CommitOffsets(many, reply))
            .await?
    });
    tokio::task::yield_now().await;
    soon(harness.committed()).await.expect("it is loaded");
    let refused = harness.commit(3).await;
    assert_eq!(
        soon(refused).await.expect("no panic"),
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    assert!(!first.is_finished() && !waiting.is_finished());
    harness.node.flush();
    assert_eq!(soon(first).await.expect("no panic"), Ok(()));
    let large = soon(waiting).await.expect("no panic");
    assert_eq!(
        large,
        Err(ErrorCode::InvalidCommitOffsetSize),
        "the commit does not fit into a batch of the topic"
    );
    let later = harness.commit(4).await;
    harness.node.flush();
    assert_eq!(soon(later).await.expect("no panic"), Ok(()));
}

#[tokio::test]
async fn a_commit_fails_if_the_leadership_ends_but_the_next_leadership_uses_the_log() {
    let harness = Harness::start().await;
    let response = harness.commit(7).await;
    assert_eq!(
        harness.partition.offsets().log_end,
        Offset::new(1),
        "the write is in progress"
    );
    harness.start_next_leadership(1);
    assert_eq!(
        soon(response).await.expect("no panic"),
        Err(ErrorCode::NotCoordinator)
    );
    assert_eq!(
        harness.committed().await,
        Err(ErrorCode::NotCoordinator),
        "the coordinator knows of no leadership"
    );
    harness
        .groups()
        .runtime
        .elected(&harness.partition, LeaderEpoch::new(1));
    assert_eq!(
        harness.committed().await,
        Err(ErrorCode::CoordinatorLoadInProgress)
    );
    harness.node.flush();
    harness.wait_until_loaded().await;
    assert_eq!(
        harness.committed().await,
        Ok(Some(7)),
        "the record is in the log, so the offset is committed in spite of the error"
    );
}

/// The task ends later than the leadership. Until then it must not write.
#[tokio::test]
async fn a_former_leaderships_task_writes_nothing_in_the_next_epoch() {
    let harness = Harness::start().await;
    let first = harness.commit(1).await;
    let second = harness.commit(2).await;
    assert_eq!(
        harness.partition.offsets().log_end,
        Offset::new(1),
        "one append is in progress, and one write waits for it"
    );
    lead(&harness.partition, &registration(1, &[0], &[0]));
    harness.node.flush();
    assert_eq!(
        soon(first).await.expect("no panic"),
        Ok(()),
        "no other node has led, so the next leadership has the record too"
    );
    assert_eq!(
        soon(second).await.expect("no panic"),
        Err(ErrorCode::NotCoordinator)
    );
    assert_eq!(harness.partition.offsets().log_end, Offset::new(1));
}

#[tokio::test]
async fn a_member_that_waits_for_others_gets_an_error_when_the_leadership_ends() {
    let harness = Harness::start().await;
    let response = harness.join().await;
    harness.start_next_leadership(1);
    assert_eq!(
        soon(response).await.expect("no panic"),
        Err(ErrorCode::NotCoordinator)
    );
}

#[tokio::test]
async fn a_stop_does_not_wait_for_members() {
    let harness = Harness::start().await;
    let response = harness.join().await;
    soon(harness.coordinators.stop()).await;
    assert_eq!(
        soon(response).await.expect("no panic"),
        Err(ErrorCode::NotCoordinator)
    );
}

#[tokio::test]
async fn a_release_ends_the_wait_of_members_but_not_of_writes() {
    let harness = Harness::start().await;
    let committing = harness.commit(3).await;
    let groups = harness.groups().clone();
    let waiting = tokio::spawn(async move {
        groups
            .request_until_shutdown(GROUP, |reply| GroupRequest::Join(join(), reply))
            .await
    });
    tokio::task::yield_now().await;
    soon(harness.committed()).await.expect("it is loaded");
    assert!(!waiting.is_finished());
    harness.groups().release();
    assert_eq!(
        soon(waiting).await.expect("no panic"),
        Err(ErrorCode::NotCoordinator)
    );
    let late = harness
        .groups()
        .request_until_shutdown(GROUP, |reply| GroupRequest::Join(join(), reply));
    assert_eq!(soon(late).await, Err(ErrorCode::NotCoordinator));
    assert!(!committing.is_finished());
    harness.node.flush();
    assert_eq!(soon(committing).await.expect("no panic"), Ok(()));
}

#[tokio::test]
async fn a_read_error_while_groups_are_loaded_is_tried_again() {
    const EIO: i32 = 5;
    let harness = Harness::start().await;
    let committing = harness.commit(3).await;
    harness.node.flush();
    assert_eq!(soon(committing).await.expect("no panic"), Ok(()));
    let disk = &harness.node.disk;
    disk.fail(Operation::Read, OFFSETS_TOPIC, 1, EIO);
    harness.start_next_leadership(1);
    let epoch = harness.partition.led_epoch().expect("it leads");
    harness.groups().runtime.elected(&harness.partition, epoch);
    harness.wait_until_loaded().await;
    assert_eq!(soon(harness.committed()).await, Ok(Some(3)));
}

#[tokio::test]
async fn a_request_without_a_timeout_ends_when_the_writes_are_stalled() {
    let harness = Harness::start().await;
    let _stalled = harness.commit(1).await;
    tokio::time::pause();
    let waiting = harness
        .groups()
        .request_until_shutdown(GROUP, GroupRequest::AwaitWrites);
    assert_eq!(soon(waiting).await, Err(ErrorCode::CoordinatorNotAvailable));
    harness.node.flush();
}
