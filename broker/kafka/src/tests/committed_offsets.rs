//! Commits, fetches and deletes offsets, through the handlers of the three APIs.

use std::time::Duration;

use chronik_base::ids::TopicId;
use chronik_coordinator::OFFSETS_TOPIC;
use chronik_protocol::message;
use chronik_protocol::{EncodeResponse, ErrorCode, StrBytes};
use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_wire::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_wire::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};

use crate::api::{offset_commit, offset_delete, offset_fetch};
use crate::testing::{TestBroker, wire_id};

const GROUP: &str = "g";

/// Partition, committed offset and error code. The offset is −1 if there is none.
type Fetched = (i32, i64, i16);

struct Fixture {
    broker: TestBroker,
    /// The id of topic `t`, which has two partitions.
    topic: TopicId,
}

impl Fixture {
    async fn start() -> Self {
        let broker = TestBroker::start();
        broker.node.create(OFFSETS_TOPIC, 1);
        let topic = broker.node.create("t", 2);
        let fixture = Self { broker, topic };
        let loaded = async {
            while fixture.fetch_all(9).await.is_err() {
                tokio::task::yield_now().await;
            }
        };
        let loaded = tokio::time::timeout(Duration::from_mins(1), loaded).await;
        loaded.expect("an empty partition is loaded soon");
        fixture
    }

    /// Commits an offset for each partition of `t`. Returns the error codes.
    async fn commit(&self, version: i16, offsets: &[(i32, i64)], metadata: &str) -> Vec<i16> {
        let partition = |(index, offset): &(i32, i64)| {
            message!(OffsetCommitRequestPartition {
                partition_index: *index,
                committed_offset: *offset,
                committed_metadata: Some(metadata.into()),
            })
        };
        let partitions = offsets.iter().map(partition).collect();
        let topic = message!(OffsetCommitRequestTopic {
            name: "t".into(),
            topic_id: wire_id(self.topic),
            partitions
        });
        let request = message!(OffsetCommitRequest {
            group_id: GROUP.into(),
            topics: vec![topic]
        });
        let context = self.broker.context::<OffsetCommitRequest>(version);
        let response = self
            .broker
            .flushed(offset_commit::handle(&context, request))
            .await;
        let codes = response.topics[0].partitions.iter().map(|it| it.error_code);
        let codes = codes.collect();
        response.encode(version).expect("it fits the version");
        codes
    }

    /// Fetches the offsets of partitions of `t`.
    async fn fetch(&self, version: i16, partitions: &[i32]) -> Vec<Fetched> {
        let group = message!(OffsetFetchRequestGroup {
            group_id: GROUP.into(),
            topics: Some(vec![message!(OffsetFetchRequestTopics {
                name: "t".into(),
                topic_id: wire_id(self.topic),
                partition_indexes: partitions.to_vec()
            })])
        });
        let topic = message!(OffsetFetchRequestTopic {
            name: "t".into(),
            partition_indexes: partitions.to_vec()
        });
        let request = message!(OffsetFetchRequest {
            group_id: GROUP.into(),
            topics: Some(vec![topic]),
            groups: vec![group]
        });
        let fetched = self.send_fetch(version, request).await;
        fetched.expect("the groups are loaded")
    }

    /// Fetches all offsets of the group.
    async fn fetch_all(&self, version: i16) -> Result<Vec<Fetched>, i16> {
        let group = message!(OffsetFetchRequestGroup {
            group_id: GROUP.into(),
            topics: None
        });
        let request = message!(OffsetFetchRequest {
            group_id: GROUP.into(),
            topics: None,
            groups: vec![group]
        });
        self.send_fetch(version, request).await
    }

    async fn send_fetch(
        &self,
        version: i16,
        request: OffsetFetchRequest,
    ) -> Result<Vec<Fetched>, i16> {
        let context = self.broker.context::<OffsetFetchRequest>(version);
        let response = offset_fetch::handle(&context, request).await;
        let fetched = if version < 8 {
            let partitions = response.topics.iter().flat_map(|it| &it.partitions);
            let fetched = partitions
                .map(|it| (it.partition_index, it.committed_offset, it.error_code))
                .collect();
            (response.error_code == 0)
                .then_some(fetched)
                .ok_or(response.error_code)
        } else {
            let group = &response.groups[0];
            let partitions = group.topics.iter().flat_map(|it| &it.partitions);
            let fetched = partitions
                .map(|it| (it.partition_index, it.committed_offset, it.error_code))
                .collect();
            (group.error_code == 0)
                .then_some(fetched)
                .ok_or(group.error_code)
        };
        response.encode(version).expect("it fits the version");
        fetched
    }
}

#[tokio::test]
async fn committed_offsets_are_fetched_in_every_version() {
    let fixture = Fixture::start().await;
    for version in 2..=10 {
        let offset = i64::from(version);
        assert_eq!(fixture.commit(version, &[(0, offset)], "").await, [0]);
        assert_eq!(fixture.fetch(version, &[0]).await, [(0, offset, 0)]);
    }
    for version in 1..=10 {
        let fetched = fixture.fetch(version, &[1, 0, 1, 0, 7]).await;
        assert_eq!(
            fetched,
            [(1, -1, 0), (0, 10, 0), (7, -1, 0)],
            "version {version}: duplicates are answered once"
        );
    }
    for version in 2..=10 {
        assert_eq!(fixture.fetch_all(version).await, Ok(vec![(0, 10, 0)]));
    }
}

#[tokio::test]
async fn each_partition_of_a_commit_has_its_own_outcome() {
    let fixture = Fixture::start().await;
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let codes = fixture.commit(9, &[(0, 3), (2, 3), (-1, 3)], "").await;
    assert_eq!(codes, [0, unknown, unknown]);
    let limit = fixture.broker.broker.groups.options().offset_metadata_max;
    let too_large = fixture.commit(9, &[(0, 4)], &"x".repeat(limit + 1)).await;
    assert_eq!(too_large, [ErrorCode::OffsetMetadataTooLarge.code()]);
    assert_eq!(fixture.fetch(9, &[0]).await, [(0, 3, 0)]);
    // Java counts the characters, not the bytes.
    assert_eq!(fixture.commit(9, &[(0, 5)], &"ä".repeat(limit)).await, [0]);
}

#[tokio::test]
async fn an_unknown_topic_id_is_an_error() {
    let mut fixture = Fixture::start().await;
    fixture.topic = TopicId::from_uuid(uuid::Uuid::from_u128(5)).expect("it is not nil");
    let unknown = ErrorCode::UnknownTopicId.code();
    assert_eq!(fixture.commit(10, &[(0, 3)], "").await, [unknown]);
    assert_eq!(fixture.fetch(10, &[0]).await, [(0, -1, unknown)]);
}

#[tokio::test]
async fn deleted_offsets_are_gone() {
    let fixture = Fixture::start().await;
    fixture.commit(9, &[(0, 3), (1, 4)], "").await;
    let partitions =
        [0, 9].map(|partition_index| message!(OffsetDeleteRequestPartition { partition_index }));
    let topic = message!(OffsetDeleteRequestTopic {
        name: StrBytes::from("t"),
        partitions: partitions.to_vec()
    });
    let request = message!(OffsetDeleteRequest {
        group_id: GROUP.into(),
        topics: vec![topic]
    });
    let context = fixture.broker.context::<OffsetDeleteRequest>(0);
    let deletion = offset_delete::handle(&context, request);
    let response = fixture.broker.flushed(deletion).await;
    let codes: Vec<_> = response.topics[0]
        .partitions
        .iter()
        .map(|it| it.error_code)
        .collect();
    assert_eq!(codes, [0, ErrorCode::UnknownTopicOrPartition.code()]);
    assert_eq!(fixture.fetch(9, &[0, 1]).await, [(0, -1, 0), (1, 4, 0)]);
}

#[tokio::test]
async fn a_group_reads_a_topic_that_is_created_again_from_its_start() {
    let mut fixture = Fixture::start().await;
    assert_eq!(fixture.commit(9, &[(0, 50)], "").await, [0]);
    fixture.broker.delete_topic(fixture.topic);
    let by_id = fixture.commit(10, &[(0, 60)], "").await;
    assert_eq!(by_id, [ErrorCode::UnknownTopicOrPartition.code()]);
    assert_eq!(fixture.fetch_all(9).await, Ok(vec![]));
    fixture.topic = fixture.broker.node.create("t", 2);
    for version in [1, 7, 9, 10] {
        let fetched = fixture.fetch(version, &[0, 1]).await;
        assert_eq!(fetched, [(0, 0, 0), (1, 0, 0)]);
    }
    assert_eq!(fixture.commit(9, &[(0, 50)], "").await, [0]);
    assert_eq!(fixture.fetch(9, &[0]).await, [(0, 50, 0)]);
}
