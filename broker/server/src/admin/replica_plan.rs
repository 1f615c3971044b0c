//! Plans the replicas of a topic that moves to other nodes, or gets another replication factor.

use std::collections::BTreeMap;

use chronik_core::metadata::spread::{Racks, Standing};

/// A node that may hold replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CandidateNode {
    pub node: i32,
    pub rack: Option<String>,
    pub standing: Standing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{replicas} replicas need {replicas} nodes, but there are only {nodes}")]
pub struct TooFewNodes {
    replicas: usize,
    nodes: usize,
}

/// Assigns the replicas of each partition to the candidates:
///
/// - A replica that is already on a candidate stays there, unless its partition can get into a further
///   rack by moving it to a candidate that is ready.
/// - A missing replica goes to the candidate that [fits](Racks::fit) best, and has the fewest replicas.
/// - A surplus replica is removed from the one that fits worst, and has the most replicas.
/// - The preferred leader stays the first replica if it stays at all. Otherwise the first replica
///   is the one that is the preferred leader of the fewest partitions.
pub fn plan_replicas(
    current: &[Vec<i32>],
    candidates: &[CandidateNode],
    replication_factor: Option<usize>,
) -> Result<Vec<Vec<i32>>, TooFewNodes> {
    let candidate = |node: i32| candidates.iter().find(|candidate| candidate.node == node);
    let standing = |node: i32| candidate(node).map_or_default(|it| it.standing);
    let racks = Racks::new(
        candidates
            .iter()
            .map(|it| (it.node, it.rack.as_deref(), true)),
    );
    // The number of this topic's replicas on each candidate.
    let mut load: BTreeMap<i32, usize> = candidates
        .iter()
        .map(|candidate| (candidate.node, 0))
        .collect();
    let mut kept: Vec<Vec<i32>> = current.to_vec();
    for replicas in &mut kept {
        replicas.retain(|node| load.contains_key(node));
        for node in replicas {
            *load.entry(*node).or_default() += 1;
        }
    }
    for (replicas_now, kept) in current.iter().zip(&mut kept) {
        let wanted = replication_factor.unwrap_or(replicas_now.len());
        if wanted > load.len() {
            return Err(TooFewNodes {
                replicas: wanted,
                nodes: load.len(),
            });
        }
        while kept.len() > wanted {
            // The first is skipped, because it is the preferred leader.
            let Some((at, node)) =
                kept.iter()
                    .copied()
                    .enumerate()
                    .skip(1)
                    .max_by_key(|(at, node)| {
                        let others = [&kept[..*at], &kept[at + 1..]].concat();
                        (racks.fit(*node, standing(*node), &others), load[node])
                    })
            else {
                break;
            };
            kept.remove(at);
            *load.entry(node).or_default() -= 1;
        }
        while kept.len() < wanted {
            let free = load.iter().filter(|(node, _)| !kept.contains(node));
            let best = free
                .min_by_key(|&(&node, &count)| (racks.fit(node, standing(node), kept), count, node))
                .map(|(&node, _)| node);
            let node =
                best.expect("a candidate is free, because `kept` is shorter than `wanted`, and `wanted` is at most the number of candidates");
            kept.push(node);
            *load.entry(node).or_default() += 1;
        }
        while let Some((at, node)) = next_repair(&racks, candidates, &load, kept) {
            *load.entry(kept[at]).or_default() -= 1;
            *load.entry(node).or_default() += 1;
            kept[at] = node;
        }
    }
    choose_preferred_leaders(current, &mut kept);
    Ok(kept)
}

/// The place of a replica that should move to another rack, and its new node. The preferred leader
/// stays.
fn next_repair(
    racks: &Racks,
    candidates: &[CandidateNode],
    load: &BTreeMap<i32, usize>,
    replicas: &[i32],
) -> Option<(usize, i32)> {
    if racks.is_spread(replicas) {
        return None;
    }
    let ready = candidates.iter().filter(|it| it.standing.is_ready());
    let node = (ready.map(|it| it.node))
        .filter(|node| racks.adds_rack(*node, replicas))
        .min_by_key(|node| (load[node], *node))?;
    let at = (1..replicas.len())
        .filter(|at| racks.can_spare(replicas[*at], replicas))
        .max_by_key(|at| (racks.sharing(replicas[*at], replicas), load[&replicas[*at]]))?;
    Some((at, node))
}

fn choose_preferred_leaders(current: &[Vec<i32>], planned: &mut [Vec<i32>]) {
    let mut preferred_leaders: BTreeMap<i32, usize> = BTreeMap::new();
    for (replicas_now, kept) in current.iter().zip(planned) {
        if kept.first() != replicas_now.first() {
            let least = kept
                .iter()
                .enumerate()
                .min_by_key(|(_, node)| preferred_leaders.get(node).copied().unwrap_or(0));
            let at = least.map_or(0, |(at, _)| at);
            kept.swap(0, at);
        }
        if let Some(first) = kept.first() {
            *preferred_leaders.entry(*first).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn without_racks(nodes: &[i32]) -> Vec<CandidateNode> {
        nodes
            .iter()
            .map(|&node| CandidateNode {
                node,
                ..CandidateNode::default()
            })
            .collect()
    }

    #[test]
    fn replicas_stay_if_possible_and_others_go_to_the_least_loaded_node() {
        let current = [vec![0, 1], vec![1, 2], vec![2, 0]];
        assert_eq!(
            plan_replicas(&current, &without_racks(&[0, 1, 2]), None).expect("enough"),
            current
        );
        assert_eq!(
            plan_replicas(&current, &without_racks(&[1, 2]), None).expect("enough"),
            [vec![1, 2], vec![1, 2], vec![2, 1]]
        );
        let more = plan_replicas(&current, &without_racks(&[0, 1, 2]), Some(3)).expect("enough");
        assert_eq!(more, [vec![0, 1, 2], vec![1, 2, 0], vec![2, 0, 1]]);
        let fewer = plan_replicas(&current, &without_racks(&[0, 1, 2]), Some(1)).expect("enough");
        assert_eq!(fewer, [vec![0], vec![1], vec![2]]);
        assert!(plan_replicas(&current, &without_racks(&[0]), None).is_err());
    }

    fn in_racks(racks: &[&str]) -> Vec<CandidateNode> {
        let candidate = |(node, rack): (i32, &&str)| CandidateNode {
            node,
            rack: Some((*rack).to_owned()),
            standing: Standing::default(),
        };
        (0..).zip(racks).map(candidate).collect()
    }

    #[test]
    fn other_racks_are_preferred_even_if_their_node_is_stopped() {
        let mut candidates = in_racks(&["a", "a", "b"]);
        for is_away in [false, true] {
            candidates[2].standing.is_away = is_away;
            for current in [vec![0], vec![0, 1, 2]] {
                let planned = plan_replicas(&[current], &candidates, Some(2));
                assert_eq!(planned.expect("enough"), [vec![0, 2]]);
            }
        }
    }

    #[test]
    fn replicas_that_share_a_rack_move_to_nodes_that_are_ready() {
        let mut candidates = in_racks(&["a", "a", "a", "b", "c", "d"]);
        candidates[3].standing.is_avoided = true;
        candidates[4].standing.is_away = true;
        let planned = plan_replicas(&[vec![0, 1, 2]], &candidates, None);
        assert_eq!(planned.expect("enough"), [vec![0, 1, 5]]);
    }

    proptest! {
        #[test]
        fn replicas_are_distinct_and_only_on_candidates(
            current in prop::collection::vec(prop::collection::btree_set(0..8_i32, 1..4), 1..20),
            nodes in prop::collection::btree_set(0..8_i32, 3..8),
            wanted in prop::option::of(1_usize..4),
        ) {
            let current: Vec<Vec<i32>> = current.into_iter().map(|it| it.into_iter().collect()).collect();
            let nodes: Vec<i32> = nodes.into_iter().collect();
            let planned = plan_replicas(&current, &without_racks(&nodes), wanted).expect("three nodes are enough for three replicas");
            for (before, after) in current.iter().zip(&planned) {
                let distinct: std::collections::BTreeSet<_> = after.iter().collect();
                prop_assert_eq!(distinct.len(), wanted.unwrap_or(before.len()));
                prop_assert_eq!(distinct.len(), after.len());
                prop_assert!(after.iter().all(|node| nodes.contains(node)));
                if nodes.contains(&before[0]) {
                    prop_assert_eq!(before[0], after[0], "the preferred leader stays");
                }
            }
        }
    }
}
