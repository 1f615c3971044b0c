//! Rebuilds against the state machine. The tests play the leaders, which report new replicas as in sync.

use std::collections::BTreeSet;

use chronik_base::ids::Offset;
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use super::*;
use crate::metadata::balance::DiskSpace;
use crate::metadata::controller::drain_planner::next_drain_moves;
use crate::metadata::rebuild::{RebuildHold, Shortage};
use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::{
    ClusterVersion, Command, Damage, Degradation, Node, Refused, codec, snapshot,
};

const AFTER: Duration = Duration::from_mins(10);
const SECOND: Duration = Duration::from_secs(1);
const PARTITION_BYTES: u64 = 100;

/// Each topic has one partition.
struct Scene {
    cluster: Cluster,
    planner: RebuildPlanner,
    options: RebuildOptions,
    full_disks: FullDisks,
    /// Of nodes whose disks are not huge. They hold nothing but replicas.
    capacities: BTreeMap<i32, u64>,
    /// The nodes that don't report their disks.
    silent: BTreeSet<i32>,
    now: Duration,
}

impl Scene {
    /// A node for each letter, which is its rack. `-` is a node without one.
    fn new(racks: &str) -> Self {
        Self::at(ClusterVersion::NEWEST, racks)
    }

    fn at(version: ClusterVersion, racks: &str) -> Self {
        let mut cluster = Cluster::at(version, 0);
        for (id, rack) in (0..).zip(racks.chars()) {
            let rack = (rack != '-').then(|| rack.to_string());
            cluster.register(Node { rack, ..node(id) }, false);
        }
        Self {
            cluster,
            planner: RebuildPlanner::default(),
            options: RebuildOptions {
                after: Some(AFTER),
                disk_limit_percent: 80,
            },
            full_disks: FullDisks::new(),
            capacities: BTreeMap::new(),
            silent: BTreeSet::new(),
            now: Duration::ZERO,
        }
    }

    /// Adds the topics `t0`, `t1` and so on.
    fn with(mut self, count: usize, replicas: &[i32]) -> Self {
        for _ in 0..count {
            let number = self.cluster.image().topic_count();
            (self.cluster).create(&format!("t{number}"), number as u128 + 1, &[replicas], 2);
        }
        self
    }

    fn topics(&self) -> Vec<String> {
        let image = self.cluster.image();
        image.topics().map(|it| it.name.to_string()).collect()
    }

    fn reports(&self, image: &Image) -> DiskReports {
        let report = |node: &Node| {
            let filled = image
                .partitions()
                .filter(|(_, it)| it.isr.contains(&node.id));
            let replica_bytes: std::collections::HashMap<_, _> =
                filled.map(|(id, _)| (id, PARTITION_BYTES)).collect();
            let capacity = *self.capacities.get(&node.id.get()).unwrap_or(&u64::MAX);
            let free = capacity.saturating_sub(replica_bytes.values().sum());
            let disks = NodeDisks {
                space: Some(DiskSpace { capacity, free }),
                replica_bytes,
            };
            (node.id, disks)
        };
        let answers = |node: &&Node| !node.fenced && !self.silent.contains(&node.id.get());
        image.nodes().filter(answers).map(report).collect()
    }

    fn next_command(&mut self) -> Option<RebuildCommand> {
        let (image, full_disks) = (self.cluster.image(), &self.full_disks);
        self.planner.observe(&image, self.now);
        match (self.planner).next_step(&image, &self.options, full_disks, self.now)? {
            RebuildStep::Propose(command) => Some(command),
            RebuildStep::Measure => {
                let reports = self.reports(&image);
                (self.planner).plan(&image, &self.options, full_disks, &reports, self.now)
            }
        }
    }

    /// Lets the controller act now, and again after this time.
    fn wait(&mut self, time: Duration) {
        self.act();
        self.now += time;
        self.act();
    }

    fn act(&mut self) {
        for _ in 0..10 {
            let Some(command) = self.next_command() else {
                return;
            };
            let command = Command::Rebuild(command);
            let decoded = codec::decode(codec::encode(&command).into());
            assert_eq!(decoded.expect("what was encoded"), command);
            self.cluster.done(command);
        }
        panic!("the controller does not come to rest");
    }

    /// Fences the node, and waits until its rebuild is due.
    fn lose(&mut self, node: i32) {
        self.cluster.fence(node);
        self.wait(AFTER);
    }

    /// All replicas that are alive catch up.
    fn copy(&mut self, topic: &str) {
        let (image, partition) = (self.cluster.image(), self.cluster.partition(topic));
        let can_join = |it: &&NodeId| {
            image.active_epoch(**it).is_some() && !partition.is_too_damaged_to_join(**it)
        };
        let isr = partition.replicas.iter().filter(can_join);
        if partition.leader.is_some() {
            let isr: Vec<i32> = isr.map(|it| it.get()).collect();
            let change = self.cluster.proposal(topic, &isr);
            self.cluster.apply(Command::AlterPartition(change));
        }
    }

    /// Copies and completes moves until no more begin.
    fn finish(&mut self) {
        for _ in 0..5 {
            for topic in self.topics() {
                self.copy(&topic);
                self.cluster.complete(&topic);
            }
            self.wait(MEASURE_INTERVAL);
        }
    }

    fn report_damage(&mut self, node: i32, topic: &str, is_damaged: bool) {
        let hole = is_damaged.then(|| Offset::new(1)..Offset::new(2));
        let damage = Damage {
            holes: hole.into_iter().collect(),
            ..Damage::default()
        };
        self.cluster.apply(Command::ReportDamage {
            node: NodeId::new(node),
            epoch: self.cluster.epoch(node),
            replicas: vec![(self.cluster.first_partition_of(topic), damage)],
        });
    }

    fn target(&self, topic: &str) -> Vec<i32> {
        let partition = self.cluster.partition(topic);
        partition.target().iter().map(|it| it.get()).collect()
    }

    fn moving(&self) -> usize {
        let image = self.cluster.image();
        let partitions = image.partitions();
        partitions
            .filter(|(_, it)| it.reassignment.is_some())
            .count()
    }

    fn replicas_on(&self, node: i32) -> u64 {
        let counts = self.cluster.image().replicas_by_node();
        counts.get(&NodeId::new(node)).copied().unwrap_or(0)
    }

    fn status(&self) -> Option<RebuildStatus> {
        RebuildStatus::of(&self.cluster.image(), &self.options)
    }

    fn state(&self) -> RebuildState {
        self.status().expect("a node is away").state
    }

    fn line(&self) -> String {
        self.status().expect("a node is away").to_string()
    }

    fn blockers(&self) -> Vec<RebuildBlocker> {
        let status = self.status().expect("a node is away");
        status.blockers.into_keys().collect()
    }

    fn begin_maintenance(&mut self, node: i32) {
        self.cluster.done(Command::DegradeNode {
            node: NodeId::new(node),
            cause: Degradation::Maintenance,
        });
    }
}

#[test]
fn the_replicas_of_a_node_that_stays_away_move_a_few_at_a_time() {
    let mut scene = Scene::new("-----").with(50, &[0, 1, 2]);
    scene.cluster.fence(0);
    scene.wait(AFTER.saturating_sub(SECOND));
    assert_eq!(
        (scene.moving(), scene.line().as_str()),
        (
            0,
            "the rebuild of node 0 begins when it has been away for 600 s"
        )
    );
    scene.wait(SECOND);
    assert_eq!(
        scene.line(),
        "the rebuild of node 0 is running: 50 of 50 partitions left, 20 moving"
    );
    assert_eq!(scene.target("t0"), [3, 1, 2]);
    let early = scene.cluster.complete("t0").refused();
    assert_eq!(early, Some(Refused::NotEnoughInSync));
    scene.finish();
    assert_eq!([0, 3, 4].map(|it| scene.replicas_on(it)), [0, 25, 25]);
    assert_eq!(scene.status(), None);

    // The empty node does not count as away when the next one fails.
    scene.lose(1);
    assert_eq!(scene.state(), RebuildState::Running);
}

#[test]
fn nothing_moves_if_rebuilds_are_off_or_the_cluster_is_too_old() {
    let mut scene = Scene::new("----").with(1, &[0, 1, 2]);
    scene.options.after = None;
    scene.lose(0);
    assert_eq!((scene.moving(), scene.status()), (0, None));

    let mut scene = Scene::at(ClusterVersion::INTEGRITY, "----").with(1, &[0, 1, 2]);
    scene.lose(0);
    let held = RebuildState::Held(RebuildHold::ClusterVersion);
    assert_eq!((scene.moving(), scene.state()), (0, held));
}

#[test]
fn the_time_begins_again_with_each_return_and_each_controller() {
    let almost = AFTER.saturating_sub(SECOND);
    let mut scene = Scene::new("----").with(21, &[0, 1, 2]);
    scene.cluster.fence(0);
    scene.wait(almost);
    // The controller sees no image in between.
    scene.cluster.register(node(0), false);
    scene.cluster.fence(0);
    scene.wait(almost);
    scene.planner = RebuildPlanner::default();
    scene.wait(almost);
    assert_eq!(scene.moving(), 0);
    scene.wait(SECOND);
    assert_eq!(scene.moving(), 20);

    // A rebuild that has begun continues at once.
    scene.planner = RebuildPlanner::default();
    scene.finish();
    assert_eq!(scene.replicas_on(0), 0);
}

#[test]
fn nothing_moves_while_several_nodes_are_away() {
    let mut scene = Scene::new("------").with(1, &[0, 2, 3]).with(1, &[1, 2, 3]);
    scene.cluster.fence(0);
    scene.act();
    scene.now += AFTER;
    let late = scene.next_command().expect("the rebuild is due");
    scene.lose(1);
    let refused = scene.cluster.apply(Command::Rebuild(late)).refused();
    assert_eq!(
        (refused, scene.moving()),
        (Some(Refused::RebuildChanged), 0)
    );
    assert_eq!(
        scene.line(),
        "the rebuild of node 0 is on hold: nodes 0, 1 are away at once (start them, or drain those that are gone)"
    );
    scene.cluster.unfence(1);
    scene.act();
    assert_eq!(scene.moving(), 1);
}

#[test]
fn a_rebuild_begins_no_further_move_while_two_more_nodes_are_away() {
    let mut scene = Scene::new("------")
        .with(21, &[0, 1, 2])
        .with(1, &[1, 4, 5]);
    scene.lose(0);
    scene.cluster.fence(4);
    scene.cluster.fence(5);
    scene.finish();
    assert_eq!(scene.target("t20"), [0, 1, 2]);
    let held = RebuildHold::ManyAway(ids(&[0, 4, 5]));
    assert_eq!(scene.state(), RebuildState::Held(held));
}

#[test]
fn a_replica_stays_unless_the_spread_over_racks_is_kept() {
    let mut scene = Scene::new("abcb-").with(4, &[0, 1, 2]);
    scene.lose(0);
    assert_eq!(
        scene.line(),
        "the rebuild of node 0 is blocked: 4 of 4 partitions left; the other nodes would make the spread over \
         racks worse (add a node in its rack): t0-0, t1-0, t2-0 and 1 more"
    );
    let rack = Some("a".to_owned());
    scene.cluster.register(Node { rack, ..node(5) }, false);
    scene.finish();
    assert_eq!(scene.replicas_on(5), 4);
}

#[test]
fn a_copy_that_may_be_the_last_is_kept() {
    let mut scene = Scene::new("----").with(1, &[0]).with(2, &[0, 1]);
    scene.report_damage(1, "t1", true);
    scene.cluster.fence(0);
    scene.report_damage(1, "t1", true);
    scene.wait(AFTER);
    assert_eq!(
        [scene.target("t0"), scene.target("t1")],
        [&[0][..], &[0, 1]]
    );

    // The copy finds damage in its source.
    scene.copy("t2");
    for node in scene.target("t2") {
        scene.report_damage(node, "t2", true);
    }
    scene.finish();
    assert_eq!((scene.replicas_on(0), scene.moving()), (3, 1));
    let expected = [RebuildBlocker::Leaderless, RebuildBlocker::Damaged];
    assert_eq!(scene.blockers(), expected);

    // The move can't be rolled back with one original replica in sync, and completes only after the repair.
    scene.cluster.unfence(0);
    scene.act();
    assert_eq!(scene.state(), RebuildState::Ending);
    scene.finish();
    assert_eq!(scene.cluster.partition("t2").replicas, ids(&[2, 1, 0]));
    scene.report_damage(1, "t2", false);
    scene.report_damage(2, "t2", false);
    scene.finish();
    assert_eq!((scene.moving(), scene.status()), (0, None));
}

#[test]
fn a_new_replica_that_may_be_the_last_intact_one_is_not_rolled_back() {
    let mut scene = Scene::new("----").with(1, &[0, 1, 2]);
    scene.lose(0);
    scene.copy("t0");
    scene.cluster.fence(3);
    scene.act();
    scene.now += MAX_TARGET_ABSENCE;
    let late = scene.next_command().expect("the rollback is due");
    scene.report_damage(1, "t0", true);
    scene.report_damage(2, "t0", true);
    scene.cluster.done(Command::Rebuild(late));
    scene.wait(AFTER);
    assert_eq!(scene.replicas_on(3), 1);
    assert_eq!(scene.blockers(), [RebuildBlocker::Damaged]);

    scene.report_damage(1, "t0", false);
    scene.report_damage(2, "t0", false);
    scene.finish();
    assert_eq!(scene.cluster.partition("t0").replicas, ids(&[0, 1, 2]));
}

#[test]
fn a_node_gets_no_more_than_its_limit_of_replicas() {
    let mut scene = Scene::new("----").with(3, &[0, 1, 2]);
    let (node, max) = (NodeId::new(3), 2);
    scene.cluster.done(Command::SetReplicaLimit { node, max });
    scene.lose(0);
    scene.finish();
    assert_eq!(scene.replicas_on(3), 2);
    assert_eq!(scene.blockers(), [RebuildBlocker::ReplicaLimit]);
}

#[test]
fn the_disk_limit_counts_what_is_still_being_copied() {
    let mut scene = Scene::new("----").with(6, &[0, 1, 2]);
    scene.capacities.insert(3, 5 * PARTITION_BYTES);
    scene.lose(0);
    scene.wait(MEASURE_INTERVAL);
    assert_eq!(scene.replicas_on(3), 4);
    scene.finish();
    let short = RebuildBlocker::Short(Shortage::DiskSpace);
    assert_eq!((scene.replicas_on(3), scene.blockers()), (4, vec![short]));
    scene.options.disk_limit_percent = 100;
    scene.finish();
    assert_eq!(scene.replicas_on(3), 5);
}

#[test]
fn nothing_moves_to_a_disk_or_from_a_leader_that_is_not_measured() {
    for silent in [1, 3] {
        let mut scene = Scene::new("----").with(1, &[0, 1, 2]);
        scene.silent.insert(silent);
        scene.lose(0);
        assert_eq!(scene.blockers(), [RebuildBlocker::Short(Shortage::Reports)]);
        scene.silent.clear();
        scene.wait(MEASURE_INTERVAL);
        assert_eq!((scene.moving(), scene.blockers()), (1, Vec::new()));
    }
}

#[test]
fn a_rebuild_that_is_no_longer_wanted_takes_back_only_its_own_moves() {
    let endings: [fn(&mut Scene); 4] = [
        |scene| scene.cluster.unfence(0),
        |scene| {
            let directory = uuid::Uuid::from_u128(7);
            let with_new_volume = Node {
                directory,
                ..node(0)
            };
            scene.cluster.register(with_new_volume, false);
        },
        |scene| scene.begin_maintenance(0),
        |scene| scene.options.after = None,
    ];
    for end in endings {
        let mut scene = Scene::new("-----").with(4, &[0, 1, 2]);
        scene.cluster.reassign("t0", &[4, 1, 2]);
        scene.lose(0);
        assert_eq!(scene.blockers(), [RebuildBlocker::Reassigning]);
        scene.cluster.reassign("t1", &[1, 3, 4]);
        scene.copy("t2");
        scene.cluster.complete("t2");
        end(&mut scene);
        scene.wait(AFTER);
        assert_eq!(
            ["t0", "t1", "t3"].map(|it| scene.target(it)),
            [[4, 1, 2], [1, 3, 4], [0, 1, 2]]
        );
        assert!(!scene.target("t2").contains(&0));
        assert_eq!(scene.cluster.image().rebuild(), None);
    }
}

#[test]
fn moves_that_were_planned_before_the_return_of_the_node_do_not_begin() {
    let mut scene = Scene::new("----").with(1, &[0, 1, 2]);
    scene.silent.insert(3);
    scene.lose(0);
    scene.silent.clear();
    scene.now += MEASURE_INTERVAL;
    let late = scene.next_command().expect("a move is due");
    scene.cluster.unfence(0);
    scene.cluster.done(Command::Rebuild(late));
    assert_eq!(scene.moving(), 0);
}

#[test]
fn another_node_takes_over_from_a_target_that_stays_away_or_fills_up() {
    let mut scene = Scene::new("------").with(1, &[0, 1, 2]).with(1, &[3, 4, 5]);
    scene.lose(0);
    scene.cluster.fence(3);
    scene.wait(MAX_TARGET_ABSENCE.saturating_sub(SECOND));
    let away = RebuildBlocker::TargetAway(NodeId::new(3));
    assert_eq!(scene.blockers(), [away]);
    scene.wait(SECOND);
    assert_eq!(scene.cluster.partition("t0").replicas, ids(&[4, 1, 2, 0]));
    scene.full_disks.insert(NodeId::new(4));
    scene.act();
    scene.finish();
    assert_eq!(scene.cluster.partition("t0").replicas, ids(&[5, 1, 2]));

    // Then it is the target's turn.
    scene.wait(AFTER);
    scene.finish();
    assert_eq!(scene.replicas_on(3), 0);
}

#[test]
fn a_move_that_cannot_be_rolled_back_gets_another_target() {
    let mut scene = Scene::new("----").with(1, &[0, 1]);
    scene.lose(0);
    scene.copy("t0");
    scene.lose(2);
    scene.finish();
    assert_eq!(scene.cluster.partition("t0").replicas, ids(&[3, 1]));
}

#[test]
fn nodes_that_are_drained_stopping_or_in_maintenance_get_nothing() {
    let mut scene = Scene::new("------").with(1, &[0, 1, 2]);
    scene.cluster.done(Command::BeginDrain(NodeId::new(3)));
    scene.cluster.begin_stop(4);
    scene.begin_maintenance(5);
    scene.lose(0);
    assert_eq!(scene.blockers(), [RebuildBlocker::NoNode]);
}

#[test]
fn a_drain_of_the_node_takes_over_the_moves() {
    let mut scene = Scene::new("----").with(21, &[0, 1, 2]);
    scene.lose(0);
    scene.cluster.done(Command::BeginDrain(NodeId::FIRST));
    scene.wait(AFTER);
    assert_eq!((scene.moving(), scene.status()), (20, None));
    let more = next_drain_moves(&scene.cluster.image(), &FullDisks::new(), 21);
    assert_eq!(more.len(), 1);
}

fn racks_of(image: &Image, replicas: &[NodeId]) -> usize {
    let racks = replicas
        .iter()
        .map(|it| &image.node(*it).expect("registered").rack);
    racks.collect::<BTreeSet<_>>().len()
}

impl Scene {
    fn disturb(&mut self, [kind, number]: [u8; 2]) {
        let (node, topics) = (i32::from(number % 6), self.topics());
        let topic = &topics[usize::from(number) % topics.len()];
        match kind % 12 {
            0 | 1 => self.cluster.fence(node),
            2 | 3 => self.cluster.unfence(node),
            4 => self.report_damage(node, topic, number < 128),
            5 => self.planner = RebuildPlanner::default(),
            6 | 7 => topics.iter().for_each(|it| self.copy(it)),
            8 => self.copy(topic),
            _ => self.now += AFTER,
        }
    }

    /// Completes the moves that may complete, and checks what each of them leaves.
    fn complete_and_check(&mut self) {
        for topic in self.topics() {
            let before = self.cluster.partition(&topic);
            if self.cluster.complete(&topic).refused().is_some() {
                continue;
            }
            let (image, after) = (self.cluster.image(), self.cluster.partition(&topic));
            let original = &before
                .reassignment
                .as_ref()
                .expect("it was moving")
                .original;
            assert_eq!(after.replicas.len(), original.len());
            assert!(racks_of(&image, &after.replicas) >= racks_of(&image, original));
            assert!(before.adding().all(|it| after.isr.contains(&it)));
            assert!(after.damaged.is_empty(), "{before:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(24, 64)))]

    #[test]
    fn no_sequence_of_failures_costs_redundancy_and_the_last_loss_is_repaired(
        events in prop::collection::vec(any::<[u8; 2]>(), 0..80),
        lost in 0..6,
    ) {
        let mut scene = (Scene::new("abcabc").with(2, &[0, 1, 2]).with(2, &[3, 4, 5]))
            .with(2, &[0, 4])
            .with(1, &[1, 4, 2]);
        for event in events {
            scene.disturb(event);
            let before = scene.cluster.image();
            scene.act();
            let image = scene.cluster.image();
            if before.rebuild().is_none() && image.rebuild().is_some() {
                prop_assert_eq!(before.absent_nodes().len(), 1);
            }
            prop_assert_eq!(scene.moving(), image.rebuild_moves().count());
            let restored = snapshot::decode(snapshot::encode(&image).into());
            let restored = restored.expect("what was encoded");
            prop_assert_eq!(restored.rebuild(), image.rebuild());
            scene.complete_and_check();
        }
        for node in 0..6 {
            scene.cluster.unfence(node);
            for topic in scene.topics() {
                scene.report_damage(node, &topic, false);
            }
        }
        scene.finish();
        prop_assert_eq!((scene.moving(), scene.status()), (0, None));
        scene.lose(lost);
        scene.finish();
        prop_assert_eq!((scene.replicas_on(lost), scene.status()), (0, None));
    }
}
