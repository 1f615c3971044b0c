//! The members of the group. Each joins, commits offsets for its partitions, and leaves or crashes.
//! Then it starts again, maybe with the other protocol, so that the group migrates back and forth.

mod classic;
mod consumer;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes};
use kafka_wire::OffsetCommitRequest;
use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use super::Workload;
use super::client::{Client, CoordinatorType, Destination, Exchange};
use super::plan::{GROUP, HEARTBEAT_INTERVAL_MS, SESSION_TIMEOUT_MS, TOPIC};
use super::reader::fetch_offsets;

const COORDINATOR: Destination<'static> = Destination::Coordinator(CoordinatorType::Group, GROUP);
/// The probability that a member ends instead of sending its next heartbeat.
const END_PERCENT: u64 = 8;
/// The share of members that end without leaving the group.
const CRASH_PERCENT: u64 = 20;

struct Member {
    workload: Arc<Workload>,
    /// Sends the requests that change the membership.
    client: Client,
    offsets_client: Client,
    /// The instance id of a static member.
    instance_id: Option<StrBytes>,
    id: StrBytes,
    /// The member epoch, or the generation.
    epoch: i32,
    partitions: BTreeSet<i32>,
}

pub(super) async fn run(workload: Arc<Workload>, number: u64) {
    let name = format!("member-{number}");
    let mut member = Member {
        instance_id: workload.cluster.chance(25).then(|| name.as_str().into()),
        client: Client::new(workload.clone(), name.clone()),
        offsets_client: Client::new(workload.clone(), name),
        workload: workload.clone(),
        id: StrBytes::default(),
        epoch: 0,
        partitions: BTreeSet::new(),
    };
    loop {
        workload.pause(500).await;
        if workload.cluster.chance(workload.plan.classic_percent) {
            member.run_classic().await;
        } else {
            member.run_consumer().await;
        }
    }
}

impl Member {
    /// Tells the checker that a response has confirmed the member's partitions. It proves nothing if
    /// it is from a deposed coordinator, or if a late request may have given the partitions up.
    fn renew_lease(&self, exchange: Exchange) {
        if exchange.was_alone && exchange.was_newest_leader {
            let end = exchange.sent_at + Duration::from_millis(SESSION_TIMEOUT_MS);
            let name = &self.client.name;
            self.workload
                .check(|history| history.owners.lease(name, &self.partitions, end));
        }
    }

    fn set_partitions(&mut self, partitions: BTreeSet<i32>) {
        let mut history = self.workload.history.lock();
        history.owners.release(&self.client.name);
        if partitions != self.partitions {
            let text = format!("owns {partitions:?} in epoch {}", self.epoch);
            self.client.note(&text);
        }
        self.partitions = partitions;
    }

    /// Gives up all partitions. Returns whether the member also leaves the group.
    fn end(&mut self) -> bool {
        self.set_partitions(BTreeSet::new());
        let leaves = !self.workload.fault(CRASH_PERCENT);
        self.client.note(if leaves { "leaves" } else { "crashes" });
        leaves
    }

    /// What a member does between two heartbeats.
    async fn work(&mut self) {
        let workload = self.workload.clone();
        workload.pause(2 * HEARTBEAT_INTERVAL_MS).await;
        if workload.fault(2) {
            self.client.note("stalls");
            workload.stall(2 * SESSION_TIMEOUT_MS).await;
        }
        // The logs must come to rest after the faults.
        if !workload.faults_ended.is_cancelled() && workload.cluster.chance(50) {
            fetch_offsets(&mut self.offsets_client, GROUP).await;
            self.commit_offset().await;
        }
    }

    /// Commits an offset for one of the member's partitions, with one attempt.
    async fn commit_offset(&mut self) -> Option<()> {
        let workload = &self.workload;
        let partition_index = *workload.cluster.choose(&self.partitions)?;
        let offset = workload.history.lock().next_write();
        let partition = message!(OffsetCommitRequestPartition {
            partition_index,
            committed_offset: offset,
        });
        let request = message!(OffsetCommitRequest {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            topics: vec![message!(OffsetCommitRequestTopic {
                name: TOPIC.into(),
                partitions: vec![partition],
            })],
        });
        let answer = self.offsets_client.request(COORDINATOR, 9, &request, |it| {
            it.topics[0].partitions[0].error_code
        });
        answer.await.filter(|it| it.error == ErrorCode::None)?;
        workload.history.lock().offsets.record_acked(offset);
        workload.count("offsets committed");
        Some(())
    }
}
