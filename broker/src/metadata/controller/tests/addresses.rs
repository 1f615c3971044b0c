//! Drains and preferred elections while nodes await the address of a listener.

use super::*;

#[test]
fn a_drain_leaves_each_partition_a_replica_that_all_clients_reach() {
    let mut cluster = Cluster::of(5);
    cluster.create("t", 1, &[&[0, 1]], 1);
    let target = |cluster: &Cluster| {
        let mut moves = next_drain_moves(&cluster.image(), &FullDisks::new(), 10);
        moves.pop().map(|it| it.target)
    };
    for id in 2..5 {
        cluster.set_awaits_addresses(id, true);
    }
    cluster.done(Command::BeginDrain(NodeId::new(0)));
    assert_eq!(target(&cluster), Some(ids(&[2, 1])), "node 1 can lead");

    cluster.done(Command::BeginDrain(NodeId::new(1)));
    assert_eq!(target(&cluster), None);
    let blocker = drain_blocker(&cluster.image(), &cluster.partition("t"));
    assert_eq!(blocker, Some(DrainBlocker::NoAddresses));

    cluster.set_awaits_addresses(4, false);
    assert_eq!(target(&cluster), Some(ids(&[4, 2])));

    for id in [0, 1, 4] {
        cluster.set_awaits_addresses(id, true);
    }
    assert_eq!(
        target(&cluster),
        Some(ids(&[2, 3])),
        "no client loses anything"
    );
}

#[test]
fn the_preferred_leader_is_elected_after_it_has_its_addresses() {
    let mut cluster = Cluster::of(3);
    cluster.set_awaits_addresses(1, true);
    cluster.create("t", 1, &[&[1, 2]], 1);
    let mut harness = ControllerHarness::new(cluster);
    harness.pass(Duration::from_secs(301), &[1, 2]);
    assert_eq!(harness.proposed, []);
    assert_eq!(harness.cluster.partition("t").leader, Some(NodeId::new(2)));
    harness.change(|cluster| cluster.set_awaits_addresses(1, false));
    harness.pass(Duration::from_secs(301), &[1, 2]);
    assert_eq!(harness.cluster.partition("t").leader, Some(NodeId::new(1)));
}
