//! A client of the Kafka port, for what the tests of the console compare it with and set up.

use std::fmt::Debug;
use std::sync::Arc;

use chronik_client::{BrokerConnection, ClientSecurity, NetworkClient, Properties};
use chronik_protocol::message;
use chronik_tests::{Node, wait_until};
use kafka_wire::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_wire::create_topics_request::CreatableTopic;
use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::{
    AddPartitionsToTxnRequest, CreateTopicsRequest, FindCoordinatorRequest, InitProducerIdRequest,
    OffsetCommitRequest, RequestResponsePair,
};
use tokio::runtime::Runtime;

pub(super) struct KafkaPort {
    client: Arc<NetworkClient>,
    runtime: Runtime,
}

/// The error codes in a response, at any depth.
pub(super) fn error_codes(response: &impl Debug) -> Vec<i16> {
    let text = format!("{response:?}");
    let values = text.split("error_code: ").skip(1);
    let codes = values.filter_map(|it| it.split([',', ' ']).next()?.parse().ok());
    codes.filter(|code| *code != 0).collect()
}

impl KafkaPort {
    /// `properties` is the file with a login.
    pub(super) fn open(node: &Node, properties: Option<&str>) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let security = properties.map(|path| {
            ClientSecurity::new(&Properties::parse(&std::fs::read(path).unwrap()).unwrap()).unwrap()
        });
        let bootstrap = node.bootstrap();
        let connect =
            NetworkClient::connect_with(&bootstrap, security.unwrap_or_default(), Arc::new(|_| ()));
        let client = runtime.block_on(connect).unwrap();
        Self { client, runtime }
    }

    /// Sends a request to the first node, at this version or an older one.
    pub(super) fn send<R: RequestResponsePair + Sync>(
        &self,
        version: i16,
        request: &R,
    ) -> R::Response {
        let broker = self.runtime.block_on(self.client.any_broker()).unwrap();
        self.send_to(&broker, version, request)
    }

    fn send_to<R: RequestResponsePair + Sync>(
        &self,
        broker: &BrokerConnection,
        version: i16,
        request: &R,
    ) -> R::Response {
        self.runtime
            .block_on(broker.send_up_to(version, request))
            .unwrap()
    }

    pub(super) fn create_topics(&self, names: &[String]) {
        for names in names.chunks(200) {
            let topics = names.iter().map(|name| {
                message!(CreatableTopic {
                    name: name.as_str().into(),
                    num_partitions: 1,
                    replication_factor: 1
                })
            });
            let request = message!(CreateTopicsRequest {
                topics: topics.collect(),
                timeout_ms: 30_000
            });
            assert_eq!(error_codes(&self.send(7, &request)), [0_i16; 0]);
        }
    }

    /// Commits an offset of a topic's first partition.
    pub(super) fn commit(&self, group: &str, topic: &str, committed_offset: i64) {
        let request = message!(OffsetCommitRequest {
            group_id: group.into(),
            generation_id_or_member_epoch: -1,
            topics: vec![message!(OffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![message!(OffsetCommitRequestPartition { committed_offset })],
            })],
        });
        wait_until("a commit", || {
            let coordinator = self
                .runtime
                .block_on(self.client.coordinator(group))
                .unwrap();
            error_codes(&self.send_to(&coordinator, 8, &request)).is_empty()
        });
    }

    /// Begins a transaction in a topic's first partition.
    pub(super) fn begin_transaction(&self, id: &str, topic: &str) {
        let find = message!(FindCoordinatorRequest {
            key: id.into(),
            key_type: 1
        });
        let init = message!(InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: 600_000
        });
        wait_until("a transaction", || {
            let found = self.send(3, &find);
            let Ok(coordinator) = self.runtime.block_on(self.client.broker(found.node_id)) else {
                return false;
            };
            let producer = self.send_to(&coordinator, 2, &init);
            let add = message!(AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: id.into(),
                v3_and_below_producer_id: producer.producer_id,
                v3_and_below_producer_epoch: producer.producer_epoch,
                v3_and_below_topics: vec![message!(AddPartitionsToTxnTopic {
                    name: topic.into(),
                    partitions: vec![0]
                })],
            });
            error_codes(&self.send_to(&coordinator, 3, &add)).is_empty()
        });
    }
}
