//! A node finds out that its metadata is out of date. It would name itself as the leader of partitions that have
//! another one by now, so it must send its clients away.

use std::fmt;
use std::time::Duration;

use chronik_base::ids::NodeId;

use super::ControllerOptions;
use crate::metadata::image::Image;

/// Why a node can't trust its metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// The controller has fenced or degraded the node, whose Raft log has not got that far.
    Behind,
    /// It does not reach the controller, and another node says that it is fenced.
    Fenced,
    /// It reaches no other node, and the others may be running without it.
    CutOff,
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Behind => "this node is fenced or degraded, and its metadata has not caught up",
            Self::Fenced => "this node is fenced, because it can't reach the controller",
            Self::CutOff => "this node is cut off: it reaches no other node",
        })
    }
}

/// What one round of heartbeats has shown. A greater one tells more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Contact {
    /// No node has answered, and enough voters may be alive to elect a controller.
    Nothing,
    /// No node has answered, and so many voters refuse connections that the others could elect no
    /// controller. They are dead, or a firewall rejects the connections.
    Refusals,
    /// A node has answered, or no other node can have taken over.
    Peers,
    PeerReportsFence,
    Controller {
        /// Whether it has fenced or degraded the node, and the node's image does not show that.
        is_behind: bool,
    },
}

#[derive(Debug, Default)]
pub(super) struct IsolationDetector {
    without_controller: Duration,
    without_peers: Duration,
    behind: Duration,
    state: Option<Isolation>,
}

impl IsolationDetector {
    /// Whether heartbeats should go to all voters. A node that is behind may still take itself for the controller.
    pub(super) fn doubts_controller(&self, options: &ControllerOptions) -> bool {
        self.without_controller >= options.probe_after || !self.behind.is_zero()
    }

    /// `elapsed` is the time since the last call.
    pub(super) fn update(
        &mut self,
        contact: Contact,
        elapsed: Duration,
        options: &ControllerOptions,
    ) -> Option<Isolation> {
        // No round takes longer, unless the process was paused.
        let elapsed = elapsed.min(options.probe_after);
        let add_if = |time: &mut Duration, lasts| {
            *time = if lasts {
                *time + elapsed
            } else {
                Duration::ZERO
            };
        };
        let has_controller = matches!(contact, Contact::Controller { .. });
        add_if(&mut self.without_controller, !has_controller);
        add_if(&mut self.without_peers, contact == Contact::Nothing);
        if let Contact::Controller { is_behind } = contact {
            add_if(&mut self.behind, is_behind);
        }
        // By then the controller has fenced a silent node, and the others know the new leaders.
        let is_cut_off = self.without_controller >= options.session_timeout + options.probe_after
            && self.without_peers >= options.probe_after;
        self.state = match contact {
            Contact::Controller { is_behind } => {
                let lasts = self.state.is_some() || self.behind >= options.probe_after;
                (is_behind && lasts).then_some(Isolation::Behind)
            }
            Contact::PeerReportsFence => Some(Isolation::Fenced),
            Contact::Peers => self.state.filter(|it| *it == Isolation::Fenced),
            // A firewall limits the rate of its refusals, so silence and refusals take turns.
            Contact::Refusals => self.state,
            Contact::Nothing => self.state.or(is_cut_off.then_some(Isolation::CutOff)),
        };
        self.state
    }
}

/// Whether the node leads partitions, and no other node has a replica of any of them. Its clients then have nowhere
/// else to go.
pub(super) fn leads_only_unreplicated(node: NodeId, image: &Image) -> bool {
    let partitions = image.partitions().map(|(_, partition)| partition);
    let mut led = partitions.filter(|it| it.leader == Some(node)).peekable();
    led.peek().is_some() && led.all(|it| it.replicas.len() == 1)
}

#[cfg(test)]
mod tests {
    use super::Contact::{Controller, Nothing, PeerReportsFence, Peers, Refusals};
    use super::*;

    const WELL: Contact = Controller { is_behind: false };
    const BEHIND: Contact = Controller { is_behind: true };

    /// The state after each of these contacts has lasted for so many rounds of 250 ms.
    fn states<const N: usize>(contacts: [(Contact, u32); N]) -> [Option<Isolation>; N] {
        let (mut detector, options) = (IsolationDetector::default(), ControllerOptions::default());
        contacts.map(|(contact, rounds)| {
            let round = |_| detector.update(contact, Duration::from_millis(250), &options);
            (0..rounds).map(round).collect::<Vec<_>>().pop().flatten()
        })
    }

    #[test]
    fn a_node_is_cut_off_only_while_it_reaches_no_other() {
        let cut_off = Some(Isolation::CutOff);
        assert_eq!(
            states([
                (Nothing, 8),
                (Nothing, 1),
                (Peers, 1000),
                (Nothing, 2),
                (Nothing, 1),
                (WELL, 1)
            ]),
            [None, cut_off, None, None, cut_off, None]
        );
    }

    #[test]
    fn refused_connections_neither_cut_a_node_off_nor_bring_it_back() {
        let cut_off = Some(Isolation::CutOff);
        assert_eq!(
            states([(Refusals, 99), (Nothing, 3), (Refusals, 99), (Peers, 1)]),
            [None, cut_off, cut_off, None]
        );
    }

    #[test]
    fn a_fenced_node_stays_away_until_its_metadata_has_caught_up() {
        let (fenced, behind) = (Some(Isolation::Fenced), Some(Isolation::Behind));
        assert_eq!(
            states([
                (PeerReportsFence, 1),
                (Peers, 9),
                (Nothing, 99),
                (BEHIND, 1),
                (WELL, 1)
            ]),
            [fenced, fenced, fenced, behind, None]
        );
        assert_eq!(states([(BEHIND, 2), (BEHIND, 1)]), [None, behind]);
    }

    #[test]
    fn a_node_asks_all_voters_for_as_long_as_it_is_behind() {
        let (mut detector, options) = (IsolationDetector::default(), ControllerOptions::default());
        let doubts = [WELL, BEHIND, BEHIND, WELL].map(|contact| {
            detector.update(contact, options.heartbeat_interval, &options);
            detector.doubts_controller(&options)
        });
        assert_eq!(doubts, [false, true, true, false]);
    }

    #[test]
    fn a_pause_of_the_process_is_no_isolation() {
        let options = ControllerOptions::default();
        let state = IsolationDetector::default().update(Nothing, Duration::from_hours(1), &options);
        assert_eq!(state, None);
    }
}
