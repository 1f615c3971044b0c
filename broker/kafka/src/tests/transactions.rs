//! Whole transactions, through the handlers of their APIs and with real logs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{ProducerEpoch, ProducerId, TopicId};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_coordinator::peers::proto;
use chronik_coordinator::peers::proto::transactions_server::Transactions as _;
use chronik_coordinator::transaction::TransactionService;
use chronik_coordinator::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use chronik_core::metadata::Command;
use chronik_core::stream::testing::batch;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_wire::create_partitions_request::CreatePartitionsTopic;
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_wire::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_wire::produce_response::PartitionProduceResponse;
use kafka_wire::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_wire::*;
use kafka_wire_core::KafkaEncode;

use crate::request_handler::{ApiRequest, ApiRequestHandler as _, ApiResponse, StartedRequest};
use crate::session::Session;
use crate::testing::{TestBroker, decoded, encoded, wire_id};

const ID: &str = "id";

/// A broker with the topic `t`, and a transactional producer.
struct Fixture {
    test: TestBroker,
    session: Arc<Session>,
    topic: TopicId,
    id: i64,
    epoch: i16,
}

pub(super) async fn wait_until(condition: impl AsyncFn() -> bool) {
    // Tokio's clock is paused, so that no timeout of the broker depends on the machine's load.
    let start = std::time::Instant::now();
    while !condition().await {
        assert!(
            start.elapsed() < Duration::from_mins(1),
            "the condition is not met"
        );
        tokio::task::yield_now().await;
    }
}

impl Fixture {
    async fn start() -> Self {
        Self::with(&[]).await
    }

    async fn with(settings: &[(&str, &str)]) -> Self {
        let test = TestBroker::with(settings);
        test.node.create(OFFSETS_TOPIC, 1);
        test.node.create(TRANSACTION_STATE_TOPIC, 1);
        let topic = test.node.create("t", 2);
        let mut fixture = Self {
            session: test.context::<ProduceRequest>(0).session,
            test,
            topic,
            id: -1,
            epoch: -1,
        };
        fixture.wait_until_loaded().await;
        (fixture.id, fixture.epoch) = fixture.init().await;
        fixture
    }

    async fn wait_until_loaded(&self) {
        let broker = &self.test.broker;
        let is_loaded =
            async || broker.groups.list().await.is_ok() && broker.transactions.list().await.is_ok();
        self.test.flushed(wait_until(is_loaded)).await;
    }

    async fn wait_for_markers(&self) {
        let has_ended = async || self.test.broker.transactions.metrics().await.open == 0;
        self.test.flushed(wait_until(has_ended)).await;
    }

    async fn reload_groups(&self) {
        let partition = self
            .test
            .node
            .partitions
            .by_name(OFFSETS_TOPIC, 0)
            .expect("it was created");
        self.test
            .broker
            .groups
            .runtime
            .elected(&partition, partition.led_epoch().expect("it leads"));
        self.wait_until_loaded().await;
    }

    async fn call<Q: KafkaRequest + KafkaEncode, R: KafkaResponse>(
        &self,
        version: i16,
        request: Q,
    ) -> R {
        let context = self.test.context::<Q>(version);
        let started = self.test.broker.start(ApiRequest {
            api: context.api,
            version,
            client_id: context.client_id,
            session: Arc::clone(&self.session),
            body: encoded(&request, version),
        });
        let response = async {
            match started.expect("the request is valid") {
                StartedRequest::Pipelined(response) => response.await,
                StartedRequest::Deferred(response) => response.await.await,
                StartedRequest::Serial(response) | StartedRequest::Cancellable(response) => {
                    response.await
                }
            }
        };
        let ApiResponse::Send(body) = self.test.flushed(response).await else {
            panic!("there is a response")
        };
        decoded(&body, version)
    }

    async fn init(&self) -> (i64, i16) {
        let request = message!(InitProducerIdRequest {
            transactional_id: Some(ID.into()),
            transaction_timeout_ms: 900_000
        });
        let response: InitProducerIdResponse = self.call(5, request).await;
        assert_eq!(response.error_code, 0);
        (response.producer_id, response.producer_epoch)
    }

    async fn add(&self, partitions: Vec<i32>) -> Vec<i16> {
        let topic = message!(AddPartitionsToTxnTopic {
            name: "t".into(),
            partitions
        });
        let request = message!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: ID.into(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic]
        });
        let response: AddPartitionsToTxnResponse = self.call(3, request).await;
        let results = &response.results_by_topic_v3_and_below[0].results_by_partition;
        results.iter().map(|it| it.partition_error_code).collect()
    }

    fn batch(&self, sequence: i32) -> Bytes {
        BatchBuilder::new(Compression::None)
            .transactional(
                ProducerId::new(self.id),
                ProducerEpoch::new(self.epoch),
                sequence,
            )
            .record(1000, None, Some(b"value"))
            .build()
    }

    /// Sends the first batch to partition 0, the second one to partition 1.
    async fn produce_all(
        &self,
        version: i16,
        batches: Vec<Bytes>,
    ) -> Vec<PartitionProduceResponse> {
        let partitions = (0..).zip(batches).map(|(index, batch)| {
            message!(PartitionProduceData {
                index,
                records: Some(batch)
            })
        });
        let topic = message!(TopicProduceData {
            name: "t".into(),
            partition_data: partitions.collect()
        });
        let request = message!(ProduceRequest {
            transactional_id: Some(ID.into()),
            acks: -1,
            topic_data: vec![topic]
        });
        let mut response: ProduceResponse = self.call(version, request).await;
        response.responses.remove(0).partition_responses
    }

    async fn produce(&self, version: i16, sequence: i32) -> i16 {
        self.produce_all(version, vec![self.batch(sequence)]).await[0].error_code
    }

    async fn end(&mut self, version: i16, committed: bool) -> i16 {
        let request = message!(EndTxnRequest {
            transactional_id: ID.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed
        });
        let response: EndTxnResponse = self.call(version, request).await;
        self.epoch = self.epoch.max(response.producer_epoch);
        self.wait_for_markers().await;
        response.error_code
    }

    async fn commit_offset(&self, version: i16, committed_offset: i64) -> i16 {
        let partitions = vec![message!(TxnOffsetCommitRequestPartition {
            committed_offset
        })];
        let topics = vec![message!(TxnOffsetCommitRequestTopic {
            name: "t".into(),
            topic_id: wire_id(self.topic),
            partitions
        })];
        let request = message!(TxnOffsetCommitRequest {
            transactional_id: ID.into(),
            group_id: "g".into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics
        });
        let response: TxnOffsetCommitResponse = self.call(version, request).await;
        response.topics[0].partitions[0].error_code
    }

    /// The offset and the error code.
    async fn committed(&self, require_stable: bool) -> (i64, i16) {
        let topic = message!(OffsetFetchRequestTopic {
            name: "t".into(),
            partition_indexes: vec![0]
        });
        let request = message!(OffsetFetchRequest {
            group_id: "g".into(),
            topics: Some(vec![topic]),
            require_stable
        });
        let response: OffsetFetchResponse = self.call(7, request).await;
        let partition = &response.topics[0].partitions[0];
        (partition.committed_offset, partition.error_code)
    }

    /// The last stable offset and the end of partition 0.
    fn offsets(&self) -> (i64, i64) {
        let offsets = self
            .test
            .node
            .partitions
            .by_name("t", 0)
            .expect("it was created")
            .offsets();
        (offsets.last_stable.get(), offsets.log_end.get())
    }
}

#[tokio::test(start_paused = true)]
async fn with_version_1_only_added_partitions_take_batches_until_the_transaction_ends() {
    let mut f = Fixture::start().await;
    let refused = [
        ErrorCode::OperationNotAttempted,
        ErrorCode::UnknownTopicOrPartition,
    ];
    assert_eq!(f.add(vec![0, 2]).await, refused.map(ErrorCode::code));
    assert_eq!(f.produce(10, 0).await, ErrorCode::InvalidTxnState.code());
    assert_eq!(f.add(vec![0]).await, [0]);
    let both = f.produce_all(11, vec![f.batch(0); 2]).await;
    assert_eq!(
        (both[0].error_code, both[1].error_code),
        (0, ErrorCode::TransactionAbortable.code())
    );
    assert_eq!(f.offsets(), (0, 1));
    assert_eq!(f.end(3, true).await, 0);
    assert_eq!(
        f.produce(10, 1).await,
        ErrorCode::InvalidTxnState.code(),
        "a late batch"
    );
    assert_eq!(f.offsets(), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn batches_behind_one_that_missed_the_coordinator_get_its_retriable_error() {
    let retry = ErrorCode::NotEnoughReplicas.code();
    for version in [10, 12] {
        let f = Fixture::start().await;
        assert_eq!(f.add(vec![0]).await, [0]);
        let state = f.test.node.partitions.by_name(TRANSACTION_STATE_TOPIC, 0);
        let state = state.expect("it was created");
        let coordinator = &f.test.broker.transactions.runtime;
        coordinator.resigned(state.index());
        assert_eq!(f.produce(version, 0).await, retry);
        coordinator.elected(&state, state.led_epoch().expect("it leads"));
        f.wait_until_loaded().await;
        assert_eq!(f.produce(version, 1).await, retry);
        assert_eq!(f.produce(version, 2).await, retry);
        for sequence in 0..3 {
            assert_eq!(f.produce(version, sequence).await, 0);
        }
        let gap = ErrorCode::OutOfOrderSequenceNumber.code();
        assert_eq!(f.produce(version, 4).await, gap);
        assert_eq!(f.offsets(), (0, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_an_unknown_producer_is_refused() {
    let mut f = Fixture::start().await;
    f.id += 9;
    let refused = f.produce_all(9, vec![f.batch(0), batch(1)]).await;
    assert_eq!(
        refused[0].error_code,
        ErrorCode::InvalidProducerIdMapping.code()
    );
    assert_eq!(
        (refused[0].base_offset, refused[0].log_start_offset),
        (-1, -1)
    );
    assert_eq!(
        refused[1].error_code, 0,
        "a plain batch needs no transaction"
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_producer_aborts_the_transaction_of_the_former_one_and_fences_it() {
    let mut f = Fixture::start().await;
    assert_eq!(f.produce(12, 0).await, 0);
    assert_eq!(f.init().await, (f.id, 2));
    assert_eq!(f.offsets(), (2, 2));
    assert_eq!(
        f.produce(12, 1).await,
        ErrorCode::InvalidProducerEpoch.code()
    );
    assert_eq!(
        f.commit_offset(5, 1).await,
        ErrorCode::InvalidProducerEpoch.code()
    );
    assert_eq!(f.end(1, true).await, ErrorCode::InvalidProducerEpoch.code());
    assert_eq!(f.end(5, true).await, ErrorCode::ProducerFenced.code());
}

#[tokio::test(start_paused = true)]
async fn offsets_count_from_the_commit_on_also_after_a_reload() {
    let mut f = Fixture::start().await;
    assert_eq!(
        f.commit_offset(3, 1).await,
        ErrorCode::InvalidTxnState.code()
    );
    let mut committed = -1;
    for (offset, commits, reloads) in [
        (1, false, false),
        (2, true, false),
        (3, false, true),
        (4, true, true),
    ] {
        assert_eq!(f.commit_offset(6, offset).await, 0);
        if reloads {
            f.reload_groups().await;
        }
        assert_eq!(f.committed(false).await, (committed, 0));
        assert_eq!(
            f.committed(true).await,
            (-1, ErrorCode::UnstableOffsetCommit.code())
        );
        assert_eq!(f.end(5, commits).await, 0);
        if commits {
            committed = offset;
        }
        assert_eq!(f.committed(true).await, (committed, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_topic_with_the_name_of_a_deleted_one_gets_no_marker() {
    let mut f = Fixture::start().await;
    assert_eq!(f.produce(12, 0).await, 0);
    // The deletion blocks until the WAL is flushed.
    std::thread::scope(|scope| {
        let deletion = scope.spawn(|| f.test.node.command(Command::DeleteTopic(f.topic)));
        while !deletion.is_finished() {
            f.test.node.flush();
            std::thread::yield_now();
        }
    });
    assert_ne!(f.test.node.create("t", 1), f.topic);
    assert_eq!(f.end(5, true).await, 0);
    assert_eq!(f.offsets(), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_marker_that_arrives_after_its_repetition_does_not_end_the_next_transaction() {
    let f = Fixture::start().await;
    let service = TransactionService::new(f.test.broker.transactions.clone());
    let send = async |abandoned_calls, leader_epoch| {
        let partition = Some(proto::Partition {
            topic_id: f.topic.to_bytes().to_vec().into(),
            index: 0,
        });
        let request = proto::WriteMarkersRequest {
            producer: Some(proto::Producer { id: f.id, epoch: 0 }),
            targets: vec![proto::MarkerTarget {
                partition,
                leader_epoch,
            }],
            abandoned_calls,
            ..Default::default()
        };
        let response = f
            .test
            .flushed(service.write_markers(tonic::Request::new(request)))
            .await;
        response.expect("the request is valid").into_inner().codes[0]
    };
    assert_eq!(send(1, 0).await, 0);
    assert_eq!((f.add(vec![0]).await, f.produce(10, 0).await), (vec![0], 0));
    assert_ne!(send(0, 0).await, 0);
    assert_ne!(send(1, 1).await, 0, "for another leader epoch");
    assert_eq!(f.offsets(), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn administrators_see_an_open_transaction() {
    let f = Fixture::start().await;
    assert_eq!(f.add(vec![1]).await, [0]);
    for (state, pattern, count) in [("Ongoing", "i.", 1), ("Ongoing", "i", 0), ("Empty", "", 0)] {
        let request = message!(ListTransactionsRequest {
            state_filters: vec![state.into(), "Odd".into()],
            transactional_id_pattern: Some(pattern.into())
        });
        let listed: ListTransactionsResponse = f.call(2, request).await;
        assert_eq!(
            (
                listed.transaction_states.len(),
                listed.unknown_state_filters.len()
            ),
            (count, 1)
        );
    }
    let request = message!(DescribeTransactionsRequest {
        transactional_ids: vec![ID.into(), "other".into()]
    });
    let described: DescribeTransactionsResponse = f.call(0, request).await;
    assert_eq!(described.transaction_states[0].topics[0].partitions, [1]);
    assert_eq!(
        described.transaction_states[1].error_code,
        ErrorCode::TransactionalIdNotFound.code()
    );
}

#[tokio::test]
async fn a_share_group_is_not_found_by_any_version_of_a_transactional_commit() {
    let f = Fixture::start().await;
    let join = message!(ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(vec!["missing".into()]),
    });
    let joined: ShareGroupHeartbeatResponse = f.call(1, join).await;
    assert_eq!(joined.error_code, 0);
    for version in [6, 5, 0] {
        let error = f.commit_offset(version, 1).await;
        assert_eq!(error, ErrorCode::GroupIdNotFound.code(), "{version}");
    }
}

#[tokio::test]
async fn the_topic_of_transactions_is_neither_deleted_nor_extended() {
    let f = Fixture::start().await;
    let request = message!(DeleteTopicsRequest {
        topic_names: vec![TRANSACTION_STATE_TOPIC.into()],
        timeout_ms: 1
    });
    let deleted: DeleteTopicsResponse = f.call(5, request).await;
    let topics = vec![message!(CreatePartitionsTopic {
        name: TRANSACTION_STATE_TOPIC.into(),
        count: 2,
        assignments: None
    })];
    let extended: CreatePartitionsResponse = f
        .call(
            3,
            message!(CreatePartitionsRequest {
                topics,
                timeout_ms: 1
            }),
        )
        .await;
    assert_eq!(
        [
            deleted.responses[0].error_code,
            extended.results[0].error_code
        ],
        [ErrorCode::InvalidTopicException.code(); 2]
    );
}

#[tokio::test(start_paused = true)]
async fn without_verification_only_batches_of_version_2_reach_the_coordinator() {
    for (version, open) in [(11, 0), (12, 1)] {
        let f = Fixture::with(&[("transaction.partition.verification.enable", "false")]).await;
        assert_eq!(f.produce(version, 0).await, 0);
        assert_eq!(f.test.broker.transactions.metrics().await.open, open);
    }
}

/// Verified with Apache Kafka 4.4.0.
#[tokio::test]
async fn empty_and_repeated_parts_of_requests_are_not_answered() {
    let fixture = Fixture::start().await;
    let topics = vec![message!(TxnOffsetCommitRequestTopic { name: "t".into() })];
    let response: TxnOffsetCommitResponse = fixture
        .call(5, message!(TxnOffsetCommitRequest { topics }))
        .await;
    assert_eq!(response.topics, []);
    let markers = vec![Default::default()];
    let response: WriteTxnMarkersResponse = fixture
        .call(1, message!(WriteTxnMarkersRequest { markers }))
        .await;
    assert_eq!(response.markers, []);
    let state_filters = vec!["Other".into(); 2];
    let response: ListTransactionsResponse = fixture
        .call(0, message!(ListTransactionsRequest { state_filters }))
        .await;
    assert_eq!(response.unknown_state_filters.len(), 1);
}

#[tokio::test]
async fn before_the_upgrade_there_is_no_new_coordinator_and_no_topic_for_one() {
    let test = TestBroker::at_first_version();
    let topic = test.node.create("t", 1);
    let fixture = Fixture {
        session: test.context::<ProduceRequest>(0).session,
        test,
        topic,
        id: -1,
        epoch: -1,
    };
    for (key_type, key) in [(1, ID), (2, "group:AAAAAAAAAAAAAAAAAAAAAg:0")] {
        let request = message!(FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![key.into()]
        });
        let response: FindCoordinatorResponse = fixture.call(6, request).await;
        assert_eq!(
            response.coordinators[0].error_code,
            ErrorCode::InvalidRequest.code()
        );
    }
    let request = message!(InitProducerIdRequest {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: 1000
    });
    let response: InitProducerIdResponse = fixture.call(5, request).await;
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
    assert_eq!(fixture.test.broker.metadata.image().topic_count(), 0);
}
