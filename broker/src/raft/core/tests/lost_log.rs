//! A voter that has lost its log, and starts over with an empty one.

use std::path::Path;

use chronik_base::ids::NodeId;
use chronik_base::io::disk::Disk as _;
use chronik_base::io::disk::sim::SimDisk;
use raft::eraftpb::{Message, MessageType};

use super::dir;
use super::group::{Group, admit};
use crate::metadata::{Image, Outcome, snapshot};
use crate::raft::error::RaftError;
use crate::raft::storage::{CatchUp, RaftWalStorage};

/// Node 0 leads. Node 2 was readmitted, and has got nothing yet.
fn group_with_lost_log() -> (Group, CatchUp, SimDisk) {
    let mut group = Group::with_voters(3);
    assert_eq!(group.leader(), 0);
    group.cores.remove(&2);
    let leader = group.cores.get_mut(&0).expect("running");
    let term = leader.forget_progress(NodeId::new(2)).expect("it leads");
    assert_eq!(group.decide(admit(2, true)), Outcome::Done);
    let image = group.image();
    let index = image.index();
    let empty = Image::with_members("cluster", image.all_members().cloned());
    let (disk, state) = (SimDisk::new(), snapshot::encode(&empty).into());
    let catch_up = CatchUp { term, index };
    disk.create_dir_all(dir()).expect("no faults");
    RaftWalStorage::start_over(&disk, dir(), Path::new("/data"), catch_up, state)
        .expect("no faults");
    group.open(2, &disk);
    (group, catch_up, disk)
}

fn to_node_2(kind: MessageType, term: u64) -> Message {
    Message {
        msg_type: kind,
        from: 2,
        to: 3,
        term,
        ..Message::default()
    }
}

#[test]
fn it_does_not_vote_before_it_has_caught_up_not_even_after_a_restart() {
    let (mut group, catch_up, disk) = group_with_lost_log();
    group.open(2, &disk.crash(1));
    for kind in [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote] {
        group.deliver(to_node_2(kind, catch_up.term + 1));
        assert_eq!(group.network, []);
    }
}

#[test]
fn it_votes_once_it_has_caught_up() {
    let (mut group, catch_up, _) = group_with_lost_log();
    group.tick_until("it has the entry", |group| {
        group.cores[&2].image().index() >= catch_up.index
    });
    group.cut_off.insert(0);
    assert_eq!(group.decide(admit(1, true)), Outcome::Done);
}

#[test]
fn it_acknowledges_nothing_to_an_earlier_leader() {
    let (mut group, catch_up, _) = group_with_lost_log();
    group.deliver(to_node_2(MessageType::MsgHeartbeat, catch_up.term - 1));
    assert_eq!(group.cores[&2].leader(), None);
    assert_eq!(group.cores[&2].term(), catch_up.term);
}

#[test]
fn an_old_snapshot_in_which_it_is_the_only_voter_does_not_make_it_the_leader() {
    let (mut group, catch_up, disk) = group_with_lost_log();
    let mut state = crate::metadata::State::new(Image::empty("cluster"));
    state.apply(1, admit(2, true));
    let mut message = to_node_2(MessageType::MsgSnapshot, catch_up.term);
    message.mut_snapshot().data = snapshot::encode(&state.image()).into();
    let metadata = message.mut_snapshot().mut_metadata();
    (metadata.index, metadata.term) = (1, 1);
    metadata.mut_conf_state().voters = vec![3];
    group.deliver(message);
    assert_eq!(group.cores[&2].image().index(), 1);
    group.deliver(to_node_2(MessageType::MsgTimeoutNow, catch_up.term));
    let core = group.cores.get_mut(&2).expect("running");
    core.on_peer_death(NodeId::new(1));
    (0..100).for_each(|_| core.tick());
    assert_eq!(core.term(), catch_up.term);
    group.open(2, &disk.kill());
    assert_eq!(group.cores[&2].term(), catch_up.term);
}

#[test]
fn a_heartbeat_for_the_lost_log_is_ignored_unless_the_leader_insists() {
    let (mut group, catch_up, _) = group_with_lost_log();
    let core = group.cores.get_mut(&2).expect("running");
    let heartbeat = |term| Message {
        commit: 2,
        ..to_node_2(MessageType::MsgHeartbeat, term)
    };
    core.step(heartbeat(catch_up.term)).expect("it may be late");
    (0..100).for_each(|_| core.tick());
    core.step(heartbeat(catch_up.term - 1))
        .expect("its leader is deposed");
    let insisted = core.step(heartbeat(catch_up.term));
    assert!(matches!(insisted, Err(RaftError::OldCopy { .. })));
}
