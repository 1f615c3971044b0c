//! The timeline of changes to the metadata.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What a metadata command has changed. Commands that do the same to one partition after another
/// make one event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The Raft index of its first command, which orders events on all nodes alike.
    pub index: u64,
    /// The Raft index of its last command.
    pub last_index: u64,
    pub time_ms: i64,
    pub kind: EventKind,
    pub severity: Severity,
    /// Such as "Node 2 was fenced; 41 partitions got new leaders". It names no topic but `topic`.
    pub summary: String,
    /// The node that it is about.
    pub node: Option<i32>,
    /// The topic that it is about.
    pub topic: Option<String>,
    /// The number of partitions that it has changed.
    pub partitions: u32,
    /// The first 8 of them.
    pub examples: Vec<LeaderChange>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    ControllerElected,
    NodeStarted,
    NodeFenced,
    NodeUnfenced,
    NodeStopping,
    NodeRemoved,
    Degradation,
    ReplicasOffline,
    IsrShrunk,
    IsrExpanded,
    LeadersElected,
    ReassignmentStarted,
    ReassignmentEnded,
    Drain,
    Membership,
    Topic,
    Settings,
    Access,
    Upgrade,
    Backup,
    /// A kind that only a later release knows.
    #[serde(other)]
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    Info,
    /// Redundancy was lost.
    Warning,
    /// Partitions have no leader, or records may be lost.
    Critical,
}

/// A partition that an event has changed. Its leader may be the same as before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderChange {
    pub topic: String,
    pub partition: i32,
    pub old_leader: Option<i32>,
    pub new_leader: Option<i32>,
}

/// Makes one timeline of those of all nodes, the newest event first. Of the reports of an event, the
/// earliest counts, because a node that was behind has applied the command late.
pub(crate) fn merge_events(mut events: Vec<Event>, limit: usize) -> Vec<Event> {
    events.sort_by_key(|event| (event.index, event.time_ms));
    let mut reported_up_to = BTreeMap::new();
    events.retain(|event| {
        let key = (event.kind, event.node);
        let is_new = reported_up_to.get(&key) < Some(&event.index);
        if is_new {
            reported_up_to.insert(key, event.last_index);
        }
        is_new
    });
    events.reverse();
    events.truncate(limit);
    events
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_appears_once_with_its_earliest_time() {
        let event = |kind, index, last_index, time_ms| Event {
            index,
            last_index,
            time_ms,
            kind,
            severity: Severity::Info,
            summary: String::new(),
            node: Some(2),
            topic: None,
            partitions: 0,
            examples: Vec::new(),
        };
        let fenced = event(EventKind::NodeFenced, 5, 5, 100);
        let rejoined = event(EventKind::IsrExpanded, 7, 20, 300);
        let again = event(EventKind::NodeFenced, 21, 21, 400);
        let reports = vec![
            event(EventKind::NodeFenced, 5, 5, 250),
            // Of a node that started in the middle of it.
            event(EventKind::IsrExpanded, 12, 20, 310),
            again.clone(),
            fenced.clone(),
            rejoined.clone(),
        ];
        assert_eq!(
            merge_events(reports.clone(), 1),
            std::slice::from_ref(&again)
        );
        assert_eq!(merge_events(reports, 9), [again, rejoined, fenced]);
    }
}
