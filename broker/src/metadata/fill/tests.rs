//! Tests of the fill planner, with fixed and with random clusters.

use proptest::prelude::*;

use super::*;
use crate::metadata::command::{Command, NewTopic};
use crate::metadata::outcome::Outcome;
use crate::metadata::placement::place;
use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::topology::Node;

fn named(nodes: &[i32]) -> BTreeSet<NodeId> {
    ids(nodes).into_iter().collect()
}

/// A cluster with nodes in these racks. The last `added` nodes join after the topics were created.
/// `topics` has the number of partitions and the replication factor of each topic.
fn grown(racks: &[Option<&str>], added: usize, topics: &[(usize, usize)], start: usize) -> Cluster {
    let with_rack = |(id, rack): (usize, Option<&str>)| Node {
        rack: rack.map(str::to_owned),
        ..node(id as i32)
    };
    let nodes: Vec<Node> = racks.iter().copied().enumerate().map(with_rack).collect();
    let (before, after) = nodes.split_at(nodes.len() - added);
    let mut cluster = Cluster::of(0);
    for node in before {
        cluster.register(node.clone(), false);
    }
    for (number, &(partitions, replication_factor)) in topics.iter().enumerate() {
        let start = start.wrapping_add(number);
        let assignment = place(
            before.iter(),
            &FullDisks::new(),
            partitions,
            replication_factor,
            start,
        )
        .expect("enough nodes");
        let id = Cluster::topic_id(number as u128 + 1);
        cluster.done(Command::CreateTopic(NewTopic {
            name: format!("t{number}"),
            id,
            assignment,
            configs: vec![],
        }));
    }
    for node in after {
        cluster.register(node.clone(), false);
    }
    cluster
}

/// The number of replicas and of preferred leaders of each node after the reassignments.
fn loads(image: &Image) -> (Vec<usize>, Vec<usize>) {
    let count = |holds: &dyn Fn(&[NodeId], NodeId) -> bool| {
        let of = |node: &Node| {
            image
                .partitions()
                .filter(|(_, held)| holds(held.target(), node.id))
                .count()
        };
        image.nodes().map(of).collect()
    };
    (
        count(&|target, node| target.contains(&node)),
        count(&|target, node| target.first() == Some(&node)),
    )
}

/// Starts the planned reassignments and returns how many replicas they add.
fn fill(cluster: &mut Cluster, nodes: &[i32]) -> usize {
    let moves =
        fill_moves(&cluster.image(), &FullDisks::new(), &named(nodes)).expect("all can be filled");
    let count = moves.len();
    let outcome = cluster.apply(Command::BeginReassignment(moves));
    assert_eq!(outcome, Outcome::Partitions(vec![Ok(()); count]));
    cluster
        .image()
        .partitions()
        .map(|(_, partition)| partition.adding().count())
        .sum()
}

#[test]
fn new_nodes_get_their_share_and_nothing_else_moves() {
    for (nodes, added, topics, replicas, moved) in [
        (5, 2, &[(10, 3)][..], vec![6, 6, 6, 6, 6], 12),
        (4, 1, &[(4, 3)][..], vec![3, 3, 3, 3], 3),
        (2, 1, &[(9, 1)][..], vec![5, 4], 4),
        (4, 2, &[(10, 2)][..], vec![5, 5, 5, 5], 10),
        (5, 2, &[(10, 3), (10, 3)][..], vec![12; 5], 24),
    ] {
        let mut cluster = grown(&vec![None; nodes], added, topics, 0);
        let new: Vec<i32> = (0..nodes as i32).skip(nodes - added).collect();
        assert_eq!(fill(&mut cluster, &new), moved, "{nodes} nodes, {topics:?}");
        let (held, leads) = loads(&cluster.image());
        assert_eq!(held, replicas, "{nodes} nodes, {topics:?}");
        let (least, most) = (leads.iter().min(), leads.iter().max());
        assert!(most <= least.map(|least| least + 1).as_ref(), "{leads:?}");
    }
}

#[test]
fn of_each_topic_a_new_node_gets_its_share() {
    let mut cluster = grown(&[None; 5], 2, &[(10, 3), (10, 3), (10, 3)], 0);
    fill(&mut cluster, &[3, 4]);
    for topic in cluster.image().topics() {
        let of = |node| {
            topic
                .partitions
                .iter()
                .filter(|held| held.target().contains(&NodeId::new(node)))
                .count()
        };
        let held: Vec<usize> = (0..5).map(of).collect();
        assert!(held.iter().all(|held| (5..=7).contains(held)), "{held:?}");
    }
}

#[test]
fn only_named_nodes_are_filled() {
    let mut cluster = grown(&[None; 5], 2, &[(10, 3)], 0);
    fill(&mut cluster, &[3]);
    assert_eq!(loads(&cluster.image()).0[4], 0);
}

#[test]
fn racks_keep_their_replicas() {
    let racks = [Some("a"), Some("b"), Some("c"), Some("a")];
    let mut cluster = grown(&racks, 1, &[(10, 3)], 0);
    fill(&mut cluster, &[3]);
    assert_eq!(
        loads(&cluster.image()).0,
        [5, 10, 10, 5],
        "only its rack's other node gives"
    );
}

/// The admin service has 40 s to answer, and this is a debug build.
#[test]
fn ten_thousand_partitions_of_which_racks_hold_most_back_are_planned_in_time() {
    let racks = ["a", "b", "c", "a", "b", "c", "a", "a"].map(Some);
    let cluster = grown(&racks, 2, &[(1_000, 3); 10], 0);
    let begun = std::time::Instant::now();
    let moves = fill_moves(&cluster.image(), &FullDisks::new(), &named(&[6, 7]))
        .expect("both can be filled");
    let took = begun.elapsed();
    assert!(
        moves.len() > 4_000,
        "half of what the rack's other nodes have: {}",
        moves.len()
    );
    assert!(took < std::time::Duration::from_secs(10), "{took:?}");
}

#[test]
fn a_move_does_not_search_all_topics() {
    let cluster = grown(&[None; 3], 1, &[(1, 1); 1_000], 0);
    let (image, nodes) = (cluster.image(), named(&[2]));
    let mut plan = FillPlan::of(&image, &FullDisks::new(), &nodes);
    let moves = std::iter::from_fn(|| plan.move_one().then_some(())).count();
    assert_eq!(moves, 333);
    assert!(plan.searched_topics < 2 * moves, "{}", plan.searched_topics);
}

/// The partition that a search through all topics finds.
fn search_all(plan: &FillPlan<'_>, from: NodeId, to: NodeId) -> Option<usize> {
    let topics = plan.movable_from[&from].keys();
    let mut ranked: Vec<(isize, TopicId)> = topics
        .map(|topic| (plan.rank(*topic, from, to), *topic))
        .collect();
    ranked.sort_unstable();
    ranked
        .into_iter()
        .find_map(|(_, topic)| plan.movable_partition(topic, from, to))
}

#[test]
fn what_is_moving_or_leaderless_stays() {
    let mut cluster = Cluster::of(3);
    cluster.create("moving", 1, &[&[0]], 1);
    cluster.create("dead", 2, &[&[1]], 1);
    cluster.create("other", 3, &[&[0], &[0]], 1);
    cluster.reassign("moving", &[1]);
    cluster.fence(1);
    let moves =
        fill_moves(&cluster.image(), &FullDisks::new(), &named(&[2])).expect("it can be filled");
    let other = cluster.first_partition_of("other").topic;
    assert!(
        moves.len() == 1 && moves[0].partition.topic == other,
        "{moves:?}"
    );
}

#[test]
fn replicas_of_nodes_that_are_gone_come_back_on_the_filled_ones() {
    let racks = [Some("a"), Some("b"), Some("b"), Some("b")];
    let mut cluster = grown(&racks, 1, &[(10, 3)], 0);
    cluster.fence(2);
    cluster.done(Command::UnregisterNode {
        node: NodeId::new(2),
        only_if_empty: false,
    });
    assert_eq!(fill(&mut cluster, &[3]), 10);
    assert_eq!(loads(&cluster.image()).0, [10, 10, 10]);
    let again =
        fill_moves(&cluster.image(), &FullDisks::new(), &named(&[3])).expect("it can be filled");
    assert_eq!(again, vec![]);
}

#[test]
fn what_stays_on_a_node_that_is_gone_is_left_alone() {
    let mut cluster = Cluster::of(5);
    cluster.create("t", 1, &[&[0, 1, 2, 3][..]; 4], 1);
    for gone in [1, 2] {
        cluster.fence(gone);
        cluster.done(Command::UnregisterNode {
            node: NodeId::new(gone),
            only_if_empty: false,
        });
    }
    assert_eq!(
        fill_moves(&cluster.image(), &FullDisks::new(), &named(&[4])),
        Ok(vec![]),
        "it could take one of the two"
    );
}

#[test]
fn a_node_that_can_take_nothing_is_refused() {
    let mut cluster = Cluster::of(4);
    cluster.fence(1);
    cluster.done(Command::BeginDrain(NodeId::new(2)));
    cluster.begin_stop(3);
    for (node, why) in [
        (1, "node 1 is fenced: it is not running, or is not heard"),
        (2, "node 2 is being drained"),
        (3, "node 3 is about to stop"),
        (9, "there is no node 9"),
    ] {
        let refused =
            fill_moves(&cluster.image(), &FullDisks::new(), &named(&[0, node])).expect_err(why);
        assert_eq!(refused.to_string(), why);
    }
}

/// The number of racks of each partition.
fn racks(image: &Image) -> Vec<usize> {
    let rack = |id: &NodeId| image.node(*id).expect("registered").rack.clone();
    let of = |target: &[NodeId]| target.iter().map(rack).collect::<BTreeSet<_>>().len();
    image
        .partitions()
        .map(|(_, partition)| of(partition.target()))
        .collect()
}

proptest! {
    #[test]
    fn filling_evens_out_with_no_more_moves_than_needed(
        before in 1_usize..6, added in 1_usize..5, partitions in 1_usize..40, more in 0_usize..20, start: usize,
    ) {
        let topics = [(partitions, 1 + start % before), (more, 1 + more % before)];
        let topics: Vec<_> = topics.into_iter().filter(|(partitions, _)| *partitions > 0).collect();
        let nodes = before + added;
        let mut cluster = grown(&vec![None; nodes], added, &topics, start);
        let (held, leads) = loads(&cluster.image());
        let widths: Vec<usize> =
            cluster.image().partitions().map(|(_, partition)| partition.target().len()).collect();
        let new: Vec<i32> = (before as i32..nodes as i32).collect();
        let moved = fill(&mut cluster, &new);
        let image = cluster.image();
        let (after, led) = loads(&image);
        let kept: Vec<usize> = image.partitions().map(|(_, partition)| partition.target().len()).collect();
        prop_assert_eq!(kept, widths);
        let even = |counts: &[usize]| counts.iter().max().zip(counts.iter().min()).map(|(most, least)| most - least);
        let level = even(&held[..before]) <= Some(1);
        if level {
            prop_assert!(even(&after) <= Some(1), "{:?}", after);
        }
        let share = held.iter().sum::<usize>() / nodes;
        prop_assert!(after[before..].iter().all(|&held| held >= share), "{:?}", after);
        prop_assert!(even(&led) <= even(&leads), "{:?} {:?}", leads, led);
        // Each move takes one replica from a node that had more, so no node both loses and gets
        // replicas.
        prop_assert_eq!(moved, after[before..].iter().sum::<usize>());
        let given: usize = held[..before].iter().zip(&after).map(|(before, after)| before - after).sum();
        prop_assert_eq!(moved, given);
        if level {
            let total = held.iter().sum::<usize>();
            // The remainder stays on the nodes that have it.
            let fewest = (total / nodes) * added + (total % nodes).saturating_sub(before);
            prop_assert_eq!(moved, fewest);
        }
        let again = fill_moves(&image, &FullDisks::new(), &named(&new)).expect("all can be filled");
        prop_assert_eq!(again, vec![]);
    }

    #[test]
    fn the_ranks_of_the_topics_lead_to_the_same_partition_as_a_search_through_all(
        kinds in prop::collection::vec(0_usize..3, 4..8),
        topics in prop::collection::vec((1_usize..6, 1_usize..3), 1..8),
        start: usize,
    ) {
        let names = [None, Some("a"), Some("b")];
        let racks: Vec<Option<&str>> = kinds.iter().map(|kind| names[*kind]).collect();
        let cluster = grown(&racks, 2, &topics, start);
        let added = racks.len() as i32 - 2;
        let (image, nodes) = (cluster.image(), named(&[added, added + 1]));
        let mut plan = FillPlan::of(&image, &FullDisks::new(), &nodes);
        loop {
            let sources: Vec<NodeId> = plan.movable_from.keys().copied().collect();
            for from in sources {
                for &to in &nodes {
                    prop_assert_eq!(plan.best_partition(from, to), search_all(&plan, from, to));
                }
            }
            if !plan.move_one() {
                break;
            }
        }
    }

    #[test]
    fn no_partition_gets_into_fewer_racks(
        kinds in prop::collection::vec(0_usize..4, 3..9), partitions in 1_usize..30, start: usize,
    ) {
        let names = [None, Some("a"), Some("b"), Some("c")];
        let of: Vec<Option<&str>> = kinds.iter().map(|kind| names[*kind]).collect();
        let mut cluster = grown(&of, 1 + start % 2, &[(partitions, 1 + start % (of.len() - 2))], start);
        let before = racks(&cluster.image());
        let new: Vec<i32> = (0..of.len() as i32).skip(of.len() - 1 - start % 2).collect();
        fill(&mut cluster, &new);
        let after = racks(&cluster.image());
        prop_assert!(before.iter().zip(&after).all(|(before, after)| before <= after));
        let again = fill_moves(&cluster.image(), &FullDisks::new(), &named(&new)).expect("all can be filled");
        prop_assert_eq!(again, vec![]);
    }
}
