//! A group of one node.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, PartitionIndex, TopicPartition};
use chronik_base::io::disk::sim::{Operation, SimDisk};
use chronik_base::timeouts::TimeoutScale;
use raft::Storage as _;

use super::{NOW, SMALL, dir};
use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::{
    Command, ConfigResource, ElectionKind, Image, NewTopic, Outcome, State, codec, snapshot,
};
use crate::raft::core::RaftCore;
use crate::raft::error::RaftError;
use crate::raft::raft_id::RaftId;
use crate::raft::storage::{RaftLimits, RaftWalStorage};

pub(super) fn form(disk: &SimDisk, voters: &[i32]) {
    let mut state = State::new(Image::empty("cluster"));
    state.skip(RaftWalStorage::first_snapshot_index());
    let voters = voters
        .iter()
        .map(|&id| RaftId::of(NodeId::new(id)).0)
        .collect();
    RaftWalStorage::form(disk, dir(), voters, snapshot::encode(&state.image()).into())
        .expect("no faults");
}

pub(super) fn open(
    disk: &SimDisk,
    id: i32,
    limits: RaftLimits,
) -> Result<RaftCore<u64>, RaftError> {
    RaftCore::open(
        NodeId::new(id),
        7 + id as u64,
        Arc::new(disk.clone()),
        dir(),
        limits,
        TimeoutScale::default(),
    )
}

fn single() -> (SimDisk, RaftCore<u64>) {
    let disk = SimDisk::new();
    form(&disk, &[0]);
    let mut core = open(&disk, 0, RaftLimits::default()).expect("formed");
    core.process(NOW, &mut drop).expect("no faults");
    (disk, core)
}

pub(super) fn set(name: &str, value: String) -> Vec<u8> {
    let changes = vec![(name.to_owned(), Some(value))];
    codec::encode(&Command::SetConfigs {
        resource: ConfigResource::BrokerDefault,
        changes,
    })
}

pub(super) fn value<'a>(image: &'a Image, name: &str) -> Option<&'a str> {
    image.config(&ConfigResource::BrokerDefault, name)
}

#[test]
fn a_group_of_one_elects_itself_without_waiting() {
    let (_, core) = single();
    assert_eq!(core.leader(), Some(NodeId::new(0)));
}

/// Proposes a command and returns its outcome.
fn decide(core: &mut RaftCore<u64>, command: &Command) -> Outcome {
    core.propose(0, codec::encode(command), 0, NOW)
        .expect("it leads");
    let mut output = core.process(NOW, &mut drop).expect("no faults");
    let (_, outcome) = output.decided.pop().expect("a single node decides at once");
    outcome.expect("the node still leads")
}

/// Elects a leader uncleanly with the command that `wrap` returns, and checks that the election is
/// counted once.
fn assert_counted_once(wrap: impl Fn(&mut RaftCore<u64>, Command) -> Command) {
    let (disk, mut core) = single();
    let epochs = [0, 1].map(|id| {
        let register = Command::RegisterNode {
            node: node(id),
            acked_may_be_lost: false,
        };
        match decide(&mut core, &register) {
            Outcome::Registered(epoch) => epoch,
            other => panic!("{other:?}"),
        }
    });
    let topic = Cluster::topic_id(1);
    let create = Command::CreateTopic(NewTopic {
        name: "t".to_owned(),
        id: topic,
        assignment: vec![ids(&[1, 0])],
        configs: Vec::new(),
    });
    assert_eq!(decide(&mut core, &create), Outcome::Done);
    let (follower, leader) = (NodeId::new(0), NodeId::new(1));
    for (node, epoch) in [(follower, epochs[0]), (leader, epochs[1])] {
        let fence = Command::FenceNode { node, epoch };
        assert_eq!(decide(&mut core, &fence), Outcome::Done);
    }
    let unfence = Command::UnfenceNode {
        node: follower,
        epoch: epochs[0],
    };
    assert_eq!(decide(&mut core, &unfence), Outcome::Done);
    let elect = Command::ElectLeaders {
        kind: ElectionKind::Unclean,
        partitions: vec![TopicPartition {
            topic,
            partition: PartitionIndex::new(0),
        }],
    };
    let elect = wrap(&mut core, elect);
    assert_eq!(core.stats().unclean_elections(), 0);
    let elected = decide(&mut core, &elect);
    assert!(matches!(&elected, Outcome::Partitions(results) if results[0].is_ok()));
    assert_eq!(core.stats().unclean_elections(), 1);
    let refused = decide(&mut core, &elect);
    assert!(matches!(&refused, Outcome::Partitions(results) if results[0].is_err()));
    assert_eq!(core.stats().unclean_elections(), 1, "it has a leader now");

    drop(core);
    let mut core = open(&disk, 0, RaftLimits::default()).expect("formed");
    core.process(NOW, &mut drop).expect("no faults");
    let partition = core.image().topic("t").expect("created").partitions[0].clone();
    assert_eq!(partition.leader, Some(follower), "the log was replayed");
    assert_eq!(core.stats().unclean_elections(), 0);
}

#[test]
fn an_unclean_election_is_counted_once_and_not_again_after_a_restart() {
    assert_counted_once(|_, elect| elect);
}

#[test]
fn an_unclean_election_under_an_operators_lease_is_counted_too() {
    assert_counted_once(|core, elect| {
        let acquire = Command::AcquireOperatorLease {
            holder: "operator".to_owned(),
        };
        let Outcome::Leased(epoch) = decide(core, &acquire) else {
            panic!("nothing refuses a lease")
        };
        Command::UnderLease {
            epoch,
            command: Box::new(elect),
        }
    });
}

#[test]
fn proposals_of_a_round_are_committed_by_one_write_and_one_sync() {
    let (disk, mut core) = single();
    let before = disk.fault_points();
    for number in 0..100 {
        core.propose(
            number,
            set(&number.to_string(), "x".to_owned()),
            number,
            NOW,
        )
        .expect("it leads");
    }
    let output = core
        .process(Duration::from_millis(3), &mut drop)
        .expect("no faults");
    assert_eq!(
        disk.fault_points() - before,
        4,
        "a write and a sync, each with a fault point before and after it"
    );
    let answered: Vec<u64> = output.decided.iter().map(|(number, _)| *number).collect();
    assert_eq!(answered, (0..100).collect::<Vec<_>>(), "answered in order");
    assert!(
        output
            .decided
            .iter()
            .all(|(_, answer)| *answer == Ok(Outcome::Done))
    );
    assert_eq!(
        output.image.expect("it changed").index(),
        core.image().index()
    );
    assert_eq!(core.stats().commit_buckets()[4], 100, "3 ms");
}

#[test]
fn an_answered_proposal_survives_a_power_loss() {
    let (mut disk, mut core) = single();
    for round in 0..20_u64 {
        core.propose(round, set("round", round.to_string()), round, NOW)
            .expect("it leads");
        assert_eq!(
            core.process(NOW, &mut drop)
                .expect("no faults")
                .decided
                .len(),
            1
        );
        disk = disk.crash(round);
        core = open(&disk, 0, RaftLimits::default()).expect("formed");
        core.process(NOW, &mut drop).expect("no faults");
        assert_eq!(
            value(&core.image(), "round"),
            Some(round.to_string().as_str())
        );
    }
}

#[test]
fn a_failed_sync_ends_the_node_and_answers_nothing() {
    let (disk, mut core) = single();
    core.propose(1, set("a", "b".to_owned()), 1, NOW)
        .expect("it leads");
    disk.fail(Operation::Sync, "__meta", 1, 5);
    assert!(matches!(
        core.process(NOW, &mut drop),
        Err(RaftError::Io { action: "sync", .. })
    ));
}

#[test]
fn a_committed_command_of_a_newer_version_ends_the_node() {
    let (_, mut core) = single();
    core.propose(1, vec![0xc2, 0x3e, 0x00], 1, NOW)
        .expect("raft-rs does not look into commands");
    let error = core.process(NOW, &mut drop).err().expect("unknown kind");
    assert!(error.to_string().contains("newer version"), "{error}");
}

#[test]
fn snapshots_bound_the_log_and_a_restart_starts_from_the_newest() {
    let disk = SimDisk::new();
    form(&disk, &[0]);
    let mut core = open(&disk, 0, SMALL).expect("formed");
    for round in 0..100_u64 {
        core.propose(
            round,
            set(&format!("{}", round % 7), "x".repeat(200)),
            round,
            NOW,
        )
        .ok();
        let output = core.process(NOW, &mut drop).expect("no faults");
        if let Some(job) = output.snapshot {
            core.snapshot_ended(job.run().expect("no faults"))
                .expect("no faults");
        }
    }
    assert!(core.stats().snapshots() > 3);
    assert!(disk.used() < 10_000, "{} bytes", disk.used());
    let image = core.image();
    let mut reopened = open(&disk.kill(), 0, SMALL).expect("formed");
    reopened.process(NOW, &mut drop).expect("no faults");
    assert!(
        reopened
            .image()
            .configs(&ConfigResource::BrokerDefault)
            .eq(image.configs(&ConfigResource::BrokerDefault))
    );
}

/// The error of a process without free file descriptors.
const EMFILE: i32 = 24;

#[test]
fn a_snapshot_is_postponed_while_there_is_no_space_or_no_file_descriptor() {
    for is_disk_full in [true, false] {
        let disk = SimDisk::new();
        form(&disk, &[0]);
        let mut core = open(&disk, 0, SMALL).expect("formed");
        core.process(NOW, &mut drop).expect("no faults");
        core.propose(1, set("a", "x".repeat(4_000)), 1, NOW)
            .expect("it leads");
        let output = core.process(NOW, &mut drop).expect("no faults");
        let job = output.snapshot.expect("the log has grown");
        if is_disk_full {
            disk.set_capacity(Some(disk.used() + 100));
        } else {
            disk.fail(Operation::Create, ".snapshot", 1, EMFILE);
        }
        let used = disk.used();
        let postponed = job.run().expect("the node continues");
        assert!(postponed.is_none());
        assert_eq!(disk.used(), used, "an unfinished file would take up space");
        core.snapshot_ended(postponed).expect("no faults");
        let output = core.process(NOW, &mut drop).expect("no faults");
        assert!(output.snapshot.is_none(), "not at once");
        disk.set_capacity(None);
        let next_job = (0..1_000).find_map(|_| {
            core.tick();
            core.process(NOW, &mut drop).expect("no faults").snapshot
        });
        let written = next_job.expect("it is tried again").run();
        assert!(written.expect("no faults").is_some());
    }
}

#[test]
fn a_snapshot_that_cannot_be_read_is_replaced_even_if_nothing_has_changed_since() {
    let (disk, mut core) = single();
    for _ in 0..2 {
        disk.fail(Operation::Read, ".snapshot", 1, 5);
        let receiver = RaftId::of(NodeId::new(0)).0;
        core.raw
            .store()
            .snapshot(0, receiver)
            .expect_err("the disk fails");
        let output = core.process(NOW, &mut drop).expect("no faults");
        let job = output.snapshot.expect("another one is due");
        core.snapshot_ended(job.run().expect("no faults"))
            .expect("no faults");
        assert_eq!(core.raw.store().snapshot_index(), core.image().index());
    }
}

#[test]
fn a_node_that_restarts_often_compacts_its_log_too() {
    let mut disk = SimDisk::new();
    form(&disk, &[0]);
    for life in 0..100_u64 {
        let mut core = open(&disk, 0, SMALL).expect("formed");
        let begun = core.process(NOW, &mut drop).expect("no faults");
        core.propose(life, set("name", "x".repeat(300)), life, NOW)
            .expect("it leads");
        let written = core.process(NOW, &mut drop).expect("no faults");
        for job in [begun, written]
            .into_iter()
            .filter_map(|output| output.snapshot)
        {
            core.snapshot_ended(job.run().expect("no faults"))
                .expect("no faults");
        }
        disk = disk.kill();
    }
    assert!(disk.used() < 10_000, "{} bytes", disk.used());
}
