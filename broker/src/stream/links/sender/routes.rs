//! The lanes to one follower, and which of them a partition belongs to.

use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use tokio::sync::mpsc;

use super::lane::LaneCommand;
use super::live_queue::QueueBudget;
use crate::stream::links::frame::Lane;

/// A lane, and the receiver of its commands.
pub(super) type LaneInbox = (Lane, mpsc::UnboundedReceiver<LaneCommand>);

/// What the lanes to one follower share.
pub(super) struct LaneRoutes {
    /// By their numbers. At least one.
    live: Vec<mpsc::UnboundedSender<LaneCommand>>,
    catch_up: mpsc::UnboundedSender<LaneCommand>,
    pub(super) budget: Arc<QueueBudget>,
}

impl LaneRoutes {
    /// `queue_bytes` limits the queues of all live lanes together.
    pub(super) fn new(live_lanes: u8, queue_bytes: usize) -> (Arc<Self>, Vec<LaneInbox>) {
        assert!(live_lanes > 0, "a follower has at least one live lane");
        let mut inboxes = Vec::new();
        let mut open = |lane| {
            let (sender, receiver) = mpsc::unbounded_channel();
            inboxes.push((lane, receiver));
            sender
        };
        let routes = Self {
            live: (0..live_lanes).map(Lane::Live).map(&mut open).collect(),
            catch_up: open(Lane::CatchUp),
            budget: QueueBudget::new(queue_bytes),
        };
        (Arc::new(routes), inboxes)
    }

    /// The live lane of a partition.
    ///
    /// The partitions that a node leads are usually every third of a topic, or every n-th. So the
    /// index itself would often put all of them on one lane. Its multiples of the golden ratio are
    /// spread evenly (Fibonacci hashing).
    pub(super) fn live_lane(&self, partition: TopicPartition) -> Lane {
        const GOLDEN_RATIO: u32 = 0x9e37_79b9;
        let topic = partition.topic.to_bytes().into_iter();
        let topic = topic.fold(0_u32, |hash, byte| hash.rotate_left(5) ^ u32::from(byte));
        let key = topic.wrapping_add(partition.partition.get().unsigned_abs());
        let fraction = u64::from(key.wrapping_mul(GOLDEN_RATIO));
        Lane::Live(((fraction * self.live.len() as u64) >> u32::BITS) as u8)
    }

    /// Sends a command to a lane. It is lost if the lanes are being stopped, or the lane has panicked,
    /// which `WalSenders::run` propagates.
    pub(super) fn send(&self, lane: Lane, command: LaneCommand) {
        let sender = match lane {
            Lane::Live(number) => &self.live[usize::from(number)],
            Lane::CatchUp => &self.catch_up,
        };
        let _ = sender.send(command);
    }

    /// Sends a command to all lanes. The catch-up lane gets it first, because it ignores partitions
    /// from a live lane that it does not know.
    pub(super) fn broadcast(&self, command: &LaneCommand) {
        self.send(Lane::CatchUp, command.clone());
        for number in 0..self.live.len() as u8 {
            self.send(Lane::Live(number), command.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::links::frame::MAX_LIVE_LANES;
    use crate::stream::links::testing::partition;

    #[test]
    fn the_partitions_of_one_leader_spread_over_all_live_lanes() {
        for lanes in 1..=MAX_LIVE_LANES {
            let (routes, _) = LaneRoutes::new(lanes, 0);
            for nodes in 1..=12 {
                let led = || (0..40 * i32::from(lanes)).map(|at| partition(at * nodes));
                for lane in (0..lanes).map(Lane::Live) {
                    let count = led().filter(|it| routes.live_lane(*it) == lane).count();
                    assert!((30..=50).contains(&count), "{lane} of {lanes}: {count}");
                }
            }
        }
    }
}
