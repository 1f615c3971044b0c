//! How followers identify themselves on the links between nodes, and the settings that say where
//! followers are.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_tests::cluster::free_ports;
use chronik_tests::link_proxy::LinkProxy;
use chronik_tests::write_load::{ACKS_PER_PARTITION, TOPIC, WriteLoad};
use chronik_tests::{Cluster, wait_for};
use tokio::task::block_in_place;

/// Regression test: every follower used to identify itself as node 1.
///
/// `CHRONIK_REPLICATION_FOLLOWERS` sends each leader through proxies, which record the followers'
/// ids. `CHRONIK_WAL_RECEIVER_ADDR` sets the ports where the followers listen.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_follower_answers_with_its_own_id() {
    let ports = free_ports(3);
    let proxies: Vec<LinkProxy> = ports
        .iter()
        .map(|port| LinkProxy::start(format!("127.0.0.1:{port}")))
        .collect();
    let addresses: Vec<&str> = proxies.iter().map(LinkProxy::address).collect();
    let followers = addresses.join(",");
    let mut cluster = Cluster::build(3, |_, node| node.set("replication_followers", &followers));
    for (id, port) in ports.iter().enumerate() {
        cluster[id].set_wal_port(*port);
    }
    cluster.start_all();
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        cluster.wait_until_in_sync(0, TOPIC);
        for (id, proxy) in proxies.iter().enumerate() {
            // Each follower has links from the two other nodes.
            let ids = wait_for("the links of both leaders", || {
                Some(proxy.follower_ids()).filter(|ids| ids.len() >= 2)
            });
            let expected = i32::try_from(id).expect("a small number");
            assert_eq!(
                ids.iter().copied().collect::<BTreeSet<_>>(),
                BTreeSet::from([expected]),
                "{ids:?}"
            );
            assert_eq!(
                cluster[id].wal_address(),
                format!("127.0.0.1:{}", ports[id])
            );
        }
    });
    // A follower that was restarted is also reached through its proxy.
    block_in_place(|| {
        cluster[2].kill();
        cluster[2].start();
        cluster.wait_until_in_sync(0, TOPIC);
        assert!(proxies[2].follower_ids().len() > 2);
    });
    load.run_for(Duration::from_millis(100)).await;
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}
