//! The APIs of share groups on one broker with its coordinators.

mod dead_letters;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::Offset;
use chronik_coordinator::OFFSETS_TOPIC;
use chronik_coordinator::group::share::StateRequest;
use chronik_coordinator::share_state::SHARE_STATE_TOPIC;
use chronik_core::metadata::testing::downgrade;
use chronik_core::metadata::{Command, ConfigResource, Feature};
use chronik_core::stream::testing::{append, batch, lead, registration, timed_batch};
use chronik_core::stream::{Acks, Partition};
use chronik_protocol::message;
use chronik_protocol::{EncodeResponse as _, ErrorCode};
use chronik_remote::store::sim::SimStore;
use futures::FutureExt as _;
use kafka_wire::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_wire::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_wire::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_wire::share_fetch_response::PartitionData;
use kafka_wire::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest,
    DescribeGroupsRequest, DescribeShareGroupOffsetsRequest, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest,
};

use super::tiered::{enable_tiering, move_to_store};
use crate::api::{
    alter_share_group_offsets, delete_groups, delete_share_group_offsets, describe_groups,
    describe_share_group_offsets, share_fetch, share_group_heartbeat,
};
use crate::request_handler::{ApiRequest, ApiRequestHandler as _, ApiResponse, StartedRequest};
use crate::testing::{TestBroker, decoded, encoded, wire_id};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const SETTINGS: &[(&str, &str)] = &[
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("offsets.commit.timeout.ms", "60000"),
    ("share.coordinator.write.timeout.ms", "60000"),
];

/// The share group `g`, and a topic with two batches of three records.
struct Queue {
    test: TestBroker,
    partition: Arc<Partition>,
}

impl Queue {
    async fn starting_at(offset: Option<i64>) -> Self {
        Self::on(TestBroker::with(SETTINGS), offset).await
    }

    async fn on(test: TestBroker, offset: Option<i64>) -> Self {
        test.node.create(OFFSETS_TOPIC, 1);
        test.node.create(SHARE_STATE_TOPIC, 1);
        let queue = Self {
            partition: test.node.partition("t"),
            test,
        };
        queue.produce(batch(3));
        queue.produce(batch(3));
        let loaded = async {
            while queue.test.broker.groups.list().await.is_err() {
                tokio::task::yield_now().await;
            }
        };
        queue.flushing(loaded).await;
        queue.reset(offset).await;
        queue
    }

    async fn flushing<T>(&self, work: impl Future<Output = T>) -> T {
        let work = tokio::time::timeout(Duration::from_mins(1), work);
        self.test.flushed(work).await.expect("it ends in time")
    }

    fn produce(&self, records: bytes::Bytes) {
        append(&self.partition, records, Acks::All).expect("the node leads");
        self.test.node.flush();
    }

    fn configure(&self, name: &str, value: &str) {
        self.test.node.command(Command::SetConfigs {
            resource: ConfigResource::Group("g".into()),
            changes: vec![(name.to_owned(), Some(value.to_owned()))],
        });
    }

    async fn reset(&self, offset: Option<i64>) {
        let request = StateRequest::Reset([(self.partition.id(), offset.map(Offset::new))].into());
        let groups = &self.test.broker.share_groups;
        let reset = self
            .flushing(groups.change_state(&"g".into(), request))
            .await;
        reset.expect("the group is empty");
    }

    async fn start_and_lag(&self) -> Option<(i64, i64)> {
        let groups = &self.test.broker.share_groups;
        let offsets = self
            .flushing(groups.offsets(&"g".into(), vec![self.partition.id()]))
            .await;
        let offset = offsets.expect("the coordinator is there")[0];
        offset.start_offset.map(Offset::get).zip(offset.lag)
    }

    /// A request that opens a session and waits for records.
    fn request(&self, member: &str) -> ShareFetchRequest {
        message!(ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(member.into()),
            max_wait_ms: i32::MAX,
            max_records: 100,
            batch_size: 100,
            topics: vec![message!(FetchTopic {
                topic_id: wire_id(self.partition.id().topic),
                partitions: vec![FetchPartition::default()],
            })],
        })
    }

    async fn send(&self, request: ShareFetchRequest) -> ShareFetchResponse {
        let context = self.test.context::<ShareFetchRequest>(2);
        let response = self.flushing(share_fetch::handle(&context, request)).await;
        decoded(&response.encode(2).expect("it can be encoded"), 2)
    }

    async fn fetch(&self, member: &str) -> Vec<(i64, i64, i16)> {
        acquired(&self.send(self.request(member)).await)
    }

    /// The second request of a session. Returns the error of the acknowledgement.
    async fn acknowledge(&self, member: &str, first_offset: i64, types: &[i8]) -> i16 {
        let mut request = self.request(member);
        (request.share_session_epoch, request.max_records) = (1, 0);
        request.topics[0].partitions[0].acknowledgement_batches =
            vec![message!(AcknowledgementBatch {
                first_offset,
                last_offset: first_offset + types.len() as i64 - 1,
                acknowledge_types: types.to_vec(),
            })];
        data(&self.send(request).await).acknowledge_error_code
    }
}

fn data(response: &ShareFetchResponse) -> &PartitionData {
    &response.responses[0].partitions[0]
}

/// First offset, last offset and delivery count.
fn acquired(response: &ShareFetchResponse) -> Vec<(i64, i64, i16)> {
    let ranges = data(response).acquired_records.iter();
    ranges
        .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
        .collect()
}

#[tokio::test]
async fn the_consumer_quota_cuts_a_fetch_and_keeps_other_members_from_acquiring() {
    let queue = Queue::starting_at(Some(0)).await;
    let (test, broker) = (&queue.test, &queue.test.broker);
    test.set_quota(&[("user", None)], "consumer_byte_rate", Some(1.0));
    let fetch = async |member| {
        let context = test.context::<ShareFetchRequest>(2);
        let started = broker.start(ApiRequest {
            api: context.api,
            version: 2,
            client_id: context.client_id,
            session: context.session,
            body: encoded(&queue.request(member), 2),
        });
        let Ok(StartedRequest::Cancellable(response)) = started else {
            panic!("a share fetch is cancellable")
        };
        let ApiResponse::Send(body) = queue.flushing(response).await else {
            panic!("it has a response")
        };
        decoded::<ShareFetchResponse>(&body, 2)
    };
    let first = fetch("a").await;
    assert_eq!(acquired(&first), [(0, 2, 1)], "only the first batch");
    let second = fetch("b").await;
    assert_eq!((second.error_code, second.responses.len()), (0, 0));
    assert!(first.throttle_time_ms > 0 && second.throttle_time_ms > 0);
    assert_eq!(queue.fetch("without a quota").await, [(3, 5, 1)]);
}

#[tokio::test]
async fn the_next_leader_continues_with_the_stored_state_also_after_pruning() {
    let queue = Queue::starting_at(Some(0)).await;
    assert_eq!(queue.fetch("a").await, [(0, 5, 1)]);
    assert_eq!(
        queue.acknowledge("a", 0, &[ACCEPT, RELEASE, ACCEPT]).await,
        0
    );
    let broker = &queue.test.broker;
    queue
        .flushing(broker.share_groups.coordinator.prune())
        .await;
    let log = broker
        .partitions
        .by_name(SHARE_STATE_TOPIC, 0)
        .expect("it was created");
    assert_eq!(log.offsets().log_end.since(log.offsets().log_start), 1);
    assert_eq!(queue.start_and_lag().await, Some((1, 4)));
    lead(&queue.partition, &registration(1, &[0], &[0]));
    assert_eq!(queue.fetch("b").await, [(1, 1, 2), (3, 5, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_runs_for_less_than_two_minutes_prunes_the_stored_state() {
    let queue = Queue::starting_at(Some(0)).await;
    assert_eq!(queue.fetch("a").await, [(0, 5, 1)]);
    assert_eq!(queue.acknowledge("a", 0, &[ACCEPT; 6]).await, 0);
    tokio::time::advance(Duration::from_secs(90)).await;
    assert_eq!(queue.start_and_lag().await, Some((6, 0)));
    let partitions = &queue.test.broker.partitions;
    let log = partitions.by_name(SHARE_STATE_TOPIC, 0).expect("it exists");
    // The clock stands still meanwhile.
    let is_pruned = async || log.offsets().log_end.since(log.offsets().log_start) == 1;
    queue
        .test
        .flushed(super::transactions::wait_until(is_pruned))
        .await;
}

#[tokio::test]
async fn records_come_again_when_the_connection_ends_and_when_the_lock_expires() {
    let queue = Queue::starting_at(Some(0)).await;
    let broker = &queue.test.broker;
    assert_eq!(queue.fetch("a").await, [(0, 5, 1)]);
    broker.connection_closed(queue.test.context::<ShareFetchRequest>(2).session.peer);
    queue.configure("share.record.lock.duration.ms", "1000");
    assert_eq!(queue.fetch("b").await, [(0, 5, 2)]);
    queue.configure("share.record.lock.duration.ms", "60000");
    assert_eq!(queue.fetch("c").await, [(0, 5, 3)]);
    assert_eq!(
        broker.shares.metrics().counters.expired,
        6,
        "only those of b"
    );
    assert_eq!(
        queue.acknowledge("b", 0, &[ACCEPT]).await,
        ErrorCode::InvalidRecordState.code()
    );
}

#[tokio::test]
async fn a_reset_reaches_a_leader_that_has_loaded_the_state() {
    let queue = Queue::starting_at(Some(4)).await;
    assert_eq!(queue.fetch("a").await, [(4, 5, 1)]);
    queue.reset(Some(1)).await;
    assert_eq!(queue.fetch("b").await, [(1, 5, 1)]);
    queue.reset(Some(0)).await;
    assert_eq!(
        queue.acknowledge("b", 1, &[ACCEPT]).await,
        ErrorCode::NotLeaderOrFollower.code()
    );
    assert_eq!(queue.fetch("b").await, [(0, 5, 1)]);
}

#[tokio::test]
async fn the_start_offset_follows_the_setting_and_is_stored_before_the_first_delivery() {
    for (setting, start) in [("earliest", 0), ("by_duration:P1D", 6), ("latest", 7)] {
        let queue = Queue::starting_at(None).await;
        queue.configure("share.auto.offset.reset", setting);
        queue.produce(timed_batch(&[queue.test.broker.clock.wall_ms()]));
        let produce_after_the_start = async {
            while queue.start_and_lag().await.is_none() {}
            queue.produce(batch(1));
        };
        let (ranges, ()) = tokio::join!(queue.fetch("a"), queue.flushing(produce_after_the_start));
        assert_eq!(ranges[0].0, start, "{setting}");
        assert_eq!(queue.start_and_lag().await, Some((start, 8 - start)));
    }
}

#[tokio::test]
async fn a_group_finds_its_start_and_its_records_in_the_object_store() {
    let store = SimStore::new(1);
    let settings = [SETTINGS, &[("remote.fetch.max.wait.ms", "60000")]].concat();
    let test = TestBroker::with_store(store.store(), &settings);
    enable_tiering(&test);
    let queue = Queue::on(test, None).await;
    queue.configure("share.auto.offset.reset", "by_duration:P1D");
    for _ in 0..3 {
        queue.produce(timed_batch(&[queue.test.broker.clock.wall_ms(); 20]));
    }
    let keys = move_to_store(&queue.test, &store, &queue.partition);
    store.remove(keys.last().expect("each large batch is an object"));
    assert_eq!(queue.fetch("a").await, [(6, 25, 1)]);

    // A fetch that does not want to wait does so for its download. It is in the same session,
    // because a new one first reads the share partition's state again.
    let mut request = queue.request("a");
    (request.share_session_epoch, request.max_wait_ms) = (1, 0);
    assert_eq!(acquired(&queue.send(request).await), [(26, 45, 1)]);

    let failed = queue.send(queue.request("c")).await;
    assert_eq!(
        data(&failed).error_code,
        ErrorCode::KafkaStorageError.code()
    );
}

#[tokio::test]
async fn a_fetch_gets_one_batch_beyond_max_bytes_and_waits_for_min_bytes() {
    let queue = Queue::starting_at(Some(0)).await;
    let memory = queue.test.broker.response_memory.available();
    let mut request = queue.request("a");
    request.max_bytes = 1;
    let response = queue.send(request).await;
    assert_eq!(acquired(&response), [(0, 2, 1)]);
    assert_eq!(data(&response).records.len(), batch(3).len());

    let mut request = queue.request("a");
    (request.share_session_epoch, request.min_bytes) = (1, 2 * batch(3).len() as i32);
    let mut waiting = pin!(queue.send(request));
    assert!(waiting.as_mut().now_or_never().is_none());
    queue.produce(batch(3));
    assert_eq!(acquired(&waiting.await), [(3, 8, 1)]);
    assert_eq!(queue.test.broker.response_memory.available(), memory);
}

#[tokio::test]
async fn a_small_fetch_does_not_wait_for_the_memory_of_slow_consumers() {
    let queue = Queue::starting_at(Some(0)).await;
    let mut unsent = queue.test.broker.response_memory.reservation();
    unsent.wait_for(usize::MAX).await;
    assert_eq!(queue.fetch("a").await, [(0, 5, 1)]);
}

#[tokio::test]
async fn deleted_records_are_skipped() {
    let queue = Queue::starting_at(Some(0)).await;
    queue.produce(batch(3000));
    queue
        .partition
        .delete_records(Offset::new(3000))
        .expect("the node leads");
    assert_eq!(queue.fetch("a").await, [(3000, 3005, 1)]);
}

#[tokio::test]
async fn the_state_is_deleted_with_its_group() {
    let queue = Queue::starting_at(Some(2)).await;
    let context = queue.test.context::<DeleteGroupsRequest>(2);
    let request = message!(DeleteGroupsRequest {
        groups_names: vec!["g".into()]
    });
    let response = queue
        .flushing(delete_groups::handle(&context, request))
        .await;
    assert_eq!(response.results[0].error_code, 0);
    assert_eq!(queue.start_and_lag().await, None);
    let response = queue.send(queue.request("a")).await;
    assert_eq!(
        data(&response).error_code,
        ErrorCode::UnknownServerError.code()
    );
}

#[tokio::test]
async fn the_state_is_deleted_with_its_topic() {
    let queue = Queue::starting_at(Some(2)).await;
    let id = queue.partition.id();
    // Only in the image: the deletion of the log would wait for this thread to flush.
    let deleted = queue
        .test
        .broker
        .metadata
        .propose(Command::DeleteTopic(id.topic))
        .await;
    deleted.expect("the plane is available");
    let groups = &queue.test.broker.share_groups;
    let offsets = queue.flushing(groups.offsets(&"g".into(), vec![id])).await;
    assert_eq!(offsets.map(|it| it[0].start_offset), Ok(None));
}

#[tokio::test]
async fn a_partition_that_was_never_fetched_takes_no_acknowledgement() {
    let queue = Queue::starting_at(Some(0)).await;
    let mut request = queue.request("a");
    request.topics.clear();
    assert_eq!(queue.send(request).await.error_code, 0);
    assert_eq!(
        queue.acknowledge("a", 0, &[ACCEPT]).await,
        ErrorCode::UnknownTopicOrPartition.code()
    );
}

#[tokio::test]
async fn a_fetch_that_wants_no_records_reports_unknown_partitions() {
    let queue = Queue::starting_at(Some(0)).await;
    let mut request = queue.request("a");
    request.max_records = 0;
    let unknown = message!(FetchPartition { partition_index: 9 });
    request.topics[0].partitions.push(unknown);
    let response = queue.send(request).await;
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let errors: Vec<_> = partitions
        .map(|it| (it.partition_index, it.error_code))
        .collect();
    assert_eq!(errors, [(9, ErrorCode::UnknownTopicOrPartition.code())]);
}

#[tokio::test]
async fn a_member_cannot_join_with_an_id_that_is_too_long_for_fetches() {
    let queue = Queue::starting_at(Some(0)).await;
    let context = queue.test.context::<ShareGroupHeartbeatRequest>(1);
    for (length, error) in [(36, ErrorCode::None), (37, ErrorCode::InvalidRequest)] {
        let request = message!(ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".repeat(length).as_str().into(),
            subscribed_topic_names: Some(vec!["t".into()]),
        });
        let response = share_group_heartbeat::handle(&context, request);
        assert_eq!(queue.flushing(response).await.error_code, error.code());
    }
}

#[tokio::test]
async fn a_reset_without_partitions_creates_no_group() {
    let queue = Queue::starting_at(Some(0)).await;
    let context = queue.test.context::<AlterShareGroupOffsetsRequest>(0);
    let request = message!(AlterShareGroupOffsetsRequest {
        group_id: "new".into()
    });
    let response = alter_share_group_offsets::handle(&context, request);
    assert_eq!(queue.flushing(response).await.error_code, 0);
    let groups = &queue.test.broker.share_groups;
    let described = queue.flushing(groups.describe(&"new".into())).await;
    assert_eq!(
        described.err().map(|error| error.code),
        Some(ErrorCode::GroupIdNotFound)
    );
}

#[tokio::test]
async fn the_offset_of_a_repeated_partition_is_described_once() {
    let queue = Queue::starting_at(Some(0)).await;
    let context = queue.test.context::<DescribeShareGroupOffsetsRequest>(1);
    let topic = message!(DescribeShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: vec![0, 0],
    });
    let groups = vec![message!(DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics: Some(vec![topic]),
    })];
    let request = message!(DescribeShareGroupOffsetsRequest { groups });
    let response = describe_share_group_offsets::handle(&context, request);
    let response = queue.flushing(response).await;
    assert_eq!(response.groups[0].topics[0].partitions.len(), 1);
}

#[tokio::test]
async fn the_deletion_of_a_repeated_topic_is_answered_once() {
    let queue = Queue::starting_at(Some(0)).await;
    let context = queue.test.context::<DeleteShareGroupOffsetsRequest>(0);
    let topic = message!(DeleteShareGroupOffsetsRequestTopic {
        topic_name: "t".into()
    });
    let request = message!(DeleteShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![topic; 2],
    });
    let response = delete_share_group_offsets::handle(&context, request);
    assert_eq!(queue.flushing(response).await.responses.len(), 1);
}

#[tokio::test]
async fn a_group_that_is_described_as_dead_has_authorized_operations() {
    let queue = Queue::starting_at(Some(0)).await;
    for (version, has_operations) in [(5, true), (6, false)] {
        let context = queue.test.context::<DescribeGroupsRequest>(version);
        let request = message!(DescribeGroupsRequest {
            groups: vec!["g".into()],
            include_authorized_operations: true,
        });
        let response = describe_groups::handle(&context, request);
        let operations = queue.flushing(response).await.groups[0].authorized_operations;
        assert_eq!(operations > 0, has_operations, "version {version}");
    }
}

#[tokio::test]
async fn share_version_0_turns_fetches_off() {
    let queue = Queue::starting_at(Some(0)).await;
    queue.test.node.command(downgrade(Feature::Share, 0));
    let response = queue.send(queue.request("a")).await;
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
}
