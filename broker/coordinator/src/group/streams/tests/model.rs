//! Clients join, leave, crash and lose answers while topics, settings and the coordinator change.
//! What the clients run must always be exclusive, and complete once the faults have stopped.

use proptest::prelude::*;

use super::*;

const CLIENTS: usize = 6;

#[derive(Debug, Clone)]
enum Step {
    Heartbeat {
        client: usize,
        is_answered: bool,
    },
    /// The client starts and stops tasks as its assignment says.
    Obey(usize),
    Restart {
        client: usize,
        leaves: bool,
        process: char,
    },
    Wait(u64),
    Partitions(usize),
    Standbys(i32),
    FailOver {
        compacted: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let heartbeat = |(client, is_answered)| Step::Heartbeat {
        client,
        is_answered,
    };
    let restart = |(client, leaves, process)| Step::Restart {
        client,
        leaves,
        process,
    };
    prop_oneof![
        40 => (0..CLIENTS, prop::bool::weighted(0.85)).prop_map(heartbeat),
        20 => (0..CLIENTS).prop_map(Step::Obey),
        4 => (0..CLIENTS, prop::bool::weighted(0.7), prop::char::range('a', 'c')).prop_map(restart),
        8 => (1..8_u64).prop_map(Step::Wait),
        1 => (0..6_usize).prop_map(Step::Partitions),
        1 => (0..3).prop_map(Step::Standbys),
        1 => (0..200_usize).prop_map(|compacted| Step::FailOver { compacted }),
    ]
}

#[derive(Default)]
struct Client {
    id: String,
    instance_id: Option<Arc<str>>,
    epoch: i32,
    told: Tasks,
    running: Tasks,
    /// What the last answered heartbeat listed. As in the Java client, only changes are sent.
    reported: Option<Tasks>,
}

impl Client {
    fn reset(&mut self) {
        (self.epoch, self.told, self.running, self.reported) = Default::default();
    }

    fn heartbeat(&mut self, test: &mut Fixture, is_answered: bool) {
        let is_reported = self.reported.take().as_ref() == Some(&self.running);
        let result = test.send(&self.id, self.epoch, |request| {
            request.instance_id.clone_from(&self.instance_id);
            request.owned = (!is_reported).then(|| self.running.clone());
        });
        match result {
            Ok(_) if !is_answered => {}
            Ok(result) => {
                self.epoch = result.epoch;
                self.reported = Some(self.running.clone());
                if let Some(told) = result.tasks {
                    // Starting is fast and stopping is slow, which is the worst for exclusiveness.
                    for (task, role) in &told {
                        if self.running.get(task) != Some(&TaskRole::Active) {
                            self.running.insert(task.clone(), *role);
                        }
                    }
                    self.told = told;
                }
            }
            Err(ErrorCode::FencedMemberEpoch | ErrorCode::UnreleasedInstanceId) => self.reset(),
            Err(error) => panic!("{} got {error:?}", self.id),
        }
    }
}

struct Model {
    test: Fixture,
    clients: [Client; CLIENTS],
}

impl Model {
    fn new() -> Self {
        let mut test = Fixture::new();
        test.topology = parse_topology("in >r; <r +log");
        test.cx.config.streams_initial_rebalance_delay_ms = 1000;
        test.cx.config.streams_assignment_interval_ms = 1000;
        test.cx.config.streams_num_standby_replicas = 1;
        let clients = std::array::from_fn(|number| Client {
            id: format!("{}{number}", ["a", "b", "c"][number % 3]),
            instance_id: (number < 2).then(|| number.to_string().into()),
            ..Client::default()
        });
        Self { test, clients }
    }

    fn run(&mut self, step: Step) {
        let Self { test, clients } = self;
        match step {
            Step::Heartbeat {
                client,
                is_answered,
            } => clients[client].heartbeat(test, is_answered),
            Step::Obey(client) => clients[client].running = clients[client].told.clone(),
            Step::Restart {
                client,
                leaves,
                process,
            } => {
                let client = &mut clients[client];
                if leaves && client.epoch > 0 {
                    client.epoch = if client.instance_id.is_some() { -2 } else { -1 };
                    client.heartbeat(test, true);
                }
                client.reset();
                client.id.insert(0, process);
            }
            Step::Wait(seconds) => test.wait(seconds),
            Step::Partitions(count) => {
                for topic in ["in", "r", "log"] {
                    test.set_topic(topic, count);
                }
            }
            Step::Standbys(count) => test.cx.config.streams_num_standby_replicas = count,
            Step::FailOver { compacted } => test.fail_over(compacted),
        }
        // A member that has timed out can commit nothing, so its tasks no longer count.
        for client in clients.iter_mut() {
            if !test.group.members.contains_key(client.id.as_str()) {
                client.reset();
            }
        }
        assert_exclusive(clients.iter().map(|it| (&it.id[..1], &it.running)));
    }

    /// Runs without faults for a session timeout and a few heartbeats.
    fn settle(&mut self) {
        for _ in 0..16 {
            self.run(Step::Wait(5));
            for client in 0..CLIENTS {
                self.run(Step::Heartbeat {
                    client,
                    is_answered: true,
                });
                self.run(Step::Obey(client));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn tasks_are_exclusive_and_the_group_settles(steps in prop::collection::vec(step(), 0..200)) {
        let mut model = Model::new();
        model.run(Step::Partitions(4));
        for step in steps {
            model.run(step);
        }
        model.settle();
        let Model { mut test, clients } = model;
        test.fail_over(usize::MAX);

        let image = test.cx.cluster.image();
        let partitions = image.topic("in").map_or(0, |topic| topic.partitions.len());
        assert_eq!(test.group.state_name(), if partitions == 0 { "NotReady" } else { "Stable" });
        let roles = clients.iter().flat_map(|client| client.running.values());
        assert_eq!(roles.filter(|role| **role == TaskRole::Active).count(), 2 * partitions);
        for client in &clients {
            assert_eq!(client.running, test.group.members[client.id.as_str()].target);
        }

        let log = test.cx.records.into_iter().chain(test.group.tombstones());
        let newest: BTreeMap<_, _> = log.map(|record| (record.key(), record.value())).collect();
        assert!(newest.values().all(Option::is_none), "a deleted group leaves nothing");
    }
}
