//! A node sizes its pools of threads and memory for its machine, and keeps to them.

use std::sync::Barrier;

use chronik_base::record::{BatchBuilder, Compression};
use chronik_tests::exposition::{ExpositionFormat, parse_metrics};
use chronik_tests::memory_cgroup::MemoryCgroup;
use chronik_tests::raw_connection::{
    RawConnection, api_key, encode_request, encode_string, fetch_body, produce,
};
use chronik_tests::{Node, NodeBuilder, env_number, skip, wait_until};

const TOPIC: &str = "flood";
/// The batches of these tests are dated 1970, so retention would delete them.
const NO_RETENTION: (&str, &str) = ("log.retention.ms", "-1");
const RECORD_BYTES: usize = 1_000_000;

/// The value of a gauge without labels, or of the one for a pool.
fn gauge(node: &Node, name: &str, pool: Option<&str>) -> usize {
    let families = parse_metrics(&node.metrics(), ExpositionFormat::OpenMetrics);
    let samples = families
        .expect("valid")
        .into_iter()
        .flat_map(|it| it.samples);
    let mut samples = samples.filter(|it| it.name == name);
    let sample = samples.find(|it| it.labels.get("pool").map(String::as_str) == pool);
    sample.expect("the node has this metric").value as usize
}

fn max_threads(node: &Node, pool: &str) -> usize {
    gauge(node, "chronik_pool_max_threads", Some(pool))
}

/// The number of the process's threads whose names begin with `prefix`.
fn count_threads(node: &Node, prefix: &str) -> usize {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).expect("the node runs");
    // A thread may end at any time.
    let names = threads.filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("comm")).ok());
    names.filter(|name| name.starts_with(prefix)).count()
}

fn wait_for_network_threads(node: &Node, count: usize) {
    wait_until(&format!("{count} network threads"), || {
        count_threads(node, "kafka-") == count
    });
}

/// Sets the default of all brokers while they run.
fn set_dynamically(node: &Node, name: &str, value: &str) {
    let (one, broker, set, validate_only) = (1_i32.to_be_bytes(), [4], [0], [0]);
    let resource = [&one[..], &broker, &encode_string("")].concat();
    let change = [&one[..], &encode_string(name), &set, &encode_string(value)].concat();
    let body = [&resource[..], &change, &validate_only].concat();
    let response = RawConnection::open(node).request(api_key::INCREMENTAL_ALTER_CONFIGS, 0, &body);
    // Before the error code are the throttle time and the number of resources.
    assert_eq!(response[8..10], [0, 0], "{name}={value} is accepted");
}

/// A batch with one large record.
fn large_batch(compression: Compression) -> Vec<u8> {
    let value = vec![7; RECORD_BYTES];
    let builder = BatchBuilder::new(compression);
    builder.record(1000, None, Some(&value)).build_vec()
}

/// Runs so many clients, each on a connection and a thread of its own. They begin together.
/// Returns whether all have succeeded.
fn run_clients(node: &Node, count: usize, client: impl Fn(&mut RawConnection) + Sync) -> bool {
    let connections: Vec<_> = (0..count).map(|_| RawConnection::open(node)).collect();
    let (start, client) = (&Barrier::new(count), &client);
    std::thread::scope(|scope| {
        let spawn = |mut connection| {
            scope.spawn(move || {
                start.wait();
                client(&mut connection);
            })
        };
        let threads: Vec<_> = connections.into_iter().map(spawn).collect();
        let failures = threads.into_iter().filter_map(|thread| thread.join().err());
        failures.count() == 0
    })
}

#[test]
fn a_node_with_96_cores_has_less_than_100_threads_also_under_load() {
    if !cfg!(target_os = "linux") {
        return skip("only Linux lists threads in /proc");
    }
    let node = Node::start_with(&[("chronik.cores", "96"), NO_RETENTION]);
    assert_eq!(gauge(&node, "chronik_usable_cores", None), 96);
    if gauge(&node, "chronik_usable_memory_bytes", None) < 2 << 30 {
        return skip("needs 2 GiB, because a node with less has fewer threads");
    }
    wait_for_network_threads(&node, 16);
    node.create_topic(TOPIC, 1, 1);
    // Each event loop hands such batches to other threads, which stay for a while afterwards.
    let batch = large_batch(Compression::Lz4);
    assert!(run_clients(&node, 256, |client| {
        assert_eq!(produce(client, TOPIC, &batch), 0);
    }));
    let threads = count_threads(&node, "");
    println!("{threads} threads");
    assert!(threads < 100, "{threads} threads");
    assert_eq!(node.log_lines_containing("sized the pools").len(), 1);
}

#[test]
fn the_cores_are_those_that_the_affinity_allows() {
    if !cfg!(target_os = "linux") {
        return skip("only Linux has taskset");
    }
    let allowed = Node::start_default().process_status("Cpus_allowed_list:");
    let first = allowed.split([',', '-']).next().expect("there is a core");
    let builder = NodeBuilder::default().command_prefix(&["taskset", "--cpu-list", first]);
    let node = builder.start();
    assert_eq!(gauge(&node, "chronik_usable_cores", None), 1);
    wait_for_network_threads(&node, 1);
}

#[test]
fn kafkas_settings_for_threads_apply_at_the_start_and_while_the_node_runs() {
    if !cfg!(target_os = "linux") {
        return skip("only Linux lists threads in /proc");
    }
    let mut node = Node::start_with(&[("num.network.threads", "5"), ("num.io.threads", "3")]);
    assert!(node.log_lines_containing("has no effect").is_empty());
    wait_for_network_threads(&node, 5);
    assert_eq!(max_threads(&node, "disk_read"), 3);
    let mut connections: Vec<_> = (0..5).map(|_| RawConnection::open(&node)).collect();

    set_dynamically(&node, "num.network.threads", "1000000");
    wait_for_network_threads(&node, 64);
    wait_until("a warning", || {
        let warnings = node.log_lines_containing("num.network.threads=1000000 counts as 64");
        warnings.len() == 1
    });

    set_dynamically(&node, "num.network.threads", "1");
    wait_until("the change", || {
        node.log_lines_containing("resized the pools").len() == 2
    });
    connections.push(RawConnection::open(&node));
    for connection in &mut connections {
        connection.assert_responds();
    }

    node.stop();
    node.start();
    wait_for_network_threads(&node, 1);
    assert_eq!(max_threads(&node, "network"), 1);
}

#[test]
fn too_little_memory_is_reported_at_the_start() {
    let with_mebibytes = |mebibytes: u64| {
        NodeBuilder::default().set("chronik.memory.bytes", &(mebibytes << 20).to_string())
    };
    let refusal = with_mebibytes(16).build().refusal();
    assert!(refusal.contains("only 16 MiB of memory"), "{refusal}");
    let node = with_mebibytes(64).start();
    assert_eq!(node.log_lines_containing("only 64 MiB of memory").len(), 1);
}

/// Left to itself, glibc keeps the second buffer of such a size, and one more for each thread.
#[test]
fn the_memory_of_large_requests_goes_back_to_the_system() {
    const REQUEST_BYTES: usize = 24 << 20;
    if !cfg!(all(target_os = "linux", target_env = "gnu")) {
        return skip("only glibc's allocator is limited");
    }
    let node = Node::start_with(&[("chronik.memory.bytes", &(256 << 20).to_string())]);
    node.create_topic(TOPIC, 1, 1);
    let mut client = RawConnection::open(&node);
    assert_eq!(
        produce(&mut client, TOPIC, &large_batch(Compression::None)),
        0
    );
    let before = node.resident_bytes();
    let too_large = BatchBuilder::new(Compression::None)
        .record(1000, None, Some(&vec![7; REQUEST_BYTES]))
        .build_vec();
    for _ in 0..3 {
        assert_ne!(produce(&mut client, TOPIC, &too_large), 0);
    }
    assert!(node.peak_resident_bytes() > before + REQUEST_BYTES as u64 / 2);
    wait_until("the memory is given back", || {
        node.resident_bytes() < before + REQUEST_BYTES as u64 / 2
    });
}

/// The standard size of the memory for responses alone is that of the limit.
#[test]
fn floods_of_producers_and_consumers_stay_within_a_memory_limit() {
    let limit = env_number("CHRONIK_MEMORY_LIMIT_MIB", 128);
    let clients = env_number("CHRONIK_FLOOD_CLIENTS", 150) as usize;
    let Some(cgroup) = MemoryCgroup::new(limit) else {
        return;
    };
    // Responses are then copied into memory, not sent from their files.
    let builder = cgroup.node_with(&["CHRONIK_PORTABLE_IO=true"]);
    let node = builder.set_all(&[NO_RETENTION]).start();
    node.create_topic(TOPIC, 1, 1);
    let (batch, fetch) = (large_batch(Compression::None), fetch_body(TOPIC));
    let produce_one = |client: &mut RawConnection| assert_eq!(produce(client, TOPIC, &batch), 0);
    let have_produced = run_clients(&node, clients, produce_one);
    cgroup.assert_nothing_was_killed();
    assert!(have_produced);

    // These consumers read nothing, so their responses stay in memory.
    let stalled = (0..clients / 4).map(|_| {
        let mut consumer = RawConnection::open(&node);
        consumer.send(&encode_request(api_key::FETCH, 4, &fetch).repeat(5));
        consumer
    });
    let stalled: Vec<_> = stalled.collect();
    let have_produced = run_clients(&node, clients, produce_one);
    cgroup.assert_nothing_was_killed();
    assert!(have_produced);

    drop(stalled);
    let have_succeeded = run_clients(&node, clients, |client| {
        assert!(client.request(api_key::FETCH, 4, &fetch).len() > RECORD_BYTES);
        produce_one(client);
    });
    cgroup.assert_nothing_was_killed();
    assert!(have_succeeded);
    let peak = node.peak_resident_bytes() >> 20;
    println!("{peak} MiB resident at the peak, of {limit}");
    let usable = gauge(&node, "chronik_usable_memory_bytes", None);
    assert_eq!(usable as u64, limit << 20);
}
