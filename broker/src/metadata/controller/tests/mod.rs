//! Tests of the controller's decisions, and of its driver and the broker lifecycle in virtual time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use parking_lot::Mutex;
use proptest::prelude::*;
use tokio::sync::{broadcast, watch};

use super::decisions::{Controller, ControllerAction, ControllerTask};
use super::drain_planner::{DrainBlocker, drain_blocker, next_drain_moves};
use super::*;
use crate::metadata::clocks::ClockReport;
use crate::metadata::heartbeat::{
    BrokenLinks, DiskState, FullDisks, Heartbeat, HeartbeatFuture, HeartbeatLink, HeartbeatReply,
    HeartbeatSink,
};
use crate::metadata::testing::{Cluster, InMemoryMetadata, ids, node};
use crate::metadata::{Command, Image, MetadataPlane, Node, Outcome, Proposal, ProposeError};

mod addresses;
mod degradation;
mod lease;
mod rebalance;
mod stalled_disks;
mod unclean;

/// Runs a controller on node 0 against a cluster state, with a simulated clock.
struct ControllerHarness {
    cluster: Cluster,
    controller: Controller,
    now: Duration,
    /// The result of probing each node. `Silent` for nodes that are missing here.
    probe_results: BTreeMap<i32, ProbeResult>,
    /// All nodes that were probed, in order.
    probed: Vec<NodeId>,
    /// All proposed commands.
    proposed: Vec<Command>,
}

fn options() -> ControllerOptions {
    let (probe_after, session_timeout) = (Duration::from_secs(1), Duration::from_secs(2));
    ControllerOptions {
        session_timeout,
        probe_after,
        ..ControllerOptions::default()
    }
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

impl ControllerHarness {
    fn new(cluster: Cluster) -> Self {
        Self::with(cluster, options())
    }

    fn with(cluster: Cluster, options: ControllerOptions) -> Self {
        let now = Duration::from_secs(1000);
        let controller = Controller::new(NodeId::new(0), options, cluster.image(), now);
        Self {
            cluster,
            controller,
            now,
            probe_results: BTreeMap::new(),
            probed: Vec::new(),
            proposed: Vec::new(),
        }
    }

    /// Executes the controller's actions until there are none.
    fn run_until_idle(&mut self) {
        loop {
            let actions = self.controller.next_actions(self.now);
            if actions.is_empty() {
                return;
            }
            for action in actions {
                match action {
                    ControllerAction::Probe(node) => {
                        self.probed.push(node.id);
                        let result = self
                            .probe_results
                            .get(&node.id.get())
                            .copied()
                            .unwrap_or(ProbeResult::Silent);
                        self.controller
                            .on_probe_result(node.id, node.epoch, result, self.now);
                    }
                    ControllerAction::Propose(task, command) => {
                        self.cluster.apply(command.clone());
                        self.proposed.push(command);
                        self.controller.update_image(self.cluster.image(), self.now);
                        self.controller.on_proposal_finished(task, self.now);
                    }
                }
            }
        }
    }

    /// Lets time pass while these nodes send heartbeats.
    fn pass(&mut self, time: Duration, heard: &[i32]) {
        let until = self.now + time;
        while self.now < until {
            self.now += ms(50);
            for &id in heard {
                self.hear(id);
            }
            self.run_until_idle();
        }
    }

    fn hear(&mut self, id: i32) -> HeartbeatReply {
        let applied = self.cluster.image().index();
        let heartbeat = Heartbeat {
            epoch: self.cluster.epoch(id),
            applied,
            ..heartbeat(id)
        };
        self.controller.heartbeat(&heartbeat, self.now)
    }

    fn fenced(&self, id: i32) -> bool {
        self.cluster
            .image()
            .node(NodeId::new(id))
            .expect("registered")
            .fenced
    }

    fn change(&mut self, change: impl FnOnce(&mut Cluster)) {
        change(&mut self.cluster);
        self.controller.update_image(self.cluster.image(), self.now);
    }
}

fn heartbeat(id: i32) -> Heartbeat {
    Heartbeat {
        node: NodeId::new(id),
        directory: node(id).directory,
        epoch: BrokerEpoch::FIRST,
        applied: 0,
        disk_full: false,
        disk: DiskState::Working,
        time_ms: None,
        syncs: None,
        links: None,
    }
}

#[test]
fn a_new_controller_probes_every_node_and_fences_those_where_nobody_listens() {
    let mut harness = ControllerHarness::new(Cluster::of(3));
    harness.probe_results = BTreeMap::from([(1, ProbeResult::Refused), (2, ProbeResult::Answered)]);
    harness.run_until_idle();
    assert!(
        harness.fenced(1),
        "it died with the controller before this one: it is not waited for"
    );
    assert!(!harness.fenced(2) && !harness.fenced(0));
}

#[test]
fn a_node_that_is_heard_is_never_fenced_nor_probed_again() {
    let mut harness = ControllerHarness::new(Cluster::of(3));
    harness.probe_results =
        BTreeMap::from([(1, ProbeResult::Answered), (2, ProbeResult::Answered)]);
    harness.run_until_idle();
    assert_eq!(harness.probed, ids(&[1, 2]), "the controller is new");
    harness.pass(Duration::from_mins(1), &[1, 2]);
    assert_eq!(harness.probed, ids(&[1, 2]), "not again");
    assert_eq!(harness.proposed, []);
}

#[test]
fn a_silent_node_that_answers_no_probe_is_fenced_after_its_session() {
    let mut harness = ControllerHarness::new(Cluster::of(2));
    harness.pass(ms(1900), &[]);
    assert!(
        !harness.fenced(1),
        "a new controller starts all sessions again"
    );
    harness.pass(ms(200), &[]);
    assert!(harness.fenced(1));
}

#[test]
fn a_silent_node_that_answers_probes_gets_more_time_but_not_for_ever() {
    let mut harness = ControllerHarness::new(Cluster::of(2));
    harness.probe_results = BTreeMap::from([(1, ProbeResult::Answered)]);
    harness.pass(ms(5900), &[]);
    assert!(!harness.fenced(1));
    harness.pass(ms(200), &[]);
    assert!(harness.fenced(1), "it can't reach the controller");
}

#[test]
fn a_closed_connection_and_nobody_listening_is_death_at_once() {
    let mut harness = ControllerHarness::new(Cluster::of(3));
    harness.probe_results =
        BTreeMap::from([(1, ProbeResult::Answered), (2, ProbeResult::Answered)]);
    harness.run_until_idle();
    harness.controller.on_connection_closed(NodeId::new(1));
    harness.run_until_idle();
    assert!(!harness.fenced(1), "only the connection is gone");
    harness.probe_results.insert(1, ProbeResult::Refused);
    harness.controller.on_connection_closed(NodeId::new(1));
    harness.run_until_idle();
    assert!(harness.fenced(1) && !harness.fenced(2));
}

#[test]
fn what_the_controller_slept_is_nobodys_silence() {
    let mut harness = ControllerHarness::new(Cluster::of(2));
    harness.pass(ms(500), &[1]);
    harness.now += Duration::from_secs(30);
    harness.run_until_idle();
    assert!(!harness.fenced(1));
    harness.pass(ms(2100), &[]);
    assert!(harness.fenced(1));
}

#[test]
fn a_fenced_node_that_is_heard_comes_back_once_it_knows_that_it_was_fenced() {
    let mut harness = ControllerHarness::new(Cluster::of(2));
    let before = harness.cluster.image().index();
    harness.pass(ms(2100), &[]);
    let epoch = harness.cluster.epoch(1);
    let late = Heartbeat {
        epoch,
        applied: before,
        ..heartbeat(1)
    };
    assert_eq!(
        harness.controller.heartbeat(&late, harness.now),
        HeartbeatReply::Alive {
            fenced: true,
            degraded: false,
            reads_disk_state: true,
            clocks: ClockReport::default(),
            full_disks: FullDisks::new(),
            broken_links: BrokenLinks::new(),
        }
    );
    harness.run_until_idle();
    assert!(harness.fenced(1), "it may think still that it leads");
    harness.hear(1);
    harness.run_until_idle();
    assert!(!harness.fenced(1));
    assert_eq!(harness.cluster.epoch(1), epoch, "in the same registration");
}

#[test]
fn a_controller_that_was_fenced_by_the_one_before_it_brings_itself_back() {
    let mut cluster = Cluster::of(2);
    cluster.fence(0);
    let mut harness = ControllerHarness::new(cluster);
    harness.pass(ms(300), &[0, 1]);
    assert!(!harness.fenced(0));
    harness.pass(Duration::from_secs(10), &[1]);
    assert!(!harness.fenced(0), "it is alive as long as it controls");
}

#[test]
fn a_node_that_is_stopping_does_not_come_back_by_a_late_heartbeat() {
    let mut harness = ControllerHarness::new(Cluster::of(2));
    harness.change(|cluster| cluster.begin_stop(1));
    harness.change(|cluster| cluster.fence(1));
    harness.hear(1);
    harness.run_until_idle();
    assert!(harness.fenced(1));
}

#[test]
fn a_heartbeat_of_another_registration_is_superseded_unless_it_is_newer_than_the_image() {
    let mut harness = ControllerHarness::new(Cluster::of(2));
    let image = harness.cluster.image();
    let current = harness.cluster.epoch(1);
    let with = |epoch: i64| Heartbeat {
        epoch: BrokerEpoch::new(epoch),
        ..heartbeat(1)
    };
    let alive = HeartbeatReply::Alive {
        fenced: false,
        degraded: false,
        reads_disk_state: true,
        clocks: ClockReport::default(),
        full_disks: FullDisks::new(),
        broken_links: BrokenLinks::new(),
    };
    let cases = [
        (with(current.get()), alive.clone()),
        (with(current.get() - 1), HeartbeatReply::Superseded),
        (with(image.index() as i64 + 1), alive),
        (
            Heartbeat {
                directory: uuid::Uuid::from_u128(9),
                ..with(current.get())
            },
            HeartbeatReply::Superseded,
        ),
        (heartbeat(5), HeartbeatReply::Superseded),
    ];
    for (heartbeat, reply) in cases {
        assert_eq!(
            harness.controller.heartbeat(&heartbeat, harness.now),
            reply,
            "{heartbeat:?}"
        );
    }
}

#[test]
fn a_new_registration_begins_a_new_session() {
    let mut harness = ControllerHarness::new(Cluster::of(2));
    harness.pass(ms(1900), &[]);
    harness.change(|cluster| {
        cluster.register(node(1), false);
    });
    harness.pass(ms(1900), &[]);
    assert!(!harness.fenced(1));
    harness.pass(ms(200), &[]);
    assert!(harness.fenced(1));
}

#[test]
fn a_stop_that_does_not_happen_ends_after_its_time() {
    let options = ControllerOptions {
        stop_timeout: Duration::from_secs(10),
        ..options()
    };
    let mut harness = ControllerHarness::with(Cluster::of(2), options);
    let epoch = harness.cluster.epoch(1);
    harness.change(|cluster| {
        cluster.done(Command::PrepareStop {
            node: NodeId::new(1),
            epoch,
        });
    });
    harness.pass(Duration::from_secs(9), &[1]);
    assert!(harness.cluster.image().stop_grant().is_some());
    let as_of = Some(harness.cluster.image().index());
    harness.pass(Duration::from_secs(2), &[1]);
    assert_eq!(harness.cluster.image().stop_grant(), None);
    assert_eq!(
        harness.proposed,
        [Command::EndStop {
            node: NodeId::new(1),
            epoch,
            as_of
        }]
    );
}

#[test]
fn leaders_go_back_to_preferred_replicas_now_and_then() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[1, 2]], 1);
    cluster.begin_stop(1);
    cluster.register(node(1), false);
    assert_eq!(cluster.partition("t").leader, Some(NodeId::new(2)));
    let mut harness = ControllerHarness::new(cluster);
    harness.pass(Duration::from_secs(299), &[1, 2]);
    assert_eq!(harness.cluster.partition("t").leader, Some(NodeId::new(2)));
    harness.pass(Duration::from_secs(2), &[1, 2]);
    assert_eq!(harness.cluster.partition("t").leader, Some(NodeId::new(1)));
}

#[test]
fn all_leaders_go_back_at_once_however_many_there_are() {
    let mut cluster = Cluster::of(3);
    let replicas: &[i32] = &[1, 2];
    cluster.create("t", 1, &vec![replicas; 1_500], 1);
    cluster.create("u", 2, &vec![replicas; 1_000], 1);
    cluster.begin_stop(1);
    cluster.register(node(1), false);
    let mut harness = ControllerHarness::new(cluster);
    let led_by = |harness: &ControllerHarness, id| {
        let image = harness.cluster.image();
        let led = image
            .partitions()
            .filter(|(_, partition)| partition.leader == Some(NodeId::new(id)));
        led.count()
    };
    harness.pass(Duration::from_secs(299), &[1, 2]);
    assert_eq!(led_by(&harness, 2), 2_500);
    harness.pass(Duration::from_secs(2), &[1, 2]);
    assert_eq!(led_by(&harness, 1), 2_500);
}

#[test]
fn rule_15_a_reassignment_is_completed_when_the_added_replicas_are_in_sync() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[0, 1]], 1);
    let mut harness = ControllerHarness::new(cluster);
    harness.change(|cluster| {
        cluster.reassign("t", &[0, 2]);
    });
    harness.pass(ms(500), &[1, 2]);
    assert!(harness.cluster.partition("t").reassignment.is_some());
    harness.change(|cluster| cluster.set_isr("t", &[0, 1, 2]));
    harness.pass(ms(100), &[1, 2]);
    assert_eq!(harness.cluster.partition("t").replicas, ids(&[0, 2]));
}

/// Adds all alive replicas of every partition to its ISR, as the leaders would.
fn catch_up(cluster: &mut Cluster) {
    let names: Vec<String> = cluster
        .image()
        .topics()
        .map(|topic| topic.name.to_string())
        .collect();
    for name in names {
        let all: Vec<i32> = cluster
            .partition(&name)
            .replicas
            .iter()
            .map(|node| node.get())
            .collect();
        let alive = |id: &i32| {
            cluster
                .image()
                .node(NodeId::new(*id))
                .is_some_and(|node| !node.fenced)
        };
        let isr: Vec<i32> = all.into_iter().filter(alive).collect();
        if cluster.partition(&name).leader.is_some() {
            cluster.set_isr(&name, &isr);
        }
    }
}

/// The number of partitions with a replica on the node.
fn held(image: &Image, id: i32) -> usize {
    image
        .partitions()
        .filter(|(_, partition)| partition.replicas.contains(&NodeId::new(id)))
        .count()
}

#[test]
fn a_drain_moves_everything_a_few_at_a_time_also_under_a_new_controller() {
    let mut cluster = Cluster::of(5);
    for number in 0..10 {
        cluster.create(&format!("t{number}"), 1 + number, &[&[4, 0, 1]], 2);
    }
    cluster.done(Command::BeginDrain(NodeId::new(4)));
    let options = ControllerOptions {
        max_drain_moves: 3,
        ..options()
    };
    let mut harness = ControllerHarness::with(cluster, options.clone());
    for round in 0..20 {
        harness.pass(ms(300), &[1, 2, 3, 4]);
        let moving = harness
            .cluster
            .image()
            .partitions()
            .filter(|(_, it)| it.reassignment.is_some())
            .count();
        assert!(moving <= 3, "{moving}");
        harness.change(catch_up);
        if round == 3 {
            harness.controller = Controller::new(
                NodeId::new(0),
                options.clone(),
                harness.cluster.image(),
                harness.now,
            );
        }
    }
    let image = harness.cluster.image();
    assert_eq!(
        [2, 3, 4].map(|id| held(&image, id)),
        [5, 5, 0],
        "spread over those that had the fewest"
    );
}

/// All nodes learn from the replies which disks are full.
#[test]
fn full_disks_are_known_until_there_is_space() {
    let mut harness = ControllerHarness::new(Cluster::of(3));
    let mut full_disks_after = |disk_full| {
        let report = Heartbeat {
            epoch: harness.cluster.epoch(2),
            disk_full,
            ..heartbeat(2)
        };
        harness.controller.heartbeat(&report, harness.now);
        match harness.hear(1) {
            HeartbeatReply::Alive { full_disks, .. } => full_disks,
            other => panic!("node 1 is alive, not {other:?}"),
        }
    };
    assert_eq!(full_disks_after(true), FullDisks::from([NodeId::new(2)]));
    assert_eq!(full_disks_after(false), FullDisks::new());
}

#[test]
fn a_drain_avoids_a_full_disk_while_another_node_has_space() {
    let mut cluster = Cluster::of(4);
    cluster.create("t", 1, &[&[0, 1]], 1);
    cluster.done(Command::BeginDrain(NodeId::new(1)));
    let target = |full: &[i32]| {
        let full_disks = full.iter().copied().map(NodeId::new).collect();
        next_drain_moves(&cluster.image(), &full_disks, 10)[0]
            .target
            .clone()
    };
    assert_eq!(target(&[]), ids(&[0, 2]));
    assert_eq!(target(&[2]), ids(&[0, 3]));
    assert_eq!(target(&[2, 3]), ids(&[0, 2]));
}

#[test]
fn a_drain_goes_to_a_rack_that_has_no_replica_yet() {
    let mut cluster = Cluster::of(0);
    for (id, rack) in [(0, "a"), (1, "b"), (2, "a"), (3, "c"), (4, "c")] {
        cluster.register(
            Node {
                rack: Some(rack.to_owned()),
                ..node(id)
            },
            false,
        );
    }
    cluster.create("t", 1, &[&[0, 1, 3]], 1);
    cluster.create("u", 2, &[&[4, 1]], 1);
    cluster.done(Command::BeginDrain(NodeId::new(3)));
    let moves = next_drain_moves(&cluster.image(), &FullDisks::new(), 10);
    assert_eq!(moves.len(), 1);
    assert_eq!(
        moves[0].target,
        ids(&[0, 1, 4]),
        "node 4 is in the rack of the drained one"
    );
    cluster.done(Command::BeginDrain(NodeId::new(4)));
    let targets: Vec<_> = next_drain_moves(&cluster.image(), &FullDisks::new(), 10)
        .into_iter()
        .map(|wanted| wanted.target)
        .collect();
    assert_eq!(targets, [ids(&[0, 1, 2]), ids(&[0, 1])]);
}

#[test]
fn what_was_on_its_way_to_a_drained_node_goes_elsewhere() {
    let mut cluster = Cluster::of(5);
    cluster.create("filled", 1, &[&[0, 1]], 1);
    cluster.create("drained", 2, &[&[3, 0]], 1);
    cluster.reassign("filled", &[0, 4]);
    cluster.reassign("drained", &[4, 0]);
    cluster.done(Command::BeginDrain(NodeId::new(3)));
    cluster.fence(4);
    cluster.done(Command::BeginDrain(NodeId::new(4)));
    let mut harness = ControllerHarness::new(cluster);
    for _ in 0..3 {
        harness.pass(ms(300), &[1, 2, 3]);
        harness.change(catch_up);
    }
    let replicas = ["filled", "drained"].map(|topic| harness.cluster.partition(topic).replicas);
    assert_eq!(
        replicas,
        [ids(&[0, 1]), ids(&[2, 0])],
        "rather back to where it is"
    );
}

#[test]
fn moves_to_a_dead_node_leave_room_for_others() {
    let mut cluster = Cluster::of(4);
    cluster.create("t", 1, &[&[0], &[0]], 1);
    cluster.done(Command::BeginDrain(NodeId::new(0)));
    cluster.reassign("t", &[3]);
    assert_eq!(next_drain_moves(&cluster.image(), &FullDisks::new(), 1), []);
    cluster.fence(3);
    assert_eq!(
        next_drain_moves(&cluster.image(), &FullDisks::new(), 1).len(),
        1
    );
}

#[test]
fn a_drain_replaces_replicas_on_nodes_that_are_gone_too() {
    let mut cluster = Cluster::of(5);
    cluster.create("t", 1, &[&[0, 1, 2]], 1);
    cluster.fence(2);
    cluster.done(Command::UnregisterNode {
        node: NodeId::new(2),
        only_if_empty: false,
    });
    assert_eq!(
        next_drain_moves(&cluster.image(), &FullDisks::new(), 10),
        [],
        "no drain was requested"
    );
    cluster.done(Command::BeginDrain(NodeId::new(1)));
    let moves = next_drain_moves(&cluster.image(), &FullDisks::new(), 10);
    assert_eq!(
        cluster.apply(Command::BeginReassignment(moves)),
        Outcome::Partitions(vec![Ok(())])
    );
    assert_eq!(cluster.partition("t").target(), ids(&[0, 3, 4]));
    assert_eq!(
        next_drain_moves(&cluster.image(), &FullDisks::new(), 10),
        []
    );
}

#[test]
fn a_drain_says_what_stands_in_its_way() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[0, 1]], 1);
    cluster.done(Command::BeginDrain(NodeId::new(0)));
    cluster.fence(2);
    let blocker = |cluster: &Cluster| drain_blocker(&cluster.image(), &cluster.partition("t"));
    assert_eq!(blocker(&cluster), Some(DrainBlocker::NoNode));
    assert_eq!(
        next_drain_moves(&cluster.image(), &FullDisks::new(), 10),
        []
    );
    cluster.unfence(2);
    assert_eq!(blocker(&cluster), None, "its turn comes");
    cluster.reassign("t", &[2, 1]);
    assert_eq!(blocker(&cluster), None, "it is on its way");
    cluster.fence(2);
    assert_eq!(
        blocker(&cluster),
        Some(DrainBlocker::Fenced(NodeId::new(2)))
    );
    cluster.fence(0);
    cluster.fence(1);
    assert_eq!(blocker(&cluster), Some(DrainBlocker::Leaderless));
}

proptest! {
    /// Nodes are fenced, return and catch up in any order. The drain never takes an ISR below the
    /// minimum, and it always completes.
    #[test]
    fn a_drain_never_takes_a_partition_below_its_minimum(steps in prop::collection::vec(0_u8..8, 0..40)) {
        let mut cluster = Cluster::of(5);
        cluster.create("t", 1, &[&[4, 0, 1]], 2);
        cluster.create("u", 2, &[&[1, 4]], 2);
        cluster.done(Command::BeginDrain(NodeId::new(4)));
        let mut harness = ControllerHarness::new(cluster);
        for step in steps {
            match step {
                0 => harness.change(catch_up),
                1..=4 => {
                    let id = i32::from(step);
                    let fenced = harness.fenced(id);
                    harness.change(|cluster| if fenced { cluster.unfence(id) } else { cluster.fence(id) });
                }
                _ => {
                    let before: Vec<_> = harness.cluster.image().partitions().map(|(id, p)| (id, p.isr.clone())).collect();
                    harness.pass(ms(200), &[1, 2, 3, 4]);
                    let image = harness.cluster.image();
                    for (id, isr) in before {
                        let now = image.partition(&id).expect("it is there");
                        prop_assert!(now.isr.len() >= isr.len().min(2), "{isr:?} became {now:?}");
                    }
                }
            }
        }
        for id in 1..5 {
            if harness.fenced(id) {
                harness.change(|cluster| cluster.unfence(id));
            }
        }
        for _ in 0..5 {
            harness.change(catch_up);
            harness.pass(ms(300), &[1, 2, 3, 4]);
        }
        prop_assert_eq!(held(&harness.cluster.image(), 4), 0);
    }
}

/// Returns the configured results. Probes of other nodes never end.
#[derive(Default)]
struct ScriptedProber(Mutex<BTreeMap<i32, ProbeResult>>);

impl NodeProber for ScriptedProber {
    fn probe_node<'a>(&'a self, node: &'a Node) -> ProbeFuture<'a> {
        let result = self.0.lock().get(&node.id.get()).copied();
        Box::pin(async move {
            match result {
                Some(result) => result,
                None => std::future::pending().await,
            }
        })
    }
}

/// Delivers heartbeats directly to one controller.
struct LocalHeartbeatLink(Arc<ControllerService>);

impl HeartbeatLink for LocalHeartbeatLink {
    fn send<'a>(&'a self, _to: NodeId, heartbeat: &'a Heartbeat) -> HeartbeatFuture<'a> {
        Box::pin(std::future::ready(Ok(self.0.heartbeat(heartbeat))))
    }
}

/// Waits in virtual time until the image meets the condition. Returns the time that this took.
async fn wait_for(plane: &InMemoryMetadata, wanted: impl Fn(&Image) -> bool) -> Duration {
    let began = tokio::time::Instant::now();
    let mut images = plane.subscribe();
    let found = images.wait_for(|image| wanted(image));
    tokio::time::timeout(Duration::from_mins(1), found)
        .await
        .expect("in time")
        .expect("the plane lives");
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_node_is_kept_alive_by_its_heartbeats_and_fenced_without_them() {
    let plane = InMemoryMetadata::new();
    let epoch = register_node(plane.as_ref(), node(1), false)
        .await
        .expect("a new node");
    let service =
        ControllerService::new(NodeId::FIRST, plane.clone(), ControllerOptions::default());
    assert_eq!(
        service.heartbeat(&heartbeat(1)),
        HeartbeatReply::NotLeader {
            leader: None,
            fenced: false
        },
        "before it leads"
    );
    let (leadership, leads) = watch::channel(None);
    let (lost, losses) = broadcast::channel(8);
    let prober = Arc::new(ScriptedProber::default());
    let running = tokio::spawn({
        let (service, prober) = (service.clone(), prober.clone());
        async move { service.run(leads, losses, prober).await }
    });
    leadership.send_replace(Some(7));
    let presence = tokio::spawn({
        let (plane, service) = (plane.clone(), service.clone());
        let options = ControllerOptions::default();
        async move {
            send_heartbeats(
                plane,
                Arc::new(LocalHeartbeatLink(service)),
                &stalled_disks::SilentNodes,
                (&node(1), epoch),
                &options,
                &stalled_disks::TestDisk::default(),
            )
            .await
        }
    });
    tokio::time::sleep(Duration::from_secs(30)).await;
    let fenced = |image: &Image| image.node(NodeId::new(1)).is_some_and(|node| node.fenced);
    assert!(!fenced(&plane.image()));
    presence.abort();
    let took = wait_for(&plane, fenced).await;
    assert!(took < Duration::from_secs(3), "silent for {took:?}");

    let epoch = register_node(plane.as_ref(), node(1), false)
        .await
        .expect("the same data directory");
    prober.0.lock().insert(1, ProbeResult::Refused);
    lost.send(NodeId::new(1)).expect("the controller listens");
    let took = wait_for(&plane, fenced).await;
    assert!(
        took < Duration::from_millis(100),
        "its connection closed and a probe was refused: {took:?}"
    );

    register_node(plane.as_ref(), node(1), false)
        .await
        .expect("the same data directory");
    let options = ControllerOptions::default();
    let superseded = send_heartbeats(
        plane.clone(),
        Arc::new(LocalHeartbeatLink(service)),
        &stalled_disks::SilentNodes,
        (&node(1), epoch),
        &options,
        &stalled_disks::TestDisk::default(),
    )
    .await;
    assert_eq!(
        superseded,
        RegistrationSuperseded {
            node: NodeId::new(1),
            epoch
        }
    );
    drop(leadership);
    running.await.expect("it ends with the metadata plane");
}

/// The metadata plane of a node that has lost the leadership without noticing. Its proposals would
/// be forwarded to the new leader.
struct DeposedLeader(Arc<InMemoryMetadata>);

impl MetadataPlane for DeposedLeader {
    fn image(&self) -> Arc<Image> {
        self.0.image()
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        self.0.subscribe()
    }

    fn propose(&self, command: Command) -> Proposal<'_> {
        self.0.propose(command)
    }

    fn propose_in(&self, _term: u64, _command: Command) -> Proposal<'_> {
        Box::pin(std::future::ready(Err(ProposeError::LeaderChanged)))
    }

    fn leader(&self) -> Option<NodeId> {
        Some(NodeId::new(1))
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_controller_wants_its_successor_does_not_carry_out() {
    let plane = InMemoryMetadata::new();
    register_node(plane.as_ref(), node(1), false)
        .await
        .expect("a new node");
    let succeeded = Arc::new(DeposedLeader(plane.clone()));
    let service = ControllerService::new(NodeId::FIRST, succeeded, ControllerOptions::default());
    let (_leadership, leads) = watch::channel(Some(7));
    let (_lost, losses) = broadcast::channel(8);
    let running = tokio::spawn(async move {
        service
            .run(leads, losses, Arc::new(ScriptedProber::default()))
            .await;
    });
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(
        !plane
            .image()
            .node(NodeId::new(1))
            .expect("registered")
            .fenced
    );
    running.abort();
}

#[tokio::test(start_paused = true)]
async fn a_registration_from_another_data_folder_waits_until_the_old_session_is_fenced() {
    let plane = InMemoryMetadata::new();
    let epoch = register_node(plane.as_ref(), node(1), false)
        .await
        .expect("a new node");
    let other = Node {
        directory: uuid::Uuid::from_u128(7),
        ..node(1)
    };
    let waiting = tokio::spawn({
        let (plane, other) = (plane.clone(), other.clone());
        async move { register_node(plane.as_ref(), other, false).await }
    });
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(!waiting.is_finished());
    let fence = Command::FenceNode {
        node: NodeId::new(1),
        epoch,
    };
    assert_eq!(plane.propose(fence).await, Ok(Outcome::Done));
    waiting
        .await
        .expect("no panic")
        .expect("the old session is over");
}

/// A metadata plane whose first proposal times out, because there is no leader yet.
struct LeaderlessAtFirst {
    plane: Arc<InMemoryMetadata>,
    has_leader: AtomicBool,
}

impl MetadataPlane for LeaderlessAtFirst {
    fn image(&self) -> Arc<Image> {
        self.plane.image()
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        self.plane.subscribe()
    }

    fn propose(&self, command: Command) -> Proposal<'_> {
        if self.has_leader.swap(true, Ordering::Relaxed) {
            return self.plane.propose(command);
        }
        Box::pin(async {
            tokio::time::sleep(Duration::from_secs(30)).await;
            Err(ProposeError::TimedOut)
        })
    }

    fn propose_in(&self, _term: u64, command: Command) -> Proposal<'_> {
        self.propose(command)
    }

    fn leader(&self) -> Option<NodeId> {
        self.plane.leader()
    }
}

#[tokio::test(start_paused = true)]
async fn a_registration_waits_for_the_end_of_the_old_session_however_late_there_is_a_leader() {
    let plane = InMemoryMetadata::new();
    let epoch = plane.image().node(NodeId::FIRST).expect("registered").epoch;
    let other = Node {
        directory: uuid::Uuid::from_u128(7),
        ..node(0)
    };
    let waiting = tokio::spawn({
        let leaderless = LeaderlessAtFirst {
            plane: plane.clone(),
            has_leader: AtomicBool::new(false),
        };
        async move { register_node(&leaderless, other, false).await }
    });
    tokio::time::sleep(Duration::from_secs(32)).await;
    let fence = Command::FenceNode {
        node: NodeId::FIRST,
        epoch,
    };
    assert_eq!(plane.propose(fence).await, Ok(Outcome::Done));
    waiting
        .await
        .expect("no panic")
        .expect("the old session has ended in time");
}

#[tokio::test(start_paused = true)]
async fn a_second_process_with_the_same_node_id_is_refused_and_says_so() {
    let plane = InMemoryMetadata::new();
    let other = Node {
        directory: uuid::Uuid::from_u128(7),
        ..node(0)
    };
    let error = register_node(plane.as_ref(), other, false)
        .await
        .expect_err("node 0 is alive");
    let text =
        "the registration of node 0 was refused: the node id is in use by another data directory";
    assert_eq!(error.to_string(), text);
}

#[tokio::test]
async fn a_registration_answers_a_newer_broker_epoch_each_time() {
    let plane = InMemoryMetadata::new();
    let first = register_node(plane.as_ref(), node(0), false)
        .await
        .expect("the same data directory");
    let second = register_node(plane.as_ref(), node(0), false)
        .await
        .expect("the same data directory");
    assert!(second > first);
}

#[tokio::test]
async fn a_node_that_leaves_steps_aside_first_and_one_that_is_alone_just_stops() {
    let plane = InMemoryMetadata::new();
    let alone = plane.image().node(NodeId::FIRST).expect("registered").epoch;
    let timeout = Duration::from_secs(1);
    let before = plane.image().index();
    move_leaders_away(plane.as_ref(), NodeId::FIRST, alone, timeout)
        .await
        .expect("nothing to do");
    leave_isrs(plane.as_ref(), NodeId::FIRST, alone, timeout)
        .await
        .expect("nothing to do");
    assert_eq!(plane.image().index(), before);

    let epoch = register_node(plane.as_ref(), node(1), false)
        .await
        .expect("a new node");
    move_leaders_away(plane.as_ref(), NodeId::new(1), epoch, timeout)
        .await
        .expect("a leader is there");
    let state = |plane: &InMemoryMetadata| {
        plane
            .image()
            .node(NodeId::new(1))
            .map(|node| (node.stopping, node.fenced))
    };
    assert_eq!(state(&plane), Some((true, false)));
    leave_isrs(plane.as_ref(), NodeId::new(1), epoch, timeout)
        .await
        .expect("a leader is there");
    assert_eq!(state(&plane), Some((true, true)));
    let stale = leave_isrs(plane.as_ref(), NodeId::FIRST, epoch, timeout).await;
    assert!(stale.is_ok(), "node 0 is alone now");
}

#[test]
fn a_task_is_proposed_once_at_a_time() {
    let mut cluster = Cluster::of(2);
    cluster.create("t", 1, &[&[1]], 1);
    let mut controller = Controller::new(
        NodeId::new(0),
        ControllerOptions::default(),
        cluster.image(),
        ms(0),
    );
    let fences = |actions: Vec<ControllerAction>| {
        actions
            .iter()
            .filter(|action| {
                matches!(
                    action,
                    ControllerAction::Propose(ControllerTask::Fence(_), _)
                )
            })
            .count()
    };
    let epoch = cluster.epoch(1);
    controller.next_actions(ms(0));
    controller.on_probe_result(NodeId::new(1), epoch, ProbeResult::Refused, ms(10));
    assert_eq!(fences(controller.next_actions(ms(20))), 1);
    assert_eq!(fences(controller.next_actions(ms(40))), 0);
    controller.on_proposal_finished(ControllerTask::Fence(NodeId::new(1)), Duration::ZERO);
    assert_eq!(
        fences(controller.next_actions(ms(60))),
        1,
        "it got no outcome: once more"
    );
}
