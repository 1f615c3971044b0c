//! Commands that start and cancel drains. The state only records which nodes are drained. The
//! controller plans the moves from the current image, so a drain continues after any restart.

use chronik_base::ids::{NodeId, TopicPartition};

use super::State;
use crate::metadata::capability::Capability;
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::topology::Drain;

impl State {
    pub(super) fn begin_drain(&mut self, id: NodeId) -> Result<Outcome, Refused> {
        if self.image.node(id).is_none() {
            return Err(Refused::UnknownNode);
        }
        if self.image.drains.contains_key(&id) {
            return Ok(Outcome::Done);
        }
        if self.image.topics_blocking_drain(id).next().is_some() {
            return Err(Refused::TooFewNodes);
        }
        let held = self
            .image
            .partitions()
            .filter(|(_, partition)| partition.replicas.contains(&id))
            .count();
        self.image.drains.insert(
            id,
            Drain {
                partitions: u32::try_from(held).unwrap_or(u32::MAX),
            },
        );
        Ok(Outcome::Done)
    }

    /// Cancels the reassignments that move replicas away from the node. Those that can't be
    /// cancelled are completed.
    pub(super) fn cancel_drain(&mut self, id: NodeId) -> Result<Outcome, Refused> {
        self.image.drains.remove(&id).ok_or(Refused::NotDraining)?;
        let leaving: Vec<TopicPartition> = self
            .image
            .partitions()
            .filter(|(_, partition)| {
                let away = |from: &[NodeId], to: &[NodeId]| from.contains(&id) && !to.contains(&id);
                partition
                    .reassignment
                    .as_ref()
                    .is_some_and(|moving| away(&moving.original, &moving.target))
            })
            .map(|(id, _)| id)
            .collect();
        for partition in leaving {
            match self.cancel_reassignment(partition) {
                // The original replicas are no longer in sync, or are lost, so the reassignment continues.
                Ok(()) | Err(Refused::NotEnoughInSync | Refused::RefillsLostReplicas) => {}
                Err(why) => unreachable!(
                    "a reassignment that was just seen is refused only for its replicas: {why}"
                ),
            }
        }
        if self.image.supports(Capability::DefaultReplication) {
            self.widen_topics();
        }
        Ok(Outcome::Done)
    }
}
