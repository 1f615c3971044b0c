//! Invalid, malicious and excessive requests to a real node. The client gets an error or loses its
//! connection, memory stays bounded, and other clients are not affected.

use std::io::Write;
use std::net::Shutdown;
use std::process::{Command, Stdio};

use chronik_tests::raw_connection::{
    RawConnection, api_key, encode_bytes, encode_request, encode_string, fetch_body, produce,
    produce_header, read_i16,
};
use chronik_tests::{Node, SeededRng, wait_for};

/// The most memory that a node may use, also under load.
const MAX_MEMORY_BYTES: u64 = 512 << 20;

/// A node with one record in topic `t`, and a client that is connected from the beginning.
struct Target {
    node: Node,
    other_client: RawConnection,
}

impl Target {
    fn start() -> Self {
        // The batches of these tests are dated 1970, so retention would delete them.
        let node = Node::start_with(&[
            ("offsets.topic.num.partitions", "1"),
            ("log.retention.ms", "-1"),
        ]);
        node.create_topic("t", 1, 1);
        node.produce("t", "before\n");
        let other_client = RawConnection::open(&node);
        Self { node, other_client }
    }

    fn connect(&self) -> RawConnection {
        RawConnection::open(&self.node)
    }

    /// Sends these bytes on a new connection, and asserts that the node closes only this one.
    fn assert_closes_connection(&mut self, bytes: &[u8]) {
        let mut client = self.connect();
        client.send(bytes);
        assert!(
            client.is_closed(),
            "the node responded to {:?}",
            &bytes[..bytes.len().min(100)]
        );
        self.other_client.assert_responds();
    }

    /// Produces a record batch to topic `t`, and returns the error code.
    fn produce(&self, batch: &[u8]) -> i16 {
        produce(&mut self.connect(), "t", batch)
    }

    /// Asserts that other clients still work, that no record was lost or added, and that the node
    /// never used too much memory.
    fn assert_unaffected(mut self) {
        self.other_client.assert_responds();
        assert_eq!(self.node.consume_all("t"), "before\n");
        let peak = self.node.peak_resident_bytes();
        assert!(peak < MAX_MEMORY_BYTES, "{} MiB at the peak", peak >> 20);
    }
}

#[test]
fn random_bytes_huge_lengths_and_unknown_apis_close_only_their_own_connection() {
    let mut target = Target::start();
    for size in [-1, i32::MIN, i32::MAX, (100 << 20) + 1] {
        target.assert_closes_connection(&size.to_be_bytes());
    }
    for (api_key, version) in [
        (999, 0),
        (-1, 0),
        (4, 0),
        (api_key::METADATA, 99),
        (api_key::METADATA, -1),
        (api_key::PRODUCE, i16::MAX),
    ] {
        target.assert_closes_connection(&encode_request(api_key, version, b""));
    }
    let two_billion_topics = [&produce_header()[..], &i32::MAX.to_be_bytes(), &[0; 22]].concat();
    target.assert_closes_connection(&encode_request(api_key::PRODUCE, 3, &two_billion_topics));
    target.assert_closes_connection(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
    let mut rng = SeededRng::new(42);
    for round in 0..300 {
        let mut client = target.connect();
        let len = rng.below(400);
        let bytes = rng.bytes(len);
        let (api_key, version) = (rng.below(76) as i16, rng.below(14) as i16);
        client.send(&if round % 2 == 0 {
            bytes
        } else {
            encode_request(api_key, version, &bytes)
        });
        // The node may wait for more bytes of a request. Without any it closes the connection.
        drop(client.stream.shutdown(Shutdown::Write));
        while !client.is_closed() {}
        target.other_client.assert_responds();
    }
    target.assert_unaffected();
}

#[test]
fn the_log_has_few_lines_for_many_bad_requests_and_counts_the_others() {
    const BAD_REQUESTS: u64 = 300;
    let mut target = Target::start();
    for _ in 0..BAD_REQUESTS {
        target.assert_closes_connection(&(-1_i32).to_be_bytes());
    }
    let omitted_at_the_end = wait_for("the log line that counts the omitted lines", || {
        let summary = "connections closed because of client errors";
        let lines = target.node.log_lines_containing(summary);
        lines.first()?["left_out"].as_u64()
    });
    let lines = target.node.log_lines_containing("connection closed: ");
    let omitted_between: u64 = lines
        .iter()
        .filter_map(|line| line["left_out"].as_u64())
        .sum();
    assert_eq!(
        lines.len() as u64 + omitted_between + omitted_at_the_end,
        BAD_REQUESTS,
        "each request is logged or counted"
    );
    assert!(lines.len() <= 20, "{} lines", lines.len());
    target.assert_unaffected();
}

/// CRC-32C, computed bit by bit.
fn crc32c(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0_u32, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
            (crc >> 1) ^ (0x82f6_3b78 & (crc & 1).wrapping_neg())
        })
    })
}

/// The codes of compression types in a record batch.
const NO_COMPRESSION: u8 = 0;
const GZIP: u8 = 1;
const ZSTD: u8 = 4;

/// A record batch with a valid checksum, and with any compression type, record count and records.
fn encode_batch(compression: u8, record_count: i32, records: &[u8]) -> Vec<u8> {
    let no_producer = [0xff; 8 + 2 + 4];
    let timestamps = [1000_i64.to_be_bytes(), 1000_i64.to_be_bytes()].concat();
    let last_offset_delta = record_count.saturating_sub(1).to_be_bytes();
    let after_crc = [
        &[0, compression][..],
        &last_offset_delta,
        &timestamps,
        &no_producer,
        &record_count.to_be_bytes(),
        records,
    ]
    .concat();
    let crc = crc32c(&after_crc).to_be_bytes();
    let (leader_epoch, magic) = ([0; 4], [2]);
    let after_length = [&leader_epoch[..], &magic, &crc, &after_crc].concat();
    let base_offset = [0; 8];
    [&base_offset[..], &encode_bytes(&after_length)].concat()
}

/// A record without a key and a value.
const EMPTY_RECORD: [u8; 7] = [12, 0, 0, 0, 1, 1, 0];

/// A zstd frame that has 4 bytes for each 128 KiB of its content.
fn zstd_bomb(blocks: usize) -> Vec<u8> {
    let header = [0x28, 0xb5, 0x2f, 0xfd, 0, 0x38];
    let block = |is_last: u32| {
        let head = is_last | 1 << 1 | (128 << 10) << 3;
        [&head.to_le_bytes()[..3], &[0]].concat()
    };
    [header.to_vec(), block(0).repeat(blocks), block(1)].concat()
}

#[test]
fn invalid_record_batches_are_refused_and_not_stored() {
    const CORRUPT_MESSAGE: i16 = 2;
    let target = Target::start();
    let valid = encode_batch(NO_COMPRESSION, 1, &EMPTY_RECORD);
    let mut damaged = valid.clone();
    *damaged.last_mut().expect("a batch has bytes") ^= 1;
    assert_eq!(target.produce(&damaged), CORRUPT_MESSAGE);
    for record_count in [0, -1, 2, 1000, i32::MAX] {
        let batch = encode_batch(NO_COMPRESSION, record_count, &EMPTY_RECORD);
        assert_ne!(target.produce(&batch), 0, "a count of {record_count}");
    }
    for compression in 1..=7 {
        let batch = encode_batch(compression, 1, b"not compressed");
        assert_ne!(target.produce(&batch), 0, "compression type {compression}");
    }
    // 1 MiB that has 32 GiB of content.
    let bomb = zstd_bomb(250_000);
    for record_count in [1, 1000] {
        assert_ne!(target.produce(&encode_batch(ZSTD, record_count, &bomb)), 0);
    }
    target.assert_unaffected();
    let target = Target::start();
    assert_eq!(target.produce(&valid), 0, "the unchanged batch is valid");
}

#[test]
fn incomplete_large_requests_take_no_memory_from_other_clients() {
    let target = Target::start();
    let mut stalled = Vec::new();
    for _ in 0..200 {
        let mut client = target.connect();
        client.send(&(90_i32 << 20).to_be_bytes());
        client.send(&[0; 5_000]);
        stalled.push(client);
    }
    for _ in 0..200 {
        let mut client = target.connect();
        client.send(&encode_request(api_key::METADATA, 1, &[0; 100])[..20]);
        stalled.push(client);
    }
    target.assert_unaffected();
}

/// A variable-length integer: zigzag, seven bits in each byte.
fn encode_varint(value: i64) -> Vec<u8> {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    let mut bytes = Vec::new();
    while rest > 0x7f {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

/// A record with a value of this size.
fn encode_record(value_bytes: usize) -> Vec<u8> {
    let value = [
        encode_varint(value_bytes as i64),
        vec![7; value_bytes],
        vec![0],
    ]
    .concat();
    let body = [&[0, 0, 0, 1][..], &value].concat();
    [encode_varint(body.len() as i64), body].concat()
}

#[test]
fn consumers_that_do_not_read_responses_neither_fill_the_memory_nor_stop_other_clients() {
    const CONSUMERS: usize = 60;
    const RECORD_BYTES: usize = 900_000;
    let target = Target::start();
    target.node.create_topic("large", 1, 1);
    let batch = encode_batch(NO_COMPRESSION, 1, &encode_record(RECORD_BYTES));
    let mut producer = target.connect();
    for _ in 0..70 {
        assert_eq!(produce(&mut producer, "large", &batch), 0);
    }
    let fetch = fetch_body("large");
    let five_fetches = encode_request(api_key::FETCH, 4, &fetch).repeat(5);
    let mut stalled = Vec::new();
    for _ in 0..CONSUMERS {
        let mut consumer = target.connect();
        consumer.send(&five_fetches);
        stalled.push(consumer);
    }
    assert_eq!(produce(&mut producer, "large", &batch), 0);
    let response = target.connect().request(api_key::FETCH, 4, &fetch);
    assert!(
        response.len() > RECORD_BYTES,
        "a consumer that reads gets at least one batch, not {} bytes",
        response.len()
    );
    assert_eq!(produce(&mut producer, "large", &batch), 0);
    target.assert_unaffected();
}

/// Together they ask for far more than the memory for responses, and the buffers of their sockets.
#[test]
fn a_small_fetch_is_answered_while_many_consumers_read_nothing_and_keep_their_connections() {
    let target = Target::start();
    target.node.create_topic("large", 1, 1);
    let batch = encode_batch(NO_COMPRESSION, 1, &encode_record(900_000));
    assert_eq!(produce(&mut target.connect(), "large", &batch), 0);
    let fetches = encode_request(api_key::FETCH, 4, &fetch_body("large")).repeat(10);
    let mut stalled: Vec<_> = (0..200).map(|_| target.connect()).collect();
    for consumer in &mut stalled {
        consumer.send(&fetches);
        let peeked = consumer.stream.peek(&mut [0]);
        assert_eq!(peeked.expect("its first response begins"), 1);
    }
    let response = target
        .connect()
        .request(api_key::FETCH, 4, &fetch_body("t"));
    assert!(response.windows(6).any(|bytes| bytes == b"before"));
    let metrics = target.node.metrics();
    let closed = r#"chronik_kafka_connections_closed_total{reason="slow"} "#;
    let closed = metrics.lines().find_map(|line| line.strip_prefix(closed));
    assert_eq!(
        closed.unwrap_or("0"),
        "0",
        "it did not wait for their memory"
    );
    target.assert_unaffected();
}

/// Compresses this many zeros.
fn gzip_zeros(bytes: usize) -> Vec<u8> {
    let mut gzip = Command::new("gzip")
        .args(["-c", "-9"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("gzip is installed");
    let mut stdin = gzip.stdin.take().expect("stdin was piped");
    let writer = std::thread::spawn(move || {
        let zeros = vec![0; 1 << 20];
        (0..bytes >> 20).for_each(|_| stdin.write_all(&zeros).expect("gzip reads its input"));
    });
    let output = gzip.wait_with_output().expect("gzip ends");
    writer.join().expect("gzip read all its input");
    output.stdout
}

#[test]
fn many_compression_bombs_at_once_take_little_memory() {
    let target = Target::start();
    let before = target.node.peak_resident_bytes();
    let bomb = encode_batch(GZIP, 1, &gzip_zeros(900 << 20));
    std::thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(|| assert_ne!(target.produce(&bomb), 0));
        }
    });
    let growth = target.node.peak_resident_bytes().saturating_sub(before);
    assert!(growth < 64 << 20, "memory grew by {} MiB", growth >> 20);
    target.assert_unaffected();
}

#[test]
fn thousands_of_idle_connections_take_little_memory() {
    const CONNECTIONS: usize = 10_000;
    let target = Target::start();
    let mut idle: Vec<RawConnection> = (0..CONNECTIONS).map(|_| target.connect()).collect();
    for client in idle.iter_mut().step_by(100) {
        client.assert_responds();
    }
    target.assert_unaffected();
}

/// Commits an offset of group `g` with as much metadata as is allowed.
fn commit_offset_with_metadata(client: &mut RawConnection) {
    let (no_generation, no_retention, partition, offset) = (-1_i32, -1_i64, 0_i32, 1_i64);
    let body = [
        &encode_string("g")[..],
        &no_generation.to_be_bytes(),
        &encode_string(""),
        &no_retention.to_be_bytes(),
        &1_i32.to_be_bytes(),
        &encode_string("t"),
        &1_i32.to_be_bytes(),
        &partition.to_be_bytes(),
        &offset.to_be_bytes(),
        &encode_string(&"m".repeat(4096)),
    ]
    .concat();
    // Creates the topic with the group's state, which the coordinator then loads.
    client.request(api_key::FIND_COORDINATOR, 0, &encode_string("g"));
    wait_for("the coordinator of the group", || {
        let response = client.request(api_key::OFFSET_COMMIT, 2, &body);
        match read_i16(&response, response.len() - 2) {
            0 => Some(()),
            // COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR
            14..=16 => None,
            error => panic!("OffsetCommit failed with error code {error}"),
        }
    });
}

/// Otherwise a short request could get a response of gigabytes.
#[test]
fn a_request_that_names_the_same_thing_very_often_gets_it_once() {
    const REPEATS: usize = 100_000;
    let count = (REPEATS as i32).to_be_bytes();
    let one = 1_i32.to_be_bytes();
    let partition = 0_i32.to_be_bytes();
    let (group, topic) = (encode_string("g"), encode_string("t"));
    let topic_config = [&[2][..], &topic, &(-1_i32).to_be_bytes()].concat();
    let target = Target::start();
    let mut client = target.connect();
    commit_offset_with_metadata(&mut client);
    for (what, api_key, version, body, max_bytes) in [
        (
            "partitions in OffsetFetch",
            api_key::OFFSET_FETCH,
            5,
            [&group[..], &one, &topic, &count, &partition.repeat(REPEATS)].concat(),
            10_000,
        ),
        (
            "topics in OffsetFetch",
            api_key::OFFSET_FETCH,
            5,
            [
                &group[..],
                &count,
                &[&topic[..], &one, &partition].concat().repeat(REPEATS),
            ]
            .concat(),
            10_000,
        ),
        (
            "groups in DescribeGroups",
            api_key::DESCRIBE_GROUPS,
            0,
            [&count[..], &group.repeat(REPEATS)].concat(),
            10_000,
        ),
        (
            "topics in Metadata",
            api_key::METADATA,
            1,
            [&count[..], &topic.repeat(REPEATS)].concat(),
            10_000,
        ),
        (
            "resources in DescribeConfigs",
            api_key::DESCRIBE_CONFIGS,
            1,
            [&count[..], &topic_config.repeat(REPEATS), &[1]].concat(),
            100_000,
        ),
    ] {
        let response = client.request(api_key, version, &body);
        assert!(
            response.len() < max_bytes,
            "{what}: the response has {} bytes",
            response.len()
        );
    }
    target.assert_unaffected();
}

#[test]
fn control_characters_of_clients_reach_no_terminal_and_records_stay_exact_in_a_pipe() {
    let node = Target::start().node;
    let (name, shown) = ("g\nforged\u{1b}[2J\u{9b}", r"g\nforged\u{1b}[2J\u{9b}");
    let reset = node.run(&["group", "reset", name, "--topic", "t", "--to-earliest"]);
    reset.expect_success();
    for (command, lines) in [
        (&["list"][..], 2),
        (&["describe", name], 6),
        (&["delete", name], 1),
    ] {
        let text = node.run(&[&["group"], command].concat()).expect_success();
        assert!(
            text.contains(shown) && text.lines().count() == lines,
            "{text:?}"
        );
        if command == ["list"] {
            let json = node.run(&["group", "list", "--output", "json"]);
            assert!(json.stdout.is_ascii(), "{json:?}");
            assert_eq!(json.json()[0]["group"], name);
        }
    }
    let error = node.run(&["group", "describe", name]).stderr;
    assert!(
        error.contains(r"forged\u{1b}[2J\u{9b}") && error.lines().count() == 1,
        "{error:?}"
    );

    node.produce("raw", "\u{1b}[2J\u{9b}\n");
    assert_eq!(node.consume_all("raw"), "\u{1b}[2J\u{9b}\n");
}
