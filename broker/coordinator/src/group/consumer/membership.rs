//! Members of either protocol join, change and leave.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_protocol::ErrorCode;

use super::regex::{RegexMatcher, TopicFilter};
use super::{ConsumerGroup, Record, member_tombstones};
use crate::group::classic::millis;
use crate::group::modern::{GroupError, JOIN_EPOCH, ModernContext, ModernTimer};
use crate::group::records::Assignment;
use crate::group::records::consumer::{ConsumerMemberMetadata, CurrentAssignment};

/// The size of a topic, and of each of its partitions, in the record of a current assignment.
const TOPIC_BYTES: usize = 24;
const PARTITION_BYTES: usize = 8;

/// What a heartbeat or a JoinGroup request says about its member.
pub(super) struct MemberUpdate<'a> {
    pub id: &'a Arc<str>,
    /// The static member whose place it takes.
    pub replaced: Option<Arc<str>>,
    pub metadata: ConsumerMemberMetadata,
    /// `None` if the member's partitions have not changed.
    pub owned: Option<&'a Assignment>,
    pub topic_filter: Option<TopicFilter>,
}

/// The member id of a request, or a new one if the request has none.
pub(super) fn given_or_new_id(cx: &mut ModernContext<'_>, given: &Arc<str>) -> Arc<str> {
    if given.is_empty() {
        URL_SAFE_NO_PAD.encode((cx.new_id)()).into()
    } else {
        given.clone()
    }
}

pub(super) fn cancel_timers(cx: &mut ModernContext<'_>, member: &Arc<str>) {
    cx.cancel_timer(ModernTimer::Session(member.clone()));
    cx.cancel_timer(ModernTimer::Rebalance(member.clone()));
}

impl ConsumerGroup {
    /// Adds or updates a member, and takes its next step towards the target assignment. Changes
    /// nothing if it fails.
    pub(super) fn update_member(
        &mut self,
        cx: &mut ModernContext<'_>,
        update: MemberUpdate<'_>,
    ) -> Result<(), GroupError> {
        let MemberUpdate {
            id,
            replaced,
            metadata,
            owned,
            topic_filter,
        } = update;
        let former = self
            .members
            .get(replaced.as_ref().unwrap_or(id))
            .map(|member| &member.metadata);
        let has_new_subscription = match former {
            Some(former) => former.topics != metadata.topics || former.regex != metadata.regex,
            None => !metadata.topics.is_empty() || !metadata.regex.is_empty(),
        };
        let mut needs_epoch = false;
        if replaced.is_some() || former != Some(&metadata) {
            self.admit_subscription(cx, id, &metadata)?;
            let (assignor, size) = (self.assignor(cx), self.members.len());
            match replaced {
                Some(replaced) => self.replace_member(cx, &replaced, id, metadata),
                None => self.write(cx, Record::Member(id.clone(), Some(metadata.into()))),
            }
            // The group shrinks if one of its members takes the place of another.
            needs_epoch =
                has_new_subscription || self.assignor(cx) != assignor || self.members.len() < size;
        }
        self.set_topic_filter(id, topic_filter);
        if needs_epoch {
            self.raise_epoch(cx);
        }
        self.update_target(cx);
        self.reconcile(cx, id, owned, has_new_subscription);
        self.renew_session(cx, id);
        Ok(())
    }

    /// Checks that the group can take a subscription, and keeps the matcher of a new expression.
    fn admit_subscription(
        &mut self,
        cx: &ModernContext<'_>,
        id: &Arc<str>,
        metadata: &ConsumerMemberMetadata,
    ) -> Result<(), GroupError> {
        let mut new_matcher = None;
        let mut topics: Vec<_> = self.subscriptions.topics_of(metadata, cx.image).collect();
        if !metadata.regex.is_empty() && !self.subscriptions.regexes.contains(&metadata.regex) {
            let matcher = new_matcher.insert(RegexMatcher::new(&metadata.regex)?);
            topics.extend(
                matcher
                    .topics(cx.image)
                    .iter()
                    .filter_map(|name| cx.image.topic(name)),
            );
        }
        // A member that is alone gets all these partitions, in one record.
        let sizes = topics
            .iter()
            .map(|topic| TOPIC_BYTES + topic.partitions.len() * PARTITION_BYTES);
        if sizes.sum::<usize>() > cx.max_write_bytes
            || !self.fits_into_batch(
                cx,
                Record::Member(id.clone(), Some(metadata.clone().into())),
            )
        {
            let message = "The subscription exceeds max.message.bytes of __consumer_offsets.";
            return Err(GroupError::new(ErrorCode::InvalidRequest, message));
        }
        self.matchers
            .extend(new_matcher.map(|matcher| (metadata.regex.clone(), matcher)));
        Ok(())
    }

    /// Hands the partitions and the target of a static member to its successor.
    fn replace_member(
        &mut self,
        cx: &mut ModernContext<'_>,
        replaced: &Arc<str>,
        id: &Arc<str>,
        metadata: ConsumerMemberMetadata,
    ) {
        let target = self.target_of(replaced).clone();
        let current = CurrentAssignment {
            epoch: JOIN_EPOCH,
            previous_epoch: JOIN_EPOCH,
            ..self.members[replaced].current.clone()
        };
        self.remove_member(cx, replaced);
        self.write(cx, Record::Member(id.clone(), Some(metadata.into())));
        self.write(cx, Record::Target(id.clone(), Some(target)));
        self.write(cx, Record::Current(id.clone(), Some(current)));
    }

    /// Removes a member, which frees its partitions. The caller has to raise the group epoch.
    pub(super) fn remove_member(&mut self, cx: &mut ModernContext<'_>, id: &Arc<str>) {
        for tombstone in member_tombstones(id) {
            self.write(cx, tombstone);
        }
        cancel_timers(cx, id);
    }

    pub(super) fn renew_session(&self, cx: &mut ModernContext<'_>, id: &Arc<str>) {
        let timeout_ms = match &self.members[id].metadata.classic {
            Some(classic) => classic.session_timeout_ms,
            None => cx.config.consumer_session_timeout_ms,
        };
        cx.set_timer(ModernTimer::Session(id.clone()), millis(timeout_ms));
    }
}
