//! FindCoordinator (KIP-98, KIP-699): finds the node that coordinates a group, a transactional id or
//! a share partition.
//!
//! Below cluster version 2, only groups have coordinators. Kafka answers COORDINATOR_NOT_AVAILABLE
//! if a coordinator is not running, but clients would retry that until they time out.
//! INVALID_REQUEST, which Kafka returns for unknown coordinator types, fails them at once.

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::share_state::{SHARE_STATE_TOPIC, SharePartitionKey};
use chronik_coordinator::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use kafka_wire::find_coordinator_response::Coordinator;
use kafka_wire::{FindCoordinatorRequest, FindCoordinatorResponse};

use crate::RequestContext;
use crate::authorization::denial;
use crate::common::listener_view::ListenerView;
use crate::common::share_requests::check_enabled;

/// The coordinator type for consumer groups.
const GROUP: i8 = 0;
/// The coordinator type for transactional ids.
const TRANSACTION: i8 = 1;
/// The coordinator type for share groups (KIP-932).
const SHARE: i8 = 2;
/// First version with the type [`SHARE`].
const SHARE_VERSION: i16 = 6;
/// First version with several keys.
const MULTIPLE_KEYS_VERSION: i16 = 4;

/// Creates the coordinator's topic when a client looks for the first key.
pub async fn handle(
    context: &RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let coordinator_type = request.key_type;
    if context.version < MULTIPLE_KEYS_VERSION {
        return single_response(find(context, coordinator_type, &request.key).await);
    }
    let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
    let mut creation_failed = false;
    for key in request.coordinator_keys {
        let found = if creation_failed {
            authorize(context, coordinator_type, &key).and(Err(ErrorCode::CoordinatorNotAvailable))
        } else {
            find(context, coordinator_type, &key).await
        };
        // An attempt to create the topic can take 30 s. There is only one for all keys.
        let topic = match coordinator_type {
            TRANSACTION => TRANSACTION_STATE_TOPIC,
            SHARE => SHARE_STATE_TOPIC,
            _ => OFFSETS_TOPIC,
        };
        creation_failed |= matches!(found, Err(ErrorCode::CoordinatorNotAvailable))
            && context.broker.metadata.image().topic(topic).is_none();
        coordinators.push(key_response(key, coordinator_type, found));
    }
    message!(FindCoordinatorResponse {
        coordinators: coordinators
    })
}

/// The address of a coordinator.
#[derive(Debug)]
struct CoordinatorAddress {
    node: i32,
    host: StrBytes,
    port: i32,
}

impl CoordinatorAddress {
    fn none() -> Self {
        Self {
            node: -1,
            host: "".into(),
            port: -1,
        }
    }
}

fn authorize(context: &RequestContext, coordinator_type: i8, key: &str) -> Result<(), ErrorCode> {
    let access = context.access();
    match coordinator_type {
        GROUP => access.authorize_group(AclOperation::Describe, key),
        TRANSACTION => access.authorize_transactional_id(AclOperation::Describe, key),
        // In Kafka, only brokers ask for it.
        SHARE => access.authorize_cluster(AclOperation::ClusterAction),
        _ => Err(ErrorCode::InvalidRequest),
    }
}

async fn find(
    context: &RequestContext,
    coordinator_type: i8,
    key: &StrBytes,
) -> Result<CoordinatorAddress, ErrorCode> {
    authorize(context, coordinator_type, key)?;
    let broker = &context.broker;
    let leader = match coordinator_type {
        GROUP => broker.groups.runtime.find_coordinator(key).await,
        TRANSACTION if broker.transactions.is_enabled() => {
            broker.transactions.runtime.find_coordinator(key).await
        }
        SHARE if context.version >= SHARE_VERSION && check_enabled(context).is_ok() => {
            let key = SharePartitionKey::parse(key).ok_or(ErrorCode::InvalidRequest)?;
            broker.share_groups.coordinator.find_coordinator(&key).await
        }
        _ => return Err(ErrorCode::InvalidRequest),
    };
    let leader = leader.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let image = context.broker.metadata.image();
    let address = ListenerView::new(context, &image).address(leader);
    let (host, port) = address.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    Ok(CoordinatorAddress {
        node: leader.get(),
        host: host.into(),
        port: port.into(),
    })
}

/// Kafka's message for an error.
fn error_message(error: ErrorCode) -> StrBytes {
    match error {
        ErrorCode::None => "NONE".into(),
        ErrorCode::InvalidRequest => {
            "This most likely occurs because of a request being malformed by the client library or the message was \
             sent to an incompatible broker. See the broker logs for more details."
                .into()
        }
        ErrorCode::CoordinatorNotAvailable => "The coordinator is not available.".into(),
        _ => denial(error).message_field().unwrap_or_default(),
    }
}

fn address_and_error(
    found: Result<CoordinatorAddress, ErrorCode>,
) -> (CoordinatorAddress, ErrorCode) {
    match found {
        Ok(address) => (address, ErrorCode::None),
        Err(error) => (CoordinatorAddress::none(), error),
    }
}

fn single_response(found: Result<CoordinatorAddress, ErrorCode>) -> FindCoordinatorResponse {
    let (address, error) = address_and_error(found);
    message!(FindCoordinatorResponse {
        error_code: error.code(),
        error_message: Some(error_message(error)),
        node_id: address.node,
        host: address.host,
        port: address.port,
    })
}

fn key_response(
    key: StrBytes,
    coordinator_type: i8,
    found: Result<CoordinatorAddress, ErrorCode>,
) -> Coordinator {
    let (address, error) = address_and_error(found);
    // Kafka has no message for success, nor for share keys.
    let silent = error == ErrorCode::None || coordinator_type == SHARE;
    message!(Coordinator {
        key: key,
        node_id: address.node,
        host: address.host,
        port: address.port,
        error_code: error.code(),
        error_message: Some(if silent {
            "".into()
        } else {
            error_message(error)
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestBroker;

    #[tokio::test(start_paused = true)]
    async fn a_request_for_many_groups_tries_to_create_the_offsets_topic_once() {
        let broker = TestBroker::without_metadata_leader();
        let request = message!(FindCoordinatorRequest {
            coordinator_keys: ["a", "b", "c"].map(StrBytes::from).to_vec()
        });
        let since = tokio::time::Instant::now();
        let response = handle(&broker.context::<FindCoordinatorRequest>(4), request).await;
        assert_eq!(since.elapsed().as_secs(), 30);
        let codes: Vec<_> = response
            .coordinators
            .iter()
            .map(|found| found.error_code)
            .collect();
        assert_eq!(codes, [ErrorCode::CoordinatorNotAvailable.code(); 3]);
    }
}
