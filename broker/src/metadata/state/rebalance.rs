//! Commands that begin, advance and cancel a rebalance. A move and its entry in the rebalance change
//! in the same command, so no failure can leave one without the other.

use std::sync::Arc;

use chronik_base::ids::TopicPartition;

use super::State;
use crate::metadata::balance::PlannedMove;
use crate::metadata::command::{ElectionKind, Move};
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::rebalance::{
    MoveLimits, Rebalance, RebalanceCommand, RebalanceState, is_healthy,
};

impl State {
    pub(super) fn change_rebalance(
        &mut self,
        command: RebalanceCommand,
    ) -> Result<Outcome, Refused> {
        match command {
            RebalanceCommand::Begin {
                after,
                moves,
                limits,
                by_operator,
            } => self.begin_rebalance(after, moves, limits, by_operator)?,
            RebalanceCommand::Advance {
                id,
                finish,
                skip,
                begin,
            } => {
                self.check_running(id)?;
                self.advance_rebalance(&finish, &skip, &begin);
            }
            RebalanceCommand::SetLimits { id, limits } => {
                self.check_running(id)?;
                self.rebalance_mut().limits = limits;
            }
            RebalanceCommand::Cancel { id, is_expired } => {
                self.check_running(id)?;
                self.cancel_rebalance(is_expired);
            }
        }
        Ok(Outcome::Done)
    }

    fn check_running(&self, id: u64) -> Result<(), Refused> {
        match self.image.running_rebalance() {
            Some(running) if running.id == id => Ok(()),
            _ => Err(Refused::RebalanceChanged),
        }
    }

    fn rebalance_mut(&mut self) -> &mut Rebalance {
        let rebalance = self.image.rebalance.as_mut();
        rebalance.expect("the command has checked that a rebalance is running")
    }

    fn begin_rebalance(
        &mut self,
        after: u64,
        moves: Vec<PlannedMove>,
        limits: MoveLimits,
        by_operator: bool,
    ) -> Result<(), Refused> {
        let last = self.image.rebalance().map_or(0, |it| it.id);
        if last != after || self.image.running_rebalance().is_some() {
            return Err(Refused::RebalanceChanged);
        }
        self.image.rebalance = Some(Rebalance {
            id: self.image.index,
            state: RebalanceState::Running,
            limits,
            by_operator,
            total: moves.len() as u32,
            done: 0,
            skipped: 0,
            bytes: moves.iter().map(|it| it.bytes).fold(0, u64::saturating_add),
            pending: moves.into_iter().map(Arc::new).collect(),
            moving: imbl::OrdMap::new(),
        });
        Ok(())
    }

    fn advance_rebalance(
        &mut self,
        finish: &[TopicPartition],
        skip: &[TopicPartition],
        begin: &[TopicPartition],
    ) {
        for id in finish {
            self.finish_move(id);
        }
        for id in skip {
            self.skip_move(id);
        }
        // The controller has checked more, but a node may have failed or begun to stop since.
        if self.image.hold_by_nodes().is_none() {
            for id in begin {
                self.begin_move(id);
            }
        }
        let rebalance = self.rebalance_mut();
        if rebalance.moves_left().next().is_none() {
            rebalance.state = RebalanceState::Done;
        }
    }

    /// The controller names the first pending moves, so the search is short.
    fn find_pending(&mut self, id: &TopicPartition) -> Option<(usize, Arc<PlannedMove>)> {
        let mut pending = self.rebalance_mut().pending.iter().enumerate();
        let (place, planned) = pending.find(|(_, planned)| planned.partition == *id)?;
        Some((place, Arc::clone(planned)))
    }

    /// A move that can't begin now stays pending.
    fn begin_move(&mut self, id: &TopicPartition) {
        let Some((place, planned)) = self.find_pending(id) else {
            return;
        };
        let rebalance = self.rebalance_mut();
        let has_room = rebalance.moving.len() < rebalance.limits.max_moves as usize;
        let is_in_sync = self.image.partition(id).is_some_and(|it| is_healthy(it));
        let may_begin = is_in_sync && (has_room || planned.is_leadership());
        if !may_begin || self.image.is_outdated(&planned) {
            return;
        }
        let begun = self.begin_reassignment(Move {
            partition: *id,
            target: planned.to.clone(),
            partition_epoch: None,
        });
        let rebalance = self.rebalance_mut();
        rebalance.pending.remove(place);
        if begun.is_err() {
            rebalance.skipped += 1;
            return;
        }
        rebalance.moving.insert(*id, planned);
        // A move of leadership has nothing to copy, and is finished at once.
        self.finish_move(id);
    }

    /// Ends a move whose reassignment is over, whether it was completed or somebody else cancelled
    /// or changed it.
    fn finish_move(&mut self, id: &TopicPartition) {
        if self.image.is_rebalancing(id) {
            return;
        }
        let Some(planned) = self.rebalance_mut().moving.remove(id) else {
            return;
        };
        let partition = self.image.partition(id);
        if partition.is_some_and(|it| it.reassignment.is_none() && it.replicas == planned.to) {
            // If the new leader is not available now, the periodic election of preferred leaders
            // elects it later.
            self.elect_leaders(ElectionKind::Preferred, &[*id]);
            self.rebalance_mut().done += 1;
        } else {
            self.rebalance_mut().skipped += 1;
        }
    }

    /// A move that can't be rolled back, because its original replicas are out of sync, continues.
    fn skip_move(&mut self, id: &TopicPartition) {
        if self.image.is_rebalancing(id) {
            if self.cancel_reassignment(*id).is_ok() {
                self.finish_move(id);
            }
        } else if let Some((place, _)) = self.find_pending(id) {
            let rebalance = self.rebalance_mut();
            rebalance.pending.remove(place);
            rebalance.skipped += 1;
        }
    }

    /// Reassignments that can't be rolled back continue as ordinary ones.
    fn cancel_rebalance(&mut self, is_expired: bool) {
        let moving: Vec<TopicPartition> = self.rebalance_mut().moving.keys().copied().collect();
        for id in &moving {
            self.finish_move(id);
        }
        let copying: Vec<TopicPartition> = self.rebalance_mut().moving.keys().copied().collect();
        self.cancel_reassignments(&copying);
        let rebalance = self.rebalance_mut();
        rebalance.pending.clear();
        rebalance.moving.clear();
        rebalance.state = if is_expired {
            RebalanceState::Expired
        } else {
            RebalanceState::Cancelled
        };
    }
}
