//! Decides the next step of the running rebalance: which moves finish, are dropped, and begin.

use std::time::Duration;

use chronik_base::ids::TopicPartition;

use crate::metadata::balance::PlannedMove;
use crate::metadata::heartbeat::FullDisks;
use crate::metadata::image::Image;
use crate::metadata::rebalance::{Rebalance, RebalanceCommand};

const STEP_INTERVAL: Duration = Duration::from_millis(200);
/// How long after a hold no move begins. Between two stops of a roll, the cluster looks healthy for a
/// moment.
pub(super) const RESUME_DELAY: Duration = Duration::from_secs(10);
/// After a hold of this length the plan is out of date, and the rebalance expires.
pub(super) const MAX_HOLD: Duration = Duration::from_mins(30);
/// How many pending moves one step begins or drops. So clients have to find only a few new leaders at
/// a time.
const MAX_MOVES_PER_STEP: usize = 100;

/// What the controller remembers about the rebalance during one term.
#[derive(Debug)]
pub(super) struct RebalanceSchedule {
    next_step: Duration,
    /// The id of the rebalance that is on hold, and when the hold began.
    held_since: Option<(u64, Duration)>,
    resume_at: Duration,
}

impl RebalanceSchedule {
    /// A new controller may not know yet that the former one is dead. So it treats a running rebalance
    /// as if a hold had just ended.
    pub(super) fn new(image: &Image, now: Duration) -> Self {
        let delay = image.running_rebalance().map(|_| RESUME_DELAY);
        Self {
            next_step: now,
            held_since: None,
            resume_at: now + delay.unwrap_or_default(),
        }
    }

    /// The command to propose, if there is something to do.
    pub(super) fn next_command(
        &mut self,
        image: &Image,
        full_disks: impl FnOnce() -> FullDisks,
        now: Duration,
    ) -> Option<RebalanceCommand> {
        let rebalance = image.running_rebalance()?;
        if now < self.next_step {
            return None;
        }
        self.next_step = now + STEP_INTERVAL;
        let id = rebalance.id;
        if image.rebalance_hold().is_some() {
            let held = self.held_since.filter(|(held, _)| *held == id);
            let (_, since) = *self.held_since.insert(held.unwrap_or((id, now)));
            self.resume_at = now + RESUME_DELAY;
            if now.saturating_sub(since) >= MAX_HOLD {
                let is_expired = true;
                return Some(RebalanceCommand::Cancel { id, is_expired });
            }
        } else if now >= self.resume_at {
            // Shorter breaks belong to the hold. A rebalance that only gets those must end, too.
            self.held_since = None;
        }
        next_step(image, rebalance, &full_disks(), now >= self.resume_at)
    }
}

fn next_step(
    image: &Image,
    rebalance: &Rebalance,
    full_disks: &FullDisks,
    may_begin: bool,
) -> Option<RebalanceCommand> {
    // Such a replica would never catch up.
    let is_doomed = |planned: &PlannedMove| {
        let partition = image.partition(&planned.partition);
        let is_offline = |node| partition.is_some_and(|it| it.offline.contains(&node));
        let is_removed = |node| image.node(node).is_none();
        (planned.adding())
            .any(|node| full_disks.contains(&node) || is_offline(node) || is_removed(node))
    };
    let [mut finish, mut skip, mut begin]: [Vec<TopicPartition>; 3] = Default::default();
    for (id, planned) in &rebalance.moving {
        if !image.is_rebalancing(id) {
            finish.push(*id);
        } else if is_doomed(planned) {
            skip.push(*id);
        }
    }
    let copying = rebalance.moving.len() - finish.len();
    let mut room = (rebalance.limits.max_moves as usize).saturating_sub(copying);
    let pending = rebalance.pending.iter();
    for planned in pending.take(if may_begin { MAX_MOVES_PER_STEP } else { 0 }) {
        if image.is_outdated(planned) || is_doomed(planned) {
            skip.push(planned.partition);
        } else if planned.is_leadership() || room > 0 {
            room -= usize::from(!planned.is_leadership());
            begin.push(planned.partition);
        } else {
            break;
        }
    }
    let is_over = rebalance.moves_left().next().is_none();
    let has_work = is_over || [&finish, &skip, &begin].iter().any(|it| !it.is_empty());
    has_work.then_some(RebalanceCommand::Advance {
        id: rebalance.id,
        finish,
        skip,
        begin,
    })
}
