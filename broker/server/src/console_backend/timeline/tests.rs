use chronik_base::ids::NodeId;
use chronik_base::io::clock::SystemClock;
use chronik_core::metadata::testing::Cluster;
use chronik_core::metadata::{BackupId, BackupRecord, Command, Degradation};

use super::*;

/// A state machine whose commands a timeline sees.
struct ObservedCluster {
    cluster: Cluster,
    timeline: Timeline,
    term: u64,
}

impl ObservedCluster {
    /// Node 2 leads the topics `a` and `b`, and has the only replica of `lone`.
    fn new() -> Self {
        let mut cluster = Cluster::of(3);
        cluster.create("a", 1, &[&[2, 0, 1]], 1);
        cluster.create("b", 2, &[&[2, 1, 0]], 1);
        cluster.create("lone", 3, &[&[2]], 1);
        let timeline = Timeline::new(Arc::new(SystemClock::start()), 1);
        Self {
            cluster,
            timeline,
            term: 1,
        }
    }

    fn apply(&mut self, command: Command) {
        let before = self.cluster.image();
        let outcome = self.cluster.apply(command.clone());
        self.timeline.applied(&AppliedEntry {
            term: self.term,
            leader: Some(NodeId::new(1)),
            command: Some(&command),
            outcome: &outcome,
            before: &before,
            after: &self.cluster.image(),
        });
    }

    fn set_isr(&mut self, topic: &str, isr: &[i32]) {
        self.apply(Command::AlterPartition(self.cluster.proposal(topic, isr)));
    }

    fn summaries(&self) -> Vec<String> {
        let events = self.timeline.newest(usize::MAX, |_| true);
        events.into_iter().rev().map(|it| it.summary).collect()
    }
}

#[test]
fn a_failover_is_told_in_order_and_without_commands_that_change_nothing() {
    let mut observed = ObservedCluster::new();
    let (node, epoch) = (NodeId::new(2), observed.cluster.epoch(2));
    observed.term = 2;
    observed.apply(Command::FenceNode { node, epoch });
    observed.apply(Command::FenceNode { node, epoch });
    observed.apply(Command::DeleteTopic(Cluster::topic_id(9)));
    observed.apply(Command::UnfenceNode { node, epoch });
    observed.set_isr("a", &[0, 1, 2]);
    observed.set_isr("b", &[0, 1, 2]);
    observed.set_isr("a", &[0, 1]);
    observed.set_isr("a", &[0, 1, 2]);
    assert_eq!(
        observed.summaries(),
        [
            "Node 1 became the controller",
            "Node 2 was fenced; 2 partitions got new leaders; 1 partition has no leader",
            "Node 2 is back; 1 partition got a new leader",
            "Node 2 caught up with 2 partitions",
            "Node 2 fell out of sync for 1 partition",
            "Node 2 caught up with 1 partition",
        ]
    );
}

#[test]
fn degradation_and_maintenance_are_told_when_they_begin_and_end() {
    let mut observed = ObservedCluster::new();
    let node = NodeId::new(2);
    let begin = |cause| Command::DegradeNode { node, cause };
    let end = |is_manual| Command::EndDegradation { node, is_manual };
    observed.apply(begin(Degradation::Unreliable { outages: 3 }));
    observed.apply(end(false));
    observed.apply(begin(Degradation::Maintenance));
    observed.apply(begin(Degradation::Maintenance));
    observed.apply(end(false));
    observed.apply(end(true));
    assert_eq!(
        observed.summaries(),
        [
            "Node 2 is degraded: it has lost contact with the controller 3 times; 2 partitions got new leaders",
            "Node 2 is no longer degraded",
            "Node 2 is in maintenance",
            "Node 2 is no longer in maintenance",
        ]
    );
}

#[test]
fn events_name_only_topics_that_the_caller_may_see() {
    let mut observed = ObservedCluster::new();
    let (node, epoch) = (NodeId::new(2), observed.cluster.epoch(2));
    observed.apply(Command::FenceNode { node, epoch });
    observed.apply(Command::DeleteTopic(Cluster::topic_id(3)));
    assert_eq!(observed.summaries()[1], "Topic lone was deleted");
    let events = observed.timeline.newest(9, |topic| topic != "lone");
    assert_eq!(events.len(), 1);
    assert_eq!(
        (events[0].severity, events[0].examples.len()),
        (Severity::Critical, 2)
    );
    assert!(!format!("{events:?}").contains("lone"));
}

#[test]
fn the_examples_of_a_failover_begin_with_the_users_topics() {
    let mut observed = ObservedCluster::new();
    let replicas: [&[i32]; 10] = [&[2, 0, 1]; 10];
    let cluster = &mut observed.cluster;
    cluster.create("__consumer_offsets", 4, &replicas, 1);
    cluster.create("z", 5, &replicas[..1], 1);
    let (node, epoch) = (NodeId::new(2), cluster.epoch(2));
    observed.apply(Command::FenceNode { node, epoch });
    let events = observed.timeline.newest(1, |_| true);
    let mut first: Vec<_> = events[0].examples[..4].iter().map(|it| &it.topic).collect();
    first.sort();
    assert_eq!(first, ["a", "b", "lone", "z"]);
}

#[test]
fn raft_does_not_wait_while_acls_are_checked() {
    let mut observed = ObservedCluster::new();
    observed.apply(Command::DeleteTopic(Cluster::topic_id(3)));
    let timeline = &observed.timeline;
    let events = timeline.newest(9, |_| !timeline.state.is_locked());
    assert_eq!(events.len(), 1);
}

#[test]
fn only_the_last_events_are_kept() {
    let mut observed = ObservedCluster::new();
    for _ in 0..=MAX_EVENTS {
        observed.apply(Command::SetThrottle(None));
    }
    assert_eq!(observed.summaries().len(), MAX_EVENTS);
}

#[test]
fn backups_are_events_only_when_they_begin_fall_behind_or_catch_up() {
    let mut observed = ObservedCluster::new();
    let timeline = observed.cluster.own_store();
    for (index, partitions_behind) in (1..).zip([0, 0, 2, 1, 0, 0]) {
        observed.apply(Command::RecordBackup(BackupRecord {
            id: BackupId { timeline, index },
            time_ms: 0,
            partitions_behind,
        }));
    }
    assert_eq!(
        observed.summaries(),
        [
            "The first backup was taken",
            "A backup lacks recent records of 2 partitions",
            "Backups are complete again",
        ]
    );
}
