//! The Raft group of the metadata.

use std::sync::Arc;

use chronik_protocol::{ErrorCode, message};
use kafka_wire::DescribeQuorumRequest;
use kafka_wire::describe_quorum_request::{PartitionData, TopicData};

use crate::error::check;
use crate::{ClientError, NetworkClient};

/// The addresses at which the voters serve Raft and the admin service, as `HOST:PORT`. There is at
/// least one.
pub async fn voter_addresses(client: &Arc<NetworkClient>) -> Result<Vec<String>, ClientError> {
    let attempt = || "describe the voters".to_owned();
    let topic = message!(TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![message!(PartitionData { partition_index: 0 })]
    });
    let request = message!(DescribeQuorumRequest {
        topics: vec![topic]
    });
    let response = client.any_broker().await?.send(&request).await?;
    check(
        attempt,
        response.error_code,
        response.error_message.as_deref(),
    )?;
    let listeners = response.nodes.iter().flat_map(|node| &node.listeners);
    let addresses: Vec<String> = listeners
        .map(|it| match it.host.as_str() {
            host if host.contains(':') => format!("[{host}]:{}", it.port),
            host => format!("{host}:{}", it.port),
        })
        .collect();
    if addresses.is_empty() {
        let (code, why) = (
            ErrorCode::UnknownServerError.code(),
            "the response has no addresses",
        );
        return Err(ClientError::refused(attempt(), code, Some(why)));
    }
    Ok(addresses)
}
