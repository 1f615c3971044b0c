//! Kafka's requests for administrators: topics, settings, quotas, data directories, groups and their
//! offsets, transactions, users and ACLs. `chronik cluster` uses the gRPC service in
//! `chronik_server::admin` instead.
//!
//! A change that loses data has two steps: a `plan_` function returns its effect, and a second one
//! applies exactly that.

mod acls;
mod configs;
mod group_description;
mod groups;
mod hanging_transactions;
mod lag;
mod log_dirs;
mod log_range;
mod offset_deletion;
mod offset_files;
mod offset_reset;
mod partitions;
mod quorum;
mod quotas;
mod record_deletion;
mod retention;
mod share_groups;
mod streams_group;
mod topics;
mod transactions;
mod users;

use std::sync::Arc;

pub use acls::{create_acls, delete_acls, list_acls};
use chronik_base::security::acl::ResourceType;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
pub use configs::{
    ConfigResource, ConfigSource, Setting, alter_configs, describe_configs, topic_configs,
};
pub use group_description::{GroupDescription, MemberDescription, describe_group};
pub(crate) use groups::committed_positions;
pub use groups::{commit_offsets, committed_offsets, delete_group, list_groups};
pub use hanging_transactions::{
    OpenTransaction, abort_hanging_transaction, find_hanging_transactions, open_transactions_of,
};
use kafka_wire::{DescribeClusterRequest, DescribeClusterResponse};
pub use lag::{GroupLag, GroupLags, PartitionLag, group_lags};
pub use log_dirs::{
    LogDir, LogSize, ReplicaLog, describe_log_dirs, move_replica, partition_sizes, topic_sizes,
};
pub use offset_deletion::{delete_offsets, plan_offset_deletion};
pub use offset_files::{
    OffsetFileError, format_offsets_csv, parse_deletion_json, parse_offsets_csv,
};
pub use offset_reset::{
    GroupOffsets, OffsetReset, ResetTarget, group_offsets, plan_offset_reset, reset_offsets,
};
pub use partitions::{PartitionSelection, select_partitions};
pub use quorum::voter_addresses;
pub use quotas::{Quotas, alter_quotas, list_quotas};
pub use record_deletion::{DeletionBound, RecordDeletion, delete_records, plan_record_deletion};
pub use retention::{RETENTION_SETTINGS, RecordLoss, StricterRetention};
pub use share_groups::{ShareOffsets, alter_share_offsets, share_offsets};
pub use topics::{
    CreatedTopic, PartitionReassignment, TopicSpec, add_partitions, alter_reassignments,
    create_topic, delete_topic, list_reassignments,
};
pub use transactions::{OPEN_STATES, abort_transaction, describe_transaction, list_transactions};
pub use users::{ScramUser, delete_credential, list_users, set_credential};

use super::error::check;
use super::suggestion::did_you_mean;
use super::{BrokerConnection, ClientError, NetworkClient};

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

/// If the error says that a topic or a group does not exist, adds the most similar name that does.
pub async fn suggest_name(client: &Arc<NetworkClient>, mut error: ClientError) -> ClientError {
    let Some((resource, name)) = error.missing_name() else {
        return error;
    };
    let names: Result<Vec<String>, _> = if resource == ResourceType::Topic {
        let topics = client.topics().await;
        topics.map(|all| all.into_iter().map(|it| it.name).collect())
    } else {
        let groups = list_groups(client).await;
        groups.map(|all| all.iter().map(|it| it.group_id.to_string()).collect())
    };
    // If the names can't be listed, the first error is still the one to report.
    let suggestion = did_you_mean(name, names.iter().flatten().map(String::as_str));
    if let ClientError::Refused { message, .. } = &mut error {
        message.push_str(&suggestion);
    }
    error
}

/// The connection to a node that the user has named.
async fn node_connection(
    client: &NetworkClient,
    node: i32,
) -> Result<Arc<BrokerConnection>, ClientError> {
    let brokers = client.metadata(Some(&[])).await?.brokers;
    let mut alive: Vec<i32> = brokers.iter().map(|it| it.node_id).collect();
    if !alive.contains(&node) {
        alive.sort_unstable();
        let why = format!("it does not exist, or is not alive; these nodes are: {alive:?}");
        return Err(ClientError::invalid(format!("node {node}"), &why));
    }
    client.broker(node).await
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
