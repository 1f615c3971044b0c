//! Nodes that share large commit rounds between threads, as they do with four cores or more.

use chronik_base::record::{BatchBuilder, Compression};
use chronik_tests::raw_connection::{
    RawConnection, api_key, encode_bytes, encode_string, read_i16,
};
use chronik_tests::{Cluster, Node, skip};

const TOPIC: &str = "wide";
const PARTITIONS: i32 = 72;
/// Too small for a direct sync. With a record for each partition of its node, a request has the work
/// of three shares.
const RECORD_BYTES: usize = 28 << 10;
/// A round may begin in the middle of a request, so not each request leads to a shared one.
const MAX_REQUESTS: usize = 200;

/// How often the threads that take shares of the node's rounds have waited for the next one.
fn share_waits(node: &Node) -> u64 {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).expect("the node runs");
    // Other threads may end at any time.
    let states =
        threads.filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("status")).ok());
    let states = states.filter(|it| it.starts_with("Name:\twal-share-"));
    states
        .map(|state| {
            let mut lines = state.lines();
            let count = lines.find_map(|it| it.strip_prefix("voluntary_ctxt_switches:\t"));
            count.unwrap().parse::<u64>().unwrap()
        })
        .sum()
}

fn value(partition: i32, offset: usize) -> String {
    format!("{partition:02} {offset:04} ").repeat(RECORD_BYTES / 8)
}

/// Writes the record with this offset to each partition, in one request with acks=all.
fn produce_to_all(client: &mut RawConnection, partitions: &[i32], offset: usize) {
    let (no_transaction, acks, timeout_ms) = (-1_i16, -1_i16, 60_000_i32);
    let mut body = [
        &no_transaction.to_be_bytes()[..],
        &acks.to_be_bytes(),
        &timeout_ms.to_be_bytes(),
        &1_i32.to_be_bytes(),
        &encode_string(TOPIC),
        &i32::try_from(partitions.len()).unwrap().to_be_bytes(),
    ]
    .concat();
    for &partition in partitions {
        let value = value(partition, offset);
        let batch = BatchBuilder::new(Compression::None).record(1000, None, Some(value.as_bytes()));
        body.extend_from_slice(&partition.to_be_bytes());
        body.extend_from_slice(&encode_bytes(&batch.build_vec()));
    }
    let response = client.request(api_key::PRODUCE, 3, &body);
    // After the topic, each partition has its index, an error code, an offset and a timestamp.
    let (results, _) = response[4 + (2 + TOPIC.len()) + 4..].as_chunks::<{ 4 + 2 + 8 + 8 }>();
    assert_eq!(results.len(), partitions.len());
    for result in results {
        assert_eq!(read_i16(result, 4), 0);
        assert_eq!(result[6..14], (offset as u64).to_be_bytes());
    }
}

/// Returns the number of requests.
fn produce_until_shared(node: &Node, partitions: &[i32]) -> usize {
    let (mut client, waits) = (RawConnection::open(node), share_waits(node));
    for offset in 0..MAX_REQUESTS {
        produce_to_all(&mut client, partitions, offset);
        if offset >= 2 && share_waits(node) > waits {
            return offset + 1;
        }
    }
    panic!("the node has shared no round");
}

#[test]
fn the_records_of_shared_rounds_survive_a_crash_of_all_nodes() {
    if !cfg!(target_os = "linux") {
        return skip("only Linux lists threads in /proc");
    }
    // The records are dated 1970, so retention would delete them.
    let mut cluster = Cluster::start(3, &[("chronik.cores", "8"), ("log.retention.ms", "-1")]);
    cluster[0].create_topic(TOPIC, PARTITIONS, 3);
    let states = cluster.wait_until_in_sync(0, TOPIC);
    // This also waits until each leader serves its partitions.
    assert_eq!(cluster[0].consume_all(TOPIC), "");

    let requests: Vec<usize> = std::thread::scope(|scope| {
        let writers = cluster.nodes().enumerate().map(|(id, node)| {
            let led = states.iter().filter(|it| it.leader == Some(id));
            let partitions: Vec<i32> = led.map(|it| it.partition).collect();
            scope.spawn(move || produce_until_shared(node, &partitions))
        });
        let writers: Vec<_> = writers.collect();
        writers.into_iter().map(|it| it.join().unwrap()).collect()
    });
    for id in 0..3 {
        cluster[id].kill();
    }
    cluster.start_all();

    let consumed = cluster[0].consume_all(TOPIC);
    let mut records: Vec<&str> = consumed.lines().collect();
    // A stable sort by partition keeps the order within each.
    records.sort_by_key(|it| &it[..2]);
    let expected = states.iter().flat_map(|state| {
        (0..requests[state.leader.unwrap()]).map(|offset| value(state.partition, offset))
    });
    assert!(expected.eq(records), "other records than were acknowledged");
    cluster.stop_and_compare_replicas(TOPIC);
}
