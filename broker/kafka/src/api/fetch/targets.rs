//! The partitions that a Fetch request reads, and their order in the response.

use std::sync::Arc;

use chronik_base::security::acl::AclOperation;
use chronik_core::stream::Partition;
use chronik_protocol::ErrorCode;
use chronik_protocol::fetch::{FetchPartition, FetchedPartitions, PartitionData};

use crate::RequestContext;
use crate::common::replica_lookup::find_replica;
use crate::session::OrderedFetch;

/// A partition of the request, with its replica on this node.
pub(super) struct FetchTarget {
    pub(super) requested: OrderedFetch,
    pub(super) replica: Result<Arc<Partition>, ErrorCode>,
}

pub(super) struct FetchTargets<'a> {
    context: &'a RequestContext,
    /// In the order in which they are read.
    pub(super) found: Vec<FetchTarget>,
    /// Unknown and forbidden partitions. They do not end the wait for the others.
    unknown: FetchedPartitions,
}

impl<'a> FetchTargets<'a> {
    pub(super) fn new(context: &'a RequestContext, partitions: Vec<OrderedFetch>) -> Self {
        let mut targets = Self {
            context,
            found: Vec::new(),
            unknown: Vec::new(),
        };
        targets.add(partitions);
        targets
    }

    /// Finds the replicas of more partitions, which are read after the others. Returns whether all are
    /// known and allowed.
    pub(super) fn add(&mut self, mut partitions: Vec<OrderedFetch>) -> bool {
        let (access, unknown) = (self.context.access(), self.unknown.len());
        partitions.sort_unstable_by_key(|it| it.position);
        self.found.reserve(partitions.len());
        for requested in partitions {
            let FetchPartition { topic, index, .. } = &requested.fetch;
            let allowed = access.authorize_topic_ref(AclOperation::Read, topic);
            match allowed.and_then(|()| find_replica(&self.context.broker, topic, *index)) {
                Err(
                    error @ (ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::UnknownTopicId
                    | ErrorCode::TopicAuthorizationFailed),
                ) => self
                    .unknown
                    .push((topic.clone(), unreadable(*index, error))),
                replica => self.found.push(FetchTarget { requested, replica }),
            }
        }
        self.unknown.len() == unknown
    }

    /// Orders what was `read` of the targets by their positions. With the complete `list` of the
    /// request, adds its idle partitions. As in Kafka, unknown and forbidden partitions come last.
    pub(super) fn into_response(
        self,
        read: FetchedPartitions,
        list: Option<&[FetchPartition]>,
        idle_data: impl Fn(&FetchPartition) -> Option<PartitionData>,
    ) -> FetchedPartitions {
        let positions = self.found.iter().map(|it| it.requested.position);
        let mut read: Vec<_> = positions.zip(read).collect();
        read.sort_by_key(|(position, _)| *position);
        let mut read = read.into_iter().peekable();
        let mut response = Vec::with_capacity(list.map_or(read.len(), <[_]>::len));
        for (fetch, position) in list.unwrap_or_default().iter().zip(0..) {
            if let Some((_, partition)) = read.next_if(|(next, _)| *next == position) {
                response.push(partition);
            } else if let Some(data) = idle_data(fetch) {
                response.push((fetch.topic.clone(), data));
            }
        }
        response.extend(read.map(|(_, partition)| partition));
        response.extend(self.unknown);
        response
    }
}

/// As in Kafka, an unknown or forbidden partition has an empty list of aborted transactions.
pub(super) fn unreadable(index: i32, error: ErrorCode) -> PartitionData {
    PartitionData {
        aborted: Some(Vec::new()),
        ..PartitionData::without_records(index, error)
    }
}
