//! A classic group becomes a consumer group and back, while its members consume. Each change is one
//! batch of records (rule group-migration).

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_config::BrokerConfig;
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;

use super::consumer_protocol::{
    PROTOCOL_TYPE, preferred, read_assignment, read_subscription, write_assignment,
};
use super::membership::cancel_timers;
use super::{
    ConsumerGroup, ConsumerHeartbeatRequest, ConsumerHeartbeatResponse, Member, PartitionId,
    Record, assignment_of, partitions_of,
};
use crate::group::classic::{ClassicGroup, ClassicGroupState};
use crate::group::modern::{
    GroupError, ModernContext, ModernGroup as _, ModernMember, ReplayedGroup as _,
};
use crate::group::records::consumer::{
    ClassicMemberMetadata, ConsumerGroupMetadata, ConsumerMemberMetadata, CurrentAssignment,
};
use crate::group::records::{
    CoordinatorRecord, GroupMetadataValue, MemberMetadata, TargetMetadata,
};

pub(super) fn allows_upgrade(broker: &BrokerConfig) -> bool {
    allows(broker, "upgrade")
}

pub(super) fn allows_downgrade(broker: &BrokerConfig) -> bool {
    allows(broker, "downgrade")
}

fn allows(broker: &BrokerConfig, direction: &str) -> bool {
    let policy = &broker.group_consumer_migration_policy;
    policy.eq_ignore_ascii_case(direction) || policy.eq_ignore_ascii_case("bidirectional")
}

fn size_of_all(records: &[CoordinatorRecord]) -> usize {
    records.iter().map(CoordinatorRecord::size).sum()
}

impl ConsumerGroup {
    /// Builds the group that replaces a classic one, and lets the member of `request` join it.
    /// Changes nothing if it fails.
    pub(crate) fn upgrade(
        cx: &mut ModernContext<'_>,
        classic: &mut ClassicGroup,
        request: &ConsumerHeartbeatRequest,
    ) -> Result<(Self, ConsumerHeartbeatResponse), GroupError> {
        let mut group = Self::new(classic.id().clone());
        let converted = group.convert(cx, classic).map_err(|reason| {
            let message = format!(
                "The classic group {} cannot become a consumer group: {reason}.",
                classic.id()
            );
            GroupError::new(ErrorCode::GroupIdNotFound, message)
        });
        let response = converted
            .and_then(|()| group.heartbeat(cx, request))
            .inspect_err(|_| cx.records.clear())?;
        classic.dissolve(cx.timers);
        group.on_loaded(cx);
        tracing::info!(group = %group.id, "a classic group becomes a consumer group");
        Ok((group, response))
    }

    /// Writes the records that turn `classic` into this group. The error says why that is impossible.
    fn convert(
        &mut self,
        cx: &mut ModernContext<'_>,
        classic: &ClassicGroup,
    ) -> Result<(), &'static str> {
        if !allows_upgrade(cx.broker) {
            return Err("group.consumer.migration.policy does not allow it");
        }
        if !classic.uses_consumer_protocol() {
            return Err("its members are not consumers");
        }
        if classic.member_count() > cx.broker.group_consumer_max_size as usize {
            return Err("it has more members than group.consumer.max.size");
        }
        cx.records.extend(classic.tombstone());
        let epoch = classic.generation();
        let mut partitions = self.convert_members(cx, classic)?;
        for member in classic.members() {
            let owned = partitions.remove(&member.id).unwrap_or_default();
            let current = CurrentAssignment {
                epoch,
                previous_epoch: epoch,
                assigned: owned.iter().map(|partition| (*partition, epoch)).collect(),
                ..CurrentAssignment::default()
            };
            self.write(
                cx,
                Record::Target(member.id.clone(), Some(assignment_of(&owned))),
            );
            self.write(cx, Record::Current(member.id.clone(), Some(current)));
        }
        // A hash that does not match causes the next epoch, with a new assignment.
        let hash = self.look_up_topics(cx);
        let is_settled =
            classic.state() == ClassicGroupState::Stable && self.is_all_assigned(cx.image, classic);
        let metadata_hash = if is_settled { hash } else { !hash };
        self.write(
            cx,
            Record::Metadata(Some(ConsumerGroupMetadata {
                epoch,
                metadata_hash,
            })),
        );
        self.write(
            cx,
            Record::TargetMetadata(Some(TargetMetadata {
                epoch,
                timestamp_ms: 0,
            })),
        );
        if size_of_all(cx.records) > cx.max_write_bytes {
            return Err("its records exceed max.message.bytes of __consumer_offsets");
        }
        Ok(())
    }

    /// Writes the metadata of the members, and returns the partitions of each.
    ///
    /// During a rebalance, a cooperative consumer owns partitions that its assignment lacks. So it
    /// also gets those that it listed when it joined, unless they are assigned to another member.
    fn convert_members(
        &mut self,
        cx: &mut ModernContext<'_>,
        classic: &ClassicGroup,
    ) -> Result<BTreeMap<Arc<str>, Vec<PartitionId>>, &'static str> {
        let mut owners = BTreeMap::new();
        for member in classic.members() {
            let (_, subscription) = preferred(&member.protocols);
            let subscription = read_subscription(subscription, cx.image)
                .map_err(|_| "a member's subscription is malformed")?;
            let assignment = read_assignment(member.assignment.clone(), cx.image)
                .map_err(|_| "a member's assignment is malformed")?;
            if assignment.has_user_data {
                return Err("its assignor sends user data; change to a standard assignor first");
            }
            owners.extend(
                partitions_of(&assignment.partitions).map(|partition| (partition, &member.id)),
            );
            for partition in partitions_of(&subscription.owned) {
                owners.entry(partition).or_insert(&member.id);
            }
            let metadata = ConsumerMemberMetadata {
                instance_id: member.instance_id.clone(),
                rack_id: subscription.rack_id,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topics: subscription.topics,
                rebalance_timeout_ms: member.rebalance_timeout.as_millis() as i32,
                classic: Some(ClassicMemberMetadata {
                    session_timeout_ms: member.session_timeout.as_millis() as i32,
                    protocols: member.protocols.clone(),
                }),
                ..ConsumerMemberMetadata::default()
            };
            self.write(cx, Record::Member(member.id.clone(), Some(metadata.into())));
        }
        let mut partitions: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (partition, owner) in owners {
            partitions.entry(owner.clone()).or_default().push(partition);
        }
        Ok(partitions)
    }

    /// Whether the leader of `classic` has assigned as many partitions as the subscribed topics have.
    fn is_all_assigned(&self, image: &Image, classic: &ClassicGroup) -> bool {
        let assignments = classic
            .members()
            .flat_map(|member| read_assignment(member.assignment.clone(), image));
        let assigned: usize = assignments
            .map(|it| partitions_of(&it.partitions).count())
            .sum();
        let topics = self
            .subscriptions
            .topics
            .iter()
            .filter_map(|name| image.topic(name));
        assigned == topics.map(|topic| topic.partitions.len()).sum::<usize>()
    }

    /// Writes the records that replace this group by a classic one, and returns that group. `None`
    /// if a member uses the consumer protocol, or if the group has to stay as it is.
    pub(crate) fn downgrade(&self, cx: &mut ModernContext<'_>) -> Option<ClassicGroup> {
        if !self.members.values().all(Member::is_classic)
            || !allows_downgrade(cx.broker)
            || self.members.len() > cx.broker.group_max_size as usize
        {
            return None;
        }
        let value = self.classic_record(cx)?;
        let mut records = self.tombstones();
        records.push(CoordinatorRecord::Group {
            group: self.id.clone(),
            value: Some(value.clone()),
        });
        if size_of_all(cx.records) + size_of_all(&records) > cx.max_write_bytes {
            return None;
        }
        cx.records.extend(records);
        let mut group = ClassicGroup::from_record(self.id.clone(), value);
        for (id, member) in &self.members {
            cancel_timers(cx, id);
            if let Some(classic) = &member.metadata.classic {
                group.restore_protocols(id, classic.protocols.clone());
            }
        }
        tracing::info!(group = %self.id, "a consumer group becomes a classic group");
        Some(group)
    }

    /// The record of this group as a classic one. If it has to rebalance, the record has no leader.
    fn classic_record(&self, cx: &ModernContext<'_>) -> Option<GroupMetadataValue> {
        let (first_id, first) = self.members.first_key_value()?;
        let mut protocols = first.metadata.classic.as_ref()?.protocols.iter();
        let (protocol, _) = protocols.find(|(name, _)| self.classic_members_support(name))?;
        let members = self.members.iter().map(
            |(
                id,
                Member {
                    metadata, current, ..
                },
            )| {
                let classic = metadata.classic.as_ref()?;
                let (_, subscription) = classic
                    .protocols
                    .iter()
                    .find(|(name, _)| name == protocol)?;
                Some(MemberMetadata {
                    member_id: id.clone(),
                    instance_id: metadata.instance_id.clone(),
                    client_id: metadata.client_id.clone(),
                    client_host: metadata.client_host.clone(),
                    rebalance_timeout_ms: metadata.rebalance_timeout_ms,
                    session_timeout_ms: classic.session_timeout_ms,
                    subscription: subscription.clone(),
                    // Not its target: an upgrade may follow at once, and must know the real owners.
                    assignment: write_assignment(
                        &assignment_of(current.owned()),
                        subscription,
                        cx.image,
                    ),
                })
            },
        );
        Some(GroupMetadataValue {
            protocol_type: PROTOCOL_TYPE.into(),
            generation: self.target_metadata.epoch,
            protocol: Some(protocol.clone()),
            leader: (!self.is_target_outdated() && self.is_reconciled()).then(|| first_id.clone()),
            state_timestamp_ms: Some(cx.now.wall_ms),
            members: members.collect::<Option<_>>()?,
        })
    }
}
