//! Kafka's requests for administrators: topics, settings, reassignments, consumer groups and their
//! offsets, transactions, users and ACLs. `chronik topic`, `group`, `transaction`, `user` and `acl` send
//! them. `chronik cluster` uses the gRPC service in `chronik_broker::admin` instead.

mod acls;
mod group_description;
mod groups;
mod hanging_transactions;
mod share_groups;
mod streams_group;
mod topics;
mod transactions;
mod users;

use std::sync::Arc;

pub use acls::{create_acls, delete_acls, list_acls};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
pub use group_description::{GroupDescription, MemberDescription, describe_group};
pub use groups::{commit_offsets, committed_offsets, delete_group, list_groups};
pub use hanging_transactions::{
    OpenTransaction, abort_hanging_transaction, find_hanging_transactions,
};
use kafka_wire::{DescribeClusterRequest, DescribeClusterResponse};
pub use share_groups::{ShareOffsets, alter_share_offsets, share_offsets};
pub use topics::{
    PartitionReassignment, TopicSpec, alter_reassignments, alter_topic_configs, create_topic,
    delete_topic, list_reassignments, topic_configs,
};
pub use transactions::{OPEN_STATES, describe_transaction, fence_producer, list_transactions};
pub use users::{ScramUser, delete_credential, list_users, set_credential};

use super::error::check;
use super::{ClientError, NetworkClient};

/// Describes the cluster: its id, controller and nodes.
pub async fn describe_cluster(
    client: &Arc<NetworkClient>,
) -> Result<DescribeClusterResponse, ClientError> {
    let request = message!(DescribeClusterRequest {
        include_fenced_brokers: true,
        endpoint_type: 1_i8
    });
    let response = client.any_broker().await?.send(&request).await?;
    check(
        || "describe the cluster".to_owned(),
        response.error_code,
        response.error_message.as_deref(),
    )?;
    Ok(response)
}

/// Takes the only result from the response to a request about one topic or group.
fn single<T>(results: Vec<T>, attempt: impl FnOnce() -> String) -> Result<T, ClientError> {
    results.into_iter().next().ok_or_else(|| {
        ClientError::refused(
            attempt(),
            ErrorCode::UnknownServerError.code(),
            Some("the response is empty"),
        )
    })
}
