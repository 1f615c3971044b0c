//! Tests of how replicas follow metadata images.

use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::ids::{Offset, PartitionIndex};
use chronik_base::io::disk::Disk as _;
use chronik_base::io::disk::sim::Operation;
use chronik_base::timeouts::TimeoutScale;
use futures::FutureExt;

use super::*;
use crate::log::{AppendOrigin, Assignments, LogAppendRequest, LogConfig, LogDir, LogDirs};
use crate::metadata::testing::InMemoryMetadata;
use crate::metadata::{
    AlterPartition, Command, ConfigResource, MetadataPlane, Move, NewTopic, Outcome,
};
use crate::stream::replication::{
    FollowerOffsets, FollowerReplicas, LeaderOffsets, RejectReason, SessionId,
};
use crate::stream::testing::{Loss, LossyPlane, NODE, TestNode, append, batch, broker_epoch};
use crate::stream::{Acks, PartitionError};

/// Records the leaderships that it is notified of.
#[derive(Default)]
struct RecordedEvents(Mutex<Vec<String>>);

impl RecordedEvents {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock())
    }
}

impl LeadershipListener for RecordedEvents {
    fn elected(&self, partition: &Arc<Partition>, epoch: LeaderEpoch) {
        self.0.lock().push(format!(
            "elected {}-{} {epoch}",
            partition.topic(),
            partition.index()
        ));
    }

    fn resigned(&self, topic: &str, partition: PartitionIndex) {
        self.0.lock().push(format!("resigned {topic}-{partition}"));
    }
}

#[test]
fn a_topics_partitions_are_found_by_name_and_by_id() {
    let node = TestNode::running();
    let id = node.create("t", 2);
    for index in 0..2 {
        let partition = node.partitions.by_name("t", index).expect("it was created");
        assert_eq!(partition.led_epoch(), Some(LeaderEpoch::FIRST));
        let id = TopicPartition {
            topic: id,
            partition: PartitionIndex::new(index),
        };
        assert!(Arc::ptr_eq(
            &partition,
            &node.partitions.get(&id).expect("it was created")
        ));
    }
    assert!(node.partitions.by_name("t", 2).is_none());
    assert!(node.partitions.by_name("t", -1).is_none());
    assert!(node.partitions.by_name("u", 0).is_none());
    assert_eq!(node.partitions.all().len(), 2);
}

#[test]
fn added_partitions_join_those_there_are() {
    let node = TestNode::running();
    let topic = node.create("t", 1);
    let before = node.partitions.by_name("t", 0).expect("it was created");
    let assignment = vec![vec![NODE]; 2];
    node.command(Command::CreatePartitions {
        topic,
        existing: PartitionIndex::new(1),
        assignment,
    });
    assert_eq!(node.partitions.all().len(), 3);
    assert!(Arc::ptr_eq(
        &before,
        &node.partitions.by_name("t", 0).expect("it is still there")
    ));
}

#[test]
fn a_deleted_topic_goes_with_its_logs_and_its_name_is_free() {
    let node = TestNode::running();
    let first = node.create("t", 1);
    let old = node.partitions.by_name("t", 0).expect("it was created");
    node.command(Command::DeleteTopic(first));
    assert!(node.partitions.by_name("t", 0).is_none());
    assert!(node.logs.logs().is_empty());
    let late = append(&old, batch(1), Acks::Leader);
    assert!(matches!(late, Err(PartitionError::NotLeader)));
    node.create("t", 1);
    let new = node
        .partitions
        .by_name("t", 0)
        .expect("it was created again");
    assert_ne!(new.id().topic, first);
    assert_eq!(new.offsets().log_end.get(), 0);
}

#[test]
fn a_topic_deleted_and_made_again_between_two_images_is_a_new_one() {
    let node = TestNode::running();
    let first = node.create("t", 1);
    let id = TopicId::from_uuid(uuid::Uuid::from_u128(7)).expect("it is not nil");
    let again = crate::metadata::NewTopic {
        name: "t".to_owned(),
        id,
        assignment: vec![vec![NODE]],
        configs: vec![],
    };
    for command in [Command::DeleteTopic(first), Command::CreateTopic(again)] {
        node.plane
            .propose(command)
            .now_or_never()
            .expect("this plane applies at once")
            .expect("it is there");
    }
    node.partitions
        .apply(&node.plane.image())
        .expect("the image can be applied");
    assert_eq!(
        node.partitions
            .by_name("t", 0)
            .expect("it was created again")
            .id()
            .topic,
        id
    );
    assert_eq!(node.logs.logs().len(), 1);
}

#[test]
fn an_image_from_before_this_process_registered_changes_nothing() {
    let node = TestNode::running();
    node.create("t", 1);
    let stale = node.plane.image();
    let registered = crate::metadata::testing::node(0);
    let again = Command::RegisterNode {
        node: registered,
        acked_may_be_lost: false,
    };
    node.plane
        .propose(again)
        .now_or_never()
        .expect("this plane applies at once")
        .expect("it is there");
    let restarted = before_first_image(&node, &node.plane);
    let empty = InMemoryMetadata::new().image();
    for image in [&stale, &empty] {
        restarted.apply(image).expect("the image is ignored");
        assert!(restarted.all().is_empty(), "it leads nothing");
        assert_eq!(node.logs.logs().len(), 1, "and deletes nothing");
    }
    restarted
        .apply(&node.plane.image())
        .expect("the image can be applied");
    let partition = restarted.by_name("t", 0).expect("it is there");
    assert_eq!(
        partition.led_epoch(),
        Some(LeaderEpoch::new(1)),
        "a new leader epoch for the new registration"
    );
}

#[test]
fn a_leadership_given_to_a_later_registration_is_not_taken() {
    let node = TestNode::running();
    let partition = node.partition("t");
    let registered = crate::metadata::testing::node(0);
    node.command(Command::RegisterNode {
        node: registered,
        acked_may_be_lost: false,
    });
    assert_eq!(partition.led_epoch(), None);
}

/// The replicas of the node after a restart, in the registration that `plane` has.
fn before_first_image(node: &TestNode, plane: &InMemoryMetadata) -> Arc<ReplicaManager> {
    ReplicaManager::new(
        NODE,
        broker_epoch(plane),
        Arc::clone(&node.dirs),
        node.settings.clone(),
        TimeoutScale::default(),
    )
}

/// The replicas of the node after a restart, with the image of `plane`.
fn restarted(node: &TestNode, plane: &InMemoryMetadata) -> Arc<ReplicaManager> {
    let restarted = before_first_image(node, plane);
    restarted
        .apply(&plane.image())
        .expect("the image can be applied");
    restarted
}

/// The partition directories of a topic in this part of the data directory.
fn folders(node: &TestNode, place: &str, topic: &str) -> Vec<String> {
    let path = std::path::Path::new("data").join(place).join(topic);
    if !node.disk.exists(&path).expect("looked") {
        return vec![];
    }
    node.disk
        .list(&path)
        .expect("there")
        .into_iter()
        .map(|entry| entry.name)
        .collect()
}

#[test]
fn the_first_image_moves_logs_aside_that_it_does_not_know() {
    let node = TestNode::running();
    node.create("gone", 2);
    // The metadata of another cluster, or of this one from before.
    let partitions = restarted(&node, &InMemoryMetadata::new());
    assert!(partitions.all().is_empty() && node.logs.logs().is_empty());
    assert_eq!(
        folders(&node, "stray", "gone").len(),
        2,
        "logs are kept unless their topic is known to be deleted"
    );
}

#[test]
fn what_was_taken_from_a_node_that_was_down_is_deleted_when_it_comes_back() {
    let node = TestNode::running();
    node.create("kept", 1);
    let (gone, moved) = (node.create("gone", 2), node.create("moved", 2));
    let propose = |command| {
        let outcome = node
            .plane
            .propose(command)
            .now_or_never()
            .expect("at once")
            .expect("it is there");
        assert!(outcome.refused().is_none(), "{outcome:?}");
    };
    propose(Command::DeleteTopic(gone));
    let other = crate::metadata::testing::node(1);
    propose(Command::RegisterNode {
        node: other,
        acked_may_be_lost: false,
    });
    let partition = TopicPartition {
        topic: moved,
        partition: PartitionIndex::FIRST,
    };
    let to = NodeId::new(1);
    propose(Command::BeginReassignment(vec![Move {
        partition,
        target: vec![to],
        partition_epoch: None,
    }]));
    let image = node.plane.image();
    let registration = image.partition(&partition).expect("it was created");
    let epoch = |node| image.node(node).expect("registered").epoch;
    propose(Command::AlterPartition(AlterPartition {
        partition,
        leader: NODE,
        leader_broker_epoch: epoch(NODE),
        leader_epoch: registration.leader_epoch,
        partition_epoch: registration.partition_epoch,
        isr: [NODE, to].map(|node| (node, epoch(node))).to_vec(),
        ends_leader_epoch: false,
    }));
    let partition_epoch = node
        .plane
        .image()
        .partition(&partition)
        .expect("it is there")
        .partition_epoch;
    propose(Command::CompleteReassignment {
        partition,
        partition_epoch,
    });
    let partitions = restarted(&node, &node.plane);
    assert!(partitions.by_name("kept", 0).is_some() && partitions.by_name("moved", 1).is_some());
    assert_eq!(node.logs.logs().len(), 2);
    for topic in ["gone", "moved"] {
        assert_eq!(
            folders(&node, "stray", topic),
            Vec::<String>::new(),
            "{topic}"
        );
    }
    assert!(
        folders(&node, "wal", "gone")
            .iter()
            .all(|name| name.ends_with(".deleted"))
    );
}

/// A node whose disk has a log of an unknown topic, in the directory that topic `later` needs.
fn node_with_stray_log() -> TestNode {
    let node = TestNode::running();
    let topic = TopicId::from_uuid(uuid::Uuid::from_u128(7)).expect("it is not nil");
    let id = TopicPartition {
        topic,
        partition: PartitionIndex::FIRST,
    };
    let log = node
        .logs
        .open_or_create("later", id, Arc::default())
        .expect("there is room");
    let admission = crate::wal::Admission::unbounded();
    log.append(
        LogAppendRequest {
            records: batch(1),
            leader_epoch: LeaderEpoch::FIRST,
            origin: AppendOrigin::Client,
            admission,
            may_block: true,
        },
        None,
    )
    .expect("there is room");
    node.wal.sync_all().expect("it is written");
    assert_eq!(folders(&node, "wal", "later"), ["0"]);
    node
}

/// Makes the next attempt to set a log aside fail with a full disk.
fn fail_to_set_aside(node: &TestNode) {
    const ENOSPC: i32 = 28;
    node.disk.fail(Operation::Create, "stray", 1, ENOSPC);
}

#[test]
fn a_replica_that_finds_no_room_is_offline_until_there_is_some_and_the_others_go_on() {
    let node = node_with_stray_log();
    let events = Arc::new(RecordedEvents::default());
    node.partitions.listen("later", Arc::clone(&events) as _);
    let partitions = &node.partitions;
    // The first image cannot set the stray log aside either.
    fail_to_set_aside(&node);
    let before = node.partition("before");
    assert_eq!(folders(&node, "wal", "later"), ["0"]);
    fail_to_set_aside(&node);
    let topic = node.create("later", 2);
    let id = TopicPartition {
        topic,
        partition: PartitionIndex::FIRST,
    };
    assert!(partitions.get(&id).is_none() && partitions.is_offline(&id));
    assert!(before.led_epoch().is_some() && partitions.by_name("later", 1).is_some());
    fail_to_set_aside(&node);
    partitions
        .apply(&node.plane.image())
        .expect("a full disk is no error");
    assert!(partitions.has_offline());
    assert_eq!(folders(&node, "stray", "later"), Vec::<String>::new());
    assert_eq!(events.take(), ["elected later-1 0"]);

    partitions
        .apply(&node.plane.image())
        .expect("the image can be applied");
    assert!(!partitions.has_offline());
    assert_eq!(events.take(), ["elected later-0 0"]);
    assert_eq!(
        folders(&node, "stray", "later").len(),
        1,
        "the stray log is kept"
    );
    let partition = partitions.get(&id).expect("there is room");
    assert_eq!(
        partition.offsets().log_end.get(),
        0,
        "the new log does not contain its records"
    );
    append(&partition, batch(1), Acks::Leader).expect("it takes records");
}

/// A second node, which is alive and has replicas too.
const OTHER: NodeId = NodeId::new(1);

/// Creates a partition that this node leads and node 1 replicates.
fn create_replicated(node: &TestNode, name: &str) -> TopicPartition {
    let other = crate::metadata::testing::node(OTHER.get());
    node.command(Command::RegisterNode {
        node: other,
        acked_may_be_lost: false,
    });
    let topic = TopicId::from_uuid(uuid::Uuid::new_v4()).expect("a drawn id is not nil");
    let assignment = vec![vec![NODE, OTHER]];
    node.command(Command::CreateTopic(NewTopic {
        name: name.to_owned(),
        id: topic,
        assignment,
        configs: vec![],
    }));
    TopicPartition {
        topic,
        partition: PartitionIndex::FIRST,
    }
}

fn leader(node: &TestNode, id: &TopicPartition) -> Option<NodeId> {
    node.plane
        .image()
        .partition(id)
        .expect("it was created")
        .leader
}

#[tokio::test]
async fn what_is_offline_here_is_led_by_another_and_comes_back_when_there_is_room() {
    let node = node_with_stray_log();
    fail_to_set_aside(&node);
    node.partition("before");
    fail_to_set_aside(&node);
    let id = create_replicated(&node, "later");
    assert!(node.partitions.is_offline(&id));
    assert_eq!(leader(&node, &id), Some(NODE));
    let mut images = node.plane.subscribe();
    let led_elsewhere = images.wait_for(|image| {
        image
            .partition(&id)
            .is_some_and(|it| it.leader == Some(OTHER))
    });
    tokio::select! {
        () = crate::stream::resign_offline_replicas(Arc::clone(&node.partitions), node.plane.clone()) => unreachable!("it runs until it is dropped"),
        seen = led_elsewhere => drop(seen.expect("the plane is there")),
    }
    let registration = node
        .plane
        .image()
        .partition(&id)
        .cloned()
        .expect("it is there");
    assert_eq!(
        (&registration.isr, registration.leader_epoch),
        (&vec![OTHER], LeaderEpoch::new(1))
    );
    node.partitions
        .apply(&node.plane.image())
        .expect("the image can be applied");
    let replica = node.partitions.get(&id).expect("there is room again");
    assert_eq!(replica.led_epoch(), None, "it follows");
}

#[tokio::test(start_paused = true)]
async fn an_offline_replica_is_led_by_another_soon_though_a_reply_is_lost() {
    let node = node_with_stray_log();
    fail_to_set_aside(&node);
    node.partition("before");
    fail_to_set_aside(&node);
    let id = create_replicated(&node, "later");
    assert!(node.partitions.is_offline(&id));
    let plane = Arc::new(LossyPlane::new(
        node.plane.clone(),
        1,
        Loss::CommandAndReply,
    ));
    let start = tokio::time::Instant::now();
    // Like a node, tries the offline replica again each second.
    let led_elsewhere = async {
        while leader(&node, &id) != Some(OTHER) {
            tokio::time::sleep(Duration::from_secs(1)).await;
            fail_to_set_aside(&node);
            node.partitions
                .apply(&node.plane.image())
                .expect("a full disk is no error");
        }
    };
    tokio::select! {
        () = crate::stream::resign_offline_replicas(Arc::clone(&node.partitions), plane) => unreachable!("it runs until it is dropped"),
        () = led_elsewhere => {}
    }
    assert!(
        start.elapsed() < Duration::from_secs(5),
        "{:?}",
        start.elapsed()
    );
}

#[test]
fn an_offline_replica_that_nobody_else_has_stays_whose_it_is_and_an_offline_follower_holds_nobody_up()
 {
    let node = node_with_stray_log();
    fail_to_set_aside(&node);
    node.partition("before");
    fail_to_set_aside(&node);
    let topic = node.create("later", 1);
    let id = TopicPartition {
        topic,
        partition: PartitionIndex::FIRST,
    };
    assert!(node.partitions.is_offline(&id));
    let given_up =
        crate::stream::resign_offline_replicas(Arc::clone(&node.partitions), node.plane.clone());
    assert!(
        given_up.now_or_never().is_none(),
        "it runs until it is dropped"
    );
    assert_eq!(leader(&node, &id), Some(NODE));
    let session = SessionId {
        epoch: LeaderEpoch::new(1),
        number: 1,
    };
    let appended = FollowerReplicas::update_leader_offsets(
        &*node.partitions,
        id,
        session,
        LeaderOffsets {
            high_watermark: Offset::FIRST,
            log_start: Offset::FIRST,
        },
    );
    assert_eq!(appended, Err(RejectReason::DiskFull));
}

#[test]
fn a_leader_whose_disk_is_full_gives_the_partition_to_a_follower_that_has_all_of_it() {
    const FOR_EVER: Duration = Duration::from_hours(1);
    let node = TestNode::stepped();
    let id = create_replicated(&node, "t");
    let partition = node.partitions.get(&id).expect("it was created");
    let append = || append(&partition, batch(2), Acks::All);
    let wanted = || {
        node.partitions
            .propose_isr(&partition, Duration::ZERO, FOR_EVER)
    };
    append().expect("there is room");
    node.flush();
    node.disk.set_capacity(Some(node.disk.used()));
    append().expect("it is taken");
    node.flush();
    assert_eq!(
        wanted(),
        None,
        "the follower lacks records that are on the leader's disk"
    );
    let epoch = node.plane.image().node(OTHER).expect("registered").epoch;
    partition.on_follower_ack(
        LeaderEpoch::FIRST,
        OTHER,
        epoch,
        FollowerOffsets::flushed_to(partition.offsets().flushed_end),
    );
    let wanted = wanted().expect("the follower has all of it");
    assert_eq!(wanted.isr, [(OTHER, epoch)]);
    node.command(Command::AlterPartition(wanted));
    assert_eq!(
        (leader(&node, &id), partition.led_epoch()),
        (Some(OTHER), None)
    );
}

#[test]
fn an_image_tries_an_offline_replica_once_though_it_changes_its_topic() {
    let node = node_with_stray_log();
    fail_to_set_aside(&node);
    node.partition("before");
    fail_to_set_aside(&node);
    let topic = node.create("later", 1);
    assert!(node.partitions.has_offline());
    fail_to_set_aside(&node);
    let assignment = vec![vec![NODE]];
    node.command(Command::CreatePartitions {
        topic,
        existing: PartitionIndex::new(1),
        assignment,
    });
    assert!(
        node.partitions.has_offline(),
        "a second attempt would have succeeded"
    );
    assert!(node.partitions.by_name("later", 1).is_some());
}

#[test]
fn a_topic_that_found_no_room_may_be_deleted() {
    let node = node_with_stray_log();
    fail_to_set_aside(&node);
    node.partition("before");
    fail_to_set_aside(&node);
    let topic = node.create("later", 1);
    assert!(node.partitions.has_offline());
    node.command(Command::DeleteTopic(topic));
    assert!(!node.partitions.has_offline());
}

#[test]
fn listeners_are_told_what_there_is_and_then_each_change_in_order() {
    let node = TestNode::running();
    let events = Arc::new(RecordedEvents::default());
    let topic = node.create("t", 2);
    node.partitions.listen("t", Arc::clone(&events) as _);
    assert_eq!(events.take(), ["elected t-0 0", "elected t-1 0"]);
    node.create("other", 1);
    assert_eq!(events.take(), Vec::<String>::new());
    node.command(Command::DeleteTopic(topic));
    assert_eq!(events.take(), ["resigned t-0", "resigned t-1"]);
    node.create("t", 1);
    assert_eq!(events.take(), ["elected t-0 1"]);
    node.command(Command::FenceNode {
        node: NODE,
        epoch: broker_epoch(&node.plane),
    });
    assert_eq!(events.take(), ["resigned t-0"]);
}

#[test]
fn changed_settings_reach_the_logs_of_their_topic() {
    let node = TestNode::running();
    let partition = node.partition("t");
    let other = node.partition("other");
    let config = Arc::new(LogConfig {
        max_message_bytes: 77,
        ..LogConfig::default()
    });
    *node.settings.log.lock() = config;
    node.settings.min_insync.store(1, Ordering::Relaxed);
    let changes = vec![("max.message.bytes".to_owned(), Some("77".to_owned()))];
    node.command(Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: changes.clone(),
    });
    assert_eq!(partition.log().config().max_message_bytes, 77);
    assert_ne!(other.log().config().max_message_bytes, 77);
    node.command(Command::SetConfigs {
        resource: ConfigResource::BrokerDefault,
        changes,
    });
    assert_eq!(other.log().config().max_message_bytes, 77);
}

#[tokio::test]
async fn whoever_waits_for_an_image_sees_what_it_brought() {
    let node = TestNode::running();
    node.create("t", 1);
    let index = node.plane.image().index();
    node.partitions.applied(index).await;
    assert!(node.partitions.applied(index + 1).now_or_never().is_none());
}

#[test]
fn a_changed_minimum_is_that_of_the_reassignment_under_way() {
    let node = TestNode::stepped();
    let other = crate::metadata::testing::node(1);
    node.plane
        .propose(Command::RegisterNode {
            node: other,
            acked_may_be_lost: false,
        })
        .now_or_never()
        .expect("this plane applies at once")
        .expect("it is there");
    let partition = node.partition("t");
    let target = crate::metadata::testing::ids(&[0, 1]);
    let moving = Command::BeginReassignment(vec![Move {
        partition: partition.id(),
        target,
        partition_epoch: None,
    }]);
    node.plane
        .propose(moving)
        .now_or_never()
        .expect("this plane applies at once")
        .expect("it is there");
    let changes = vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))];
    node.command(Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes,
    });
    let append = || append(&partition, batch(1), Acks::All);
    append().expect("one replica is enough until the reassignment has filled the other");
    let changes = vec![("min.insync.replicas".to_owned(), Some("3".to_owned()))];
    node.command(Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes,
    });
    append().expect("one replica is still enough");
}

/// Two partitions of one topic that this node leads, with a follower on node 1 that is out of sync.
fn two_partitions_with_a_follower(node: &TestNode) -> [TopicPartition; 2] {
    let propose = |command: Command| {
        node.plane
            .propose(command)
            .now_or_never()
            .expect("this plane applies at once")
            .expect("it is there")
    };
    let other = crate::metadata::testing::node(1);
    let Outcome::Registered(epoch) = propose(Command::RegisterNode {
        node: other,
        acked_may_be_lost: false,
    }) else {
        unreachable!("a new node registers")
    };
    let topic = TopicId::from_uuid(uuid::Uuid::from_u128(7)).expect("it is not nil");
    let assignment = vec![vec![NODE, NodeId::new(1)]; 2];
    propose(Command::CreateTopic(NewTopic {
        name: "t".to_owned(),
        id: topic,
        assignment,
        configs: vec![],
    }));
    propose(Command::FenceNode {
        node: NodeId::new(1),
        epoch,
    });
    node.command(Command::UnfenceNode {
        node: NodeId::new(1),
        epoch,
    });
    [0, 1].map(|index| TopicPartition {
        topic,
        partition: PartitionIndex::new(index),
    })
}

/// The follower acknowledges everything, so the leader proposes to add it to the ISR.
fn propose_to_join(node: &TestNode, partition: &Partition) -> AlterPartition {
    let led = partition
        .led_partition_for(NodeId::new(1))
        .expect("node 1 replicates it");
    let epoch = node
        .plane
        .image()
        .node(NodeId::new(1))
        .expect("it is registered")
        .epoch;
    partition.on_follower_ack(
        led.epoch,
        NodeId::new(1),
        epoch,
        FollowerOffsets::flushed_to(partition.offsets().flushed_end),
    );
    node.partitions
        .propose_isr(partition, Duration::ZERO, Duration::MAX)
        .expect("it is caught up")
}

#[test]
fn a_change_of_an_isr_does_not_copy_the_topics_replicas() {
    let node = TestNode::stepped();
    let [changed, _] = two_partitions_with_a_follower(&node);
    let replicas = || Arc::clone(&node.partitions.replicas.load().by_id[&changed.topic]);
    let before = replicas();
    let partition = node.partitions.get(&changed).expect("it was created");
    let proposal = propose_to_join(&node, &partition);
    node.command(Command::AlterPartition(proposal.clone()));
    assert!(
        !partition.is_proposal_open(&proposal),
        "the change is applied"
    );
    assert!(Arc::ptr_eq(&before, &replicas()));
}

#[test]
fn rule_6_a_snapshot_in_which_a_partition_has_not_changed_ends_no_proposal_of_it() {
    let node = TestNode::stepped();
    let [changed, proposed] = two_partitions_with_a_follower(&node);
    let partition = node.partitions.get(&proposed).expect("it was created");
    let proposal = propose_to_join(&node, &partition);
    let other = propose_to_join(
        &node,
        &node.partitions.get(&changed).expect("it was created"),
    );
    node.plane
        .propose(Command::AlterPartition(other))
        .now_or_never()
        .expect("at once")
        .expect("it is there");
    let snapshot = crate::metadata::snapshot::encode(&node.plane.image());
    let image = Arc::new(crate::metadata::snapshot::decode(snapshot.into()).expect("just encoded"));
    node.partitions
        .apply(&image)
        .expect("the image can be applied");
    assert!(
        partition.is_proposal_open(&proposal),
        "Raft may have committed the proposal after the snapshot"
    );
    append(&partition, batch(1), Acks::All).expect("it is accepted");
    node.flush();
    assert_eq!(
        partition.offsets().high_watermark.get(),
        0,
        "the follower counts, and does not have the record"
    );
}

/// Settings that are read while an image is applied. Each time, the leaders may propose another
/// ISR.
#[derive(Default)]
struct ProposingSettings {
    partitions: std::sync::OnceLock<std::sync::Weak<ReplicaManager>>,
    proposals: Mutex<Vec<AlterPartition>>,
}

impl TopicSettings for ProposingSettings {
    fn log_config(&self, _image: &Image, _topic: &str) -> Arc<LogConfig> {
        let partitions = self.partitions.get().and_then(std::sync::Weak::upgrade);
        let partitions = partitions.expect("it applies the image");
        for partition in partitions.all() {
            let proposal = partitions.propose_isr(&partition, Duration::ZERO, Duration::MAX);
            self.proposals.lock().extend(proposal);
        }
        Arc::default()
    }

    fn min_insync_replicas(&self, _image: &Image, _topic: &str) -> crate::metadata::MinInsync {
        crate::metadata::MinInsync::Set(1)
    }
}

#[test]
fn a_member_that_was_fenced_in_the_image_before_stays_in_the_isr() {
    let node = TestNode::stepped();
    let settings = Arc::new(ProposingSettings::default());
    let partitions = ReplicaManager::new(
        NODE,
        broker_epoch(&node.plane),
        Arc::clone(&node.dirs),
        Arc::clone(&settings) as _,
        TimeoutScale::default(),
    );
    let is_new = settings.partitions.set(Arc::downgrade(&partitions)).is_ok();
    assert!(is_new, "it is set once");
    let propose = |command| {
        let outcome = node.plane.propose(command).now_or_never();
        let outcome = outcome
            .expect("this plane applies at once")
            .expect("it is there");
        assert!(outcome.refused().is_none(), "{outcome:?}");
    };
    let create = |id: u128, name: &str, replicas: &[NodeId]| {
        let id = TopicId::from_uuid(uuid::Uuid::from_u128(id)).expect("it is not nil");
        propose(Command::CreateTopic(NewTopic {
            name: name.to_owned(),
            id,
            assignment: vec![replicas.to_vec()],
            configs: vec![],
        }));
        TopicPartition {
            topic: id,
            partition: PartitionIndex::FIRST,
        }
    };
    let epoch = |id| node.plane.image().node(id).expect("registered").epoch;
    propose(Command::RegisterNode {
        node: crate::metadata::testing::node(OTHER.get()),
        acked_may_be_lost: false,
    });
    let id = create(7, "first", &[NODE, OTHER]);
    propose(Command::FenceNode {
        node: OTHER,
        epoch: epoch(OTHER),
    });
    partitions
        .apply(&node.plane.image())
        .expect("the image can be applied");

    propose(Command::UnfenceNode {
        node: OTHER,
        epoch: epoch(OTHER),
    });
    let image = node.plane.image();
    let registration = image.partition(&id).expect("it was created");
    assert_eq!(registration.isr, [NODE]);
    propose(Command::AlterPartition(AlterPartition {
        partition: id,
        leader: NODE,
        leader_broker_epoch: epoch(NODE),
        leader_epoch: registration.leader_epoch,
        partition_epoch: registration.partition_epoch,
        isr: [NODE, OTHER].map(|node| (node, epoch(node))).to_vec(),
        ends_leader_epoch: false,
    }));
    // Its settings are read after the first topic has its new registration.
    create(8, "second", &[NODE]);
    partitions
        .apply(&node.plane.image())
        .expect("the image can be applied");
    assert_eq!(*settings.proposals.lock(), []);
}

/// Measures how long it takes to apply an image with ten thousand new partitions, and one that adds
/// a topic to them: `cargo test --lib ten_thousand -- --ignored --nocapture`.
#[test]
#[ignore = "a measurement"]
fn ten_thousand_partitions_are_brought_up() {
    let node = TestNode::running();
    let start = std::time::Instant::now();
    for topic in 0..100 {
        let id = TopicId::from_uuid(uuid::Uuid::from_u128(topic + 1)).expect("it is not nil");
        let new = crate::metadata::NewTopic {
            name: format!("t{topic}"),
            id,
            assignment: vec![vec![NODE]; 100],
            configs: vec![],
        };
        node.plane
            .propose(Command::CreateTopic(new))
            .now_or_never()
            .expect("at once")
            .expect("it is there");
    }
    println!("10,000 partitions proposed: {:?}", start.elapsed());
    for round in ["made", "opened again"] {
        let partitions = before_first_image(&node, &node.plane);
        let start = std::time::Instant::now();
        partitions
            .apply(&node.plane.image())
            .expect("the image can be applied");
        println!("10,000 partitions {round}: {:?}", start.elapsed());
        assert_eq!(partitions.all().len(), 10_000);
    }
    node.partitions
        .apply(&node.plane.image())
        .expect("the image can be applied");
    let start = std::time::Instant::now();
    node.create("one-more", 1);
    println!("one more topic: {:?}", start.elapsed());
}

#[test]
fn the_directories_of_many_new_topics_are_saved_once() {
    let (node, other) = (TestNode::running(), TestNode::running());
    let dir = |id, path: &str, logs| {
        LogDir::open(uuid::Uuid::from_u128(id), path.into(), logs).expect("the disk works")
    };
    let dirs = vec![dir(1, "/data", &node.logs), dir(2, "/other", &other.logs)];
    let dirs = LogDirs::new(dirs, Assignments::default());
    dirs.use_all_dirs().expect("the disk works");
    for number in 0..20 {
        let topic = NewTopic {
            name: format!("topic-{number}"),
            id: TopicId::from_uuid(uuid::Uuid::new_v4()).expect("a drawn id is not nil"),
            assignment: vec![vec![NODE]; 2],
            configs: vec![],
        };
        let created = node.plane.propose(Command::CreateTopic(topic));
        assert!(matches!(created.now_or_never(), Some(Ok(_))));
    }
    let replicas = ReplicaManager::new(
        NODE,
        broker_epoch(&node.plane),
        dirs,
        node.settings.clone(),
        TimeoutScale::default(),
    );
    let image = node.plane.image();
    let operations = node.disk.record(|| {
        replicas.apply(&image).expect("the image can be applied");
    });
    let saves = operations.iter().filter(|it| {
        it.operation == Operation::Sync
            && it.path.to_string_lossy().contains("replica-dirs.json.tmp")
    });
    assert_eq!((saves.count(), other.logs.logs().len()), (1, 20));
}
