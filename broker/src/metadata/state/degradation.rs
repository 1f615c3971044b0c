//! Commands that mark a node as degraded, and end that.

use chronik_base::ids::NodeId;

use super::State;
use crate::metadata::degradation::Degradation;
use crate::metadata::election;
use crate::metadata::outcome::{Outcome, Refused};

impl State {
    /// Maintenance replaces any other cause, and is always granted: no ISR gives up a member that it needs.
    pub(super) fn degrade_node(
        &mut self,
        id: NodeId,
        cause: Degradation,
    ) -> Result<Outcome, Refused> {
        self.image.node(id).ok_or(Refused::UnknownNode)?;
        if cause != Degradation::Maintenance {
            if self.image.is_degraded(id) {
                return Ok(Outcome::Done);
            }
            if !self.image.has_healthy_majority_without(id, |_| true) {
                return Err(Refused::NoHealthyMajority);
            }
        }
        let is_unreachable = matches!(cause, Degradation::BrokenLinks { .. });
        self.image.degraded.insert(id, cause);
        self.update_partitions(
            |partition| partition.isr.contains(&id),
            |image, minimum, partition| {
                let alive = |node| image.candidate(node);
                election::sideline(partition, id, is_unreachable, minimum, alive);
            },
        );
        Ok(Outcome::Done)
    }

    /// The leaders take the node back into their ISRs, and the next preferred election makes it a leader.
    pub(super) fn end_degradation(
        &mut self,
        id: NodeId,
        is_manual: bool,
    ) -> Result<Outcome, Refused> {
        self.image.node(id).ok_or(Refused::UnknownNode)?;
        if is_manual || self.image.degradation(id) != Some(&Degradation::Maintenance) {
            self.image.degraded.remove(&id);
        }
        Ok(Outcome::Done)
    }
}
