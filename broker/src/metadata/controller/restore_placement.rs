//! Decides when and where the topics of a restored cluster get their replicas.

use std::time::Duration;

use crate::metadata::command::TopicPlacement;
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::placement::{Replication, place_in};

/// How long no further node must have registered, if there are fewer than the source had.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// How long after the last registration the placement goes ahead without the nodes that it expects.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// A command takes further topics until it has this many partitions.
const PARTITIONS_PER_COMMAND: usize = 10_000;

/// What the controller remembers about a restore during one term.
#[derive(Debug, Default)]
pub(super) struct RestorePlacement {
    /// How many nodes are registered, and since when.
    registered: Option<(usize, Duration)>,
}

impl RestorePlacement {
    /// The topics to place now. Nothing while further nodes are expected, because replicas that are
    /// moved later must be copied a second time.
    pub(super) fn next_topics(
        &mut self,
        image: &Image,
        full_disks: &FullDisks,
        now: Duration,
    ) -> Vec<TopicPlacement> {
        let nodes = image.nodes_for_replicas().count();
        let unchanged = self.registered.filter(|(count, _)| *count == nodes);
        let (_, since) = *self.registered.insert(unchanged.unwrap_or((nodes, now)));
        if now.saturating_sub(since) < time_to_wait(image, nodes) {
            return Vec::new();
        }
        // Each topic continues the round of leaders, so that small ones don't all begin at one node.
        let first: usize = image.topics().map(|topic| topic.partitions.len()).sum();
        let mut start = first;
        let mut placements = Vec::new();
        for (&topic, unplaced) in &image.restore.unplaced {
            let partitions = unplaced.partitions as usize;
            let factor = nodes.min(unplaced.replication_factor as usize);
            let replication = Replication::of_topic(image, &unplaced.name, factor);
            // This fails only while no node is alive.
            let Ok(assignment) = place_in(image, full_disks, partitions, replication, start) else {
                break;
            };
            placements.push(TopicPlacement { topic, assignment });
            start += partitions;
            if start - first >= PARTITIONS_PER_COMMAND {
                break;
            }
        }
        placements
    }
}

fn time_to_wait(image: &Image, nodes: usize) -> Duration {
    let mut voters = image.restore.initial_voters.iter();
    let is_voter_missing = voters.any(|&voter| image.active_epoch(voter).is_none());
    if is_voter_missing || image.unregistered_members().next().is_some() {
        MAX_WAIT
    } else if nodes < image.restore.source_nodes as usize {
        SETTLE_TIME
    } else {
        Duration::ZERO
    }
}
