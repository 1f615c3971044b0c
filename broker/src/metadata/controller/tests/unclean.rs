//! Tests of rule 11 in `docs/internals/replication.md`: when the controller elects leaders that may
//! lack acknowledged records.

use super::*;
use crate::metadata::ElectionKind;

#[test]
fn rule_11_unclean_elections_happen_only_where_somebody_turned_them_on() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[1, 2]], 1);
    cluster.set_isr("t", &[1]);
    let mut harness = ControllerHarness::new(cluster);
    harness.probe_results = BTreeMap::from([(2, ProbeResult::Answered), (1, ProbeResult::Refused)]);
    harness.pass(ms(3000), &[2]);
    assert_eq!(
        harness.cluster.partition("t").leader,
        None,
        "off by default"
    );
    let changes = vec![(
        "unclean.leader.election.enable".to_owned(),
        Some(" True".to_owned()),
    )];
    let resource = crate::metadata::ConfigResource::Topic("t".into());
    harness.change(|cluster| cluster.done(Command::SetConfigs { resource, changes }));
    harness.pass(ms(100), &[2]);
    assert_eq!(harness.cluster.partition("t").leader, Some(NodeId::new(2)));
    let elections = |command: &&Command| {
        matches!(
            command,
            Command::ElectLeaders {
                kind: ElectionKind::Unclean,
                ..
            }
        )
    };
    assert_eq!(harness.proposed.iter().filter(elections).count(), 1);
}

#[test]
fn a_move_whose_source_restarts_waits_for_it_and_elects_nobody_uncleanly() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[1]], 1);
    cluster.reassign("t", &[2]);
    let mut harness = ControllerHarness::with(
        cluster,
        ControllerOptions {
            unclean_leader_election: true,
            ..options()
        },
    );
    harness.probe_results = BTreeMap::from([(1, ProbeResult::Refused), (2, ProbeResult::Answered)]);
    harness.pass(ms(3000), &[2]);
    assert!(harness.fenced(1) && !harness.fenced(2));
    let offline = harness.cluster.partition("t");
    assert_eq!((offline.leader, offline.replicas), (None, ids(&[2, 1])));
    harness.change(|cluster| {
        cluster.register(node(1), false);
    });
    assert_eq!(
        harness.cluster.partition("t").leader,
        Some(NodeId::new(1)),
        "it has everything"
    );
}

/// A partition on these nodes. Node 1, the only in-sync replica, is dead, and node 2 is about to stop.
fn with_stopping_replica(replicas: &[i32]) -> ControllerHarness {
    let mut cluster = Cluster::of(4);
    cluster.create("t", 1, &[replicas], 1);
    cluster.set_isr("t", &[1]);
    cluster.begin_stop(2);
    cluster.fence(1);
    let options = ControllerOptions {
        unclean_leader_election: true,
        ..options()
    };
    ControllerHarness::with(cluster, options)
}

#[test]
fn rule_11_a_node_that_is_about_to_stop_is_not_elected_uncleanly() {
    let mut harness = with_stopping_replica(&[1, 2]);
    harness.probe_results = BTreeMap::from([(2, ProbeResult::Answered)]);
    harness.pass(ms(1000), &[2]);
    assert_eq!(
        harness.cluster.partition("t").leader,
        None,
        "node 1 may return before node 2 is gone"
    );
    let epoch = harness.cluster.epoch(2);
    harness.change(|cluster| {
        cluster.done(Command::EndStop {
            node: NodeId::new(2),
            epoch,
            as_of: None,
        });
    });
    harness.pass(ms(100), &[2]);
    assert_eq!(harness.cluster.partition("t").leader, Some(NodeId::new(2)));
}

#[test]
fn rule_11_no_election_takes_a_node_that_is_about_to_stop_though_another_is_alive() {
    let mut harness = with_stopping_replica(&[1, 2, 3]);
    harness.probe_results =
        BTreeMap::from([(2, ProbeResult::Answered), (3, ProbeResult::Answered)]);
    harness.pass(ms(1000), &[2, 3]);
    assert_eq!(harness.cluster.partition("t").leader, None);
}

#[test]
fn a_node_that_is_being_fenced_is_no_reason_for_an_unclean_election() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[1, 2]], 1);
    cluster.set_isr("t", &[1]);
    let options = ControllerOptions {
        unclean_leader_election: true,
        ..options()
    };
    let mut controller = Controller::new(NodeId::new(0), options, cluster.image(), ms(0));
    controller.next_actions(ms(0));
    for id in [1, 2] {
        controller.on_probe_result(
            NodeId::new(id),
            cluster.epoch(id),
            ProbeResult::Refused,
            ms(10),
        );
    }
    assert_eq!(controller.next_actions(ms(20)).len(), 2, "both are dead");
    cluster.fence(1);
    controller.update_image(cluster.image(), ms(30));
    controller.on_proposal_finished(ControllerTask::Fence(NodeId::new(1)), Duration::ZERO);
    assert_eq!(
        controller.next_actions(ms(60)),
        [],
        "node 2 is gone when an election's turn would come"
    );
}
