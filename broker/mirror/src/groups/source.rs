//! Reads the groups of a source, which can be any Kafka from 2.1 on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicId;
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_client::admin::{describe_group, share_offsets};
use chronik_client::{BrokerConnection, ClientError, NetworkClient};
use chronik_config::check::ConfigOverrides;
use chronik_coordinator::group::OffsetKey;
use chronik_protocol::{ErrorCode, message};
use futures::{StreamExt as _, stream};
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::{
    DescribeConfigsRequest, DescribeGroupsRequest, ListGroupsRequest, OffsetFetchRequest,
    OffsetFetchResponse,
};

use super::error::GroupSyncError;
use super::plan::{Position, SourceGroup, SourceIds};

/// The first version of OffsetFetch with `require_stable`, and the last that names a single group.
const OFFSET_FETCH_VERSION: i16 = 7;
const MAX_CONCURRENT_BROKERS: usize = 32;
/// The type of a share group, and its protocol type.
const SHARE: &str = "share";
/// The version of DescribeGroups in Kafka 4.0, which is the first to have settings of groups.
const WITH_SETTINGS_VERSION: i16 = 6;
/// The codes of DescribeConfigs.
const GROUP_RESOURCE: i8 = 32;
const SET_ON_GROUP: i8 = 8;

/// What the coordinator of a group has listed.
#[derive(Debug, Clone, Copy)]
pub(super) struct ListedGroup {
    broker: i32,
    is_share: bool,
    /// `None` before Kafka 2.6.
    is_active: Option<bool>,
}

#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) groups: BTreeMap<Arc<str>, ListedGroup>,
    /// Of the first broker whose groups are missing.
    pub(super) error: Option<GroupSyncError>,
}

#[derive(Clone, Copy)]
pub(super) struct GroupReader<'a> {
    pub(super) client: &'a Arc<NetworkClient>,
    /// Of each step. The client's own retries last too long.
    pub(super) timeout: Duration,
}

pub(super) fn is_active(state: &str) -> bool {
    !["Empty", "Dead"]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(state))
}

impl GroupReader<'_> {
    async fn limit<T>(
        self,
        request: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, GroupSyncError> {
        let response = tokio::time::timeout(self.timeout, Box::pin(request)).await;
        Ok(response.map_err(|_| GroupSyncError::TimedOut(self.timeout))??)
    }

    /// Lists the wanted groups of all brokers that answer.
    pub(super) async fn list(
        self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Listing, GroupSyncError> {
        let metadata = self.limit(self.client.metadata(Some(&[]))).await?;
        let brokers: Vec<_> = metadata.brokers.iter().map(|it| it.node_id).collect();
        if brokers.is_empty() {
            let code = ErrorCode::BrokerNotAvailable.code();
            return Err(ClientError::refused("list groups", code, None).into());
        }
        let mut responses = stream::iter(brokers)
            .map(|broker| self.limit(self.list_at(broker)))
            .buffered(MAX_CONCURRENT_BROKERS);
        let mut listing = Listing::default();
        while let Some(response) = responses.next().await {
            match response {
                Ok(groups) => listing
                    .groups
                    .extend(groups.into_iter().filter(|(id, _)| is_wanted(id))),
                Err(error) => listing.error = listing.error.or(Some(error)),
            }
        }
        Ok(listing)
    }

    async fn list_at(self, broker: i32) -> Result<Vec<(Arc<str>, ListedGroup)>, ClientError> {
        let connection = self.client.broker(broker).await?;
        let response = connection.send(&ListGroupsRequest::default()).await?;
        if response.error_code != ErrorCode::None.code() {
            let attempt = format!("list the groups of broker {broker}");
            return Err(ClientError::refused(attempt, response.error_code, None));
        }
        let groups = response.groups.iter().map(|group| {
            let state = group.group_state.as_str();
            let listed = ListedGroup {
                broker,
                is_share: group.group_type.eq_ignore_ascii_case(SHARE),
                is_active: (!state.is_empty()).then(|| is_active(state)),
            };
            (group.group_id.as_str().into(), listed)
        });
        Ok(groups.collect())
    }

    /// Reads the state of a group, and then its offsets. So those of an empty group are final.
    ///
    /// A list misses the groups of a coordinator that moves or is down, and those that the mirror may
    /// not see. So before a promotion, the group's coordinator has to confirm that it is empty.
    pub(super) async fn read(
        self,
        id: &str,
        listed: Option<ListedGroup>,
        may_promote: bool,
    ) -> Result<SourceGroup, GroupSyncError> {
        let mut group = SourceGroup {
            is_share: listed.is_some_and(|it| it.is_share),
            ..SourceGroup::default()
        };
        match listed.and_then(|it| it.is_active) {
            Some(is_active) if is_active || !may_promote => group.is_active = is_active,
            _ => self.limit(self.describe(id, &mut group)).await?,
        }
        group.offsets = if group.is_share {
            self.limit(self.start_offsets(id)).await?
        } else {
            let broker = listed.map(|it| it.broker);
            self.limit(self.committed_offsets(id, broker)).await?
        };
        Ok(group)
    }

    async fn describe(self, id: &str, group: &mut SourceGroup) -> Result<(), ClientError> {
        match describe_group(self.client, id).await {
            Ok(found) => {
                group.is_share = found.group_type == SHARE;
                group.is_active = is_active(&found.state) || !found.members.is_empty();
                Ok(())
            }
            Err(error) if error.is(ErrorCode::GroupIdNotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn start_offsets(
        self,
        id: &str,
    ) -> Result<BTreeMap<OffsetKey, Option<Position>>, ClientError> {
        let offsets = share_offsets(self.client, id).await?.unwrap_or_default();
        let offsets = offsets.start_offsets.into_iter();
        let offsets = offsets.map(|((topic, partition), offset)| {
            let topic = topic.into();
            let position = Position {
                offset,
                leader_epoch: -1,
                metadata: "".into(),
            };
            (OffsetKey { topic, partition }, Some(position))
        });
        Ok(offsets.collect())
    }

    async fn committed_offsets(
        self,
        id: &str,
        broker: Option<i32>,
    ) -> Result<BTreeMap<OffsetKey, Option<Position>>, ClientError> {
        let coordinator: Arc<BrokerConnection> = match broker {
            Some(broker) => self.client.broker(broker).await?,
            None => self.client.coordinator(id).await?,
        };
        let request = message!(OffsetFetchRequest {
            group_id: id.into(),
            topics: None,
            require_stable: coordinator.version_of::<OffsetFetchRequest>()? >= OFFSET_FETCH_VERSION,
        });
        let response = coordinator.send_up_to(OFFSET_FETCH_VERSION, &request);
        fetched_offsets(&response.await?).map_err(|code| {
            let error =
                ClientError::refused(format!("fetch the offsets of group {id}"), code, None);
            error.needs(AclOperation::Describe, ResourceType::Group, id)
        })
    }

    /// For each group, the settings that are set on it, or an error code.
    pub(super) async fn settings(
        self,
        ids: &[Arc<str>],
    ) -> Result<Vec<Result<ConfigOverrides, i16>>, GroupSyncError> {
        let none = || vec![Ok(ConfigOverrides::new()); ids.len()];
        if ids.is_empty() {
            return Ok(none());
        }
        let broker = self.limit(self.client.any_broker()).await?;
        if broker.version_of::<DescribeGroupsRequest>()? < WITH_SETTINGS_VERSION {
            return Ok(none());
        }
        let resources = ids.iter().map(|id| {
            message!(DescribeConfigsResource {
                resource_type: GROUP_RESOURCE,
                resource_name: (**id).into(),
                configuration_keys: None,
            })
        });
        let request = message!(DescribeConfigsRequest {
            resources: resources.collect()
        });
        let response = self.limit(broker.send(&request)).await?;
        let results = response.results.iter();
        let results: BTreeMap<_, _> = results.map(|it| (it.resource_name.as_str(), it)).collect();
        let settings = ids.iter().map(|id| {
            let result = (results.get(&**id)).ok_or(ErrorCode::UnknownServerError.code())?;
            if result.error_code != ErrorCode::None.code() {
                return Err(result.error_code);
            }
            let own = (result.configs.iter()).filter(|it| it.config_source == SET_ON_GROUP);
            let own =
                own.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())));
            Ok(own.collect())
        });
        Ok(settings.collect())
    }

    /// The ids of those of these topics that the source has.
    pub(super) async fn topic_ids(self, names: &[&str]) -> Result<SourceIds, GroupSyncError> {
        if names.is_empty() {
            return Ok(SourceIds::new());
        }
        let response = self.limit(self.client.metadata(Some(names))).await?;
        let topics = response.topics.iter();
        let topics = topics.filter(|topic| topic.error_code == ErrorCode::None.code());
        let ids = topics.filter_map(|topic| {
            let id = TopicId::from_bytes(topic.topic_id.to_bytes());
            Some((topic.name.as_deref()?.into(), id))
        });
        Ok(ids.collect())
    }
}

/// The offsets in a response, or its first error code.
fn fetched_offsets(
    response: &OffsetFetchResponse,
) -> Result<BTreeMap<OffsetKey, Option<Position>>, i16> {
    if ![ErrorCode::None.code(), ErrorCode::GroupIdNotFound.code()].contains(&response.error_code) {
        return Err(response.error_code);
    }
    let mut offsets = BTreeMap::new();
    for topic in &response.topics {
        let name: Arc<str> = topic.name.as_str().into();
        for fetched in &topic.partitions {
            let position = match fetched.error_code {
                code if code == ErrorCode::UnstableOffsetCommit.code() => None,
                code if code != ErrorCode::None.code() => return Err(code),
                _ if fetched.committed_offset < 0 => continue,
                _ => Some(Position {
                    offset: fetched.committed_offset,
                    leader_epoch: fetched.committed_leader_epoch,
                    metadata: fetched.metadata.as_deref().unwrap_or_default().into(),
                }),
            };
            let (topic, partition) = (Arc::clone(&name), fetched.partition_index);
            offsets.insert(OffsetKey { topic, partition }, position);
        }
    }
    Ok(offsets)
}
