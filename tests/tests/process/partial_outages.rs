//! A part of the network fails, while all nodes stay alive: one link, the replication port, or DNS. Or a
//! node loses packets, or comes and goes.

use std::path::Path;
use std::time::{Duration, Instant};

use chronik_tests::name_server::NameServer;
use chronik_tests::network::Network;
use chronik_tests::write_load::{ACKS_PER_PARTITION, TOPIC, WriteLoad, WriteLoadOptions};
use chronik_tests::{Cluster, Release, test_releases_since, wait_for, wait_until};
use tokio::task::block_in_place;

use crate::disks::{move_leaders_to, wait_until_clients_are_refused};
use crate::partitions::{build_cluster, start_cluster, wait_until_recovered};

pub(crate) const SHORT_RECOVERY: (&str, &str) = ("chronik.health.recovery.ms", "1000");
/// No follower lags within a test.
const NO_LAG: (&str, &str) = ("replica.lag.time.max.ms", "3600000");
const LOSS: &str = "numgen random mod 100 < 20";

/// Waits until the status names the node and the cause, and no partition of the load waits for the node.
pub(crate) fn wait_until_degraded(cluster: &Cluster, node: usize, cause: &str) {
    let other = (node + 1) % 3;
    block_in_place(|| {
        wait_for("the cause in the status", || {
            let status = cluster.status_from(other)?;
            let description = status["nodes"][node]["degradation"]["description"].as_str()?;
            description.starts_with(cause).then_some(())
        });
        cluster.wait_for_partitions(other, TOPIC, "ISRs without the node", |it| {
            it.is_led_by_other_than(node) && !it.in_sync.contains(&node)
        });
    });
}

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

/// The value of a series of a node's metrics.
fn counter(cluster: &Cluster, node: usize, series: &str) -> f64 {
    let prefix = format!("{series} ");
    let metrics = cluster[node].metrics();
    let value = metrics.lines().find_map(|it| it.strip_prefix(&prefix));
    value.expect("it is shown").parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_go_on_without_a_follower_that_its_leader_cannot_reach() {
    let Some(network) = Network::new(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[NO_LAG]);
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
                && counter(
                    &cluster,
                    leader,
                    r#"kafka_server_replicamanager_isrshrinks_total{reason="link"}"#,
                ) > 0.0
        });
        let line = format!("node {} can't replicate to node {}", link.0, link.1);
        wait_until("the link in the status", || {
            cluster.administer(&["status"]).stdout.contains(&line)
        });
    });
    set_link_broken(&network, &cluster, link, false);
    wait_until_recovered(&cluster);
    assert!(
        counter(
            &cluster,
            leader,
            "kafka_server_replicamanager_isrexpands_total"
        ) > 0.0
    );
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_reaches_no_follower_is_replaced() {
    let Some(network) = Network::new(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[NO_LAG, SHORT_RECOVERY]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| move_leaders_to(&cluster, 1));
    let set_blocked = |is_blocked| {
        for link in [(1, 0), (1, 2), (0, 1), (2, 1)] {
            set_link_broken(&network, &cluster, link, is_blocked);
        }
    };
    set_blocked(true);
    wait_until_degraded(&cluster, 1, "replication fails between it and nodes 0, 2");
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    set_blocked(false);
    wait_until_recovered(&cluster);
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_that_loses_packets_is_degraded_and_hands_over() {
    let Some(network) = Network::with_filters(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[("chronik.health.recovery.ms", "3600000")]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    let sick = block_in_place(|| cluster.raft_leader(&[0, 1, 2]));
    // With more, its links could break before the loss is measured.
    network.drop_packets(sick, Some("numgen random mod 100 < 12"));
    wait_until_degraded(&cluster, sick, "its links lose");
    let others = [(sick + 1) % 3, (sick + 2) % 3];
    // Waits until one of them is the controller.
    block_in_place(|| cluster.raft_leader(&others));
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    let lost = format!("chronik_replication_lost_packets_total{{peer=\"{sick}\"}}");
    assert!(counter(&cluster, others[0], &lost) > 0.0);
    network.drop_packets(sick, None);
    block_in_place(|| {
        // Until the loss is forgotten, the node would be degraded again.
        let off = ["broker", "config", "--set", "chronik.health.enable=false"];
        cluster[others[0]].run(&off).expect_success();
    });
    wait_until_recovered(&cluster);
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

test_releases_since!(
    V0_1,
    a_cluster_of_mixed_versions_loses_no_record_in_partial_outages
);
#[tokio::main(worker_threads = 2)]
async fn a_cluster_of_mixed_versions_loses_no_record_in_partial_outages(
    release: Release,
    earlier: &Path,
) {
    let Some(network) = Network::with_filters(3) else {
        return;
    };
    let mut cluster = build_cluster(&network, &[]);
    cluster[0].change_binary(Some(earlier.to_owned()));
    cluster.start_all();
    let load = WriteLoad::start(&cluster).await;
    // The old node and a new one each lose some packets, the large ones, and all.
    for (sick, condition) in [LOSS, "ip length > 1400", ""]
        .into_iter()
        .flat_map(|it| [(0, it), (1, it)])
    {
        load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
        network.drop_packets(sick, Some(condition));
        load.run_for(Duration::from_secs(5)).await;
        let status = block_in_place(|| wait_for("the status", || cluster.status_from(2)));
        if release < Release::V0_4 {
            // The old node could not apply such a command.
            assert_eq!(
                status["nodes"][sick].get("degradation"),
                Some(&serde_json::Value::Null)
            );
        }
        network.drop_packets(sick, None);
        wait_until_recovered(&cluster);
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_controller_sends_its_clients_away() {
    let Some(network) = Network::new(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[SHORT_RECOVERY]);
    let load = WriteLoad::start(&cluster).await;
    for (cuts_all_links, reason) in [(false, "is fenced"), (true, "is cut off")] {
        load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
        let controller = block_in_place(|| cluster.raft_leader(&[0, 1, 2]));
        let sick = (controller + 1 + usize::from(cuts_all_links)) % 3;
        if cuts_all_links {
            network.disconnect_from_hosts(sick);
        } else {
            network.disconnect(sick, controller);
        }
        block_in_place(|| {
            wait_until("the node to be not ready", || {
                let (status, text) = cluster[sick].http("GET", "/readyz", "");
                status == 503 && text.contains(reason)
            });
            wait_until_clients_are_refused(&cluster[sick]);
        });
        load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
        network.reconnect_all(sick);
        wait_until_recovered(&cluster);
        assert_eq!(cluster[sick].http("GET", "/readyz", "").0, 200);
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_and_goes_is_kept_out_of_the_isrs() {
    let Some(network) = Network::new(3) else {
        return;
    };
    let mut cluster = start_cluster(&network, &[("chronik.health.recovery.ms", "3600000")]);
    let options = WriteLoadOptions {
        pause: Duration::from_millis(20),
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&cluster, options).await;
    let controller = block_in_place(|| cluster.raft_leader(&[0, 1, 2]));
    let sick = (controller + 1) % 3;
    let node_status = || Some(cluster.status_from(controller)?["nodes"][sick].clone());
    // A busy machine can make the other node late too, and then the controller takes longer to be sure.
    block_in_place(|| {
        wait_until("the node to be degraded", || {
            for is_fenced in [true, false] {
                if is_fenced {
                    network.disconnect_from_hosts(sick);
                } else {
                    network.reconnect_all(sick);
                }
                wait_until("the controller to notice", || {
                    node_status().is_some_and(|it| it["fenced"] == is_fenced)
                });
            }
            node_status().is_some_and(|it| it["degradation"].is_object())
        });
    });
    wait_until_degraded(&cluster, sick, "it has lost contact with the controller");
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    let id = sick.to_string();
    block_in_place(|| (cluster.administer(&["maintenance", "end", &id])).expect_success());
    wait_until_recovered(&cluster);
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_in_maintenance_stays_out_after_a_restart_and_steps_in_for_one_that_fails() {
    let mut cluster = Cluster::start(3, &[]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    wait_until_recovered(&cluster);
    block_in_place(|| {
        (cluster.administer(&["maintenance", "begin", "2"])).expect_success();
        cluster.restart(2);
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    wait_until_degraded(&cluster, 2, "it is in maintenance");
    block_in_place(|| {
        cluster[1].kill();
        cluster.wait_for_partitions(0, TOPIC, "the node to step in", |it| {
            it.in_sync.len() == 2 && it.in_sync.contains(&2)
        });
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| cluster[1].start());
    wait_until_degraded(&cluster, 2, "it is in maintenance");
    block_in_place(|| (cluster.administer(&["maintenance", "end", "2"])).expect_success());
    wait_until_recovered(&cluster);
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
