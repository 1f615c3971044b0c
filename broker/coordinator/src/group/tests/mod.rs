//! Tests of a shard, with a clock that the test moves, and a `Vec` as its log.

mod classic;
mod consumer;
mod divergence;
mod mirroring;
mod model;
mod offsets;
mod runtime;
mod static_members;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::TopicId;
use chronik_config::{Settings, load};
use chronik_core::metadata::testing::Cluster;
use chronik_protocol::ErrorCode;
use tokio::sync::oneshot;
use uuid::Uuid;

use super::classic::{
    GroupDescription, HeartbeatRequest, JoinRequest, JoinResponse, LeaveRequest, LeaveResponse,
    LeavingMember, SyncRequest, SyncResponse,
};
use super::modern::GroupType;
use super::options::GroupOptions;
use super::records::{CommittedOffset, CoordinatorRecord, OffsetKey};
use super::shard::{
    CommitOffsetsRequest, FetchOffsetsRequest, GroupCoordinatorShard, GroupRequest, LogWrite,
};
use crate::runtime::{CoordinatorShard, CurrentTime, LogRecord, WriteError};

const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
const ALMOST_SESSION_TIMEOUT: Duration = Duration::from_millis(9999);
const REBALANCE_TIMEOUT: Duration = Duration::from_mins(1);

/// A response that may not have been sent yet.
type PendingResponse<T> = oneshot::Receiver<T>;

/// Returns the response, which must have been sent already.
#[track_caller]
fn response<T>(mut pending: PendingResponse<T>) -> T {
    pending.try_recv().expect("the response was sent")
}

/// Whether the response has not been sent yet.
fn is_waiting<T>(pending: &mut PendingResponse<T>) -> bool {
    matches!(pending.try_recv(), Err(oneshot::error::TryRecvError::Empty))
}

struct Harness {
    shard: GroupCoordinatorShard,
    now: CurrentTime,
    options: Arc<GroupOptions>,
    settings: Arc<Settings>,
    /// Provides the image.
    cluster: Cluster,
    /// The durable records.
    log: Vec<CoordinatorRecord>,
    /// The writes that are not durable yet.
    queue: VecDeque<LogWrite>,
    /// The number of restarts. It keeps the member ids of different runs apart.
    restarts: u128,
}

impl Harness {
    fn new() -> Self {
        Self::with(GroupOptions::default())
    }

    fn with(options: GroupOptions) -> Self {
        Self::with_settings(options, &[])
    }

    fn with_settings(options: GroupOptions, settings: &[(&'static str, &str)]) -> Self {
        let mut config = load(None, [], []).expect("the defaults are valid");
        config.broker.extend(
            settings
                .iter()
                .map(|(name, value)| (*name, (*value).to_owned())),
        );
        let settings = Arc::new(Settings::new(config));
        let options = Arc::new(options);
        let now = CurrentTime {
            monotonic: Duration::from_secs(1000),
            wall_ms: 1_700_000_000_000,
            expiry_ms: Some(1_700_000_000_000),
        };
        let mut harness = Self {
            shard: shard(&options, &settings, 0),
            settings,
            cluster: Cluster::of(1),
            now,
            options,
            log: Vec::new(),
            queue: VecDeque::new(),
            restarts: 0,
        };
        harness.shard.finish_load(now);
        harness
    }

    /// Replaces the shard by one that loads the log, as after a restart of the broker.
    fn restart(&mut self) {
        self.queue.clear();
        self.restarts += 1;
        self.shard = shard(&self.options, &self.settings, self.restarts);
        self.shard.on_new_image(self.cluster.image(), self.now);
        for record in self.log.clone() {
            let (key, value) = (record.key(), record.value());
            let read = CoordinatorRecord::parse(key, value).expect("the log reads back");
            assert_eq!(read, record);
            self.shard.load_record(read, self.now);
        }
        self.shard.finish_load(self.now);
        self.flush();
    }

    /// Sends a request. Its writes stay in the queue.
    fn send<T>(
        &mut self,
        request: impl FnOnce(oneshot::Sender<T>) -> GroupRequest,
    ) -> PendingResponse<T> {
        let (reply, pending) = oneshot::channel();
        self.shard.handle(request(reply), self.now);
        self.queue.extend(self.shard.take_writes());
        pending
    }

    /// Sends a request, and makes its writes durable.
    fn send_and_flush<T>(
        &mut self,
        request: impl FnOnce(oneshot::Sender<T>) -> GroupRequest,
    ) -> PendingResponse<T> {
        let pending = self.send(request);
        self.flush();
        pending
    }

    /// Makes all writes durable.
    fn flush(&mut self) {
        self.queue.extend(self.shard.take_writes());
        while let Some(write) = self.queue.pop_front() {
            self.log.extend(write.records);
            self.shard
                .complete_write(write.completion, Ok(()), self.now);
            self.queue.extend(self.shard.take_writes());
        }
    }

    /// Makes all queued writes fail.
    fn fail(&mut self, failure: WriteError) {
        for write in std::mem::take(&mut self.queue) {
            self.shard
                .complete_write(write.completion, Err(failure), self.now);
        }
        self.queue.extend(self.shard.take_writes());
    }

    /// Advances the clock. Each timer fires at its deadline.
    fn advance(&mut self, time: Duration) {
        let end = self.now.monotonic + time;
        while let Some(deadline) = self
            .shard
            .next_deadline()
            .filter(|deadline| *deadline <= end)
        {
            self.set_time(deadline.max(self.now.monotonic));
            self.shard.fire_timers(self.now);
            self.flush();
        }
        self.set_time(end);
    }

    fn set_time(&mut self, at: Duration) {
        self.now.advance(at.saturating_sub(self.now.monotonic));
        self.now.monotonic = at;
    }

    fn join(&mut self, group: &str, member: &str) -> PendingResponse<JoinResponse> {
        let request = join(group, member);
        self.send_and_flush(|reply| GroupRequest::Join(request, reply))
    }

    fn join_with(&mut self, request: JoinRequest) -> PendingResponse<JoinResponse> {
        self.send_and_flush(|reply| GroupRequest::Join(request, reply))
    }

    fn sync(
        &mut self,
        group: &str,
        generation: i32,
        member: &str,
        assignments: &[(&str, &str)],
    ) -> PendingResponse<SyncResponse> {
        let request = sync(group, generation, member, assignments);
        self.send_and_flush(|reply| GroupRequest::Sync(request, reply))
    }

    fn heartbeat(&mut self, group: &str, generation: i32, member: &str) -> ErrorCode {
        let request = HeartbeatRequest {
            group: group.into(),
            generation,
            member_id: member.into(),
            instance_id: None,
        };
        response(self.send_and_flush(|reply| GroupRequest::Heartbeat(request, reply)))
    }

    fn leave(&mut self, group: &str, members: &[(&str, Option<&str>)]) -> Vec<ErrorCode> {
        let members = members.iter().map(|(member, instance)| LeavingMember {
            member_id: (*member).into(),
            instance_id: instance.map(Into::into),
        });
        let request = LeaveRequest {
            group: group.into(),
            members: members.collect(),
        };
        let left: LeaveResponse =
            response(self.send_and_flush(|reply| GroupRequest::Leave(request, reply)));
        assert_eq!(left.error, ErrorCode::None);
        left.members.into_iter().map(|(_, error)| error).collect()
    }

    fn describe(&mut self, group: &str) -> Option<GroupDescription> {
        response(self.send_and_flush(|reply| GroupRequest::Describe(group.into(), reply))).ok()
    }

    fn state(&mut self, group: &str) -> &'static str {
        self.describe(group).map_or("none", |group| group.state)
    }

    fn commit(
        &mut self,
        group: &str,
        generation: i32,
        member: &str,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        let request = commit(group, generation, member, "t", offset, self.now);
        response(self.send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply)))
    }

    fn committed(&mut self, group: &str, topic: &str) -> Option<i64> {
        let keys = vec![OffsetKey {
            topic: topic.into(),
            partition: 0,
        }];
        let request = FetchOffsetsRequest::Some {
            group: group.into(),
            keys,
        };
        let mut found =
            response(self.send_and_flush(|reply| GroupRequest::FetchOffsets(request, reply)));
        found.remove(0).1.map(|value| value.offset)
    }

    /// Creates a stable group with one member. Returns the member id and the generation.
    fn stable_group(&mut self, group: &str) -> (String, i32) {
        let first = self.join(group, "");
        self.advance(self.options.initial_rebalance_delay);
        let joined = response(first);
        assert_eq!(joined.error, ErrorCode::None);
        let id = joined.member_id.to_string();
        let synced = response(self.sync(group, joined.generation, &id, &[(&id, "all")]));
        assert_eq!(
            (synced.error, &synced.assignment[..]),
            (ErrorCode::None, &b"all"[..])
        );
        (id, joined.generation)
    }
}

fn shard(
    options: &Arc<GroupOptions>,
    settings: &Arc<Settings>,
    seed: u128,
) -> GroupCoordinatorShard {
    let mut count = seed << 64;
    let new_id = move || {
        count += 1;
        Uuid::from_u128(count)
    };
    GroupCoordinatorShard::new(options.clone(), settings.clone(), Box::new(new_id))
}

/// The metadata of a consumer that subscribes to one topic.
fn subscription(topic: &str) -> Bytes {
    let mut bytes = vec![0, 1, 0, 0, 0, 1, 0, topic.len() as u8];
    bytes.extend_from_slice(topic.as_bytes());
    bytes.extend_from_slice(b"\xff\xff\xff\xff\0\0\0\0");
    bytes.into()
}

/// The request of an old client, which joins before it knows its member id.
fn join(group: &str, member: &str) -> JoinRequest {
    JoinRequest {
        group: group.into(),
        member_id: member.into(),
        instance_id: None,
        client_id: "client".into(),
        client_host: "/127.0.0.1".into(),
        session_timeout: SESSION_TIMEOUT,
        rebalance_timeout: REBALANCE_TIMEOUT,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), subscription("t"))],
        requires_known_id: false,
        supports_skip_assignment: false,
    }
}

fn sync(group: &str, generation: i32, member: &str, assignments: &[(&str, &str)]) -> SyncRequest {
    let assignments = assignments.iter();
    SyncRequest {
        group: group.into(),
        generation,
        member_id: member.into(),
        instance_id: None,
        protocol_type: None,
        protocol: None,
        assignments: assignments
            .map(|(member, text)| ((*member).into(), Bytes::copy_from_slice(text.as_bytes())))
            .collect(),
    }
}

fn commit(
    group: &str,
    generation: i32,
    member: &str,
    topic: &str,
    offset: i64,
    now: CurrentTime,
) -> CommitOffsetsRequest {
    let value = CommittedOffset {
        offset,
        leader_epoch: -1,
        metadata: "".into(),
        commit_timestamp_ms: now.wall_ms,
        expire_timestamp_ms: None,
        topic_id: None,
        epochs: None,
    };
    CommitOffsetsRequest {
        group: group.into(),
        generation,
        member_id: member.into(),
        instance_id: None,
        offsets: vec![(
            OffsetKey {
                topic: topic.into(),
                partition: 0,
            },
            value,
        )],
        supports_member_epoch: false,
    }
}
