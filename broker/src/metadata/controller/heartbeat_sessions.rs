//! Decides which nodes are alive, by a heartbeat session for each node. Apache Kafka's
//! `BrokerHeartbeatManager` does the same.
//!
//! A silent node is fenced after a probe has failed too, or after `max_silence`. A node whose
//! address refuses connections is fenced at once. A new controller has received no heartbeats yet,
//! so it starts all sessions again and probes every node. This finds a node that died together with
//! the previous controller without waiting for a timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};

use super::ControllerOptions;
use crate::metadata::clocks::ClockReadings;
use crate::metadata::heartbeat::{BrokenLinks, DiskState, FullDisks, Heartbeat, HeartbeatReply};
use crate::metadata::image::Image;

/// The result of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeResult {
    Answered,
    /// The address refuses connections, or the node answers there with another data directory. So
    /// the process is dead or just starting.
    Refused,
    /// The probe shows nothing: there was no answer in time, or another error. The heartbeats decide.
    Silent,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HeartbeatSession {
    epoch: BrokerEpoch,
    /// The time of the last heartbeat, or of the session's start if there was none.
    last_heartbeat: Duration,
    probe: ProbeState,
    /// When the node last answered a probe.
    last_answer: Option<Duration>,
    /// The index of the image that first showed the node as fenced.
    fenced_at: Option<u64>,
    /// Whether a fenced node sends heartbeats again and its image has caught up.
    may_unfence: bool,
    disk_full: bool,
    disk: DiskState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProbeState {
    /// No probe is necessary.
    Idle,
    /// A probe should start as soon as possible.
    Due,
    /// A probe is in progress.
    InFlight,
    /// A probe is in progress, and another one must follow because a connection has closed since.
    InFlightRepeat,
    /// The last probe got no answer.
    Unanswered,
    /// The last probe was refused.
    Refused,
}

/// What the controller must do about a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionAction {
    Probe(NodeId, BrokerEpoch),
    /// The node is dead, or can't reach the controller.
    Fence(NodeId, BrokerEpoch),
    /// The node is alive, and its image shows that it was fenced.
    Unfence(NodeId, BrokerEpoch),
}

/// The sessions of all nodes. The controller's own node is alive by definition and is never fenced
/// here. If an earlier controller fenced it, its heartbeats unfence it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatSessions {
    local: NodeId,
    nodes: BTreeMap<NodeId, HeartbeatSession>,
    /// When `next_actions` was last called.
    last_poll: Duration,
    clocks: ClockReadings,
}

impl HeartbeatSessions {
    /// Starts a session for every node now, and probes all nodes that are not fenced.
    pub fn new(local: NodeId, image: &Image, now: Duration) -> Self {
        let mut sessions = Self {
            local,
            nodes: BTreeMap::new(),
            last_poll: now,
            clocks: ClockReadings::default(),
        };
        sessions.update_image(image, now);
        for session in sessions
            .nodes
            .values_mut()
            .filter(|session| session.fenced_at.is_none())
        {
            session.probe = ProbeState::Due;
        }
        sessions
    }

    /// Starts new sessions for new registrations, and removes those of unregistered nodes.
    pub fn update_image(&mut self, image: &Image, now: Duration) {
        self.nodes.retain(|&id, _| image.node(id).is_some());
        for node in image.nodes() {
            let new_session = HeartbeatSession {
                epoch: node.epoch,
                last_heartbeat: now,
                probe: ProbeState::Idle,
                last_answer: None,
                fenced_at: None,
                may_unfence: false,
                disk_full: false,
                disk: DiskState::Working,
            };
            let session = self.nodes.entry(node.id).or_insert(new_session);
            if session.epoch != node.epoch {
                *session = new_session;
            }
            if node.fenced {
                session.fenced_at.get_or_insert(image.index());
            } else if session.fenced_at.is_some() {
                *session = new_session;
            }
        }
    }

    pub fn heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        broken_links: BrokenLinks,
        image: &Image,
        now: Duration,
    ) -> HeartbeatReply {
        let Heartbeat {
            node: id,
            directory,
            epoch,
            applied,
            disk_full,
            disk,
            time_ms,
            ..
        } = *heartbeat;
        let Some(node) = image.node(id).filter(|node| node.epoch >= epoch) else {
            // A newer registration than this image shows is valid, unless the image should already
            // contain it.
            let newer =
                u64::try_from(epoch.get()).is_ok_and(|registered_at| registered_at > image.index());
            return if newer {
                HeartbeatReply::Alive {
                    fenced: false,
                    degraded: false,
                    reads_disk_state: true,
                    full_disks: self.full_disks(),
                    broken_links,
                    clocks: self.clocks.report(now),
                }
            } else {
                HeartbeatReply::Superseded
            };
        };
        if node.epoch != epoch || node.directory != directory {
            return HeartbeatReply::Superseded;
        }
        if let Some(time_ms) = time_ms {
            self.clocks.record(id, time_ms, now);
        }
        if let Some(session) = self
            .nodes
            .get_mut(&id)
            .filter(|session| session.epoch == epoch)
        {
            session.last_heartbeat = now;
            session.disk_full = disk_full;
            session.disk = disk;
            if matches!(session.probe, ProbeState::Unanswered | ProbeState::Refused) {
                session.probe = ProbeState::Idle;
            }
            // The node must know that it was fenced before it can lead again. A stopping node stays
            // fenced.
            session.may_unfence = !node.stopping
                && !disk.keeps_fenced()
                && session.fenced_at.is_some_and(|index| applied >= index);
        }
        HeartbeatReply::Alive {
            fenced: node.fenced,
            degraded: image.is_degraded(id),
            reads_disk_state: true,
            full_disks: self.full_disks(),
            broken_links,
            clocks: self.clocks.report(now),
        }
    }

    /// The nodes whose last heartbeat reported a full disk.
    pub fn full_disks(&self) -> FullDisks {
        let full = self.nodes.iter().filter(|(_, session)| session.disk_full);
        full.map(|(id, _)| *id).collect()
    }

    /// A connection from the node closed, so it should be probed.
    pub fn on_connection_closed(&mut self, node: NodeId) {
        if let Some(session) = self.nodes.get_mut(&node) {
            session.probe = match session.probe {
                ProbeState::InFlight | ProbeState::InFlightRepeat => ProbeState::InFlightRepeat,
                ProbeState::Idle | ProbeState::Due | ProbeState::Unanswered => ProbeState::Due,
                ProbeState::Refused => ProbeState::Refused,
            };
        }
    }

    pub fn on_probe_result(
        &mut self,
        node: NodeId,
        epoch: BrokerEpoch,
        result: ProbeResult,
        now: Duration,
    ) {
        let local = self.nodes.get(&self.local);
        let waits_for_disk = local.is_some_and(|session| !session.disk.answers());
        let Some(session) = self
            .nodes
            .get_mut(&node)
            .filter(|session| session.epoch == epoch)
        else {
            return;
        };
        session.probe = match result {
            ProbeResult::Refused => ProbeState::Refused,
            _ if session.probe == ProbeState::InFlightRepeat => ProbeState::Due,
            ProbeResult::Answered => ProbeState::Idle,
            ProbeResult::Silent => ProbeState::Unanswered,
        };
        if result == ProbeResult::Answered {
            session.last_answer = Some(now);
            // While this node waits for its disk it sends no Raft messages, so the others know no
            // leader to send their heartbeats to.
            if waits_for_disk {
                session.last_heartbeat = now;
            }
        }
    }

    /// Checks all sessions. Call this often: if the time since the last call is long, the
    /// controller itself was paused, and that time does not count as silence.
    pub fn next_actions(
        &mut self,
        options: &ControllerOptions,
        now: Duration,
    ) -> Vec<SessionAction> {
        let paused = now.saturating_sub(self.last_poll + options.probe_after / 2);
        self.last_poll = now;
        let mut actions = Vec::new();
        for (&id, session) in &mut self.nodes {
            session.last_heartbeat = (session.last_heartbeat + paused).min(now);
            if session.fenced_at.is_some() {
                if session.may_unfence {
                    actions.push(SessionAction::Unfence(id, session.epoch));
                }
                continue;
            }
            if id == self.local {
                continue;
            }
            let silence = now.saturating_sub(session.last_heartbeat);
            if session.is_dead(options, silence, now) {
                actions.push(SessionAction::Fence(id, session.epoch));
            } else if session.probe == ProbeState::Due || session.is_suspect(options, silence, now)
            {
                session.probe = ProbeState::InFlight;
                actions.push(SessionAction::Probe(id, session.epoch));
            }
        }
        actions
    }
}

impl HeartbeatSession {
    /// A node is dead if its address refuses connections, if heartbeats and a probe both failed, or
    /// if it sent no heartbeat for `max_silence`.
    fn is_dead(&self, options: &ControllerOptions, silence: Duration, now: Duration) -> bool {
        let answers = self
            .last_answer
            .is_some_and(|answered| now.saturating_sub(answered) < options.session_timeout);
        let is_unanswered = self.probe == ProbeState::Unanswered && !answers;
        self.probe == ProbeState::Refused
            || silence >= options.max_silence
            || (silence >= options.session_timeout && is_unanswered)
    }

    fn is_suspect(&self, options: &ControllerOptions, silence: Duration, now: Duration) -> bool {
        let answered_recently = self
            .last_answer
            .is_some_and(|answered| now.saturating_sub(answered) < options.probe_after);
        silence >= options.probe_after && self.probe == ProbeState::Idle && !answered_recently
    }
}
