//! Follows the partitions of a cluster while they grow. These rules must hold:
//! - No manifest is committed after its leader epoch has ended (rule 4).
//! - The remote end never goes back, and no leader's log ends below it (rule 8).
//! - No replica removes local records that are not in the store (rule 6).
//! - A log start passes only what retention or an administrator has deleted (rule 13).
//! - A batch that is sent again is not appended again, also by a replica that began above the log
//!   start (rule 7).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use chronik_core::log::LogOffsets;
use chronik_core::metadata::{Image, LeaderRecovery, MetadataPlane as _, RemoteLog};
use chronik_core::stream::Partition;

use super::plan::{Retention, StorePlan};
use super::reference_log::ReferenceLog;
use super::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::batches::read_batches;
use crate::clock::START_MS;
use crate::cluster::Cluster;
use crate::machine::ServingNode;
use crate::scenario::{CleanupPolicy, Fault, TopicPlan};
use crate::trace::note;

/// Retention by size also counts records that are not committed. So many bytes may go unseen.
const UNSEEN_SURPLUS_BYTES: u64 = 1_200;

#[derive(Clone)]
pub(super) struct PartitionHistory {
    /// The topic and the index of the partition.
    pub(super) name: String,
    pub(super) topic: TopicPlan,
    /// Whether an unclean election may replace the records from the remote end on.
    pub(super) is_unclean: bool,
    /// Whether administrators drop its remote log, or stop its uploads (rule 16).
    pub(super) is_switched: bool,
    pub(super) log: ReferenceLog,
    /// The ends that `log` had, each with a time at which it had it.
    ends: Vec<(i64, i64)>,
    /// The newest epoch in which a node was seen to lead.
    pub(super) led_epoch: Option<LeaderEpoch>,
    /// The leader epoch and the remote log in the newest image.
    registered: Option<(LeaderEpoch, RemoteLog)>,
    /// The highest remote end so far.
    pub(super) remote_end: i64,
    /// The highest log start so far.
    pub(super) log_start: i64,
    /// The log end that each machine had when it was seen last.
    replica_ends: BTreeMap<i32, Offset>,
    /// The most that a leader has counted beyond the committed batches: those that are not committed, and
    /// those between an index entry and the remote end.
    surplus_bytes: u64,
    /// The last epoch in which a leader was seen to wait for its recovery.
    recovery_epoch: Option<LeaderEpoch>,
}

#[derive(Default)]
pub(super) struct History {
    /// Also those of deleted topics, which backups still have.
    pub(super) partitions: BTreeMap<TopicPartition, PartitionHistory>,
    /// The end of the records that administrators delete, by the name of the partition. The request
    /// has no topic id.
    pub(super) deleted_ends: BTreeMap<String, i64>,
    /// The one topic for which each group commits offsets.
    pub(super) groups: BTreeMap<String, TopicId>,
    pub(super) producer_ids: BTreeSet<i64>,
    /// The partitions that have acknowledged a write.
    pub(super) written: BTreeSet<TopicPartition>,
    newest_index: u64,
}

impl History {
    /// Copies the records that were committed since the last call, and checks all replicas.
    pub(super) fn observe(&mut self, cluster: &Cluster, plan: &StorePlan) -> Result<(), String> {
        let nodes = cluster.serving_nodes();
        let image = cluster.newest_image();
        let image = image.filter(|image| image.index() >= self.newest_index);
        let is_new_image = (image.as_ref()).is_some_and(|it| it.index() > self.newest_index);
        self.newest_index = image.as_ref().map_or(self.newest_index, |it| it.index());
        for (id, topic) in cluster.partitions() {
            if topic.name == TRANSACTIONS_TOPIC {
                continue;
            }
            let new = || PartitionHistory::new(id, topic, plan);
            let partition = self.partitions.entry(id).or_insert_with(new);
            let deleted_end = self.deleted_ends.get(&partition.name).copied();
            // A partition may become known later than the image that has it.
            let is_unchecked = is_new_image || partition.registered.is_none();
            let mut observer = Observer {
                cluster,
                plan,
                id,
                deleted_end: deleted_end.unwrap_or(0),
                partition,
            };
            let result = observer.observe(&nodes, image.as_deref().filter(|_| is_unchecked));
            result.map_err(|problem| format!("{}: {problem}", partition.name))?;
        }
        Ok(())
    }
}

impl PartitionHistory {
    fn new(id: TopicPartition, topic: TopicPlan, plan: &StorePlan) -> Self {
        Self {
            name: format!("{}-{}", topic.name, id.partition),
            is_unclean: plan.has_unclean_elections(&topic.name),
            is_switched: plan.is_switched(&topic.name),
            topic,
            log: ReferenceLog::default(),
            ends: Vec::new(),
            led_epoch: None,
            registered: None,
            remote_end: 0,
            log_start: 0,
            replica_ends: BTreeMap::new(),
            surplus_bytes: UNSEEN_SURPLUS_BYTES,
            recovery_epoch: None,
        }
    }

    /// What the partition is after a restore of this remote log (rule 19).
    pub(super) fn restored(&self, id: TopicPartition, log: &RemoteLog, plan: &StorePlan) -> Self {
        let mut restored = Self {
            log: self.log.clone(),
            remote_end: log.next_offset().get(),
            log_start: log.log_start.get(),
            is_switched: self.is_switched,
            ..Self::new(id, self.topic.clone(), plan)
        };
        restored.log.truncate(restored.remote_end);
        restored
    }

    /// The end of the records that were committed before this time.
    pub(super) fn end_before(&self, time_ms: i64) -> i64 {
        let earlier = self.ends.iter().rfind(|(at_ms, _)| *at_ms < time_ms);
        earlier.map_or(0, |(_, end)| *end)
    }
}

/// One look at one partition.
struct Observer<'a> {
    cluster: &'a Cluster,
    plan: &'a StorePlan,
    id: TopicPartition,
    deleted_end: i64,
    partition: &'a mut PartitionHistory,
}

impl Observer<'_> {
    fn observe(&mut self, nodes: &[Arc<ServingNode>], image: Option<&Image>) -> Result<(), String> {
        let id = self.id;
        let replicas = nodes.iter().map(|node| (node, node.partitions.get(&id)));
        let replicas: Vec<_> = replicas.collect();
        for (node, replica) in &replicas {
            if let Some(replica) = replica {
                self.copy_replica(node, replica)?;
            }
        }
        if let Some(image) = image {
            self.check_image(image)?;
        }
        for (node, replica) in replicas {
            let machine = node.process.machine;
            if let Some(replica) = replica {
                let result = self.check_replica(machine, replica.offsets());
                result.map_err(|problem| format!("at node {machine}, {problem}"))?;
            } else {
                self.partition.replica_ends.insert(machine, Offset::new(0));
            }
        }
        Ok(())
    }

    fn now_ms(&self) -> i64 {
        START_MS + self.cluster.env.trace.elapsed().as_millis() as i64
    }

    fn copy_replica(&mut self, node: &ServingNode, replica: &Partition) -> Result<(), String> {
        let offsets = replica.offsets();
        let is_newest_leader = self.check_leader(node, replica)?;
        let now_ms = self.now_ms();
        let partition = &mut *self.partition;
        if is_newest_leader {
            partition.log.skip_to(offsets.local_start.get());
        } else if partition.is_unclean || offsets.local_start.get() > partition.log.end() {
            return Ok(());
        }
        let from = Offset::new(partition.log.end());
        let batches = read_batches(replica, from, offsets.high_watermark).unwrap_or_else(|error| {
            self.cluster.report_read_error(node, self.id, &error);
            Vec::new()
        });
        for batch in &batches {
            // As in Kafka, a producer is forgotten with its last batch.
            if let Some(earlier) = partition.log.append(batch)
                && earlier >= partition.log_start.max(offsets.log_start.get())
                && !partition.is_unclean
                && partition.topic.name != OFFSETS_TOPIC
            {
                let offset = batch.header.base_offset;
                return Err(format!(
                    "the record at offset {earlier} is appended again at {offset}"
                ));
            }
        }
        if !batches.is_empty() {
            partition.ends.push((now_ms, partition.log.end()));
        }
        if is_newest_leader {
            let counted = replica.log().bytes_from(Offset::new(partition.remote_end));
            let surplus = counted.saturating_sub(partition.log.bytes_from(partition.remote_end));
            partition.surplus_bytes = partition.surplus_bytes.max(surplus);
        }
        Ok(())
    }

    /// Returns whether the replica leads the newest epoch that was seen.
    fn check_leader(&mut self, node: &ServingNode, replica: &Partition) -> Result<bool, String> {
        let (partition, image) = (&mut *self.partition, node.raft.image());
        let epoch = replica.led_epoch();
        let registered_epoch = image.partition(&self.id).map(|it| it.leader_epoch);
        if epoch.is_none() || epoch != registered_epoch || epoch < partition.led_epoch {
            return Ok(false);
        }
        let remote_end = image.remote_log(&self.id).map(RemoteLog::next_offset);
        let (remote_end, log_end) = (remote_end.map_or(0, Offset::get), replica.offsets().log_end);
        if log_end.get() < remote_end {
            return Err(format!(
                "node {} leads with a log that ends at {log_end}, below the remote end {remote_end}",
                node.process.machine
            ));
        }
        if partition.is_unclean && epoch > partition.led_epoch {
            partition.log.truncate(remote_end);
            partition.ends.retain(|(_, end)| *end <= remote_end);
        }
        partition.led_epoch = epoch;
        Ok(true)
    }

    fn check_image(&mut self, image: &Image) -> Result<(), String> {
        let Some(registration) = image.partition(&self.id) else {
            return Ok(());
        };
        let (partition, trace) = (&mut *self.partition, &self.cluster.env.trace);
        let epoch = registration.leader_epoch;
        let log = *image.remote_log(&self.id).unwrap_or(&RemoteLog::EMPTY);
        let before = partition.registered.replace((epoch, log));
        if before != partition.registered {
            let (name, leader, mark) =
                (&partition.name, registration.leader, registration.recovery);
            let (start, end) = (log.log_start, log.end);
            note!(
                trace,
                "{name}: leader {leader:?} in epoch {epoch}, recovery {mark:?}, remote log {start}..{end}"
            );
        }
        if let Some((earlier_epoch, earlier)) = before {
            if let Some(manifest) = log.manifest.filter(|_| log.manifest != earlier.manifest)
                && manifest.object.leader_epoch < earlier_epoch
            {
                return Err(format!(
                    "{:?} is committed after epoch {earlier_epoch} has begun",
                    manifest.object
                ));
            }
            if log.log_start < earlier.log_start
                || (log.end < earlier.end && !partition.is_switched)
            {
                return Err(format!("the remote log goes from {earlier:?} to {log:?}"));
            }
        }
        partition.remote_end = partition.remote_end.max(log.end.get());
        if let Some(leader) = registration.leader
            && registration.recovery == Some(LeaderRecovery::Unclean)
            && partition.recovery_epoch.replace(epoch) != Some(epoch)
        {
            let end = partition.replica_ends.get(&leader.get());
            let is_behind = end.is_none_or(|end| *end < log.end);
            trace.count("unclean leaders", 1);
            trace.count("unclean leaders below the remote end", is_behind.into());
        }
        self.check_log_start(log.log_start.get())
    }

    fn check_replica(&mut self, machine: i32, offsets: LogOffsets) -> Result<(), String> {
        let partition = &mut *self.partition;
        let (local_start, remote_end) = (offsets.local_start, partition.remote_end);
        if local_start > offsets.log_start && local_start.get() > remote_end {
            return Err(format!(
                "the records below {local_start} are removed, but the remote end is {remote_end}"
            ));
        }
        let earlier_end = partition.replica_ends.insert(machine, offsets.log_end);
        if local_start > offsets.log_start && earlier_end.is_some_and(|end| end < local_start) {
            let trace = &self.cluster.env.trace;
            trace.count("replicas that begin above the log start", 1);
        }
        self.check_log_start(offsets.log_start.get())
    }

    fn check_log_start(&mut self, start: i64) -> Result<(), String> {
        let (now_ms, scenario) = (self.now_ms(), &self.cluster.env.scenario);
        let partition = &mut *self.partition;
        let earlier = partition.log_start.max(self.deleted_end);
        partition.log_start = partition.log_start.max(start);
        if start <= earlier || (partition.is_switched && start <= partition.remote_end) {
            return Ok(());
        }
        let log = &partition.log;
        let has_expired = match self.plan.retention {
            _ if partition.topic.cleanup != CleanupPolicy::Retention => false,
            _ if partition.is_unclean => true,
            Retention::Forever => false,
            Retention::Bytes(bytes) => log.bytes_from(start) + partition.surplus_bytes >= bytes,
            Retention::Ms(_) if scenario.faults.contains(&Fault::ClockJump) => true,
            Retention::Ms(ms) => (log.timestamps(earlier..start)).all(|(_, at)| at + ms <= now_ms),
        };
        self.cluster.env.trace.count("moves of log starts", 1);
        has_expired.then_some(()).ok_or_else(|| {
            format!("the log start moves from {earlier} to {start}, past records that must stay")
        })
    }
}
