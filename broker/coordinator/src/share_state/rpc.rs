//! Both sides of the gRPC service `ShareGroups`.

use chronik_base::ids::{LeaderEpoch, NodeId, Offset, TopicPartition};
use chronik_protocol::ErrorCode;
use tonic::{Request, Response, Status};

use super::ShareCoordinator;
use super::shard::{StateOperation, StateResult, StoredState};
use super::state::{RecordState, SharePartitionKey, ShareState, StateBatch, StateEpoch};
use crate::peers::proto::share_groups_client::ShareGroupsClient;
use crate::peers::proto::share_groups_server::ShareGroups;
use crate::peers::proto::share_operation::Kind;
use crate::peers::{Peers, decode_partition, encode_partition, proto};

pub(super) async fn operate(
    peers: &Peers,
    node: NodeId,
    key: &SharePartitionKey,
    operation: &StateOperation,
) -> StateResult {
    let request = encode_operation(key, operation);
    let call = |channel| async move { ShareGroupsClient::new(channel).operate(request).await };
    let result = peers.call(node, call).await.map_err(|status| {
        tracing::debug!(%node, %status, "a share coordinator did not answer");
        ErrorCode::CoordinatorNotAvailable
    })?;
    match ErrorCode::from_code(result.error as i16).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => (result.state)
            .map(|state| decode_state(state).ok_or(ErrorCode::UnknownServerError))
            .transpose(),
        error => Err(error),
    }
}

pub(super) async fn high_watermark(
    peers: &Peers,
    node: NodeId,
    partition: TopicPartition,
) -> Option<Offset> {
    let request = encode_partition(&partition);
    let call = |channel| async move {
        ShareGroupsClient::new(channel)
            .get_high_watermark(request)
            .await
    };
    match peers.call(node, call).await {
        Ok(high_watermark) => Offset::try_from(high_watermark.offset?).ok(),
        Err(status) => {
            tracing::debug!(%node, %status, "a leader did not tell its high watermark");
            None
        }
    }
}

impl ShareGroups for ShareCoordinator {
    async fn operate(
        &self,
        request: Request<proto::ShareOperation>,
    ) -> Result<Response<proto::ShareResult>, Status> {
        let (key, operation) = decode_operation(request.into_inner())
            .ok_or_else(|| Status::invalid_argument("the operation is malformed"))?;
        Ok(Response::new(
            match self.operate_here(key, operation).await {
                Ok(stored) => proto::ShareResult {
                    error: 0,
                    state: stored
                        .map(|it| encode_state(it.state_epoch, it.leader_epoch, &it.state)),
                },
                Err(error) => proto::ShareResult {
                    error: error.code().into(),
                    state: None,
                },
            },
        ))
    }

    async fn get_high_watermark(
        &self,
        request: Request<proto::Partition>,
    ) -> Result<Response<proto::HighWatermark>, Status> {
        let partition = decode_partition(request.get_ref())
            .ok_or_else(|| Status::invalid_argument("the partition is malformed"))?;
        let offset = self.own_high_watermark(partition).map(Offset::get);
        Ok(Response::new(proto::HighWatermark {
            offset,
            ..Default::default()
        }))
    }
}

fn encode_operation(key: &SharePartitionKey, operation: &StateOperation) -> proto::ShareOperation {
    let fields = |state_epoch, leader_epoch, start_offset| {
        encode_state(
            state_epoch,
            leader_epoch,
            &ShareState::starting_at(start_offset),
        )
    };
    // For the fields that an operation does not have.
    let (no_state, no_leader) = (StateEpoch::NONE, LeaderEpoch::FIRST);
    let (kind, arguments) = match *operation {
        StateOperation::Initialize { start_offset } => {
            (Kind::Initialize, fields(no_state, no_leader, start_offset))
        }
        StateOperation::Reset {
            state_epoch,
            start_offset,
        } => (Kind::Reset, fields(state_epoch, no_leader, start_offset)),
        StateOperation::Delete { state_epoch } => {
            (Kind::Delete, fields(state_epoch, no_leader, None))
        }
        StateOperation::Describe => (Kind::Describe, fields(no_state, no_leader, None)),
        StateOperation::Read { leader_epoch } => (Kind::Read, fields(no_state, leader_epoch, None)),
        StateOperation::Write {
            state_epoch,
            leader_epoch,
            ref change,
        } => (Kind::Write, encode_state(state_epoch, leader_epoch, change)),
    };
    proto::ShareOperation {
        group: key.group.to_string(),
        partition: Some(encode_partition(&key.partition)),
        kind: kind.into(),
        arguments: Some(arguments),
    }
}

fn decode_operation(message: proto::ShareOperation) -> Option<(SharePartitionKey, StateOperation)> {
    let kind = message.kind();
    // The key of a record cannot hold a longer one.
    let group = Some(message.group).filter(|id| i16::try_from(id.len()).is_ok())?;
    let key = SharePartitionKey {
        group: group.into(),
        partition: decode_partition(&message.partition?)?,
    };
    let StoredState {
        state_epoch,
        leader_epoch,
        state: change,
    } = decode_state(message.arguments?)?;
    let start_offset = change.start_offset;
    let operation = match kind {
        Kind::Unspecified => return None,
        Kind::Initialize => StateOperation::Initialize { start_offset },
        Kind::Reset => StateOperation::Reset {
            state_epoch,
            start_offset,
        },
        Kind::Delete => StateOperation::Delete { state_epoch },
        Kind::Describe => StateOperation::Describe,
        Kind::Read => StateOperation::Read { leader_epoch },
        Kind::Write => StateOperation::Write {
            state_epoch,
            leader_epoch,
            change,
        },
    };
    Some((key, operation))
}

fn encode_state(
    state_epoch: StateEpoch,
    leader_epoch: LeaderEpoch,
    state: &ShareState,
) -> proto::ShareState {
    let batches = state.batches.iter().map(|batch| {
        let (state, is_rejected) = batch.state.encode();
        proto::StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            state: state.into(),
            delivery_count: batch.delivery_count.into(),
            is_rejected,
        }
    });
    proto::ShareState {
        state_epoch: state_epoch.0,
        leader_epoch: leader_epoch.get(),
        start_offset: state.start_offset.map(Offset::get),
        batches: batches.collect(),
    }
}

fn decode_state(message: proto::ShareState) -> Option<StoredState> {
    let batches = message.batches.iter().map(|batch| {
        Some(StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            state: RecordState::decode(batch.state, batch.is_rejected)?,
            delivery_count: batch.delivery_count.try_into().ok()?,
        })
    });
    let state = ShareState {
        start_offset: message
            .start_offset
            .map(Offset::try_from)
            .transpose()
            .ok()?,
        batches: batches.collect::<Option<_>>()?,
    };
    state.is_valid().then_some(StoredState {
        state_epoch: StateEpoch(message.state_epoch),
        leader_epoch: message.leader_epoch.try_into().ok()?,
        state,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::share_state::state::tests::any_state;

    proptest! {
        #[test]
        fn each_operation_arrives_as_it_was_sent(change in any_state()) {
            let key = SharePartitionKey::parse("g:AQEBAQEBAQEBAQEBAQEBAQ:3").expect("it is valid");
            let (state_epoch, leader_epoch) = (StateEpoch(1), LeaderEpoch::new(2));
            for operation in [
                StateOperation::Initialize { start_offset: None },
                StateOperation::Reset { state_epoch, start_offset: change.start_offset },
                StateOperation::Delete { state_epoch },
                StateOperation::Describe,
                StateOperation::Read { leader_epoch },
                StateOperation::Write { state_epoch, leader_epoch, change },
            ] {
                let sent = encode_operation(&key, &operation);
                prop_assert_eq!(decode_operation(sent), Some((key.clone(), operation)));
            }
        }
    }
}
