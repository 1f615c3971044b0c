//! Tests of when the controller degrades a node, and when the node returns.

use super::*;
use crate::metadata::heartbeat::{LinkFault, LinkReport, PacketLoss, SyncReport};
use crate::metadata::{ConfigResource, Degradation};

/// What a node reports.
#[derive(Debug, Clone, Copy)]
enum Report {
    Well,
    Silent,
    Starting,
    /// Its heartbeats arrive 600 ms apart, which is not late yet.
    Delayed,
    SyncMs(u64),
    Links(LinkFault, &'static [i32]),
    /// A fifth of its packets to these nodes.
    Loses(&'static [i32]),
}

use Report::{Delayed, Links, Loses, Silent, Starting, SyncMs, Well};

const NONE: [i32; 0] = [];
const SLOW: [Report; 3] = [Well, SyncMs(900), Well];

impl ControllerHarness {
    /// Lets time pass, and returns the degraded nodes.
    fn degraded_after(&mut self, time_ms: u64, reports: [Report; 3]) -> Vec<i32> {
        for _ in 0..time_ms / 50 {
            self.now += ms(50);
            for (id, report) in (0..).zip(reports) {
                self.send(id, report);
            }
            self.run_until_idle();
        }
        let image = self.cluster.image();
        image.degraded_nodes().map(|(node, _)| node.get()).collect()
    }

    fn send(&mut self, id: i32, report: Report) {
        let (sync_ms, links) = match report {
            Silent => {
                self.probe_results.remove(&id);
                return;
            }
            Delayed if self.now.as_millis() % 600 >= 50 => return,
            Well | Delayed => (2, Some(LinkReport::default())),
            Starting => (2, None),
            SyncMs(time) => (time, Some(LinkReport::default())),
            Links(fault, peers) => {
                let links = peers.iter().map(|it| (NodeId::new(*it), fault));
                (
                    2,
                    Some(LinkReport {
                        faults: links.collect(),
                        ..LinkReport::default()
                    }),
                )
            }
            Loses(peers) => {
                let loss = PacketLoss {
                    recent: 25,
                    sustained: 20,
                };
                let loss = |peer| {
                    if peers.contains(&peer) {
                        loss
                    } else {
                        PacketLoss::default()
                    }
                };
                let losses = (0..3)
                    .filter(|it| *it != id)
                    .map(|it| (NodeId::new(it), loss(it)));
                (
                    2,
                    Some(LinkReport {
                        losses: losses.collect(),
                        ..LinkReport::default()
                    }),
                )
            }
        };
        let heartbeat = Heartbeat {
            epoch: self.cluster.epoch(id),
            applied: self.cluster.image().index(),
            syncs: Some(SyncReport {
                recent: ms(sync_ms),
                sustained: (sync_ms > 23).then(|| ms(sync_ms)),
                bytes_per_second: 0,
            }),
            links,
            ..heartbeat(id)
        };
        self.controller.heartbeat(&heartbeat, self.now);
    }

    fn cause(&self) -> String {
        let image = self.cluster.image();
        let causes = image.degraded_nodes().map(|(_, cause)| cause.to_string());
        causes.collect()
    }

    /// The seconds until no node is degraded.
    fn seconds_to_return(&mut self) -> u64 {
        let has_returned = |_: &u64| self.degraded_after(1_000, [Well; 3]).is_empty();
        (1..1_000).find(has_returned).expect("it returns")
    }
}

fn harness() -> ControllerHarness {
    ControllerHarness::with_replicas(&[1, 2, 0])
}

#[test]
fn a_node_with_a_slow_disk_is_degraded_until_it_has_been_well_for_a_while() {
    let mut harness = harness();
    assert_eq!(harness.degraded_after(900, SLOW), NONE);
    assert_eq!(harness.degraded_after(200, [Well; 3]), NONE);
    assert_eq!(harness.degraded_after(1_300, SLOW), [1]);
    assert_eq!(
        harness.cause(),
        "its syncs take 900 ms, those of the others 2 ms"
    );
    for _ in 0..5 {
        assert_eq!(harness.degraded_after(9_000, [Well; 3]), [1]);
        assert_eq!(harness.degraded_after(200, SLOW), [1]);
    }
    assert_eq!(harness.seconds_to_return(), 10);
}

#[test]
fn a_disk_whose_syncs_take_seconds_is_confirmed_sooner() {
    let (mut harness, reports) = (harness(), [Well, SyncMs(1_500), Well]);
    assert_eq!(harness.degraded_after(400, reports), NONE);
    assert_eq!(harness.degraded_after(300, reports), [1]);
}

#[test]
fn each_relapse_makes_the_return_later_until_the_node_has_been_well_for_long() {
    let mut harness = harness();
    let seconds = [0, 1, 1, 1, 1, 1_801].map(|well_seconds| {
        harness.degraded_after(well_seconds * 1_000, [Well; 3]);
        assert_eq!(harness.degraded_after(2_000, SLOW), [1]);
        harness.seconds_to_return()
    });
    assert_eq!(seconds, [10, 40, 160, 640, 640, 10]);
}

#[test]
fn a_node_that_waits_after_relapses_makes_way_for_one_that_is_unwell() {
    let mut harness = harness();
    harness.degraded_after(2_000, SLOW);
    harness.seconds_to_return();
    harness.degraded_after(1_000, [Well; 3]);
    harness.degraded_after(2_000, SLOW);
    let other = [Well, Well, SyncMs(900)];
    assert_eq!(harness.degraded_after(9_000, other), [1]);
    assert_eq!(harness.degraded_after(3_000, other), [2]);
}

#[test]
fn no_node_is_degraded_if_that_would_not_help() {
    let blocked = |peers| Links(LinkFault::Blocking, peers);
    for reports in [
        [SyncMs(900); 3],
        [Well, SyncMs(900), Silent],
        [Well, blocked(&[2]), blocked(&[1])],
        [blocked(&[1, 2]), blocked(&[0, 2]), blocked(&[0, 1])],
        [Well, Loses(&[2]), Loses(&[1])],
        [Loses(&[1, 2]), Loses(&[0, 2]), Loses(&[0, 1])],
        [blocked(&[1]), Starting, blocked(&[1])],
        [blocked(&[1]), Silent, blocked(&[1])],
    ] {
        let mut harness = harness();
        harness.degraded_after(500, [Well; 3]);
        for _ in 0..60 {
            assert_eq!(harness.degraded_after(1_000, reports), NONE, "{reports:?}");
        }
    }
    let mut alone = ControllerHarness::with_replicas(&[1]);
    assert_eq!(alone.degraded_after(60_000, SLOW), NONE);
}

#[test]
fn a_leader_that_reaches_no_follower_is_degraded_while_its_links_fail() {
    let mut harness = harness();
    let blocked = [Well, Links(LinkFault::Blocking, &[0, 2]), Well];
    assert_eq!(harness.degraded_after(1_300, blocked), [1]);
    assert_eq!(
        harness.cause(),
        "replication fails between it and nodes 0, 2"
    );
    let as_follower = [Well, Well, Links(LinkFault::Unsteady, &[1])];
    assert_eq!(harness.degraded_after(60_000, as_follower), [1]);
    assert_eq!(harness.seconds_to_return(), 10);
}

#[test]
fn a_leader_whose_followers_have_left_the_isr_is_replaced_too() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[1, 2, 0]], 2);
    cluster.set_isr("t", &[1]);
    let mut harness = ControllerHarness::new(cluster);
    let blocked = [Well, Links(LinkFault::Blocking, &[0, 2]), Well];
    assert_eq!(harness.degraded_after(1_500, blocked), [1]);
    assert_eq!(harness.cluster.partition("t").leader, Some(NodeId::new(2)));
}

#[test]
fn links_for_which_no_isr_waits_must_fail_repeatedly() {
    let mut harness = harness();
    let unsteady = Links(LinkFault::Unsteady, &[1]);
    assert_eq!(
        harness.degraded_after(7_000, [unsteady, Well, unsteady]),
        NONE
    );
    assert_eq!(
        harness.degraded_after(3_000, [unsteady, Well, unsteady]),
        [1]
    );
}

#[test]
fn a_node_that_comes_and_goes_is_degraded_when_it_returns_for_the_second_time() {
    let mut harness = harness();
    harness.degraded_after(1_000, [Well; 3]);
    for round in 0..20 {
        harness.degraded_after(3_000, [Well, Silent, Well]);
        assert!(harness.fenced(1));
        let degraded = harness.degraded_after(50, [Well; 3]);
        assert_eq!(degraded.is_empty(), round == 0);
        assert_eq!(harness.degraded_after(2_950, [Well; 3]), degraded);
    }
    assert_eq!(
        harness.cause(),
        "it has lost contact with the controller 2 times"
    );
    assert!(harness.seconds_to_return() <= 10);
    assert_eq!(harness.degraded_after(60_000, [Well; 3]), NONE);
}

#[test]
fn a_node_that_loses_packets_is_degraded_in_either_direction_and_as_the_controller() {
    for (reports, expected) in [
        ([Well, Loses(&[0, 2]), Well], 1),
        ([Loses(&[1]), Well, Loses(&[1])], 1),
        ([Loses(&[1]), Silent, Loses(&[1])], 1),
        ([Loses(&[1, 2]), Loses(&[0]), Loses(&[0])], 0),
    ] {
        let mut harness = harness();
        assert_eq!(harness.degraded_after(400, reports), NONE);
        assert_eq!(harness.degraded_after(200, [Well; 3]), NONE);
        assert_eq!(harness.degraded_after(700, reports), [expected]);
        assert_eq!(
            harness.cause(),
            "its links lose 20 % of their packets, those of the others 0 %"
        );
        assert_eq!(harness.degraded_after(60_000, reports), [expected]);
        let seconds = harness.seconds_to_return();
        // A node that was silent counts as late for a little over a second.
        let is_silent = matches!(reports[1], Silent);
        assert_eq!(seconds, if is_silent { 12 } else { 10 }, "{reports:?}");
    }
}

#[test]
fn replies_name_a_broken_link_while_it_lasts() {
    let mut harness = harness();
    let mut links_after = |time_ms, report| {
        harness.degraded_after(time_ms, [Well, report, Well]);
        let heartbeat = Heartbeat {
            epoch: harness.cluster.epoch(0),
            ..heartbeat(0)
        };
        match harness.controller.heartbeat(&heartbeat, harness.now) {
            HeartbeatReply::Alive { broken_links, .. } => broken_links.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(links_after(100, Links(LinkFault::Blocking, &[2])), 1);
    assert_eq!(links_after(100, Links(LinkFault::Unsteady, &[2])), 1);
    assert_eq!(links_after(100, Well), 0);
    assert_eq!(links_after(7_000, Links(LinkFault::Unsteady, &[2])), 0);
    assert_eq!(links_after(2_000, Links(LinkFault::Unsteady, &[2])), 1);
}

#[test]
fn a_controller_that_loses_packets_blames_no_other_node() {
    let mut harness = harness();
    harness.degraded_after(3_000, [Well, Well, Delayed]);
    for _ in 0..5 {
        harness.degraded_after(3_000, [Well, Silent, Delayed]);
        assert!(harness.fenced(1));
        assert_eq!(harness.degraded_after(3_000, [Well, Well, Delayed]), NONE);
    }
}

#[test]
fn the_setting_ends_degradations_but_not_maintenance() {
    let mut harness = harness();
    assert_eq!(harness.degraded_after(2_000, SLOW), [1]);
    harness.change(|cluster| {
        cluster.done(Command::DegradeNode {
            node: NodeId::new(2),
            cause: Degradation::Maintenance,
        });
        cluster.done(Command::SetConfigs {
            resource: ConfigResource::BrokerDefault,
            changes: vec![(HEALTH_ENABLE.to_owned(), Some("false".to_owned()))],
        });
    });
    assert_eq!(harness.degraded_after(200, SLOW), [2]);
    assert_eq!(harness.degraded_after(60_000, [Well; 3]), [2]);
}
