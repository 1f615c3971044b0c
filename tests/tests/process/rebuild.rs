//! The cluster rebuilds the replicas of a node that stays away, while producers write.

use std::time::Duration;

use chronik_tests::write_load::{ACKS_PER_PARTITION, TOPIC, WriteLoad, WriteLoadOptions};
use chronik_tests::{Cluster, wait_until};
use tokio::task::block_in_place;

/// The node that is lost, and the only other one in its rack. Neither is a voter.
const LOST: usize = 3;
const SPARE: usize = 4;

fn configure(cluster: &Cluster, setting: &str) {
    let set = ["broker", "config", "--set", setting];
    cluster[0].run(&set).expect_success();
}

fn wait_for_status(cluster: &Cluster, text: &str) {
    wait_until(text, || {
        let status = cluster.status_from(0).unwrap_or_default();
        let description = status["rebuild"]["description"].as_str();
        description.is_some_and(|it| it.contains(text))
    });
}

fn wait_for_replicas(cluster: &Cluster, replicas: [usize; 3]) {
    cluster.wait_for_partitions(0, TOPIC, "the replicas to be in place", |it| {
        it.replicas.len() == 3 && replicas.iter().all(|node| it.in_sync.contains(node))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_node_is_rebuilt_in_its_rack_unless_it_returns() {
    let mut cluster = Cluster::build(3, |id, node| node.set("broker.rack", ["a", "b", "a"][id]));
    cluster.start_all();
    cluster.add_nodes(2, &[("broker.rack", "c")]);
    let options = WriteLoadOptions {
        min_record_bytes: 16 << 10,
        pause: Duration::from_millis(10),
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&cluster, options).await;
    block_in_place(|| {
        let reassign = ["topic", "reassign", TOPIC, "--to", "0,1,3"];
        cluster[0].run(&reassign).expect_success();
        wait_for_replicas(&cluster, [0, 1, LOST]);
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        configure(&cluster, "chronik.rebuild.disk.limit.percent=100");
        // At this rate no copy ends.
        let throttle = ["reassign", "throttle", "1024"];
        cluster.administer(&throttle).expect_success();
        configure(&cluster, "chronik.rebuild.after.ms=1000");
        cluster[SPARE].stop();
        cluster[LOST].kill();
        wait_for_status(&cluster, "is blocked: 4 of 4 partitions left");
        let metrics = cluster[0].metrics();
        assert!(metrics.contains("chronik_rebuild_state{state=\"blocked\"} 1"));
        let text = cluster.administer(&["status"]).expect_success();
        assert!(text.contains("the spread over racks worse"), "{text}");

        cluster[SPARE].start();
        wait_for_status(&cluster, "4 of 4 partitions left, 4 moving");
        cluster[LOST].start();
        wait_for_replicas(&cluster, [0, 1, LOST]);

        cluster[LOST].kill();
        wait_for_status(&cluster, "4 of 4 partitions left, 4 moving");
        let controller = cluster.raft_leader(&[0, 1, 2]);
        cluster.restart(controller);
        let throttle = ["reassign", "throttle", "none"];
        cluster.administer(&throttle).expect_success();
        wait_for_replicas(&cluster, [0, 1, SPARE]);
        wait_until("the end of the rebuild", || {
            (cluster.status_from(0)).is_some_and(|it| it["rebuild"].is_null())
        });
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    // librdkafka reports an error to a consumer that first tries the dead node.
    load.stop_and_verify(&cluster[0]).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}
