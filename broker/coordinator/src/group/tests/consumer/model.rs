//! Clients of both protocols join, leave and crash at random. Responses get lost, and the coordinator
//! loses writes and loads a partly compacted log. At no time two clients use the same partition, and
//! after the faults each partition gets an owner.

use chronik_base::io::rng::Rng;
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use super::*;
use crate::group::GroupError;

const CLIENTS: usize = 5;
const PARTITIONS: i32 = 7;
/// Each client acts in most ticks, so that only the sessions of crashed clients expire.
const TICK: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Consumer,
    Eager,
    Cooperative,
}

#[derive(Debug)]
enum Pending {
    ConsumerHeartbeat(PendingResponse<Result<ConsumerHeartbeatResponse, GroupError>>),
    Join(PendingResponse<JoinResponse>),
    Sync(PendingResponse<SyncResponse>),
    Heartbeat(PendingResponse<ErrorCode>),
}

#[derive(Debug)]
struct Client {
    protocol: Protocol,
    id: Arc<str>,
    instance_id: Option<Arc<str>>,
    regex: Option<Arc<str>>,
    epoch: i32,
    /// The partitions that it uses. Those that are not assigned any more are revoked a while later.
    owned: BTreeSet<i32>,
    assigned: Vec<i32>,
    must_join: bool,
    pending: Option<Pending>,
}

impl Client {
    /// The client in slot 0 is static.
    fn new(slot: usize, rng: &Rng) -> Self {
        let protocols = [Protocol::Consumer, Protocol::Eager, Protocol::Cooperative];
        let protocol = protocols[rng.below(if slot == 0 { 2 } else { 3 }) as usize];
        Self {
            protocol,
            id: if protocol == Protocol::Consumer {
                rng.uuid().to_string().into()
            } else {
                "".into()
            },
            instance_id: (slot == 0).then(|| "i".into()),
            regex: (rng.below(3) == 0).then(|| "t+".into()),
            epoch: 0,
            owned: BTreeSet::new(),
            assigned: Vec::new(),
            must_join: true,
            pending: None,
        }
    }

    fn consumer_heartbeat(&self, epoch: i32) -> ConsumerHeartbeatRequest {
        let mut request = full(&self.id, epoch, &Vec::from_iter(self.owned.clone()));
        request.instance_id.clone_from(&self.instance_id);
        request.regex.clone_from(&self.regex);
        request.topics.take_if(|_| self.regex.is_some());
        request
    }

    fn send(&mut self, h: &mut Harness, rng: &Rng) -> Pending {
        if self.protocol != Protocol::Consumer || rng.below(2) == 0 {
            self.owned
                .retain(|partition| self.assigned.contains(partition));
        }
        let instance_id = self.instance_id.clone();
        if self.protocol == Protocol::Consumer {
            let request = self.consumer_heartbeat(self.epoch);
            return Pending::ConsumerHeartbeat(
                h.send(|reply| GroupRequest::ConsumerHeartbeat(request, reply)),
            );
        }
        if !self.must_join {
            let request = HeartbeatRequest {
                group: "g".into(),
                generation: self.epoch,
                member_id: self.id.clone(),
                instance_id,
            };
            return Pending::Heartbeat(h.send(|reply| GroupRequest::Heartbeat(request, reply)));
        }
        if self.protocol == Protocol::Eager {
            self.owned.clear();
        }
        let request = JoinRequest {
            instance_id,
            requires_known_id: true,
            ..classic_join(&self.id, &Vec::from_iter(self.owned.clone()))
        };
        Pending::Join(h.send(|reply| GroupRequest::Join(request, reply)))
    }

    /// Sends the next request, or handles the response to the last one.
    fn act(&mut self, h: &mut Harness, rng: &Rng) -> Result<(), oneshot::error::TryRecvError> {
        let mut next = None;
        match &mut self.pending {
            None => next = Some(self.send(h, rng)),
            Some(Pending::ConsumerHeartbeat(pending)) => match pending.try_recv()? {
                Ok(response) => {
                    self.epoch = response.epoch;
                    self.take(indexes(response.assignment.expect("the request was full")));
                }
                Err(error) => self.on_error(error.code),
            },
            Some(Pending::Join(pending)) => {
                let joined = pending.try_recv()?;
                match joined.error {
                    ErrorCode::None => next = Some(self.sync(h, &joined)),
                    ErrorCode::MemberIdRequired => self.id = joined.member_id,
                    error => self.on_error(error),
                }
            }
            Some(Pending::Sync(pending)) => match pending.try_recv()? {
                synced if synced.error == ErrorCode::None => self.take(synced_partitions(synced)),
                synced => self.on_error(synced.error),
            },
            Some(Pending::Heartbeat(pending)) => match pending.try_recv()? {
                ErrorCode::None => {}
                error => self.on_error(error),
            },
        }
        self.pending = next;
        Ok(())
    }

    fn take(&mut self, assigned: Vec<i32>) {
        self.owned.extend(&assigned);
        self.must_join = self.owned.len() > assigned.len();
        self.assigned = assigned;
    }

    fn on_error(&mut self, error: ErrorCode) {
        self.must_join = true;
        match error {
            ErrorCode::RebalanceInProgress | ErrorCode::UnreleasedInstanceId => return,
            ErrorCode::IllegalGeneration | ErrorCode::FencedMemberEpoch => {}
            // A classic group writes its new members only with their assignments.
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId
                if self.protocol != Protocol::Consumer =>
            {
                self.id = "".into();
            }
            _ => panic!("{error:?} for {self:?}"),
        }
        self.epoch = 0;
        self.owned.clear();
    }

    /// A leader deals the partitions out in turn, except those that another member still owns.
    fn sync(&mut self, h: &mut Harness, joined: &JoinResponse) -> Pending {
        (self.id, self.epoch) = (joined.member_id.clone(), joined.generation);
        let mut request = sync("g", self.epoch, &self.id, &[]);
        for (position, member) in joined.members.iter().enumerate() {
            let others = joined.members.iter().filter(|other| *other != member);
            let taken: Vec<i32> = others
                .flat_map(|other| {
                    let decoded = kafka_wire::decode_consumer_protocol_subscription(
                        other.metadata.clone(),
                        DecodeLimits::default(),
                    );
                    decoded
                        .expect("valid")
                        .1
                        .owned_partitions
                        .remove(0)
                        .partitions
                })
                .collect();
            let dealt = (0..PARTITIONS).skip(position).step_by(joined.members.len());
            let free: Vec<_> = dealt.filter(|it| !taken.contains(it)).collect();
            request
                .assignments
                .insert(member.member_id.clone(), classic_assignment(&free));
        }
        Pending::Sync(h.send(|reply| GroupRequest::Sync(request, reply)))
    }

    fn leave(&self, h: &mut Harness) {
        if self.protocol == Protocol::Consumer {
            let request = self.consumer_heartbeat(if self.instance_id.is_some() { -2 } else { -1 });
            drop(h.send(|reply| GroupRequest::ConsumerHeartbeat(request, reply)));
        } else {
            h.leave("g", &[(&self.id, None)]);
        }
    }
}

struct Model {
    h: Harness,
    rng: Rng,
    clients: Vec<Client>,
}

impl Model {
    fn new(seed: u64) -> Self {
        let rng = Rng::seeded(seed);
        let pick = |values: &[&'static str]| values[rng.below(values.len() as u64) as usize];
        let mut h = Harness::for_consumers(&[
            ("group.consumer.session.timeout.ms", "10000"),
            (
                "group.consumer.assignment.interval.ms",
                pick(&["0", "1000"]),
            ),
            ("group.consumer.assignors", pick(&["uniform", "range"])),
            (
                "group.consumer.migration.policy",
                pick(&["bidirectional", "bidirectional", "upgrade"]),
            ),
        ]);
        (ALL.len() as i32..PARTITIONS).for_each(|index| h.add_partition(index));
        let clients = (0..2 + seed as usize % (CLIENTS - 1))
            .map(|slot| Client::new(slot, &rng))
            .collect();
        Self { h, rng, clients }
    }

    /// The partitions in use, sorted.
    fn owned(&self) -> Vec<i32> {
        let mut owned: Vec<_> = self
            .clients
            .iter()
            .flat_map(|client| client.owned.clone())
            .collect();
        owned.sort_unstable();
        owned
    }

    fn tick(&mut self) {
        for slot in 0..self.clients.len() {
            let client = &mut self.clients[slot];
            if self.rng.below(4) > 0
                && client.act(&mut self.h, &self.rng) == Err(oneshot::error::TryRecvError::Closed)
            {
                client.pending = None;
            }
            assert!(
                self.owned().is_sorted_by(|a, b| a < b),
                "two owners: {:#?}",
                self.clients
            );
        }
        if self.rng.below(4) > 0 {
            self.h.flush();
        }
        self.h.advance(TICK);
    }

    fn maybe_cause_fault(&mut self) {
        let Self { h, rng, clients } = self;
        let slot = rng.below(clients.len() as u64) as usize;
        let client = &mut clients[slot];
        match rng.below(100) {
            0 => *client = Client::new(slot, rng),
            1..=8 => std::mem::replace(client, Client::new(slot, rng)).leave(h),
            9..=14 => client.pending = None,
            15 => h.restart(),
            16 => {
                let before = h.consumer_group();
                h.compact_log(|| rng.below(3) > 0);
                h.restart();
                assert_eq!(h.consumer_group(), before);
            }
            // An owner can always commit, even if it has missed its newest epoch.
            17..=30 if client.protocol == Protocol::Consumer => {
                if let Some(partition) = client.owned.last() {
                    assert_eq!(
                        h.commit_partition(&client.id, client.epoch, *partition),
                        Ok(())
                    );
                }
            }
            _ => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / short_or_long(12, 4), max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn no_partition_has_two_owners_and_the_group_settles(seed: u64) {
        let mut model = Model::new(seed);
        for _ in 0..250 {
            model.tick();
            model.maybe_cause_fault();
        }
        let has_settled = (0..300).any(|_| {
            model.tick();
            matches!(model.h.type_and_state(), Some((_, "Stable")))
                && model.owned().into_iter().eq(0..PARTITIONS)
                && model.clients.iter().all(|client| !client.owned.is_empty())
        });
        prop_assert!(has_settled, "{:?} {:?} {:?}", model.clients, model.h.consumer_group(), model.h.describe("g"));
    }
}
