//! ShareGroupHeartbeat: members join and leave, and learn their partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ids::TopicId;
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;

use super::assignor::{Subscriber, assign};
use super::{ShareGroup, StateChange, member_tombstones};
use crate::group::millis;
use crate::group::modern::{
    GroupError, JOIN_EPOCH, LEAVE_EPOCH, ModernContext, ModernTimer, is_assignment_due,
    metadata_hash,
};
use crate::group::records::share::{
    ShareAssignment, ShareGroupMetadata, ShareGroupRecord, ShareMemberMetadata,
};
use crate::group::records::{Assignment, TargetMetadata};

/// `None` means unchanged.
#[derive(Debug, Clone, Default)]
pub struct ShareHeartbeatRequest {
    pub member_id: Arc<str>,
    pub epoch: i32,
    pub rack_id: Option<Arc<str>>,
    pub topics: Option<BTreeSet<Arc<str>>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
}

#[derive(Debug, Default)]
pub struct ShareHeartbeatResponse {
    pub epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// `None` if the member knows it.
    pub assignment: Option<Assignment>,
    /// What has to be done before further partitions can be assigned.
    pub state_change: Option<StateChange>,
}

pub(super) fn renew_session(cx: &mut ModernContext<'_>, member: &Arc<str>) {
    let timeout = millis(cx.config.share_session_timeout_ms);
    cx.set_timer(ModernTimer::Session(member.clone()), timeout);
}

fn topic_ids(image: &Image, member: &ShareMemberMetadata) -> BTreeSet<TopicId> {
    let topics = member.topics.iter().filter_map(|name| image.topic(name));
    topics.map(|topic| topic.id).collect()
}

impl ShareGroup {
    pub fn heartbeat(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &ShareHeartbeatRequest,
    ) -> Result<ShareHeartbeatResponse, GroupError> {
        let id = &request.member_id;
        self.check_member(cx, request)?;
        if request.epoch == LEAVE_EPOCH {
            self.remove_member(cx, id);
            return Ok(ShareHeartbeatResponse {
                epoch: LEAVE_EPOCH,
                ..ShareHeartbeatResponse::default()
            });
        }
        let has_new_topics = self.update_member(cx, request)?;
        let mut state_change = None;
        if has_new_topics || self.checked_image != Some(cx.image.revision()) {
            if has_new_topics || self.is_epoch_outdated(cx.image) {
                self.bump_epoch(cx);
            }
            state_change = self.initialize_missing_state(cx);
        }
        let last = self.target_metadata;
        if last.epoch < self.metadata.epoch
            && is_assignment_due(
                last.timestamp_ms,
                cx.config.share_assignment_interval_ms,
                cx.now,
            )
        {
            self.update_targets(cx);
        }
        // A member with its previous epoch has missed the response that changed it.
        let before = self
            .assignments
            .get(id)
            .filter(|it| it.epoch == request.epoch);
        let known = before
            .map(|it| it.partitions.clone())
            .filter(|_| request.topics.is_none());
        let current = self.reconcile(cx, id);
        renew_session(cx, id);
        Ok(ShareHeartbeatResponse {
            epoch: current.epoch,
            heartbeat_interval_ms: cx.config.share_heartbeat_interval_ms,
            assignment: Some(current.partitions).filter(|it| Some(it) != known.as_ref()),
            state_change,
        })
    }

    fn check_member(
        &self,
        cx: &ModernContext<'_>,
        request: &ShareHeartbeatRequest,
    ) -> Result<(), GroupError> {
        let (id, epoch) = (&request.member_id, request.epoch);
        if !self.members.contains_key(id) {
            if epoch != JOIN_EPOCH {
                let message = format!("Member {id} is not a member of group {}.", self.id);
                return Err(GroupError::new(ErrorCode::UnknownMemberId, message));
            }
            if self.is_resetting && self.is_changing_state(cx) {
                // A leader looks for a new state only at the member's first fetch.
                let message = "The offsets of the group are being reset.";
                return Err(GroupError::new(
                    ErrorCode::CoordinatorLoadInProgress,
                    message,
                ));
            }
            let most = cx.broker.group_share_max_size;
            if self.members.len() >= most as usize {
                let message = format!("The group is full: group.share.max.size is {most}.");
                return Err(GroupError::new(ErrorCode::GroupMaxSizeReached, message));
            }
        }
        let current = self.assignments.get(id);
        if epoch > JOIN_EPOCH
            && current.is_none_or(|it| epoch != it.epoch && epoch != it.previous_epoch)
        {
            let message = format!("{epoch} is not the epoch of the member. It has to join again.");
            return Err(GroupError::new(ErrorCode::FencedMemberEpoch, message));
        }
        Ok(())
    }

    /// Returns whether the member's subscription has changed.
    fn update_member(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &ShareHeartbeatRequest,
    ) -> Result<bool, GroupError> {
        let before = self.members.get(&request.member_id);
        let topics_before = before.map(|it| &it.topics);
        let member = ShareMemberMetadata {
            rack_id: request.rack_id.clone().or_else(|| before?.rack_id.clone()),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            topics: request
                .topics
                .as_ref()
                .or(topics_before)
                .cloned()
                .unwrap_or_default(),
        };
        let has_new_topics = topics_before != Some(&member.topics);
        if before != Some(&member) {
            let record = ShareGroupRecord::Member(request.member_id.clone(), Some(member));
            if self.record(record.clone()).size() > cx.max_write_bytes {
                return Err(GroupError::new(
                    ErrorCode::InvalidRequest,
                    "The subscription is too large to be stored.",
                ));
            }
            self.write(cx, record);
        }
        Ok(has_new_topics)
    }

    pub(super) fn remove_member(&mut self, cx: &mut ModernContext<'_>, id: &Arc<str>) {
        for tombstone in member_tombstones(id) {
            self.write(cx, tombstone);
        }
        cx.cancel_timer(ModernTimer::Session(id.clone()));
        self.bump_epoch(cx);
        if self.members.is_empty() {
            // The next member does not wait for the assignment interval.
            let empty = TargetMetadata {
                epoch: self.metadata.epoch,
                timestamp_ms: 0,
            };
            self.write(cx, ShareGroupRecord::TargetMetadata(Some(empty)));
        }
    }

    fn bump_epoch(&mut self, cx: &mut ModernContext<'_>) {
        let metadata = ShareGroupMetadata {
            epoch: self.metadata.epoch + 1,
            metadata_hash: metadata_hash(cx.image, self.subscribed_topics()),
        };
        self.write(cx, ShareGroupRecord::Metadata(Some(metadata)));
    }

    /// Whether topics have changed, or partitions were initialized after the last assignment.
    fn is_epoch_outdated(&self, image: &Image) -> bool {
        let mut assigned = Assignment::new();
        for (topic, partitions) in self.targets.values().flatten() {
            assigned.entry(*topic).or_default().extend(partitions);
        }
        metadata_hash(image, self.subscribed_topics()) != self.metadata.metadata_hash
            || (self.target_metadata.epoch >= self.metadata.epoch
                && assigned != self.assignable_partitions(image))
    }

    fn assignable_partitions(&self, image: &Image) -> Assignment {
        let partitions = |name| {
            let id = image.topic(name)?.id;
            Some((id, self.state_partitions.initialized.get(&id)?.1.clone()))
        };
        self.subscribed_topics()
            .into_iter()
            .filter_map(partitions)
            .collect()
    }

    fn update_targets(&mut self, cx: &mut ModernContext<'_>) {
        let (ids, subscribers): (Vec<_>, Vec<_>) = (self.members.iter())
            .map(|(id, member)| {
                let previous = self.targets.get(id).cloned().unwrap_or_default();
                (
                    id.clone(),
                    Subscriber {
                        topics: topic_ids(cx.image, member),
                        previous,
                    },
                )
            })
            .unzip();
        let targets = assign(&self.assignable_partitions(cx.image), &subscribers);
        for (id, target) in ids.into_iter().zip(targets) {
            if self.targets.get(&id) != Some(&target) {
                self.write(cx, ShareGroupRecord::Target(id, Some(target)));
            }
        }
        let metadata = TargetMetadata {
            epoch: self.metadata.epoch,
            timestamp_ms: cx.now.wall_ms,
        };
        self.write(cx, ShareGroupRecord::TargetMetadata(Some(metadata)));
        *cx.completed_rebalances += 1;
    }

    /// Gives a member its target, without topics that it has unsubscribed from since.
    fn reconcile(&mut self, cx: &mut ModernContext<'_>, id: &Arc<str>) -> ShareAssignment {
        let subscribed = topic_ids(cx.image, &self.members[id]);
        let mut partitions = self.targets.get(id).cloned().unwrap_or_default();
        partitions.retain(|topic, _| subscribed.contains(topic));
        let (before, epoch) = (self.assignments.get(id), self.target_metadata.epoch);
        let previous_epoch = before.map_or(JOIN_EPOCH, |it| {
            if it.epoch == epoch {
                it.previous_epoch
            } else {
                it.epoch
            }
        });
        let current = ShareAssignment {
            epoch,
            previous_epoch,
            partitions,
        };
        if before != Some(&current) {
            self.write(
                cx,
                ShareGroupRecord::Current(id.clone(), Some(current.clone())),
            );
        }
        current
    }
}
