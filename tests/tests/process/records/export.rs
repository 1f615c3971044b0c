//! What `consume` exports, `produce` imports without loss.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_client::NetworkClient;
use chronik_client::consumer::Consumer;
use chronik_client::offsets::{OffsetSpec, list_offsets};
use chronik_client::producer::{Producer, ProducerOptions};
use chronik_client::records::ProducerRecord;
use chronik_client::units::Time;
use chronik_tests::clients::create_producer;
use chronik_tests::{Node, SeededRng, WAIT_TIMEOUT, env_number};
use rdkafka::producer::{FutureRecord, Producer as _};
use serde_json::{Value, json};

use super::{expect, run};

const PARTITIONS: i32 = 3;

/// The records of each partition.
type Contents = BTreeMap<i32, Vec<ProducerRecord>>;

fn arbitrary_bytes(rng: &mut SeededRng) -> Bytes {
    const TEXTS: [&str; 7] = [
        "",
        "h",
        "null",
        "AA==",
        "\r\n",
        "\u{feff}\0\"\\",
        "ü😀\u{fffd}",
    ];
    let length = 1 << rng.below(12);
    match rng.below(2) {
        0 => rng.bytes(length).into(),
        _ => TEXTS[rng.below(TEXTS.len())].into(),
    }
}

fn arbitrary_record(rng: &mut SeededRng) -> ProducerRecord {
    let nullable = |rng: &mut SeededRng| (rng.below(4) > 0).then(|| arbitrary_bytes(rng));
    let headers = (0..rng.below(5)).map(|_| (arbitrary_bytes(rng), nullable(rng)));
    ProducerRecord {
        headers: headers.collect(),
        key: nullable(rng),
        value: nullable(rng),
        timestamp_ms: [-1, 0, 1, Time::now().ms() - rng.below(1 << 40) as i64][rng.below(4)],
    }
}

async fn write(client: &Arc<NetworkClient>, topic: &str, contents: &Contents) {
    let options = ProducerOptions::default();
    let producer = Producer::open(Arc::clone(client), topic, options, Arc::new(|_| ()));
    let producer = producer.await.unwrap();
    for (partition, records) in contents {
        for record in records {
            producer.send_to(*partition, record.clone()).await.unwrap();
        }
    }
    producer.close().await.unwrap();
}

async fn read(client: &Arc<NetworkClient>, topic: &str) -> Contents {
    let partitions: Vec<_> = (0..PARTITIONS).map(|it| (topic.to_owned(), it)).collect();
    let list = |spec| list_offsets(client, &partitions, spec);
    let mut consumer = Consumer::new(Arc::clone(client));
    consumer.fail_if_unavailable();
    consumer.assign(list(OffsetSpec::Earliest).await.unwrap());
    consumer.stop_at(list(OffsetSpec::Latest).await.unwrap());
    let mut contents = Contents::new();
    while !consumer.is_at_end() {
        for polled in consumer.poll().await.unwrap() {
            let records = polled.records.into_iter().map(|it| ProducerRecord {
                key: it.key,
                value: it.value,
                headers: it.headers,
                timestamp_ms: it.timestamp_ms,
            });
            contents
                .entry(polled.partition.1)
                .or_default()
                .extend(records);
        }
    }
    contents
}

#[tokio::test]
async fn arbitrary_records_are_the_same_after_an_export_and_an_import() {
    let node = Node::start_with(&[("log.retention.ms", "-1")]);
    let client = NetworkClient::connect(&node.bootstrap()).await.unwrap();
    let first_seed = env_number("CHRONIK_SEED", 1);
    for (seed, codec) in (first_seed..).zip(["none", "gzip", "snappy", "lz4", "zstd"]) {
        let mut rng = SeededRng::new(seed);
        let records = |partition| {
            (
                partition,
                (0..60).map(|_| arbitrary_record(&mut rng)).collect(),
            )
        };
        let contents: Contents = (0..PARTITIONS).map(records).collect();
        let (original, copy) = (format!("original-{seed}"), format!("copy-{seed}"));
        node.create_topic(&original, PARTITIONS, 1);
        node.create_topic(&copy, PARTITIONS, 1);
        write(&client, &original, &contents).await;
        let export = format!("consume {original} --from-beginning -e --output json");
        let exported = run(&node, &export, "").expect_success();
        let import = format!("produce {copy} --input json --keep-partitions -z {codec}");
        run(&node, &import, &exported).expect_success();
        assert!(read(&client, &copy).await == contents, "seed {seed}");
    }
}

#[test]
fn binary_values_of_another_client_are_exported_as_base64() {
    let node = Node::start_default();
    let producer = create_producer(&node, &[]);
    for value in [b"\0\0\0\0\x01\x80", b"\0\0\0\0\x01\xfe"] {
        let record = FutureRecord::to("t").key("k").payload(value);
        drop(producer.send_result(record).expect("the queue has room"));
    }
    producer.flush(WAIT_TIMEOUT).expect("they are written");
    let export = "consume t --from-beginning --exit-at-end --output json";
    let exported = run(&node, export, "").expect_success();
    let fields = |line| {
        let record: Value = serde_json::from_str(line).unwrap();
        json!([record["key"], record["value"], record["value_encoding"]])
    };
    assert_eq!(
        exported.lines().map(fields).collect::<Vec<_>>(),
        [
            json!(["k", "AAAAAAGA", "base64"]),
            json!(["k", "AAAAAAH+", "base64"])
        ]
    );

    expect(
        run(&node, "produce lines", &exported),
        0,
        &["use --input json"],
    );
    let cut = &exported[..exported.len() - 9];
    let cause = "line 2: the input ends in the middle of this record; written: only record 1";
    expect(run(&node, "produce cut --input json", cut), 1, &[cause]);
}
