//! Says what a metadata command has changed.

use std::fmt::Write as _;

use chronik_base::ids::NodeId;
use chronik_console::facts::{Event, EventKind, LeaderChange, Severity};
use chronik_core::metadata::rebuild::RebuildCommand;
use chronik_core::metadata::{
    Command, ConfigResource, Degradation, ElectionKind, Image, PartitionRegistration, TopicChange,
    topic_names,
};
use chronik_core::raft::AppliedEntry;

pub(super) const MAX_EXAMPLES: usize = 8;

/// An event without a time and without partitions.
pub(super) fn new_event(
    kind: EventKind,
    severity: Severity,
    node: Option<NodeId>,
    summary: String,
) -> Event {
    Event {
        index: 0,
        last_index: 0,
        time_ms: 0,
        kind,
        severity,
        summary,
        node: node.map(NodeId::get),
        topic: None,
        partitions: 0,
        examples: Vec::new(),
    }
}

/// `None` if the entry has changed nothing that a person would look for.
pub(super) fn describe(entry: &AppliedEntry<'_>) -> Option<Event> {
    let command = match entry
        .command
        .filter(|_| entry.outcome.refused().is_none())?
    {
        Command::UnderLease { command, .. } => &**command,
        command => command,
    };
    let changes = PartitionChanges::between(entry.before, entry.after);
    let mut event = of_node(command, entry.before, entry.after)
        .or_else(|| of_degradation(command, entry.before, entry.after))
        .or_else(|| of_partitions(command, &changes))
        .or_else(|| of_topic(command, entry.before))
        .or_else(|| of_backups(entry.before, entry.after))
        .or_else(|| of_cluster(command))?;
    event.partitions = changes.count;
    if changes.offline > 0 {
        event.severity = Severity::Critical;
    }
    match summary_of_series(&event) {
        Some(summary) => event.summary = summary,
        None => changes.append_to(&mut event.summary),
    }
    event.examples = changes.examples;
    Some(event)
}

/// The summary of an event that many commands may add to. `None` for other kinds.
pub(super) fn summary_of_series(event: &Event) -> Option<String> {
    let (node, partitions) = (event.node.unwrap_or_default(), partitions(event.partitions));
    Some(match event.kind {
        EventKind::IsrShrunk => format!("Node {node} fell out of sync for {partitions}"),
        EventKind::IsrExpanded => format!("Node {node} caught up with {partitions}"),
        EventKind::ReassignmentStarted => format!("The reassignment of {partitions} began"),
        EventKind::ReassignmentEnded => format!("The reassignment of {partitions} ended"),
        _ => return None,
    })
}

fn partitions(count: u32) -> String {
    format!("{count} partition{}", if count == 1 { "" } else { "s" })
}

fn of_node(command: &Command, before: &Image, after: &Image) -> Option<Event> {
    use EventKind as Kind;
    use Severity::{Info, Warning};
    let has_changed = |id: NodeId| before.node(id) != after.node(id);
    let is_member_changed = |id: NodeId| before.member(id) != after.member(id);
    let (kind, severity, node, what) = match command {
        Command::RegisterNode { node, .. } | Command::RegisterWithDirectories { node, .. } => {
            (Kind::NodeStarted, Info, node.id, "started")
        }
        Command::FenceNode { node, .. } if has_changed(*node) => {
            if before.node(*node).is_some_and(|it| it.stopping) {
                (Kind::NodeFenced, Info, *node, "stopped")
            } else {
                (Kind::NodeFenced, Warning, *node, "was fenced")
            }
        }
        Command::UnfenceNode { node, .. } if has_changed(*node) => {
            (Kind::NodeUnfenced, Info, *node, "is back")
        }
        Command::UnregisterNode { node, .. } => (Kind::NodeRemoved, Info, *node, "was removed"),
        Command::BeginStop { node, .. } | Command::PrepareStop { node, .. }
            if has_changed(*node) =>
        {
            (Kind::NodeStopping, Info, *node, "is about to stop")
        }
        Command::EndStop { node, .. } if has_changed(*node) => {
            (Kind::NodeStopping, Info, *node, "did not stop")
        }
        Command::SetOfflineReplicas {
            node, partitions, ..
        } if partitions.is_empty() => (
            Kind::ReplicasOffline,
            Info,
            *node,
            "has all its data directories again",
        ),
        Command::SetOfflineReplicas { node, .. } => (
            Kind::ReplicasOffline,
            Warning,
            *node,
            "has a data directory that has failed or stalled",
        ),
        Command::BeginDrain(node) if before.drain(*node).is_none() => {
            (Kind::Drain, Info, *node, "is being drained")
        }
        Command::CancelDrain(node) if before.drain(*node).is_some() => {
            (Kind::Drain, Info, *node, "is no longer being drained")
        }
        Command::Rebuild(RebuildCommand::Begin { node, .. }) => {
            (Kind::Drain, Warning, *node, "is being rebuilt on others")
        }
        Command::Rebuild(RebuildCommand::End(node)) => {
            (Kind::Drain, Info, *node, "is no longer being rebuilt")
        }
        Command::AdmitMember { node, .. } if before.member(*node).is_none() => {
            (Kind::Membership, Info, *node, "joined the cluster")
        }
        Command::SetMemberVote { node, vote, .. } if is_member_changed(*node) => {
            let what = if *vote {
                "was made a voter"
            } else {
                "was made a learner"
            };
            (Kind::Membership, Info, *node, what)
        }
        Command::RemoveMember { node, .. } if is_member_changed(*node) => {
            (Kind::Membership, Info, *node, "left the Raft group")
        }
        _ => return None,
    };
    Some(new_event(
        kind,
        severity,
        Some(node),
        format!("Node {node} {what}"),
    ))
}

fn of_degradation(command: &Command, before: &Image, after: &Image) -> Option<Event> {
    use Severity::{Info, Warning};
    let (Command::DegradeNode { node, .. } | Command::EndDegradation { node, .. }) = command else {
        return None;
    };
    let (severity, what) = match (before.degradation(*node), after.degradation(*node)) {
        (old, new) if old == new => return None,
        (_, Some(Degradation::Maintenance)) => (Info, "is in maintenance".to_owned()),
        (_, Some(cause)) => (Warning, format!("is degraded: {cause}")),
        (Some(Degradation::Maintenance), None) => (Info, "is no longer in maintenance".to_owned()),
        (_, None) => (Info, "is no longer degraded".to_owned()),
    };
    let summary = format!("Node {node} {what}");
    Some(new_event(
        EventKind::Degradation,
        severity,
        Some(*node),
        summary,
    ))
}

/// Only changes are events: a complete backup every few minutes would push all else out.
fn of_backups(before: &Image, after: &Image) -> Option<Event> {
    let behind = after.last_backup()?.partitions_behind;
    let (severity, summary) = match (before.last_backup().map(|it| it.partitions_behind), behind) {
        (None, 0) => (Severity::Info, "The first backup was taken".to_owned()),
        (Some(1..), 0) => (Severity::Info, "Backups are complete again".to_owned()),
        (None | Some(0), 1..) => {
            let summary = format!("A backup lacks recent records of {}", partitions(behind));
            (Severity::Warning, summary)
        }
        (Some(_), _) => return None,
    };
    Some(new_event(EventKind::Backup, severity, None, summary))
}

fn of_partitions(command: &Command, changes: &PartitionChanges) -> Option<Event> {
    use EventKind as Kind;
    use Severity::{Critical, Info, Warning};
    let (kind, severity, node, summary) = match command {
        _ if changes.count == 0 => return None,
        Command::AlterPartition(_) if changes.left_isr.is_some() => {
            (Kind::IsrShrunk, Warning, changes.left_isr, "")
        }
        Command::AlterPartition(_) if changes.joined_isr.is_some() => {
            (Kind::IsrExpanded, Info, changes.joined_isr, "")
        }
        Command::ElectLeaders { kind, .. } => match kind {
            ElectionKind::Preferred => (
                Kind::LeadersElected,
                Info,
                None,
                "Preferred leaders were elected",
            ),
            ElectionKind::Unclean => (
                Kind::LeadersElected,
                Critical,
                None,
                "Leaders were elected uncleanly, so records may be lost",
            ),
        },
        Command::BeginReassignment(_) => (Kind::ReassignmentStarted, Info, None, ""),
        Command::CompleteReassignment { .. } | Command::CancelReassignment(_) => {
            (Kind::ReassignmentEnded, Info, None, "")
        }
        _ => return None,
    };
    Some(new_event(kind, severity, node, summary.to_owned()))
}

fn of_topic(command: &Command, before: &Image) -> Option<Event> {
    let name = |id| Some(before.topic_by_id(id)?.name.to_string());
    let (kind, topic, what) = match command {
        Command::CreateTopic(topic) | Command::CreateNarrowTopic(topic) => {
            let what = format!(
                "was created with {}",
                partitions(topic.assignment.len() as u32)
            );
            (EventKind::Topic, topic.name.clone(), what)
        }
        Command::DeleteTopic(id) => (EventKind::Topic, name(*id)?, "was deleted".to_owned()),
        Command::CreatePartitions {
            topic, assignment, ..
        } => {
            let what = format!("grew by {}", partitions(assignment.len() as u32));
            (EventKind::Topic, name(*topic)?, what)
        }
        Command::SetConfigs {
            resource: ConfigResource::Topic(topic),
            ..
        } => (
            EventKind::Settings,
            topic.to_string(),
            "got new settings".to_owned(),
        ),
        _ => return None,
    };
    let event = new_event(kind, Severity::Info, None, format!("Topic {topic} {what}"));
    Some(Event {
        topic: Some(topic),
        ..event
    })
}

/// These name no group, user or setting, because that needs more than DESCRIBE on the cluster.
fn of_cluster(command: &Command) -> Option<Event> {
    use EventKind::{Access, Settings, Upgrade};
    let (kind, summary) = match command {
        Command::SetConfigs { resource, .. } => match resource {
            ConfigResource::Broker(node) => (Settings, format!("Node {node} got new settings")),
            ConfigResource::BrokerDefault => (Settings, "The cluster got new settings".to_owned()),
            ConfigResource::Group(_) => (Settings, "A group got new settings".to_owned()),
            ConfigResource::Topic(_) | ConfigResource::ClientMetrics(_) => return None,
        },
        Command::SetThrottle(_) => (
            Settings,
            "The throttle of reassignments was changed".to_owned(),
        ),
        Command::AlterAcls { .. } => (Access, "ACLs were changed".to_owned()),
        Command::AlterScramCredentials { .. } => (Access, "Passwords were changed".to_owned()),
        Command::AlterClientQuotas(_) => (Access, "Quotas were changed".to_owned()),
        Command::SetClusterVersion(version) => {
            (Upgrade, format!("The cluster version is now {version}"))
        }
        Command::UpdateFeatures(_) => (Upgrade, "Feature levels were changed".to_owned()),
        _ => return None,
    };
    Some(new_event(kind, Severity::Info, None, summary))
}

/// What has happened to the partitions that existed before.
#[derive(Default)]
struct PartitionChanges {
    count: u32,
    new_leaders: u32,
    offline: u32,
    /// One of the nodes that have left or joined an ISR.
    left_isr: Option<NodeId>,
    joined_isr: Option<NodeId>,
    /// Those with another leader come first.
    examples: Vec<LeaderChange>,
}

impl PartitionChanges {
    fn between(before: &Image, after: &Image) -> Self {
        let mut changes = Self::default();
        let mut topics = Vec::new();
        for change in after.changed_topics(before) {
            if let TopicChange::Changed { before, after } = change {
                topics.push((before, after));
            }
        }
        // The many partitions of an internal topic would be the only examples.
        topics.sort_by_key(|(_, after)| topic_names::is_internal(&after.name));
        for (before, after) in topics {
            for (id, new) in after.changed_since(before) {
                let index = id.partition.get();
                if let Some(old) = before.partitions.get(index as usize) {
                    changes.add(&after.name, index, old, new);
                }
            }
        }
        changes
    }

    fn add(
        &mut self,
        topic: &str,
        partition: i32,
        old: &PartitionRegistration,
        new: &PartitionRegistration,
    ) {
        let only_in = |a: &[NodeId], b: &[NodeId]| a.iter().find(|it| !b.contains(it)).copied();
        let has_other_leader = new.leader != old.leader;
        self.count += 1;
        self.new_leaders += u32::from(has_other_leader && new.leader.is_some());
        self.offline += u32::from(has_other_leader && new.leader.is_none());
        self.left_isr = self.left_isr.or(only_in(&old.isr, &new.isr));
        self.joined_isr = self.joined_isr.or(only_in(&new.isr, &old.isr));
        let position = if has_other_leader {
            (self.new_leaders + self.offline - 1) as usize
        } else {
            self.examples.len()
        };
        if position < MAX_EXAMPLES {
            self.examples.truncate(MAX_EXAMPLES - 1);
            let example = LeaderChange {
                topic: topic.to_owned(),
                partition,
                old_leader: old.leader.map(NodeId::get),
                new_leader: new.leader.map(NodeId::get),
            };
            self.examples.insert(position, example);
        }
    }

    fn append_to(&self, summary: &mut String) {
        for (count, of_one, of_many) in [
            (self.new_leaders, "got a new leader", "got new leaders"),
            (self.offline, "has no leader", "have no leader"),
        ] {
            if count > 0 {
                let what = if count == 1 { of_one } else { of_many };
                // Writing to a string can't fail.
                let _ = write!(summary, "; {} {what}", partitions(count));
            }
        }
    }
}
