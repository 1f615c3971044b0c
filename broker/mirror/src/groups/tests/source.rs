//! A source of two brokers in memory. Broker 1 coordinates all its groups.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use chronik_base::io::net::Stream;
use chronik_client::{Connector, NetworkClient};
use chronik_core::metadata::testing::Cluster;
use chronik_protocol::{ErrorCode, StrBytes, Uuid, message};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kafka_wire::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_wire::describe_share_group_offsets_response as share_offsets;
use kafka_wire::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use kafka_wire::offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use kafka_wire::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    KafkaRequest, ListGroupsRequest, ListGroupsResponse, MetadataRequest, MetadataResponse,
    OffsetFetchRequest, OffsetFetchResponse, RequestResponsePair, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, api_versions_response, describe_groups_response,
    list_groups_response, response_header_version_for, share_group_describe_response,
};
use kafka_wire_core::{ApiKey, ApiVersion, DecodeLimits, KafkaDecode, KafkaEncode};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use crate::source::{SourceConnector, SourceError};

const COORDINATOR: i32 = 1;

/// A group with an offset for `t-0`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FakeGroup {
    pub(super) offset: i64,
    pub(super) is_active: bool,
    pub(super) is_share: bool,
    pub(super) has_open_transaction: bool,
}

#[derive(Default)]
pub(super) struct SourceState {
    /// Whether it has the versions of Kafka 2.1.
    pub(super) is_old: bool,
    pub(super) is_coordinator_silent: bool,
    /// Of each response.
    pub(super) delay: Option<Duration>,
    /// As while a coordinator moves.
    pub(super) lists_nothing: bool,
    pub(super) groups: BTreeMap<&'static str, FakeGroup>,
    /// Those that are set on each group.
    pub(super) settings: Vec<(&'static str, &'static str)>,
    pub(super) settings_error: i16,
}

#[derive(Clone, Default)]
pub(crate) struct FakeSource(pub(super) Arc<Mutex<SourceState>>);

impl SourceConnector for FakeSource {
    fn client<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Arc<NetworkClient>, SourceError>> {
        let client = NetworkClient::through(Arc::new(self.clone()), &[0]);
        std::future::ready(Ok(client)).boxed()
    }
}

impl Connector for FakeSource {
    fn client_id(&self) -> &'static str {
        "test"
    }

    fn connect(&self, node: i32) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        let (client, broker) = tokio::io::duplex(1 << 16);
        tokio::spawn(self.clone().serve(node, broker));
        std::future::ready(Ok(Box::new(client) as Box<dyn Stream>)).boxed()
    }
}

impl FakeSource {
    async fn serve(self, node: i32, mut stream: DuplexStream) -> io::Result<()> {
        loop {
            let mut frame = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut frame).await?;
            if node == COORDINATOR && self.0.lock().is_coordinator_silent {
                return std::future::pending().await;
            }
            let delay = self.0.lock().delay;
            if let Some(delay) = delay {
                tokio::time::sleep(delay).await;
            }
            let mut frame = Bytes::from(frame);
            let (api, version) = (ApiKey::new(frame.get_i16()), frame.get_i16());
            let request = Request {
                version: ApiVersion::new(version),
                correlation_id: frame.get_i32(),
                rest: frame,
            };
            let response = self.0.lock().answer(node, api, &request);
            stream.write_u32(response.len() as u32).await?;
            stream.write_all(&response).await?;
        }
    }
}

struct Request {
    version: ApiVersion,
    correlation_id: i32,
    rest: Bytes,
}

impl Request {
    fn answer<R: RequestResponsePair + KafkaDecode>(
        &self,
        respond: impl FnOnce(R) -> R::Response,
    ) -> Vec<u8> {
        let is_flexible = R::FLEXIBLE_VERSIONS.is_some_and(|it| it.contains(self.version));
        let mut body = self.rest.clone();
        let client_id = usize::from(body.get_u16());
        body.advance(client_id + usize::from(is_flexible));
        let request = R::decode_from_bytes(body, self.version, DecodeLimits::default()).unwrap();
        let body = respond(request).encode_to_bytes(self.version).unwrap();
        let has_tags = response_header_version_for::<R>(self.version).unwrap() > 0;
        let tags: &[u8] = if has_tags { &[0] } else { &[] };
        [&self.correlation_id.to_be_bytes()[..], tags, &body].concat()
    }
}

fn state_of(group: Option<&FakeGroup>) -> StrBytes {
    group
        .map_or("Dead", |it| if it.is_active { "Stable" } else { "Empty" })
        .into()
}

impl SourceState {
    fn answer(&self, node: i32, api: ApiKey, request: &Request) -> Vec<u8> {
        if api == ApiVersionsRequest::API_KEY {
            request.answer(|_: ApiVersionsRequest| self.versions())
        } else if api == MetadataRequest::API_KEY {
            request.answer(|_: MetadataRequest| self.metadata())
        } else if api == FindCoordinatorRequest::API_KEY {
            request.answer(|_: FindCoordinatorRequest| {
                message!(FindCoordinatorResponse {
                    node_id: COORDINATOR
                })
            })
        } else if api == ListGroupsRequest::API_KEY {
            request.answer(|_: ListGroupsRequest| self.list(node))
        } else if api == DescribeGroupsRequest::API_KEY {
            request.answer(|it: DescribeGroupsRequest| self.describe(&it.groups[0]))
        } else if api == ShareGroupDescribeRequest::API_KEY {
            request.answer(|it: ShareGroupDescribeRequest| self.describe_share(&it.group_ids[0]))
        } else if api == DescribeConfigsRequest::API_KEY {
            request.answer(|it: DescribeConfigsRequest| self.settings(&it))
        } else if api == OffsetFetchRequest::API_KEY {
            request.answer(|it: OffsetFetchRequest| self.offsets(&it))
        } else {
            request.answer(|it: DescribeShareGroupOffsetsRequest| {
                self.start_offsets(&it.groups[0].group_id)
            })
        }
    }

    fn versions(&self) -> ApiVersionsResponse {
        let newest = [
            (MetadataRequest::API_KEY, 7, 12),
            (FindCoordinatorRequest::API_KEY, 2, 3),
            (ListGroupsRequest::API_KEY, 2, 5),
            (DescribeGroupsRequest::API_KEY, 2, 6),
            (DescribeConfigsRequest::API_KEY, 2, 4),
            (OffsetFetchRequest::API_KEY, 5, 10),
            (ShareGroupDescribeRequest::API_KEY, -1, 1),
            (DescribeShareGroupOffsetsRequest::API_KEY, -1, 0),
        ];
        let ranges = newest.into_iter().map(|(key, old, new)| {
            message!(api_versions_response::ApiVersion {
                api_key: key.value(),
                max_version: if self.is_old { old } else { new }
            })
        });
        message!(ApiVersionsResponse {
            api_keys: ranges.filter(|it| it.max_version >= 0).collect()
        })
    }

    fn metadata(&self) -> MetadataResponse {
        let mut topic = message!(MetadataResponseTopic {
            name: Some("t".into())
        });
        if !self.is_old {
            topic.topic_id = Uuid::from_bytes(Cluster::topic_id(1).to_bytes());
        }
        let brokers = [0, COORDINATOR].map(|node_id| message!(MetadataResponseBroker { node_id }));
        message!(MetadataResponse {
            cluster_id: Some("source".into()),
            brokers: brokers.into(),
            topics: vec![topic]
        })
    }

    fn list(&self, node: i32) -> ListGroupsResponse {
        let groups = self.groups.iter();
        let groups = groups.filter(|_| node == COORDINATOR && !self.lists_nothing);
        let groups = groups.map(|(id, group)| {
            let mut listed = message!(list_groups_response::ListedGroup {
                group_id: (*id).into()
            });
            if !self.is_old {
                listed.group_state = state_of(Some(group));
                listed.group_type = if group.is_share { "share" } else { "classic" }.into();
            }
            listed
        });
        message!(ListGroupsResponse {
            groups: groups.collect()
        })
    }

    fn describe(&self, id: &str) -> DescribeGroupsResponse {
        let group = message!(describe_groups_response::DescribedGroup {
            group_state: state_of(self.groups.get(id))
        });
        message!(DescribeGroupsResponse {
            groups: vec![group]
        })
    }

    fn describe_share(&self, id: &str) -> ShareGroupDescribeResponse {
        let found = self.groups.get(id).filter(|it| it.is_share);
        let group = message!(share_group_describe_response::DescribedGroup {
            error_code: found.map_or(ErrorCode::GroupIdNotFound.code(), |_| 0),
            group_state: state_of(found)
        });
        message!(ShareGroupDescribeResponse {
            groups: vec![group]
        })
    }

    fn settings(&self, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
        assert!(!self.is_old, "it knows no settings of groups");
        let own = self.settings.iter().map(|&(name, value)| (name, value, 8));
        let inherited = ("share.delivery.count.limit", "7", 5);
        let configs = own.chain([inherited]).map(|(name, value, config_source)| {
            message!(DescribeConfigsResourceResult {
                name: name.into(),
                value: Some(value.into()),
                config_source
            })
        });
        let results = request.resources.iter().map(|it| {
            message!(DescribeConfigsResult {
                error_code: self.settings_error,
                resource_name: it.resource_name.clone(),
                configs: configs.clone().collect()
            })
        });
        message!(DescribeConfigsResponse {
            results: results.collect()
        })
    }

    fn offsets(&self, request: &OffsetFetchRequest) -> OffsetFetchResponse {
        assert_eq!(request.require_stable, !self.is_old);
        let topic = self.groups.get(request.group_id.as_str()).map(|group| {
            let mut partition = message!(OffsetFetchResponsePartition {
                committed_offset: group.offset,
                committed_leader_epoch: 3,
                metadata: Some("note".into())
            });
            if group.has_open_transaction {
                partition.committed_offset = -1;
                partition.error_code = ErrorCode::UnstableOffsetCommit.code();
            }
            message!(OffsetFetchResponseTopic {
                name: "t".into(),
                partitions: vec![partition]
            })
        });
        message!(OffsetFetchResponse {
            topics: topic.into_iter().collect()
        })
    }

    fn start_offsets(&self, id: &str) -> DescribeShareGroupOffsetsResponse {
        let partition = message!(share_offsets::DescribeShareGroupOffsetsResponsePartition {
            start_offset: self.groups[id].offset
        });
        let topic = message!(share_offsets::DescribeShareGroupOffsetsResponseTopic {
            topic_name: "t".into(),
            partitions: vec![partition]
        });
        let group = message!(share_offsets::DescribeShareGroupOffsetsResponseGroup {
            topics: vec![topic]
        });
        message!(DescribeShareGroupOffsetsResponse {
            groups: vec![group]
        })
    }
}
