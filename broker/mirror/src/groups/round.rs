//! Copies the groups of one mirror once, for the shards of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{NodeId, Offset, PartitionIndex, TopicPartition};
use chronik_coordinator::OFFSETS_TOPIC;
use chronik_coordinator::group::{
    GroupRequest, LocalGroup, MirrorRequest, MirroredOffsets, OffsetKey,
};
use chronik_coordinator::internal_topic::partition_for;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{Mirror, MirrorPhase};
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use tokio::time::{Instant, timeout};

use super::GroupSync;
use super::difference::Trail;
use super::error::GroupSyncError;
use super::expiry::Expiry;
use super::plan::{GroupPlan, OffsetMismatch, SourceGroup, SourceIds, Topics, plan_group};
use super::settings;
use super::source::{GroupReader, ListedGroup};
use super::status::{GroupStatus, Memories, Report};
use crate::source::source_text;

/// So many groups are read before their offsets are stored.
pub(super) const GROUPS_PER_STEP: usize = 256;
pub(super) const MAX_CONCURRENT_GROUPS: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// The groups that the source lists, and those whose members wait.
    All,
    /// Also those that it has listed before. A list misses groups while their coordinator moves.
    Final,
    /// The groups whose members wait.
    Waiting,
}

/// A group to read at the source.
type Candidate = (Arc<str>, Option<ListedGroup>);

/// A mirrored group, with what is to be stored.
type Planned<'a> = (&'a Arc<str>, GroupStatus, SourceGroup, GroupPlan);

pub(super) struct Round<'a> {
    pub(super) sync: &'a GroupSync,
    pub(super) mirror: &'a Mirror,
    scope: Scope,
    topics: NameMatcher,
    local: BTreeMap<Arc<str>, LocalGroup>,
    memories: Memories,
}

/// Never fails: what went wrong is in the report.
pub(super) async fn run(
    sync: &GroupSync,
    mirror: &Mirror,
    scope: Scope,
    memories: Memories,
) -> Report {
    let mut report = Report::default();
    if let Err(error) = try_run(sync, mirror, scope, memories, &mut report).await {
        report.error = Some(error);
    }
    report
}

async fn try_run(
    sync: &GroupSync,
    mirror: &Mirror,
    scope: Scope,
    memories: Memories,
    report: &mut Report,
) -> Result<(), GroupSyncError> {
    if mirror.spec.groups.include.is_empty() {
        report.shards = led_shards(&sync.context.metadata.image(), sync.context.node);
        return Ok(());
    }
    let included = NameMatcher::new(&mirror.spec.groups)?;
    let mut round = Round {
        sync,
        mirror,
        topics: NameMatcher::new(&mirror.spec.topics)?,
        scope,
        local: BTreeMap::new(),
        memories,
    };
    round.read_local(report).await?;
    let is_waiting = |id: &str| round.is_waiting(id);
    if mirror.phase != MirrorPhase::Running
        || report.shards.is_empty()
        || (scope == Scope::Waiting && !round.local.keys().any(|id| is_waiting(id)))
    {
        return Ok(());
    }
    let source = sync.context.sources.of(mirror).await?;
    let reader = GroupReader {
        client: source.client(),
        timeout: sync.options.request_timeout,
    };
    let (shard_count, shards) = (report.shard_count, report.shards.clone());
    let is_wanted = |id: &str| match scope {
        Scope::Waiting => is_waiting(id),
        Scope::All | Scope::Final => {
            let shard = PartitionIndex::new(partition_for(id, shard_count) as i32);
            !id.is_empty() && shards.contains(&shard) && included.matches(id)
        }
    };
    let listing = reader.list(is_wanted).await?;
    report.error.clone_from(&listing.error);
    let known = round.local.keys();
    let known = known.filter(|id| scope == Scope::Final || is_waiting(id));
    let ids: BTreeSet<_> = listing.groups.keys().chain(known).collect();
    let mut candidates: Vec<Candidate> = Vec::new();
    for id in ids {
        let local = round.local.get(id).copied().unwrap_or_default();
        let listed = listing.groups.get(id).copied();
        if listed.is_some() || !local.is_promoted {
            candidates.push((Arc::clone(id), listed));
        }
    }
    for step in candidates.chunks(GROUPS_PER_STEP) {
        round.copy(reader, step, report).await?;
    }
    if scope == Scope::All {
        let expiry = Expiry {
            sync,
            mirror,
            reader,
        };
        expiry.run(&round.local, &listing, report).await;
    }
    Ok(())
}

/// The partitions of `__consumer_offsets` that a node leads.
fn led_shards(image: &Image, node: NodeId) -> BTreeSet<PartitionIndex> {
    let topic = image.topic(OFFSETS_TOPIC);
    let partitions = topic.iter().flat_map(|topic| topic.partitions.iter());
    let led = (0..)
        .zip(partitions)
        .filter(|(_, it)| it.leader == Some(node));
    led.map(|(index, _)| PartitionIndex::new(index)).collect()
}

pub(super) fn describe(key: &OffsetKey, mismatch: OffsetMismatch) -> String {
    format!("{}-{}: {mismatch}", key.topic, key.partition)
}

impl Round<'_> {
    fn is_waiting(&self, id: &str) -> bool {
        let local = self.local.get(id);
        local.is_some_and(|it| it.waiting_members > 0 && !it.is_promoted && !it.has_members)
    }

    /// Asks the shards of this node for their groups. Those that are being loaded are left out.
    async fn read_local(&mut self, report: &mut Report) -> Result<(), GroupSyncError> {
        let GroupSync {
            context, groups, ..
        } = self.sync;
        if context.metadata.image().topic(OFFSETS_TOPIC).is_none() {
            // The lookup creates the topic, and logs its errors.
            let lookup = groups.runtime.find_coordinator("");
            let found = timeout(self.sync.options.request_timeout, lookup).await;
            found.ok().flatten().ok_or(GroupSyncError::NoOffsetsTopic)?;
        }
        let image = context.metadata.image();
        let topic = image.topic(OFFSETS_TOPIC);
        report.shard_count = topic
            .ok_or(GroupSyncError::NoOffsetsTopic)?
            .partitions
            .len();
        for index in led_shards(&image, context.node) {
            let list = |reply| GroupRequest::Mirror(MirrorRequest::List(self.mirror.id, reply));
            if let Ok(shard) = groups.runtime.shard(index)
                && let Ok(local) = shard.request(list).await
            {
                report.shards.insert(index);
                self.local.extend(local);
            }
        }
        let statuses = (self.local.keys()).map(|id| (Arc::clone(id), self.unread(id)));
        report.groups = statuses.collect();
        Ok(())
    }

    fn topics<'b>(&'b self, image: &'b Image, source_ids: &'b SourceIds) -> Topics<'b> {
        Topics {
            image,
            mirror: &self.mirror.name,
            matcher: &self.topics,
            source_ids,
        }
    }

    async fn copy(
        &self,
        reader: GroupReader<'_>,
        candidates: &[Candidate],
        report: &mut Report,
    ) -> Result<(), GroupSyncError> {
        let context = &self.sync.context;
        let reads = candidates.iter();
        let reads = reads.map(|(id, listed)| reader.read(id, *listed, self.is_waiting(id)));
        let reads = stream::iter(reads.collect::<Vec<_>>());
        let groups: Vec<_> = reads.buffered(MAX_CONCURRENT_GROUPS).collect().await;
        let keys: BTreeSet<_> = (groups.iter().flatten())
            .flat_map(|group| group.offsets.keys())
            .collect();

        let image = context.metadata.image();
        let mut names: Vec<_> = keys.iter().map(|key| &*key.topic).collect();
        names.dedup();
        names.retain(|name| self.topics(&image, &SourceIds::new()).includes(name));
        let source_ids = reader.topic_ids(&names).await?;
        let topics = self.topics(&image, &source_ids);
        let mirrored: Vec<_> = (keys.iter())
            .filter_map(|key| topics.target(key).ok().flatten())
            .filter(|target| target.promoted_at.is_none())
            .map(|target| target.id)
            .collect();
        let high_watermarks = self.high_watermarks(&image, mirrored).await;

        let image = context.metadata.image();
        let topics = self.topics(&image, &source_ids);
        let (mut plans, mut comparisons) = (Vec::new(), Vec::new());
        for ((id, _), group) in candidates.iter().zip(groups) {
            let local = self.local.get(id).copied().unwrap_or_default();
            match group {
                Ok(group) if local.is_promoted || local.has_members => {
                    comparisons.push(self.compare(id, group, topics));
                }
                Ok(group) => {
                    let (is_waiting, now_ms) = (self.is_waiting(id), context.clock.wall_ms());
                    let plan = plan_group(&group, is_waiting, topics, &high_watermarks, now_ms);
                    plans.push((id, self.read(id, &group, topics), group, plan));
                }
                Err(error) => report.add(id, self.failed(id, &error)),
            }
        }
        if let Err(error) = self.copy_settings(reader, &mut plans).await {
            // Members must not begin with other settings.
            for (.., plan) in &mut plans {
                plan.promotes = false;
            }
            report.error = Some(error);
        }
        let mut stores = Vec::new();
        for planned in plans {
            stores.push(self.store(planned, topics));
        }
        let stores = stream::iter(stores).buffered(MAX_CONCURRENT_GROUPS);
        let mut statuses = stores.collect::<Vec<_>>().await;
        let comparisons = stream::iter(comparisons).buffered(MAX_CONCURRENT_GROUPS);
        statuses.extend(comparisons.collect::<Vec<_>>().await);
        for (id, status) in statuses {
            report.add(&id, status);
        }
        Ok(())
    }

    /// Copies the settings of those groups for which that is due.
    async fn copy_settings(
        &self,
        reader: GroupReader<'_>,
        plans: &mut [Planned<'_>],
    ) -> Result<(), GroupSyncError> {
        let is_fresh = |at: Instant| at.elapsed() < self.sync.options.settings_interval;
        let mut due = settings::Groups::new();
        for (id, status, group, plan) in &*plans {
            let is_last = plan.promotes || self.scope == Scope::Final;
            if is_last || !status.memory.settings_at.is_some_and(is_fresh) {
                due.insert(Arc::clone(id), group.is_active || !group.offsets.is_empty());
            }
        }
        let mut planned = settings::plan(&self.sync.context, reader, &due).await?;
        settings::apply(&self.sync.context, &planned).await?;
        for (id, status, ..) in plans {
            if let Some(settings) = planned.remove(*id) {
                status.memory.settings_at = Some(Instant::now());
                status.memory.settings_warning = settings.warning;
            }
        }
        Ok(())
    }

    /// Partitions whose leader does not answer, or has not compared its log with the source, are left out.
    async fn high_watermarks(
        &self,
        image: &Image,
        partitions: Vec<TopicPartition>,
    ) -> BTreeMap<TopicPartition, i64> {
        let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for id in partitions {
            if let Some(leader) = image.partition(&id).and_then(|it| it.leader) {
                by_leader.entry(leader).or_default().push(id);
            }
        }
        let mut requests = Vec::new();
        for (leader, ids) in &by_leader {
            requests.push(self.ask_leader(*leader, ids));
        }
        let mut found = BTreeMap::new();
        for (offsets, ids) in join_all(requests).await.into_iter().zip(by_leader.values()) {
            let offsets = ids.iter().zip(offsets);
            found.extend(offsets.filter_map(|(id, it)| Some((*id, it.filter(|it| *it >= 0)?))));
        }
        found
    }

    async fn ask_leader(&self, leader: NodeId, ids: &[TopicPartition]) -> Vec<Option<i64>> {
        let context = &self.sync.context;
        if leader == context.node {
            let own = |id| Some(context.partitions.get(id)?.matched_high_watermark()?.get());
            return ids.iter().map(own).collect();
        }
        let request = self.sync.groups.high_watermarks.ask_matched(leader, ids);
        let response = timeout(self.sync.options.request_timeout, request).await;
        // The status of each group names the partition.
        response.ok().and_then(Result::ok).unwrap_or_default()
    }

    fn unread(&self, id: &str) -> GroupStatus {
        let memory = self.memories.get(id);
        let local = self.local.get(id).copied().unwrap_or_default();
        GroupStatus::unread(local, memory.cloned().unwrap_or_default())
    }

    /// The status of a group that the source has answered for.
    pub(super) fn read(&self, id: &str, group: &SourceGroup, topics: Topics<'_>) -> GroupStatus {
        let mut names: Vec<&str> = group.offsets.keys().map(|it| &*it.topic).collect();
        names.dedup();
        names.retain(|name| topics.includes(name));
        GroupStatus {
            is_read: true,
            is_active_at_source: group.is_active,
            topics: names.into_iter().map(str::to_owned).collect(),
            ..self.unread(id)
        }
    }

    pub(super) fn failed(&self, id: &str, error: &GroupSyncError) -> GroupStatus {
        let (status, reason) = (self.unread(id), source_text(&error.to_string()));
        GroupStatus {
            delays_promotion: (!status.local.is_promoted).then(|| reason.clone()),
            reason: Some(reason),
            ..status
        }
    }

    async fn store(
        &self,
        (id, mut status, group, plan): Planned<'_>,
        topics: Topics<'_>,
    ) -> (Arc<str>, GroupStatus) {
        let mut mismatches = plan.mismatches.iter();
        status.reason = plan.mismatches.first().map(|(key, it)| describe(key, *it));
        status.delays_promotion = mismatches
            .find(|(key, _)| topics.is_stopping(&key.topic))
            .map(|(key, it)| describe(key, *it));
        status.memory.trail = Trail::default();
        let promotes = plan.promotes;
        match self.write(id, group.is_share, plan).await {
            Ok(()) if promotes => {
                tracing::info!(mirror = %self.mirror.name, group = ?id, "promoted a group whose members wait");
                status.set_promoted();
                status.memory.trail = Trail::of_moved(&group);
            }
            Ok(()) => {}
            Err(error) => status = self.failed(id, &error),
        }
        (Arc::clone(id), status)
    }

    async fn write(
        &self,
        id: &Arc<str>,
        is_share: bool,
        plan: GroupPlan,
    ) -> Result<(), GroupSyncError> {
        let mut request = MirroredOffsets {
            mirror: self.mirror.id,
            group: Arc::clone(id),
            offsets: plan.offsets,
            promotes: plan.promotes,
        };
        if is_share {
            let offsets = request.offsets.drain(..).filter_map(|(key, value)| {
                let (topic, partition) = (value.topic_id?, PartitionIndex::new(key.partition));
                Some((
                    TopicPartition { topic, partition },
                    Offset::new(value.offset),
                ))
            });
            let offsets = offsets.collect();
            let share_groups = &self.sync.share_groups;
            Box::pin(share_groups.mirror_start_offsets(self.mirror.id, id, offsets)).await?;
        }
        if request.offsets.is_empty() && !request.promotes {
            return Ok(());
        }
        let store = |reply| GroupRequest::Mirror(MirrorRequest::Store(request, reply));
        let stored = self.sync.groups.request_with_timeout(id, store).await;
        Ok(stored.map_err(GroupSyncError::Coordinator)??)
    }
}
