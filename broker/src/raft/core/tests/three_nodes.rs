//! Three voters that never change, on a network of queues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{BrokerEpoch, NodeId, ProducerId};
use chronik_base::io::disk::sim::SimDisk;
use proptest::prelude::*;
use protobuf::Message as _;
use raft::eraftpb::{Entry, Message, MessageType};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::single_node::{form, open, set, value};
use super::{NOW, SMALL};
use crate::metadata::testing::node;
use crate::metadata::{Command, Image, Outcome, ProposeError, codec};
use crate::raft::core::{CoreOutput, RaftCore};
use crate::raft::error::RaftError;
use crate::raft::message_check::check_message;
use crate::raft::raft_id::RaftId;
use crate::raft::storage::RaftLimits;

/// The nodes, and the messages that are on their way between them.
struct Group {
    disks: Vec<SimDisk>,
    cores: Vec<Option<RaftCore<u64>>>,
    network: Vec<(usize, Message)>,
    cut_off: BTreeSet<usize>,
    outcomes: BTreeMap<u64, Result<Outcome, ProposeError>>,
    limits: RaftLimits,
}

impl Group {
    fn new() -> Self {
        Self::with(SMALL)
    }

    fn with(limits: RaftLimits) -> Self {
        let disks: Vec<SimDisk> = (0..3).map(|_| SimDisk::new()).collect();
        for disk in &disks {
            form(disk, &[0, 1, 2]);
        }
        let mut group = Self {
            cores: disks.iter().map(|_| None).collect(),
            disks,
            network: Vec::new(),
            cut_off: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            limits,
        };
        (0..3).for_each(|at| group.start(at));
        group
    }

    fn start(&mut self, at: usize) {
        let core = open(&self.disks[at], at as i32, self.limits);
        self.cores[at] = Some(core.expect("a crash leaves nothing that is refused"));
    }

    /// Runs a node's ready loop. If its disk crashes, the node restarts with what survived.
    fn process(&mut self, at: usize, seed: u64) {
        let core = self.cores[at].as_mut().expect("running");
        let done = core.process(NOW, &mut |message| {
            let from = RaftId(message.from).node().expect("a node").get() as usize;
            assert_eq!(
                from, at,
                "peers end a stream on which a message comes in another node's name: {message:?}"
            );
            self.network.push((at, message));
        });
        let carried_out = done.and_then(|output| self.carry_out(at, output));
        if let Err(error) = carried_out {
            assert!(self.disks[at].has_crashed(), "{error}");
            self.cores[at] = None;
            self.disks[at] = self.disks[at].crash(seed);
            self.start(at);
        }
    }

    fn carry_out(&mut self, at: usize, output: CoreOutput<u64>) -> Result<(), RaftError> {
        self.outcomes.extend(output.decided);
        if let Some(job) = output.snapshot {
            let written = job.run()?;
            self.cores[at]
                .as_mut()
                .expect("running")
                .snapshot_ended(written)?;
        }
        Ok(())
    }

    /// Lets one tick pass on all nodes, and delivers all messages that follow from it.
    fn tick_all(&mut self) {
        for at in 0..3 {
            self.cores[at].as_mut().expect("running").tick();
            self.process(at, 0);
        }
        self.deliver_all();
    }

    fn deliver_all(&mut self) {
        while let Some((from, message)) = (!self.network.is_empty()).then(|| self.network.remove(0))
        {
            self.deliver(from, message);
        }
    }

    fn deliver(&mut self, from: usize, message: Message) {
        let to = RaftId(message.to).node().expect("a peer").get() as usize;
        if !self.cut_off.contains(&from) && !self.cut_off.contains(&to) {
            self.cores[to]
                .as_mut()
                .expect("running")
                .step(message)
                .expect("it lacks nothing");
            self.process(to, 0);
        }
    }

    /// Ticks until a node that is not cut off considers itself the leader.
    fn leader(&mut self) -> usize {
        for _ in 0..10_000 {
            let leads = |at: &usize| {
                let core = self.cores[*at].as_ref().expect("running");
                !self.cut_off.contains(at) && core.leader() == Some(NodeId::new(*at as i32))
            };
            if let Some(leader) = (0..3).find(leads) {
                return leader;
            }
            self.tick_all();
        }
        panic!("no leader was elected");
    }

    fn propose(&mut self, at: usize, command: Vec<u8>, number: u64) {
        if self.cores[at]
            .as_mut()
            .expect("running")
            .propose(number, command, number, NOW)
            .is_ok()
        {
            self.process(at, 0);
        }
    }

    /// Proposes until there is an outcome, because a crash that was planned earlier may still
    /// happen.
    fn allocate_after_faults(&mut self, epoch: BrokerEpoch) -> ProducerId {
        for number in 1_000..1_100 {
            let leader = self.leader();
            self.propose(leader, codec::encode(&allocate(epoch)), number);
            self.converge();
            if let Some(Ok(Outcome::ProducerIds { first, .. })) = self.outcomes.get(&number) {
                return *first;
            }
        }
        panic!("no proposal was answered");
    }

    /// Ticks until there is a leader and all nodes have applied the same index.
    fn converge(&mut self) -> Vec<Arc<Image>> {
        for _ in 0..10_000 {
            self.leader();
            self.tick_all();
            let images: Vec<Arc<Image>> =
                self.cores.iter().flatten().map(RaftCore::image).collect();
            if self.network.is_empty()
                && images
                    .iter()
                    .all(|image| image.index() == images[0].index())
            {
                return images;
            }
        }
        panic!("the nodes did not converge");
    }
}

#[test]
fn a_group_of_three_elects_a_leader_and_replicates() {
    let mut group = Group::new();
    let leader = group.leader();
    group.propose(leader, set("a", "b".to_owned()), 1);
    for image in group.converge() {
        assert_eq!(value(&image, "a"), Some("b"));
    }
    assert_eq!(group.outcomes[&1], Ok(Outcome::Done));
    let follower = (leader + 1) % 3;
    let core = group.cores[follower].as_mut().expect("running");
    assert_eq!(
        core.propose(2, set("a", "c".to_owned()), 2, NOW),
        Err(2),
        "only a leader takes proposals"
    );
}

#[test]
fn a_request_to_hand_over_that_reaches_its_own_leader_is_fulfilled() {
    let mut group = Group::new();
    let leader = group.leader();
    let term = group.cores[leader]
        .as_ref()
        .and_then(RaftCore::leading_term)
        .expect("it led a turn");
    let id = RaftId::of(NodeId::new(leader as i32)).0;
    let asked = Message {
        msg_type: MessageType::MsgTransferLeader,
        from: id,
        to: id,
        term,
        ..Message::default()
    };
    assert_eq!(
        check_message(&asked, id, 0),
        Ok(()),
        "a peer repeats it until it has heard of the new leader"
    );
    group.deliver((leader + 1) % 3, asked);
    assert_eq!(group.leader(), leader);
}

#[test]
fn a_read_that_reaches_a_follower_is_dropped() {
    let mut group = Group::new();
    let leader = group.leader();
    let (from, to) = ((leader + 1) % 3, (leader + 2) % 3);
    group.cores[from].as_mut().expect("running").read_index();
    group.process(from, 0);
    let (_, read) = group.network.pop().expect("it goes to the leader");
    assert_eq!(read.get_msg_type(), MessageType::MsgReadIndex);
    group.deliver(
        from,
        Message {
            to: RaftId::of(NodeId::new(to as i32)).0,
            ..read
        },
    );
    assert_eq!(group.network, []);
}

#[test]
fn a_proposal_that_another_leader_overtook_is_answered_as_such() {
    let mut group = Group::new();
    let old = group.leader();
    group.cut_off.insert(old);
    group.propose(old, set("lost", "x".to_owned()), 1);
    let new = group.leader();
    assert_ne!(new, old);
    group.propose(new, set("kept", "x".to_owned()), 2);
    group.deliver_all();
    group.cut_off.clear();
    for image in group.converge() {
        assert_eq!(
            (value(&image, "lost"), value(&image, "kept")),
            (None, Some("x"))
        );
    }
    assert_eq!(group.outcomes[&1], Err(ProposeError::LeaderChanged));
    assert_eq!(group.outcomes[&2], Ok(Outcome::Done));
}

#[test]
fn a_follower_that_was_away_gets_many_entries_in_a_message_and_no_message_is_too_large() {
    let mut group = Group::with(RaftLimits::default());
    let leader = group.leader();
    let away = (leader + 1) % 3;
    group.cut_off.insert(away);
    let count = 60;
    for round in 0..count {
        group.propose(leader, set("name", "x".repeat(70_000)), round);
        group.deliver_all();
    }
    group.cut_off.clear();
    let mut sizes = Vec::new();
    while group.cores[away].as_ref().expect("running").image().index()
        < group.cores[leader]
            .as_ref()
            .expect("running")
            .image()
            .index()
    {
        for at in 0..3 {
            group.cores[at].as_mut().expect("running").tick();
            group.process(at, 0);
        }
        while let Some((from, message)) =
            (!group.network.is_empty()).then(|| group.network.remove(0))
        {
            assert_ne!(
                message.get_msg_type(),
                MessageType::MsgSnapshot,
                "it has not been away too long"
            );
            if from == leader && RaftId(message.to).node() == Some(NodeId::new(away as i32)) {
                sizes.extend(
                    (!message.entries.is_empty())
                        .then(|| (message.entries.len(), message.compute_size())),
                );
            }
            group.deliver(from, message);
        }
    }
    assert!(
        sizes.iter().map(|(entries, _)| entries).sum::<usize>() >= count as usize,
        "{sizes:?}"
    );
    assert!(sizes.len() <= 10, "several at once: {sizes:?}");
    // The fields beside the entries are small.
    assert!(
        sizes
            .iter()
            .all(|(_, bytes)| u64::from(*bytes) <= group.limits.message_bytes + 1000),
        "{sizes:?}"
    );
}

#[test]
fn a_follower_that_was_away_too_long_gets_a_snapshot() {
    let mut group = Group::new();
    let leader = group.leader();
    let away = (leader + 1) % 3;
    group.cut_off.insert(away);
    for round in 0..100 {
        let leader = group.leader();
        group.propose(
            leader,
            set(&format!("{}", round % 5), "x".repeat(300)),
            round,
        );
        group.deliver_all();
    }
    let index_before = group.cores[away].as_ref().expect("running").image().index();
    group.cut_off.clear();
    let images = group.converge();
    assert!(images.iter().all(|image| image == &images[0]));
    assert!(images[away].index() > index_before + 90);
    let disk = group.disks[away].kill();
    let mut reopened = open(&disk, away as i32, SMALL).expect("the installed snapshot is whole");
    reopened.process(NOW, &mut drop).expect("no faults");
    assert!(
        reopened.image().index() > index_before,
        "it starts from the installed snapshot"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]

    /// Messages are lost, and nodes crash at any point and lose what they had not synced. Still,
    /// every answered proposal takes effect once, and all nodes end with the same state.
    #[test]
    fn an_answered_proposal_is_never_lost_whatever_crashes(seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut group = Group::new();
        let leader = group.leader();
        let register = Command::RegisterNode { node: node(0), acked_may_be_lost: false };
        group.propose(leader, codec::encode(&register), 0);
        group.deliver_all();
        let Some(Ok(Outcome::Registered(epoch))) = group.outcomes.remove(&0) else { panic!("nothing has failed yet") };
        for number in 1..120 {
            let at = random.random_range(0..3);
            match random.random_range(0..10) {
                0 => group.disks[at].crash_at(random.random_range(1..20)),
                1 => drop(group.cut_off.insert(at)),
                2 | 3 => group.cut_off.clear(),
                _ => {}
            }
            group.propose(at, codec::encode(&allocate(epoch)), number);
            for _ in 0..random.random_range(0..15) {
                let at = random.random_range(0..3);
                group.cores[at].as_mut().expect("running").tick();
                group.process(at, random.random());
                while !group.network.is_empty() && random.random_range(0..20) > 0 {
                    let (from, message) = group.network.swap_remove(random.random_range(0..group.network.len()));
                    group.deliver(from, message);
                }
            }
        }
        group.cut_off.clear();
        let images = group.converge();
        prop_assert!(images.iter().all(|image| image == &images[0]));
        let mut firsts = BTreeSet::new();
        for outcome in group.outcomes.values().flatten() {
            let Outcome::ProducerIds { first, .. } = outcome else { panic!("{outcome:?}") };
            prop_assert!(firsts.insert(*first), "a block was given out twice");
        }
        let next = group.allocate_after_faults(epoch);
        prop_assert!(firsts.iter().all(|first| *first < next), "an answered allocation was forgotten");
    }
}

/// A nonsensical message to `to` from a member, with a term near `term`.
fn nonsense(to: usize, term: u64) -> impl Strategy<Value = Message> {
    let kinds = [
        MessageType::MsgAppend,
        MessageType::MsgAppendResponse,
        MessageType::MsgHeartbeat,
        MessageType::MsgHeartbeatResponse,
        MessageType::MsgReadIndex,
        MessageType::MsgReadIndexResp,
        MessageType::MsgRequestPreVote,
        MessageType::MsgRequestPreVoteResponse,
        MessageType::MsgRequestVote,
        MessageType::MsgRequestVoteResponse,
        MessageType::MsgTimeoutNow,
        MessageType::MsgTransferLeader,
    ];
    let numbers = (0..4_u64, 0..4_u64, 0..8_u64, 0..8_u64, 0..8_u64);
    let rest = (
        proptest::sample::select(kinds.to_vec()),
        any::<bool>(),
        proptest::collection::vec(0..4_u64, 0..3),
    );
    (numbers, rest).prop_map(
        move |((from, ahead, index, log_term, commit), (msg_type, reject, entry_terms))| Message {
            msg_type,
            from,
            to: RaftId::of(NodeId::new(to as i32)).0,
            term: (term + ahead).saturating_sub(2),
            index,
            log_term,
            commit,
            reject,
            entries: (index + 1..)
                .zip(entry_terms)
                .map(|(index, term)| Entry {
                    index,
                    term,
                    ..Entry::default()
                })
                .collect(),
            ..Message::default()
        },
    )
}

proptest! {
    /// raft-rs panics on some messages that no correct peer sends, and a panic would end the node.
    #[test]
    fn no_message_ends_a_node(messages in proptest::collection::vec((0..3_usize).prop_flat_map(|to| nonsense(to, 2)), 1..20)) {
        let mut group = Group::new();
        group.leader();
        for message in messages {
            let to = RaftId(message.to).node().expect("a member").get() as usize;
            // A message that proves that data was lost is an error, not a panic.
            if group.cores[to].as_mut().expect("running").step(message).is_ok() {
                group.process(to, 0);
            }
        }
    }
}

fn allocate(epoch: BrokerEpoch) -> Command {
    Command::AllocateProducerIds {
        node: NodeId::new(0),
        epoch,
        skipped: 0,
    }
}
