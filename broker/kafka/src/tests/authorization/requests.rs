//! A valid request of each API and version. It is about the topic `t`, the group `g` or the
//! transactional id `id`, and most of them change something if they are allowed.

use std::fmt::Debug;

use bytes::Bytes;
use chronik_core::stream::testing::batch;
use chronik_protocol::message;
use chronik_protocol::{StrBytes, Uuid};
use kafka_wire::*;
use kafka_wire_core::{ApiVersion, DecodeLimits, KafkaDecode as _};

use super::{Client, errors};
use crate::api_spec::ApiSpec;
use crate::request_handler::ApiResponse;
use crate::testing::encoded;

/// An encoded request, and the function that finds the errors in its response.
pub(super) struct Sample {
    body: Bytes,
    errors: fn(Bytes, i16) -> Vec<i16>,
}

impl Sample {
    pub(super) fn of(api: &ApiSpec, version: i16, topic_id: Uuid) -> Self {
        let requests = Requests { version, topic_id };
        let families = [
            Requests::of_records,
            Requests::of_topics,
            Requests::of_settings,
            Requests::of_cluster,
            Requests::of_security,
            Requests::of_classic_groups,
            Requests::of_offsets,
            Requests::of_new_groups,
            Requests::of_share_partitions,
            Requests::of_transactions,
        ];
        let sample = families.iter().find_map(|of| of(requests, api.name()));
        sample.unwrap_or_else(|| panic!("{api:?} has no sample request"))
    }

    pub(super) async fn errors(
        self,
        client: &Client<'_>,
        api: &'static ApiSpec,
        version: i16,
    ) -> Vec<i16> {
        let mut body = match client.send(api, version, self.body).await {
            ApiResponse::Send(body) => body.to_bytes(),
            other => panic!("{api:?} v{version} ended with {other:?}"),
        };
        if api.name() == "StreamsGroupDescribe" && version >= 1 {
            // The generated codec lacks the name of the assignor. If it is null, as after an error,
            // the response ends with one more zero.
            body.truncate(body.len() - 1);
        }
        (self.errors)(body, version)
    }
}

/// A list with one message.
macro_rules! one {
    ($($message:tt)*) => { vec![message!($($message)*)] };
}

/// Matches the name of an API with the types of these requests.
macro_rules! samples {
    ($self:ident, $name:ident: $($request:expr;)*) => {
        None$(.or_else(|| $self.sample($name, || $request)))*
    };
}

#[derive(Clone, Copy)]
pub(super) struct Requests {
    pub version: i16,
    pub topic_id: Uuid,
}

impl Requests {
    fn sample<Q>(self, api: &str, request: impl FnOnce() -> Q) -> Option<Sample>
    where
        Q: RequestResponsePair<Response: Debug>,
    {
        (Q::NAME.strip_suffix("Request") == Some(api)).then(|| Sample {
            body: encoded(&request(), self.version),
            errors: |body, version| {
                let (version, limits) = (ApiVersion::new(version), DecodeLimits::default());
                let response = Q::Response::decode_from_bytes(body, version, limits);
                errors(&response.unwrap_or_else(|error| panic!("{}: {error}", Q::NAME)))
            },
        })
    }

    /// The value if the version is `first` or later, and the default before.
    fn since<T: Default>(self, first: i16, value: T) -> T {
        if self.version >= first {
            value
        } else {
            T::default()
        }
    }

    fn before<T: Default>(self, end: i16, value: T) -> T {
        if self.version < end {
            value
        } else {
            T::default()
        }
    }

    /// The name and the id of `t`, for an API that has ids from `first` on.
    fn topic(self, first: i16) -> (StrBytes, Uuid) {
        (
            self.before(first, "t".into()),
            self.since(first, self.topic_id),
        )
    }

    pub(super) fn produce(self, records: Bytes) -> ProduceRequest {
        let (name, topic_id) = self.topic(13);
        let partition_data = one!(produce_request::PartitionProduceData {
            records: Some(records)
        });
        message!(ProduceRequest {
            acks: -1,
            topic_data: one!(produce_request::TopicProduceData {
                name,
                topic_id,
                partition_data
            })
        })
    }

    pub(super) fn fetch(self) -> FetchRequest {
        let (topic, topic_id) = self.topic(13);
        let partitions = one!(fetch_request::FetchPartition {
            partition_max_bytes: 1000
        });
        message!(FetchRequest {
            min_bytes: 1,
            topics: one!(fetch_request::FetchTopic {
                topic,
                topic_id,
                partitions
            })
        })
    }

    fn of_records(self, api: &str) -> Option<Sample> {
        let name = || StrBytes::from("t");
        samples! { self, api:
            self.produce(batch(1));
            self.fetch();
            message!(ListOffsetsRequest {
                topics: one!(list_offsets_request::ListOffsetsTopic {
                    name: name(),
                    partitions: one!(list_offsets_request::ListOffsetsPartition { timestamp: -1 })
                })
            });
            message!(DeleteRecordsRequest {
                topics: one!(delete_records_request::DeleteRecordsTopic {
                    name: name(),
                    partitions: one!(delete_records_request::DeleteRecordsPartition { offset: 1 })
                })
            });
            message!(OffsetForLeaderEpochRequest {
                topics: one!(offset_for_leader_epoch_request::OffsetForLeaderTopic {
                    topic: name(),
                    partitions: one!(offset_for_leader_epoch_request::OffsetForLeaderPartition {})
                })
            });
            message!(DescribeProducersRequest {
                topics: one!(describe_producers_request::TopicRequest {
                    name: name(),
                    partition_indexes: vec![0]
                })
            });
        }
    }

    pub(super) fn create_topic(name: &str) -> CreateTopicsRequest {
        message!(CreateTopicsRequest {
            topics: one!(create_topics_request::CreatableTopic {
                name: name.into(),
                num_partitions: 1,
                replication_factor: 1
            }),
            timeout_ms: 100
        })
    }

    pub(super) fn metadata(names: &[&str]) -> MetadataRequest {
        let topic = |name: &&str| {
            message!(metadata_request::MetadataRequestTopic {
                name: Some((*name).into())
            })
        };
        message!(MetadataRequest {
            topics: Some(names.iter().map(topic).collect())
        })
    }

    fn of_topics(self, api: &str) -> Option<Sample> {
        samples! { self, api:
            Self::metadata(&["t", "new"]);
            Self::create_topic("new");
            message!(DeleteTopicsRequest {
                topic_names: self.before(6, vec!["t".into()]),
                topics: self.since(6, one!(delete_topics_request::DeleteTopicState {
                    topic_id: self.topic_id
                })),
                timeout_ms: 100
            });
            message!(CreatePartitionsRequest {
                topics: one!(create_partitions_request::CreatePartitionsTopic {
                    name: "t".into(),
                    count: 2,
                    assignments: None
                }),
                timeout_ms: 100
            });
            message!(DescribeTopicPartitionsRequest {
                topics: one!(describe_topic_partitions_request::TopicRequest { name: "t".into() })
            });
        }
    }

    fn of_settings(self, api: &str) -> Option<Sample> {
        let resources = [
            (2, "t", "retention.ms"),
            (32, "g", "consumer.session.timeout.ms"),
            (4, "0", "log.retention.ms"),
            (16, "metrics", "interval.ms"),
        ];
        let value = || Some(StrBytes::from("50000"));
        samples! { self, api:
            message!(DescribeConfigsRequest {
                resources: Vec::from(resources.map(|(resource_type, name, _)| {
                    message!(describe_configs_request::DescribeConfigsResource {
                        resource_type,
                        resource_name: name.into()
                    })
                }))
            });
            message!(AlterConfigsRequest {
                resources: Vec::from(resources.map(|(resource_type, name, setting)| {
                    message!(alter_configs_request::AlterConfigsResource {
                        resource_type,
                        resource_name: name.into(),
                        configs: one!(alter_configs_request::AlterableConfig {
                            name: setting.into(),
                            value: value()
                        })
                    })
                }))
            });
            message!(IncrementalAlterConfigsRequest {
                resources: Vec::from(resources.map(|(resource_type, name, setting)| {
                    message!(incremental_alter_configs_request::AlterConfigsResource {
                        resource_type,
                        resource_name: name.into(),
                        configs: one!(incremental_alter_configs_request::AlterableConfig {
                            name: setting.into(),
                            value: value()
                        })
                    })
                }))
            });
            ListConfigResourcesRequest::default();
        }
    }

    fn of_cluster(self, api: &str) -> Option<Sample> {
        samples! { self, api:
            message!(ApiVersionsRequest {
                client_software_name: self.since(3, "test".into()),
                client_software_version: self.since(3, "1".into())
            });
            DescribeClusterRequest::default();
            message!(DescribeLogDirsRequest { topics: None });
            message!(AlterReplicaLogDirsRequest {
                dirs: one!(alter_replica_log_dirs_request::AlterReplicaLogDir {
                    topics: one!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
                        name: "t".into(),
                        partitions: vec![0]
                    })
                })
            });
            message!(ElectLeadersRequest {
                topic_partitions: Some(one!(elect_leaders_request::TopicPartitions {
                    topic: "t".into(),
                    partitions: vec![0]
                }))
            });
            message!(AlterPartitionReassignmentsRequest {
                topics: one!(alter_partition_reassignments_request::ReassignableTopic {
                    name: "t".into(),
                    partitions: one!(alter_partition_reassignments_request::ReassignablePartition {
                        replicas: Some(vec![0])
                    })
                })
            });
            ListPartitionReassignmentsRequest::default();
            DescribeQuorumRequest::default();
            message!(UpdateFeaturesRequest {
                feature_updates: one!(update_features_request::FeatureUpdateKey {
                    feature: "share.version".into(),
                    max_version_level: 1
                })
            });
            UnregisterBrokerRequest::default();
        }
    }

    fn of_security(self, api: &str) -> Option<Sample> {
        samples! { self, api:
            SaslHandshakeRequest::default();
            SaslAuthenticateRequest::default();
            message!(DescribeUserScramCredentialsRequest { users: None });
            message!(AlterUserScramCredentialsRequest {
                upsertions: one!(alter_user_scram_credentials_request::ScramCredentialUpsertion {
                    name: "mallory".into(),
                    mechanism: 1,
                    iterations: 4096,
                    salt: vec![1; 16].into(),
                    salted_password: vec![2; 32].into()
                })
            });
            DescribeClientQuotasRequest::default();
            message!(AlterClientQuotasRequest {
                entries: one!(alter_client_quotas_request::EntryData {
                    entity: one!(alter_client_quotas_request::EntityData {
                        entity_type: "user".into(),
                        entity_name: Some("bob".into())
                    }),
                    ops: one!(alter_client_quotas_request::OpData {
                        key: "producer_byte_rate".into(),
                        value: 1024.0
                    })
                })
            });
            super::acls::describe_all();
            message!(CreateAclsRequest { creations: vec![super::acls::creation("*")] });
            message!(DeleteAclsRequest { filters: vec![super::acls::any()] });
        }
    }

    fn of_classic_groups(self, api: &str) -> Option<Sample> {
        let group = || StrBytes::from("g");
        samples! { self, api:
            message!(FindCoordinatorRequest {
                key: self.before(4, group()),
                coordinator_keys: self.since(4, vec![group()])
            });
            message!(JoinGroupRequest {
                group_id: group(),
                session_timeout_ms: 10_000,
                protocol_type: "consumer".into(),
                protocols: one!(join_group_request::JoinGroupRequestProtocol { name: "range".into() })
            });
            message!(HeartbeatRequest { group_id: group() });
            message!(LeaveGroupRequest { group_id: group() });
            message!(SyncGroupRequest { group_id: group() });
            message!(DescribeGroupsRequest { groups: vec![group()] });
            ListGroupsRequest::default();
            message!(DeleteGroupsRequest { groups_names: vec![group()] });
        }
    }

    pub(super) fn commit_offset(self, group: &str) -> OffsetCommitRequest {
        let (name, topic_id) = self.topic(10);
        let partitions = one!(offset_commit_request::OffsetCommitRequestPartition {});
        message!(OffsetCommitRequest {
            group_id: group.into(),
            topics: one!(offset_commit_request::OffsetCommitRequestTopic {
                name,
                topic_id,
                partitions
            })
        })
    }

    fn of_offsets(self, api: &str) -> Option<Sample> {
        let (name, topic_id) = self.topic(10);
        samples! { self, api:
            self.commit_offset("g");
            match self.version {
                ..8 => message!(OffsetFetchRequest {
                    group_id: "g".into(),
                    topics: Some(one!(offset_fetch_request::OffsetFetchRequestTopic {
                        name,
                        partition_indexes: vec![0]
                    }))
                }),
                _ => message!(OffsetFetchRequest {
                    groups: one!(offset_fetch_request::OffsetFetchRequestGroup {
                        group_id: "g".into(),
                        topics: Some(one!(offset_fetch_request::OffsetFetchRequestTopics {
                            name,
                            topic_id,
                            partition_indexes: vec![0]
                        }))
                    })
                }),
            };
            message!(OffsetDeleteRequest {
                group_id: "g".into(),
                topics: one!(offset_delete_request::OffsetDeleteRequestTopic {
                    name: "t".into(),
                    partitions: one!(offset_delete_request::OffsetDeleteRequestPartition {})
                })
            });
        }
    }

    pub(super) fn join_consumer_group() -> ConsumerGroupHeartbeatRequest {
        message!(ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["t".into()]),
            topic_partitions: Some(Vec::new())
        })
    }

    /// The application reads `t`, and has the changelog `log`.
    pub(super) fn join_streams_group() -> StreamsGroupHeartbeatRequest {
        use streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};
        let subtopologies = one!(Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["t".into()],
            state_changelog_topics: one!(TopicInfo { name: "log".into() })
        });
        message!(StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 60_000,
            topology: Some(message!(Topology { subtopologies })),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new())
        })
    }

    fn of_new_groups(self, api: &str) -> Option<Sample> {
        samples! { self, api:
            Self::join_consumer_group();
            message!(ConsumerGroupDescribeRequest { group_ids: vec!["g".into()] });
            Self::join_streams_group();
            message!(StreamsGroupDescribeRequest { group_ids: vec!["g".into()] });
            message!(StreamsGroupTopologyDescriptionUpdateRequest { group_id: "g".into() });
            message!(ShareGroupHeartbeatRequest {
                group_id: "g".into(),
                member_id: "m".into(),
                subscribed_topic_names: Some(vec!["t".into()])
            });
            message!(ShareGroupDescribeRequest { group_ids: vec!["g".into()] });
        }
    }

    pub(super) fn share_fetch(self, share_session_epoch: i32) -> ShareFetchRequest {
        message!(ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("m".into()),
            share_session_epoch,
            max_records: 100,
            batch_size: 100,
            topics: one!(share_fetch_request::FetchTopic {
                topic_id: self.topic_id,
                partitions: one!(share_fetch_request::FetchPartition {})
            })
        })
    }

    /// The epoch is the version, so that the versions can follow each other in one session.
    pub(super) fn share_acknowledge(self) -> ShareAcknowledgeRequest {
        message!(ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some("m".into()),
            share_session_epoch: self.version.into(),
            topics: one!(share_acknowledge_request::AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions: one!(share_acknowledge_request::AcknowledgePartition {})
            })
        })
    }

    /// Lets the share group start at the first record.
    pub(super) fn reset_share_group() -> AlterShareGroupOffsetsRequest {
        use alter_share_group_offsets_request as alter;
        message!(AlterShareGroupOffsetsRequest {
            group_id: "g".into(),
            topics: one!(alter::AlterShareGroupOffsetsRequestTopic {
                topic_name: "t".into(),
                partitions: one!(alter::AlterShareGroupOffsetsRequestPartition {})
            })
        })
    }

    fn of_share_partitions(self, api: &str) -> Option<Sample> {
        use {
            delete_share_group_offsets_request as delete,
            describe_share_group_offsets_request as describe,
        };
        samples! { self, api:
            self.share_fetch(0);
            self.share_acknowledge();
            message!(DescribeShareGroupOffsetsRequest {
                groups: one!(describe::DescribeShareGroupOffsetsRequestGroup {
                    group_id: "g".into(),
                    topics: Some(one!(describe::DescribeShareGroupOffsetsRequestTopic {
                        topic_name: "t".into(),
                        partitions: vec![0]
                    }))
                })
            });
            Self::reset_share_group();
            message!(DeleteShareGroupOffsetsRequest {
                group_id: "g".into(),
                topics: one!(delete::DeleteShareGroupOffsetsRequestTopic { topic_name: "t".into() })
            });
        }
    }

    pub(super) fn init_transactions() -> InitProducerIdRequest {
        message!(InitProducerIdRequest {
            transactional_id: Some("id".into()),
            transaction_timeout_ms: 600_000
        })
    }

    pub(super) fn commit_in_transaction(self) -> TxnOffsetCommitRequest {
        let (name, topic_id) = self.topic(6);
        let partitions = one!(txn_offset_commit_request::TxnOffsetCommitRequestPartition {});
        message!(TxnOffsetCommitRequest {
            transactional_id: "id".into(),
            group_id: "g".into(),
            topics: one!(txn_offset_commit_request::TxnOffsetCommitRequestTopic {
                name,
                topic_id,
                partitions
            })
        })
    }

    fn of_transactions(self, api: &str) -> Option<Sample> {
        use add_partitions_to_txn_request::{
            AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
        };
        let id = || StrBytes::from("id");
        let topics = || {
            one!(AddPartitionsToTxnTopic {
                name: "t".into(),
                partitions: vec![0]
            })
        };
        samples! { self, api:
            Self::init_transactions();
            message!(AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: self.before(4, id()),
                v3_and_below_topics: self.before(4, topics()),
                transactions: self.since(4, one!(AddPartitionsToTxnTransaction {
                    transactional_id: id(),
                    topics: topics()
                }))
            });
            message!(AddOffsetsToTxnRequest { transactional_id: id(), group_id: "g".into() });
            self.commit_in_transaction();
            message!(EndTxnRequest { transactional_id: id() });
            message!(WriteTxnMarkersRequest {
                markers: one!(write_txn_markers_request::WritableTxnMarker {
                    topics: one!(write_txn_markers_request::WritableTxnMarkerTopic {
                        name: "t".into(),
                        partition_indexes: vec![0]
                    })
                })
            });
            message!(DescribeTransactionsRequest { transactional_ids: vec![id()] });
            ListTransactionsRequest::default();
        }
    }
}
