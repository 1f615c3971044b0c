//! The state of one partition of `__consumer_offsets`: its groups and their committed offsets.
//!
//! There is no I/O here. Requests, the time and the results of writes go in; responses and writes
//! come out. The runtime connects the shard to the log and to the clock.
//!
//! In reading order:
//! - [`requests`]: what a shard can be asked
//! - [`groups`], [`offsets`] and [`transactions`]: how it handles these requests
//! - [`group`], [`modern`] and [`consumer`]: how it passes them to groups of each type
//! - [`mirror`] and [`mirror_expiry`]: what it does for groups that a mirror includes
//! - [`divergence`] and [`offset_expiry`]: when offsets lose their meaning, and when they go
//! - [`limit`]: how it keeps within the memory for groups
//! - [`writes`] and [`completion`]: what it writes to the log, and what happens afterwards

mod completion;
mod consumer;
mod divergence;
mod group;
mod groups;
mod limit;
mod mirror;
mod mirror_expiry;
mod modern;
mod offset_expiry;
mod offsets;
mod requests;
mod share;
mod streams;
mod transactions;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::ProducerId;
use chronik_base::limit::{Charge, Limit};
use chronik_base::record::TransactionResult;
use chronik_config::Settings;
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;
use tokio::sync::watch;
use uuid::Uuid;

use self::group::Group;
pub use self::mirror::{LocalGroup, MirrorRequest, MirroredOffsets};
pub use self::mirror_expiry::Presence;
pub use self::offset_expiry::DELETION_REASONS;
pub use self::requests::{
    CommitOffsetsRequest, FetchOffsetsRequest, FetchingMember, GroupRequest, ListedGroup,
    StableOffsets,
};
pub use self::share::ShareGroupRequest;
pub(crate) use self::writes::{LogWrite, WriteCompletion};
use super::classic::{ClassicGroup, GroupContext};
use super::consumer::ConsumerGroup;
use super::group_offsets::GroupOffsets;
use super::metrics::{GroupMetrics, OffsetMetrics, OffsetMetricsQuery};
use super::mirroring::MirroredGroups;
use super::options::GroupOptions;
use super::records::{CoordinatorRecord, OffsetKey};
use super::share::ShareGroup;
use super::streams::StreamsGroup;
use super::timers::{GroupTimer, GroupTimers};
use crate::runtime::{
    CoordinatorShard, CurrentTime, RecordPosition, WriteError, WriteKind, respond,
};

#[derive(Debug)]
struct GroupEntry {
    group: Group,
    offsets: GroupOffsets,
}

pub struct GroupCoordinatorShard {
    options: Arc<GroupOptions>,
    settings: Arc<Settings>,
    groups: BTreeMap<Arc<str>, GroupEntry>,
    /// The groups that have offsets in each producer's open transaction.
    open_transactions: BTreeMap<ProducerId, BTreeSet<Arc<str>>>,
    image: Arc<Image>,
    mirrored: MirroredGroups,
    timers: GroupTimers,
    /// Writes that were not taken yet.
    writes: Vec<LogWrite>,
    /// Returns random ids. Tests pass a function that counts.
    new_id: Box<dyn FnMut() -> Uuid + Send>,
    completed_rebalances: u64,
    commits: u64,
    /// The number of responses that wait for earlier writes.
    waiting_responses: usize,
    charge: Charge,
}

impl GroupCoordinatorShard {
    pub fn new(
        options: Arc<GroupOptions>,
        settings: Arc<Settings>,
        new_id: Box<dyn FnMut() -> Uuid + Send>,
    ) -> Self {
        Self {
            options,
            settings,
            groups: BTreeMap::new(),
            open_transactions: BTreeMap::new(),
            image: Arc::new(Image::empty("")),
            mirrored: MirroredGroups::default(),
            timers: GroupTimers::default(),
            writes: Vec::new(),
            new_id,
            completed_rebalances: 0,
            commits: 0,
            waiting_responses: 0,
            charge: Charge::default(),
        }
    }

    /// Notifies this channel when members begin to wait for the promotion of a group.
    pub(super) fn reporting_waiters_to(mut self, new_waiters: watch::Sender<()>) -> Self {
        self.mirrored.new_waiters = new_waiters;
        self
    }

    /// Counts the shard's memory towards this limit.
    pub(super) fn limited_by(mut self, limit: &Arc<Limit>) -> Self {
        self.charge = Charge::new(limit);
        self
    }

    /// Applies one record of the log while the shard is being loaded. The records must come in the
    /// order of the log. Call [`Self::finish_load`] after the last one.
    pub fn load_record(&mut self, record: CoordinatorRecord, now: CurrentTime) {
        match record {
            CoordinatorRecord::Offset {
                group,
                topic,
                partition,
                value,
            } => {
                self.get_or_create(&group, now)
                    .offsets
                    .replay(OffsetKey { topic, partition }, value);
            }
            CoordinatorRecord::Group { group, value } => {
                let entry = self.get_or_create(&group, now);
                entry.group = match (value, &entry.group) {
                    (Some(record), _) => ClassicGroup::from_record(group, record).into(),
                    (None, Group::Classic(_)) => ClassicGroup::new(group, now).into(),
                    (None, Group::Modern(_)) => return,
                };
            }
            CoordinatorRecord::Share { group, record } => {
                self.replay_modern::<ShareGroup>(group, record, now);
            }
            CoordinatorRecord::Consumer { group, record } => {
                self.replay_modern::<ConsumerGroup>(group, record, now);
            }
            CoordinatorRecord::Streams { group, record } => {
                self.replay_modern::<StreamsGroup>(group, record, now);
            }
            CoordinatorRecord::Mirror { group, value } => self.mirrored.set_mark(&group, value),
        }
    }

    /// Starts the sessions of the loaded members.
    pub fn finish_load(&mut self, now: CurrentTime) {
        self.groups
            .retain(|_, entry| entry.group.may_be_persisted() || !entry.offsets.is_empty());
        let ids: Vec<_> = self.groups.keys().cloned().collect();
        for id in &ids {
            self.with_classic_group(id, now, ClassicGroup::on_loaded);
            self.with_context(id, now, |group, cx| {
                if let Group::Modern(group) = group {
                    group.on_loaded(cx);
                }
            });
        }
        // The last coordinator may not have known that a partition has diverged.
        let topics = self.groups.values().flat_map(|it| it.offsets.topics());
        self.rebalance_outdated(&topics.cloned().collect(), now);
        self.schedule_expiration(now);
    }

    fn get_or_create(&mut self, group: &Arc<str>, now: CurrentTime) -> &mut GroupEntry {
        self.groups
            .entry(group.clone())
            .or_insert_with(|| GroupEntry {
                group: ClassicGroup::new(group.clone(), now).into(),
                offsets: GroupOffsets::default(),
            })
    }

    /// Calls a method of a classic group with the context that it needs, and queues the writes that
    /// the group makes. `None` if there is no classic group with this id.
    fn with_classic_group<T>(
        &mut self,
        id: &Arc<str>,
        now: CurrentTime,
        call: impl FnOnce(&mut ClassicGroup, &mut GroupContext<'_>) -> T,
    ) -> Option<T> {
        let Group::Classic(group) = &mut self.groups.get_mut(id)?.group else {
            return None;
        };
        let mut writes = Vec::new();
        let mut cx = GroupContext {
            now,
            options: &self.options,
            timers: &mut self.timers,
            writes: &mut writes,
            new_id: &mut *self.new_id,
            completed_rebalances: &mut self.completed_rebalances,
        };
        let result = call(group, &mut cx);
        let writes = writes.into_iter().map(|write| LogWrite {
            kind: WriteKind::Deferred,
            records: vec![write.record],
            completion: WriteCompletion::Group {
                group: id.clone(),
                completion: write.completion,
            },
        });
        self.writes.extend(writes);
        Some(result)
    }

    /// Removes a group that has no members and no offsets, and no record in the log.
    fn remove_if_unused(&mut self, group: &Arc<str>) {
        if let Some(entry) = self.groups.get(group)
            && entry.group.is_unused()
            && !entry.group.may_be_persisted()
            && entry.offsets.is_empty()
        {
            self.groups.remove(group);
        }
    }

    fn schedule_expiration(&mut self, now: CurrentTime) {
        self.timers.set(
            GroupTimer::OffsetExpiration,
            now.monotonic + self.options.offsets_retention_check_interval,
        );
    }

    fn metrics(&self) -> GroupMetrics {
        let mut metrics = GroupMetrics {
            completed_rebalances: self.completed_rebalances,
            commits: self.commits,
            ..GroupMetrics::default()
        };
        for (id, GroupEntry { group, offsets, .. }) in &self.groups {
            let state = (group.group_type(), group.state_name());
            let offsets = offsets.of_existing_topics(&self.image);
            metrics.add_group(id, state, group.member_count(), offsets);
        }
        metrics
    }

    fn offset_metrics(&self, query: &OffsetMetricsQuery) -> OffsetMetrics {
        let mut metrics = OffsetMetrics::default();
        for (id, entry) in &self.groups {
            metrics.add_group(id, entry.offsets.of_existing_topics(&self.image), query);
        }
        metrics
    }
}

impl CoordinatorShard for GroupCoordinatorShard {
    type Request = GroupRequest;
    type Record = CoordinatorRecord;
    type Completion = WriteCompletion;

    fn replay(&mut self, record: CoordinatorRecord, position: RecordPosition, now: CurrentTime) {
        match (record, position.transaction) {
            (
                CoordinatorRecord::Offset {
                    group,
                    topic,
                    partition,
                    value: Some(value),
                },
                Some(producer),
            ) => {
                self.add_group_to_transaction(producer, &group);
                let offsets = &mut self.get_or_create(&group, now).offsets;
                offsets.add_to_transaction(producer, OffsetKey { topic, partition }, value);
            }
            (record, _) => self.load_record(record, now),
        }
    }

    fn replay_marker(&mut self, producer: ProducerId, result: TransactionResult) {
        self.end_transaction(producer, result);
    }

    fn on_loaded(&mut self, image: Arc<Image>, now: CurrentTime) {
        self.mirrored.set_mirrors(&image);
        self.image = image;
        self.finish_load(now);
    }

    fn on_new_image(&mut self, image: Arc<Image>, now: CurrentTime) {
        if !image.has_same_mirrors(&self.image) {
            self.mirrored.set_mirrors(&image);
        }
        let before = std::mem::replace(&mut self.image, image);
        self.on_topics_changed(&before, now);
    }

    fn reject_write(request: GroupRequest, error: ErrorCode) -> Option<GroupRequest> {
        request.reject_write(error)
    }

    fn handle(&mut self, request: GroupRequest, now: CurrentTime) {
        match request {
            GroupRequest::Limited(client, request) => {
                self.handle_within_limit(&client, *request, now);
            }
            GroupRequest::Join(request, reply) => self.join(request, reply, now),
            GroupRequest::Sync(request, reply) => self.sync(request, reply, now),
            GroupRequest::Heartbeat(request, reply) => self.heartbeat(&request, reply, now),
            GroupRequest::Leave(request, reply) => self.leave(request, reply, now),
            GroupRequest::Share(id, request) => self.share_request(&id, request, now),
            GroupRequest::Mirror(request) => self.mirror_request(request, now),
            GroupRequest::ConsumerHeartbeat(request, reply) => {
                self.consumer_heartbeat(&request, reply, now);
            }
            GroupRequest::ConsumerDescribe(id, reply) => self.consumer_describe(&id, reply, now),
            GroupRequest::StreamsHeartbeat(request, reply) => {
                self.streams_heartbeat(&request, reply, now);
            }
            GroupRequest::StreamsDescribe(id, reply) => self.streams_describe(&id, reply, now),
            GroupRequest::ValidateFetch(member, reply) => {
                respond(reply, self.validate_fetch(&member));
            }
            GroupRequest::CommitOffsets(request, reply) => {
                self.commit_offsets(request, None, reply, now);
            }
            GroupRequest::CommitTransactionalOffsets(request, transaction, reply) => {
                self.commit_offsets(request, Some(transaction), reply, now);
            }
            GroupRequest::WriteMarker(marker, reply) => self.write_marker(marker, reply),
            GroupRequest::FetchStableOffsets(request, reply) => {
                respond(reply, self.fetch_stable_offsets(request));
            }
            GroupRequest::FetchOffsets(request, reply) => {
                respond(reply, self.fetch_offsets(request));
            }
            GroupRequest::DeleteOffsets(group, keys, reply) => {
                self.delete_offsets(&group, keys, reply);
            }
            GroupRequest::OverdueOffsets(reply) => respond(reply, self.overdue_partitions(now)),
            GroupRequest::ExpireOffsets(records, reply) => {
                self.expire_past_retention(&records, now);
                respond(reply, ());
            }
            GroupRequest::Describe(group, reply) => respond(reply, self.describe(&group)),
            GroupRequest::List(reply) => respond(reply, self.list()),
            GroupRequest::DeleteGroup(group, reply) => self.delete_group(&group, reply, now),
            GroupRequest::AwaitWrites(reply) => {
                if !self.has_too_many_waiting() {
                    self.respond_when_committed(reply, ());
                }
            }
            GroupRequest::Metrics(reply) => respond(reply, self.metrics()),
            GroupRequest::OffsetMetrics(query, reply) => {
                respond(reply, self.offset_metrics(&query));
            }
        }
    }

    fn next_deadline(&self) -> Option<Duration> {
        self.timers.next_deadline()
    }

    fn fire_timers(&mut self, now: CurrentTime) {
        while let Some(timer) = self.timers.pop_due(now.monotonic) {
            let Some(id) = timer.group().cloned() else {
                self.expire_offsets(now);
                continue;
            };
            if let GroupTimer::Modern(_, timer) = timer {
                self.with_context(&id, now, |group, cx| {
                    if let Group::Modern(group) = group {
                        group.on_timer(cx, timer);
                    }
                });
                continue;
            }
            self.with_classic_group(&id, now, |group, cx| group.on_timer(cx, timer))
                .expect("the timers of a group are removed with it");
            self.remove_if_unused(&id);
        }
    }

    fn measure_memory(&mut self) {
        self.measure();
    }

    fn take_writes(&mut self) -> Vec<LogWrite> {
        std::mem::take(&mut self.writes)
    }

    fn complete_write(
        &mut self,
        completion: WriteCompletion,
        result: Result<(), WriteError>,
        now: CurrentTime,
    ) {
        self.complete(completion, result, now);
    }
}
