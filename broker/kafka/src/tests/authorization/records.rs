//! Producers and consumers: the fewest ACLs that they need, and what a revocation does to them.

use std::pin::pin;

use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use futures::FutureExt as _;
use kafka_wire::*;
use prometheus_client::registry::Registry;

use super::requests::Requests;
use super::*;

const NONE: [i16; 0] = [];

impl Fixture {
    pub(super) fn requests(&self, version: i16) -> Requests {
        Requests {
            version,
            topic_id: self.topic_id,
        }
    }
}

fn has_records(response: &FetchResponse) -> bool {
    let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
    partitions.any(|it| {
        it.records
            .as_ref()
            .is_some_and(|records| !records.is_empty())
    })
}

#[tokio::test]
async fn a_producer_needs_write_on_its_topic_for_each_request() {
    let f = Fixture::start().await;
    let alice = f.connect("alice");
    let init = message!(InitProducerIdRequest {
        transactional_id: None
    });
    assert_eq!(alice.errors(5, init.clone()).await, [CLUSTER_DENIED]);
    f.allow(&["write topic t"]);
    assert_eq!(alice.errors(13, Requests::metadata(&["t"])).await, NONE);
    assert_eq!(alice.errors(5, init.clone()).await, NONE);
    let produce = |version| f.requests(version).produce(batch(1));
    for version in [12, 13] {
        assert_eq!(alice.errors(version, produce(version)).await, NONE);
    }
    assert_eq!(
        alice.errors(18, f.requests(18).fetch()).await,
        [TOPIC_DENIED]
    );

    f.revoke("write topic t");
    assert_eq!(alice.errors(13, produce(13)).await, [TOPIC_DENIED]);
    let mut without_acks = produce(13);
    without_acks.acks = 0;
    let response = alice
        .send(&api_spec::APIS[0], 13, encoded(&without_acks, 13))
        .await;
    assert!(
        matches!(response, ApiResponse::CloseConnection),
        "{response:?}"
    );
    f.allow(&["idempotent-write cluster kafka-cluster"]);
    assert_eq!(alice.errors(5, init).await, NONE);

    let (mut registry, mut text) = (Registry::default(), String::new());
    f.test.broker.audit.register(&mut registry);
    prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
    let writes = r#"denials_total{resource_type="TOPIC",operation="WRITE"} 2"#;
    assert!(text.contains(writes), "{text}");
}

#[tokio::test]
async fn a_transactional_application_needs_its_id_its_group_and_its_topics() {
    let f = Fixture::start().await;
    f.allow(&["write transactional-id id", "write topic t", "read topic t"]);
    let alice = f.connect("alice");
    let find = message!(FindCoordinatorRequest {
        key_type: 1,
        coordinator_keys: vec!["id".into(), "other".into()]
    });
    assert_eq!(alice.errors(6, find).await, [TRANSACTIONAL_ID_DENIED]);
    let InitProducerIdResponse {
        producer_id,
        producer_epoch,
        ..
    } = alice.call(5, Requests::init_transactions()).await;
    let produce = |id: &str| {
        let records = BatchBuilder::new(Compression::None)
            .transactional(
                ProducerId::new(producer_id),
                ProducerEpoch::new(producer_epoch),
                0,
            )
            .record(1000, None, Some(b"value"));
        let mut request = f.requests(13).produce(records.build());
        request.transactional_id = Some(id.into());
        request
    };
    assert_eq!(
        alice.errors(13, produce("other")).await,
        [TRANSACTIONAL_ID_DENIED]
    );
    assert_eq!(alice.errors(13, produce("id")).await, NONE);

    let add = message!(AddOffsetsToTxnRequest {
        transactional_id: "id".into(),
        group_id: "g".into()
    });
    assert_eq!(alice.errors(4, add).await, [GROUP_DENIED]);
    let mut commit = f.requests(5).commit_in_transaction();
    (commit.producer_id, commit.producer_epoch) = (producer_id, producer_epoch);
    assert_eq!(alice.errors(5, commit.clone()).await, [GROUP_DENIED]);
    f.allow(&["read group g"]);
    assert_eq!(alice.errors(5, commit).await, NONE);

    let describe = message!(DescribeTransactionsRequest {
        transactional_ids: vec!["id".into()]
    });
    let described = alice.call(0, describe).await;
    let topics = described.transaction_states[0].topics.iter();
    assert_eq!(
        topics.map(|it| it.topic.as_str()).collect::<Vec<_>>(),
        ["t"]
    );
    for (user, count) in [("alice", 1), ("bob", 0)] {
        let listed = f
            .connect(user)
            .call(2, ListTransactionsRequest::default())
            .await;
        assert_eq!(listed.transaction_states.len(), count);
    }
    let end = message!(EndTxnRequest {
        transactional_id: "id".into(),
        producer_id,
        producer_epoch,
        committed: true
    });
    assert_eq!(alice.errors(5, end).await, NONE);
}

#[tokio::test]
async fn a_fetch_session_has_one_owner_and_ends_with_its_right() {
    let f = Fixture::start().await;
    f.allow(&["read topic t"]);
    let alice = f.connect("alice");
    let mut open = f.requests(18).fetch();
    open.session_epoch = 0;
    let opened = alice.call(18, open).await;
    assert!(has_records(&opened));
    let session_id = opened.session_id;
    let next = |session_epoch| {
        message!(FetchRequest {
            session_id,
            session_epoch
        })
    };

    let admin = f.connect("admin");
    let not_found = ErrorCode::FetchSessionIdNotFound.code();
    assert_eq!(admin.errors(18, next(1)).await, [not_found]);
    // This would close a session of its own.
    assert_eq!(admin.errors(18, next(-1)).await, NONE);
    assert!(has_records(&alice.call(18, next(1)).await));

    f.revoke("read topic t");
    let response = alice.call(18, next(2)).await;
    assert_eq!(
        (errors(&response), has_records(&response)),
        (vec![TOPIC_DENIED], false)
    );
}

#[tokio::test]
async fn a_fetch_that_waits_gets_no_records_after_a_revocation() {
    let f = Fixture::start().await;
    f.allow(&["read topic t"]);
    let alice = f.connect("alice");
    let mut request = f.requests(18).fetch();
    request.max_wait_ms = i32::MAX;
    request.topics[0].partitions[0].fetch_offset = 3;
    let mut waiting = pin!(alice.call(18, request));
    assert!((&mut waiting).now_or_never().is_none());
    f.revoke("read topic t");
    f.append();
    let response = waiting.await;
    assert_eq!(
        (errors(&response), has_records(&response)),
        (vec![TOPIC_DENIED], false)
    );
}

#[tokio::test]
async fn a_consumer_cannot_fetch_as_a_broker() {
    let f = Fixture::start().await;
    f.allow(&["read topic t"]);
    let mut request = f.requests(12).fetch();
    request.replica_id = 1;
    assert_eq!(f.connect("alice").errors(12, request).await, [TOPIC_DENIED]);
}

#[tokio::test]
async fn a_share_session_ends_with_its_rights_also_while_it_waits() {
    for (right, denial) in [
        ("read topic t", TOPIC_DENIED),
        ("read group g", GROUP_DENIED),
    ] {
        let f = Fixture::start().await;
        f.allow(&["read topic t", "read group g"]);
        let alice = f.connect("alice");
        assert_eq!(alice.errors(0, Requests::reset_share_group()).await, NONE);
        let fetch = |epoch| {
            let mut request = f.requests(2).share_fetch(epoch);
            request.max_wait_ms = i32::MAX;
            alice.call(2, request)
        };
        let acquired = |response: &ShareFetchResponse| {
            response.responses[0].partitions[0].acquired_records.len()
        };
        assert_eq!(acquired(&fetch(0).await), 1);

        let mut waiting = pin!(fetch(1));
        assert!((&mut waiting).now_or_never().is_none());
        f.revoke(right);
        f.append();
        let response = waiting.await;
        assert_eq!(
            (errors(&response), acquired(&response)),
            (vec![TOPIC_DENIED], 0)
        );
        assert_eq!(errors(&fetch(2).await), [denial]);
    }
}
