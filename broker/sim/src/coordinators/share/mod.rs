//! The share group of a run. It consumes what the transactional producers write.
//!
//! - `member`: joins, fetches, acknowledges, and ends
//! - `session`: its requests to the leader of some partitions

mod member;
mod session;

use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_coordinator::share_state::SharePartitionKey;
use chronik_core::metadata::{Command, ConfigResource};
use chronik_protocol::message;
use kafka_wire::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_wire::{DescribeShareGroupOffsetsRequest, FindCoordinatorRequest, ShareFetchResponse};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::checker::Delivery;
use super::client::{Client, CoordinatorType, Destination};
use super::plan::{HEARTBEAT_INTERVAL_MS, SESSION_TIMEOUT_MS, TOPIC};
use super::{STEP_TIMEOUT, Workload};
use crate::CHECK_INTERVAL;
use crate::batches::{Record, parse_batches};
use crate::machine::ServingNode;
use crate::scenario::{CleanupPolicy, TopicPlan, one_of};
use crate::trace::note;

const SHARE_GROUP: &str = "workers";
pub(super) const DEAD_LETTER_TOPIC: &str = "dlq.workers";
const COORDINATOR: Destination<'static> =
    Destination::Coordinator(CoordinatorType::Group, SHARE_GROUP);
/// The shortest that the settings allow.
pub(super) const LOCK_DURATION_MS: u64 = 1_000;
/// One of so many seeds has a share group.
const SEED_INTERVAL: u64 = 3;

/// What a seed decides about its share group.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShareGroupPlan {
    members: u64,
    pub(super) delivery_limit: i16,
    pub(super) read_committed: bool,
    /// `share.auto.offset.reset` is `earliest`, and not `latest`.
    pub(super) starts_at_earliest: bool,
    updates_per_snapshot: u64,
    /// Whether the run has the fault sequence that aims at share groups.
    pub(super) has_own_faults: bool,
    /// `None` if the group has no dead-letter topic.
    dead_letter_partitions: Option<usize>,
}

impl ShareGroupPlan {
    pub(super) fn draw(seed: u64) -> Option<Self> {
        let rng = &mut SmallRng::seed_from_u64(seed ^ 0x5a2e_0932);
        (seed % SEED_INTERVAL == 1).then(|| Self {
            // More members than partitions share them.
            members: one_of(rng, [2, 4, 5]),
            delivery_limit: one_of(rng, [2, 3, 5]),
            read_committed: rng.random_bool(0.5),
            starts_at_earliest: rng.random_bool(0.75),
            updates_per_snapshot: one_of(rng, [0, 3, 10, 500]),
            has_own_faults: rng.random_ratio(1, 3),
            dead_letter_partitions: (seed % (2 * SEED_INTERVAL) == 1).then(|| one_of(rng, [1, 2])),
        })
    }

    /// The settings of the nodes.
    pub(super) fn settings(self, partitions: u64) -> [(&'static str, u64); 11] {
        [
            ("share.coordinator.state.topic.num.partitions", partitions),
            ("share.coordinator.write.timeout.ms", 1_000),
            (
                "share.coordinator.snapshot.update.records.per.snapshot",
                self.updates_per_snapshot,
            ),
            ("group.share.min.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("group.share.session.timeout.ms", SESSION_TIMEOUT_MS),
            (
                "group.share.min.heartbeat.interval.ms",
                HEARTBEAT_INTERVAL_MS,
            ),
            ("group.share.heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS),
            ("group.share.assignment.interval.ms", 0),
            ("group.share.min.record.lock.duration.ms", LOCK_DURATION_MS),
            ("group.share.record.lock.duration.ms", LOCK_DURATION_MS),
            (
                "group.share.delivery.count.limit",
                self.delivery_limit as u64,
            ),
        ]
    }
}

/// Asks a node for a share coordinator, which makes it create their topic.
pub(super) async fn find_share_coordinator(client: &Client) -> Option<()> {
    let workload = &client.workload;
    let key = SharePartitionKey::new(&SHARE_GROUP.into(), workload.random_partition());
    let request = message!(FindCoordinatorRequest {
        coordinator_keys: vec![key.coordinator_key().into()],
        key_type: CoordinatorType::Share as i8,
    });
    let node = workload.cluster.random_serving_node()?;
    client.send(&node, 6, &request).await.map(drop)
}

/// The records that a response has for an acquired range: offset, delivery count, and the record.
fn acquired_records(
    data: &kafka_wire::share_fetch_response::PartitionData,
) -> Vec<(i64, i16, Option<Record>)> {
    let batches = parse_batches(&data.records);
    let mut acquired = Vec::new();
    for range in &data.acquired_records {
        for offset in range.first_offset..=range.last_offset {
            let mut records = batches.iter().flat_map(|batch| &batch.records);
            let record = records.find(|record| record.offset == offset);
            acquired.push((offset, range.delivery_count, record.cloned()));
        }
    }
    acquired
}

impl Workload {
    fn partition_at(&self, index: i32) -> TopicPartition {
        self.cluster.partitions_of_topic(TOPIC)[index as usize]
    }

    pub(super) async fn configure_share_group(&self) {
        let Some(plan) = self.plan.share_group else {
            return;
        };
        let reset = ["latest", "earliest"][usize::from(plan.starts_at_earliest)];
        let isolation = ["read_uncommitted", "read_committed"][usize::from(plan.read_committed)];
        let mut settings = vec![
            ("share.auto.offset.reset", reset),
            ("share.isolation.level", isolation),
        ];
        if let Some(partitions) = self.dead_letter_partitions() {
            let topic = TopicPlan {
                name: DEAD_LETTER_TOPIC.to_owned(),
                partitions,
                replicas: 3,
                cleanup: CleanupPolicy::Never,
                segment_ms: None,
            };
            self.cluster.create_topic(&topic).await;
            let enable = [("errors.deadletterqueue.group.enable", "true")];
            self.set_configs(ConfigResource::Topic(DEAD_LETTER_TOPIC.into()), &enable)
                .await;
            settings.push(("errors.deadletterqueue.topic.name", DEAD_LETTER_TOPIC));
            settings.push(("errors.deadletterqueue.copy.record.enable", "true"));
        }
        self.set_configs(ConfigResource::Group(SHARE_GROUP.into()), &settings)
            .await;
    }

    /// `None` also if files are damaged, because that may lose committed dead letters.
    fn dead_letter_partitions(&self) -> Option<usize> {
        let planned = self.plan.share_group?.dead_letter_partitions;
        planned.filter(|_| self.cluster.env.scenario.damage.is_none())
    }

    async fn set_configs(&self, resource: ConfigResource, settings: &[(&str, &str)]) {
        let change = |&(name, value): &(&str, &str)| (name.to_owned(), Some(value.to_owned()));
        let command = || Command::SetConfigs {
            resource: resource.clone(),
            changes: settings.iter().map(change).collect(),
        };
        while self.cluster.propose(command()).await.is_none() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub(super) fn spawn_share_group(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let Some(plan) = self.plan.share_group else {
            return;
        };
        for number in 0..plan.members {
            tasks.spawn(member::run(self.clone(), number));
        }
        tasks.spawn(self.clone().prune_share_state());
    }

    /// Nodes do this every five minutes, which is longer than a run.
    async fn prune_share_state(self: Arc<Self>) {
        loop {
            self.pause(2_000).await;
            if let Some(node) = self.cluster.random_serving_node()
                && self.fault(50)
            {
                let machine = node.process.machine;
                note!(self.cluster.env.trace, "node {machine} prunes share state");
                let pruning = node.broker.share_groups.coordinator.prune();
                node.listener_closed.run_until_cancelled(pruning).await;
            }
        }
    }

    /// Tells the checker what a node has acquired for a member. That counts as a delivery also if
    /// the member never gets the response.
    pub(super) fn record_deliveries(
        &self,
        node: &ServingNode,
        member: &str,
        began_at: Instant,
        response: &ShareFetchResponse,
    ) {
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            let id = self.partition_at(data.partition_index);
            let epoch = node.partitions.get(&id).and_then(|it| it.led_epoch());
            let newest = epoch.filter(|_| epoch >= self.cluster.newest_epoch(id));
            for (offset, count, record) in acquired_records(data) {
                let (machine, index) = (node.process.machine, data.partition_index);
                tracing::debug!(member, machine, index, offset, count, "delivery");
                self.count(if count == 1 {
                    "first deliveries"
                } else {
                    "redeliveries"
                });
                let delivery = Delivery {
                    member: member.to_owned(),
                    write: record.as_ref().map(Record::write),
                    count,
                    began_at,
                    leader: newest.map(|epoch| (node.process, epoch)),
                };
                self.check(|history| history.deliveries.record_delivery((id, offset), delivery));
            }
        }
    }

    /// Waits until the group is done with all records, and checks what it has done.
    pub(super) async fn finish_share_group(self: &Arc<Self>) -> Result<(), String> {
        let Some(plan) = self.plan.share_group else {
            return Ok(());
        };
        let partitions = self.cluster.partitions_of_topic(TOPIC);
        let topic = message!(DescribeShareGroupOffsetsRequestTopic {
            topic_name: TOPIC.into(),
            partitions: (0..partitions.len() as i32).collect(),
        });
        let request = message!(DescribeShareGroupOffsetsRequest {
            groups: vec![message!(DescribeShareGroupOffsetsRequestGroup {
                group_id: SHARE_GROUP.into(),
                topics: Some(vec![topic]),
            })],
        });
        let mut client = Client::new(self.clone(), "administrator".to_owned());
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let answer = client.request(COORDINATOR, 1, &request, |it| it.groups[0].error_code);
            let answer = answer.await;
            let topics = answer.iter().flat_map(|it| &it.response.groups[0].topics);
            let offsets: Vec<_> = (topics.flat_map(|topic| &topic.partitions))
                .map(|partition| (partition.start_offset, partition.lag))
                .collect();
            if offsets.len() == partitions.len() && offsets.iter().all(|(_, lag)| *lag == 0) {
                break;
            }
            if Instant::now() > deadline {
                return Err(format!(
                    "the share group does not get done. Start offsets and lags: {offsets:?}"
                ));
            }
            sleep(CHECK_INTERVAL).await;
        }
        self.wait_for_transactions().await?;
        let history = self.history.lock();
        let (deliveries, logs) = (&history.deliveries, &history.logs);
        deliveries.check(logs, &partitions, plan)?;
        if self.dead_letter_partitions().is_some() {
            let count = deliveries.check_dead_letters(logs, &partitions, plan)?;
            self.cluster.env.trace.count("dead letters", count as u64);
        }
        Ok(())
    }
}
