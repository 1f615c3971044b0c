//! Tests of the sync, with real coordinators and a source in memory. The mirror is `m`, its topic `t`.

mod active;
mod difference;
mod expiry;
mod plan;
mod settings;
pub(crate) mod source;
mod survey;

use std::sync::atomic::{AtomicI64, Ordering};

use chronik_base::io::clock::Clock;
use chronik_coordinator::group::{CommittedOffset, ConsumerHeartbeatRequest, FetchOffsetsRequest};
use chronik_coordinator::{Coordinators, OFFSETS_TOPIC};
use chronik_core::metadata::mirror::{MirrorChange, MirrorCommand};
use chronik_core::metadata::testing::Cluster;
use chronik_core::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
use chronik_core::metadata::{Command, MetadataPlane};
use chronik_core::stream::testing::{NODE, TestNode, append_mirrored, batch, stored_batch};
use chronik_protocol::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::source::{FakeGroup, FakeSource};
use super::*;
use crate::source::Sources;

const TICK: Duration = Duration::from_millis(10);

/// Tokio's time. Its date stands still until a test moves it.
struct TestClock {
    start: Instant,
    wall_ms: AtomicI64,
}

impl Clock for TestClock {
    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }
}

struct Fixture {
    clock: Arc<TestClock>,
    node: Arc<TestNode>,
    source: FakeSource,
    sync: Arc<GroupSync>,
    coordinators: Coordinators,
    _tasks: JoinSet<()>,
}

impl Fixture {
    /// The topic has 10 records.
    async fn start(is_old: bool) -> Self {
        let node = Arc::new(TestNode::stepped());
        let metadata: Arc<dyn MetadataPlane> = node.plane.clone();
        let settings = [
            ("offsets.topic.num.partitions", "2"),
            ("offsets.retention.minutes", "1"),
            ("share.coordinator.state.topic.num.partitions", "1"),
        ];
        let mut context = chronik_coordinator::testing::context(&node, metadata, &settings);
        let clock = Arc::new(TestClock {
            start: Instant::now(),
            wall_ms: context.clock.wall_ms().into(),
        });
        context.clock = clock.clone();
        let coordinators = Coordinators::start(&context);
        let source = FakeSource::default();
        source.0.lock().is_old = is_old;
        let mirror_context = MirrorContext {
            node: NODE,
            metadata: context.metadata,
            partitions: context.partitions,
            settings: context.settings,
            clock: context.clock,
            rng: context.rng,
            sources: Sources::new(Arc::new(source.clone()), "own"),
        };
        let (groups, shares) = (&coordinators.groups, &coordinators.share_groups);
        let options = GroupSyncOptions::default();
        let sync = GroupSync::new(mirror_context, groups.clone(), shares.clone(), options);
        let mut command = create_mirror("m", "t");
        if let Command::Mirror(MirrorCommand::Create { spec, .. }) = &mut command {
            spec.groups.include = vec!["g.*".to_owned()];
        }
        node.command(command);
        let (mut tasks, running, stepped) = (JoinSet::new(), sync.clone(), node.clone());
        tasks.spawn(async move { running.run().await });
        tasks.spawn(async move {
            loop {
                stepped.partitions.apply(&stepped.plane.image()).unwrap();
                stepped.flush();
                sleep(TICK).await;
            }
        });
        let fixture = Self {
            clock,
            node,
            source,
            sync,
            coordinators,
            _tasks: tasks,
        };
        fixture.change(MirrorChange::CreateTopics(vec![new_mirror_topic(
            "t",
            1,
            &[&[0]],
        )]));
        fixture.copy_records();
        let covers_all = async || {
            fixture
                .sync
                .sync_now("m")
                .await
                .is_ok_and(|it| it.len() == 2)
        };
        until(covers_all).await;
        assert!(fixture.node.plane.image().topic(OFFSETS_TOPIC).is_some());
        fixture
    }

    fn change(&self, change: MirrorChange) {
        let command = change_mirror(&self.node.plane.image(), "m", change);
        self.node.command(command);
    }

    /// Copies 10 records.
    fn copy_records(&self) {
        let partition = self.node.partitions.by_name("t", 0).unwrap();
        let end = partition.offsets().log_end.get();
        append_mirrored(&partition, &[stored_batch(&batch(10), end, 3)]).unwrap();
        self.node.flush();
        self.compare_log();
    }

    /// What the fetcher does when it finds that the source continues the log.
    fn compare_log(&self) {
        let partition = self.node.partitions.by_name("t", 0).unwrap();
        let epoch = partition.led_epoch().unwrap();
        partition.set_matches_source(epoch, true).unwrap();
    }

    fn set(&self, id: &'static str, offset: i64, is_active: bool) {
        let mut source = self.source.0.lock();
        let group = source.groups.entry(id).or_default();
        (group.offset, group.is_active) = (offset, is_active);
    }

    async fn committed(&self, id: &str) -> Option<CommittedOffset> {
        let request = FetchOffsetsRequest::All { group: id.into() };
        let fetch = |reply| GroupRequest::FetchOffsets(request, reply);
        let mut offsets = self.coordinators.groups.request(id, fetch).await.unwrap();
        offsets.pop()?.1
    }

    async fn has_offset(&self, id: &str, offset: i64) -> bool {
        self.committed(id)
            .await
            .is_some_and(|it| it.offset == offset)
    }

    /// Whether a consumer can join.
    async fn joins(&self, id: &str) -> bool {
        let request = ConsumerHeartbeatRequest {
            group: id.into(),
            member_id: "member".into(),
            rebalance_timeout_ms: Some(1000),
            topics: Some(BTreeSet::from(["t".into()])),
            owned: Some(BTreeMap::new()),
            ..ConsumerHeartbeatRequest::default()
        };
        let join = |reply| GroupRequest::ConsumerHeartbeat(request, reply);
        let joined = self.coordinators.groups.request(id, join).await.unwrap();
        let check = |error: &chronik_coordinator::group::GroupError| {
            assert_eq!(error.code, ErrorCode::CoordinatorLoadInProgress);
        };
        joined.inspect_err(check).is_ok()
    }

    /// Lets a consumer try to join, until the group's status has this reason.
    async fn waits_because(&self, id: &str, reason: &str) {
        until(async || {
            assert!(!self.joins(id).await);
            let status = self.status(id);
            status.waiting_members == 1 && status.reason.contains(reason)
        })
        .await;
    }

    fn status(&self, id: &str) -> proto::MirrorGroup {
        let mut statuses = self.sync.statuses("m").into_iter();
        statuses.find(|it| it.name == id).unwrap_or_default()
    }
}

async fn until(condition: impl AsyncFn() -> bool) {
    let wait = async {
        while !condition().await {
            sleep(TICK).await;
        }
    };
    timeout(Duration::from_mins(2), wait)
        .await
        .expect("in time");
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_15_a_group_moves_when_it_is_empty_and_its_last_offsets_are_here() {
    for is_old in [false, true] {
        let test = Fixture::start(is_old).await;
        test.set("g", 4, true);
        test.set("other", 4, true);
        until(async || test.status("g").in_sync).await;
        let offset = test.committed("g").await.unwrap();
        assert_eq!(
            (offset.offset, offset.leader_epoch, &*offset.metadata),
            (4, 3, "note")
        );
        assert!(test.status("g").active_at_source && test.committed("other").await.is_none());
        test.waits_because("g", "have left").await;

        test.set("g", 15, false);
        test.waits_because("g", "t-0: the records up to").await;
        let offset = test.committed("g").await.unwrap();
        assert_eq!((offset.offset, offset.leader_epoch), (10, -1));
        test.copy_records();
        until(async || test.joins("g").await).await;
        assert!(test.has_offset("g", 15).await);

        test.set("g", 2, false);
        test.sync.sync_now("m").await.unwrap();
        assert!(test.has_offset("g", 15).await);
        assert_eq!(test.status("g").state(), proto::GroupState::Promoted);
    }
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_15_a_new_group_waits_only_a_moment_and_an_idle_one_stays_mirrored() {
    let test = Fixture::start(false).await;
    test.set("g-idle", 4, false);
    let start = Instant::now();
    until(async || test.joins("g-new").await).await;
    assert!(start.elapsed() < GroupSyncOptions::default().waiting_interval);
    until(async || test.has_offset("g-idle", 4).await).await;
    test.set("g-idle", 6, false);
    until(async || test.has_offset("g-idle", 6).await).await;
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_15_a_group_that_is_not_listed_is_not_taken_for_empty() {
    let test = Fixture::start(false).await;
    test.set("g", 4, true);
    test.source.0.lock().lists_nothing = true;
    test.waits_because("g", "have left").await;
    test.source.0.lock().is_coordinator_silent = true;
    test.waits_because("g", "not answered").await;
    test.sync
        .sync_now("m")
        .await
        .expect_err("a broker is silent");
    assert!(test.sync.error("m").is_some());

    test.sync
        .promote("m", "other")
        .await
        .expect_err("it is not included");
    test.sync.promote("m", "g").await.unwrap();
    assert!(test.joins("g").await && test.has_offset("g", 4).await);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_21_the_last_copy_fails_while_an_offset_of_a_stopping_topic_is_not_final() {
    let test = Fixture::start(false).await;
    test.set("g", 15, false);
    test.sync
        .sync_now("m")
        .await
        .expect("no topic is being promoted");
    test.change(MirrorChange::BeginPromotion {
        topics: vec![Cluster::topic_id(1)],
        deadline_ms: 0,
        ends_mirror: true,
        fences_with_acl: false,
        fences_at_end: false,
        accepts_loss: false,
    });
    let error = async || test.sync.sync_now("m").await.unwrap_err().to_string();
    assert!(error().await.starts_with("group g: t-0: the records"));
    assert!(error().await.ends_with("--group GROUP"));
    let set_open = |is_open| {
        let mut source = test.source.0.lock();
        source.groups.get_mut("g").unwrap().has_open_transaction = is_open;
    };
    set_open(true);
    test.set("g", 7, false);
    assert!(error().await.contains("open transaction"));
    set_open(false);
    test.source.0.lock().lists_nothing = true;
    assert_eq!(test.sync.sync_now("m").await.unwrap().len(), 2);
    assert!(test.has_offset("g", 7).await);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_24_no_offset_is_copied_before_an_adopted_log_is_compared() {
    let test = Fixture::start(false).await;
    let topics = vec![Cluster::topic_id(1)];
    test.change(MirrorChange::FailOver {
        topics: Some(topics.clone()),
        at_ms: 0,
    });
    test.change(MirrorChange::AdoptTopics(topics));
    test.set("g", 4, false);
    test.waits_because("g", "matches the source's").await;
    assert!(test.committed("g").await.is_none());
    test.compare_log();
    until(async || test.joins("g").await).await;
    assert!(test.has_offset("g", 4).await);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_14_a_share_group_gets_its_start_offsets() {
    let test = Fixture::start(false).await;
    let group = FakeGroup {
        is_share: true,
        ..FakeGroup::default()
    };
    test.source.0.lock().groups.insert("g", group);
    let partition = test.node.partitions.by_name("t", 0).unwrap().id();
    let (id, shares) = (Arc::from("g"), &test.coordinators.share_groups);
    for (offset, expected) in [(4, 4), (15, 10)] {
        test.set("g", offset, true);
        until(async || test.sync.sync_now("m").await.is_ok()).await;
        let offsets = shares.offsets(&id, vec![partition]).await.unwrap();
        assert_eq!(
            offsets[0].start_offset,
            Some(chronik_base::ids::Offset::new(expected))
        );
    }
    assert!(test.committed("g").await.is_none());
}
