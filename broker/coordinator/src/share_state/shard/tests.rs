//! Fencing, and the state that a shard loads from its log.

use proptest::prelude::*;
use tokio::sync::oneshot;

use super::StateOperation::{Delete, Describe, Initialize, Read, Reset, Write};
use super::*;
use crate::runtime::LogRecord;
use crate::share_state::state::tests::any_state;

const NOW: CurrentTime = CurrentTime {
    monotonic: Duration::ZERO,
    wall_ms: 1000,
    expiry_ms: Some(1000),
};

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey::parse(&format!("group:AQEBAQEBAQEBAQEBAQEBAQ:{partition}"))
        .expect("it is valid")
}

fn initialize(start_offset: i64) -> StateOperation {
    Initialize {
        start_offset: Some(Offset::new(start_offset)),
    }
}

fn read(leader_epoch: i32) -> StateOperation {
    Read {
        leader_epoch: LeaderEpoch::new(leader_epoch),
    }
}

fn delete(state_epoch: i32) -> StateOperation {
    Delete {
        state_epoch: StateEpoch(state_epoch),
    }
}

fn write(state_epoch: i32, leader_epoch: i32, start_offset: i64) -> StateOperation {
    Write {
        state_epoch: StateEpoch(state_epoch),
        leader_epoch: LeaderEpoch::new(leader_epoch),
        change: ShareState::starting_at(Some(Offset::new(start_offset))),
    }
}

#[test]
fn former_leaders_and_former_initializations_are_fenced() {
    let mut shard = ShareCoordinatorShard::new(500);
    let reset = Reset {
        state_epoch: StateEpoch(1),
        start_offset: Some(Offset::new(2)),
    };
    for (operation, error, start_offset) in [
        (write(0, 0, 1), Some(ErrorCode::FencedStateEpoch), None),
        (initialize(0), None, Some(0)),
        (write(1, 3, 5), None, Some(5)),
        (initialize(0), None, Some(5)),
        (read(4), None, Some(5)),
        (write(1, 3, 6), Some(ErrorCode::FencedLeaderEpoch), Some(5)),
        (read(3), Some(ErrorCode::FencedLeaderEpoch), Some(5)),
        (reset.clone(), None, Some(2)),
        (write(1, 4, 7), Some(ErrorCode::FencedStateEpoch), Some(2)),
        (write(2, 4, 3), None, Some(3)),
        (reset, Some(ErrorCode::FencedStateEpoch), Some(3)),
        (delete(2), None, None),
        (initialize(1), None, Some(1)),
        (write(1, 4, 8), Some(ErrorCode::FencedStateEpoch), Some(1)),
        (delete(2), Some(ErrorCode::FencedStateEpoch), Some(1)),
    ] {
        assert_eq!(
            shard.operate(key(0), operation.clone(), NOW).err(),
            error,
            "{operation:?}"
        );
        let stored = shard
            .operate(key(0), Describe, NOW)
            .expect("it cannot fail");
        assert_eq!(
            stored.and_then(|it| it.state.start_offset),
            start_offset.map(Offset::new),
            "{operation:?}"
        );
    }
}

#[test]
fn the_response_waits_for_the_write_and_has_its_error() {
    let mut shard = ShareCoordinatorShard::new(500);
    let (reply, mut response) = oneshot::channel();
    shard.handle(
        ShareRequest::Operation(key(0), Initialize { start_offset: None }, reply),
        NOW,
    );
    for write in shard.take_writes() {
        assert!(response.try_recv().is_err());
        shard.complete_write(write.completion, Err(WriteError::NotLeader), NOW);
    }
    assert_eq!(response.try_recv(), Ok(Err(ErrorCode::NotCoordinator)));
}

proptest! {
    #[test]
    fn a_pruned_log_loads_to_the_same_state(
        steps in prop::collection::vec((0..2, 0..12, any_state()), 1..40),
    ) {
        let mut shard = ShareCoordinatorShard::new(3);
        let mut log = Vec::new();
        for (leader_epoch, (partition, kind, change)) in (0..).map(LeaderEpoch::new).zip(steps) {
            let stored = shard.partitions.get(&key(partition));
            let operation = match (stored.map(|it| it.current.state_epoch), kind) {
                (None, _) => Initialize { start_offset: None },
                (Some(state_epoch), 0) => Reset { state_epoch, start_offset: change.start_offset },
                (Some(state_epoch), 1) => Delete { state_epoch },
                (Some(_), 2) => Read { leader_epoch },
                (Some(state_epoch), _) => Write { state_epoch, leader_epoch, change },
            };
            prop_assert!(shard.operate(key(partition), operation, NOW).is_ok());
            let (redundant, (reply, mut response)) = (log.len(), oneshot::channel());
            if kind == 3 {
                shard.handle(ShareRequest::SnapshotAll { log_records: redundant as u64, reply }, NOW);
            }
            for write in shard.take_writes() {
                log.extend(write.records.iter().map(|record| (record.key(), record.value())));
                shard.complete_write(write.completion, Ok(()), NOW);
            }
            if response.try_recv() == Ok(true) {
                log.drain(..redundant);
            }
        }
        let mut loaded = ShareCoordinatorShard::new(3);
        for (key, value) in log {
            loaded.apply(&ShareRecord::parse(key, value).expect("it was written so"));
        }
        prop_assert!(loaded.partitions.values().all(|it| it.updates <= 3));
        prop_assert_eq!(loaded.partitions, shard.partitions);
    }
}
