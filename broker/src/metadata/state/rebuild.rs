//! Commands that begin, advance and end a rebuild. A move and its entry in the rebuild change in the
//! same command, so no failure can leave one without the other.

use chronik_base::ids::{BrokerEpoch, NodeId, TopicPartition};

use super::State;
use crate::metadata::command::Move;
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::rebuild::{Rebuild, RebuildCommand};

impl State {
    pub(super) fn change_rebuild(&mut self, command: RebuildCommand) -> Result<Outcome, Refused> {
        self.image.rebuild = match command {
            RebuildCommand::Begin { node, epoch } => Some(self.new_rebuild(node, epoch)?),
            RebuildCommand::Advance {
                node,
                roll_back,
                begin,
                shortage,
            } => {
                let mut rebuild = self.rebuild_of(node)?.clone();
                self.advance_rebuild(&mut rebuild, &roll_back, begin);
                Some(Rebuild {
                    shortage,
                    ..rebuild
                })
            }
            RebuildCommand::End(node) => {
                self.rebuild_of(node)?;
                None
            }
        };
        Ok(Outcome::Done)
    }

    fn rebuild_of(&self, node: NodeId) -> Result<&Rebuild, Refused> {
        let rebuild = self.image.rebuild().filter(|it| it.node == node);
        rebuild.ok_or(Refused::RebuildChanged)
    }

    fn new_rebuild(&self, node: NodeId, epoch: BrokerEpoch) -> Result<Rebuild, Refused> {
        self.registered(node, epoch)?;
        if self.image.rebuild.is_some() || !self.may_rebuild(node) {
            return Err(Refused::RebuildChanged);
        }
        let held = self.image.replicas_by_node().get(&node).copied();
        Ok(Rebuild {
            node,
            partitions: u32::try_from(held.unwrap_or(0)).unwrap_or(u32::MAX),
            moves: imbl::OrdMap::new(),
            shortage: None,
        })
    }

    fn may_rebuild(&self, node: NodeId) -> bool {
        self.image.node(node).is_some_and(|it| it.fenced)
            && self.image.drain(node).is_none()
            && self.image.rebuild_hold(node).is_none()
    }

    /// What is refused here stays as it is, and the controller's next step sees that.
    fn advance_rebuild(
        &mut self,
        rebuild: &mut Rebuild,
        roll_back: &[TopicPartition],
        begin: Vec<Move>,
    ) {
        let moves = std::mem::take(&mut rebuild.moves).into_iter();
        rebuild.moves = (moves.filter(|(id, _)| self.image.is_rebuilding(id))).collect();
        for id in roll_back {
            let is_needed = (self.image.partition(id)).is_some_and(|it| it.needs_added_replicas());
            if rebuild.moves.contains_key(id) && !is_needed && self.cancel_reassignment(*id).is_ok()
            {
                rebuild.moves.remove(id);
            }
        }
        // The node may have returned, or others may have failed, since the controller made its plan.
        if begin.is_empty() || !self.may_rebuild(rebuild.node) {
            return;
        }
        for wanted in begin {
            let (id, target) = (wanted.partition, wanted.target.clone());
            if self.begin_reassignment(wanted).is_ok() {
                rebuild.moves.insert(id, target);
            }
        }
    }
}
