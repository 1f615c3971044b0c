//! Tests of streams groups without a shard, and what they have in common.

mod assignment;
mod configuration;
mod heartbeats;
mod model;
mod records;

use std::time::Duration;

use bytes::Bytes;
use chronik_core::metadata::testing::{Cluster, ids};
use chronik_core::metadata::{Command, NewTopic};

use super::*;
use crate::group::modern::testing::TestContext;
use crate::group::timers::GroupTimers;
use crate::record_codec::{ReadResult, RecordReader};
use crate::runtime::LogRecord;

/// Parses `SUBTOPOLOGY_PARTITION`.
fn task(text: &str) -> TaskId {
    let (subtopology, partition) = text.split_once('_').expect("a task");
    TaskId {
        subtopology: subtopology.into(),
        partition: partition.parse().expect("a partition"),
    }
}

/// Parses a list of tasks. Standby tasks are in parentheses.
fn tasks(text: &str) -> Tasks {
    let parse = |word: &str| match word.strip_prefix('(') {
        Some(rest) => (task(rest.trim_end_matches(')')), TaskRole::Standby),
        None => (task(word), TaskRole::Active),
    };
    text.split_whitespace().map(parse).collect()
}

/// Parses subtopologies that are separated by `;`. `a` is a source topic and `+c` a changelog. `>r`
/// writes to a repartition topic and `<r` reads it; `<r:3` asks for 3 partitions. `join` puts all
/// inputs before it into a copartition group.
fn parse_topology(text: &str) -> Topology {
    let info = |text: &str| {
        let (name, partitions) = text.split_once(':').unwrap_or((text, "0"));
        TopicInfo {
            name: name.into(),
            partitions: partitions.parse().expect("a number"),
            ..TopicInfo::default()
        }
    };
    let mut topology = Topology::default();
    for (id, text) in text.split(';').enumerate() {
        let mut it = Subtopology::default();
        for word in text.split_whitespace() {
            match word.split_at(1) {
                ("+", name) => it.changelog_topics.push(info(name)),
                ("<", name) => it.repartition_source_topics.push(info(name)),
                (">", name) => it.repartition_sink_topics.push(name.into()),
                _ if word == "join" => it.copartition_groups.push(CopartitionGroup {
                    source_topics: (0..it.source_topics.len() as i16).collect(),
                    repartition_source_topics: (0..it.repartition_source_topics.len() as i16)
                        .collect(),
                }),
                _ => it.source_topics.push(word.into()),
            }
        }
        topology.subtopologies.insert(id.to_string().into(), it);
    }
    topology
}

fn decode(key: Bytes, value: Option<Bytes>) -> ReadResult<Record> {
    let (key_type, mut key) = RecordReader::open(key, "key")?;
    key.string()?;
    Record::read(key_type, &mut key, value)
}

/// Asserts that no active task has two owners, and that no process has a task twice.
fn assert_exclusive<'a>(members: impl IntoIterator<Item = (&'a str, &'a Tasks)>) {
    let (mut active, mut held) = (BTreeSet::new(), BTreeSet::new());
    for (process, tasks) in members {
        for (task, role) in tasks {
            assert!(held.insert((process, task)), "{process} has {task:?} twice");
            assert!(
                *role == TaskRole::Standby || active.insert(task),
                "{task:?} has two owners"
            );
        }
    }
}

/// A group that assigns without a delay. Its application has two stateful tasks.
struct Fixture {
    cx: TestContext,
    group: StreamsGroup,
    topology: Topology,
}

impl Fixture {
    fn new() -> Self {
        let mut fixture = Self {
            cx: TestContext::new(),
            group: StreamsGroup::new("g".into()),
            topology: parse_topology("in +log"),
        };
        fixture.cx.config.streams_initial_rebalance_delay_ms = 0;
        fixture.cx.config.streams_assignment_interval_ms = 0;
        fixture.set_topic("in", 2);
        fixture.set_topic("log", 2);
        fixture
    }

    /// Creates or replaces a topic. Without partitions it is deleted.
    fn set_topic(&mut self, name: &str, partitions: usize) {
        let image = self.cx.cluster.image();
        if let Some(old) = image.topic(name) {
            self.cx.cluster.done(Command::DeleteTopic(old.id));
        }
        if partitions > 0 {
            self.cx.cluster.done(Command::CreateTopic(NewTopic {
                name: name.to_owned(),
                id: Cluster::topic_id(100 + u128::from(image.index())),
                assignment: vec![ids(&[0]); partitions],
                configs: Vec::new(),
            }));
        }
    }

    /// A valid heartbeat. The first letter of a member id is its process id.
    fn request(&self, member: &str, epoch: i32) -> StreamsHeartbeat {
        let joins = epoch == 0;
        StreamsHeartbeat {
            group_id: "g".into(),
            member_id: member.into(),
            epoch,
            rebalance_timeout_ms: joins.then_some(20_000),
            topology: joins.then(|| self.topology.clone().into()),
            owned: joins.then(Tasks::new),
            process_id: joins.then(|| member[..1].into()),
            ..StreamsHeartbeat::default()
        }
    }

    /// Sends a valid heartbeat after `change` has edited it.
    fn send(
        &mut self,
        member: &str,
        epoch: i32,
        change: impl FnOnce(&mut StreamsHeartbeat),
    ) -> Result<StreamsHeartbeatResult, ErrorCode> {
        let mut request = self.request(member, epoch);
        change(&mut request);
        request.validate().map_err(|error| error.code)?;
        let written = self.cx.records.len();
        let result = self.cx.call(|cx| self.group.heartbeat(cx, &request));
        assert!(result.is_ok() || self.cx.records.len() == written);
        result.map_err(|error| error.code)
    }

    fn beat(&mut self, member: &str, epoch: i32, owned: &str) -> StreamsHeartbeatResult {
        let result = self.send(member, epoch, |it| it.owned = Some(tasks(owned)));
        result.expect("the heartbeat is valid")
    }

    fn wait(&mut self, seconds: u64) {
        self.cx
            .advance(&mut self.group, Duration::from_secs(seconds));
    }

    /// Loads the group from its records, of which the first `compacted` have been compacted.
    /// Asserts that this gives the same group.
    fn fail_over(&mut self, compacted: usize) {
        let log: Vec<_> = self
            .cx
            .records
            .iter()
            .map(|it| (it.key(), it.value()))
            .collect();
        let keys = log.iter().take(compacted).map(|(key, _)| key);
        let newest: BTreeMap<_, usize> = keys.zip(0..).collect();
        let mut loaded = StreamsGroup::new("g".into());
        for (position, (key, value)) in log.iter().enumerate() {
            if position >= compacted || newest[key] == position {
                loaded.apply(decode(key.clone(), value.clone()).expect("a valid record"));
            }
        }
        let image = self.cx.cluster.image();
        assert_eq!(loaded.describe(&image), self.group.describe(&image));
        assert_eq!(loaded.metadata, self.group.metadata);
        assert_eq!(loaded.holders, self.group.holders);
        self.group = loaded;
        self.cx.timers = GroupTimers::default();
        self.cx.call(|cx| self.group.on_loaded(cx));
    }
}
