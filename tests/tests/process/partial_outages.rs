//! A part of the network fails, while all nodes stay alive: one link, the replication port, or DNS.

use std::time::{Duration, Instant};

use chronik_tests::name_server::NameServer;
use chronik_tests::network::Network;
use chronik_tests::write_load::{ACKS_PER_PARTITION, TOPIC, WriteLoad};
use chronik_tests::{Cluster, wait_for, wait_until};
use tokio::task::block_in_place;

use crate::partitions::{start_cluster, wait_until_recovered};

fn port(address: &str) -> &str {
    address.rsplit_once(':').expect("it has a port").1
}

/// Lets a leader's connections to the replication port of a follower fail.
fn set_link_broken(
    network: &Network,
    cluster: &Cluster,
    (from, to): (usize, usize),
    is_broken: bool,
) {
    let address = cluster[to].wal_address();
    network.set_port_blocked(from, (to, port(&address)), is_broken);
}

/// The value of a series of a node's replica manager.
fn counter(cluster: &Cluster, node: usize, series: &str) -> f64 {
    let prefix = format!("kafka_server_replicamanager_{series} ");
    let metrics = cluster[node].metrics();
    let value = metrics.lines().find_map(|it| it.strip_prefix(&prefix));
    value.expect("it is shown").parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_go_on_without_a_follower_that_its_leader_cannot_reach() {
    let Some(network) = Network::new(3) else {
        return;
    };
    // The follower does not lag within this test.
    let mut cluster = start_cluster(&network, &[("replica.lag.time.max.ms", "3600000")]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    let leader = block_in_place(|| cluster.wait_until_in_sync(0, TOPIC)[0].leader);
    let leader = leader.expect("it has one");
    let link = (leader, (leader + 1) % 3);
    set_link_broken(&network, &cluster, link, true);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        wait_until("the reason in the log and in the metrics", || {
            let lines = cluster[leader].log_lines_containing("a follower has left the ISR");
            lines.iter().any(|it| it["reason"] == "link")
                && counter(&cluster, leader, r#"isrshrinks_total{reason="link"}"#) > 0.0
        });
    });
    set_link_broken(&network, &cluster, link, false);
    wait_until_recovered(&cluster);
    assert!(counter(&cluster, leader, "isrexpands_total") > 0.0);
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_that_receive_nothing_stay_out_of_the_isr() {
    let Some(network) = Network::new(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[("replica.lag.time.max.ms", "2000")]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    wait_until_recovered(&cluster);
    let links = || (0..3).flat_map(|from| [(from, (from + 1) % 3), (from, (from + 2) % 3)]);
    links().for_each(|link| set_link_broken(&network, &cluster, link, true));
    block_in_place(|| {
        cluster.wait_for_partitions(0, TOPIC, "the leader alone", |it| it.in_sync.len() == 1);
        // Several rounds of the leaders' checks.
        let end = Instant::now() + Duration::from_secs(2);
        wait_for("the end of the watch", || {
            let partitions = cluster.describe_topic(0, TOPIC)?;
            assert!(partitions.iter().all(|it| it.in_sync.len() <= 1));
            (Instant::now() >= end).then_some(())
        });
    });
    links().for_each(|link| set_link_broken(&network, &cluster, link, false));
    wait_until_recovered(&cluster);
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_slow_dns_a_cluster_recovers_from_an_interruption_and_a_restart() {
    let Some(network) = Network::new(3) else {
        return;
    };
    let names = NameServer::start(&network, 3);
    let mut cluster = Cluster::build(3, |id, node| {
        let node = node.host(&network.address(id));
        (names.install(&network, id, node)).set("insecure_links", "true")
    });
    let named = |id: usize, address: &str| format!("{}:{}", NameServer::name(id), port(address));
    let voters: Vec<_> = (0..3)
        .map(|id| format!("{id}@{}", named(id, &cluster[id].grpc_address())))
        .collect();
    for id in 0..3 {
        let address = named(id, &cluster[id].wal_address());
        cluster[id].change_setting("wal_receiver_advertised_addr", &address);
        cluster[id].change_setting("initial_voters", &voters.join(","));
    }
    cluster.start_all();
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;

    names.set_delay(Duration::from_secs(5));
    (0..3).for_each(|id| network.disconnect_from_hosts(id));
    load.run_for(Duration::from_secs(4)).await;
    (0..3).for_each(|id| network.reconnect_all(id));
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        wait_until("a warning about DNS", || {
            (cluster.nodes()).any(|it| !it.log_lines_containing("DNS lookup was slow").is_empty())
        });
        cluster[2].kill();
        cluster[2].start();
    });
    wait_until_recovered(&cluster);
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}
