//! Moves a member one step towards its target (rule single-owner). It first gives up tasks, and
//! then gets those that no other member still holds.
//!
//! A task that only changes its role never leaves the member, so that its state stays open.

use crate::group::records::MemberState;
use crate::group::records::streams::{CurrentTasks, TaskId, TaskRole, Tasks};

/// Returns the next assignment of a member, or `None` if it stays as it is.
///
/// `owned` is what the heartbeat lists, if anything. `is_blocked` tells whether another member must
/// give up a task before this one can have it in a role.
pub(super) fn reconcile(
    current: &CurrentTasks,
    target_epoch: i32,
    target: &Tasks,
    owned: Option<&Tasks>,
    is_blocked: impl Fn(&TaskId, TaskRole) -> bool,
) -> Option<CurrentTasks> {
    let epoch_while_revoking = match current.state {
        MemberState::Stable if current.epoch == target_epoch => return None,
        MemberState::Unrevoked if is_revoking(current, owned) => return None,
        MemberState::Unrevoked => current.epoch.saturating_add(1),
        MemberState::Stable | MemberState::Unreleased => current.epoch,
    };
    let mut next = CurrentTasks {
        previous_epoch: current.epoch,
        ..CurrentTasks::default()
    };
    for (task, &role) in &current.assigned {
        let kept_as = target.get(task).map(|wanted| {
            if *wanted == role {
                role
            } else {
                TaskRole::Standby
            }
        });
        next.assigned
            .extend(kept_as.map(|role| (task.clone(), role)));
        if kept_as != Some(role) {
            next.revoking.insert(task.clone(), role);
        }
    }
    if is_revoking(&next, owned) {
        (next.state, next.epoch) = (MemberState::Unrevoked, epoch_while_revoking);
    } else {
        (next.state, next.epoch) = (MemberState::Stable, target_epoch);
        next.revoking.clear();
        for (task, role) in target {
            if next.assigned.get(task) != Some(role) && is_blocked(task, *role) {
                next.state = MemberState::Unreleased;
            } else {
                next.assigned.insert(task.clone(), *role);
            }
        }
    }
    for (task, role) in next.assigned.iter().chain(&next.revoking) {
        if *role == TaskRole::Active {
            let is_kept = current.assigned.get(task) == Some(role);
            let since = current.active_since.get(task).filter(|_| is_kept);
            next.active_since
                .insert(task.clone(), *since.unwrap_or(&target_epoch));
        }
    }
    // A member that still waits keeps its previous epoch, because a response may get lost.
    let has_moved = (next.epoch, next.state, &next.assigned)
        != (current.epoch, current.state, &current.assigned);
    has_moved.then_some(next)
}

/// Whether a member has not yet shown that it gave up the tasks that it must revoke. The role that
/// it lists can be an older one, if an answer was lost.
fn is_revoking(tasks: &CurrentTasks, owned: Option<&Tasks>) -> bool {
    tasks.revoking.keys().any(|task| {
        owned.is_none_or(|owned| {
            owned.contains_key(task) && owned.get(task) != tasks.assigned.get(task)
        })
    })
}
