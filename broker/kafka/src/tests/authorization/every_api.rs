//! Sends every version of every API. An API without a request in `requests`, or without the
//! expected errors here, fails these tests.

use chronik_base::security::acl::{CLUSTER_NAME, ResourceType};
use chronik_core::log::LogOffsets;

use super::requests::Sample;
use super::*;
use crate::api_spec::APIS;

const ILLEGAL_SASL_STATE: i16 = 34;
const DENIALS: [i16; 4] = [
    TOPIC_DENIED,
    GROUP_DENIED,
    CLUSTER_DENIED,
    TRANSACTIONAL_ID_DENIED,
];

/// The errors that Kafka returns to a user without any ACL.
fn errors_without_acls(api: &ApiSpec, version: i16) -> &'static [i16] {
    match (api.name(), version) {
        // Lists are empty. So is the list of directories in old versions.
        ("ApiVersions" | "DescribeCluster" | "ListGroups" | "ListTransactions", _)
        | ("DescribeLogDirs", ..3) => &[],
        // The client has logged in already.
        ("SaslHandshake" | "SaslAuthenticate", _) => &[ILLEGAL_SASL_STATE],
        ("Metadata", _) => &[TOPIC_DENIED; 2],
        (
            "Produce"
            | "Fetch"
            | "ListOffsets"
            | "DeleteRecords"
            | "OffsetForLeaderEpoch"
            | "DescribeProducers"
            | "CreateTopics"
            | "DeleteTopics"
            | "CreatePartitions"
            | "DescribeTopicPartitions",
            _,
        ) => &[TOPIC_DENIED],
        ("DescribeConfigs" | "AlterConfigs" | "IncrementalAlterConfigs", _) => {
            &[TOPIC_DENIED, GROUP_DENIED, CLUSTER_DENIED, CLUSTER_DENIED]
        }
        ("ElectLeaders", 1..) | ("AlterPartitionReassignments", _) => &[CLUSTER_DENIED; 2],
        (
            "ElectLeaders"
            | "ListConfigResources"
            | "DescribeLogDirs"
            | "AlterReplicaLogDirs"
            | "ListPartitionReassignments"
            | "DescribeQuorum"
            | "UpdateFeatures"
            | "UnregisterBroker"
            | "DescribeAcls"
            | "CreateAcls"
            | "DeleteAcls"
            | "DescribeClientQuotas"
            | "AlterClientQuotas"
            | "DescribeUserScramCredentials"
            | "AlterUserScramCredentials"
            | "WriteTxnMarkers",
            _,
        )
        | ("AddPartitionsToTxn", 4..) => &[CLUSTER_DENIED],
        (
            "FindCoordinator"
            | "JoinGroup"
            | "Heartbeat"
            | "LeaveGroup"
            | "SyncGroup"
            | "DescribeGroups"
            | "DeleteGroups"
            | "OffsetCommit"
            | "OffsetFetch"
            | "OffsetDelete"
            | "ConsumerGroupHeartbeat"
            | "ConsumerGroupDescribe"
            | "StreamsGroupHeartbeat"
            | "StreamsGroupDescribe"
            | "StreamsGroupTopologyDescriptionUpdate"
            | "ShareGroupHeartbeat"
            | "ShareGroupDescribe"
            | "ShareFetch"
            | "ShareAcknowledge"
            | "DescribeShareGroupOffsets"
            | "AlterShareGroupOffsets"
            | "DeleteShareGroupOffsets",
            _,
        ) => &[GROUP_DENIED],
        (
            "InitProducerId"
            | "AddPartitionsToTxn"
            | "AddOffsetsToTxn"
            | "TxnOffsetCommit"
            | "EndTxn"
            | "DescribeTransactions",
            _,
        ) => &[TRANSACTIONAL_ID_DENIED],
        _ => panic!("{api:?} has no expected errors"),
    }
}

impl Fixture {
    async fn errors(&self, client: &Client<'_>, api: &'static ApiSpec, version: i16) -> Vec<i16> {
        let sample = Sample::of(api, version, self.topic_id);
        sample.errors(client, api, version).await
    }

    /// The index of the metadata, the offsets of all logs, and the numbers of groups and
    /// transactional ids.
    async fn state(&self) -> (u64, Vec<LogOffsets>, usize, usize) {
        let broker = &self.test.broker;
        let mut partitions = broker.partitions.all();
        partitions.sort_by_key(|partition| partition.id());
        (
            broker.metadata.image().index(),
            partitions.iter().map(|it| it.offsets()).collect(),
            broker.groups.list().await.unwrap().len(),
            broker.transactions.list().await.unwrap().len(),
        )
    }
}

#[tokio::test]
async fn a_user_without_acls_is_denied_and_changes_nothing() {
    let f = Fixture::start().await;
    // The permissions of another user must not count.
    f.allow(&[
        "all topic *",
        "all group *",
        "all cluster *",
        "all transactional-id *",
    ]);
    let (client, before) = (f.connect("mallory"), f.state().await);
    for api in APIS {
        for version in api.min..=api.max {
            let errors = f.errors(&client, api, version).await;
            assert_eq!(
                errors,
                errors_without_acls(api, version),
                "{api:?} v{version}"
            );
            assert_eq!(f.state().await, before, "{api:?} v{version}");
        }
    }
}

#[tokio::test]
async fn the_rights_on_a_group_and_a_transactional_id_give_none_on_topics() {
    for name in [
        "OffsetCommit",
        "OffsetFetch",
        "OffsetDelete",
        "TxnOffsetCommit",
        "AddPartitionsToTxn",
        "ConsumerGroupHeartbeat",
        "StreamsGroupHeartbeat",
        "ShareGroupHeartbeat",
        "ShareFetch",
        "ShareAcknowledge",
        "DescribeShareGroupOffsets",
        "AlterShareGroupOffsets",
        "DeleteShareGroupOffsets",
    ] {
        let f = Fixture::start().await;
        f.allow(&["all group g", "all transactional-id id"]);
        let client = f.connect("alice");
        let find = |name| APIS.iter().find(|api| api.name() == name).unwrap();
        // These two need a session and a group.
        if let Some(first) = match name {
            "ShareAcknowledge" => Some(find("ShareFetch")),
            "DeleteShareGroupOffsets" => Some(find("AlterShareGroupOffsets")),
            _ => None,
        } {
            f.errors(&f.connect("admin"), first, first.max).await;
        }
        let api = find(name);
        let last = if name == "AddPartitionsToTxn" {
            3
        } else {
            api.max
        };
        for version in api.min..=last {
            let errors = f.errors(&client, api, version).await;
            assert_eq!(errors, [TOPIC_DENIED], "{api:?} v{version}");
        }
    }
}

#[tokio::test]
async fn the_operations_in_the_table_suffice() {
    let mut f = Fixture::start().await;
    for api in APIS {
        let create = api.operations.iter().map(|(resource_type, operation)| {
            let name = match resource_type {
                ResourceType::Cluster => CLUSTER_NAME,
                _ => "*",
            };
            alice_may(&format!("{operation} {resource_type} {name}"))
        });
        f.test.node.command(Command::AlterAcls {
            delete: vec![AclBindingFilter::default()],
            create: create.collect(),
        });
        let errors = f.errors(&f.connect("alice"), api, api.max).await;
        assert!(
            !errors.iter().any(|code| DENIALS.contains(code)),
            "{api:?}: {errors:?}"
        );
        if ["DeleteTopics", "UnregisterBroker"].contains(&api.name()) {
            f = Fixture::start().await;
        }
    }
}

#[test]
fn docs_authorization_md_has_the_operations_of_each_api() {
    let page = chronik_base::testing::manual_page("secure/authorization.md");
    let rows = page
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split_once(" | "));
    for api in APIS {
        let row = rows
            .clone()
            .find(|(apis, _)| apis.split(", ").any(|name| name == api.name()));
        let (_, needs) = row.unwrap_or_else(|| panic!("{api:?} has no row"));
        for (resource_type, operation) in api.operations {
            let need = format!("{operation} on {resource_type}");
            assert!(needs.contains(&need), "the row of {api:?} lacks {need}");
        }
    }
}
