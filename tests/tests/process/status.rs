//! `chronik cluster status` when nodes are down, asked of different nodes.

use chronik_tests::{Cluster, run_chronik, wait_for, wait_until};
use serde_json::json;

/// The node that is killed.
const DEAD: usize = 2;

#[test]
fn the_status_names_unhealthy_partitions_dead_nodes_moves_and_drains() {
    let mut cluster = Cluster::start(3, &[]);
    assert_eq!(cluster.add_node(&[]), 3);
    for (topic, min_insync, replicas) in [
        ("wide", "1", &[0, 1, DEAD][..]),
        ("strict", "2", &[0, DEAD]),
        ("single", "1", &[DEAD]),
    ] {
        let factor = replicas.len().to_string();
        let min_insync = format!("min.insync.replicas={min_insync}");
        cluster[0]
            .run(&[
                "topic",
                "create",
                topic,
                "--replication-factor",
                &factor,
                "--config",
                &min_insync,
            ])
            .expect_success();
        cluster.start_reassignment(&[(topic, 0, replicas)]);
        cluster.wait_for_partitions(0, topic, "the new replicas to be in sync", |it| {
            it.replicas == replicas && it.in_sync.len() == replicas.len()
        });
    }
    let status = cluster.status_from(3).expect("the node is running");
    assert_eq!(status["unhealthy"], json!([]), "{status}");
    assert_eq!(
        (status["partitions"].as_u64(), status["offline"].as_u64()),
        (Some(3), Some(0)),
        "{status}"
    );
    cluster[DEAD].kill();
    cluster.start_reassignment(&[("single", 0, &[3])]);
    let status = wait_for("a status with three unhealthy partitions", || {
        cluster.status_from(3).filter(|status| {
            status["unhealthy_total"] == 3 && status["metadata"]["leader"].is_u64()
        })
    });
    for (topic, health, possible_leaders) in [
        ("single", "offline", &[][..]),
        ("strict", "under minimum", &[0]),
        ("wide", "under-replicated", &[0, 1]),
    ] {
        let mut partitions = status["unhealthy"].as_array().into_iter().flatten();
        let partition = partitions
            .find(|it| it["topic"] == topic)
            .unwrap_or_else(|| panic!("{topic} is not unhealthy: {status:#}"));
        assert_eq!(partition["health"], health, "{topic}: {status:#}");
        match partition["leader"].as_u64() {
            Some(leader) => assert!(possible_leaders.contains(&leader), "{topic}: {status:#}"),
            None => assert!(possible_leaders.is_empty(), "{topic}: {status:#}"),
        }
    }
    assert_eq!(
        (&status["answered_by"], &status["nodes"][DEAD]["fenced"]),
        (&json!(3), &json!(true)),
        "{status:#}"
    );
    assert_eq!(
        (&status["moves"][0]["topic"], &status["moves"][0]["adding"]),
        (&json!("single"), &json!([3]))
    );
    let leader = status["metadata"]["leader"].as_u64();
    for member in status["metadata"]["members"].as_array().expect("members") {
        let role = match member["node"].as_u64() {
            Some(3) => "learner",
            node if node == leader => "leader",
            _ => "voter",
        };
        assert_eq!(member["role"], role, "{status:#}");
        assert!(
            member["matched"].is_u64(),
            "only the Raft leader knows this, so a follower has to ask it: {status:#}"
        );
    }

    cluster
        .administer(&["drain", &DEAD.to_string(), "--detach"])
        .expect_success();
    // The partition whose only replica is on the dead node can't be moved.
    wait_until("a drain that has one partition left", || {
        let Some(status) = cluster.status_from(0) else {
            return false;
        };
        let drain = &status["drains"][0];
        drain["state"] == "moving"
            && drain["partitions_left"] == 1
            && drain["blocked"].is_string()
            && status["unhealthy_total"] == 1
            && status["nodes"][DEAD]["draining"] == true
    });
    let text = cluster.administer(&["status"]).expect_success();
    for part in [
        "partitions: 1 offline, ",
        "drain of node 2: 1 of 3 partitions left",
        "under way",
    ] {
        assert!(text.contains(part), "{part} is missing: {text}");
    }
}

/// Two of three voters are down. The status says that it may be outdated, and commands that need
/// the Raft leader say what they wait for.
#[test]
fn without_a_majority_of_voters_no_command_reports_a_healthy_cluster() {
    let mut cluster = Cluster::start(3, &[]);
    cluster[0]
        .run(&["topic", "create", "t", "--replication-factor", "3"])
        .expect_success();
    cluster.wait_until_in_sync(0, "t");
    cluster[1].kill();
    cluster[2].kill();
    let admin = ["--admin", &cluster[0].grpc_address()];
    let run = |arguments: &[&str]| run_chronik(&[&["cluster"], arguments, &admin].concat());
    let status = wait_for("node 0 to notice that there is no Raft leader", || {
        Some(run(&["status"])).filter(|status| status.code != 0)
    });
    assert_eq!(
        status.stdout.lines().nth(1),
        Some("THE METADATA HAS NO LEADER: the state below is the last that node 0 knew"),
        "{status:?}"
    );
    for part in [
        "a majority of the voters must be up",
        &cluster[1].grpc_address(),
        &cluster[2].grpc_address(),
    ] {
        assert!(
            status.stderr.contains(part),
            "{part} is missing: {status:?}"
        );
    }
    assert!(!status.stdout.contains("in sync\n"), "{status:?}");
    let nodes = run(&["nodes"]);
    assert!(
        nodes.code == 1 && nodes.stdout.contains("NODE") && nodes.stderr.contains("no leader"),
        "{nodes:?}"
    );
    let drain = run(&["drain", "0", "--detach"]);
    assert_eq!(drain.code, 1);
    for part in [
        "still waiting for the cluster",
        "drain node 0",
        "a majority of the voters must be up",
    ] {
        assert!(drain.stderr.contains(part), "{part} is missing: {drain:?}");
    }
}
