//! Decides what happens to a node that is alive but unwell: it is fenced if its disk has stalled, and degraded if
//! it would slow down applications. Decisions 23 and 40 in `docs/decisions` have the reasons.
//!
//! Either helps only if other nodes can take over. When all disks stall together, a command would take effect
//! after the stall, and move leaders for nothing. So the controller first commits an empty command. That shows
//! that the disks of a majority work, and makes idle nodes measure theirs. It acts if the symptoms last after that.
//!
//! - `observations`: what the heartbeats have said
//! - `diagnosis`: which node is to blame

mod diagnosis;
mod observations;

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};

use self::diagnosis::diagnose;
use self::observations::Observations;
use super::ControllerOptions;
use crate::metadata::capability::Capability;
use crate::metadata::degradation::Degradation;
use crate::metadata::heartbeat::{BrokenLinks, DiskState, Heartbeat};
use crate::metadata::image::Image;

/// The least time for which symptoms must last after the empty command. It is also the time between two searches
/// for nodes that can take over.
const MIN_GRACE: Duration = Duration::from_millis(500);
/// An empty command that takes longer has met a stall of the majority, and shows nothing.
const MAX_COMMIT_TIME: Duration = Duration::from_secs(5);
/// For a disk that is so slow, the empty command comes at once. If it is the controller's, that command costs the
/// controller its term, and the next one begins again.
const LONG_SYNC: Duration = Duration::from_secs(1);
const DIAGNOSIS_INTERVAL: Duration = Duration::from_millis(100);
/// A node that is degraded again within this time after its return must be well for longer.
const RELAPSE_WINDOW: Duration = Duration::from_mins(30);
const RECOVERY_GROWTH: u32 = 4;
const MAX_RELAPSES: u32 = 3;
/// Of those in the reply to a heartbeat.
const MAX_BROKEN_LINKS: usize = 100;

/// What the controller must do about a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HealthAction {
    /// Propose an empty command, and call `on_quorum_checked` when the proposal ends.
    CheckQuorum(NodeId),
    Fence(NodeId, BrokerEpoch),
    Degrade(NodeId, Degradation),
    EndDegradation(NodeId),
}

/// How far the decision about an unwell node has got.
#[derive(Debug, Clone, Copy)]
enum Step {
    Waiting {
        until: Duration,
    },
    CheckingQuorum {
        since: Duration,
    },
    /// A heartbeat at this time or later decides.
    Confirming {
        at: Duration,
    },
}

/// What must happen between a diagnosis and the degradation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Confirmation {
    /// The symptoms last after an empty command, which follows this delay.
    QuorumCheck { delay: Duration },
    /// The symptoms last until the reports of all nodes have arrived. An empty command would show nothing.
    AllReports,
    /// The node returns from one more outage.
    Return,
}

impl Confirmation {
    fn of(cause: &Degradation) -> Self {
        match cause {
            Degradation::SlowDisk { sync_time, .. } if *sync_time >= LONG_SYNC => {
                Self::QuorumCheck {
                    delay: Duration::ZERO,
                }
            }
            Degradation::PacketLoss { .. } => Self::AllReports,
            Degradation::Unreliable { .. } => Self::Return,
            Degradation::SlowDisk { .. }
            | Degradation::BrokenLinks { .. }
            | Degradation::Maintenance => Self::QuorumCheck { delay: MIN_GRACE },
        }
    }
}

/// Of a node that is degraded, or was not long ago.
#[derive(Debug, Clone, Copy)]
struct Recovery {
    last_unwell: Duration,
    relapses: u32,
    returned_at: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct NodeHealth {
    observations: Observations,
    /// The nodes that should be degraded, and can be, each with the delay before its quorum check.
    suspects: BTreeMap<NodeId, (Degradation, Duration)>,
    /// Since when each diagnosis has waited for the reports of all nodes.
    awaiting_reports: BTreeMap<NodeId, Duration>,
    next_diagnosis: Duration,
    steps: BTreeMap<NodeId, Step>,
    recoveries: BTreeMap<NodeId, Recovery>,
}

impl NodeHealth {
    pub(super) fn new(local: NodeId, options: &ControllerOptions) -> Self {
        Self {
            observations: Observations::new(local, options),
            suspects: BTreeMap::new(),
            awaiting_reports: BTreeMap::new(),
            next_diagnosis: Duration::ZERO,
            steps: BTreeMap::new(),
            recoveries: BTreeMap::new(),
        }
    }

    pub(super) fn heartbeat(&mut self, heartbeat: &Heartbeat, image: &Image, now: Duration) {
        self.observations.heartbeat(heartbeat, image, now);
        // A node that returns from one outage too many must not get into the ISRs first.
        if image.active_epoch(heartbeat.node).is_none() {
            self.next_diagnosis = now;
        }
    }

    pub(super) fn broken_links(&self, now: Duration) -> BrokenLinks {
        let links = self.observations.shown_links(now);
        links.take(MAX_BROKEN_LINKS).collect()
    }

    pub(super) fn update_image(&mut self, image: &Image) {
        self.observations.update_image(image);
        self.suspects.retain(|node, _| !image.is_degraded(*node));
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

    pub(super) fn next_actions(
        &mut self,
        options: &ControllerOptions,
        image: &Image,
        now: Duration,
    ) -> Vec<HealthAction> {
        let mut actions = Vec::new();
        if now >= self.next_diagnosis {
            self.next_diagnosis = now + DIAGNOSIS_INTERVAL;
            actions = self.diagnose_all(options, image, now);
        }
        let mut steps = std::mem::take(&mut self.steps);
        for (node, observation) in self.observations.active() {
            let (action, first) = if observation.disk == DiskState::Stalled {
                (HealthAction::Fence(node, observation.epoch), now)
            } else if let Some((cause, delay)) = self.suspects.get(&node) {
                (HealthAction::Degrade(node, cause.clone()), now + *delay)
            } else {
                continue;
            };
            let step = steps
                .remove(&node)
                .unwrap_or(Step::Waiting { until: first });
            let due = match step {
                Step::Waiting { until } if now >= until => Some((
                    HealthAction::CheckQuorum(node),
                    Step::CheckingQuorum { since: now },
                )),
                Step::Confirming { at } if observation.received_at >= at => {
                    let until = now + MIN_GRACE;
                    Some((action, Step::Waiting { until }))
                }
                _ => None,
            };
            let next = match due {
                None => step,
                Some((action, next)) if self.can_others_take_over(node, image) => {
                    actions.push(action);
                    next
                }
                Some(_) => Step::Waiting {
                    until: now + MIN_GRACE,
                },
            };
            self.steps.insert(node, next);
        }
        steps.retain(|_, step| matches!(step, Step::CheckingQuorum { .. }));
        self.steps.append(&mut steps);
        actions
    }

    /// Updates the suspects, and returns the actions that need no confirmation.
    fn diagnose_all(
        &mut self,
        options: &ControllerOptions,
        image: &Image,
        now: Duration,
    ) -> Vec<HealthAction> {
        let is_enabled = options.is_health_enabled(image);
        let survey = self.observations.survey(now);
        let diagnosed = survey.keys().filter_map(|&node| {
            let stays = image.node(node).is_some_and(|it| !it.stopping);
            Some((node, diagnose(node, &survey).filter(|_| stays)?))
        });
        let mut diagnosed: BTreeMap<NodeId, Degradation> = diagnosed.collect();
        let is_other_unwell = diagnosed.keys().any(|node| !image.is_degraded(*node));
        self.recoveries.retain(|node, recovery| {
            if image.is_degraded(*node) {
                return true;
            }
            now.saturating_sub(*recovery.returned_at.get_or_insert(now)) < RELAPSE_WINDOW
        });

        let mut actions = Vec::new();
        for (node, cause) in image.degraded_nodes() {
            let diagnosis = diagnosed.remove(&node);
            if *cause == Degradation::Maintenance {
                continue;
            }
            let is_well = self.is_well(node, cause, diagnosis.as_ref(), now);
            let recovery = self.recoveries.entry(node).or_insert(Recovery {
                last_unwell: now,
                relapses: 0,
                returned_at: None,
            });
            if recovery.returned_at.take().is_some() {
                recovery.relapses = (recovery.relapses + 1).min(MAX_RELAPSES);
                recovery.last_unwell = now;
            }
            if !is_well {
                recovery.last_unwell = now;
            }
            // A node that is well must not keep one that is not from being degraded.
            let relapses = if is_other_unwell {
                0
            } else {
                recovery.relapses
            };
            let recovery_time = options.recovery_time * RECOVERY_GROWTH.pow(relapses);
            if !is_enabled || now >= recovery.last_unwell + recovery_time {
                actions.push(HealthAction::EndDegradation(node));
            }
        }

        if !is_enabled || !image.supports(Capability::DegradedNodes) {
            diagnosed.clear();
        }
        actions.extend(self.confirm(diagnosed, image, now));
        actions
    }

    /// Returns an action for each diagnosis that is confirmed. Those that need a quorum check become the suspects.
    fn confirm(
        &mut self,
        diagnosed: BTreeMap<NodeId, Degradation>,
        image: &Image,
        now: Duration,
    ) -> Vec<HealthAction> {
        self.suspects.clear();
        let awaited = std::mem::take(&mut self.awaiting_reports);
        let mut actions = Vec::new();
        for (node, cause) in diagnosed {
            let has_majority =
                image.has_healthy_majority_without(node, |it| self.observations.is_heard(it, now));
            let is_confirmed = match Confirmation::of(&cause) {
                Confirmation::QuorumCheck { delay } => {
                    if has_majority {
                        self.suspects.insert(node, (cause, delay));
                    }
                    continue;
                }
                Confirmation::AllReports => {
                    let since = awaited.get(&node).copied().unwrap_or(now);
                    self.awaiting_reports.insert(node, since);
                    now >= since + MIN_GRACE && self.can_others_take_over(node, image)
                }
                Confirmation::Return => self.observations.has_just_returned(node, now),
            };
            if is_confirmed && has_majority {
                actions.push(HealthAction::Degrade(node, cause));
            }
        }
        actions
    }

    /// Whether a degraded node shows no symptom now. Its earlier outages are none.
    fn is_well(
        &self,
        node: NodeId,
        cause: &Degradation,
        diagnosis: Option<&Degradation>,
        now: Duration,
    ) -> bool {
        let blames_network = !matches!(cause, Degradation::SlowDisk { .. });
        diagnosis.is_none_or(|it| matches!(it, Degradation::Unreliable { .. }))
            && self.observations.is_steady(node, now)
            && !(blames_network && self.observations.has_failed_link(node))
    }

    /// Whether a node with a working disk is in an ISR that this one is in, or has left as a degraded node. For a
    /// node without such partitions, any such node will do: it takes over the clients that ask for metadata.
    fn can_others_take_over(&self, node: NodeId, image: &Image) -> bool {
        let works = |other: &NodeId| {
            let observation = self.observations.get(*other);
            *other != node && observation.is_some_and(|it| !it.is_fenced && it.disk.answers())
        };
        let is_degraded = image.is_degraded(node);
        let partitions = image.partitions().map(|(_, partition)| partition);
        let mut own = partitions
            .filter(|it| it.isr.contains(&node) || (is_degraded && it.replicas.contains(&node)))
            .peekable();
        if own.peek().is_none() {
            self.observations.active().any(|(other, _)| works(&other))
        } else {
            // A leader without links may be the last member already. It then makes way for the ELR.
            let is_unreachable = matches!(
                self.suspects.get(&node),
                Some((Degradation::BrokenLinks { .. }, _))
            );
            own.any(|it| it.isr.iter().any(works) || (is_unreachable && it.elr.iter().any(works)))
        }
    }
}
