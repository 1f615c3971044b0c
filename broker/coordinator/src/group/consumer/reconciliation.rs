//! Leads a member to its target assignment: first it revokes partitions, then it gets new ones as
//! they become free. So a partition has one owner at any time (rule single-owner).

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ids::TopicId;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};

use super::{ConsumerGroup, Member, PartitionId, Record, partitions_of};
use crate::group::classic::millis;
use crate::group::modern::{ModernContext, ModernTimer};
use crate::group::records::consumer::{CurrentAssignment, PartitionEpochs};
use crate::group::records::{Assignment, MemberState};

impl ConsumerGroup {
    /// Takes the member's next step. `owned` are the partitions that it lists, if it lists them.
    pub(super) fn reconcile(
        &mut self,
        cx: &mut ModernContext<'_>,
        id: &Arc<str>,
        owned: Option<&Assignment>,
        has_new_subscription: bool,
    ) {
        let Member {
            metadata, current, ..
        } = &self.members[id];
        let is_revoking = still_owns(owned, &current.pending_revocation);
        let is_at_target =
            current.state == MemberState::Stable && current.epoch == self.target_metadata.epoch;
        if (is_revoking || is_at_target) && !has_new_subscription {
            return;
        }
        // The target may be older than the subscription.
        let subscribed = self.subscriptions.topics_of(metadata, cx.image);
        let subscribed: BTreeSet<_> = subscribed.map(|topic| topic.id).collect();
        let next = if is_revoking {
            revoke_unsubscribed(current, &subscribed)
        } else {
            let target = partitions_of(self.target_of(id));
            let target = target.filter(|(topic, _)| subscribed.contains(topic));
            self.next_assignment(current, &target.collect(), owned)
        };
        if next != *current {
            self.write(cx, Record::Current(id.clone(), Some(next)));
            self.update_revocation_timer(cx, id);
        }
    }

    /// The next assignment of a member that has revoked all that it was asked to.
    fn next_assignment(
        &self,
        current: &CurrentAssignment,
        target: &BTreeSet<PartitionId>,
        owned: Option<&Assignment>,
    ) -> CurrentAssignment {
        let (kept, lost): (PartitionEpochs, PartitionEpochs) = current
            .assigned
            .iter()
            .partition(|(partition, _)| target.contains(partition));
        let mut next = CurrentAssignment {
            epoch: self.target_metadata.epoch,
            previous_epoch: current.epoch,
            state: MemberState::Stable,
            assigned: kept,
            pending_revocation: PartitionEpochs::new(),
        };
        #[cfg(any(test, feature = "testing"))]
        let lost = if is_planted(PlantedBug::AssignedBeforeRevoked) {
            PartitionEpochs::new()
        } else {
            lost
        };
        if still_owns(owned, &lost) {
            return CurrentAssignment {
                epoch: current.epoch,
                state: MemberState::Unrevoked,
                pending_revocation: lost,
                ..next
            };
        }
        for partition in target {
            if self.has_other_owner(current, partition) {
                next.state = MemberState::Unreleased;
            } else {
                next.assigned.entry(*partition).or_insert(next.epoch);
            }
        }
        next
    }

    /// Whether a partition belongs to another member than the one with this assignment.
    pub(super) fn has_other_owner(
        &self,
        current: &CurrentAssignment,
        partition: &PartitionId,
    ) -> bool {
        self.owners.contains(partition)
            && !current.assigned.contains_key(partition)
            && !current.pending_revocation.contains_key(partition)
    }

    /// Starts the rebalance timeout of a member that has to revoke partitions, and ends that of any
    /// other member.
    pub(super) fn update_revocation_timer(&self, cx: &mut ModernContext<'_>, id: &Arc<str>) {
        let (member, timer) = (&self.members[id], ModernTimer::Rebalance(id.clone()));
        if member.current.pending_revocation.is_empty() {
            cx.cancel_timer(timer);
        } else {
            cx.set_timer(timer, millis(member.metadata.rebalance_timeout_ms));
        }
    }
}

/// Whether a member may still use one of `partitions`. If it lists nothing, nothing has changed.
fn still_owns(owned: Option<&Assignment>, partitions: &PartitionEpochs) -> bool {
    !partitions.is_empty()
        && owned.is_none_or(|owned| partitions_of(owned).any(|it| partitions.contains_key(&it)))
}

fn revoke_unsubscribed(
    current: &CurrentAssignment,
    subscribed: &BTreeSet<TopicId>,
) -> CurrentAssignment {
    let (assigned, mut pending_revocation): (PartitionEpochs, PartitionEpochs) = current
        .assigned
        .iter()
        .partition(|((topic, _), _)| subscribed.contains(topic));
    pending_revocation.extend(&current.pending_revocation);
    CurrentAssignment {
        assigned,
        pending_revocation,
        ..*current
    }
}
