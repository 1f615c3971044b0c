//! The faults of both sides and of the network between them, and the work of the source's
//! administrators. Each fault ends by itself.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::metadata::mirror::{EPOCH_MARGIN, MirrorCommand, MirrorState, WriteFence};
use chronik_core::metadata::{Command, Membership as _, MetadataPlane as _};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::plan::{COMPACTED_TOPIC, ORDERS_TOPIC, SCRATCH_TOPIC, STABLE_END_MS, SourceFault};
use super::site::{Side, Site};
use super::writers::Writer;
use super::{POLL_INTERVAL, Run, step};
use crate::fault_sequences::other_replicas;
use crate::scenario::Fault;
use crate::trace::note;

const MAX_FAULT_INTERVAL_MS: u64 = 300;
/// Of a cut between the sides, and of a pause of the mirror.
const MAX_INTERRUPTION_MS: u64 = 600;
/// Less than most steps of a takeover need.
const STEP_POLL_INTERVAL: Duration = Duration::from_millis(4);
const RAFT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MirrorFault {
    /// One of the nemesis, at either side.
    OfNodes,
    /// What one node sends to the other side is held back, and then delivered or lost.
    CutLink,
    /// The mirror is cut off or paused while the source deletes or compacts records.
    FallBehind,
    /// Another replica of a partition becomes its leader, at either side.
    MoveLeader,
    MoveRaftLeader,
    /// The source gets new leader epochs, sometimes more than the mirror is ahead.
    RaiseEpochs,
    DeleteRecords,
    /// A node of either side compacts its logs now.
    Compact,
}

impl MirrorFault {
    pub(super) const ALL: [Self; 9] = [
        Self::OfNodes,
        Self::CutLink,
        Self::FallBehind,
        Self::FallBehind,
        Self::MoveLeader,
        Self::MoveRaftLeader,
        Self::RaiseEpochs,
        Self::DeleteRecords,
        Self::Compact,
    ];

    pub(super) const OF_NODES: [Fault; 7] = [
        Fault::Kill,
        Fault::PowerLossOfAll,
        Fault::TornWrite,
        Fault::Stop,
        Fault::Cut,
        Fault::OneWayCut,
        Fault::Isolate,
    ];
}

impl Run {
    /// Gives the source a past: several epochs, gaps from compaction, and a log start above 0.
    pub(super) async fn prepare_source(self: &Arc<Self>) -> Result<(), String> {
        let prepare = async {
            self.limit_retention().await;
            let scratch = self.cluster(Side::East).partitions_of_topic(SCRATCH_TOPIC);
            for id in scratch {
                Writer::fill(self, id, "scratch", 2).await;
            }
            for _ in 0..2 {
                self.pause(self.plan.head_start_ms).await;
                self.raise_epochs(Side::East).await;
            }
            if self.chance(50) {
                self.compact(Side::East);
            }
            if self.chance(25) {
                self.delete_records(Side::East);
            }
        };
        step("the source gets no new epochs", prepare).await
    }

    /// Causes so many faults, and waits until those of the network and the administrators have ended.
    pub(super) async fn cause_faults(self: &Arc<Self>, count: u64) -> Result<(), String> {
        let mut faults = JoinSet::new();
        for _ in 0..count {
            self.pause(MAX_FAULT_INTERVAL_MS).await;
            let fault = self.plan.faults[self.below(self.plan.faults.len() as u64) as usize];
            faults.spawn(self.clone().cause(fault));
        }
        step("a fault does not end", faults.join_all()).await?;
        Ok(())
    }

    async fn cause(self: Arc<Self>, fault: MirrorFault) {
        let (source, side) = (self.source(), Side::after(self.below(2) as usize));
        note!(self.trace, "fault: {fault:?}");
        match fault {
            MirrorFault::OfNodes => self.nemesis(side).start_random_fault(),
            MirrorFault::CutLink => {
                let node = self.cluster(side).random_machine().id;
                note!(self.trace, "node {node} of {side:?} is not heard");
                self.site(side).cut(node);
                self.pause(MAX_INTERRUPTION_MS).await;
                self.heal_link();
            }
            MirrorFault::FallBehind => self.fall_behind(source).await,
            MirrorFault::MoveLeader => {
                let cluster = self.cluster(side);
                let (id, _) = cluster.choose(cluster.partitions()).expect("it has topics");
                // The run does not wait for it.
                tokio::spawn(async move { self.move_leader(side, id).await });
            }
            MirrorFault::MoveRaftLeader => drop(self.move_raft_leader(side).await),
            MirrorFault::RaiseEpochs => self.raise_epochs(source).await,
            MirrorFault::DeleteRecords => drop(self.delete_records(source)),
            MirrorFault::Compact => self.compact(side),
        }
    }

    async fn fall_behind(&self, source: Side) {
        let interrupt = async {
            if self.chance(30) {
                return self.pause_mirror(source.other(), MAX_INTERRUPTION_MS).await;
            }
            self.cut_off(source);
            sleep(Duration::from_millis(MAX_INTERRUPTION_MS)).await;
            self.heal_link();
        };
        let overtake = async {
            self.pause(MAX_INTERRUPTION_MS / 2).await;
            self.raise_epochs(source).await;
            self.pause(MAX_INTERRUPTION_MS / 2).await;
            self.compact(source);
            if self.chance(50) {
                self.delete_records(source);
            }
        };
        tokio::join!(biased; interrupt, overtake);
    }

    /// Hits the Raft leader of a side whenever a takeover has made a step, at most so often.
    pub(super) async fn hit_steps(&self, source: Side, mut faults: u64) {
        let mut seen = Side::BOTH.map(|side| self.takeover_step(side));
        while faults > 0 {
            sleep(STEP_POLL_INTERVAL).await;
            let steps = Side::BOTH.map(|side| self.takeover_step(side));
            let is_new = !steps.contains(&None) && std::mem::replace(&mut seen, steps) != steps;
            if !is_new || self.chance(55) {
                continue;
            }
            faults -= 1;
            self.pause(if self.chance(50) {
                5
            } else {
                2 * STABLE_END_MS
            })
            .await;
            let side = if self.chance(70) {
                source.other()
            } else {
                source
            };
            note!(self.trace, "fault: {side:?} is hit in a takeover");
            self.count("faults in takeovers");
            if self.chance(15) {
                self.site(side).net.break_connections();
            } else if self.chance(25) {
                self.nemesis(side).start_random_fault();
            } else if self.chance(30) || self.move_raft_leader(side).await.is_none() {
                self.kill_raft_leader(side);
            }
        }
        std::future::pending::<()>().await;
    }

    /// What changes in a side's metadata with each step of a takeover: the number of running mirrors
    /// and promotions, the fence, and whether a topic is mirrored or stopping.
    fn takeover_step(&self, side: Side) -> Option<(usize, usize, Option<WriteFence>, bool, bool)> {
        let (image, id) = (
            self.cluster(side).newest_image()?,
            self.first_partition(ORDERS_TOPIC),
        );
        let promotions = image.mirrors().filter_map(|it| it.running_promotion());
        let state = image.mirror_topic(id.topic).map(|it| &it.state);
        Some((
            image.mirrors().filter(|it| it.is_active()).count(),
            promotions.count(),
            image.partition(&id)?.write_fence(),
            image.is_mirror_topic(id.topic),
            state == Some(&MirrorState::Stopping),
        ))
    }

    fn kill_raft_leader(&self, side: Side) -> Option<()> {
        let cluster = self.cluster(side);
        let leader = cluster.random_serving_node()?.raft.leader()?;
        let machine = &cluster.machines[leader.get() as usize];
        machine.kill(self.chance(50));
        machine.restart_in(self.below(cluster.env.scenario.max_outage_ms));
        Some(())
    }

    /// `None` if there is no other voter.
    async fn move_raft_leader(&self, side: Side) -> Option<()> {
        let cluster = self.cluster(side);
        let leader = cluster.random_serving_node()?.raft.leader()?;
        let raft = cluster.machines[leader.get() as usize]
            .serving_node()?
            .raft
            .clone();
        let successor = raft.status().successor(&raft.image())?;
        let result = timeout(RAFT_TIMEOUT, raft.transfer_leadership(successor)).await;
        note!(
            cluster.env.trace,
            "node {successor} is to lead Raft: {result:?}"
        );
        self.count("moves of Raft leaders");
        Some(())
    }

    async fn move_leader(&self, side: Side, id: TopicPartition) -> Option<()> {
        let cluster = self.cluster(side);
        let image = cluster.newest_image()?;
        let registration = image.partition(&id)?;
        let successor = cluster.choose(other_replicas(registration, registration.leader?))?;
        self.nemesis(side).transfer_leadership(id, successor).await
    }

    /// Elects other leaders. A cluster with one voter may have no other nodes, so it gets a write
    /// fence for a moment instead, which cannot take effect late there.
    async fn raise_epochs(&self, side: Side) {
        let cluster = self.cluster(side);
        let ids = [ORDERS_TOPIC, COMPACTED_TOPIC].map(|name| self.first_partition(name));
        if cluster.env.scenario.voters > 1 {
            let id = ids[self.below(2) as usize];
            return drop(timeout(RAFT_TIMEOUT, self.move_leader(side, id)).await);
        }
        let topics = ids.map(|id| id.topic).to_vec();
        let set = async |fence| {
            let (voter, topics) = (cluster.machines[0].serving_node()?, topics.clone());
            let command = Command::Mirror(MirrorCommand::Fence { topics, fence });
            let outcome = timeout(RAFT_TIMEOUT, voter.raft.propose(command)).await;
            outcome.ok()?.ok().filter(|_| !voter.has_ended())
        };
        for _ in 0..if self.chance(15) { EPOCH_MARGIN } else { 1 } {
            set(Some(WriteFence::Draining)).await;
            while set(None).await.is_none() {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Deletes the records of a partition up to a committed offset, often the last one.
    fn delete_records(&self, side: Side) -> Option<()> {
        // Such a run must have no reason for a refusal.
        if self.plan.source_fault == Some(SourceFault::ExpiryAfterFailover) {
            return None;
        }
        let cluster = self.cluster(side);
        let id = cluster.choose(cluster.partitions_of_topic(ORDERS_TOPIC))?;
        let replica = cluster.find_leader(id)?.partitions.get(&id)?;
        let mut offset = replica.offsets().high_watermark;
        if self.chance(60) {
            offset = Offset::new(self.below(offset.get() as u64 + 1) as i64);
        }
        self.check_partition(id, |partition| {
            note!(cluster.env.trace, "{partition} is deleted up to {offset}");
            partition.deleted_end = partition.deleted_end.max(offset.get());
            Ok(())
        });
        replica.delete_records(offset).ok()?;
        self.count("deletions of records");
        Some(())
    }

    /// A node writes its next checkpoint only after seconds, and compacts nothing above the last one.
    /// `close` only writes one.
    pub(super) fn compact(&self, side: Side) {
        self.observe();
        let cluster = self.cluster(side);
        for node in cluster.serving_nodes().iter().filter(|_| self.chance(80)) {
            note!(cluster.env.trace, "node {} compacts", node.process.machine);
            let logs = node.broker.logs.dirs()[0]
                .logs()
                .expect("it has the metadata");
            if let Err(error) = logs.close().and_then(|()| logs.compact_due()) {
                cluster.report_read_error(node, self.first_partition(COMPACTED_TOPIC), &error);
            }
        }
    }

    pub(super) fn site(&self, side: Side) -> &Site {
        let site = self.cluster(side).env.site.as_ref();
        site.expect("this run has mirrors")
    }

    /// Holds back all that a side sends to the other one.
    pub(super) fn cut_off(&self, side: Side) {
        note!(self.trace, "{side:?} is not heard");
        for machine in &self.cluster(side).machines {
            self.site(side).cut(machine.id);
        }
    }

    /// Ends the cuts between the sides. Often the connections break, and lose what is on its way.
    fn heal_link(&self) {
        let (net, breaks) = (&self.site(Side::East).net, self.chance(50));
        note!(self.trace, "the sides hear each other; broken: {breaks}");
        if breaks {
            net.break_connections();
        }
        net.heal();
    }

    pub(super) fn end_faults(&self) {
        self.site(Side::East).net.heal();
        for nemesis in &self.nemeses {
            nemesis.end_faults();
        }
    }
}
