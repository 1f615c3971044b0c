//! The conditions of a cluster: pure.
//!
//! They follow kstatus, which `kubectl wait` and GitOps tools rely on.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use super::listeners::ListenerReport;
use super::results::ReconcileResults;
use crate::admin::proto::DescribeClusterResponse;
use crate::crd::{
    ChronikClusterStatus, DATA_SAFE, LISTENERS_READY, READY, RECONCILING, SINGLE_NODE,
    SINGLE_REPLICA, STALLED,
};
use crate::lifecycle::{self, ClusterMetadata, ClusterState};
use crate::text::{count, first_names};

/// The longest message of `Ready`, in characters. `kubectl get` shows it in one line.
const MAX_READY_MESSAGE: usize = 160;
/// The reason of conditions until the nodes have started.
const STARTING: &str = "Starting";
/// The reason of conditions once all nodes of a suspended cluster have stopped. Jobs have a condition of this
/// name.
const SUSPENDED: &str = "Suspended";

/// A condition without its transition time, which depends on the former status.
pub(crate) struct NewCondition {
    pub(crate) kind: &'static str,
    pub(crate) status: &'static str,
    pub(crate) reason: String,
    pub(crate) message: String,
}

impl NewCondition {
    pub(crate) fn new(
        kind: &'static str,
        is_true: bool,
        reason: &str,
        message: impl Into<String>,
    ) -> Self {
        Self {
            kind,
            status: if is_true { "True" } else { "False" },
            reason: reason.to_owned(),
            message: message.into(),
        }
    }

    /// A condition that can't be determined.
    pub(crate) fn unknown(kind: &'static str, reason: &str, message: &str) -> Self {
        Self {
            status: "Unknown",
            ..Self::new(kind, false, reason, message)
        }
    }

    /// Keeps the former transition time unless the status of the condition has changed.
    pub(crate) fn with_transition_time(
        self,
        before: &ChronikClusterStatus,
        now: Timestamp,
    ) -> Condition {
        let unchanged = before
            .conditions
            .iter()
            .find(|it| it.type_ == self.kind && it.status == self.status);
        Condition {
            last_transition_time: unchanged.map_or(Time(now), |it| it.last_transition_time.clone()),
            message: self.message,
            observed_generation: None,
            reason: self.reason,
            status: self.status.to_owned(),
            type_: self.kind.to_owned(),
        }
    }
}

/// The conditions before the first reconciliation has ended.
pub(crate) fn first_conditions(now: Timestamp) -> Vec<Condition> {
    let message = "The operator begins to create the cluster.";
    let conditions = [
        NewCondition::unknown(READY, STARTING, message),
        NewCondition::new(RECONCILING, true, STARTING, message),
    ];
    let before = ChronikClusterStatus::default();
    conditions
        .map(|condition| condition.with_transition_time(&before, now))
        .into()
}

/// The conditions while the operator can't do anything for a cluster.
pub(crate) fn failed_conditions(
    before: &ChronikClusterStatus,
    reason: &str,
    message: &str,
    now: Timestamp,
) -> Vec<Condition> {
    let conditions = [
        NewCondition::new(READY, false, reason, one_line(message)),
        NewCondition::new(RECONCILING, false, reason, "The cluster is left as it is."),
        NewCondition::new(STALLED, true, reason, message),
        NewCondition::unknown(DATA_SAFE, reason, "The operator does not ask the brokers."),
    ];
    conditions
        .map(|condition| condition.with_transition_time(before, now))
        .into()
}

/// `ready` and `desired` are numbers of nodes.
pub(crate) fn conditions(
    results: &ReconcileResults,
    ready: usize,
    desired: usize,
) -> [NewCondition; 5] {
    let ReconcileResults {
        state,
        decision,
        recent_problem,
        listeners,
        responses,
        ..
    } = results;
    let ready = ready_condition(results, ready, desired);
    let problem = decision.problems.first();
    let reconciling = match (&decision.operation, recent_problem) {
        (Some(operation), recent) => {
            let cause = recent.iter().map(|it| format!(". {}", it.message));
            let message = format!("{}{}", operation.step, cause.collect::<String>());
            // In kstatus a resource that waits for a person is stalled, and not reconciling.
            NewCondition::new(RECONCILING, problem.is_none(), operation.kind, message)
        }
        (None, Some(recent)) => {
            let message = recent.message.clone();
            NewCondition::new(RECONCILING, problem.is_none(), recent.reason, message)
        }
        (None, None)
            if problem.is_none() && ready.status == "False" && ready.reason != SUSPENDED =>
        {
            let pending = listeners.as_ref().and_then(|it| it.pending.as_ref());
            match pending.filter(|it| it.reason == ready.reason) {
                Some(it) => NewCondition::new(RECONCILING, true, it.reason, it.message.clone()),
                None => NewCondition::new(RECONCILING, true, STARTING, "The nodes are starting."),
            }
        }
        (None, None) => {
            NewCondition::new(RECONCILING, false, "Settled", "No operation is under way.")
        }
    };
    let stalled = match problem {
        Some(problem) => NewCondition::new(STALLED, true, problem.reason, problem.message.clone()),
        None => NewCondition::new(
            STALLED,
            false,
            "Nothing",
            "No problem needs your attention.",
        ),
    };
    let data_safe = data_safe_condition(state.as_ref(), responses.cluster.as_ref());
    let listeners = listeners_condition(listeners.as_ref());
    [ready, reconciling, stalled, data_safe, listeners]
}

fn listeners_condition(report: Option<&ListenerReport>) -> NewCondition {
    let Some(report) = report else {
        return NewCondition::unknown(LISTENERS_READY, STARTING, "The cluster is not created yet.");
    };
    match &report.pending {
        Some(it) => NewCondition::new(LISTENERS_READY, false, it.reason, it.message.clone()),
        None => NewCondition::new(
            LISTENERS_READY,
            true,
            "Configured",
            "The listeners are as the spec says.",
        ),
    }
}

/// Its message fits in one line, and says why the cluster is not ready.
fn ready_condition(results: &ReconcileResults, ready: usize, desired: usize) -> NewCondition {
    let decision = &results.decision;
    let problem = decision.problems.first();
    let cause = problem.or(results.recent_problem.as_ref());
    let not_ready = |reason: &str, what: &str, otherwise: &str| {
        let why = cause.map_or(otherwise, |cause| &cause.message);
        let message = one_line(&format!("{what} {why}"));
        NewCondition::new(READY, false, reason, message)
    };
    let Some(state) = &results.state else {
        let reason = cause.map_or(STARTING, |cause| cause.reason);
        return not_ready(reason, "The cluster is not created yet.", "");
    };
    if state.suspended && cause.is_none() {
        if let Some(operation) = &decision.operation {
            return NewCondition::new(READY, false, operation.kind, one_line(&operation.step));
        }
        let message =
            "All nodes are stopped, and keep their data. To start them, set spec.suspend to false.";
        return NewCondition::new(READY, false, SUSPENDED, message);
    }
    if state.metadata.is_none() {
        let advice = "A majority of the voters must run.";
        return not_ready("NoLeader", "There is no Raft leader.", advice);
    }
    if ready < desired {
        let message = format!("{ready} of {} ready.", count(desired, "node"));
        return not_ready("NodesMissing", &message, "");
    }
    // In kstatus a resource is not ready while it is being changed.
    if let Some(operation) = &decision.operation {
        return NewCondition::new(READY, false, operation.kind, one_line(&operation.step));
    }
    let pending = results
        .listeners
        .as_ref()
        .and_then(|it| it.pending.as_ref());
    if let Some(problem) = problem.or(pending) {
        return NewCondition::new(READY, false, problem.reason, one_line(&problem.message));
    }
    let message = format!("{} ready.", count(desired, "node"));
    NewCondition::new(READY, true, "Serving", message)
}

/// The text without line breaks, and cut if it is long.
fn one_line(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match text.char_indices().nth(MAX_READY_MESSAGE) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

fn data_safe_condition(
    state: Option<&ClusterState>,
    cluster: Option<&DescribeClusterResponse>,
) -> NewCondition {
    let Some(metadata) = state.and_then(|state| state.metadata.as_ref()) else {
        if state.is_some_and(|state| state.suspended) {
            let message = "The nodes are stopped, and report nothing.";
            return NewCondition::unknown(DATA_SAFE, SUSPENDED, message);
        }
        let message = "There is no Raft leader to report the state of the partitions.";
        return NewCondition::unknown(DATA_SAFE, "NoLeader", message);
    };
    let mut condition = partitions_condition(metadata);
    if let Some((reason, sentences)) = cluster.and_then(unreplicated_topics) {
        let message = format!("{} {sentences}", condition.message);
        // Replicas that are missing now matter more, and people wait for that to end.
        let is_in_sync = condition.status == "True";
        let reason = if is_in_sync {
            reason
        } else {
            &condition.reason
        };
        condition = NewCondition::new(DATA_SAFE, false, reason, message);
    }
    // A degraded node leaves the ISRs, so it explains why replicas are not in sync.
    let degraded = metadata.degraded.iter();
    let sentences = degraded.map(|(node, why)| format!(" Node {node} is degraded: {why}."));
    condition.message.extend(sentences);
    let note = state.and_then(lifecycle::eviction_note);
    condition.message.extend(note.map(|it| format!(" {it}")));
    condition
}

/// The reason and the message for topics that would not survive the loss of one volume. No step depends on them.
fn unreplicated_topics(cluster: &DescribeClusterResponse) -> Option<(&'static str, String)> {
    let topics = cluster.unreplicated_topics.as_ref()?;
    let (reason, advice) = match cluster.nodes.len().min(3) {
        0 | 1 => (SINGLE_NODE, "More replicas need more nodes.".to_owned()),
        replicas => (
            SINGLE_REPLICA,
            format!(
                "Run `chronik topic reassign TOPIC -r {replicas}`, or set replicas in the topic's ChronikTopic."
            ),
        ),
    };
    let message = format!(
        "{} with one replica would not survive the loss of a volume: {}. {advice}",
        count(topics.total, "topic"),
        first_names(&topics.names, topics.total as usize)
    );
    Some((reason, message))
}

fn partitions_condition(metadata: &ClusterMetadata) -> NewCondition {
    if metadata.offline > 0 {
        let partitions = count(metadata.offline, "partition");
        let message = match &metadata.leaderless[..] {
            [] => format!("{partitions} without a leader."),
            listed => {
                let names =
                    first_names(listed.iter().map(|it| &it.name), metadata.offline as usize);
                format!("{partitions} without a leader: {names}.")
            }
        };
        return NewCondition::new(DATA_SAFE, false, "PartitionsOffline", message);
    }
    if metadata.under_replicated > 0 {
        let partitions = count(metadata.under_replicated, "partition");
        let message = format!("{partitions} without all replicas in sync.");
        return NewCondition::new(DATA_SAFE, false, "UnderReplicated", message);
    }
    let message = "All replicas of all partitions are in sync.";
    NewCondition::new(DATA_SAFE, true, "InSync", message)
}
