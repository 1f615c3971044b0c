//! Settings of the cluster and of all nodes.

use chronik_core::metadata::{Command, MetadataPlane as _};
use tonic::{Code, Request, Status};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::{Cluster, id};

async fn set_configs(
    cluster: &Cluster,
    values: &[(&str, &str)],
    reset: &[&str],
    operator_epoch: Option<u64>,
) -> Result<Vec<String>, Status> {
    let request = SetConfigsRequest {
        operator_epoch,
        values: values
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
        reset: reset.iter().map(|name| (*name).to_owned()).collect(),
        validate_only: false,
    };
    Ok(cluster
        .service()
        .set_configs(Request::new(request))
        .await?
        .into_inner()
        .changed)
}

async fn config(cluster: &Cluster, name: &str) -> NodesConfig {
    let response = cluster
        .service()
        .describe_configs(Request::new(DescribeConfigsRequest {}))
        .await
        .expect("answered")
        .into_inner();
    response
        .configs
        .into_iter()
        .find(|config| config.name == name)
        .expect("the setting exists")
}

#[tokio::test]
async fn the_throttle_and_the_cluster_version_are_checked() {
    let cluster = Cluster::of(1).await;
    let throttle = |bytes_per_second| {
        cluster
            .service()
            .set_throttle(Request::new(SetThrottleRequest {
                bytes_per_second,
                ..Default::default()
            }))
    };
    throttle(Some(1000)).await.expect("set");
    assert_eq!(
        cluster.describe().await.throttle_bytes_per_second,
        Some(1000)
    );
    assert_eq!(
        throttle(Some(0)).await.err().map(|it| it.code()),
        Some(Code::InvalidArgument)
    );
    throttle(None).await.expect("unset");
    assert_eq!(cluster.describe().await.throttle_bytes_per_second, None);
    let raise = |version| {
        let request = SetClusterVersionRequest {
            version,
            ..Default::default()
        };
        cluster.service().set_cluster_version(Request::new(request))
    };
    assert_eq!(
        raise(0).await.err().map(|it| it.code()),
        Some(Code::InvalidArgument)
    );
    assert_eq!(
        raise(u32::MAX).await.err().map(|it| it.code()),
        Some(Code::FailedPrecondition)
    );
    for wrong in [-1, i32::MIN] {
        let asked = cluster
            .service()
            .is_safe_to_stop(Request::new(IsSafeToStopRequest { node: wrong }))
            .await;
        assert_eq!(asked.err().map(|it| it.code()), Some(Code::InvalidArgument));
    }
}

#[tokio::test]
async fn settings_are_set_and_reset_by_name_and_others_are_kept() {
    let cluster = Cluster::of(3).await;
    let (retention, minimum) = ("log.retention.ms", "min.insync.replicas");
    let set = set_configs(&cluster, &[(retention, "1000"), (minimum, "2")], &[], None)
        .await
        .expect("set");
    assert_eq!(set, [retention, minimum]);
    assert_eq!(
        config(&cluster, retention).await.value.as_deref(),
        Some("1000")
    );
    assert!(
        set_configs(&cluster, &[(retention, "1000")], &[], None)
            .await
            .expect("nothing changes")
            .is_empty()
    );

    set_configs(&cluster, &[("log.segment.bytes", "2000000")], &[], None)
        .await
        .expect("another setting");
    assert_eq!(
        set_configs(&cluster, &[], &[retention, minimum], None)
            .await
            .expect("reset"),
        [retention, minimum]
    );
    assert!(!config(&cluster, retention).await.is_set);
    assert!(!config(&cluster, minimum).await.is_set);
    assert!(config(&cluster, "log.segment.bytes").await.is_set);
}

#[tokio::test]
async fn settings_that_need_a_restart_are_marked_and_refused() {
    let cluster = Cluster::of(1).await;
    for (name, dynamic) in [
        ("log.retention.ms", true),
        ("min.insync.replicas", true),
        ("broker.rack", false),
    ] {
        assert_eq!(config(&cluster, name).await.dynamic, dynamic, "{name}");
    }
    for (values, reset) in [
        (&[("broker.rack", "a")][..], &[][..]),
        (&[("log.retention.ms", "soon")], &[]),
        (&[("no.such.setting", "1")], &[]),
        (&[("log.retention.ms", "1")], &["log.retention.ms"]),
    ] {
        let refused = set_configs(&cluster, values, reset, None)
            .await
            .expect_err("it is refused");
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
        assert!(refused.message().contains(values[0].0), "{refused}");
    }
}

#[tokio::test]
async fn an_operator_with_a_stale_lease_changes_no_settings() {
    let cluster = Cluster::of(1).await;
    let acquire = async || {
        let request = AcquireOperatorLeaseRequest {
            holder: "operator".to_owned(),
        };
        cluster
            .service()
            .acquire_operator_lease(Request::new(request))
            .await
            .expect("granted")
            .into_inner()
            .epoch
    };
    let (old, new) = (acquire().await, acquire().await);
    let refused = set_configs(&cluster, &[("log.retention.ms", "1")], &[], Some(old))
        .await
        .expect_err("its lease is stale");
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    assert!(!config(&cluster, "log.retention.ms").await.is_set);
    set_configs(&cluster, &[("log.retention.ms", "1")], &[], Some(new))
        .await
        .expect("set");
}

#[tokio::test]
async fn a_configuration_file_is_checked_as_at_a_start() {
    let cluster = Cluster::of(1).await;
    let check = async |content: &str| {
        let request = CheckConfigFileRequest {
            content: content.to_owned(),
        };
        let checked = cluster
            .service()
            .check_config_file(Request::new(request))
            .await;
        checked.expect("answered").into_inner().error
    };
    assert_eq!(check("config: {num.partitions: '7'}").await, None);
    let error = check("config: {num.partitions: 'many'}").await;
    let error = error.expect("it is no number");
    assert!(
        error.contains("num.partitions") && error.contains("many"),
        "{error}"
    );
    let error = check("config: {num.partitons: '7'}").await;
    assert!(error.is_some_and(|error| error.contains("did you mean num.partitions?")));
}

#[tokio::test]
async fn a_refused_cluster_version_names_the_nodes_that_may_not_know_it() {
    let cluster = Cluster::of(2).await;
    let admit = Command::AdmitMember {
        node: id(5),
        directory: uuid::Uuid::from_u128(5),
        address: String::new(),
        vote: false,
    };
    cluster.plane.propose(admit).await.expect("applied at once");
    let raise = |version| {
        let request = SetClusterVersionRequest {
            version,
            operator_epoch: None,
        };
        cluster.service().set_cluster_version(Request::new(request))
    };
    raise(7).await.expect("it has this version");
    assert_eq!(
        raise(9).await.expect_err("no node knows it").message(),
        "raise the cluster's version to 9: node 0 supports up to 7, node 1 supports up to 7, node 5 has not \
         finished joining; run the new release on each, or remove it; see: chronik cluster nodes"
    );
}
