//! Decides when a node is fenced because its disk has stalled. `docs/decisions/0023-stalled-disks.md`
//! has the reasons.
//!
//! Fencing helps only if other nodes can take over. When all disks stall together it would take effect
//! after the stall, and move leaders for nothing. So the controller first commits an empty command,
//! which shows that the disks of a majority work, and then fences the node if it still reports the
//! stall.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};

use crate::metadata::heartbeat::{DiskState, Heartbeat};
use crate::metadata::image::Image;

/// The least time for which a node must go on reporting a stall after the empty command. It is also
/// the time between two searches for nodes that can take over.
const MIN_GRACE: Duration = Duration::from_millis(500);
/// An empty command that takes longer has met a stall of the majority, and shows nothing.
const MAX_COMMIT_TIME: Duration = Duration::from_secs(5);

/// What the controller must do about a stalled node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StallAction {
    /// Propose an empty command, and call `quorum_checked` when the proposal ends.
    CheckQuorum(NodeId),
    Fence(NodeId, BrokerEpoch),
}

/// How far the fencing of a stalled node has got.
#[derive(Debug, Clone, Copy)]
enum Step {
    Waiting {
        until: Duration,
    },
    CheckingQuorum {
        since: Duration,
    },
    /// A report of the stall at this time or later decides.
    Confirming {
        at: Duration,
    },
}

/// What a node has last reported about its disk.
#[derive(Debug, Clone, Copy)]
struct Report {
    epoch: BrokerEpoch,
    state: DiskState,
    received_at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct StalledDisks {
    reports: BTreeMap<NodeId, Report>,
    steps: BTreeMap<NodeId, Step>,
}

impl StalledDisks {
    pub(super) fn heartbeat(&mut self, heartbeat: &Heartbeat, image: &Image, now: Duration) {
        let (node, epoch, state) = (heartbeat.node, heartbeat.epoch, heartbeat.disk);
        if image.active_epoch(node) != Some(epoch) {
            return;
        }
        let report = Report {
            epoch,
            state,
            received_at: now,
        };
        self.reports.insert(node, report);
        if state == DiskState::Stalled {
            let first = Step::Waiting { until: now };
            self.steps.entry(node).or_insert(first);
        } else if !matches!(self.steps.get(&node), Some(Step::CheckingQuorum { .. })) {
            self.steps.remove(&node);
        }
    }

    /// Forgets the nodes that were fenced, or have registered again.
    pub(super) fn update_image(&mut self, image: &Image) {
        self.reports
            .retain(|node, report| image.active_epoch(*node) == Some(report.epoch));
        self.steps.retain(|node, step| {
            self.reports.contains_key(node) || matches!(step, Step::CheckingQuorum { .. })
        });
    }

    pub(super) fn on_quorum_checked(&mut self, node: NodeId, now: Duration) {
        let Some(Step::CheckingQuorum { since }) = self.steps.get(&node) else {
            return;
        };
        // The longer the others were delayed, the more likely it is that this disk returns with theirs.
        let took = now.saturating_sub(*since);
        let next = if took > MAX_COMMIT_TIME {
            Step::Waiting {
                until: now + MAX_COMMIT_TIME,
            }
        } else {
            Step::Confirming {
                at: now + took.max(MIN_GRACE),
            }
        };
        self.steps.insert(node, next);
    }

    pub(super) fn next_actions(&mut self, image: &Image, now: Duration) -> Vec<StallAction> {
        let mut actions = Vec::new();
        let reports = &self.reports;
        for (&node, step) in &mut self.steps {
            let report = reports.get(&node);
            let Some(report) = report.filter(|it| it.state == DiskState::Stalled) else {
                continue;
            };
            let (action, next) = match *step {
                Step::Waiting { until } if now >= until => (
                    StallAction::CheckQuorum(node),
                    Step::CheckingQuorum { since: now },
                ),
                Step::Confirming { at } if report.received_at >= at => (
                    StallAction::Fence(node, report.epoch),
                    Step::Waiting {
                        until: now + MAX_COMMIT_TIME,
                    },
                ),
                _ => continue,
            };
            *step = if can_others_take_over(node, reports, image) {
                actions.push(action);
                next
            } else {
                Step::Waiting {
                    until: now + MIN_GRACE,
                }
            };
        }
        actions
    }
}

/// Whether a node with a working disk shares an ISR with this one. For a node that is in no ISR, any
/// such node will do: it takes over the clients that ask for metadata.
fn can_others_take_over(node: NodeId, reports: &BTreeMap<NodeId, Report>, image: &Image) -> bool {
    let works = |other: &NodeId| reports.get(other).is_some_and(|it| it.state.answers());
    let isrs = image.partitions().map(|(_, partition)| &partition.isr);
    let mut isrs = isrs.filter(|isr| isr.contains(&node)).peekable();
    if isrs.peek().is_none() {
        reports.keys().any(works)
    } else {
        isrs.flatten().any(works)
    }
}
