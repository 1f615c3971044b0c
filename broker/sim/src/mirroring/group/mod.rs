//! A group that moves to the destination in each round. These rules must hold:
//! - It never has members in both clusters, unless its promotion is forced (mirroring rule 15).
//! - A new member begins where the old one has ended. After a forced promotion it may repeat
//!   records, but skips none (rule 14).
//! - The offset of an active group is the one that its member has committed (rule 15).

use std::sync::Arc;

use chronik_core::metadata::mirror::TAKEOVER_EPOCHS;
use chronik_protocol::{ErrorCode, StrBytes, message};
use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_wire::{OffsetCommitRequest, OffsetFetchRequest, RequestResponsePair};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::plan::{GroupMove, ORDERS_TOPIC, Round};
use super::reader::{Position, Reader};
use super::site::Side;
use super::{Run, step};
use crate::requests::{OFFSETS_TOPIC, is_retriable};
use crate::trace::note;

mod membership;

const GROUP: &str = "readers";
const MAX_BACKOFF_MS: u64 = 100;

#[derive(Default)]
pub(super) struct GroupHistory {
    /// Whether each side has a member that has not begun to leave.
    is_active: [bool; 2],
    /// What the last member that has left has committed.
    final_offset: Option<i64>,
    /// The highest offset that a member has tried to commit.
    highest_offset: i64,
    /// The number of the member that a failover or an administrator lets in, whatever its predecessor does.
    pub(super) forced_member: Option<usize>,
}

impl Run {
    /// The part of a round's move that comes before the takeover. Returns the new member, if it has
    /// started.
    pub(super) async fn move_group(
        self: &Arc<Self>,
        number: usize,
        round: Round,
        member: &mut MemberHandle,
    ) -> Result<Option<MemberHandle>, String> {
        self.pause(100 * round.faults).await;
        let is_early = round.group_move != GroupMove::StopAndStart;
        let successor = is_early.then(|| MemberHandle::start(self, number + 1));
        if let Some(successor) = &successor
            && round.group_move == GroupMove::Forced
        {
            // Offsets that are being copied arrive when the group is active.
            let source = Side::after(number);
            self.cut_off(source);
            self.pause(400).await;
            self.group.lock().forced_member = Some(number + 1);
            let promotion = self.promote_group(source.other(), GROUP);
            step("the group is not promoted", promotion).await?;
            step("the group does not move", successor.admitted()).await?;
            self.pause(400).await;
            self.site(source).net.heal();
            self.count("forced moves");
        }
        if round.group_move != GroupMove::Lingering {
            self.pause(300).await;
            step("a member cannot leave", member.leave()).await?;
        }
        if let Some(successor) = &successor
            && round.group_move == GroupMove::Rolling
        {
            step("the group does not move", successor.admitted()).await?;
            self.count("rolling moves");
        }
        Ok(successor)
    }
}

/// Controls a member. It ends when this is dropped.
pub(super) struct MemberHandle {
    task: JoinSet<()>,
    admitted: CancellationToken,
    leave: CancellationToken,
}

impl MemberHandle {
    /// Starts the member of the side that is the source after `number` takeovers.
    pub(super) fn start(run: &Arc<Run>, number: usize) -> Self {
        let (admitted, leave) = (CancellationToken::new(), CancellationToken::new());
        let member = Member {
            run: run.clone(),
            number,
            side: Side::after(number),
            is_classic: run.chance(50),
            id: format!("member-{number}").into(),
            epoch: 0,
        };
        let mut task = JoinSet::new();
        task.spawn(member.run(admitted.clone(), leave.clone()));
        Self {
            task,
            admitted,
            leave,
        }
    }

    /// Waits until it has joined, and has fetched the group's offset.
    pub(super) async fn admitted(&self) {
        self.admitted.cancelled().await;
    }

    /// Waits until it has committed its position, and has left.
    pub(super) async fn leave(&mut self) {
        self.leave.cancel();
        self.task.join_next().await;
    }
}

struct Member {
    run: Arc<Run>,
    number: usize,
    side: Side,
    is_classic: bool,
    id: StrBytes,
    /// The member epoch, or the generation.
    epoch: i32,
}

impl Member {
    async fn run(mut self, admitted: CancellationToken, leave: CancellationToken) {
        let (run, side) = (self.run.clone(), self.side);
        note!(run.trace, "member {} starts at {side:?}", self.number);
        self.join().await;
        self.record_admission();
        let mut reader = Reader::new(&run, side, run.first_partition(ORDERS_TOPIC));
        let mut committed = self.fetch_offset().await;
        let start = committed.offset;
        self.check_start(start);
        if start >= 0 {
            reader.position = committed;
        }
        admitted.cancel();
        loop {
            leave.run_until_cancelled(run.pause(350)).await;
            let is_last = leave.is_cancelled();
            let stored = self.fetch_offset().await.offset;
            if stored != committed.offset {
                let own = committed.offset;
                run.report(format!(
                    "the group is active at {side:?}, but its offset changes from {own} to {stored}"
                ));
            }
            reader.poll().await;
            if reader.position != committed {
                committed = reader.position;
                self.commit(committed).await;
            }
            if is_last {
                break;
            }
        }
        self.check_nothing_skipped(start);
        note!(run.trace, "member {} leaves at {committed:?}", self.number);
        {
            let mut history = run.group.lock();
            history.is_active[side as usize] = false;
            if history.forced_member != Some(self.number + 1) {
                history.final_offset = Some(committed.offset);
            }
        }
        self.leave().await;
    }

    fn record_admission(&self) {
        let (side, mut history) = (self.side, self.run.group.lock());
        history.is_active[side as usize] = true;
        if history.is_active[side.other() as usize] && history.forced_member != Some(self.number) {
            let violation = format!("{side:?} admits a member, but the group is active elsewhere");
            self.run.report(violation);
        }
    }

    fn check_start(&self, start: i64) {
        let (run, side, history) = (&self.run, self.side, self.run.group.lock());
        note!(run.trace, "member {} begins at {start}", self.number);
        let may_repeat = history.forced_member == Some(self.number);
        let (end, highest) = (history.final_offset.unwrap_or(-1), history.highest_offset);
        if start > highest || (start != end && !may_repeat) {
            run.report(format!(
                "the group goes on at offset {start} at {side:?}, but has ended at {end}, and got to {highest}"
            ));
        }
        run.trace.count("offsets moved", (start > 0).into());
    }

    /// The offsets of the first source must not point into what the destination has written later.
    fn check_nothing_skipped(&self, start: i64) {
        let (run, side) = (&self.run, self.side);
        if self.number != 1 || run.plan.source_fault.is_some_and(|it| !it.is_of_settings()) {
            return;
        }
        run.check_partition(run.first_partition(ORDERS_TOPIC), |partition| {
            let mut earlier = partition.at(side).log.entries.range(..start);
            match earlier.find(|(_, it)| it.header.leader_epoch >= TAKEOVER_EPOCHS) {
                Some((offset, entry)) => Err(format!(
                    "the group goes on at offset {start}, and skips {entry} at {offset}"
                )),
                None => Ok(()),
            }
        });
    }

    async fn fetch_offset(&self) -> Position {
        let request = message!(OffsetFetchRequest {
            group_id: GROUP.into(),
            topics: Some(vec![message!(OffsetFetchRequestTopic {
                name: ORDERS_TOPIC.into(),
                partition_indexes: vec![0],
            })]),
            require_stable: true,
        });
        loop {
            let (response, code) = self.ask(7, &request, |it| it.error_code).await;
            let partition = response.topics.first().map(|it| &it.partitions[0]);
            match partition.filter(|it| code == 0 && it.error_code == 0) {
                Some(it) => {
                    return Position {
                        offset: it.committed_offset,
                        epoch: it.committed_leader_epoch,
                    };
                }
                None => self.run.pause(MAX_BACKOFF_MS).await,
            }
        }
    }

    async fn commit(&mut self, position: Position) {
        {
            let mut history = self.run.group.lock();
            history.highest_offset = history.highest_offset.max(position.offset);
        }
        loop {
            let partition = message!(OffsetCommitRequestPartition {
                committed_offset: position.offset,
                committed_leader_epoch: position.epoch,
            });
            let request = message!(OffsetCommitRequest {
                group_id: GROUP.into(),
                generation_id_or_member_epoch: self.epoch,
                member_id: self.id.clone(),
                group_instance_id: self.instance_id(),
                topics: vec![message!(OffsetCommitRequestTopic {
                    name: ORDERS_TOPIC.into(),
                    partitions: vec![partition],
                })],
            });
            let answer = self.ask(9, &request, |it| it.topics[0].partitions[0].error_code);
            if answer.await.1 == ErrorCode::None.code() {
                return self.run.count("offsets committed");
            }
            self.join().await;
        }
    }

    /// Asks the coordinator until it answers without a retriable error.
    async fn ask<R: RequestResponsePair>(
        &self,
        version: i16,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> (R::Response, i16) {
        let cluster = self.run.cluster(self.side);
        loop {
            if let Some(response) = cluster
                .ask_coordinator(OFFSETS_TOPIC, version, request)
                .await
            {
                let code = error_code(&response);
                tracing::debug!(member = self.number, request = R::NAME, code, "response");
                if !is_retriable(code) {
                    return (response, code);
                }
            }
            self.run.pause(MAX_BACKOFF_MS).await;
        }
    }
}
