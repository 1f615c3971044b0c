//! Lets commands that only read succeed while a node stops or the voters elect a leader, as they do in
//! every rolling restart.

#[cfg(test)]
mod tests;

use std::time::Duration;

use futures::future::select_all;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use crate::Failure;
use crate::admin_service::{
    AdminConnection, ELECTION_POLL_INTERVAL, ELECTION_TIMEOUT, is_interrupted,
};
use chronik_server::admin::proto::{DescribeClusterRequest, DescribeClusterResponse};

/// Runs `query` at the connected node. If that node goes away, or its answer is not `is_complete`, runs it
/// again at the first of the given addresses whose node knows a leader. If none does in time, the result is
/// the incomplete answer.
pub(super) async fn read<T>(
    connection: &AdminConnection,
    query: impl AsyncFn(&AdminConnection) -> Result<T, Status>,
    is_complete: impl Fn(&T) -> bool,
) -> Result<T, Failure> {
    read_within(ELECTION_TIMEOUT, connection, query, is_complete).await
}

async fn read_within<T>(
    timeout: Duration,
    connection: &AdminConnection,
    query: impl AsyncFn(&AdminConnection) -> Result<T, Status>,
    is_complete: impl Fn(&T) -> bool,
) -> Result<T, Failure> {
    let mut outcome = query(connection).await;
    let deadline = Instant::now() + timeout;
    while outcome
        .as_ref()
        .map_or_else(is_interrupted, |it| !is_complete(it))
    {
        match timeout_at(deadline, connect_to_informed_node(connection)).await {
            Ok(other) => outcome = query(&other).await,
            Err(_elapsed) if outcome.is_ok() => break,
            // The node may have been the last that the majority could spare. The others still answer.
            Err(_elapsed) => return Ok(query(&connection.reconnect().await?).await?),
        }
    }
    Ok(outcome?)
}

/// Waits until the node at one of the addresses knows a leader. They are asked at the same time, because the
/// former leader may hang.
async fn connect_to_informed_node(connection: &AdminConnection) -> AdminConnection {
    let polls = connection.addresses().map(|address| {
        Box::pin(async move {
            loop {
                sleep(ELECTION_POLL_INTERVAL).await;
                // A node that can't be reached knows no leader either.
                if let Ok((other, node)) = connection.connect_to(address).await
                    && node.leader.is_some()
                {
                    return other;
                }
            }
        })
    });
    select_all(polls).await.0
}

/// Describes the cluster. The description has no leader only if none was elected in time.
pub(super) async fn describe_after_election(
    connection: &AdminConnection,
) -> Result<DescribeClusterResponse, Failure> {
    read(connection, describe, has_leader).await
}

/// Describes the cluster as this node knows it now.
pub(super) async fn describe(
    connection: &AdminConnection,
) -> Result<DescribeClusterResponse, Status> {
    let mut client = connection.client.clone();
    let request = DescribeClusterRequest { latest: false };
    Ok(client.describe_cluster(request).await?.into_inner())
}

pub(super) fn has_leader(cluster: &DescribeClusterResponse) -> bool {
    cluster.raft.as_ref().is_some_and(|it| it.leader.is_some())
}
