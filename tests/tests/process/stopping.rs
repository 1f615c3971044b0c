//! The nodes of a cluster stop within seconds, also when the cluster has no quorum that could take
//! over their partitions.

use std::time::{Duration, Instant};

use chronik_tests::clients::{create_producer, create_topic};
use chronik_tests::{Cluster, Node, wait_until};
use rdkafka::producer::{FutureRecord, Producer as _};
use tokio::task::block_in_place;

/// How long a node may take to stop without a quorum. That must be short, because all nodes of a
/// cluster may be stopping at once.
const MAX_STOP_TIME: Duration = Duration::from_secs(5);

fn time_to_stop(node: &mut Node) -> Duration {
    let started = Instant::now();
    node.stop();
    started.elapsed()
}

/// An acks=all write waits for followers that are down, and does not delay the stop.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_stops_within_seconds() {
    let mut cluster = block_in_place(|| Cluster::start(3, &[("min.insync.replicas", "1")]));
    create_topic(&cluster, "t", 3, 3, &[]).await;
    let partitions = block_in_place(|| cluster.wait_until_in_sync(0, "t"));
    let partition = partitions
        .iter()
        .find(|it| it.leader == Some(0))
        .expect("each node leads one of three partitions")
        .partition;
    let producer = create_producer(
        &cluster,
        &[("linger.ms", "0"), ("socket.timeout.ms", "60000")],
    );
    let record = |payload| {
        FutureRecord::<(), _>::to("t")
            .partition(partition)
            .payload(payload)
    };
    producer
        .send(record("one"), Duration::from_secs(30))
        .await
        .expect("all replicas are in sync");
    cluster[1].kill();
    cluster[2].kill();
    let pending = producer
        .send_result(record("two"))
        .expect("the producer's queue has room");
    let time = block_in_place(|| {
        wait_until("the write to be sent", || producer.in_flight_count() > 0);
        time_to_stop(&mut cluster[0])
    });
    assert!(time < MAX_STOP_TIME, "it took {time:?}");
    drop(pending);
}

/// As when the namespace of a cluster is deleted.
#[test]
fn all_nodes_of_a_cluster_can_stop_at_once() {
    let cluster = Cluster::start(3, &[]);
    let times: Vec<Duration> = std::thread::scope(|scope| {
        let threads: Vec<_> = cluster
            .into_nodes()
            .map(|mut node| scope.spawn(move || time_to_stop(&mut node)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("each node stops"))
            .collect()
    });
    assert!(
        times.iter().all(|time| *time < 2 * MAX_STOP_TIME),
        "they took {times:?}"
    );
}
