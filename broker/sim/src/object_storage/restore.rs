//! The end of each run: a new cluster is restored from the bucket. These rules must hold:
//! - It has the topics and settings of the backup (rule 20).
//! - Each partition is a prefix of the source's committed log, and deleted keys stay deleted (rule 19).
//! - The groups have the offsets of the backup, and none for a topic that was created again (rule 18).
//! - It accepts writes and backs them up, and a source that runs on stops to do so (rule 21).

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{PartitionIndex, TopicPartition};
use chronik_core::metadata::{ConfigResource, Image, RemoteLog};
use chronik_protocol::message;
use chronik_remote::backup::Backup;
use kafka_wire::OffsetFetchRequest;
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;

use super::bucket::BucketAccess;
use super::plan::Ending;
use super::{OFFSETS_TOPIC, STEP_TIMEOUT, TRANSACTIONS_TOPIC, Workload, step};
use crate::batches::Record;
use crate::cluster::Cluster;
use crate::machine::SimEnvironment;
use crate::network::SimNetwork;
use crate::trace::note;
use crate::{monitor, wait_until_resolved};

/// Restores a backup of `source`, and checks the new cluster.
pub(super) async fn run(source: &Arc<Workload>) -> Result<(), String> {
    let restored = source.new_cluster().await?;
    let result = tokio::select! {
        biased;
        violation = monitor(&restored.cluster) => Err(violation),
        Err(violation) = restored.monitor() => Err(violation),
        result = restored.run_restored(source) => result,
    };
    let violation = restored.cluster.checker.violation();
    let result = violation.map_or(result, Err);
    result.map_err(|violation| format!("after the restore: {violation}"))
}

impl Workload {
    /// Empty machines with the settings for a restore.
    async fn new_cluster(self: &Arc<Self>) -> Result<Arc<Self>, String> {
        let (env, bucket) = (&self.cluster.env, &self.access.bucket);
        let mut backup = "latest".to_owned();
        if self.plan().restore.is_named {
            // A late backup or deletion could end the life of the chosen one.
            bucket.store.settle();
            self.check_bucket().await?;
            let id = self.cluster.choose(bucket.kept());
            backup = id.expect("the source has made a backup").to_string();
        }
        note!(env.trace, "a new cluster restores the backup {backup}");
        let scenario = env.scenario.restored(self.plan());
        let plan = scenario.store.clone().expect("it has a store");
        let seed = env.seed ^ 0x2e57_02ed;
        let access = BucketAccess::restoring(bucket.clone(), plan, backup);
        let cluster = Cluster::new(SimEnvironment {
            seed,
            net: SimNetwork::new(seed, scenario.latency, env.trace.clone()),
            scenario: Arc::new(scenario),
            trace: env.trace.clone(),
            unexpected_exits: Arc::default(),
            store: Some(access),
            site: None,
        });
        Ok(Self::new(&cluster, Some(self.clone())))
    }

    async fn run_restored(self: &Arc<Self>, source: &Self) -> Result<(), String> {
        let plan = self.plan().restore;
        let harmed = self.damage_backup().await;
        for machine in &self.cluster.machines {
            machine.start();
        }
        let ((), reads) = tokio::join!(
            biased;
            self.cause_faults(plan.fault_period_ms),
            self.read_until_put_back(source, &harmed),
        );
        reads?;
        self.recover().await?;
        let image = self.cluster.newest_image().ok_or("no node serves")?;
        let id = image.timeline_claim().and_then(|it| it.restored_from);
        let backup = id.and_then(|id| self.access.bucket.backup(id));
        let backup = backup.ok_or_else(|| format!("it is of {id:?}, which was never kept"))?;
        note!(self.cluster.env.trace, "{id:?} is restored");
        check_topics(&backup.image, &image)?;
        self.inherit(source, &backup);
        self.recover().await?;
        self.check_logs().await?;
        self.check_restored_ends(&backup)?;
        self.check_group_offsets(&image).await?;
        self.count("restores");

        self.create_topics().await?;
        let clients = self.start_clients();
        wait_until_resolved(STEP_TIMEOUT, || self.partition_without_write()).await?;
        self.pause(500).await;
        drop(clients);
        if plan.ending == Ending::RunsOn {
            wait_until_resolved(STEP_TIMEOUT, || source.node_that_owns_the_bucket()).await?;
            self.count("sources that have stopped their uploads");
            source.destroy();
        }
        self.finish_transactions().await?;
        self.check_logs().await?;
        if plan.is_read_only {
            return Ok(());
        }
        step("no backup is complete", self.back_up()).await?;
        if plan.waits_for_deletion {
            self.wait_for_deletion().await?;
        }
        self.check_bucket().await?;
        if super::drills::are_due(source.cluster.env.seed) {
            Box::pin(self.run_drills()).await?;
        }
        Ok(())
    }

    /// Makes the topics of the backup known, each with the records that it must have.
    fn inherit(&self, source: &Self, backup: &Backup) {
        let (mut history, earlier) = (self.history.lock(), source.history.lock());
        history.groups.clone_from(&earlier.groups);
        for (&id, partition) in &earlier.partitions {
            let is_restored = backup.image.partition(&id).is_some();
            let log = backup.image.remote_log(&id).unwrap_or(&RemoteLog::EMPTY);
            let restored = partition.restored(id, log, self.plan());
            history.partitions.insert(id, restored);
            if is_restored && id.partition.get() == 0 {
                self.cluster.add_topic(id.topic, &partition.topic);
            }
        }
    }

    /// Checks that only markers follow the records of the backup (rule 8), but for the tombstones
    /// with which the group coordinator cleans up.
    fn check_restored_ends(&self, backup: &Backup) -> Result<(), String> {
        let history = self.history.lock();
        for (id, _) in self.data_partitions() {
            let (partition, log) = (&history.partitions[&id], backup.image.remote_log(&id));
            let end = log.map_or(0, |log| log.next_offset().get());
            if let Some((offset, _)) = partition.log.timestamps(end..i64::MAX).next() {
                let name = &partition.name;
                return Err(format!(
                    "{name} has a record at offset {offset}, but the backup ends at {end}"
                ));
            }
            let markers = (partition.log.end() - end) as u64;
            (self.cluster.env.trace).count("markers written by restores", markers);
        }
        Ok(())
    }

    /// Asks the coordinator for the offsets of each group.
    async fn check_group_offsets(&self, image: &Image) -> Result<(), String> {
        let Some(&coordinator) = self.cluster.partitions_of_topic(OFFSETS_TOPIC).first() else {
            return Ok(());
        };
        let (groups, commits) = {
            let history = self.history.lock();
            let records = history.partitions[&coordinator].log.committed(i64::MAX);
            let commits: BTreeMap<_, _> = records.filter_map(Record::offset_commit).collect();
            (history.groups.clone(), commits)
        };
        for (group, topic) in groups {
            let id = TopicPartition {
                topic,
                partition: PartitionIndex::new(0),
            };
            let plan = (self.history.lock().partitions.get(&id)).map(|it| it.topic.clone());
            let Some(plan) = plan.filter(|plan| image.topic(&plan.name).is_some()) else {
                continue;
            };
            let request = message!(OffsetFetchRequest {
                group_id: group.as_str().into(),
                topics: Some(vec![message!(OffsetFetchRequestTopic {
                    name: plan.name.as_str().into(),
                    partition_indexes: (0..plan.partitions as i32).collect(),
                })]),
                require_stable: true,
            });
            let response = self.ask_leader(coordinator, 7, &request, |response| {
                let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                let mut codes = partitions.map(|partition| partition.error_code);
                codes.find(|code| *code != 0).unwrap_or(response.error_code)
            });
            let response = response.await;
            let response =
                response.map_err(|error| format!("OffsetFetch of {group}: {error:?}"))?;
            for partition in &response.topics[0].partitions {
                let (index, actual) = (partition.partition_index, partition.committed_offset);
                let expected = if self.exists(id) {
                    commits.get(&(group.clone(), index)).copied()
                } else {
                    // A reader of the deleted topic is at the start of the one that has taken its name.
                    commits.keys().any(|it| it.0 == group).then_some(0)
                };
                let expected = expected.unwrap_or(-1);
                if actual != expected {
                    let name = &plan.name;
                    return Err(format!(
                        "group {group} has offset {actual} for {name}-{index}, not {expected}"
                    ));
                }
                (self.cluster.env.trace).count("offsets restored", (actual >= 0).into());
            }
        }
        Ok(())
    }

    fn partition_without_write(&self) -> Option<String> {
        let (history, partitions) = (self.history.lock(), self.data_partitions());
        let (id, topic) = (partitions.iter()).find(|(id, _)| !history.written.contains(id))?;
        Some(format!("{}-{} accepts no write", topic.name, id.partition))
    }

    fn node_that_owns_the_bucket(&self) -> Option<String> {
        let nodes = self.cluster.serving_nodes();
        let owner = nodes.iter().find(|node| {
            let state = (node.object_storage.as_ref()).map(|it| it.remote.ownership.state());
            !matches!(state, Some(Err(reason)) if reason.is_stopped())
        })?;
        let machine = owner.process.machine;
        Some(format!("node {machine} of the source has not stopped"))
    }
}

fn check_topics(backup: &Image, restored: &Image) -> Result<(), String> {
    let topics = |image: &Image| {
        let topics = image.topics().filter(|it| &*it.name != TRANSACTIONS_TOPIC);
        let topics = topics.map(|topic| {
            let resource = ConfigResource::Topic(topic.name.clone());
            let configs: Vec<_> = image.configs(&resource).collect();
            let (id, partitions) = (topic.id, topic.partitions.len());
            format!("{} {id:?} {partitions} {configs:?}", topic.name)
        });
        topics.collect::<Vec<_>>()
    };
    let (expected, actual) = (topics(backup), topics(restored));
    if actual != expected {
        return Err(format!("the topics are {actual:?}, not {expected:?}"));
    }
    Ok(())
}
