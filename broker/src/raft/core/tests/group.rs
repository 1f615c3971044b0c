//! A group whose members can change, on a network of queues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::disk::sim::SimDisk;
use chronik_base::timeouts::TimeoutScale;
use raft::eraftpb::{Message, MessageType};
use uuid::Uuid;

use super::{NOW, SMALL, dir};
use crate::metadata::{
    Command, Image, Member, Outcome, ProposeError, State, VotingRole, codec, snapshot,
};
use crate::raft::core::RaftCore;
use crate::raft::raft_id::RaftId;
use crate::raft::storage::RaftWalStorage;

pub(super) fn admit(node: i32, vote: bool) -> Command {
    let directory = Uuid::from_u128(node as u128);
    Command::AdmitMember {
        node: NodeId::new(node),
        directory,
        address: format!("node{node}:1"),
        vote,
    }
}

pub(super) fn member(node: i32) -> (NodeId, Uuid) {
    (NodeId::new(node), Uuid::from_u128(node as u128))
}

/// The nodes, and the messages that are on their way between them.
pub(super) struct Group {
    pub(super) cores: BTreeMap<i32, RaftCore<u64>>,
    pub(super) network: Vec<Message>,
    /// Nodes that send and receive nothing.
    pub(super) cut_off: BTreeSet<i32>,
    /// The outcomes of proposals, by number.
    pub(super) outcomes: BTreeMap<u64, Result<Outcome, ProposeError>>,
    /// Completed ReadIndex requests, as (node, number).
    pub(super) reads: Vec<(i32, u64)>,
    last_number: u64,
}

impl Group {
    /// Node 0 as the only member.
    pub(super) fn with_one_voter() -> Self {
        let disk = SimDisk::new();
        let mut state = State::new(Image::empty("cluster"));
        state.apply(RaftWalStorage::first_snapshot_index(), admit(0, true));
        let state = snapshot::encode(&state.image()).into();
        RaftWalStorage::form(&disk, dir(), vec![1], state).expect("no faults");
        let mut group = Self {
            cores: BTreeMap::new(),
            network: Vec::new(),
            cut_off: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            reads: Vec::new(),
            last_number: 0,
        };
        group.open(0, &disk);
        group
    }

    /// This many voters, with ids from 0.
    pub(super) fn with_voters(count: i32) -> Self {
        let mut group = Self::with_one_voter();
        for node in 1..count {
            group.join(node, true);
        }
        group.tick_until("all vote", |group| group.voters().len() == count as usize);
        group
    }

    pub(super) fn open(&mut self, node: i32, disk: &SimDisk) {
        let core = RaftCore::open(
            NodeId::new(node),
            70 + node as u64,
            Arc::new(disk.clone()),
            dir(),
            SMALL,
            TimeoutScale::default(),
        );
        self.cores.insert(node, core.expect("formed or joined"));
        self.process(node);
    }

    /// Adds a node with an empty disk.
    pub(super) fn join(&mut self, node: i32, vote: bool) {
        assert_eq!(self.decide(admit(node, vote)), Outcome::Done);
        let disk = SimDisk::new();
        let members: Vec<Member> = self.image().all_members().cloned().collect();
        let state = snapshot::encode(&Image::with_members("cluster", members)).into();
        RaftWalStorage::join(&disk, dir(), state).expect("no faults");
        self.open(node, &disk);
    }

    pub(super) fn process(&mut self, node: i32) {
        let core = self.cores.get_mut(&node).expect("running");
        let output = core
            .process(NOW, &mut |message| self.network.push(message))
            .expect("no faults");
        if let Some(job) = output.snapshot {
            core.snapshot_ended(job.run().expect("no faults"))
                .expect("no faults");
        }
        self.outcomes.extend(output.decided);
        self.reads
            .extend(output.completed_reads.into_iter().map(|read| (node, read)));
    }

    pub(super) fn deliver(&mut self, message: Message) {
        let node = |id| RaftId(id).node().expect("a peer").get();
        let (from, to) = (node(message.from), node(message.to));
        let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
        let arrives = !self.cut_off.contains(&from)
            && !self.cut_off.contains(&to)
            && self.cores.contains_key(&to);
        if arrives {
            self.cores
                .get_mut(&to)
                .expect("running")
                .step(message)
                .expect("it lacks nothing");
            self.process(to);
        }
        if is_snapshot && let Some(sender) = self.cores.get_mut(&from) {
            sender.report_snapshot(NodeId::new(to), arrives);
            self.process(from);
        }
    }

    pub(super) fn deliver_all(&mut self) {
        while !self.network.is_empty() {
            let message = self.network.remove(0);
            self.deliver(message);
        }
    }

    /// Lets one tick pass on all nodes, and delivers all messages that follow from it.
    pub(super) fn tick_all(&mut self) {
        for node in self.cores.keys().copied().collect::<Vec<_>>() {
            self.cores.get_mut(&node).expect("running").tick();
            self.process(node);
        }
        self.deliver_all();
    }

    /// Ticks until `reached`, and returns the number of ticks.
    pub(super) fn tick_until(&mut self, what: &str, reached: impl Fn(&mut Self) -> bool) -> usize {
        for ticks in 0..2_000 {
            if reached(self) {
                return ticks;
            }
            self.tick_all();
        }
        panic!("{what}: not reached");
    }

    pub(super) fn leader(&mut self) -> i32 {
        let leader = |group: &Self| {
            let leads = |(node, core): (&i32, &RaftCore<u64>)| {
                (!group.cut_off.contains(node) && core.leading_term().is_some()).then_some(*node)
            };
            group.cores.iter().find_map(leads)
        };
        self.tick_until("a leader", |group| leader(group).is_some());
        leader(self).expect("found")
    }

    /// Proposes a command to the leader, and waits for the outcome.
    pub(super) fn decide(&mut self, command: Command) -> Outcome {
        let (leader, number) = (self.leader(), self.next_number());
        let core = self.cores.get_mut(&leader).expect("running");
        core.propose(number, codec::encode(&command), number, NOW)
            .expect("it leads");
        self.process(leader);
        self.tick_until("an answer", |group| group.outcomes.contains_key(&number));
        self.outcomes
            .remove(&number)
            .expect("there")
            .expect("the leader stays")
    }

    /// A number for a proposal.
    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn image(&mut self) -> Arc<Image> {
        let leader = self.leader();
        self.cores[&leader].image()
    }

    /// The voters in the leader's image.
    pub(super) fn voters(&mut self) -> Vec<i32> {
        let image = self.image();
        image
            .voting_roles()
            .filter(|(_, role)| *role == VotingRole::Voter)
            .map(|(node, _)| node.get())
            .collect()
    }
}
