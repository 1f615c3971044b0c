//! No client holds up the others, or takes the node's memory with responses.
//!
//! To detect head-of-line blocking, a test suspends a node with one network thread, sends the requests,
//! and looks at the order of the responses.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::{Arc, Mutex};

use chronik_base::record::{BatchBuilder, Compression};
use chronik_base::testing::short_or_long;
use chronik_tests::exposition::{ExpositionFormat, parse_metrics};
use chronik_tests::memory_cgroup::MemoryCgroup;
use chronik_tests::raw_connection::{
    RawConnection, api_key, encode_bytes, encode_request, encode_string, produce, produce_header,
    read_i16,
};
use chronik_tests::secured::SecurityFiles;
use chronik_tests::{Node, NodeBuilder, WAIT_TIMEOUT, skip, wait_until};
use rustix::process::{Resource, getrlimit, setrlimit};
use rustls::{ClientConfig, ClientConnection, RootCertStore};

const TOPIC: &str = "shared";
const MIB: u64 = 1 << 20;
/// The batches of these tests are dated 1970, so retention would delete them.
const NO_RETENTION: (&str, &str) = ("log.retention.ms", "-1");
const ONE_THREAD: (&str, &str) = ("num.network.threads", "1");

/// The sum of the samples with this name, and with this label value if they have labels.
fn metric(node: &Node, name: &str, label: &str) -> u64 {
    let families = parse_metrics(&node.metrics(), ExpositionFormat::OpenMetrics).expect("valid");
    let samples = families.into_iter().flat_map(|it| it.samples);
    let chosen = samples.filter(|it| it.labels.values().all(|it| it == label));
    let values = chosen.filter(|it| it.name == name).map(|it| it.value);
    values.sum::<f64>() as u64
}

fn array(entries: impl ExactSizeIterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut encoded = (entries.len() as i32).to_be_bytes().to_vec();
    for entry in entries {
        encoded.extend_from_slice(&entry);
    }
    encoded
}

fn batch(compression: Compression, bytes: usize) -> Vec<u8> {
    let builder = BatchBuilder::new(compression);
    builder.record(1, None, Some(&vec![7; bytes])).build_vec()
}

/// A Produce request with the same batch for each of these partitions.
fn produce_request(partitions: std::ops::Range<i32>, batch: &[u8]) -> Vec<u8> {
    let entry = |index: i32| [&index.to_be_bytes()[..], &encode_bytes(batch)].concat();
    let topic = [encode_string(TOPIC), array(partitions.map(entry))].concat();
    let body = [produce_header(), array([topic].into_iter())].concat();
    encode_request(api_key::PRODUCE, 3, &body)
}

/// Receives a response to [`produce_request`], and returns the offset in its last partition.
fn receive_offset(client: &mut RawConnection) -> i64 {
    let response = client.receive_response();
    // The error code is followed by the offset, a timestamp and the throttle time.
    let last = &response[response.len() - 22..];
    assert_eq!(read_i16(last, 0), 0, "the records are accepted");
    i64::from_be_bytes(last[2..10].try_into().expect("eight bytes"))
}

/// Opens connections that the node has accepted.
fn connect(node: &Node, count: usize) -> Vec<RawConnection> {
    let open = |_| {
        let mut client = RawConnection::open(node);
        client.assert_responds();
        client
    };
    (0..count).map(open).collect()
}

/// Raises the limit of open files. Reports a skip if it does not allow so many.
fn allow_files(count: u64) -> bool {
    let mut limit = getrlimit(Resource::Nofile);
    if !cfg!(target_os = "linux") || limit.maximum.is_some_and(|maximum| maximum < count) {
        skip(&format!("needs Linux, and {count} open files"));
        return false;
    }
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).expect("the hard limit is allowed");
    true
}

fn suspend(node: &Node) {
    node.signal("STOP");
    if cfg!(target_os = "linux") {
        wait_until("the node is suspended", || {
            node.process_status("State:").starts_with('T')
        });
    }
}

/// Each busy client sends `request`, and then a small one asks for the API versions. Returns the number
/// of busy clients that get the beginning of their response before it.
fn responses_before_the_small_one(
    node: &Node,
    busy: &[RawConnection],
    request: &[u8],
    small: &RawConnection,
) -> usize {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().expect("there are descriptors");
    let versions = encode_request(api_key::API_VERSIONS, 0, b"");
    suspend(node);
    let order = Arc::new(Mutex::new(Vec::new()));
    let requests = busy.iter().map(|it| (it, request, false));
    runtime.block_on(async {
        let mut last = None;
        for (client, request, is_small) in requests.chain([(small, &versions[..], true)]) {
            let mut stream = client.stream.try_clone().expect("there are descriptors");
            stream.write_all(request).expect("the socket has room");
            stream.set_nonblocking(true).expect("it is open");
            let stream = tokio::net::TcpStream::from_std(stream).expect("it is open");
            let order = Arc::clone(&order);
            last = Some(tokio::spawn(async move {
                stream.readable().await.expect("it is open");
                order.lock().expect("nothing panics").push(is_small);
            }));
        }
        // The system reports the sockets in the order in which they become readable, however late
        // this thread asks. By then all tasks must wait.
        tokio::spawn(async {}).await.expect("it is empty");
        node.signal("CONT");
        let answered = tokio::time::timeout(WAIT_TIMEOUT, last.expect("there is one")).await;
        answered.expect("it is answered").expect("nothing panics");
    });
    for client in busy {
        client.stream.set_nonblocking(false).expect("it is open");
    }
    let order = order.lock().expect("nothing panics");
    order.iter().take_while(|is_small| !**is_small).count()
}

#[test]
fn a_small_request_passes_requests_for_the_metadata_of_many_partitions() {
    const CLIENTS: usize = 100;
    let node = Node::start_with(&[ONE_THREAD]);
    node.create_topic(TOPIC, 2000, 1);
    let (mut busy, small) = (connect(&node, CLIENTS), connect(&node, 1).remove(0));
    let all_topics = encode_request(api_key::METADATA, 1, &(-1_i32).to_be_bytes());
    let before = responses_before_the_small_one(&node, &busy, &all_topics, &small);
    assert!(before < CLIENTS / 2, "{before} came first");
    for client in &mut busy {
        assert!(client.receive_response().len() > 2000 * 26);
    }
}

#[test]
fn a_small_batch_passes_a_request_with_many_compressed_ones() {
    const PARTITIONS: i32 = 30;
    let node = Node::start_with(&[ONE_THREAD, NO_RETENTION]);
    node.create_topic(TOPIC, PARTITIONS, 1);
    let mut clients = connect(&node, 2);
    let tiny = batch(Compression::None, 100);
    clients[0].send(&produce_request(0..PARTITIONS, &tiny));
    assert_eq!(receive_offset(&mut clients[0]), 0);
    // Each of them alone is small enough for a network thread.
    let compressed = batch(Compression::Gzip, 440_000);
    suspend(&node);
    clients[0].send(&produce_request(0..PARTITIONS, &compressed));
    clients[1].send(&produce_request(PARTITIONS - 1..PARTITIONS, &tiny));
    node.signal("CONT");
    let offsets: Vec<_> = clients.iter_mut().map(receive_offset).collect();
    assert_eq!(offsets, [2, 1]);
}

fn client_hello() -> Vec<u8> {
    let provider = Arc::new(chronik_base::io::net::tls::crypto_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has them")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let connection = ClientConnection::new(Arc::new(config), Ipv4Addr::LOCALHOST.into());
    let mut hello = Vec::new();
    let written = connection.expect("it is valid").write_tls(&mut hello);
    written.expect("a vector takes it");
    hello
}

#[test]
fn a_connected_client_passes_tls_handshakes() {
    const CLIENTS: usize = 200;
    let files = SecurityFiles::new();
    let port = chronik_tests::cluster::free_ports(1)[0];
    let mut node = NodeBuilder::default().set_all(&[ONE_THREAD]).build();
    let plaintext = node.bootstrap();
    let listeners = format!("PLAINTEXT://{plaintext},SSL://127.0.0.1:{port}");
    node.change_setting("kafka_addr", &listeners);
    let store = files.path("node.pem").display().to_string();
    node.change_setting("ssl.keystore.location", &store);
    node.start();
    let open = |_| RawConnection {
        stream: TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("the port is open"),
    };
    let mut busy: Vec<_> = (0..CLIENTS).map(open).collect();
    wait_until("all are accepted", || {
        metric(&node, "chronik_kafka_connections", "") == CLIENTS as u64
    });
    let small = connect(&node, 1).remove(0);
    let before = responses_before_the_small_one(&node, &busy, &client_hello(), &small);
    assert!(before < CLIENTS / 2, "{before} came first");
    for client in &mut busy {
        let timeout = client.stream.set_read_timeout(Some(WAIT_TIMEOUT));
        let mut record_type = [0];
        let read = timeout.and_then(|()| client.stream.read_exact(&mut record_type));
        read.expect("the node answers");
        assert_eq!(record_type, [22], "a handshake, not an alert");
    }
}

#[test]
fn small_requests_pass_large_ones_that_fill_the_memory_while_they_arrive() {
    const SENT_BYTES: usize = 990_000;
    let memory = (256 * MIB).to_string();
    let node = Node::start_with(&[("chronik.memory.bytes", &memory), NO_RETENTION]);
    node.create_topic(TOPIC, 1, 1);
    let mut small = RawConnection::open(&node);
    let request = produce_request(0..1, &batch(Compression::None, 1_000_000));
    let (beginning, end) = request.split_at(SENT_BYTES);
    let has_passed = std::sync::RwLock::new(());
    std::thread::scope(|scope| {
        let passing = has_passed.write().expect("nothing has panicked");
        for mut slow in connect(&node, 30) {
            let has_passed = &has_passed;
            scope.spawn(move || {
                slow.send(beginning);
                drop(has_passed.read());
                slow.send(end);
                // A node that makes the small client wait closes these connections in the end.
                receive_offset(&mut slow);
            });
        }
        wait_until("the memory for requests is full", || {
            metric(&node, "chronik_kafka_received_bytes_total", "") > 14 * SENT_BYTES as u64
        });
        small.assert_responds();
        for bytes in [100, 50_000] {
            let error = produce(&mut small, TOPIC, &batch(Compression::None, bytes));
            assert_eq!(error, 0);
        }
        let closed = node.log_lines_containing("connection closed");
        assert!(closed.is_empty(), "{closed:?}");
        wait_until("a warning names a client", || {
            let warnings = node.log_lines_containing("requests wait for memory");
            warnings
                .iter()
                .any(|it| it.to_string().contains("127.0.0.1:"))
        });
        assert_eq!(metric(&node, "chronik_pool_waiting", "request"), 16);
        assert!(metric(&node, "chronik_pool_used_bytes", "request") > 13 * MIB);
        drop(passing);
    });
    assert_eq!(metric(&node, "chronik_pool_used_bytes", "request"), 0);
    assert!(metric(&node, "chronik_pool_waits_total", "request") >= 16);
    assert!(metric(&node, "chronik_pool_wait_seconds_total", "request") > 0);
}

#[test]
fn the_settings_of_all_topics_take_little_memory_and_hold_up_nobody() {
    const CREATE_TOPICS: i16 = 19;
    const TOPICS: usize = 1000;
    if !cfg!(target_os = "linux") {
        return skip("only Linux has the peak of the memory in /proc");
    }
    let node = Node::start_with(&[ONE_THREAD]);
    let (mut busy, small) = (connect(&node, 1), connect(&node, 1).remove(0));
    let names = || (0..TOPICS).map(|number| encode_string(&format!("t{number}")));
    // One partition with one replica, and neither assignments nor settings.
    let topics = names().map(|name| [&name[..], &[0, 0, 0, 1, 0, 1], &[0; 8]].concat());
    let (timeout_ms, validate_only) = (60_000_i32.to_be_bytes(), [0]);
    let body = [&array(topics)[..], &timeout_ms, &validate_only].concat();
    busy[0].request(CREATE_TOPICS, 2, &body);

    let (topic, all_keys, with_synonyms_and_documentation) = ([2], [0xff; 4], [1, 1]);
    let resources = names().map(|name| [&topic[..], &name, &all_keys].concat());
    let body = [&array(resources)[..], &with_synonyms_and_documentation].concat();
    let request = encode_request(api_key::DESCRIBE_CONFIGS, 3, &body);
    let peak = node.peak_resident_bytes();
    let before = responses_before_the_small_one(&node, &busy, &request, &small);
    let response_bytes = busy[0].receive_response().len() as u64;
    let growth = node.peak_resident_bytes().saturating_sub(peak);
    println!("{response_bytes} bytes of response, {growth} of memory, {before} came first");
    assert!(response_bytes > 5 * MIB, "{response_bytes}");
    assert!(growth < response_bytes, "{growth} bytes");
    assert_eq!(before, 0);
}

/// The bytes that the node's sockets have accepted, and that their clients have not acknowledged.
fn bytes_in_sockets(node: &Node) -> u64 {
    let address: std::net::SocketAddr = node.bootstrap().parse().expect("it is an address");
    let port = format!(":{:04X}", address.port());
    let table = std::fs::read_to_string("/proc/net/tcp").expect("Linux has it");
    // A socket can be listed twice if others are opened meanwhile.
    let mut queues = std::collections::HashMap::new();
    for line in table.lines().skip(1) {
        let fields: Vec<_> = line.split_whitespace().collect();
        if fields[1].ends_with(&port) {
            let queued = u64::from_str_radix(&fields[4][..8], 16).expect("it is a number");
            queues.insert(fields[2], queued);
        }
    }
    queues.values().sum()
}

fn fetch_request(partition: i32) -> Vec<u8> {
    let (replica_id, max_wait_ms, min_bytes, max_bytes) = (-1_i32, 500, 1, 1 << 20);
    let limits = [replica_id, max_wait_ms, min_bytes, max_bytes].map(i32::to_be_bytes);
    let (isolation_level, offset) = ([0], [0; 8]);
    let entry = [&partition.to_be_bytes()[..], &offset, &limits[3]].concat();
    let topic = [encode_string(TOPIC), array([entry].into_iter())].concat();
    let topics = array([topic].into_iter());
    let body = [&limits.concat()[..], &isolation_level, &topics].concat();
    encode_request(api_key::FETCH, 4, &body)
}

/// Each fetches from a partition of its own, and does not read, as a Java consumer between two polls.
#[test]
fn lagging_consumers_do_not_kill_a_node_with_256_mib() {
    const RECORD_BYTES: usize = 1_000_000;
    let count = short_or_long(400, 4500);
    if !allow_files(4 * count as u64) {
        return;
    }
    let Some(cgroup) = MemoryCgroup::new(256) else {
        return;
    };
    let mut node = cgroup.node().set_all(&[NO_RETENTION]).start();
    node.create_topic(TOPIC, count, 1);
    let (mut good, records) = (
        RawConnection::open(&node),
        batch(Compression::None, RECORD_BYTES),
    );
    for partition in 0..count {
        good.send(&produce_request(partition..partition + 1, &records));
        receive_offset(&mut good);
    }
    let mut lagging = Vec::new();
    for partition in 0..count {
        let mut consumer = RawConnection::open(&node);
        consumer.send(&fetch_request(partition));
        lagging.push(consumer);
    }
    let is_answered = |it: &&RawConnection| it.stream.peek(&mut [0]).is_ok();
    let answered = lagging[..400].iter().take_while(is_answered).count();
    cgroup.assert_nothing_was_killed();
    assert_eq!(answered, 400);
    // Of thousands, those that get no region of a file wait for memory.
    wait_until("all requests have arrived", || {
        let answered = metric(
            &node,
            "chronik_kafka_request_latency_seconds_count",
            "Fetch",
        );
        answered + metric(&node, "chronik_pool_waiting", "response") >= count as u64
    });

    let all_topics = good.request(api_key::METADATA, 1, &(-1_i32).to_be_bytes());
    assert!(all_topics.len() > 26 * count as usize);
    node.produce("good", "a\nb\n");
    assert_eq!(node.consume_all("good"), "a\nb\n");
    let (queued, resident) = (bytes_in_sockets(&node), node.resident_bytes());
    println!(
        "{} MiB in sockets, {} MiB resident",
        queued / MIB,
        resident / MIB
    );
    assert!(
        queued < 24 * MIB + count as u64 * (20 << 10),
        "{queued} bytes"
    );
    assert!(metric(&node, "chronik_kafka_connections_blocked", "") > 64);
    assert!(
        !node
            .log_lines_containing("have not read their responses")
            .is_empty()
    );
    // The first has a well-filled socket, and the other one has not.
    for index in [0, 399] {
        assert!(lagging[index].receive_response().ends_with(&records[100..]));
    }
    cgroup.assert_nothing_was_killed();

    node.kill();
    node.start();
    assert_eq!(node.consume_all("good"), "a\nb\n");
    cgroup.assert_nothing_was_killed();
}

/// No write finds such a socket full.
#[test]
fn unread_responses_that_fit_into_their_sockets_are_bounded_too() {
    const CONSUMERS: usize = 200;
    if !cfg!(target_os = "linux") {
        return skip("only Linux limits the unsent bytes of a socket");
    }
    let node = Node::start_with(&[("chronik.memory.bytes", "134217728"), NO_RETENTION]);
    node.create_topic(TOPIC, 1, 1);
    let mut good = RawConnection::open(&node);
    good.send(&produce_request(0..1, &batch(Compression::None, 250_000)));
    receive_offset(&mut good);
    let lag = |_| {
        let mut consumer = RawConnection::open(&node);
        consumer.send(&fetch_request(0));
        consumer.stream.peek(&mut [0]).expect("it is answered");
        consumer
    };
    let lagging: Vec<_> = (0..CONSUMERS).map(lag).collect();
    let queued = bytes_in_sockets(&node);
    assert!(queued < 14 * MIB, "{queued} bytes");
    drop(lagging);
    wait_until("no connection is counted", || {
        metric(&node, "chronik_kafka_connections_blocked", "") == 0
    });
}

#[test]
fn ten_thousand_connections_produce_and_fetch() {
    const CONNECTIONS: usize = 10_000;
    if short_or_long(true, false) {
        return skip("needs CHRONIK_LONG");
    }
    if !allow_files(2 * CONNECTIONS as u64) {
        return;
    }
    let node = Node::start_with(&[NO_RETENTION]);
    node.create_topic(TOPIC, 2, 1);
    let resident = node.resident_bytes();
    let report = |state: &str| {
        let bytes = node.resident_bytes().saturating_sub(resident) / CONNECTIONS as u64;
        println!("{bytes} bytes for each connection {state}");
    };
    let mut clients = connect(&node, CONNECTIONS);
    report("after a request");
    for client in &mut clients {
        client.send(&produce_request(0..1, &batch(Compression::None, 100)));
    }
    let mut offsets: Vec<_> = clients.iter_mut().map(receive_offset).collect();
    offsets.sort_unstable();
    assert!(offsets.into_iter().eq(0..CONNECTIONS as i64));
    report("after a Produce");

    let records = batch(Compression::None, 1000);
    clients[0].send(&produce_request(1..2, &records));
    receive_offset(&mut clients[0]);
    for client in &mut clients {
        client.send(&fetch_request(1));
    }
    for client in &mut clients {
        assert!(client.receive_response().ends_with(&records[100..]));
    }
    report("after a Fetch");
    let open = metric(&node, "chronik_kafka_connections", "");
    assert!(open >= CONNECTIONS as u64, "{open}");
}
