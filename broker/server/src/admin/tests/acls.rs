//! Describing and changing ACLs.

use tonic::{Code, Request, Status};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::Cluster;

fn acl(user: &str, pattern_type: &str, name: &str) -> Acl {
    Acl {
        resource_type: "TOPIC".to_owned(),
        pattern_type: pattern_type.to_owned(),
        name: name.to_owned(),
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation: "DESCRIBE_CONFIGS".to_owned(),
        permission_type: "ALLOW".to_owned(),
    }
}

/// Replaces the ACLs of alice. Returns the deleted and the created ones.
async fn replace(
    cluster: &Cluster,
    create: &[Acl],
    epoch: Option<u64>,
) -> Result<(Vec<Acl>, Vec<Acl>), Status> {
    let request = AlterAclsRequest {
        operator_epoch: epoch,
        delete: vec![AclFilter {
            principal: Some("User:alice".to_owned()),
            ..Default::default()
        }],
        create: create.to_vec(),
    };
    let response = cluster
        .service()
        .alter_acls(Request::new(request))
        .await?
        .into_inner();
    assert!(!response.authorizer_enabled);
    Ok((response.deleted, response.created))
}

async fn describe(cluster: &Cluster, filter: Option<AclFilter>) -> Vec<Acl> {
    let response = cluster
        .service()
        .describe_acls(Request::new(DescribeAclsRequest { filter }));
    response.await.unwrap().into_inner().acls
}

#[tokio::test]
async fn only_the_difference_is_reported_and_a_repeated_request_writes_nothing() {
    let cluster = Cluster::of(1).await;
    let of_alice = |names: &[&str]| -> Vec<Acl> {
        names
            .iter()
            .map(|name| acl("alice", "LITERAL", name))
            .collect()
    };
    replace(&cluster, &[acl("bob", "LITERAL", "z")], None)
        .await
        .unwrap();
    for (wanted, deleted, created) in [
        (&["a", "b", "a"][..], &[][..], &["a", "b"][..]),
        (&["b", "c"], &["a"], &["c"]),
        (&[], &["b", "c"], &[]),
    ] {
        let changes = replace(&cluster, &of_alice(wanted), None).await.unwrap();
        assert_eq!(changes, (of_alice(deleted), of_alice(created)));
        let index = cluster.image().index();
        assert_eq!(
            replace(&cluster, &of_alice(wanted), None).await.unwrap(),
            (vec![], vec![])
        );
        assert_eq!(cluster.image().index(), index);
    }
    assert_eq!(describe(&cluster, None).await, [acl("bob", "LITERAL", "z")]);
}

#[tokio::test]
async fn a_filter_finds_the_patterns_that_include_a_resource() {
    let cluster = Cluster::of(1).await;
    let acls = [
        acl("alice", "LITERAL", "*"),
        acl("alice", "PREFIXED", "ord"),
        acl("alice", "PREFIXED", "x"),
    ];
    replace(&cluster, &acls, None).await.unwrap();
    let filter = AclFilter {
        resource_type: Some("any".to_owned()),
        pattern_type: Some("match".to_owned()),
        name: Some("orders".to_owned()),
        operation: Some("DescribeConfigs".to_owned()),
        ..Default::default()
    };
    assert_eq!(describe(&cluster, Some(filter)).await, acls[..2]);
}

#[tokio::test]
async fn one_invalid_acl_or_a_stale_lease_refuses_the_whole_request() {
    let cluster = Cluster::of(1).await;
    let good = || acl("alice", "LITERAL", "a");
    for bad in [
        acl("alice", "MATCH", "a"),
        acl("alice", "LITERAL", ""),
        Acl {
            principal: "alice".to_owned(),
            ..good()
        },
        Acl {
            operation: "FLY".to_owned(),
            ..good()
        },
        Acl {
            resource_type: "CLUSTER".to_owned(),
            ..good()
        },
    ] {
        let refused = replace(&cluster, &[good(), bad.clone()], None).await;
        assert_eq!(
            refused.unwrap_err().code(),
            Code::InvalidArgument,
            "{bad:?}"
        );
    }
    let (stale, _) = (cluster.lease().await, cluster.lease().await);
    let refused = replace(&cluster, &[good()], Some(stale)).await;
    assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);
    assert!(describe(&cluster, None).await.is_empty());
}
