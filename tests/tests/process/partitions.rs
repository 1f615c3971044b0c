//! Nodes lose their network connections without any error that would report it. No acknowledged
//! record is lost, and writes are acknowledged again within seconds.

use std::time::Duration;

use chronik_tests::network::Network;
use chronik_tests::write_load::{ACKS_PER_PARTITION, PARTITIONS, TOPIC, WriteLoad};
use chronik_tests::{Cluster, SeededRng, env_number};
use tokio::task::block_in_place;

/// How long a partition may go without an acknowledgement after its leader was isolated (median).
const MAX_FAILOVER_TIME: Duration = Duration::from_secs(3);
/// An acknowledgement that comes this soon after the leader was isolated was sent before. A
/// failover takes longer.
const MAX_DELIVERY_TIME: Duration = Duration::from_millis(300);

pub(crate) fn build_cluster(network: &Network, settings: &[(&str, &str)]) -> Cluster {
    Cluster::build(3, |id, node| {
        node.host(&network.address(id))
            .command_prefix(&["ip", "netns", "exec", &network.namespace(id)])
            .set("insecure_links", "true")
            .set_all(settings)
    })
}

pub(crate) fn start_cluster(network: &Network, settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = build_cluster(network, settings);
    cluster.start_all();
    cluster
}

/// How long nodes stay disconnected.
fn disconnected_time() -> Duration {
    Duration::from_secs(env_number("CHRONIK_PARTITION_SECONDS", 3))
}

/// Waits until each node sees all replicas in sync.
pub(crate) fn wait_until_recovered(cluster: &Cluster) {
    block_in_place(|| {
        for id in 0..3 {
            cluster.wait_until_in_sync(id, TOPIC);
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_two_nodes_can_be_disconnected_from_each_other() {
    let Some(network) = Network::new(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[]);
    let load = WriteLoad::start(&cluster).await;
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
        network.disconnect(one, other);
        load.run_for(disconnected_time()).await;
        load.wait_for_acks_per_partition(1).await;
        network.reconnect(one, other);
        wait_until_recovered(&cluster);
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_can_be_disconnected_from_the_others_while_clients_still_reach_it() {
    let Some(network) = Network::new(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[]);
    let load = WriteLoad::start(&cluster).await;
    for id in 0..3 {
        load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
        network.disconnect_from_hosts(id);
        load.run_for(disconnected_time()).await;
        load.wait_for_acks_per_partition(1).await;
        network.reconnect_all(id);
        wait_until_recovered(&cluster);
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_leader_that_is_isolated_is_replaced_within_seconds() {
    let rounds = env_number("CHRONIK_CUT_ROUNDS", 3);
    let Some(network) = Network::new(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[]);
    let load = WriteLoad::start(&cluster).await;
    let mut rng = SeededRng::new(env_number("CHRONIK_SEED", 1));
    let mut failover_times = Vec::new();
    for _ in 0..rounds {
        load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
        let partition = rng.below(PARTITIONS as usize);
        let leader = block_in_place(|| cluster.partition_leader(0, TOPIC, partition));
        network.isolate(leader);
        // Skip acknowledgements that were sent before the leader was isolated.
        let mut time = Duration::ZERO;
        while time < MAX_DELIVERY_TIME {
            time = load.time_to_next_ack(partition).await;
        }
        failover_times.push(time);
        network.reconnect_all(leader);
        wait_until_recovered(&cluster);
    }
    println!("failover times: {failover_times:?}");
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
    failover_times.sort();
    assert!(
        failover_times[failover_times.len() / 2] < MAX_FAILOVER_TIME,
        "failover took {failover_times:?}"
    );
}
