use std::time::Duration;

use chronik_core::metadata::Command;
use tonic::{Code, Request};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::{Cluster, id};

const GIB: u64 = 1 << 30;

/// Node 0 has all three partitions.
async fn uneven() -> Cluster {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0], &[0], &[0]], GIB).await;
    cluster
}

async fn dry_run(cluster: &Cluster) -> RebalancePlan {
    let request = Request::new(PlanRebalanceRequest::default());
    let plan = cluster.service().plan_rebalance(request).await;
    plan.expect("answered").into_inner()
}

async fn start(cluster: &Cluster, request: StartRebalanceRequest) -> StartRebalanceResponse {
    let response = cluster
        .service()
        .start_rebalance(Request::new(request))
        .await;
    response.expect("answered").into_inner()
}

/// Asserts that a start writes nothing. Returns the reason of its hold and its summary.
async fn refused_start(cluster: &Cluster) -> (Option<HoldReason>, String) {
    let index = cluster.image().index();
    let response = start(cluster, StartRebalanceRequest::default()).await;
    assert!(!response.started && response.rebalance.is_none());
    assert_eq!(cluster.image().index(), index);
    let plan = response.plan.expect("it says why");
    (plan.hold.map(|hold| hold.reason()), plan.summary)
}

#[tokio::test]
async fn a_dry_run_shows_the_load_before_and_after_and_changes_nothing() {
    let cluster = uneven().await;
    let index = cluster.image().index();
    let plan = dry_run(&cluster).await;
    let gib = |load: Option<NodeLoad>| load.expect("measured").disk_bytes / GIB;
    let disks: Vec<_> = plan
        .nodes
        .iter()
        .map(|it| (gib(it.before), gib(it.after)))
        .collect();
    assert_eq!(disks, [(3, 1), (0, 1), (0, 1)]);
    assert_eq!(
        plan.summary,
        "2 moves (0 of leadership only), 2.00 GiB to copy; then the cluster is balanced"
    );
    assert_eq!(cluster.image().index(), index);
}

#[tokio::test]
async fn the_rate_of_a_partition_is_the_sum_over_its_present_and_former_replicas() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1]], GIB).await;
    cluster.set_rate(0, 0, 300);
    cluster.set_rate(2, 0, 700);
    let rates = |node: &NodeBalance| {
        let load = node.before.expect("measured");
        (load.bytes_in_per_second, load.bytes_out_per_second)
    };
    let rates: Vec<_> = dry_run(&cluster).await.nodes.iter().map(rates).collect();
    assert_eq!(rates, [(1000, 1000), (1000, 0), (0, 0)]);
}

#[tokio::test]
async fn a_start_can_be_repeated_changes_the_limits_and_is_cancelled_once() {
    let cluster = uneven().await;
    let operator_epoch = Some(cluster.lease().await);
    let request = StartRebalanceRequest {
        operator_epoch,
        max_moves: Some(1),
        ..Default::default()
    };
    let first = start(&cluster, request).await;
    let running = first.rebalance.expect("it has begun");
    assert!(first.started && running.by_operator);
    assert_eq!((running.moves_total, running.bytes_left), (2, 2 * GIB));
    let index = cluster.image().index();
    let second = start(&cluster, request).await;
    assert_eq!((second.started, second.rebalance), (false, Some(running)));
    assert_eq!(cluster.image().index(), index);
    let faster = StartRebalanceRequest {
        throttle_bytes_per_second: Some(GIB),
        ..Default::default()
    };
    start(&cluster, faster).await;
    let described = cluster.describe().await.rebalance.expect("it is running");
    assert_eq!(
        (described.throttle_bytes_per_second, described.max_moves),
        (GIB, 1)
    );
    for expected in [Some(RebalanceState::Cancelled), None] {
        let request = Request::new(CancelRebalanceRequest { operator_epoch });
        let response = cluster.service().cancel_rebalance(request).await;
        let cancelled = response.expect("answered").into_inner().rebalance;
        assert_eq!(cancelled.map(|it| it.state()), expected);
    }
}

#[tokio::test]
async fn a_start_that_moves_nothing_writes_nothing_and_says_why() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0], &[1], &[2]], GIB).await;
    let balanced = (None, "the cluster is balanced".to_owned());
    assert_eq!(refused_start(&cluster).await, balanced);
    cluster.set_size(1, 1, 4 * GIB);
    let (hold, why) = refused_start(&cluster).await;
    assert_eq!(hold, None);
    let too_large = "nothing moves: node 1 is 100 % above its share of the stored bytes, but";
    assert!(why.starts_with(too_large), "{why}");

    let cluster = uneven().await;
    cluster.set_warm_up(0, Duration::from_secs(40));
    let (hold, why) = refused_start(&cluster).await;
    assert_eq!(hold, Some(HoldReason::Measuring));
    assert!(why.ends_with("for another 40 s"), "{why}");
    assert_eq!(dry_run(&cluster).await.moves.len(), 2);
    cluster.reassign(0, &[1]).await;
    assert_eq!(refused_start(&cluster).await.0, Some(HoldReason::Moving));
    cluster.fence(1).await;
    let down = "nothing can move now: node 1 is down".to_owned();
    assert_eq!(
        refused_start(&cluster).await,
        (Some(HoldReason::Unhealthy), down)
    );
}

#[tokio::test]
async fn a_new_node_is_used_at_once_and_a_drained_one_never() {
    let cluster = uneven().await;
    cluster.set_warm_up(2, Duration::from_secs(40));
    cluster.apply(Command::BeginDrain(id(1))).await;
    cluster.fence(1).await;
    let response = start(&cluster, StartRebalanceRequest::default()).await;
    let plan = response.plan.expect("planned");
    assert!(response.started);
    assert!(plan.moves.iter().all(|it| it.to == [2]), "{plan:?}");
    assert_eq!(plan.nodes[1].excluded, "it is drained");
}

#[tokio::test]
async fn wrong_values_and_stale_leases_are_refused() {
    let cluster = uneven().await;
    let stale = cluster.lease().await;
    cluster.lease().await;
    let refusal = async |change: &dyn Fn(&mut StartRebalanceRequest)| {
        let mut request = StartRebalanceRequest::default();
        change(&mut request);
        let response = cluster
            .service()
            .start_rebalance(Request::new(request))
            .await;
        response.expect_err("refused")
    };
    let status = refusal(&|it| it.goals.get_or_insert_default().tolerance_percent = Some(0)).await;
    assert_eq!(
        status.message(),
        "start a rebalance: the tolerance must be 1 to 100, not 0"
    );
    for status in [
        refusal(&|it| it.goals.get_or_insert_default().disk_limit_percent = Some(101)).await,
        refusal(&|it| it.throttle_bytes_per_second = Some(0)).await,
        refusal(&|it| it.max_moves = Some(0)).await,
    ] {
        assert_eq!(status.code(), Code::InvalidArgument);
    }
    let status = refusal(&|it| it.operator_epoch = Some(stale)).await;
    assert_eq!(status.code(), Code::PermissionDenied);
    assert_eq!(cluster.describe().await.rebalance, None);
}
