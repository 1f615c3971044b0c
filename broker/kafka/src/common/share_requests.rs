//! What the APIs of share groups have in common, above all the acknowledgements that ShareFetch
//! and ShareAcknowledge carry.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_base::security::acl::AclOperation;
use chronik_core::metadata::{Feature, Image};
use chronik_core::stream::Partition;
use chronik_protocol::fields::{CurrentLeader, NodeEndpoint, TopicRef};
use chronik_protocol::share_fetch::TopicIdPartition;
use chronik_protocol::{ErrorCode, Uuid};
use futures::future::join_all;

use super::errors::ApiError;
use super::replica_lookup::{current_leader, find_replica};
use crate::authorization::denial;
use crate::share_partition::{
    AcknowledgeType, Acknowledgement, ShareError, ShareOptions, SharePartition, ShareSessionKey,
};
use crate::{Broker, RequestContext};

/// As in Kafka: the length of a UUID.
pub(crate) const MAX_MEMBER_ID_CHARS: usize = 36;
/// For one partition. It never has as many records in flight.
const MAX_ACKNOWLEDGEMENTS: usize = 100_000;

/// The acknowledgements of a request. `None` for a partition whose batches are invalid.
pub(crate) type Acknowledgements = BTreeMap<TopicIdPartition, Option<Vec<Acknowledgement>>>;

/// Fails if `share.version` is 0.
pub(crate) fn check_enabled(context: &RequestContext) -> Result<(), ErrorCode> {
    match context
        .broker
        .metadata
        .image()
        .feature_level(Feature::Share)
    {
        0 => Err(ErrorCode::UnsupportedVersion),
        _ => Ok(()),
    }
}

pub(crate) fn existing_partition(image: &Image, topic: &str, index: i32) -> Option<TopicPartition> {
    let id = TopicPartition {
        topic: image.topic(topic)?.id,
        partition: index.try_into().ok()?,
    };
    image.partition(&id).map(|_| id)
}

pub(crate) fn topic_id_or_zero(image: &Image, topic: &str) -> Uuid {
    Uuid::from_bytes(image.topic(topic).map_or([0; 16], |it| it.id.to_bytes()))
}

impl From<ShareError> for ApiError {
    fn from(error: ShareError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

/// The member that sent a ShareFetch or ShareAcknowledge request.
pub(crate) struct ShareMember<'a> {
    context: &'a RequestContext,
    pub broker: &'a Broker,
    pub key: ShareSessionKey,
    pub options: ShareOptions,
}

impl<'a> ShareMember<'a> {
    pub(crate) fn new(
        context: &'a RequestContext,
        group: Option<&str>,
        member: Option<&str>,
    ) -> Result<Self, ErrorCode> {
        check_enabled(context)?;
        let group = group.ok_or(ErrorCode::InvalidRequest)?;
        context
            .access()
            .authorize_group(AclOperation::Read, group)?;
        let member = member.filter(|id| (1..=MAX_MEMBER_ID_CHARS).contains(&id.chars().count()));
        let member = member.ok_or(ErrorCode::InvalidRequest)?;
        let broker = &*context.broker;
        Ok(Self {
            context,
            broker,
            key: ShareSessionKey {
                group: group.into(),
                member: member.into(),
            },
            options: ShareOptions::of(&broker.settings, &broker.metadata.image(), group),
        })
    }

    pub(crate) fn lock_timeout_ms(&self) -> i32 {
        self.options.limits.lock_duration.as_millis() as i32
    }

    /// Checks that the member may read the topic of a partition.
    fn authorize(&self, id: TopicIdPartition) -> Result<(), ApiError> {
        let access = self.context.access();
        access
            .authorize_topic_ref(AclOperation::Read, &topic_ref(id))
            .map_err(denial)
    }

    /// Checks the group and the topic of a partition, for a request that has waited.
    pub(crate) fn authorize_again(&self, id: TopicIdPartition) -> Result<(), ApiError> {
        let access = self.context.access();
        // Clients expect the error of a group only for the whole request.
        let group = access.authorize_group(AclOperation::Read, &self.key.group);
        group.map_err(|_| denial(ErrorCode::TopicAuthorizationFailed))?;
        self.authorize(id)
    }

    pub(crate) fn replica(&self, id: TopicIdPartition) -> Result<Arc<Partition>, ApiError> {
        self.authorize(id)?;
        find_replica(self.broker, &topic_ref(id), id.index).map_err(ApiError::without_message)
    }

    pub(crate) fn partition(&self, id: TopicIdPartition) -> Result<Arc<SharePartition>, ApiError> {
        let replica = self.replica(id)?;
        Ok(self
            .broker
            .shares
            .open(&self.key.group, replica, self.options)?)
    }

    /// Applies acknowledgements at once. The future resolves when all are stored or have failed.
    pub(crate) fn acknowledge(
        &self,
        acknowledgements: Acknowledgements,
    ) -> impl Future<Output = Vec<(TopicIdPartition, Result<(), ApiError>)>> + use<> {
        let started: Vec<_> = acknowledgements
            .into_iter()
            .map(|(id, acknowledgements)| {
                let written = self.partition(id).and_then(|partition| {
                    let valid = acknowledgements
                        .ok_or(ApiError::without_message(ErrorCode::InvalidRequest))?;
                    Ok(partition.acknowledge(&self.key.member, &valid)?)
                });
                (id, written)
            })
            .collect();
        join_all(started.into_iter().map(|(id, written)| async move {
            match written {
                Ok(written) => (id, written.await.map_err(ApiError::from)),
                Err(error) => (id, Err(error)),
            }
        }))
    }

    /// The leader to go to after an error, if the error is that of a wrong node (KIP-951).
    pub(crate) fn new_leader(
        &self,
        id: TopicIdPartition,
        error: &ApiError,
        endpoints: &mut Vec<NodeEndpoint>,
    ) -> Option<CurrentLeader> {
        (error.code == ErrorCode::NotLeaderOrFollower).then(|| {
            current_leader(
                &self.broker.metadata.image(),
                &self.context.session.listener,
                &topic_ref(id),
                id.index,
                endpoints,
            )
        })
    }
}

fn topic_ref(id: TopicIdPartition) -> TopicRef {
    TopicRef::Id(Uuid::from_bytes(id.topic))
}

/// Reads the batches of one partition, each given by its first offset, its last offset and its
/// types. A batch has one type, or one for each offset. Returns `None` if a batch is invalid.
pub(crate) fn read_acknowledgements<'a>(
    batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
    may_renew: bool,
) -> Option<Vec<Acknowledgement>> {
    let mut read: Vec<Acknowledgement> = Vec::new();
    for (first, last, types) in batches {
        let previous = read.last().map_or(-1, |it| it.last_offset);
        if !(previous..=last).contains(&first) {
            return None;
        }
        let count = last.checked_add(1)?.checked_sub(first)?;
        if types.len() != 1 && types.len() as i64 != count {
            return None;
        }
        let offsets_per_type = count / types.len() as i64;
        let mut first_offset = first;
        for run in types.chunk_by(i8::eq) {
            let kind = *AcknowledgeType::ALL.get(usize::try_from(run[0]).ok()?)?;
            if (kind == AcknowledgeType::Renew && !may_renew) || read.len() == MAX_ACKNOWLEDGEMENTS
            {
                return None;
            }
            let end = first_offset + run.len() as i64 * offsets_per_type;
            read.push(Acknowledgement {
                first_offset,
                last_offset: end - 1,
                kind,
            });
            first_offset = end;
        }
    }
    Some(read)
}

#[cfg(test)]
mod tests {
    use super::AcknowledgeType::{Accept, Gap, Reject};
    use super::*;

    #[test]
    fn a_batch_has_one_type_or_one_for_each_offset() {
        let batches = [(0, 4, &[1][..]), (7, 9, &[3, 3, 0])];
        let read = read_acknowledgements(batches.into_iter(), false).expect("they are valid");
        let read: Vec<_> = read
            .iter()
            .map(|it| (it.first_offset, it.last_offset, it.kind))
            .collect();
        assert_eq!(read, [(0, 4, Accept), (7, 8, Reject), (9, 9, Gap)]);
        for invalid in [
            (3, 5, &[1][..]),
            (6, 5, &[1]),
            (5, 5, &[]),
            (5, 7, &[1, 1]),
            (5, 5, &[-1]),
            (5, 5, &[4]),
            (5, 5, &[5]),
            (5, i64::MAX, &[1]),
        ] {
            assert_eq!(
                read_acknowledgements([batches[0], invalid].into_iter(), false),
                None,
                "{invalid:?}"
            );
        }
    }
}
