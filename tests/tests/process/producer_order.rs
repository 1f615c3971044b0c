//! The batches of an idempotent producer are stored in order and once, also if the partition does not know
//! the producer, or has evicted it.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_tests::clients::{create_producer, create_transactional_producer};
use chronik_tests::raw_connection::{RawConnection, api_key, produce, read_i16};
use chronik_tests::{Node, WAIT_TIMEOUT, java, wait_until};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};

use crate::limits::metric;

const TOPIC: &str = "ordered";
const STATES: &str = r#"chronik_limit_used{limit="producer_states"}"#;

fn read_request(client: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    client.read_exact(&mut length)?;
    let mut request = length.to_vec();
    request.resize(4 + u32::from_be_bytes(length) as usize, 0);
    client.read_exact(&mut request[4..])?;
    Ok(request)
}

/// Passes requests on. The first Produce request of all connections is held until the next one is on its
/// way, and `text` in it gets another first letter.
fn forward(
    mut client: TcpStream,
    mut node: TcpStream,
    text: &str,
    is_done: &AtomicBool,
) -> io::Result<()> {
    let mut held = Vec::new();
    loop {
        let mut request = read_request(&mut client)?;
        let is_produce = read_i16(&request, 4) == api_key::PRODUCE;
        if is_produce && !is_done.swap(true, Ordering::SeqCst) {
            let at = request
                .windows(text.len())
                .position(|it| it == text.as_bytes());
            request[at.expect("the request has the text")] = b'x';
            held = request;
        } else if is_produce || held.is_empty() {
            node.write_all(&[std::mem::take(&mut held), request].concat())?;
        } else {
            held.extend(request);
        }
    }
}

/// A node that refuses the first batch that it gets, because `text` in its request is changed.
fn node_that_refuses_first_batch(text: &'static str) -> Node {
    let mut node = Node::start_default();
    node.create_topic(TOPIC, 1, 1);
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    node.stop();
    node.change_setting("advertised_addr", &proxy.local_addr().unwrap().to_string());
    node.start();
    let (address, is_done) = (node.bootstrap(), Arc::new(AtomicBool::new(false)));
    thread::spawn(move || {
        for client in proxy.incoming().map_while(Result::ok) {
            let Ok(node) = TcpStream::connect(&address) else {
                return;
            };
            let (mut from, mut to) = (node.try_clone().unwrap(), client.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
            let is_done = Arc::clone(&is_done);
            thread::spawn(move || forward(client, node, text, &is_done));
        }
    });
    node
}

/// Sends all values at once, and asserts that each is reported as delivered.
async fn deliver(producer: &FutureProducer, values: &[&str]) {
    let send = |value: &&str| {
        let record = FutureRecord::<(), _>::to(TOPIC).payload(*value);
        producer.send_result(record).unwrap()
    };
    for delivery in values.iter().map(send).collect::<Vec<_>>() {
        let delivery = tokio::time::timeout(WAIT_TIMEOUT, delivery).await;
        delivery.unwrap().unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn librdkafkas_first_batch_is_not_lost_if_it_arrives_before_its_topic() {
    let node = node_that_refuses_first_batch(TOPIC);
    let producer = create_producer(&node, &[("batch.num.messages", "1")]);
    deliver(&producer, &["a", "b", "c"]).await;
    assert_eq!(node.consume_all(TOPIC), "a\nb\nc\n");
}

#[test]
fn javas_first_batch_is_not_overtaken_if_it_arrives_with_a_wrong_checksum() {
    if !java::is_installed_or_skip() {
        return;
    }
    let node = node_that_refuses_first_batch("first");
    let mut producer = java::kafka_tool("kafka-console-producer")
        .args(["--bootstrap-server", &node.bootstrap(), "--topic", TOPIC])
        .args(["--command-property", "acks=all"])
        .args(["--command-property", "batch.size=1"])
        .args(["--command-property", "request.timeout.ms=30000"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = "first\nsecond\nthird\n";
    (producer.stdin.take().unwrap().write_all(lines.as_bytes())).unwrap();
    assert!(producer.wait().unwrap().success());
    assert_eq!(node.consume_all(TOPIC), lines);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn librdkafka_goes_on_in_order_after_its_state_has_expired() {
    let node = Node::start_with(&[
        ("producer.id.expiration.ms", "1000"),
        ("log.retention.check.interval.ms", "100"),
    ]);
    node.create_topic(TOPIC, 1, 1);
    let producer = create_producer(&node, &[("batch.num.messages", "1")]);
    let transactional = create_transactional_producer(&node, "id");
    for values in [["a", "b", "c"], ["d", "e", "f"]] {
        wait_until("the expiry", || metric(&node, STATES) == 0);
        deliver(&producer, &values).await;
        transactional.begin_transaction().unwrap();
        deliver(&transactional, &["t"]).await;
        transactional.commit_transaction(WAIT_TIMEOUT).unwrap();
    }
    assert_eq!(node.consume_all(TOPIC), "a\nb\nc\nt\nd\ne\nf\nt\n");
}

#[test]
fn the_retry_of_an_evicted_producer_is_not_stored_twice() {
    let node = Node::start_with(&[
        ("chronik.max.producer.states", "4"),
        ("chronik.producer.eviction.idle.ms", "1"),
    ]);
    node.create_topic(TOPIC, 1, 1);
    let mut client = RawConnection::open(&node);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let mut send = |producer: i64, sequence: i32| {
        let value = format!("{producer}.{sequence}");
        let batch = BatchBuilder::new(Compression::None)
            .idempotent(ProducerId::new(producer), ProducerEpoch::FIRST, sequence)
            .record(now.as_millis() as i64, None, Some(value.as_bytes()));
        assert_eq!(produce(&mut client, TOPIC, &batch.build()), 0, "{value}");
    };
    for (producer, sequence) in [(1, 0), (1, 1), (2, 0), (3, 0)] {
        send(producer, sequence);
    }
    wait_until("the eviction", || metric(&node, STATES) < 3);
    for sequence in 0..3 {
        send(1, sequence);
    }
    assert_eq!(node.consume_all(TOPIC), "1.0\n1.1\n2.0\n3.0\n1.2\n");
}
