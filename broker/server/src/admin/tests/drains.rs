//! Drains, and watching them.

use futures::StreamExt;
use tonic::{Code, Request};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::Cluster;

#[tokio::test(start_paused = true)]
async fn a_drain_is_watched_until_it_is_done() {
    let cluster = Cluster::of(4).await;
    cluster.topic(&[&[0, 1], &[1, 0], &[0, 2]], 100).await;
    let begun = cluster.drain(0).await;
    assert_eq!(
        (begun.state(), begun.partitions_total, begun.partitions_left),
        (DrainState::Moving, 3, 3)
    );
    assert_eq!(begun.bytes_left, Some(300));
    let watch = Request::new(WatchDrainRequest { node: 0 });
    let mut watched = cluster
        .service()
        .watch_drain(watch)
        .await
        .expect("watched")
        .into_inner();
    let first = watched.next().await.expect("at once").expect("no error");
    assert_eq!((first.partitions_left, first.bytes_per_second), (3, None));
    // The controller would begin these reassignments.
    for (partition, replicas) in [(0, [1, 3]), (1, [1, 3]), (2, [3, 2])] {
        assert_eq!(cluster.reassign(partition, &replicas).await, "");
        cluster.set_size(3, partition, 40);
    }
    let moving = watched
        .next()
        .await
        .expect("a second later")
        .expect("no error");
    assert_eq!(
        (moving.partitions_moving, moving.bytes_left),
        (3, Some(180))
    );
    for partition in 0..3 {
        cluster.complete(partition).await;
    }
    let done = watched
        .next()
        .await
        .expect("a second later")
        .expect("no error");
    assert_eq!(
        (done.state(), done.partitions_left, done.bytes_left),
        (DrainState::Done, 0, Some(0))
    );
    assert!(
        watched.next().await.is_none(),
        "the stream ends with the drain"
    );
}

#[tokio::test(start_paused = true)]
async fn cancelling_a_drain_ends_its_watches() {
    let cluster = Cluster::of(2).await;
    cluster.topic(&[&[0]], 100).await;
    cluster.drain(0).await;
    let watch = || {
        cluster
            .service()
            .watch_drain(Request::new(WatchDrainRequest { node: 0 }))
    };
    let mut watched = watch().await.expect("watched").into_inner();
    watched.next().await.expect("at once").expect("no error");
    cluster
        .service()
        .cancel_drain(Request::new(CancelDrainRequest {
            node: 0,
            ..Default::default()
        }))
        .await
        .expect("ended");
    assert_eq!(
        watched
            .next()
            .await
            .expect("a second later")
            .expect("no error")
            .state(),
        DrainState::Ended
    );
    assert!(watched.next().await.is_none());
    assert_eq!(
        watch().await.err().map(|status| status.code()),
        Some(Code::NotFound)
    );
}

#[tokio::test]
async fn the_bytes_left_are_unknown_while_partitions_have_no_leader() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1], &[1, 0]], 100).await;
    cluster.fence(0).await;
    cluster.fence(1).await;
    cluster.drain(1).await;
    let drain = cluster
        .service()
        .describe_drain(Request::new(DescribeDrainRequest { node: 1 }))
        .await
        .expect("answered")
        .into_inner();
    assert_eq!(drain.bytes_left, None);
    assert_eq!(drain.blocked, "no leader to copy from: t-0, t-1");
}

#[tokio::test]
async fn a_blocked_drain_says_why() {
    let cluster = Cluster::of(3).await;
    cluster.topic(&[&[0, 1][..]; 5], 100).await;
    cluster.drain(1).await;
    assert_eq!(cluster.reassign(2, &[0, 2]).await, "");
    let blocked = async || {
        let request = Request::new(DescribeDrainRequest { node: 1 });
        cluster
            .service()
            .describe_drain(request)
            .await
            .expect("answered")
            .into_inner()
            .blocked
    };
    assert_eq!(blocked().await, "");
    cluster.fence(2).await;
    let message = "no other node that is alive and is not drained: t-0, t-1, t-3 and 1 more; \
                 moving to node 2, which is fenced (start it, or drain it): t-2";
    assert_eq!(blocked().await, message);
}
