//! Descriptions of the cluster, its nodes and its partitions.

use chronik_core::metadata::testing::node;
use chronik_core::metadata::{Command, ConfigResource, Outcome};
use tonic::Request;
use uuid::Uuid;

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::{Cluster, NodeRegistration};

#[tokio::test]
async fn any_node_describes_the_whole_cluster_as_the_leader_sees_it() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1], &[1, 2], &[2, 0]], 10).await;
    cluster.fence(1).await;
    let description = cluster.describe().await;
    assert_eq!(
        (description.cluster_id.as_str(), description.answered_by),
        ("test-cluster", 2)
    );
    let raft = description.raft.expect("there is a group");
    assert_eq!(raft.leader, Some(0));
    assert_eq!(
        raft.members
            .iter()
            .map(RaftMember::role)
            .collect::<Vec<_>>(),
        [RaftRole::Leader, RaftRole::Voter, RaftRole::Voter]
    );
    assert!(
        raft.members.iter().all(|member| member.progress.is_some()),
        "the leader was asked for it"
    );
    let counts = description.partitions.expect("counted");
    assert_eq!(
        (
            counts.topics,
            counts.partitions,
            counts.under_replicated,
            counts.offline
        ),
        (1, 3, 2, 0)
    );
    assert_eq!(counts.not_preferred, 1);
    let nodes: Vec<_> = description
        .nodes
        .iter()
        .map(|node| (node.leaders, node.replicas, node.out_of_sync, node.fenced))
        .collect();
    assert_eq!(nodes, [(1, 2, 0, false), (0, 2, 2, true), (2, 2, 0, false)]);
    assert_eq!(description.nodes[0].grpc_address, "node0.example:9391");
}

#[tokio::test]
async fn unhealthy_partitions_are_listed_with_the_worst_problem_of_each() {
    let cluster = Cluster::of(3).await;
    cluster
        .topic(&[&[0, 2], &[0, 1], &[1], &[0, 1, 2]], 10)
        .await;
    let minimum = vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))];
    let set = Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: minimum,
    };
    assert_eq!(cluster.apply(set).await, Outcome::Done);
    let list_unhealthy = async || {
        let request = Request::new(ListUnhealthyPartitionsRequest {});
        let response = cluster
            .service()
            .list_unhealthy_partitions(request)
            .await
            .expect("answered")
            .into_inner();
        assert_eq!(response.total as usize, response.partitions.len());
        response.partitions
    };
    assert_eq!(list_unhealthy().await, []);
    cluster.fence(1).await;
    let partitions = list_unhealthy().await;
    let summary: Vec<_> = partitions
        .iter()
        .map(|it| (it.partition, it.health(), it.leader, it.minimum))
        .collect();
    let expected = [
        (2, PartitionHealth::Offline, None, 1),
        (1, PartitionHealth::UnderMinimum, Some(0), 2),
        (3, PartitionHealth::UnderReplicated, Some(0), 2),
    ];
    assert_eq!(summary, expected);
    assert_eq!(
        (&partitions[2].replicas, &partitions[2].in_sync),
        (&vec![0, 1, 2], &vec![0, 2])
    );
}

#[tokio::test]
async fn a_process_describes_itself_even_if_its_id_was_taken_over() {
    let cluster = Cluster::of(2).await;
    cluster.topic(&[&[0, 1]], 10).await;
    let describe_node = |number: usize| {
        cluster.services[number].describe_node(Request::new(DescribeNodeRequest {}))
    };
    let one = describe_node(1).await.expect("answered").into_inner();
    assert_eq!(
        (one.id, one.registered, one.replicas, one.log_bytes),
        (1, true, 1, 10)
    );
    assert_eq!((one.role(), one.leader), (RaftRole::Voter, Some(0)));
    // A process with another data directory registers the id. This process is not registered any
    // more.
    cluster.fence(1).await;
    let other = NodeRegistration {
        directory: Uuid::from_u128(99),
        ..node(1)
    };
    cluster
        .apply(Command::RegisterNode {
            node: other,
            acked_may_be_lost: false,
        })
        .await;
    let one = describe_node(1).await.expect("answered").into_inner();
    assert!(!one.registered && one.epoch == 0);
    assert_eq!(one.directory, node(1).directory.to_string());
}

#[tokio::test]
async fn the_topic_with_the_highest_replication_factor_is_named() {
    let cluster = Cluster::of(3).await;
    assert_eq!(cluster.describe().await.widest_topic, None);
    cluster.topic(&[&[0], &[0, 1]], 10).await;
    let widest = cluster
        .describe()
        .await
        .widest_topic
        .expect("there is a topic");
    assert_eq!((widest.topic.as_str(), widest.replication_factor), ("t", 2));
}

#[tokio::test]
async fn a_topic_is_named_while_a_partition_has_or_is_about_to_have_one_copy() {
    let cluster = Cluster::of(3).await;
    let unreplicated = async || {
        let topics = cluster.describe().await.unreplicated_topics;
        topics.map(|it| (it.names, it.total))
    };
    let named = Some((vec!["t".to_owned()], 1));
    assert_eq!(unreplicated().await, None);
    cluster.topic(&[&[0], &[0, 1]], 10).await;
    assert_eq!(unreplicated().await, named);
    assert_eq!(cluster.reassign(0, &[0, 2]).await, "");
    assert_eq!(unreplicated().await, named, "the new replica is empty");
    cluster.complete(0).await;
    assert_eq!(unreplicated().await, None);
    cluster.fence(2).await;
    assert_eq!(
        unreplicated().await,
        None,
        "a node that is down keeps its copy"
    );
    assert_eq!(cluster.reassign(1, &[1]).await, "");
    assert_eq!(unreplicated().await, named);
}
