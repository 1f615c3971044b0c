//! Runs in which a topic is deleted, and created again or restored, under running clients. In the end each
//! group must have read every record that exists (rule same-records in `docs/internals/groups.md`).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_base::ids::{TopicId, TopicPartition};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_core::metadata::{Command, MetadataPlane as _, NewTopic};
use chronik_core::planted_bugs::PlantedBug;
use chronik_protocol::{ErrorCode, StrBytes, message};
use chronik_remote::restore::BackedUpTopic;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::join_group_request::JoinGroupRequestProtocol;
use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_wire::{
    ConsumerProtocolSubscription, FetchRequest, HeartbeatRequest, JoinGroupRequest,
    OffsetCommitRequest, OffsetFetchRequest, RequestResponsePair, SyncGroupRequest,
    encode_consumer_protocol_subscription,
};
use kafka_wire_core::ApiVersion;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::plan::PLAIN_TOPIC as TOPIC;
use super::{STEP_TIMEOUT, Workload, drills, step};
use crate::batches::{parse_batches, read_batches};
use crate::clock::START_MS;
use crate::requests::{OFFSETS_TOPIC, is_retriable, produce_request};
use crate::scenario::{Scenario, TopicPlan};
use crate::tests::{assert_found, assert_pinned_seeds_do};
use crate::trace::note;
use crate::{wait_for_recovery, wait_until_resolved};

/// The values that a group has read. Each record has another.
type ReadValues = Arc<Mutex<BTreeSet<Bytes>>>;

impl Workload {
    pub(super) async fn run_recreations(self: &Arc<Self>) -> Result<(), String> {
        let cluster = &self.cluster;
        let creation = cluster.create_internal_topic(OFFSETS_TOPIC, None);
        step("the offsets topic is not created", creation).await?;
        let mut consumers = JoinSet::new();
        let mut groups = Vec::new();
        for knows_epochs in [false, true] {
            let mut consumer = Consumer::new(self, knows_epochs);
            step("a group can't commit", consumer.commit_start()).await?;
            groups.push((consumer.group.clone(), Arc::clone(&consumer.read)));
            consumers.spawn(consumer.run());
        }
        let stop = CancellationToken::new();
        let faults = async {
            let period_ms = cluster.env.scenario.fault_period_ms;
            self.nemesis.clone().run(period_ms).await;
            self.nemesis.end_faults();
            stop.cancel();
        };
        tokio::join!(faults, self.write(&stop), self.replace_topics(&stop));
        wait_for_recovery(cluster, &self.nemesis).await?;
        wait_until_resolved(STEP_TIMEOUT, || self.unread_record(&groups)).await
    }

    fn partition(&self) -> Option<TopicPartition> {
        self.cluster.partitions_of_topic(TOPIC).pop()
    }

    async fn write(&self, stop: &CancellationToken) {
        let mut count = 0;
        while !stop.is_cancelled() {
            self.pause(100).await;
            let Some(id) = self.partition() else { continue };
            // Bursts take the new topic past the consumers' positions before they notice it.
            let mut batch = BatchBuilder::new(Compression::None);
            for _ in 0..=self.cluster.rng.below(30) {
                count += 1;
                batch = batch.record(START_MS, None, Some(count.to_string().as_bytes()));
            }
            let request = produce_request(id, None, batch.build());
            self.cluster.ask_once(id, 13, &request).await;
        }
    }

    async fn replace_topics(&self, stop: &CancellationToken) {
        while stop.run_until_cancelled(self.pause(4_000)).await.is_some() {
            let deleted = self.partition().expect("only this task deletes it").topic;
            let backup = self.last_backup_of(deleted).await;
            let plan = self.cluster.delete_topic(TOPIC).await.expect("it exists");
            if self.cluster.chance(30) {
                self.pause(1_500).await;
            }
            if let Some(backup) = backup.filter(|_| self.cluster.chance(50)) {
                self.restore(&backup, &plan).await;
                self.count("topics restored under clients");
            } else {
                self.cluster.create_topic(&plan).await;
                self.count("topics created again");
            }
        }
    }

    async fn last_backup_of(&self, topic: TopicId) -> Option<BackedUpTopic> {
        let store = self.access.bucket.store.snapshot().store();
        let last = drills::latest(&store).await.ok()?;
        let image = self.cluster.newest_image()?;
        let found = BackedUpTopic::find(&store, &image, TOPIC, Some(last)).await;
        found.ok().filter(|it| it.topic.id == topic)
    }

    async fn restore(&self, backup: &BackedUpTopic, plan: &TopicPlan) {
        let cluster = &self.cluster;
        let id = TopicId::from_uuid(cluster.rng.uuid()).expect("a random id is not zero");
        let command = Command::Restore(backup.command(NewTopic {
            name: TOPIC.to_owned(),
            id,
            assignment: vec![cluster.random_nodes(plan.replicas)],
            configs: vec![("retention.ms".to_owned(), "-1".to_owned())],
        }));
        while (cluster.newest_image()).is_none_or(|it| it.topic_by_id(id).is_none()) {
            cluster.propose(command.clone()).await;
            self.pause(100).await;
        }
        cluster.add_topic(id, plan);
    }

    fn unread_record(&self, groups: &[(StrBytes, ReadValues)]) -> Option<String> {
        let id = self.partition().expect("the topic exists again");
        let replica = self
            .cluster
            .find_leader(id)
            .and_then(|it| it.partitions.get(&id));
        let batches = replica.and_then(|replica| {
            let offsets = replica.latest_offsets().ok()?;
            read_batches(&replica, offsets.log_start, offsets.high_watermark).ok()
        });
        let Some(batches) = batches else {
            return Some("the leader's log can't be read".to_owned());
        };
        batches
            .iter()
            .flat_map(|it| &it.records)
            .find_map(|record| {
                let lacks_it = |(_, read): &&(_, ReadValues)| !read.lock().contains(&record.value);
                let (group, _) = groups.iter().find(lacks_it)?;
                Some(format!("{group:?} has skipped offset {}", record.offset))
            })
    }
}

/// The only consumer of its group. It knows the topic by its name.
struct Consumer {
    workload: Arc<Workload>,
    group: StrBytes,
    /// If so, it checks its position with each fetch, and commits without being a member. Otherwise it is
    /// a classic member that relies on its coordinator, as KafkaJS does.
    knows_epochs: bool,
    member_id: StrBytes,
    generation: i32,
    offset: i64,
    /// That of the last record that it has read, or −1.
    epoch: i32,
    /// It takes no records from a node whose metadata is older. Without epochs, nothing else could keep it
    /// from a node that still has the deleted topic.
    known_index: u64,
    read: ReadValues,
}

impl Consumer {
    fn new(workload: &Arc<Workload>, knows_epochs: bool) -> Self {
        Self {
            workload: Arc::clone(workload),
            group: if knows_epochs {
                "with epochs"
            } else {
                "without epochs"
            }
            .into(),
            knows_epochs,
            member_id: StrBytes::default(),
            generation: -1,
            offset: 0,
            epoch: -1,
            known_index: 0,
            read: ReadValues::default(),
        }
    }

    async fn commit_start(&mut self) {
        while self.commit().await.is_none() {
            self.workload.pause(100).await;
        }
    }

    async fn run(mut self) {
        loop {
            self.session().await;
            self.workload.pause(200).await;
        }
    }

    /// Consumes from the committed offset on, until the generation ends or the consumer crashes.
    async fn session(&mut self) -> Option<()> {
        let workload = Arc::clone(&self.workload);
        if !self.knows_epochs {
            self.join().await?;
        }
        self.fetch_offset().await?;
        while !workload.cluster.chance(3) {
            self.fetch().await;
            // The topic may be replaced while the records are processed.
            workload.pause(300).await;
            self.commit().await;
            if !self.knows_epochs {
                self.heartbeat().await?;
            }
        }
        Some(())
    }

    async fn ask<R: RequestResponsePair>(&self, version: i16, request: &R) -> Option<R::Response> {
        let cluster = &self.workload.cluster;
        cluster
            .ask_coordinator(OFFSETS_TOPIC, version, request)
            .await
    }

    async fn join(&mut self) -> Option<()> {
        let topics = vec![TOPIC.into()];
        let subscription = message!(ConsumerProtocolSubscription { topics });
        let mut metadata = BytesMut::new();
        encode_consumer_protocol_subscription(&mut metadata, &subscription, ApiVersion::new(0))
            .expect("the subscription is valid");
        let request = message!(JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: 6_000,
            rebalance_timeout_ms: 1_000,
            member_id: self.member_id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![message!(JoinGroupRequestProtocol {
                name: "range".into(),
                metadata: metadata.freeze(),
            })],
        });
        let joined = self.ask(5, &request).await?;
        match ErrorCode::from_code(joined.error_code)? {
            ErrorCode::None | ErrorCode::MemberIdRequired => self.member_id = joined.member_id,
            ErrorCode::UnknownMemberId => self.member_id = StrBytes::default(),
            _ => {}
        }
        self.generation = (joined.error_code == 0).then_some(joined.generation_id)?;
        let request = message!(SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
        });
        (self.ask(3, &request).await?.error_code == 0).then_some(())
    }

    /// `None` if the member has to join again.
    async fn heartbeat(&self) -> Option<()> {
        let request = message!(HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
        });
        let response = self.ask(3, &request).await;
        let code = response.map_or(0, |it| it.error_code);
        (code == 0 || is_retriable(code)).then_some(())
    }

    async fn fetch_offset(&mut self) -> Option<()> {
        let request = message!(OffsetFetchRequest {
            group_id: self.group.clone(),
            topics: Some(vec![message!(OffsetFetchRequestTopic {
                name: TOPIC.into(),
                partition_indexes: vec![0],
            })]),
        });
        let cluster = &self.workload.cluster;
        let before = cluster.newest_image()?;
        let epoch = before.topic(TOPIC)?.partitions[0].leader_epoch;
        let response = self.ask(5, &request).await?;
        let found = response.topics.first()?.partitions.first()?;
        if response.error_code != 0 || found.committed_offset < 0 {
            return None;
        }
        (self.offset, self.epoch) = (found.committed_offset, found.committed_leader_epoch);
        if self.knows_epochs && self.epoch < 0 {
            self.epoch = epoch.get();
        }
        self.known_index = cluster.newest_image()?.index();
        note!(
            cluster.env.trace,
            "{:?} starts at offset {}",
            self.group,
            self.offset
        );
        Some(())
    }

    async fn fetch(&mut self) -> Option<()> {
        let workload = Arc::clone(&self.workload);
        let node = workload.cluster.find_leader(workload.partition()?)?;
        let index = node.raft.image().index();
        self.known_index = (index >= self.known_index).then_some(index)?;
        let partition = message!(FetchPartition {
            fetch_offset: self.offset,
            last_fetched_epoch: self.epoch,
            partition_max_bytes: 2_000,
        });
        let request = message!(FetchRequest {
            topics: vec![message!(FetchTopic {
                topic: TOPIC.into(),
                partitions: vec![partition],
            })],
        });
        let mut response = workload.cluster.send(&node, 12, &request).await?;
        let data = response.responses.pop()?.partitions.pop()?;
        if data.diverging_epoch.epoch >= 0 {
            self.offset = self.offset.min(data.diverging_epoch.end_offset);
            self.epoch = data.diverging_epoch.epoch;
            workload.count("truncations noticed by consumers");
        }
        for batch in parse_batches(&data.records.unwrap_or_default()) {
            let records = batch.records.into_iter();
            let new = records.filter(|it| it.offset >= self.offset);
            self.read.lock().extend(new.map(|it| it.value));
            self.offset = batch.header.end().get();
            if self.knows_epochs {
                self.epoch = batch.header.leader_epoch;
            }
        }
        Some(())
    }

    async fn commit(&mut self) -> Option<()> {
        let partitions = vec![message!(OffsetCommitRequestPartition {
            committed_offset: self.offset,
            committed_leader_epoch: self.epoch,
        })];
        let request = message!(OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.member_id.clone(),
            topics: vec![message!(OffsetCommitRequestTopic {
                name: TOPIC.into(),
                partitions,
            })],
        });
        let response = self.ask(7, &request).await?;
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    }
}

#[test]
fn no_group_skips_a_record_of_a_topic_that_is_created_again_or_restored() {
    let work = [
        "topics created again",
        "topics restored under clients",
        "truncations noticed by consumers",
    ];
    assert_pinned_seeds_do(&work, Scenario::with_recreations, &[], &[0, 1, 2]);
}

#[test]
fn planted_bugs_are_found() {
    for bug in [PlantedBug::EpochsBeginAgain, PlantedBug::LateCommitCounts] {
        assert_found(bug, Scenario::with_recreations, None);
    }
}
