//! A leader acknowledges acks=1 only while it can have no successor. What a successor lacks is set aside.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_base::record::{BatchBuilder, Compression};
use chronik_protocol::ErrorCode;
use chronik_tests::network::Network;
use chronik_tests::raw_connection::{
    RawConnection, api_key, encode_request, produce, produce_body, produce_error,
};
use chronik_tests::{Cluster, Node, wait_until};

use crate::partitions::start_cluster;

const TOPIC: &str = "t";

fn batch(value: &str) -> Vec<u8> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let builder = BatchBuilder::new(Compression::None);
    (builder.record(now.as_millis() as i64, None, Some(value.as_bytes()))).build_vec()
}

/// Creates the topic with one record on all nodes, and returns its leader.
fn create_topic(cluster: &Cluster) -> usize {
    cluster[0].create_topic(TOPIC, 1, 3);
    cluster[0].produce(TOPIC, "replicated\n");
    cluster.wait_until_in_sync(0, TOPIC);
    cluster.partition_leader(0, TOPIC, 0)
}

fn wait_for_successor(cluster: &Cluster, leader: usize) {
    let other = (leader + 1) % 3;
    cluster.wait_for_partitions(other, TOPIC, "a successor", |it| {
        it.is_led_by_other_than(leader)
    });
}

/// The contents of the files that the node has set aside.
fn set_aside(node: &Node) -> String {
    let files = fs::read_dir(node.data_dir().join("damaged/logs"));
    let files = files.into_iter().flatten();
    let bytes = files.flat_map(|it| fs::read(it.unwrap().path()).unwrap_or_default());
    String::from_utf8_lossy(&bytes.collect::<Vec<_>>()).into_owned()
}

#[test]
fn a_leader_that_is_cut_off_acknowledges_nothing_once_it_has_a_successor() {
    let Some(network) = Network::with_filters(3) else {
        return;
    };
    let cluster = start_cluster(&network, &[]);
    let leader = create_topic(&cluster);
    let mut client = RawConnection::open(&cluster[leader]);
    network.reject_packets(leader, true);
    wait_for_successor(&cluster, leader);
    let body = produce_body(TOPIC, &batch("too late"));
    client.send(&encode_request(api_key::PRODUCE, 3, &body));
    cluster[(leader + 1) % 3].produce(TOPIC, "after\n");
    network.reject_packets(leader, false);
    // The node closes the connection if it finds out that it is cut off.
    if client.stream.peek(&mut [0]).is_ok_and(|read| read > 0) {
        let error = produce_error(&client.receive_response(), TOPIC);
        assert_eq!(error, ErrorCode::NotLeaderOrFollower.code());
    }
    cluster.wait_until_in_sync(leader, TOPIC);
    assert_eq!(cluster[leader].consume_all(TOPIC), "replicated\nafter\n");
}

#[test]
fn acknowledged_records_that_the_successor_lacks_are_set_aside_and_reported() {
    let Some(network) = Network::new(3) else {
        return;
    };
    // Otherwise the controller would replace the leader for its links, possibly before the write.
    let mut cluster = start_cluster(&network, &[("chronik.health.enable", "false")]);
    let leader = create_topic(&cluster);
    let set_replication_blocked = |cluster: &Cluster, is_blocked| {
        for follower in [(leader + 1) % 3, (leader + 2) % 3] {
            let address = cluster[follower].wal_address();
            let port = address.rsplit_once(':').unwrap().1;
            network.set_port_blocked(leader, (follower, port), is_blocked);
        }
    };
    set_replication_blocked(&cluster, true);
    let mut client = RawConnection::open(&cluster[leader]);
    assert_eq!(produce(&mut client, TOPIC, &batch("only on the leader")), 0);
    cluster[leader].kill();
    wait_for_successor(&cluster, leader);
    cluster[(leader + 1) % 3].produce(TOPIC, "after\n");
    set_replication_blocked(&cluster, false);
    cluster[leader].start();
    cluster.wait_until_in_sync(leader, TOPIC);
    assert_eq!(cluster[leader].consume_all(TOPIC), "replicated\nafter\n");
    assert!(set_aside(&cluster[leader]).contains("only on the leader"));
    wait_until("the report", || {
        let lines = cluster[leader].log_lines_containing("acknowledged with acks=1");
        !lines.is_empty()
    });
}

#[test]
fn without_a_quorum_a_node_serves_reads_and_partitions_without_other_replicas() {
    let mut cluster = Cluster::start(3, &[]);
    cluster[0].create_topic(TOPIC, 1, 1);
    cluster[0].produce(TOPIC, "before\n");
    let survivor = cluster.partition_leader(0, TOPIC, 0);
    for other in [(survivor + 1) % 3, (survivor + 2) % 3] {
        cluster[other].kill();
    }
    wait_until("the loss of the controller", || {
        let status = cluster.administer(&["status"]);
        status.stdout.contains("THE METADATA HAS NO LEADER")
    });
    let mut client = RawConnection::open(&cluster[survivor]);
    assert_eq!(produce(&mut client, TOPIC, &batch("after")), 0);
    assert_eq!(cluster[survivor].consume_all(TOPIC), "before\nafter\n");
}
