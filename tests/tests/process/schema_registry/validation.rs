//! Topics that refuse records without a registered schema. `tests/clients` has the serializers.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_base::record::{BatchBuilder, Compression};
use chronik_tests::clients::{create_consumer, create_producer, receive_records};
use chronik_tests::console::{CONSOLE, ConsoleClient};
use chronik_tests::raw_connection::{RawConnection, produce};
use chronik_tests::registry::REGISTRY;
use chronik_tests::{Cluster, Node, Release, WAIT_TIMEOUT, wait_until};
use rdkafka::consumer::Consumer as _;
use rdkafka::producer::FutureRecord;

use super::faults::Stop;
use super::{client, start};
use crate::limits::metric;

const VALIDATES: &str = "confluent.value.schema.validation=true";
const NOT_ENOUGH_REPLICAS: i16 = 19;
const INVALID_RECORD: i16 = 87;

fn value(id: i64, text: &str) -> Vec<u8> {
    [&[0][..], &(id as i32).to_be_bytes(), text.as_bytes()].concat()
}

/// Sends a batch with these ids to the topic `t`, and returns the error code.
fn send(connection: &mut RawConnection, ids: impl IntoIterator<Item = i64>) -> i16 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let add =
        |batch: BatchBuilder, id| batch.record(now.as_millis() as i64, None, Some(&value(id, "")));
    let batch = ids
        .into_iter()
        .fold(BatchBuilder::new(Compression::None), add);
    produce(connection, "t", &batch.build())
}

/// Like a client, it sends the batch again after a retriable error.
fn verdict(connection: &mut RawConnection, id: i64) -> i16 {
    chronik_tests::wait_for("a verdict", || {
        Some(send(connection, [id])).filter(|it| [0, INVALID_RECORD].contains(it))
    })
}

fn run(node: &Node, command: &str) -> chronik_tests::CommandOutput {
    node.run_with_input(&command.split(' ').collect::<Vec<_>>(), "{\"a\":1}\n")
}

/// Returns the node that leads `_schemas`, and another one, which has the only replica of `t`.
fn create_topic_beside_the_registry(cluster: &Cluster) -> (usize, usize) {
    assert_eq!(client(&cluster[0]).register("t-value", "a"), Ok(1));
    cluster.wait_until_in_sync(0, "_schemas");
    let registry = cluster.partition_leader(0, "_schemas", 0);
    let other = (registry + 1) % 3;
    run(
        &cluster[other],
        &format!("topic create t --partitions 1 --replication-factor 1 --config {VALIDATES}"),
    )
    .expect_success();
    cluster.start_reassignment(&[("t", 0, &[other])]);
    cluster.wait_for_partitions(other, "t", "the move", |it| {
        it.replicas == [other] && it.leader == Some(other)
    });
    (registry, other)
}

#[test]
fn the_setting_needs_the_registry_and_the_refused_client_is_named() {
    let cluster = start(1, &[REGISTRY[0], CONSOLE]);
    let node = &cluster[0];
    let refused = run(node, &format!("topic create t --config {VALIDATES}"));
    assert!(
        refused
            .stderr
            .contains("chronik.schema.registry.enable is false"),
        "{refused:?}"
    );
    run(
        node,
        "broker config --set chronik.schema.registry.enable=true",
    )
    .expect_success();
    run(
        node,
        &format!("topic create t --partitions 1 --config {VALIDATES}"),
    )
    .expect_success();

    // The registry has no topic yet.
    let mut connection = RawConnection::open(node);
    assert_eq!(verdict(&mut connection, 1), INVALID_RECORD);
    let registry = client(node);
    assert_eq!(registry.register("t-value", "a"), Ok(1));
    assert_eq!(registry.register("other-value", "b"), Ok(2));
    assert_eq!(
        [1, 2, 3].map(|id| verdict(&mut connection, id)),
        [0, INVALID_RECORD, INVALID_RECORD]
    );
    let url = format!("--schema-registry http://{}", registry.address);
    run(node, &format!("produce t --value-schema t-value {url}")).expect_success();
    let refused = run(node, "produce t");
    assert!(
        refused.stderr.contains("The value has no schema id"),
        "{refused:?}"
    );

    let refusals = ConsoleClient::new(node).get("/api/v1/refusals").body;
    for text in [
        "a value has no schema id",
        "is not registered under the subject t-value",
        "records for topic t",
        r#""client_id":"chronik"#,
    ] {
        assert!(refusals.contains(text), "{text}: {refusals}");
    }
    wait_until("the log line", || {
        !node
            .log_lines_containing("The value has the schema id 1, which is not registered")
            .is_empty()
    });

    run(
        node,
        "broker config --set chronik.schema.registry.enable=false",
    )
    .expect_success();
    assert_eq!(
        [1, 2].map(|id| send(&mut connection, [id])),
        [0, NOT_ENOUGH_REPLICAS]
    );
    let refusals = ConsoleClient::new(node).get("/api/v1/refusals").body;
    assert!(
        refusals.contains("The schema registry is off"),
        "{refusals}"
    );
    run(node, "topic config t --set retention.ms=3600000").expect_success();
    run(
        node,
        "topic config t --set confluent.value.schema.validation=false",
    )
    .expect_success();
    wait_until("the topic to accept any record", || {
        send(&mut connection, [2]) == 0
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn known_ids_pass_while_the_registry_has_no_leader_and_others_are_retried_in_order() {
    const RECORDS: usize = 200;
    // With one replica the registry stays away until its node is back.
    let mut cluster = start(
        3,
        &[
            REGISTRY[0],
            REGISTRY[1],
            ("offsets.topic.replication.factor", "1"),
        ],
    );
    let (registry, other) = create_topic_beside_the_registry(&cluster);
    assert_eq!(client(&cluster[other]).register("t-value", "b"), Ok(2));
    let mut connection = RawConnection::open(&cluster[other]);
    assert_eq!(verdict(&mut connection, 1), 0);
    let producer = create_producer(&cluster[other], &[("batch.num.messages", "1")]);

    for signal in ["STOP", "KILL"] {
        cluster[registry].signal(signal);
        for _ in 0..3 {
            let errors = [1, 2, 3].map(|id| send(&mut connection, [id]));
            assert_eq!(
                errors,
                [0, NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS],
                "{signal}"
            );
        }
    }
    // Only the first of these batches has to wait for the registry.
    let texts: Vec<String> = (0..RECORDS).map(|it| it.to_string()).collect();
    let deliveries: Vec<_> = (texts.iter().enumerate())
        .map(|(index, text)| {
            let value = value(if index == 0 { 2 } else { 1 }, text);
            producer
                .send_result(FutureRecord::<(), _>::to("t").payload(&value))
                .unwrap()
        })
        .collect();
    let failures = || {
        metric(
            &cluster[other],
            r#"kafka_server_brokertopicmetrics_failedproducerequests_total{topic="t"}"#,
        )
    };
    let before = failures();
    wait_until("the producer to be refused", || failures() > before + 2);
    cluster[registry].wait_for_exit();
    cluster[registry].start();
    for delivery in deliveries {
        tokio::time::timeout(WAIT_TIMEOUT, delivery)
            .await
            .unwrap()
            .unwrap()
            .unwrap();
    }
    assert_eq!(verdict(&mut connection, 3), INVALID_RECORD);

    let consumer = create_consumer(&cluster[other], "g");
    consumer.subscribe(&["t"]).unwrap();
    let stored = receive_records(&consumer, 7 + RECORDS).await;
    let stored: Vec<&str> = stored[7..].iter().map(|it| &it.value[5..]).collect();
    assert_eq!(stored, texts);
}

#[test]
fn a_new_schema_is_never_refused_beside_a_flood_of_unknown_ids_or_in_a_failover() {
    const CLIENTS: i64 = 20;
    let mut cluster = start(3, &REGISTRY);
    let (leader, other) = create_topic_beside_the_registry(&cluster);
    let (is_done, refusals) = (AtomicBool::new(false), AtomicUsize::new(0));
    let (registry, mut careful) = (
        client(&cluster[other]),
        RawConnection::open(&cluster[other]),
    );
    let careless: Vec<_> = (0..CLIENTS)
        .map(|_| RawConnection::open(&cluster[other]))
        .collect();
    std::thread::scope(|scope| {
        let _stop = Stop(&is_done);
        for (number, mut connection) in (1..).zip(careless) {
            let (is_done, refusals) = (&is_done, &refusals);
            scope.spawn(move || {
                let mut unknown = number * 100_000_000..;
                while !is_done.load(Ordering::Relaxed) {
                    let error = send(&mut connection, unknown.by_ref().take(100));
                    assert!(
                        [INVALID_RECORD, NOT_ENOUGH_REPLICAS].contains(&error),
                        "{error}"
                    );
                    refusals.fetch_add((error == INVALID_RECORD).into(), Ordering::Relaxed);
                }
            });
        }
        for round in 0..10 {
            let before = refusals.load(Ordering::Relaxed);
            wait_until("the flood", || refusals.load(Ordering::Relaxed) > before);
            let id = chronik_tests::wait_for("an id", || {
                registry.register("t-value", &format!("f{round}")).ok()
            });
            if round == 5 {
                cluster[leader].kill();
            }
            assert_eq!(verdict(&mut careful, id), 0, "{round}");
        }
    });
}

#[test]
fn the_setting_waits_for_the_upgrade() {
    // The only release with a registry that does not have the setting.
    let Some(earlier) = Release::V0_3.binary() else {
        return;
    };
    let mut cluster = Cluster::build(1, |_, node| node.set_all(&REGISTRY));
    cluster[0].change_binary(Some(earlier));
    cluster.start_all();
    assert_eq!(client(&cluster[0]).register("t-value", "a"), Ok(1));
    cluster[0].stop();
    cluster[0].change_binary(None);
    cluster[0].start();
    let create = format!("topic create t --partitions 1 --config {VALIDATES}");
    let refused = run(&cluster[0], &create);
    assert!(
        refused.stderr.contains("needs cluster version 6"),
        "{refused:?}"
    );
    cluster.administer(&["upgrade"]).expect_success();
    run(&cluster[0], &create).expect_success();
    let mut connection = RawConnection::open(&cluster[0]);
    assert_eq!(
        [1, 2].map(|id| verdict(&mut connection, id)),
        [0, INVALID_RECORD]
    );
}
