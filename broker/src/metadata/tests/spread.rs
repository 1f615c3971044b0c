//! Tests of the placement rule in each of the planners.

use std::collections::BTreeSet;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use crate::metadata::balance::{self, ClusterLoad, Goals, NodeSpec, PartitionLoad};
use crate::metadata::controller::drain_planner::{DrainBlocker, drain_blocker, next_drain_moves};
use crate::metadata::fill::fill_moves;
use crate::metadata::placement::{Replication, place_in};
use crate::metadata::spread::Racks;
use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::{
    AlterPartition, Command, Degradation, FullDisks, Move, NewTopic, Node, Outcome, Refused,
};

/// A node for each letter, in the rack of that name. `-` is a node without a rack.
fn in_racks(racks: &str) -> Cluster {
    let mut cluster = Cluster::of(0);
    for rack in racks.chars() {
        add_node(&mut cluster, rack);
    }
    cluster
}

fn add_node(cluster: &mut Cluster, rack: char) {
    let id = cluster.image().nodes().count() as i32;
    let rack = (rack != '-').then(|| rack.to_string());
    cluster.register(Node { rack, ..node(id) }, false);
}

/// Returns whether the topic could be placed.
fn create(cluster: &mut Cluster, partitions: usize, factor: usize, min_insync: usize) -> bool {
    let image = cluster.image();
    let (number, minimum) = (image.topic_count() + 1, min_insync.to_string());
    let settings = [("min.insync.replicas", minimum.as_str())];
    let replication = Replication::of_new_topic(&image, settings.into_iter(), factor);
    let placed = place_in(&image, &FullDisks::new(), partitions, replication, number);
    let Ok(assignment) = placed else {
        return false;
    };
    cluster.done(Command::CreateTopic(NewTopic {
        name: format!("t{number}"),
        id: Cluster::topic_id(number as u128),
        assignment,
        configs: vec![("min.insync.replicas".to_owned(), minimum)],
    }));
    true
}

fn racks_of(cluster: &Cluster, replicas: &[NodeId]) -> String {
    let image = cluster.image();
    let rack = |id: &NodeId| image.node(*id).and_then(|it| it.rack.as_deref());
    let mut racks: Vec<&str> = replicas.iter().map(|id| rack(id).unwrap_or("-")).collect();
    racks.sort_unstable();
    racks.concat()
}

/// The racks of each partition's target, such as `aab`, without repetitions.
fn placements(cluster: &Cluster) -> Vec<String> {
    let image = cluster.image();
    let all = (image.partitions()).map(|(_, it)| racks_of(cluster, it.target()));
    all.collect::<BTreeSet<_>>().into_iter().collect()
}

fn begin(cluster: &mut Cluster, moves: Vec<Move>) {
    let all_begun = Outcome::Partitions(vec![Ok(()); moves.len()]);
    assert_eq!(cluster.apply(Command::BeginReassignment(moves)), all_begun);
}

/// Lets the replicas on running nodes catch up, and completes the reassignments that can be.
fn catch_up(cluster: &mut Cluster) {
    let image = cluster.image();
    for (id, partition) in image.partitions() {
        let replicas = partition.replicas.iter();
        let isr: Vec<_> =
            (replicas.filter_map(|it| Some((*it, image.active_epoch(*it)?)))).collect();
        if let Some(leader) = partition.leader.filter(|_| isr.len() > partition.isr.len()) {
            cluster.done(Command::AlterPartition(AlterPartition {
                partition: id,
                leader,
                leader_broker_epoch: cluster.epoch(leader.get()),
                leader_epoch: partition.leader_epoch,
                partition_epoch: partition.partition_epoch,
                isr,
                ends_leader_epoch: false,
            }));
        }
        if partition.reassignment.is_some() {
            complete(cluster, id);
        }
    }
}

fn complete(cluster: &mut Cluster, partition: TopicPartition) {
    let image = cluster.image();
    let outcome = cluster.apply(Command::CompleteReassignment {
        partition,
        partition_epoch: image
            .partition(&partition)
            .expect("it exists")
            .partition_epoch,
    });
    let refused = outcome.refused();
    assert!(
        matches!(refused, None | Some(Refused::NotEnoughInSync)),
        "{refused:?}"
    );
}

fn advance_drains(cluster: &mut Cluster) {
    let moves = next_drain_moves(&cluster.image(), &FullDisks::new(), usize::MAX);
    begin(cluster, moves);
    catch_up(cluster);
}

fn fill(cluster: &mut Cluster, full_disks: &[i32], nodes: &[i32]) {
    let [full_disks, nodes] = [full_disks, nodes].map(|it| BTreeSet::from_iter(ids(it)));
    let moves = fill_moves(&cluster.image(), &full_disks, &nodes);
    begin(cluster, moves.expect("the nodes can be filled"));
}

/// Begins all moves of a rebalance. The partitions have different sizes.
fn rebalance(cluster: &mut Cluster) {
    let image = cluster.image();
    assert_eq!(image.rebalance_hold(), None);
    let nodes = image.nodes().map(|node| NodeSpec {
        id: node.id,
        rack: node.rack.clone(),
        space: None,
        max_replicas: image.replica_limit(node.id),
        takes_part: image.takes_part_in_rebalance(node.id),
    });
    let partitions = image
        .partitions()
        .zip(0..)
        .map(|((id, it), number)| PartitionLoad {
            id,
            replicas: it.replicas.clone(),
            leader: it.leader.expect("there is no hold"),
            bytes: (number % 4) << 30,
            bytes_in: 0,
            bytes_out: 0,
        });
    let load = ClusterLoad {
        nodes: nodes.collect(),
        partitions: partitions.collect(),
    };
    let plan = balance::plan(&load, &Goals::default(), usize::MAX);
    let moves = plan.moves.into_iter().map(|(_, planned)| Move {
        partition: planned.partition,
        target: planned.to,
        partition_epoch: None,
    });
    begin(cluster, moves.collect());
}

#[test]
fn a_topic_that_is_created_during_a_restart_is_in_all_racks() {
    for stop in [Cluster::begin_stop, Cluster::fence] {
        let mut cluster = in_racks("abca");
        stop(&mut cluster, 2);
        assert!(create(&mut cluster, 12, 3, 2));
        assert_eq!(placements(&cluster), ["abc"]);
        for (_, partition) in cluster.image().partitions() {
            assert!(partition.isr.len() >= 2 && partition.is_led_by_preferred());
            assert_ne!(partition.leader, Some(NodeId::new(2)));
        }
    }
}

#[test]
fn stopped_nodes_get_no_more_replicas_than_acks_all_can_do_without() {
    for (min_insync, expected) in [(1, &["abc"][..]), (2, &["aab", "aac"]), (3, &["aaa"])] {
        let mut cluster = in_racks("aaabc");
        cluster.fence(3);
        cluster.fence(4);
        assert!(create(&mut cluster, 12, 3, min_insync));
        assert_eq!(placements(&cluster), expected, "{min_insync}");
    }
}

#[test]
fn a_stopped_node_without_a_rack_or_without_room_is_not_preferred() {
    let (mut without_rack, mut without_room) = (in_racks("aba-"), in_racks("abac"));
    let node = NodeId::new(3);
    without_room.done(Command::SetReplicaLimit { node, max: 2 });
    for cluster in [&mut without_rack, &mut without_room] {
        cluster.fence(3);
        assert!(create(cluster, 12, 3, 2));
        assert_eq!(placements(cluster), ["aab"]);
    }
}

/// Node 2 is drained. The other node of its rack is stopped, and rack a has a spare one.
fn draining_beside_a_stopped_node() -> Cluster {
    let mut cluster = in_racks("abcca");
    cluster.create("t", 1, &[&[0, 1, 2]], 2);
    cluster.fence(3);
    cluster.done(Command::BeginDrain(NodeId::new(2)));
    cluster
}

#[test]
fn a_drain_waits_for_a_stopped_node_rather_than_give_up_a_rack() {
    let mut cluster = draining_beside_a_stopped_node();
    advance_drains(&mut cluster);
    assert_eq!(cluster.partition("t").replicas, ids(&[0, 1, 2]));
    let blocker = drain_blocker(&cluster.image(), &cluster.partition("t"));
    assert_eq!(blocker, Some(DrainBlocker::RackAway(NodeId::new(3))));

    // Each of the steps that the blocker names ends the wait.
    let mut given_up = cluster.clone();
    given_up.done(Command::BeginDrain(NodeId::new(3)));
    cluster.unfence(3);
    for (cluster, expected) in [(&mut cluster, [0, 1, 3]), (&mut given_up, [0, 1, 4])] {
        advance_drains(cluster);
        assert_eq!(cluster.partition("t").replicas, ids(&expected));
    }
}

#[test]
fn the_replicas_of_a_dead_node_do_not_wait_for_their_rack() {
    let mut cluster = draining_beside_a_stopped_node();
    cluster.fence(2);
    advance_drains(&mut cluster);
    assert_eq!(cluster.partition("t").replicas, ids(&[0, 1, 4]));
    assert_eq!(cluster.image().partitions_not_spread(), 1);
}

#[test]
fn a_drain_fills_no_node_beyond_its_limit_while_another_has_room() {
    let mut cluster = in_racks("abba");
    cluster.create("t", 1, &[&[0, 1][..]; 3], 1);
    let node = NodeId::new(2);
    cluster.done(Command::SetReplicaLimit { node, max: 2 });
    cluster.done(Command::BeginDrain(NodeId::new(1)));
    advance_drains(&mut cluster);
    assert_eq!(cluster.image().replicas_by_node()[&node], 2);
}

/// Twelve partitions on three nodes in rack a. Node 3 in b and node 4 in c are new.
fn grown_out_of_one_rack() -> Cluster {
    let mut cluster = in_racks("aaa");
    assert!(create(&mut cluster, 12, 3, 2));
    assert_eq!(cluster.image().partitions_not_spread(), 0);
    add_node(&mut cluster, 'b');
    add_node(&mut cluster, 'c');
    assert_eq!(cluster.image().partitions_not_spread(), 12);
    cluster
}

#[test]
fn a_fill_spreads_the_partitions_over_new_racks() {
    for named in [&[3, 4][..], &[3], &[0]] {
        let mut cluster = grown_out_of_one_rack();
        fill(&mut cluster, &[], named);
        assert_eq!(placements(&cluster), ["abc"], "{named:?}");
        assert_eq!(cluster.image().partitions_not_spread(), 0);
        catch_up(&mut cluster);
        let held: Vec<u64> = cluster.image().replicas_by_node().into_values().collect();
        assert_eq!(held, [4, 4, 4, 12, 12]);
    }
}

#[test]
fn a_rebalance_spreads_the_partitions_over_new_racks() {
    let mut cluster = grown_out_of_one_rack();
    rebalance(&mut cluster);
    assert_eq!(placements(&cluster), ["abc"]);
}

#[test]
fn no_repair_goes_to_a_node_that_cannot_take_it_now() {
    const NODE: NodeId = NodeId::new(4);
    let obstacles: [fn(&mut Cluster); 6] = [
        |it| it.fence(4),
        |it| it.begin_stop(4),
        |it| it.set_awaits_addresses(4, true),
        |it| it.done(Command::BeginDrain(NODE)),
        |it| it.done(Command::SetReplicaLimit { node: NODE, max: 0 }),
        |it| {
            let cause = Degradation::Maintenance;
            it.done(Command::DegradeNode { node: NODE, cause });
        },
    ];
    for (number, obstacle) in obstacles.into_iter().enumerate() {
        let mut cluster = grown_out_of_one_rack();
        obstacle(&mut cluster);
        fill(&mut cluster, &[], &[3]);
        assert_eq!(placements(&cluster), ["aab"], "obstacle {number}");
        let image = cluster.image();
        let left = if image.drain(NODE).is_some() { 0 } else { 12 };
        assert_eq!(image.partitions_not_spread(), left, "obstacle {number}");
    }
    let mut with_full_disk = grown_out_of_one_rack();
    fill(&mut with_full_disk, &[4], &[3]);
    assert_eq!(placements(&with_full_disk), ["aab"]);
}

#[test]
fn no_partition_has_to_be_on_a_node_without_a_rack() {
    let mut cluster = in_racks("aab-");
    cluster.create("t", 1, &[&[0, 1, 2], &[0, 1, 3], &[0, 2, 3]], 2);
    assert_eq!(cluster.image().partitions_not_spread(), 0);
}

#[test]
fn a_rack_that_comes_late_counts_from_then_on() {
    let mut cluster = in_racks("abc-");
    cluster.create("t", 1, &[&[0, 1, 3], &[1, 2, 3]], 2);
    let (node, epoch) = (NodeId::new(3), cluster.epoch(3));
    let set = |rack: &str| {
        let rack = Some(rack.to_owned());
        Command::SetRack { node, epoch, rack }
    };
    cluster.done(set("a"));
    assert_eq!(placements(&cluster), ["aab", "abc"]);
    assert_eq!(cluster.image().partitions_not_spread(), 1);
    assert_eq!(cluster.epoch(3), epoch, "the node has not registered again");
    restart(&mut cluster, node);
    let late = cluster.apply(set("b")).refused();
    assert_eq!(late, Some(Refused::StaleBrokerEpoch));
}

/// The admin service has 40 s to answer, and this is a debug build.
#[test]
fn the_repair_of_a_hundred_thousand_replicas_is_planned_in_time() {
    let mut cluster = in_racks("aaaaaaaaaa");
    for _ in 0..34 {
        assert!(create(&mut cluster, 1000, 3, 2));
    }
    for rack in "bcbcbcbcbcbcbcbcbcbc".chars() {
        add_node(&mut cluster, rack);
    }
    let new = ids(&Vec::from_iter(10..30)).into_iter().collect();
    let begun = std::time::Instant::now();
    assert_eq!(cluster.image().partitions_not_spread(), 34_000);
    let moves = fill_moves(&cluster.image(), &FullDisks::new(), &new).expect("all run");
    let took = begun.elapsed();
    assert_eq!(moves.len(), 34_000);
    assert!(took < std::time::Duration::from_secs(20), "{took:?}");
}

fn restart(cluster: &mut Cluster, id: NodeId) {
    let registered = cluster.image().node(id).cloned();
    cluster.register(registered.expect("it is registered"), false);
}

/// Nodes are chosen by their number, modulo the number of nodes.
#[derive(Debug, Clone)]
enum Event {
    Stop(usize),
    Start(usize),
    Add(char),
    Drain(usize),
    Create {
        partitions: usize,
        factor: usize,
        min_insync: usize,
    },
    /// Drains advance, and replicas catch up.
    Progress,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let topic = (1..6_usize, 1..5_usize, 1..3_usize);
    let event = prop_oneof![
        2 => (0..12_usize).prop_map(Event::Stop),
        2 => (0..12_usize).prop_map(Event::Start),
        2 => prop::char::range('a', 'd').prop_map(Event::Add),
        1 => (0..12_usize).prop_map(Event::Drain),
        3 => topic.prop_map(|(partitions, factor, min_insync)| Event::Create { partitions, factor, min_insync }),
        2 => Just(Event::Progress),
    ];
    prop::collection::vec(event, 0..25)
}

/// The cluster after the events, once all nodes run again and the drains are done.
fn after(racks: &str, events: Vec<Event>) -> Cluster {
    let mut cluster = in_racks(racks);
    for event in events {
        let image = cluster.image();
        let id = |number: usize| NodeId::new((number % image.nodes().count()) as i32);
        let widths = image.partitions().map(|(_, it)| it.target().len());
        let widest = widths.max().unwrap_or(1);
        match event {
            Event::Stop(number) => cluster.fence(id(number).get()),
            Event::Start(number) => restart(&mut cluster, id(number)),
            Event::Add(rack) => add_node(&mut cluster, rack),
            // Enough nodes must be left, so that all drains can end.
            Event::Drain(number) if image.nodes_for_replicas().count() > widest => {
                cluster.done(Command::BeginDrain(id(number)));
            }
            Event::Create {
                partitions,
                factor,
                min_insync,
            } => {
                create(&mut cluster, partitions, factor, min_insync);
            }
            Event::Drain(_) | Event::Progress => advance_drains(&mut cluster),
        }
    }
    for node in cluster.image().nodes().filter(|node| node.fenced) {
        restart(&mut cluster, node.id);
    }
    advance_drains(&mut cluster);
    cluster
}

/// Completes the moves, and counts the racks without the help of the rule.
fn assert_spread(cluster: &mut Cluster) {
    catch_up(cluster);
    let image = cluster.image();
    let usable: BTreeSet<_> = image.nodes_for_replicas().map(|it| &it.rack).collect();
    for (_, partition) in image.partitions() {
        assert!(partition.reassignment.is_none(), "{partition:?}");
        assert!(
            partition
                .replicas
                .iter()
                .all(|it| image.drain(*it).is_none())
        );
        let racks = racks_of(cluster, &partition.replicas);
        let distinct: BTreeSet<char> = racks.chars().collect();
        assert_eq!(
            distinct.len(),
            usable.len().min(racks.len()),
            "{racks} of {usable:?}"
        );
    }
    assert_eq!(image.partitions_not_spread(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(100, 4000)))]

    #[test]
    fn after_any_history_a_rebalance_leaves_each_partition_in_as_many_racks_as_possible(
        racks in "[a-c]{1,5}", events in events(),
    ) {
        let mut cluster = after(&racks, events);
        rebalance(&mut cluster);
        assert_spread(&mut cluster);
    }

    #[test]
    fn after_any_history_a_fill_leaves_each_partition_in_as_many_racks_as_possible(
        racks in "[a-c]{1,5}", events in events(), filled: prop::sample::Index,
    ) {
        let mut cluster = after(&racks, events);
        let nodes: Vec<i32> = cluster.image().nodes_for_replicas().map(|it| it.id.get()).collect();
        fill(&mut cluster, &[], &[*filled.get(&nodes)]);
        assert_spread(&mut cluster);
    }

    #[test]
    fn a_new_partition_is_spread_unless_it_could_not_be_written_to(
        racks in "[a-d]{2,8}", stopped in prop::collection::btree_set(0..8_i32, 0..4),
        factor in 1..5_usize, min_insync in 1..4_usize,
    ) {
        let mut cluster = in_racks(&racks);
        for id in stopped.range(..racks.len() as i32) {
            cluster.fence(*id);
        }
        create(&mut cluster, 10, factor, min_insync);
        let image = cluster.image();
        let running = image.nodes().filter(|node| !node.fenced).count();
        let needed = min_insync.min(factor).min(running);
        let rule = Racks::of(&image);
        for (_, partition) in image.partitions() {
            prop_assert!(partition.isr.len() >= needed, "{:?}", partition);
            prop_assert!(rule.is_spread(&partition.replicas) || partition.isr.len() == needed);
        }
    }
}
