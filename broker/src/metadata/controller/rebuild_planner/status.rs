//! What happens to the replicas of an absent node, or why nothing does. It depends only on the image and
//! the settings, so every node can tell it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};

use super::targets::{RebuildBlocker, Targets, Vacancy, source_blocker};
use super::{is_ending, min_insync, next_node};
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::rebuild::{RebuildHold, RebuildOptions};
use crate::metadata::state::can_complete_reassignment;
use crate::metadata::topology::PartitionRegistration;

/// How many partitions are named for each blocker. The others are counted.
const MAX_NAMED_PARTITIONS: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RebuildState {
    /// The node has not been away for this long yet.
    Waiting(Duration),
    Held(RebuildHold),
    Running,
    /// No partition that is left can move.
    Blocked,
    /// The node is back or in maintenance, or rebuilds were turned off, and moves are still in progress.
    Ending,
}

impl RebuildState {
    /// All values of [`Self::name`].
    pub const NAMES: [&str; 5] = ["waiting", "held", "running", "blocked", "ending"];

    /// The label of the metric.
    pub const fn name(&self) -> &'static str {
        Self::NAMES[match self {
            Self::Waiting(_) => 0,
            Self::Held(_) => 1,
            Self::Running => 2,
            Self::Blocked => 3,
            Self::Ending => 4,
        }]
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebuildStatus {
    pub node: NodeId,
    pub state: RebuildState,
    /// The partitions that had a replica on the node, those that still have, and those of them that are
    /// being moved.
    pub total: u32,
    pub left: u32,
    pub moving: u32,
    /// How many partitions each blocker keeps on the node, and the names of the first ones.
    pub blockers: BTreeMap<RebuildBlocker, (u32, Vec<String>)>,
}

impl RebuildStatus {
    /// `None` if rebuilds are off, or no node with replicas is away.
    pub fn of(image: &Image, options: &RebuildOptions) -> Option<Self> {
        let (node, state) = match image.rebuild() {
            Some(it) if is_ending(image, it.node, options) => (it.node, RebuildState::Ending),
            Some(it) => (it.node, RebuildState::Running),
            None => {
                let state = RebuildState::Waiting(options.after?);
                (next_node(image)?, state)
            }
        };
        let hold = (image.rebuild_hold(node)).filter(|_| state != RebuildState::Ending);
        let mut status = Self {
            node,
            state: hold.map_or(state, RebuildState::Held),
            total: image.rebuild().map_or(0, |it| it.partitions),
            left: 0,
            moving: image.rebuild_moves().count() as u32,
            blockers: BTreeMap::new(),
        };
        status.count_partitions(image);
        // The node may have got more partitions since the rebuild began.
        status.total = status.total.max(status.left);
        if status.state == RebuildState::Running
            && status.left > 0
            && status.blocked() == status.left
        {
            status.state = RebuildState::Blocked;
        }
        Some(status)
    }

    /// How many of the partitions that are left can't move.
    pub fn blocked(&self) -> u32 {
        self.blockers.values().map(|(count, _)| count).sum()
    }

    fn count_partitions(&mut self, image: &Image) {
        let (node, full_disks) = (self.node, FullDisks::new());
        let targets = Targets::new(image, node, &full_disks);
        for topic in image.topics() {
            for (id, partition) in (topic.indexed()).filter(|(_, it)| it.replicas.contains(&node)) {
                self.left += 1;
                let is_concerned = match self.state {
                    RebuildState::Held(_) => false,
                    RebuildState::Ending => image.is_rebuilding(&id),
                    _ => true,
                };
                if is_concerned && let Some(why) = blocker(image, &targets, node, id, partition) {
                    let (count, names) = self.blockers.entry(why).or_default();
                    *count += 1;
                    if names.len() < MAX_NAMED_PARTITIONS {
                        names.push(format!("{}-{}", topic.name, id.partition));
                    }
                }
            }
        }
    }
}

fn blocker(
    image: &Image,
    targets: &Targets<'_>,
    absent: NodeId,
    id: TopicPartition,
    partition: &PartitionRegistration,
) -> Option<RebuildBlocker> {
    if let Some(blocker) = source_blocker(image, absent, &id, partition) {
        return Some(blocker);
    }
    if partition.reassignment.is_none() {
        let shortage = image.rebuild().and_then(|it| it.shortage);
        let candidates = targets.candidates(&Vacancy::of(id, partition, absent)?);
        return candidates.err().or(shortage.map(RebuildBlocker::Short));
    }
    if let Some(node) = (partition.adding()).find(|it| image.active_epoch(*it).is_none()) {
        return Some(RebuildBlocker::TargetAway(node));
    }
    let is_copied = partition.adding().all(|it| partition.isr.contains(&it));
    (is_copied && !can_complete_reassignment(image, partition, min_insync(image, &id)))
        .then_some(RebuildBlocker::TooFewInSync)
}

/// One line.
impl fmt::Display for RebuildStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            node,
            total,
            left,
            moving,
            ..
        } = self;
        match &self.state {
            RebuildState::Waiting(after) => write!(
                f,
                "the rebuild of node {node} begins when it has been away for {} s",
                after.as_secs_f64()
            ),
            RebuildState::Held(hold) => write!(f, "the rebuild of node {node} is on hold: {hold}"),
            RebuildState::Running => write!(
                f,
                "the rebuild of node {node} is running: {left} of {total} partitions left, {moving} moving"
            ),
            RebuildState::Blocked => write!(
                f,
                "the rebuild of node {node} is blocked: {left} of {total} partitions left"
            ),
            RebuildState::Ending => write!(
                f,
                "the rebuild of node {node} is ending: {moving} still moving"
            ),
        }?;
        for (blocker, (count, names)) in &self.blockers {
            write!(f, "; {blocker}: {}", names.join(", "))?;
            if let more @ 1.. = *count as usize - names.len() {
                write!(f, " and {more} more")?;
            }
        }
        Ok(())
    }
}
