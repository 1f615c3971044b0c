//! Decides the steps of a [rebuild](crate::metadata::rebuild): when it begins and ends, and which of its
//! moves begin or are rolled back. It does no I/O. The node that leads the metadata plane runs it, and
//! measures the disks when it asks for that.
//!
//! - `targets`: the nodes that may get a replica, and why a partition can't move
//! - `disks`: how many bytes each node can take
//! - `status`: what people are told

mod disks;
mod status;
mod targets;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId, TopicPartition};

use self::disks::DiskRoom;
pub use self::disks::{DiskReports, NodeDisks};
pub use self::status::{RebuildState, RebuildStatus};
pub use self::targets::RebuildBlocker;
use self::targets::{Targets, Vacancy, source_blocker};
use crate::metadata::command::Move;
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::rebuild::{Rebuild, RebuildCommand, RebuildOptions};
use crate::metadata::replication::MinInsync;
use crate::metadata::state::{can_complete_reassignment, can_roll_back};
use crate::metadata::topology::PartitionRegistration;

/// How many partitions are copied at the same time.
const MAX_MOVES: usize = 20;
/// The longest time for which a move waits for the node of its new replica. A restart takes less.
const MAX_TARGET_ABSENCE: Duration = Duration::from_mins(5);
/// The time between two measurements while no partition fits on a disk.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RebuildStep {
    Propose(RebuildCommand),
    /// Ask the nodes for their disks, and call [`RebuildPlanner::plan`] with the same image.
    Measure,
}

/// What the controller remembers about rebuilds during one term. All times are monotonic.
#[derive(Debug, Default)]
pub struct RebuildPlanner {
    /// When this controller first saw each registration fenced. So a new controller counts from zero.
    fenced_since: BTreeMap<NodeId, (BrokerEpoch, Duration)>,
    next_measurement: Duration,
}

impl RebuildPlanner {
    /// Call this for each image.
    pub fn observe(&mut self, image: &Image, now: Duration) {
        self.fenced_since.retain(|id, (epoch, _)| {
            (image.node(*id)).is_some_and(|node| node.fenced && node.epoch == *epoch)
        });
        for node in image.nodes().filter(|node| node.fenced) {
            let since = (node.epoch, now);
            self.fenced_since.entry(node.id).or_insert(since);
        }
    }

    /// Whether a step can become due without a new image.
    pub fn is_active(&self, image: &Image, options: &RebuildOptions) -> bool {
        image.rebuild().is_some() || (options.after.is_some() && !self.fenced_since.is_empty())
    }

    pub fn next_step(
        &self,
        image: &Image,
        options: &RebuildOptions,
        full_disks: &FullDisks,
        now: Duration,
    ) -> Option<RebuildStep> {
        let Some(rebuild) = image.rebuild() else {
            return self.begin(image, options.after?, now);
        };
        let node = rebuild.node;
        let end = || RebuildStep::Propose(RebuildCommand::End(node));
        let advance = |roll_back, shortage| {
            RebuildStep::Propose(RebuildCommand::Advance {
                node,
                roll_back,
                begin: Vec::new(),
                shortage,
            })
        };
        // An administrator has given up the node, so the moves stay useful.
        let is_given_up = image.node(node).is_none() || image.drain(node).is_some();
        let mut partitions = image.partitions();
        if is_given_up || !partitions.any(|(_, it)| it.replicas.contains(&node)) {
            return Some(end());
        }
        let is_ending = is_ending(image, node, options);
        if is_ending && image.rebuild_moves().next().is_none() {
            return Some(end());
        }
        let is_futile = |(id, partition): &(TopicPartition, &PartitionRegistration)| {
            let min_insync = min_insync(image, id);
            let is_lost = || self.lost_target(image, partition, options, full_disks, now);
            (is_ending || is_lost().is_some())
                && !can_complete_reassignment(image, partition, min_insync)
                && can_roll_back(partition, min_insync)
                && !partition.needs_added_replicas()
        };
        let futile = image.rebuild_moves().filter(is_futile);
        let futile: Vec<_> = futile.map(|(id, _)| id).collect();
        if !futile.is_empty() {
            return Some(advance(futile, rebuild.shortage));
        }
        if is_ending || image.rebuild_hold(node).is_some() || free_slots(image) == 0 {
            return None;
        }
        let targets = Targets::new(image, node, full_disks);
        let mut vacancies = self.vacancies(image, rebuild, options, full_disks, now);
        if vacancies.any(|it| targets.candidates(&it).is_ok()) {
            (now >= self.next_measurement).then_some(RebuildStep::Measure)
        } else {
            rebuild.shortage.map(|_| advance(Vec::new(), None))
        }
    }

    /// The moves that fit on the disks. `None` if there is nothing to change.
    pub fn plan(
        &mut self,
        image: &Image,
        options: &RebuildOptions,
        full_disks: &FullDisks,
        reports: &DiskReports,
        now: Duration,
    ) -> Option<RebuildCommand> {
        let rebuild = image.rebuild()?;
        let mut targets = Targets::new(image, rebuild.node, full_disks);
        let mut room = DiskRoom::new(image, reports, full_disks, options.disk_limit_percent);
        let (mut begin, mut shortage, slots) = (Vec::new(), None, free_slots(image));
        for vacancy in self.vacancies(image, rebuild, options, full_disks, now) {
            if begin.len() == slots {
                // The other partitions wait for their turn, whatever their size.
                shortage = None;
                break;
            }
            match targets.fill(&vacancy, &mut room) {
                Ok(target) => begin.push(Move {
                    partition: vacancy.id,
                    target,
                    partition_epoch: Some(vacancy.partition.partition_epoch),
                }),
                Err(RebuildBlocker::Short(of)) => shortage = shortage.max(Some(of)),
                // The status finds those in the image.
                Err(_) => {}
            }
        }
        if begin.is_empty() {
            self.next_measurement = now + MEASURE_INTERVAL;
        }
        (!begin.is_empty() || shortage != rebuild.shortage).then_some(RebuildCommand::Advance {
            node: rebuild.node,
            roll_back: Vec::new(),
            begin,
            shortage,
        })
    }

    fn begin(&self, image: &Image, after: Duration, now: Duration) -> Option<RebuildStep> {
        let node = next_node(image)?;
        let epoch = image.node(node)?.epoch;
        let may_begin = self.is_away_for(node, after, now) && image.rebuild_hold(node).is_none();
        may_begin.then_some(RebuildStep::Propose(RebuildCommand::Begin { node, epoch }))
    }

    fn is_away_for(&self, node: NodeId, time: Duration, now: Duration) -> bool {
        let since = self.fenced_since.get(&node);
        since.is_some_and(|(_, since)| now.saturating_sub(*since) >= time)
    }

    /// The new replica of a move, if it is not going to catch up.
    fn lost_target(
        &self,
        image: &Image,
        partition: &PartitionRegistration,
        options: &RebuildOptions,
        full_disks: &FullDisks,
        now: Duration,
    ) -> Option<NodeId> {
        let patience = options.after.unwrap_or_default().min(MAX_TARGET_ABSENCE);
        let mut behind = partition.adding().filter(|it| !partition.isr.contains(it));
        behind.find(|node| {
            image.node(*node).is_none()
                || full_disks.contains(node)
                || partition.offline.contains(node)
                || self.is_away_for(*node, patience, now)
        })
    }

    /// The places that need another node: those of the absent one, and of lost targets whose moves can't
    /// be rolled back.
    fn vacancies<'a>(
        &'a self,
        image: &'a Image,
        rebuild: &'a Rebuild,
        options: &'a RebuildOptions,
        full_disks: &'a FullDisks,
        now: Duration,
    ) -> impl Iterator<Item = Vacancy<'a>> {
        let partitions = image.partitions();
        let own = partitions.filter(|(_, it)| it.replicas.contains(&rebuild.node));
        own.filter_map(move |(id, partition)| {
            if source_blocker(image, rebuild.node, &id, partition).is_some() {
                return None;
            }
            let leaving = match partition.reassignment {
                Some(_) => self.lost_target(image, partition, options, full_disks, now)?,
                None => rebuild.node,
            };
            Vacancy::of(id, partition, leaving)
        })
    }
}

/// The node whose rebuild would begin next. A drain moves the replicas of its node itself.
fn next_node(image: &Image) -> Option<NodeId> {
    let mut absent = image.absent_nodes().into_iter();
    absent.find(|node| image.drain(*node).is_none())
}

/// Whether the node keeps the replicas that it still has.
fn is_ending(image: &Image, node: NodeId, options: &RebuildOptions) -> bool {
    options.after.is_none() || image.active_epoch(node).is_some() || image.is_in_maintenance(node)
}

/// How many more moves may begin. Those that copy nothing don't count, because they may never finish.
fn free_slots(image: &Image) -> usize {
    let copying = image.rebuild_moves().filter(|(_, partition)| {
        let is_filled = |node| partition.is_eligible(node);
        partition.leader.is_some() && !partition.adding().all(is_filled)
    });
    MAX_MOVES.saturating_sub(copying.count())
}

fn min_insync(image: &Image, id: &TopicPartition) -> MinInsync {
    let topic = image.topic_by_id(id.topic);
    topic.map_or(MinInsync::Default, |topic| {
        image.min_insync_replicas(&topic.name)
    })
}
