//! What the controller has heard from each node in its term, and the symptoms that follow from it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};

use super::diagnosis::{Survey, Symptoms};
use crate::metadata::controller::ControllerOptions;
use crate::metadata::heartbeat::{
    DiskState, Heartbeat, LINK_FAILURE_MEMORY, LinkFault, PacketLosses, SyncReport,
};
use crate::metadata::image::Image;

/// A link for which no ISR waits counts as broken after this time, which takes several failures.
const UNSTEADY_LIMIT: Duration = LINK_FAILURE_MEMORY.saturating_mul(2);
/// How long a report of lost packets counts. The next heartbeats may well be lost too.
const LOSS_MEMORY: Duration = Duration::from_secs(5);
const OUTAGE_MEMORY: Duration = Duration::from_mins(10);
const MAX_OUTAGES: usize = 100;
/// How long a late heartbeat keeps a node from counting as punctual.
const LATENESS_MEMORY: Duration = Duration::from_secs(30);
/// So many heartbeats that are half as late have the same effect. One lost packet delays a heartbeat by that much.
const MAX_DELAYS: usize = 5;

/// Of one registration of a node.
#[derive(Debug)]
pub(super) struct Observation {
    pub(super) epoch: BrokerEpoch,
    pub(super) received_at: Duration,
    pub(super) disk: DiskState,
    pub(super) is_fenced: bool,
    syncs: Option<SyncReport>,
    /// By follower. `None` while the node starts.
    links: Option<BTreeMap<NodeId, FailedLink>>,
    losses: PacketLosses,
    last_late: Option<Duration>,
    /// When its last delayed heartbeats have arrived, the newest first.
    delays: VecDeque<Duration>,
    /// When it has returned after it was fenced for its silence.
    outages: VecDeque<Duration>,
    is_absent: bool,
}

#[derive(Debug, Clone, Copy)]
struct FailedLink {
    fault: LinkFault,
    /// Since when it has had any fault.
    since: Duration,
    /// Whether an ISR has waited for it since then.
    was_awaited: bool,
}

#[derive(Debug)]
pub(super) struct Observations {
    local: NodeId,
    /// A longer time between two heartbeats is late.
    late_after: Duration,
    unsteady_limit: Duration,
    nodes: BTreeMap<NodeId, Observation>,
}

impl Observations {
    pub(super) fn new(local: NodeId, options: &ControllerOptions) -> Self {
        Self {
            local,
            late_after: options.probe_after,
            unsteady_limit: options.timeout_scale.of(UNSTEADY_LIMIT),
            nodes: BTreeMap::new(),
        }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Observation> {
        self.nodes.get(&node)
    }

    /// The nodes that are not fenced.
    pub(super) fn active(&self) -> impl Iterator<Item = (NodeId, &Observation)> {
        let active = self.nodes.iter().filter(|(_, it)| !it.is_fenced);
        active.map(|(&node, it)| (node, it))
    }

    pub(super) fn heartbeat(&mut self, heartbeat: &Heartbeat, image: &Image, now: Duration) {
        let node = image.node(heartbeat.node);
        let Some(node) = node.filter(|it| it.epoch == heartbeat.epoch) else {
            return;
        };
        let known = self.nodes.entry(node.id).or_insert(Observation {
            epoch: node.epoch,
            received_at: now,
            disk: heartbeat.disk,
            is_fenced: node.fenced,
            syncs: None,
            links: None,
            losses: PacketLosses::new(),
            last_late: None,
            delays: VecDeque::new(),
            outages: VecDeque::new(),
            is_absent: node.fenced && !heartbeat.disk.keeps_fenced(),
        });
        let gap = now.saturating_sub(known.received_at);
        if gap > self.late_after {
            known.last_late = Some(now);
        }
        if gap > self.late_after / 2 {
            known.delays.truncate(MAX_DELAYS - 1);
            known.delays.push_front(now);
        }
        if std::mem::take(&mut known.is_absent) && !node.stopping {
            known.outages.truncate(MAX_OUTAGES - 1);
            known.outages.push_front(now);
        }
        let before = known.links.take().unwrap_or_default();
        let failed_link = |(&peer, &fault)| {
            let before = before.get(&peer);
            let link = FailedLink {
                fault,
                since: before.map_or(now, |it| it.since),
                was_awaited: fault == LinkFault::Blocking
                    || before.is_some_and(|it| it.was_awaited),
            };
            (peer, link)
        };
        let links = heartbeat.links.as_ref();
        known.links = links.map(|it| it.faults.iter().map(failed_link).collect());
        known.losses = heartbeat
            .links
            .as_ref()
            .map_or_default(|it| it.losses.clone());
        (known.received_at, known.disk, known.syncs) = (now, heartbeat.disk, heartbeat.syncs);
    }

    /// Forgets the nodes that have registered again, and the links of fenced ones.
    pub(super) fn update_image(&mut self, image: &Image) {
        self.nodes.retain(|id, known| {
            let Some(node) = image.node(*id).filter(|it| it.epoch == known.epoch) else {
                return false;
            };
            known.is_absent |= node.fenced && !known.is_fenced && !known.disk.keeps_fenced();
            known.is_fenced = node.fenced;
            true
        });
        for links in self.nodes.values_mut().flat_map(|it| &mut it.links) {
            links.retain(|peer, _| image.active_epoch(*peer).is_some());
        }
    }

    /// Whether nothing that needs no comparison speaks against the node now.
    pub(super) fn is_steady(&self, node: NodeId, now: Duration) -> bool {
        self.nodes.get(&node).is_some_and(|it| {
            !it.is_fenced
                && it.disk == DiskState::Working
                && it.links.is_some()
                && self.is_punctual(it, now, self.late_after)
        })
    }

    /// Whether its next heartbeat is not late. A node that has just died is not fenced yet.
    pub(super) fn is_heard(&self, node: NodeId, now: Duration) -> bool {
        self.get(node).is_some_and(|it| self.is_on_time(it, now))
    }

    fn is_on_time(&self, node: &Observation, now: Duration) -> bool {
        now.saturating_sub(node.received_at) <= self.late_after
    }

    /// Whether its last outage has ended within the time of one heartbeat or two.
    pub(super) fn has_just_returned(&self, node: NodeId, now: Duration) -> bool {
        let last = self.nodes.get(&node).and_then(|it| it.outages.front());
        last.is_some_and(|at| now.saturating_sub(*at) <= self.late_after)
    }

    /// Whether any link to or from the node has failed lately.
    pub(super) fn has_failed_link(&self, node: NodeId) -> bool {
        let mut links = self.failed_links();
        links.any(|(from, to, _)| from == node || to == node)
    }

    pub(super) fn survey(&self, now: Duration) -> Survey {
        let is_recent = |at: &&Duration| now.saturating_sub(**at) < OUTAGE_MEMORY;
        let is_often_delayed = |it: &Observation| {
            let oldest = it.delays.get(MAX_DELAYS - 1);
            oldest.is_some_and(|at| now.saturating_sub(*at) <= LATENESS_MEMORY)
        };
        let symptoms = |node, it: &Observation| Symptoms {
            syncs: it.syncs.filter(|_| self.is_heard(node, now)),
            outages: it.outages.iter().take_while(is_recent).count() as u32,
            is_punctual: node != self.local
                && self.is_punctual(it, now, LATENESS_MEMORY)
                && !is_often_delayed(it),
            ..Symptoms::default()
        };
        let nodes = self.nodes.iter();
        let mut survey: Survey = nodes.map(|(&id, it)| (id, symptoms(id, it))).collect();
        for (from, to, _) in self.failed_links().filter(|it| self.is_broken(it.2, now)) {
            for (node, peer) in [(from, to), (to, from)] {
                survey.entry(node).or_default().broken_links.insert(peer);
            }
        }
        let is_current = |it: &Observation| now.saturating_sub(it.received_at) < LOSS_MEMORY;
        for (&from, observation) in self.nodes.iter().filter(|it| is_current(it.1)) {
            for (&to, loss) in &observation.losses {
                for (node, peer) in [(from, to), (to, from)] {
                    let Some(symptoms) = survey.get_mut(&node) else {
                        continue;
                    };
                    let known = symptoms.losses.entry(peer).or_default();
                    known.recent = known.recent.max(loss.recent);
                    known.sustained = known.sustained.max(loss.sustained);
                }
            }
        }
        survey
    }

    /// For the status: the broken links, and those whose follower has left the ISRs too lately to count again.
    pub(super) fn shown_links(&self, now: Duration) -> impl Iterator<Item = (NodeId, NodeId)> {
        self.failed_links()
            .filter(move |(.., link)| link.was_awaited || self.is_broken(*link, now))
            .map(|(from, to, _)| (from, to))
    }

    fn is_broken(&self, link: FailedLink, now: Duration) -> bool {
        link.fault == LinkFault::Blocking || now.saturating_sub(link.since) >= self.unsteady_limit
    }

    fn is_punctual(&self, node: &Observation, now: Duration, memory: Duration) -> bool {
        self.is_on_time(node, now)
            && (node.last_late).is_none_or(|at| now.saturating_sub(at) > memory)
    }

    /// Between nodes that have started and are not fenced: the leader, the follower, and their link.
    fn failed_links(&self) -> impl Iterator<Item = (NodeId, NodeId, FailedLink)> {
        let runs = |node| (self.get(node)).is_some_and(|it| !it.is_fenced && it.links.is_some());
        let links = self.active().flat_map(|(from, it)| {
            let links = it.links.iter().flatten();
            links.map(move |(&to, &link)| (from, to, link))
        });
        links.filter(move |(from, to, _)| from != to && runs(*to))
    }
}
