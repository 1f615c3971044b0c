//! A cluster of three nodes under load: it forms, and nodes are killed, suspended, restarted
//! and wiped. Every acknowledged record is stored once and in order on all replicas.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::Duration;

use chronik_base::testing::short_or_long;
use chronik_tests::cluster::CLUSTER_ID;
use chronik_tests::command::ANY_PORTS;
use chronik_tests::console::CONSOLE;
use chronik_tests::metrics_reference::assert_documented;
use chronik_tests::registry::REGISTRY;
use chronik_tests::write_load::{ACKS_BETWEEN_FAULTS, TOPIC, Victim, WriteLoad};
use chronik_tests::{Cluster, NodeBuilder, SeededRng, env_number, run_chronik, skip, wait_for};
use tokio::task::block_in_place;

#[test]
fn twenty_seven_nodes_join_a_cluster_at_once() {
    if short_or_long(true, false) {
        return skip("needs CHRONIK_LONG");
    }
    let mut cluster = Cluster::start(3, &[]);
    cluster[0].create_topic("before", 30, 3);
    cluster.add_nodes(27, &[]);
    cluster[29].create_topic("after", 1, 30);
    cluster.wait_until_in_sync(29, "after");
    cluster[29].produce("after", "a\n");
    assert_eq!(cluster[3].consume_all("after"), "a\n");
    cluster.wait_until_in_sync(3, "before");
    for id in 0..30 {
        assert_eq!(cluster[id].http("GET", "/livez", "").0, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_form_a_cluster_and_share_the_partition_leaders() {
    let mut cluster = Cluster::start(3, &[]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    block_in_place(|| {
        let partitions = cluster.wait_until_in_sync(1, TOPIC);
        let leaders: BTreeSet<_> = partitions.iter().map(|it| it.leader).collect();
        assert_eq!(leaders.len(), 3, "each node leads one: {partitions:?}");
        for state in partitions {
            let in_sync: BTreeSet<usize> = state.in_sync.into_iter().collect();
            assert_eq!(in_sync, BTreeSet::from([0, 1, 2]));
        }
    });
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

/// Regression test: every follower used to identify itself as node 1. Here both ends of each link
/// must name the right node at the other end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_node_has_links_to_every_other_node_as_leader_and_as_follower() {
    let cluster = Cluster::start(3, &[]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    block_in_place(|| {
        for (id, node) in cluster.nodes().enumerate() {
            let metrics = node.metrics();
            assert_documented(&metrics, &["chronik_replication_"]);
            for peer in (0..3).filter(|peer| *peer != id) {
                for role in ["leader", "follower"] {
                    let is_up = metrics.lines().any(|line| {
                        line.starts_with("chronik_replication_links_up{")
                            && line.contains(&format!("peer=\"{peer}\""))
                            && line.contains(&format!("peer_is=\"{role}\""))
                            && !line.ends_with(" 0")
                    });
                    assert!(
                        is_up,
                        "node {id} has no link to its {role} {peer}:\n{metrics}"
                    );
                }
            }
        }
    });
    load.stop_and_verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_kills_of_any_node_once_and_in_order() {
    let seed = env_number("CHRONIK_SEED", 1);
    let rounds = env_number("CHRONIK_KILL_ROUNDS", 6);
    println!("CHRONIK_SEED={seed} CHRONIK_KILL_ROUNDS={rounds}");
    let mut rng = SeededRng::new(seed);
    let mut cluster = Cluster::start(3, &[]);
    let load = WriteLoad::start(&cluster).await;
    for round in 0..rounds {
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        let victim = Victim::ALL[rng.below(3)];
        let id = block_in_place(|| victim.choose(&cluster, &mut rng));
        println!("round {round}: kill node {id} ({victim:?})");
        cluster[id].kill();
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        block_in_place(|| {
            cluster[id].start();
            // Two replicas must be in sync before the next node is killed.
            cluster.wait_until_in_sync(id, TOPIC);
        });
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_loses_no_record() {
    let mut cluster = Cluster::start(3, &[]);
    let load = WriteLoad::start(&cluster).await;
    for id in 0..3 {
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        block_in_place(|| {
            cluster.restart(id);
            cluster.wait_until_in_sync(id, TOPIC);
        });
    }
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_data_folder_was_deleted_joins_again_and_votes() {
    let mut cluster = Cluster::start(3, &[]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    block_in_place(|| {
        cluster.wait_until_in_sync(0, TOPIC);
        cluster[2].kill();
        std::fs::remove_dir_all(cluster[2].data_dir()).expect("the directory belongs to the test");
        cluster[2].start();
        cluster.wait_until_in_sync(2, TOPIC);
        // Without the vote of node 2 there would be no majority now.
        cluster[0].kill();
    });
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    block_in_place(|| cluster[0].start());
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_node_is_fenced_and_comes_back() {
    let seed = env_number("CHRONIK_SEED", 1);
    // A node is fenced after 1.5 s.
    let seconds = env_number("CHRONIK_SILENCE_SECONDS", 3);
    println!("CHRONIK_SEED={seed} CHRONIK_SILENCE_SECONDS={seconds}");
    let mut rng = SeededRng::new(seed);
    let mut cluster = Cluster::start(3, &[]);
    let load = WriteLoad::start(&cluster).await;
    for victim in Victim::ALL {
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        let id = block_in_place(|| victim.choose(&cluster, &mut rng));
        println!("suspend node {id} ({victim:?})");
        cluster[id].signal("STOP");
        load.run_for(Duration::from_secs(seconds)).await;
        load.wait_for_acks_per_partition(1).await;
        let other = (id + 1) % cluster.node_count();
        let status = block_in_place(|| cluster.status_from(other)).expect("the node is running");
        assert_eq!(status["nodes"][id]["fenced"], true, "{status:#}");
        assert!(status["under_replicated"].as_u64() > Some(0), "{status:#}");
        assert_ne!(status["metadata"]["leader"], id, "{status:#}");
        cluster[id].signal("CONT");
        block_in_place(|| cluster.wait_until_in_sync(id, TOPIC));
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[test]
fn a_second_process_with_the_id_of_a_running_node_is_refused() {
    let cluster = Cluster::start(3, &[]);
    let data_dir = tempfile::tempdir().expect("a temporary directory can be created");
    let data_dir = data_dir.path().to_string_lossy();
    let voters = cluster[1].setting("initial_voters");
    let settings = [
        "node_id=1",
        &format!("cluster_id={CLUSTER_ID}"),
        &format!("initial_voters={voters}"),
    ];
    let mut arguments = vec!["start", "--data-dir", &data_dir];
    arguments.extend(ANY_PORTS);
    for setting in settings {
        arguments.extend(["--set", setting]);
    }
    let refused = run_chronik(&arguments);
    assert_eq!(refused.code, 2, "{refused:?}");
    assert!(
        refused
            .stderr
            .contains("another process takes part in the cluster as node 1"),
        "{refused:?}"
    );
}

#[test]
fn a_node_logs_that_its_seeds_belong_to_another_cluster() {
    let cluster = Cluster::start(3, &[]);
    let mut node = NodeBuilder::default()
        .set("node_id", "3")
        .set("cluster_id", "another-cluster")
        .set("seeds", &cluster.admin_addresses())
        .build();
    node.spawn();
    let line = wait_for("the log line with the reason", || {
        let lines = node.log_lines_containing("waiting to become part of the cluster");
        lines.first().map(ToString::to_string)
    });
    assert!(
        line.contains("this node belongs to cluster test-cluster, not to cluster another-cluster"),
        "{line}"
    );
}

#[test]
fn a_node_refuses_clients_until_it_is_ready() {
    let mut cluster = Cluster::start(3, &[&[CONSOLE][..], &REGISTRY].concat());
    let node = &mut cluster[0];
    let (console, registry) = (node.console_address(), node.registry_address());
    node.change_setting("console_addr", &console);
    node.change_setting("schema_registry_addr", &registry);
    let addresses = [node.bootstrap(), console, registry];
    for id in 0..3 {
        cluster[id].kill();
    }

    // Alone it can't register. Its gRPC port is the last that it binds.
    cluster[0].spawn();
    wait_for("the gRPC port", || {
        TcpStream::connect(cluster[0].grpc_address()).ok()
    });
    for address in &addresses {
        let error = TcpStream::connect(address).expect_err(address);
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "{address}");
    }

    cluster[1].start();
    cluster[0].wait_until_ready();
    for address in &addresses {
        TcpStream::connect(address).expect(address);
    }
}
