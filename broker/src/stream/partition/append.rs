//! Appends as the leader, and their acknowledgements.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Partition;
use super::takeover::check_marks;
use crate::log::{
    AppendError, AppendOrigin, LogAppendInfo, LogAppendRequest, Offloadable, RecordCheck,
    VerificationGuard,
};
#[cfg(any(test, feature = "testing"))]
use crate::planted_bugs::{PlantedBug, is_planted};
use crate::stream::waiters::PendingAck;
use crate::stream::{AckWaiter, PartitionError};
use crate::wal::Admission;

/// `acks` of a Produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// acks=0: no acknowledgement.
    None,
    /// acks=1: the leader has the records on disk, and knows that it has no successor which lacks them.
    Leader,
    /// acks=all: every in-sync replica has the records on disk.
    All,
}

/// Records to append as the leader.
pub struct AppendRequest {
    /// Record batches, as the client sent them.
    pub records: Bytes,
    pub acks: Acks,
    pub origin: AppendOrigin,
    /// Room for the records in the WAL's queue.
    pub admission: Admission,
    /// Whether the append may take long, for example to decompress a large batch. If not, a client's
    /// records that would take long are given back (`Offloadable::NeedsOffload`).
    pub may_block: bool,
}

/// Proof that the leader accepted an append. `Partition::when_acked` takes it to wait for the
/// acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendReceipt {
    /// Where the records are in the log.
    pub appended: LogAppendInfo,
    /// The leader epoch of the append. Once another node has led, it is never acknowledged.
    epoch: LeaderEpoch,
    /// `ReplicaState::lost_appends` before the append.
    lost_appends: u64,
}

impl Partition {
    /// Appends as the leader and returns at once. `when_acked` waits for the acknowledgement.
    pub fn append(
        &self,
        request: AppendRequest,
    ) -> Result<Offloadable<AppendReceipt>, PartitionError> {
        self.append_checked(request, None)
    }

    /// Like `append`, with a further check of a client's records.
    pub fn append_checked(
        &self,
        request: AppendRequest,
        check: Option<&dyn RecordCheck>,
    ) -> Result<Offloadable<AppendReceipt>, PartitionError> {
        self.append_in_epoch(None, request, check)
    }

    /// [`crate::log::Log::start_verification`], if this node leads the partition.
    pub fn start_verification(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        base_sequence: i32,
    ) -> Result<Option<VerificationGuard>, PartitionError> {
        self.led_epoch().ok_or(PartitionError::NotLeader)?;
        Ok(self
            .log
            .start_verification(producer_id, epoch, base_sequence)?)
    }

    /// Appends as the leader. With `required`, only if that is the current leader epoch.
    fn append_in_epoch(
        &self,
        required: Option<LeaderEpoch>,
        mut request: AppendRequest,
        check: Option<&dyn RecordCheck>,
    ) -> Result<Offloadable<AppendReceipt>, PartitionError> {
        let _gate = self.append_gate.read();
        let mut may_only_join = false;
        let (epoch, lost_appends) = {
            let state = self.state.lock();
            let epoch = state.led_epoch().ok_or(PartitionError::NotLeader)?;
            if required.is_some_and(|required| required != epoch) {
                return Err(PartitionError::FencedLeaderEpoch);
            }
            if let Some(mirror) = &state.mirror {
                may_only_join = check_marks(&mirror.marks, &mut request)?;
            }
            let has_minimum = state.leader().is_some_and(|leader| match request.origin {
                AppendOrigin::Client | AppendOrigin::TransactionalClient { .. } => {
                    leader.isr.has_minimum_for_clients()
                }
                _ => leader.isr.has_minimum(),
            });
            if request.acks == Acks::All && !has_minimum {
                return Err(PartitionError::NotEnoughReplicas);
            }
            (epoch, state.lost_appends)
        };
        let AppendRequest {
            records,
            origin,
            admission,
            may_block,
            ..
        } = request;
        let appended = self.log.append(
            LogAppendRequest {
                records,
                leader_epoch: epoch,
                origin,
                admission,
                may_block,
            },
            check,
        );
        match appended {
            Ok(appended) => appended.try_map(|appended| {
                Ok(AppendReceipt {
                    appended,
                    epoch,
                    lost_appends,
                })
            }),
            Err(AppendError::NotInTransaction(_)) if may_only_join => {
                Err(PartitionError::WritesFenced)
            }
            Err(error) => {
                if error == AppendError::DiskFull {
                    self.on_disk_full(&mut self.state.lock());
                }
                Err(error.into())
            }
        }
    }

    /// Notifies the waiter once the append is acknowledged by the rules of `acks`, or has failed;
    /// possibly before this returns (rule 9).
    ///
    /// A duplicate of an idempotent batch waits like the original, because it has the same end.
    pub fn when_acked(
        &self,
        receipt: &AppendReceipt,
        acks: Acks,
        waiter: Arc<dyn AckWaiter>,
        slot: u32,
    ) {
        let end = receipt.appended.end_offset;
        let outcome = {
            let mut state = self.state.lock();
            match state.leader() {
                Some(leader) if receipt.epoch >= leader.leads_since => {
                    let is_reached = match acks {
                        Acks::None => true,
                        Acks::Leader => {
                            end <= state.flushed_end && end <= self.acks_1_end(&state, leader)
                        }
                        Acks::All => end <= state.high_watermark,
                    };
                    if state.lost_appends != receipt.lost_appends {
                        // This append may be among the lost ones, and other records may have its
                        // offsets by now.
                        Err(AppendError::DiskFull.into())
                    } else if is_reached {
                        if acks == Acks::Leader {
                            state.acked_end = state.acked_end.max(end);
                        }
                        Ok(())
                    } else if acks == Acks::All
                        && !leader.isr.has_minimum_for_clients()
                        && waiter.fails_below_minimum()
                    {
                        Err(PartitionError::NotEnoughReplicasAfterAppend)
                    } else {
                        let ack = PendingAck { end, waiter, slot };
                        match acks {
                            Acks::All => state.awaiting_commit.push(ack),
                            Acks::Leader | Acks::None => state.awaiting_flush.push(ack),
                        }
                        return;
                    }
                }
                _ => Err(PartitionError::NotLeader),
            }
        };
        waiter.settled(slot, outcome);
    }

    /// Whether acks=all waits for no other node's disk.
    pub fn is_alone_in_sync(&self) -> bool {
        self.state
            .lock()
            .leader()
            .is_none_or(|leader| leader.isr.is_leader_alone())
    }

    /// Appends with acks=all and waits for the acknowledgement, without a time limit.
    ///
    /// For coordinators. Their state is that of the log in one leader epoch, so the append fails in
    /// any other epoch than `epoch`.
    ///
    /// An accepted append waits while the ISR is too small, because it may still be committed
    /// (rule accepted-records). It fails only with [`PartitionError::NotLeader`] or
    /// [`AppendError::DiskFull`]. After these two the records may be in the log or not. After all
    /// other errors they are not.
    pub async fn append_and_wait(
        &self,
        records: Bytes,
        epoch: LeaderEpoch,
        origin: AppendOrigin,
    ) -> Result<LogAppendInfo, PartitionError> {
        let admission = self.log.admit(records.len()).await;
        let request = AppendRequest {
            records,
            acks: Acks::All,
            origin,
            admission,
            may_block: true,
        };
        let Offloadable::Done(receipt) = self.append_in_epoch(Some(epoch), request, None)? else {
            unreachable!("an append that may block gives no records back")
        };
        self.acked(&receipt, Acks::All).await?;
        Ok(receipt.appended)
    }

    /// Waits for what `when_acked` reports, without a time limit, and also while the ISR is too small.
    pub async fn acked(&self, receipt: &AppendReceipt, acks: Acks) -> Result<(), PartitionError> {
        struct OneshotWaiter(Mutex<Option<oneshot::Sender<Result<(), PartitionError>>>>);

        impl AckWaiter for OneshotWaiter {
            fn settled(&self, _slot: u32, outcome: Result<(), PartitionError>) {
                if let Some(sender) = self.0.lock().take() {
                    // Fails if the caller no longer waits.
                    let _ = sender.send(outcome);
                }
            }

            fn fails_below_minimum(&self) -> bool {
                cfg_select! {
                    any(test, feature = "testing") => is_planted(PlantedBug::AcceptedRecordForgotten),
                    _ => false,
                }
            }
        }

        let (sender, receiver) = oneshot::channel();
        let waiter = Arc::new(OneshotWaiter(Mutex::new(Some(sender))));
        self.when_acked(receipt, acks, waiter, 0);
        // The sender is dropped without an outcome only if this partition is dropped.
        receiver.await.unwrap_or(Err(PartitionError::NotLeader))
    }
}
