//! Random sequences of joins, syncs, heartbeats, commits, crashes, slow or failed writes, and
//! restarts of the coordinator. After each, the groups must become stable again.

use std::collections::{BTreeMap, HashMap, HashSet};

use chronik_base::testing::short_or_long;
use proptest::prelude::*;
use proptest::test_runner::TestCaseError;

use super::*;

const GROUPS: [&str; 2] = ["g", "h"];
const CLIENTS: usize = 5;

/// An event. Clients have numbers. Those below `STATIC_CLIENTS` are static members.
#[derive(Debug, Clone)]
enum Event {
    /// The client sends the request that its state needs: JoinGroup, SyncGroup or Heartbeat.
    SendNext(usize),
    /// The client restarts, and joins without its member id.
    Restart(usize),
    Leave(usize),
    Commit(usize),
    /// The client crashes, and sends nothing until it restarts.
    Crash(usize),
    /// The clock advances by so many milliseconds.
    Advance(u64),
    Flush,
    FailWrites,
    /// The coordinator restarts, and loads its log.
    Reload,
}

const STATIC_CLIENTS: usize = 2;

fn event() -> impl Strategy<Value = Event> {
    let client = 0..CLIENTS;
    prop_oneof![
        12 => client.clone().prop_map(Event::SendNext),
        2 => client.clone().prop_map(Event::Restart),
        1 => client.clone().prop_map(Event::Leave),
        2 => client.clone().prop_map(Event::Commit),
        1 => client.prop_map(Event::Crash),
        4 => (1..8000u64).prop_map(Event::Advance),
        6 => Just(Event::Flush),
        1 => Just(Event::FailWrites),
        1 => Just(Event::Reload),
    ]
}

#[derive(Default)]
struct Client {
    crashed: bool,
    id: String,
    /// The generation of the last JoinGroup, or 0 if the client has to join.
    generation: i32,
    /// The members that the client assigns to, if it is the leader.
    members: Option<Vec<String>>,
    /// The generation, the member id and the assignment.
    assignment: Option<(i32, String, Bytes)>,
    joining: Option<PendingResponse<JoinResponse>>,
    syncing: Option<PendingResponse<SyncResponse>>,
}

struct GroupModel {
    harness: Harness,
    clients: Vec<Client>,
    /// The newest generation of each group that a client has seen.
    newest: HashMap<&'static str, i32>,
    /// The newest acknowledged offset of each group.
    acked: HashMap<&'static str, i64>,
    next_offset: i64,
    /// The group of each member id.
    ids: BTreeMap<String, &'static str>,
}

fn group_of(client: usize) -> &'static str {
    GROUPS[client % GROUPS.len()]
}

impl GroupModel {
    fn new() -> Self {
        let clients = (0..CLIENTS).map(|_| Client::default()).collect();
        Self {
            harness: Harness::new(),
            clients,
            newest: HashMap::new(),
            acked: HashMap::new(),
            next_offset: 1,
            ids: BTreeMap::new(),
        }
    }

    fn join_request(&self, client: usize) -> JoinRequest {
        JoinRequest {
            instance_id: (client < STATIC_CLIENTS).then(|| format!("instance-{client}").into()),
            requires_known_id: client.is_multiple_of(2),
            supports_skip_assignment: true,
            ..join(group_of(client), &self.clients[client].id)
        }
    }

    fn run(&mut self, event: &Event) -> Result<(), TestCaseError> {
        match event {
            Event::SendNext(client) => self.send_next(*client),
            Event::Restart(client) => {
                self.clients[*client] = Client::default();
                self.send_next(*client);
            }
            Event::Crash(client) => self.clients[*client].crashed = true,
            Event::Leave(client) => self.leave(*client),
            Event::Commit(client) => self.commit(*client)?,
            Event::Advance(ms) => self.harness.advance(Duration::from_millis(*ms)),
            Event::Flush => self.harness.flush(),
            Event::FailWrites => self.harness.fail(WriteError::Unavailable),
            Event::Reload => self.reload(),
        }
        self.handle_responses()
    }

    fn send_next(&mut self, client: usize) {
        let group = group_of(client);
        if self.clients[client].crashed
            || self.clients[client].joining.is_some()
            || self.clients[client].syncing.is_some()
        {
            return;
        }
        let (id, generation) = (
            self.clients[client].id.clone(),
            self.clients[client].generation,
        );
        if generation <= 0 {
            let request = self.join_request(client);
            let pending = self
                .harness
                .send(|reply| GroupRequest::Join(request, reply));
            self.clients[client].joining = Some(pending);
        } else if self.clients[client].assignment.is_none() {
            let members = self.clients[client].members.clone().unwrap_or_default();
            let assignments: Vec<_> = members
                .iter()
                .enumerate()
                .map(|(i, member)| (member.clone(), format!("{generation}/{i}")))
                .collect();
            let assignments: Vec<_> = assignments
                .iter()
                .map(|(member, assignment)| (member.as_str(), assignment.as_str()))
                .collect();
            let request = sync(group, generation, &id, &assignments);
            let pending = self
                .harness
                .send(|reply| GroupRequest::Sync(request, reply));
            self.clients[client].syncing = Some(pending);
        } else {
            let request = HeartbeatRequest {
                group: group.into(),
                generation,
                member_id: id.as_str().into(),
                instance_id: None,
            };
            let error = response(
                self.harness
                    .send(|reply| GroupRequest::Heartbeat(request, reply)),
            );
            self.handle_error(client, error);
        }
    }

    /// Changes the state of a client after an error, as real clients do.
    fn handle_error(&mut self, client: usize, error: ErrorCode) {
        let client = &mut self.clients[client];
        match error {
            ErrorCode::None => return,
            ErrorCode::UnknownMemberId
            | ErrorCode::FencedInstanceId
            | ErrorCode::GroupMaxSizeReached => {
                client.id.clear();
            }
            _ => {}
        }
        client.generation = 0;
        client.assignment = None;
        client.members = None;
    }

    fn leave(&mut self, client: usize) {
        let member = LeavingMember {
            member_id: self.clients[client].id.as_str().into(),
            instance_id: None,
        };
        let request = LeaveRequest {
            group: group_of(client).into(),
            members: vec![member],
        };
        let _pending = self
            .harness
            .send(|reply| GroupRequest::Leave(request, reply));
        self.clients[client] = Client {
            joining: self.clients[client].joining.take(),
            syncing: self.clients[client].syncing.take(),
            ..Client::default()
        };
    }

    fn commit(&mut self, client: usize) -> Result<(), TestCaseError> {
        let group = group_of(client);
        let member = &self.clients[client];
        let is_member = member.generation > 0;
        let (generation, id) = if is_member {
            (member.generation, member.id.as_str())
        } else {
            (-1, "")
        };
        let request = commit(
            group,
            generation,
            id,
            "t",
            self.next_offset,
            self.harness.now,
        );
        let state = self.harness.state(group);
        if response(
            self.harness
                .send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply)),
        )
        .is_ok()
        {
            prop_assert!(
                is_member || matches!(state, "Empty" | "none"),
                "a client that is no member has committed to a group in state {}",
                state
            );
            self.acked.insert(group, self.next_offset);
        }
        self.next_offset += 1;
        Ok(())
    }

    fn reload(&mut self) {
        // No client has got a response for the writes that are lost here.
        self.harness.restart();
        for client in &mut self.clients {
            client.joining = None;
            client.syncing = None;
            client.generation = 0;
            client.assignment = None;
        }
    }

    /// Handles the responses that were sent.
    fn handle_responses(&mut self) -> Result<(), TestCaseError> {
        for index in 0..self.clients.len() {
            if let Some(answer) = self.clients[index]
                .joining
                .as_mut()
                .and_then(|pending| pending.try_recv().ok())
            {
                self.clients[index].joining = None;
                self.handle_join_response(index, answer)?;
            }
            if let Some(answer) = self.clients[index]
                .syncing
                .as_mut()
                .and_then(|pending| pending.try_recv().ok())
            {
                self.clients[index].syncing = None;
                if answer.error == ErrorCode::None {
                    let client = &mut self.clients[index];
                    client.assignment =
                        Some((client.generation, client.id.clone(), answer.assignment));
                } else {
                    self.handle_error(index, answer.error);
                }
            }
        }
        Ok(())
    }

    fn handle_join_response(
        &mut self,
        index: usize,
        answer: JoinResponse,
    ) -> Result<(), TestCaseError> {
        if answer.error == ErrorCode::MemberIdRequired {
            self.clients[index].id = answer.member_id.to_string();
            return Ok(());
        }
        if answer.error != ErrorCode::None {
            self.handle_error(index, answer.error);
            return Ok(());
        }
        let group = group_of(index);
        let newest = self.newest.entry(group).or_insert(0);
        prop_assert!(
            answer.generation >= *newest || self.clients[index].generation == 0,
            "the generation has decreased"
        );
        *newest = (*newest).max(answer.generation);
        let id = answer.member_id.to_string();
        let other = self.ids.insert(id.clone(), group);
        prop_assert!(
            other.is_none_or(|other| other == group),
            "member {} is in two groups",
            id
        );
        let client = &mut self.clients[index];
        client.id = id;
        client.generation = answer.generation;
        client.assignment = None;
        let leads = answer.leader == answer.member_id && !answer.skip_assignment;
        client.members = leads.then(|| {
            answer
                .members
                .iter()
                .map(|member| member.member_id.to_string())
                .collect()
        });
        Ok(())
    }

    /// All running clients send requests until the groups should be stable. Then checks the groups.
    fn settle(&mut self) -> Result<(), TestCaseError> {
        for _ in 0..200 {
            for client in 0..CLIENTS {
                self.send_next(client);
                self.harness.flush();
                self.handle_responses()?;
            }
            self.harness.advance(Duration::from_secs(1));
            self.handle_responses()?;
        }
        for group in GROUPS {
            self.check_settled(group)?;
        }
        Ok(())
    }

    fn check_settled(&mut self, group: &'static str) -> Result<(), TestCaseError> {
        let mut generations = HashSet::new();
        let mut assignments = HashSet::new();
        let mut ids = Vec::new();
        for index in (0..CLIENTS).filter(|index| group_of(*index) == group) {
            let client = &self.clients[index];
            if client.crashed {
                continue;
            }
            prop_assert!(
                client.joining.is_none(),
                "client {} waits for its join",
                index
            );
            prop_assert!(
                client.syncing.is_none(),
                "client {} waits for its assignment",
                index
            );
            let (generation, id, assignment) = client
                .assignment
                .clone()
                .expect("a running client has an assignment");
            generations.insert(generation);
            prop_assert!(
                assignment.is_empty() || assignments.insert(assignment.clone()),
                "{:?} is assigned twice",
                assignment
            );
            ids.push(id);
        }
        let state = self.harness.state(group);
        if ids.is_empty() {
            prop_assert!(matches!(state, "Empty" | "none"), "{}", state);
        } else {
            prop_assert_eq!(state, "Stable");
            prop_assert_eq!(
                generations.len(),
                1,
                "the members have different generations"
            );
            let mut members: Vec<_> = self
                .harness
                .describe(group)
                .expect("it is stable")
                .members
                .iter()
                .map(|m| m.member_id.to_string())
                .collect();
            members.sort();
            ids.sort();
            prop_assert_eq!(members, ids, "the members are not the running clients");
        }
        prop_assert_eq!(
            self.harness.committed(group, "t"),
            self.acked.get(group).copied(),
            "an acknowledged offset is lost"
        );
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(100, 300)))]

    #[test]
    fn groups_become_stable_after_any_events(events in prop::collection::vec(event(), 0..120)) {
        let mut model = GroupModel::new();
        for event in &events {
            model.run(event)?;
        }
        model.settle()?;
    }

    #[test]
    fn replaying_the_log_gives_the_same_groups_and_offsets(events in prop::collection::vec(event(), 0..120)) {
        let mut model = GroupModel::new();
        for event in &events {
            model.run(event)?;
        }
        model.settle()?;
        let groups = |h: &mut Harness| GROUPS.map(|group| (h.describe(group), h.committed(group, "t")));
        let before = groups(&mut model.harness);
        model.harness.restart();
        let after = groups(&mut model.harness);
        for ((group, offset), (loaded, loaded_offset)) in before.into_iter().zip(after) {
            prop_assert_eq!(offset, loaded_offset);
            // A group without a record and offsets does not have to survive.
            prop_assert!(group == loaded || group.is_some_and(|g| g.state == "Empty" && g.members.is_empty() && loaded.is_none()));
        }
    }

    #[test]
    fn a_static_member_that_returns_unchanged_never_starts_a_generation(
        returns in prop::collection::vec((0..3usize, any::<bool>()), 1..20)
    ) {
        let mut h = Harness::new();
        let request = |instance: usize, member: &str, skip| JoinRequest {
            instance_id: Some(format!("i{instance}").into()), supports_skip_assignment: skip, ..join("g", member)
        };
        let joins: Vec<_> = (0..3).map(|instance| h.join_with(request(instance, "", true))).collect();
        h.advance(Duration::from_secs(9));
        let joined: Vec<_> = joins.into_iter().map(response).collect();
        for answer in &joined {
            prop_assert_eq!(answer.generation, 1);
            let _pending = h.sync("g", 1, &answer.member_id, &[]);
        }
        for answer in joined.iter().filter(|answer| answer.leader == answer.member_id) {
            response(h.sync("g", 1, &answer.member_id, &[]));
        }
        for (instance, skip) in returns {
            let back = response(h.join_with(request(instance, "", skip)));
            prop_assert_eq!((back.error, back.generation), (ErrorCode::None, 1));
            prop_assert_eq!(h.state("g"), "Stable");
        }
    }
}
