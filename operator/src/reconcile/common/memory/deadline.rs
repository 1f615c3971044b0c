//! Reports an operation as `Stalled` if it makes no progress for too long, as Kubernetes does for a
//! Deployment after its `progressDeadlineSeconds`.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::crd::{ChronikCluster, STALLED};
use crate::lifecycle::{Operation, Problem};

/// Deployments have the same reason.
const REASON: &str = "ProgressDeadlineExceeded";
/// For operations that wait until nodes start, stop or answer.
const DEADLINE: SignedDuration = SignedDuration::from_mins(10);
/// For operations that copy replicas. The number of replicas left changes only when a whole one is
/// copied.
const COPY_DEADLINE: SignedDuration = SignedDuration::from_hours(1);

/// The last progress of the operation under way.
///
/// A change of its message does not count as progress: while an eviction is refused, the message alternates
/// between the eviction and the next stop grant.
#[derive(Debug, Clone)]
pub(crate) struct Progress {
    /// The generation of the spec. A new spec starts a new operation.
    generation: Option<i64>,
    kind: &'static str,
    done: Option<(usize, usize)>,
    /// The lowest number of replicas that were left to copy.
    to_copy: Option<u32>,
    /// When one of these fields changed.
    at: Timestamp,
}

impl Progress {
    fn new(cluster: &ChronikCluster, operation: &Operation, at: Timestamp) -> Self {
        Self {
            generation: cluster.metadata.generation,
            kind: operation.kind,
            done: operation.progress,
            to_copy: operation.to_copy,
            at,
        }
    }

    fn update(&mut self, cluster: &ChronikCluster, operation: &Operation, now: Timestamp) {
        let latest = Self::new(cluster, operation, now);
        let is_same = (self.generation, self.kind, self.done)
            == (latest.generation, latest.kind, latest.done);
        if !is_same {
            *self = latest;
            return;
        }
        // An operation that no longer reports replicas to copy has none left.
        let left = latest.to_copy.or(self.to_copy.map(|_| 0));
        if left.is_some_and(|left| self.to_copy.is_none_or(|fewest| left < fewest)) {
            (self.to_copy, self.at) = (left, now);
        }
    }
}

/// The problem that an operation has made no progress for too long. A restarted operator learns
/// from the status that it was already reported.
pub(crate) fn exceeded(
    last: &mut Option<Progress>,
    operation: Option<&Operation>,
    cluster: &ChronikCluster,
    now: Timestamp,
) -> Option<Problem> {
    let Some(operation) = operation else {
        *last = None;
        return None;
    };
    let last = last.get_or_insert_with(|| {
        let at = if is_already_reported(cluster, operation) {
            now - COPY_DEADLINE
        } else {
            now
        };
        Progress::new(cluster, operation, at)
    });
    last.update(cluster, operation, now);
    let deadline = if operation.to_copy.is_some() {
        COPY_DEADLINE
    } else {
        DEADLINE
    };
    (now.duration_since(last.at) >= deadline).then(|| Problem {
        reason: REASON,
        message: format!(
            "No progress for {} minutes. Current step: {}. Check the pods with `kubectl describe pod` and `kubectl logs`. \
             If a pod is missing, `kubectl describe statefulset` says why.",
            deadline.as_mins(),
            operation.step
        ),
    })
}

fn is_already_reported(cluster: &ChronikCluster, operation: &Operation) -> bool {
    let Some(status) = &cluster.status else {
        return false;
    };
    let is_same = status.operation.as_ref().is_some_and(|before| {
        before.kind == operation.kind && before.progress == operation.progress_text()
    });
    is_same && reported(cluster, REASON).is_some()
}

/// The condition `Stalled`, if the status says that the current spec is stalled for this reason.
pub(crate) fn reported<'a>(cluster: &'a ChronikCluster, reason: &str) -> Option<&'a Condition> {
    let is_stalled =
        |it: &&Condition| it.type_ == STALLED && it.status == "True" && it.reason == reason;
    let status = cluster.status.as_ref();
    let status = status.filter(|it| it.observed_generation == cluster.metadata.generation)?;
    status.conditions.iter().find(is_stalled)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::crd::{ChronikClusterSpec, ChronikClusterStatus, OperationStatus};
    use crate::decode::decode;

    fn cluster() -> ChronikCluster {
        let spec = serde_json::json!({ "pools": [] });
        let spec: ChronikClusterSpec = decode(&spec).expect("a spec");
        ChronikCluster::new("events", spec)
    }

    /// A roll that has replaced one of three pods.
    fn roll(step: &str) -> Operation {
        Operation {
            kind: "Roll",
            step: step.to_owned(),
            progress: Some((1, 3)),
            ..Operation::default()
        }
    }

    fn after(minutes: i64) -> Timestamp {
        Timestamp::UNIX_EPOCH + SignedDuration::from_mins(minutes)
    }

    #[test]
    fn an_operation_without_progress_is_stalled_after_a_time() {
        let (mut last, cluster) = (None, cluster());
        let mut reconcile = |operation: Option<&Operation>, minutes| {
            exceeded(&mut last, operation, &cluster, after(minutes))
        };
        let first = roll("Waiting until node 2 is ready");
        let second = Operation {
            progress: Some((2, 3)),
            ..roll("Evicting c-main-1")
        };
        assert_eq!(reconcile(Some(&first), 0), None);
        assert_eq!(reconcile(Some(&first), 9), None);
        let problem = reconcile(Some(&first), 10).expect("it is stalled");
        for part in [first.step.as_str(), "kubectl describe statefulset"] {
            assert!(problem.message.contains(part), "{}", problem.message);
        }
        assert_eq!(
            reconcile(Some(&second), 11),
            None,
            "the operation has made progress"
        );
        assert_eq!(reconcile(None, 12), None);
        assert_eq!(
            reconcile(Some(&second), 22),
            None,
            "another operation has started"
        );
    }

    /// An unused grant expires after five minutes. A new grant does not count as progress.
    #[test]
    fn an_eviction_that_is_refused_for_two_grants_is_stalled() {
        let (mut last, cluster) = (None, cluster());
        let preparing = roll("Preparing node 1 to stop");
        let evicting = roll("Evicting c-main-1: the disruption budget does not allow it");
        let stalled = (0..=10).filter(|minute| {
            let operation = if minute % 5 == 0 {
                &preparing
            } else {
                &evicting
            };
            exceeded(&mut last, Some(operation), &cluster, after(*minute)).is_some()
        });
        assert_eq!(stalled.collect::<Vec<_>>(), [10]);
    }

    #[test]
    fn copying_takes_long_and_each_replica_is_progress() {
        let (mut last, cluster) = (None, cluster());
        let mut is_stalled = |to_copy, minutes| {
            let operation = Operation {
                to_copy,
                ..roll("Waiting until all replicas are in sync")
            };
            exceeded(&mut last, Some(&operation), &cluster, after(minutes)).is_some()
        };
        assert!(!is_stalled(Some(2), 0));
        assert!(!is_stalled(Some(2), 59));
        assert!(is_stalled(Some(2), 60));
        assert!(!is_stalled(Some(1), 61), "one replica is copied");
        assert!(!is_stalled(Some(2), 120), "another replica lags");
        assert!(
            is_stalled(Some(1), 121),
            "there are still as many replicas left as before"
        );
        assert!(!is_stalled(None, 122), "all replicas are copied");
        assert!(is_stalled(None, 132));
    }

    #[test]
    fn another_operator_goes_on_reporting_it() {
        let operation = roll("Waiting until node 2 is ready");
        let mut cluster = cluster();
        cluster.status = Some(ChronikClusterStatus {
            conditions: vec![Condition {
                last_transition_time: Time(after(0)),
                message: String::new(),
                observed_generation: None,
                reason: REASON.to_owned(),
                status: "True".to_owned(),
                type_: STALLED.to_owned(),
            }],
            operation: Some(OperationStatus {
                kind: operation.kind.to_owned(),
                step: "Evicting c-main-2".to_owned(),
                progress: Some("1/3".to_owned()),
                ..OperationStatus::default()
            }),
            ..ChronikClusterStatus::default()
        });
        let is_stalled = |cluster: &ChronikCluster| {
            exceeded(&mut None, Some(&operation), cluster, after(0)).is_some()
        };
        assert!(is_stalled(&cluster));
        cluster.metadata.generation = Some(2);
        assert!(!is_stalled(&cluster), "the spec has changed");
    }
}
