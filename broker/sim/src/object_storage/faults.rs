//! The faults of the store, and what administrators do to topics with remote logs. They come beside
//! the faults of the nemesis.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{Command, ConfigResource, MetadataPlane as _};
use chronik_remote::store::sim::Faults;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::Workload;
use super::plan::TIERED_TOPIC;
use crate::fault_sequences::{REACTION_TIMEOUT, other_replicas};
use crate::requests::delete_records_request;
use crate::scenario::CleanupPolicy;
use crate::trace::note;

const MAX_FAULT_INTERVAL_MS: u64 = 800;
const MAX_FAULT_MS: u64 = 2_000;
const COPY_DISABLE: &str = "remote.log.copy.disable";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreFault {
    Delays,
    /// Requests fail, some of them after their effect.
    Errors,
    Outage,
    DamagedReads,
    /// Puts and deletes take effect after they have failed.
    LateWrites,
    /// One node can't reach the store.
    CutOff,
    /// Another replica becomes the leader.
    MoveLeader,
    /// Likewise, between a put and its commit (rule 4).
    DeposeUploader,
    DeleteRecords,
    RecreateTopic,
    /// A follower falls behind, and then is the only replica that runs (rule 8).
    UncleanElection,
    /// A node returns from an old copy of its data directory, or without its journal (rule 8).
    LoseEnds,
    /// The tiered topic stops its uploads, or drops its remote log, or is tiered again (rule 16).
    SwitchTiering,
    /// An object is deleted or damaged for good (rules 25 and 26).
    LoseObject,
    /// The controller's clock is wrong by up to 25 minutes.
    MoveClock,
    /// `chronik backup now`.
    RequestBackup,
}

impl StoreFault {
    /// Those that any run may have.
    pub(super) const COMMON: [Self; 10] = [
        Self::Delays,
        Self::Errors,
        Self::Outage,
        Self::DamagedReads,
        Self::LateWrites,
        Self::CutOff,
        Self::MoveLeader,
        Self::DeposeUploader,
        Self::DeleteRecords,
        Self::RecreateTopic,
    ];

    pub(super) fn is_of_store(self) -> bool {
        Self::COMMON[..6].contains(&self)
    }
}

impl Workload {
    /// Causes the faults of the store and those of the nemesis for this time.
    pub(super) async fn cause_faults(self: &Arc<Self>, duration_ms: u64) {
        let end = Instant::now() + Duration::from_millis(duration_ms);
        let mut nemesis = JoinSet::new();
        nemesis.spawn(self.nemesis.clone().run(duration_ms));
        let mut faults = JoinSet::new();
        if self.plan().faults.contains(&StoreFault::UncleanElection) {
            // It takes most of the time, so one that begins later seldom ends.
            faults.spawn(self.clone().cause(StoreFault::UncleanElection));
        }
        loop {
            let pause = Duration::from_millis(self.cluster.rng.below(MAX_FAULT_INTERVAL_MS));
            sleep_until(end.min(Instant::now() + pause)).await;
            if Instant::now() >= end {
                return;
            }
            match self.cluster.choose(&self.plan().faults) {
                // A topic that is half created again would be missing for good.
                Some(&fault @ StoreFault::RecreateTopic) => {
                    self.administration.spawn(self.clone().cause(fault));
                }
                Some(&fault) => drop(faults.spawn(self.clone().cause(fault))),
                None => {}
            }
        }
    }

    async fn cause(self: Arc<Self>, fault: StoreFault) -> Option<()> {
        let (cluster, store) = (&self.cluster, &self.access.bucket.store);
        note!(cluster.env.trace, "fault: {fault:?}");
        let mut faults = self.healthy_store();
        let rate = cluster.choose([0.05, 0.2, 0.5])?;
        match fault {
            StoreFault::Delays => faults.max_delay = self.nemesis.random_duration(100, 1_000),
            StoreFault::Errors => (faults.error_rate, faults.lost_reply_rate) = (rate, rate),
            StoreFault::Outage => store.set_down(true),
            StoreFault::DamagedReads => faults.damage_rate = rate,
            StoreFault::LateWrites => {
                (faults.late_rate, faults.max_lateness) = (rate, Duration::from_secs(3));
            }
            StoreFault::CutOff => {
                let machine = cluster.random_machine().id;
                self.access.cut_off.lock().insert(machine);
            }
            StoreFault::MoveLeader => {
                let (id, _) = cluster.choose(cluster.partitions())?;
                return self.move_leader(id).await;
            }
            StoreFault::DeposeUploader => {
                let put = self.access.hold_next_put().await?;
                self.move_leader(put.partition).await?;
                self.observe();
                self.count("leaders deposed during an upload");
                return Some(());
            }
            StoreFault::DeleteRecords => return self.delete_records().await,
            StoreFault::RecreateTopic => {
                let (_, topic) = self.random_partition()?;
                cluster.recreate_topic(&topic.name).await;
                self.count("topics deleted");
                return Some(());
            }
            StoreFault::UncleanElection => return self.cause_unclean_election().await,
            StoreFault::LoseEnds => return self.lose_ends().await,
            StoreFault::SwitchTiering => return self.switch_tiering().await,
            StoreFault::LoseObject => return self.lose_object(),
            StoreFault::RequestBackup => return self.request_backup().await.then_some(()),
            StoreFault::MoveClock => {
                let controller = cluster.random_serving_node()?.raft.leader()?;
                let machine = cluster
                    .machines
                    .iter()
                    .find(|it| it.id == controller.get())?;
                machine.set_clock_offset(cluster.rng.below(3_000_000) as i64 - 1_500_000);
                self.count("clocks of controllers moved");
                return Some(());
            }
        }
        store.set_faults(faults);
        self.pause(MAX_FAULT_MS).await;
        self.heal_store();
        Some(())
    }

    fn healthy_store(&self) -> Faults {
        Faults {
            max_delay: Duration::from_millis(self.plan().max_delay_ms),
            ..Faults::default()
        }
    }

    pub(super) fn heal_store(&self) {
        note!(self.cluster.env.trace, "the store is healthy");
        let store = &self.access.bucket.store;
        store.set_faults(self.healthy_store());
        store.set_down(false);
        self.access.cut_off.lock().clear();
    }

    async fn move_leader(&self, id: TopicPartition) -> Option<()> {
        let image = self.cluster.newest_image()?;
        let registration = image.partition(&id)?;
        let followers = other_replicas(registration, registration.leader?);
        let successor = self.cluster.choose(followers)?;
        self.nemesis.transfer_leadership(id, successor).await
    }

    /// Deletes the records of a partition up to a random committed offset.
    async fn delete_records(&self) -> Option<()> {
        let (id, topic) = self.random_partition()?;
        let node = self.cluster.find_leader(id)?;
        let end = node.partitions.get(&id)?.offsets().high_watermark.get();
        if topic.cleanup == CleanupPolicy::Compaction {
            return None;
        }
        let offset = self.cluster.rng.below(end as u64 + 1) as i64;
        let name = format!("{}-{}", topic.name, id.partition);
        note!(self.cluster.env.trace, "{name} is deleted up to {offset}");
        self.observe();
        {
            let mut history = self.history.lock();
            let deleted_end = history.deleted_ends.entry(name).or_insert(0);
            *deleted_end = offset.max(*deleted_end);
        }
        let request = delete_records_request(&topic.name, id, offset);
        let response = self.cluster.send(&node, 2, &request).await?;
        if response.topics[0].partitions[0].error_code == 0 {
            self.count("deletions of records");
        }
        Some(())
    }

    async fn cause_unclean_election(&self) -> Option<()> {
        let (cluster, nemesis) = (&self.cluster, &self.nemesis);
        let mut partitions = self.data_partitions();
        partitions.retain(|(_, topic)| self.plan().has_unclean_elections(&topic.name));
        let (id, _) = cluster.choose(partitions)?;
        let image = cluster.newest_image()?;
        let registration = image.partition(&id)?;
        let leader = registration.leader?;
        for follower in other_replicas(registration, leader) {
            nemesis.cut_replication(leader, follower);
        }
        let is_alone =
            nemesis.wait_for_registration(id, REACTION_TIMEOUT, |now| now.isr == [leader]);
        is_alone.await?;
        self.wait_for_upload(id).await;
        sleep(nemesis.random_duration(0, 400)).await;
        nemesis.kill_until_fenced(leader);
        cluster.env.net.heal();
        Some(())
    }

    /// Waits for a while until a partition has another remote end.
    pub(super) async fn wait_for_upload(&self, id: TopicPartition) {
        let remote_end = || (self.history.lock().partitions.get(&id)).map(|it| it.remote_end);
        let (before, deadline) = (remote_end(), Instant::now() + Duration::from_secs(1));
        while remote_end() == before && Instant::now() < deadline {
            self.pause(100).await;
        }
    }

    async fn switch_tiering(&self) -> Option<()> {
        let image = self.cluster.random_serving_node()?.raft.image();
        let resource = ConfigResource::Topic(TIERED_TOPIC.into());
        let is_set = |name| image.config(&resource, name) == Some("true");
        let changes = if !is_set("remote.storage.enable") || is_set(COPY_DISABLE) {
            let mut changes = self.plan().tiering_configs();
            changes.push((COPY_DISABLE, "false".to_owned()));
            changes
        } else if self.cluster.chance(30) {
            vec![
                (COPY_DISABLE, "true".to_owned()),
                ("local.retention.ms", "-2".to_owned()),
                ("local.retention.bytes", "-2".to_owned()),
            ]
        } else {
            vec![
                ("remote.storage.enable", "false".to_owned()),
                ("remote.log.delete.on.disable", "true".to_owned()),
            ]
        };
        note!(self.cluster.env.trace, "{TIERED_TOPIC} gets {changes:?}");
        self.configure(TIERED_TOPIC, changes).await?;
        self.count("switches of tiering");
        Some(())
    }

    /// Changes the settings of a topic. `None` if there is no response.
    pub(super) async fn configure(&self, topic: &str, changes: Vec<(&str, String)>) -> Option<()> {
        let changes = changes.into_iter();
        let changes = changes.map(|(name, value)| (name.to_owned(), Some(value)));
        let command = Command::SetConfigs {
            resource: ConfigResource::Topic(topic.into()),
            changes: changes.collect(),
        };
        self.cluster.propose(command).await.map(drop)
    }
}
