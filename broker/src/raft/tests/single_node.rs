//! A group of one node, mostly with the driver on a thread.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::SystemClock;
use chronik_base::io::disk::Disk as _;
use chronik_base::io::disk::sim::{Operation, SimDisk};
use chronik_base::io::net::real::RealNetwork;
use chronik_base::io::rng::Rng;
use chronik_base::timeouts::TimeoutScale;
use parking_lot::Mutex;

use super::set;
use super::testing::limits;
use crate::metadata::testing::{downgrade, node};
use crate::metadata::{
    ClusterVersion, Command, ConfigResource, Feature, Membership as _, MetadataPlane as _, Outcome,
    ProposeError, Refused, controller,
};
use crate::raft::storage::reserve_file;
use crate::raft::{LocalNode, RaftNode, RaftOptions, RaftRunMode};

type Failures = Arc<Mutex<Vec<String>>>;

fn options(disk: &SimDisk) -> (RaftOptions, Failures) {
    let failures = Failures::default();
    let seen = Arc::clone(&failures);
    let options = RaftOptions {
        local: LocalNode {
            cluster_id: "cluster-1".to_owned(),
            node: NodeId::new(0),
            directory: uuid::Uuid::from_u128(0x1000),
            address: String::new(),
            timeout_scale: TimeoutScale::default(),
        },
        dir: PathBuf::from("/data/wal/__meta"),
        data_dir: PathBuf::from("/data"),
        has_crashed: false,
        limits: limits(),
        disk: Arc::new(disk.clone()),
        clock: Arc::new(SystemClock::start()),
        rng: Rng::seeded(1),
        network: Arc::new(RealNetwork),
        run_mode: RaftRunMode::Thread,
        fatal: Arc::new(move |error| seen.lock().push(error.to_string())),
    };
    (options, failures)
}

fn start(disk: &SimDisk) -> (Arc<RaftNode>, Failures) {
    start_in(disk, RaftRunMode::Thread)
}

fn start_in(disk: &SimDisk, run_mode: RaftRunMode) -> (Arc<RaftNode>, Failures) {
    let (options, failures) = options(disk);
    let options = RaftOptions {
        run_mode,
        ..options
    };
    RaftNode::form(&options, ClusterVersion::FIRST).expect("no faults");
    (RaftNode::start(options).expect("formed"), failures)
}

#[tokio::test]
async fn a_proposal_is_in_the_image_when_it_resolves() {
    let (plane, _) = start(&SimDisk::new());
    let mut images = plane.subscribe();
    assert_eq!(plane.leader(), Some(NodeId::new(0)));
    assert_eq!(plane.image().cluster_id(), "cluster-1");
    let epoch = controller::register_node(plane.as_ref(), node(0), false)
        .await
        .expect("nothing refuses it");
    let image = plane.image();
    assert_eq!(image.node(NodeId::new(0)).expect("registered").epoch, epoch);
    let outcome = plane
        .propose(Command::DeleteTopic(topic()))
        .await
        .expect("applied");
    assert_eq!(outcome.refused(), Some(Refused::UnknownTopic));
    images
        .wait_for(|image| image.index() > epoch.get() as u64)
        .await
        .expect("the node runs");
    assert_eq!(plane.stats().commit_buckets().iter().sum::<u64>(), 2);
    plane.shutdown();
}

#[tokio::test]
async fn what_is_proposed_in_one_term_is_taken_in_no_other() {
    let (plane, _) = start(&SimDisk::new());
    let term = plane
        .leadership()
        .borrow()
        .expect("it is alone, so it leads");
    assert_eq!(plane.propose_in(term, set("a")).await, Ok(Outcome::Done));
    assert_eq!(
        plane.propose_in(term + 1, set("b")).await,
        Err(ProposeError::LeaderChanged)
    );
    assert_eq!(
        plane.image().config(&ConfigResource::BrokerDefault, "name"),
        Some("a")
    );
    plane.shutdown();
}

fn topic() -> chronik_base::ids::TopicId {
    chronik_base::ids::TopicId::from_uuid(uuid::Uuid::from_u128(1)).expect("not nil")
}

#[tokio::test]
async fn a_restart_finds_everything_applied_at_once() {
    let disk = SimDisk::new();
    let (plane, _) = start(&disk);
    for value in ["a", "b"] {
        assert_eq!(plane.propose(set(value)).await, Ok(Outcome::Done));
    }
    plane.shutdown();
    let (plane, _) = start(&disk.kill());
    assert_eq!(
        plane.image().config(&ConfigResource::BrokerDefault, "name"),
        Some("b")
    );
    plane.shutdown();
}

#[tokio::test]
async fn a_stopped_node_refuses_proposals() {
    let (plane, failures) = start(&SimDisk::new());
    plane.shutdown();
    assert_eq!(plane.propose(set("a")).await, Err(ProposeError::Stopping));
    assert!(failures.lock().is_empty());
}

#[tokio::test]
async fn a_command_that_is_too_large_is_refused() {
    let (plane, _) = start(&SimDisk::new());
    let refused = plane.propose(set(&"x".repeat(9 << 20))).await;
    assert!(
        matches!(
            refused,
            Err(ProposeError::TooLarge {
                limit: 8_388_608,
                ..
            })
        ),
        "{refused:?}"
    );
    plane.shutdown();
}

#[tokio::test]
async fn a_command_that_older_nodes_may_not_know_does_not_get_into_the_log() {
    let (plane, _) = start(&SimDisk::new());
    let index = plane.image().index();
    let refused = plane.propose(downgrade(Feature::Group, 0)).await;
    assert_eq!(
        refused,
        Ok(Outcome::Refused {
            why: Refused::ClusterVersionTooOld,
            index
        })
    );
    assert_eq!(plane.image().index(), index);
    plane.shutdown();
}

#[tokio::test]
async fn a_failed_sync_is_fatal_and_answers_nothing() {
    let disk = SimDisk::new();
    let (plane, failures) = start(&disk);
    disk.fail(Operation::Sync, "__meta", 1, 5);
    assert_eq!(plane.propose(set("a")).await, Err(ProposeError::Stopping));
    plane.shutdown();
    let failures = failures.lock();
    assert!(
        failures[0].starts_with("sync /data/wal/__meta/"),
        "{failures:?}"
    );
}

/// Lets simulated time pass until the node has created its reserve file.
async fn wait_for_reserve_file(disk: &SimDisk) {
    let path = PathBuf::from("/data/wal/__meta").join(reserve_file::FILE_NAME);
    for _ in 0..60 {
        if disk.exists(&path).expect("no faults") {
            return;
        }
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    panic!("there is no reserve file after a minute");
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_full_disk_changes_its_metadata_and_starts_again() {
    let disk = SimDisk::new();
    let (plane, failures) = start_in(&disk, RaftRunMode::Task);
    wait_for_reserve_file(&disk).await;
    disk.set_capacity(Some(disk.used()));
    assert_eq!(plane.propose(set("a")).await, Ok(Outcome::Done));
    plane.shutdown();
    assert!(failures.lock().is_empty());
    let disk = disk.kill();
    let (plane, _) = start_in(&disk, RaftRunMode::Task);
    assert_eq!(plane.propose(set("b")).await, Ok(Outcome::Done));
    disk.set_capacity(None);
    wait_for_reserve_file(&disk).await;
    plane.shutdown();
}
