//! Says what is wrong with a node, by comparing it with the others. What affects all nodes, such as load, blames
//! none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::ids::NodeId;

use crate::metadata::degradation::Degradation;
use crate::metadata::heartbeat::{PacketLosses, SyncReport};

/// A slow disk takes so many times as long as the others, and at least so much longer.
const SLOW_FACTOR: u32 = 5;
const SLOW_EXCESS: Duration = Duration::from_millis(30);
/// A disk that writes more than this must also be slow beside those that write at least half as much.
const BUSY_BYTES_PER_SECOND: u64 = 4_000_000;
/// A lossy link loses at least this part of its packets, and so many times as much as the links of the other nodes.
const LOSSY_PERCENT: u32 = 5;
const LOSSY_FACTOR: u32 = 5;

/// What the controller knows of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Symptoms {
    pub(super) syncs: Option<SyncReport>,
    /// The nodes to or from which replication fails.
    pub(super) broken_links: BTreeSet<NodeId>,
    /// Of the worse direction, by the node at the other end.
    pub(super) losses: PacketLosses,
    /// How often it was lately fenced for its silence.
    pub(super) outages: u32,
    /// Whether its heartbeats cross the network, and have all been on time lately.
    pub(super) is_punctual: bool,
}

/// The nodes from which the controller hears.
pub(super) type Survey = BTreeMap<NodeId, Symptoms>;

pub(super) fn diagnose(node: NodeId, survey: &Survey) -> Option<Degradation> {
    let own = survey.get(&node)?;
    let others = || survey.iter().filter(|it| *it.0 != node).map(|it| it.1);
    slow_disk(own, others())
        .or_else(|| broken_links(own, others()))
        .or_else(|| packet_loss(node, survey))
        .or_else(|| unreliable(own, others()))
}

fn slow_disk<'a>(
    own: &Symptoms,
    others: impl Iterator<Item = &'a Symptoms>,
) -> Option<Degradation> {
    let own = own.syncs?;
    let sync_time = own.sustained?;
    let others: Vec<SyncReport> = others.filter_map(|it| it.syncs).collect();
    let is_idle = own.bytes_per_second <= BUSY_BYTES_PER_SECOND;
    let is_as_busy = |it: &&SyncReport| is_idle || it.bytes_per_second >= own.bytes_per_second / 2;
    let time = |it: &SyncReport| it.recent.max(it.sustained.unwrap_or_default());
    let as_busy = upper_median(others.iter().filter(is_as_busy).map(time))?;
    let others = upper_median(others.iter().map(time))?.max(as_busy);
    let limit = (others.saturating_mul(SLOW_FACTOR)).max(others.saturating_add(SLOW_EXCESS));
    (sync_time >= limit).then_some(Degradation::SlowDisk { sync_time, others })
}

/// Of two values, this is the greater one.
fn upper_median<T: Ord + Copy>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<T> = values.collect();
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}

/// One broken link has two ends, and blames neither. Their leaders remove each other from the ISRs.
fn broken_links<'a>(
    own: &Symptoms,
    mut others: impl Iterator<Item = &'a Symptoms>,
) -> Option<Degradation> {
    let count = own.broken_links.len();
    (count >= 2 && others.all(|it| it.broken_links.len() < count)).then(|| {
        let peers = own.broken_links.iter().copied().collect();
        Degradation::BrokenLinks { peers }
    })
}

/// As with broken links, it takes two. But a node's only link blames it, if the other end has one that is sound.
fn packet_loss(node: NodeId, survey: &Survey) -> Option<Degradation> {
    let own = &survey.get(&node)?.losses;
    let highest_loss = |other: &NodeId| {
        let losses = survey.get(other)?.losses.iter();
        losses
            .filter(|it| *it.0 != node)
            .map(|it| it.1.recent)
            .max()
    };
    let mut percents: Vec<u32> = own.values().map(|it| it.sustained).collect();
    percents.sort_unstable();
    let (percent, others_percent) = match percents[..] {
        [] => return None,
        // The comparison below reads each link of the cluster.
        [.., worst] if worst < LOSSY_PERCENT => return None,
        [only] => {
            let of_other_end = own.keys().find_map(highest_loss);
            (only, of_other_end.filter(|it| *it < LOSSY_PERCENT)?)
        }
        [.., second_worst, _] => {
            let others = survey.keys().filter(|it| **it != node);
            (
                second_worst,
                upper_median(others.filter_map(highest_loss)).unwrap_or(0),
            )
        }
    };
    (percent >= LOSSY_PERCENT.max(others_percent * LOSSY_FACTOR)).then_some(
        Degradation::PacketLoss {
            percent,
            others_percent,
        },
    )
}

/// The controller's own network may be at fault, unless another node has no trouble to reach it.
fn unreliable<'a>(
    own: &Symptoms,
    others: impl Iterator<Item = &'a Symptoms>,
) -> Option<Degradation> {
    let outages = Some(own.outages).filter(|it| *it >= 2)?;
    let (mut has_witness, mut stands_out) = (false, true);
    for other in others {
        has_witness |= other.is_punctual;
        stands_out &= other.outages * 2 < outages;
    }
    (has_witness && stands_out).then_some(Degradation::Unreliable { outages })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::metadata::heartbeat::PacketLoss;

    const NONE: [i32; 0] = [];

    fn blamed(nodes: impl IntoIterator<Item = Symptoms>) -> Vec<i32> {
        let survey: Survey = (0..).map(NodeId::new).zip(nodes).collect();
        let blamed = survey.keys().filter(|it| diagnose(**it, &survey).is_some());
        blamed.map(|it| it.get()).collect()
    }

    fn disk((ms, megabytes_per_second): (u64, u64)) -> Symptoms {
        let time = Duration::from_millis(ms);
        let syncs = Some(SyncReport {
            recent: time,
            sustained: (ms > 23).then_some(time),
            bytes_per_second: megabytes_per_second * 1_000_000,
        });
        Symptoms {
            syncs,
            ..Symptoms::default()
        }
    }

    #[test]
    fn a_disk_is_slow_only_beside_faster_ones_that_do_the_same_work() {
        for (disks, expected) in [
            ([(2, 1), (52, 1), (2, 1)], &[1][..]),
            ([(2, 30), (52, 30), (2, 30)], &[1]),
            ([(1, 1), (25, 1), (1, 1)], &[]),
            ([(40, 1), (150, 1), (40, 1)], &[]),
            ([(900, 1), (900, 1), (900, 1)], &[]),
            ([(900, 1), (900, 1), (2, 1)], &[]),
            ([(2, 1), (200, 60), (2, 1)], &[]),
        ] {
            assert_eq!(blamed(disks.map(disk)), expected, "{disks:?}");
        }
        let two_catch_up = [(2, 1), (2, 1), (2, 1), (60, 80), (60, 80)];
        assert_eq!(blamed(two_catch_up.map(disk)), NONE);
        assert_eq!(blamed([disk((900, 1)), Symptoms::default()]), NONE);
    }

    fn with_broken(count: i32, links: &[(i32, i32)]) -> impl Iterator<Item = Symptoms> {
        (0..count).map(move |node| {
            let ends = links.iter().flat_map(|&(a, b)| [(a, b), (b, a)]);
            let peers = ends.filter(|&(a, b)| a == node && b != node);
            Symptoms {
                broken_links: peers.map(|it| NodeId::new(it.1)).collect(),
                ..Symptoms::default()
            }
        })
    }

    #[test]
    fn broken_links_blame_the_node_that_they_have_in_common() {
        assert_eq!(blamed(with_broken(3, &[(1, 0), (1, 2)])), [1]);
        assert_eq!(blamed(with_broken(3, &[(1, 0)])), NONE);
        assert_eq!(blamed(with_broken(3, &[(1, 0), (1, 2), (0, 2)])), NONE);
    }

    fn with_losses(count: i32, links: &[(i32, i32, u32)]) -> impl Iterator<Item = Symptoms> {
        (0..count).map(move |node| {
            let ends = links
                .iter()
                .flat_map(|&(a, b, loss)| [(a, b, loss), (b, a, loss)]);
            let peers = ends.filter(|&(a, b, _)| a == node && b != node);
            let loss = |recent| PacketLoss {
                recent,
                sustained: recent,
            };
            Symptoms {
                losses: peers.map(|it| (NodeId::new(it.1), loss(it.2))).collect(),
                ..Symptoms::default()
            }
        })
    }

    #[test]
    fn lost_packets_blame_a_node_only_if_the_others_lose_far_fewer() {
        for ([to_0, to_2, others], expected) in [
            ([20, 20, 0], &[1][..]),
            ([20, 6, 1], &[1]),
            ([20, 4, 0], &[]),
            ([20, 20, 5], &[]),
            ([20, 20, 20], &[]),
        ] {
            let links = [(1, 0, to_0), (1, 2, to_2), (0, 2, others)];
            assert_eq!(blamed(with_losses(3, &links)), expected, "{links:?}");
        }
        assert_eq!(blamed(with_losses(5, &[(0, 1, 20), (0, 2, 0)])), [1]);
        assert_eq!(blamed(with_losses(3, &[(0, 1, 5), (0, 2, 25)])), [0]);
        assert_eq!(blamed(with_losses(3, &[(0, 1, 20)])), NONE);
        let all_that_exist = [(0, 1, 20), (0, 2, 20), (1, 2, 20)];
        assert_eq!(blamed(with_losses(7, &all_that_exist)), NONE);
    }

    #[test]
    fn outages_blame_a_node_only_if_another_reaches_the_controller() {
        let node = |(outages, is_punctual)| Symptoms {
            outages,
            is_punctual,
            ..Symptoms::default()
        };
        for (nodes, expected) in [
            ([(0, false), (2, false), (0, true)], &[1][..]),
            ([(0, false), (1, false), (0, true)], &[]),
            ([(0, false), (2, false), (0, false)], &[]),
            ([(0, false), (2, false), (1, true)], &[]),
        ] {
            assert_eq!(blamed(nodes.map(node)), expected, "{nodes:?}");
        }
    }

    proptest! {
        #[test]
        fn disks_never_blame_a_majority(disks in prop::collection::vec((0..3000_u64, 0..9_u64), 1..9)) {
            prop_assert!(blamed(disks.iter().copied().map(disk)).len() * 2 <= disks.len());
        }

        #[test]
        fn lost_packets_never_blame_a_majority(
            count in 1..7,
            links in prop::collection::btree_map((0..7, 0..7), 0..100_u32, 0..20),
        ) {
            let links = links.into_iter().filter(|((a, b), _)| a < b && *b < count);
            let links: Vec<_> = links.map(|((a, b), loss)| (a, b, loss)).collect();
            prop_assert!(blamed(with_losses(count, &links)).len() as i32 * 2 <= count);
        }

        #[test]
        fn links_blame_at_most_one_node(links in prop::collection::vec((0..6, 0..6), 0..12)) {
            prop_assert!(blamed(with_broken(6, &links)).len() <= 1);
        }
    }
}
