//! The execution of a rebalance, by controllers that may die at any step.

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_base::testing::short_or_long;

use super::super::rebalance_schedule::{MAX_HOLD, RESUME_DELAY};
use super::*;
use crate::metadata::balance::PlannedMove;
use crate::metadata::rebalance::{Hold, MoveLimits, Rebalance, RebalanceCommand, RebalanceState};
use crate::metadata::{ClusterVersion, Refused, State, codec, snapshot};

const ALL: &[i32] = &[0, 1, 2, 3];
/// Each topic has one partition, on nodes 0 and 1. The plan gives it these replicas.
const TARGETS: [(&str, &[i32]); 5] = [
    ("a", &[1, 0]),
    ("b", &[2, 1]),
    ("c", &[0, 3]),
    ("d", &[3, 0]),
    ("e", &[1, 2]),
];
const LIMITS: MoveLimits = MoveLimits {
    throttle: 1000,
    max_moves: 2,
};

fn planned_moves() -> Vec<PlannedMove> {
    let planned = |(number, (_, to)): (u128, (&str, &[i32]))| PlannedMove {
        partition: TopicPartition {
            topic: Cluster::topic_id(number),
            partition: PartitionIndex::FIRST,
        },
        from: ids(&[0, 1]),
        to: ids(to),
        bytes: 5000,
        write_rate: 10,
    };
    (1..).zip(TARGETS).map(planned).collect()
}

fn begin(after: u64) -> Command {
    Command::Rebalance(RebalanceCommand::Begin {
        after,
        moves: planned_moves(),
        limits: LIMITS,
        by_operator: true,
    })
}

fn begun() -> ControllerHarness {
    let mut cluster = Cluster::of(4);
    for (number, (topic, _)) in (1..).zip(TARGETS) {
        cluster.create(topic, number, &[&[0, 1]], 2);
    }
    let mut harness = ControllerHarness::new(cluster);
    harness.change(|cluster| cluster.done(begin(0)));
    harness
}

fn rebalance(cluster: &Cluster) -> Rebalance {
    cluster.image().rebalance().expect("it has begun").clone()
}

/// The numbers of moves that are done, skipped and in progress.
fn counts(harness: &ControllerHarness) -> (u32, u32, usize) {
    let rebalance = rebalance(&harness.cluster);
    (rebalance.done, rebalance.skipped, rebalance.moving.len())
}

/// Lets the replicas on nodes that are alive catch up.
fn catch_up(cluster: &mut Cluster) {
    let image = cluster.image();
    for topic in image.topics() {
        let partition = cluster.partition(&topic.name);
        let alive = (partition.replicas.iter()).filter(|it| image.active_epoch(**it).is_some());
        let isr: Vec<i32> = alive.map(|node| node.get()).collect();
        if partition.leader.is_some() && isr.len() > partition.isr.len() {
            cluster.set_isr(&topic.name, &isr);
        }
    }
}

fn finish(harness: &mut ControllerHarness) {
    for _ in 0..30 {
        harness.change(catch_up);
        harness.pass(ms(500), ALL);
    }
    assert_eq!(rebalance(&harness.cluster).state, RebalanceState::Done);
}

fn assert_at_targets(cluster: &Cluster) {
    for (topic, target) in TARGETS {
        let partition = cluster.partition(topic);
        assert_eq!(partition.replicas, ids(target), "{topic}");
        assert!(partition.is_led_by_preferred(), "{topic}");
    }
}

fn throttles(cluster: &Cluster) -> Vec<Option<u64>> {
    let (image, moves) = (cluster.image(), planned_moves().into_iter());
    moves
        .map(|it| image.rebalance_throttle(&it.partition))
        .collect()
}

#[test]
fn moves_are_limited_and_throttled_and_the_new_leaders_stay() {
    let mut harness = begun();
    harness.pass(ms(1000), ALL);
    assert_eq!(harness.cluster.partition("a").leader, Some(NodeId::new(1)));
    assert_eq!(counts(&harness), (1, 0, 2));
    // Node 0 leads both copies, so it also has to send what is written to both.
    assert_eq!(
        throttles(&harness.cluster),
        [None, Some(1020), Some(1020), None, None]
    );
    finish(&mut harness);
    assert_at_targets(&harness.cluster);
    assert_eq!(throttles(&harness.cluster), [None; 5]);
    harness.proposed.clear();
    harness.pass(Duration::from_mins(6), ALL);
    assert_eq!(harness.proposed, []);
}

#[test]
fn no_move_begins_during_a_hold_or_just_after_it() {
    type Change = fn(&mut Cluster);
    let node = NodeId::new(3);
    let cases: [(Change, Hold, Change); 4] = [
        (
            |it| it.begin_stop(3),
            Hold::Stopping(node),
            |it| {
                it.register(super::node(3), false);
            },
        ),
        (
            |it| it.set_isr("e", &[0]),
            Hold::UnhealthyPartitions,
            catch_up,
        ),
        (
            |it| drop(it.reassign("e", &[0, 3])),
            Hold::Reassigning,
            |it| {
                it.apply(Command::CancelReassignment(vec![
                    it.first_partition_of("e"),
                ]));
            },
        ),
        (
            |it| it.done(Command::BeginDrain(NodeId::new(1))),
            Hold::Draining(NodeId::new(1)),
            |it| it.done(Command::CancelDrain(NodeId::new(1))),
        ),
    ];
    for (cause, hold, end) in cases {
        let mut harness = begun();
        harness.change(cause);
        harness.pass(Duration::from_secs(20), ALL);
        assert_eq!(harness.cluster.image().rebalance_hold(), Some(hold));
        harness.change(end);
        harness.pass(RESUME_DELAY / 2, ALL);
        assert_eq!(counts(&harness), (0, 0, 0), "{hold}");
        finish(&mut harness);
        assert_at_targets(&harness.cluster);
    }
}

#[test]
fn a_step_that_is_applied_after_a_node_has_failed_begins_nothing() {
    let mut harness = begun();
    let actions = harness.controller.next_actions(harness.now).into_iter();
    let mut steps = actions.filter_map(|action| match action {
        ControllerAction::Propose(ControllerTask::Rebalance, command) => Some(command),
        _ => None,
    });
    harness.cluster.fence(3);
    harness
        .cluster
        .done(steps.next().expect("the first moves are due"));
    assert_eq!(counts(&harness), (0, 0, 0));
}

#[test]
fn a_long_hold_ends_the_rebalance_and_rolls_its_copies_back() {
    let mut harness = begun();
    harness.pass(ms(1000), ALL);
    harness.change(|cluster| cluster.fence(3));
    harness.pass(MAX_HOLD.saturating_sub(ms(1000)), &[0, 1, 2]);
    assert_eq!(counts(&harness), (1, 0, 2));
    harness.pass(ms(2000), &[0, 1, 2]);
    assert_eq!(rebalance(&harness.cluster).state, RebalanceState::Expired);
    assert_eq!(harness.cluster.partition("c").replicas, ids(&[0, 1]));
}

#[test]
fn a_cancellation_keeps_finished_moves_and_leaves_no_reassignment_or_throttle() {
    let mut harness = begun();
    harness.pass(ms(1000), ALL);
    let (id, is_expired) = (rebalance(&harness.cluster).id, false);
    let cancel = Command::Rebalance(RebalanceCommand::Cancel { id, is_expired });
    harness.change(|cluster| cluster.done(cancel.clone()));
    harness.pass(ms(1000), ALL);
    let cluster = &mut harness.cluster;
    assert_eq!(cluster.partition("a").replicas, ids(&[1, 0]));
    for topic in ["b", "c", "d", "e"] {
        assert_eq!(cluster.partition(topic).replicas, ids(&[0, 1]));
    }
    assert_eq!(throttles(cluster), [None; 5]);
    // Late copies of commands neither bring it back, nor end its successor.
    assert_eq!(
        cluster.apply(begin(0)).refused(),
        Some(Refused::RebalanceChanged)
    );
    cluster.done(begin(id));
    assert_eq!(
        cluster.apply(cancel).refused(),
        Some(Refused::RebalanceChanged)
    );
}

#[test]
fn moves_are_skipped_if_their_partition_or_their_node_has_changed() {
    let mut harness = begun();
    harness.pass(ms(1000), ALL);
    harness.change(|cluster| {
        cluster.done(Command::DeleteTopic(Cluster::topic_id(2)));
        cluster.apply(Command::CancelReassignment(vec![
            cluster.first_partition_of("c"),
        ]));
        cluster.set_awaits_addresses(3, true);
    });
    finish(&mut harness);
    assert_eq!(counts(&harness), (2, 3, 0));
    assert_eq!(harness.cluster.partition("d").replicas, ids(&[0, 1]));
}

#[test]
fn a_copy_to_a_disk_that_fills_up_is_rolled_back() {
    let mut harness = begun();
    harness.pass(ms(1000), ALL);
    let full = Heartbeat {
        epoch: harness.cluster.epoch(2),
        disk_full: true,
        ..heartbeat(2)
    };
    harness.controller.heartbeat(&full, harness.now);
    harness.pass(ms(500), &[0, 1, 3]);
    assert_eq!(harness.cluster.partition("b").replicas, ids(&[0, 1]));
    assert_eq!(
        counts(&harness).1,
        2,
        "the pending move to the node is skipped, too"
    );
}

#[test]
fn a_copy_to_a_node_that_is_unregistered_is_rolled_back() {
    let mut harness = begun();
    harness.pass(ms(1000), ALL);
    assert_eq!(harness.cluster.partition("c").replicas, ids(&[0, 3, 1]));
    harness.change(|cluster| {
        cluster.done(Command::UnregisterNode {
            node: NodeId::new(3),
            only_if_empty: false,
        });
    });
    // Nothing else would end the copy: there is no hold that could expire.
    assert_eq!(harness.cluster.image().rebalance_hold(), None);
    for _ in 0..10 {
        harness.change(catch_up);
        harness.pass(ms(500), &[0, 1, 2]);
    }
    assert_eq!(rebalance(&harness.cluster).state, RebalanceState::Done);
    assert_eq!(counts(&harness), (3, 2, 0));
    assert_eq!(harness.cluster.partition("c").replicas, ids(&[0, 1]));
}

/// Runs a rebalance whose controller dies as it proposes each command with one of these numbers. The
/// command is then lost, applied at once, or applied again and again later. The next controller
/// starts from a snapshot. Returns how many commands were proposed.
fn run_with_deaths(deaths: &BTreeMap<usize, u8>) -> usize {
    let mut harness = begun();
    let (mut proposed, mut late) = (0, Vec::<Command>::new());
    for tick in 0.. {
        assert!(
            tick < 200 * (deaths.len() + 1),
            "the rebalance does not end"
        );
        if rebalance(&harness.cluster).state != RebalanceState::Running {
            break;
        }
        harness.now += ms(200);
        for &id in ALL {
            harness.hear(id);
        }
        for action in harness.controller.next_actions(harness.now) {
            let ControllerAction::Propose(task, command) = action else {
                continue;
            };
            let fate = deaths.get(&proposed);
            proposed += 1;
            match fate {
                Some(0) => {}
                Some(2) => late.push(command),
                _ => drop(harness.cluster.apply(command)),
            }
            if fate.is_some() {
                let bytes = snapshot::encode(&harness.cluster.image());
                let image = snapshot::decode(bytes.into()).expect("valid");
                assert_eq!(image, *harness.cluster.image());
                harness = ControllerHarness::new(Cluster(State::new(image)));
                break;
            }
            harness.controller.on_proposal_finished(task, harness.now);
        }
        harness.change(|cluster| {
            for command in &late {
                cluster.apply(command.clone());
            }
            let image = cluster.image();
            let copying = image
                .partitions()
                .filter(|(_, it)| it.reassignment.is_some());
            assert!(copying.count() <= LIMITS.max_moves as usize);
            assert!(
                image
                    .partitions()
                    .all(|(_, it)| it.isr.len() >= 2 && it.leader.is_some())
            );
            catch_up(cluster);
        });
    }
    assert_eq!(counts(&harness), (5, 0, 0));
    assert_at_targets(&harness.cluster);
    assert_eq!(throttles(&harness.cluster), [None; 5]);
    proposed
}

#[test]
fn the_controller_may_die_at_each_step() {
    let steps = run_with_deaths(&BTreeMap::new());
    assert!(
        steps >= 7,
        "three advances and four completions, not {steps}"
    );
    for (step, fate) in (0..steps).flat_map(|step| (0..3).map(move |fate| (step, fate))) {
        run_with_deaths(&[(step, fate)].into());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(16, 1000)))]

    #[test]
    fn controllers_may_die_again_and_again(deaths in prop::collection::btree_map(0..15_usize, 0..3_u8, 2..8)) {
        run_with_deaths(&deaths);
    }
}

#[test]
fn the_commands_need_version_4_and_keep_their_encoding() {
    let first = || vec![planned_moves()[0].partition];
    let (id, limits, is_expired) = (7, LIMITS, true);
    let commands = [
        RebalanceCommand::Begin {
            after: 3,
            moves: planned_moves()[1..2].to_vec(),
            limits,
            by_operator: true,
        },
        RebalanceCommand::Advance {
            id,
            finish: first(),
            skip: first(),
            begin: first(),
        },
        RebalanceCommand::SetLimits { id, limits },
        RebalanceCommand::Cancel { id, is_expired },
    ];
    let encodings = commands.map(Command::Rebalance).map(|command| {
        assert_eq!(command.since(), ClusterVersion::OPERATIONS);
        let bytes = codec::encode(&command);
        assert_eq!(codec::decode(bytes.clone().into()).expect("valid"), command);
        bytes.escape_ascii().to_string()
    });
    insta::assert_snapshot!(encodings.join("\n"));
    let old = Image::empty_at("cluster", ClusterVersion::SECURITY);
    assert_eq!(old.rebalance_hold(), Some(Hold::ClusterVersion));
}
