//! Transient problems, such as a failed image pull. They set `Stalled` only if they last.
//! Until then `Reconciling` has their message.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::deadline::reported;
use crate::crd::ChronikCluster;
use crate::lifecycle::{
    MACHINE_CORDONED, MACHINE_DOWN, POD_CANNOT_START, Problem, VOLUME_LOST, VOLUME_OFFLINE,
};
use crate::reconcile::common::reasons::{
    CLOUD_IDENTITY_MISSING, FAILED_CREATE, FAILED_SCHEDULING, FORMER_OBJECT, RESTORE_FAILED,
};

/// A problem that is absent for this long is over. A broker in a crash loop runs for a
/// few seconds in between.
const ABSENCE: SignedDuration = SignedDuration::from_mins(1);

/// How long a problem may last before it is `Stalled`. `None` if it is not transient.
fn grace_period(reason: &str) -> Option<SignedDuration> {
    match reason {
        // Kubernetes retries after a few seconds, and a disk that has stalled may answer again. The next pod may
        // get its identity. A machine may restart, and its kubelet register again.
        POD_CANNOT_START
        | RESTORE_FAILED
        | FAILED_CREATE
        | FORMER_OBJECT
        | VOLUME_OFFLINE
        | CLOUD_IDENTITY_MISSING
        | MACHINE_DOWN
        | VOLUME_LOST => Some(SignedDuration::from_mins(1)),
        // An autoscaler may add a machine, and a drained one may be uncordoned after its maintenance.
        FAILED_SCHEDULING | MACHINE_CORDONED => Some(SignedDuration::from_mins(10)),
        _ => None,
    }
}

/// The transient problems of a cluster.
#[derive(Debug, Default)]
pub(crate) struct TransientProblems {
    /// The generation of the spec. A new spec may solve the problems.
    generation: Option<i64>,
    /// When problems were seen first and last, by reason.
    seen: BTreeMap<&'static str, (Timestamp, Timestamp)>,
}

impl TransientProblems {
    /// Removes from `problems` those that are still in their grace period. Returns the first of them.
    pub(crate) fn take_recent(
        &mut self,
        problems: &mut Vec<Problem>,
        cluster: &ChronikCluster,
        now: Timestamp,
    ) -> Option<Problem> {
        if self.generation != cluster.metadata.generation {
            self.generation = cluster.metadata.generation;
            self.seen.clear();
        }
        self.seen
            .retain(|_, (_, last)| now.duration_since(*last) < ABSENCE);
        let mut recent = None;
        problems.retain(|problem| {
            let Some(period) = grace_period(problem.reason) else {
                return true;
            };
            let (first, last) = self.seen.entry(problem.reason).or_insert_with(|| {
                // Another operator may have waited already.
                let is_old = reported(cluster, problem.reason).is_some();
                (if is_old { now - period } else { now }, now)
            });
            *last = now;
            let is_recent = now.duration_since(*first) < period;
            if is_recent {
                recent.get_or_insert_with(|| problem.clone());
            }
            !is_recent
        });
        recent
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::decode::decode;

    fn cluster(generation: i64) -> ChronikCluster {
        let cluster = json!({
            "metadata": { "name": "events", "generation": generation }, "spec": { "pools": [] },
        });
        decode(&cluster).expect("a cluster")
    }

    /// Whether a problem is `Stalled`, for each time in seconds at which it is observed.
    fn stalled(reason: &'static str, times: &[i64], cluster: &ChronikCluster) -> Vec<bool> {
        let mut seen = TransientProblems::default();
        let mut is_stalled = |seconds: &i64| {
            let message = "failed to pull the image".to_owned();
            let mut problems = vec![Problem { reason, message }];
            let now = Timestamp::UNIX_EPOCH + SignedDuration::from_secs(*seconds);
            let recent = seen.take_recent(&mut problems, cluster, now);
            assert_ne!(recent.is_some(), !problems.is_empty(), "it is in one place");
            recent.is_none()
        };
        times.iter().map(&mut is_stalled).collect()
    }

    #[test]
    fn a_problem_that_may_pass_is_stalled_only_if_it_lasts() {
        let reason = "PodCannotStart";
        assert_eq!(
            stalled(reason, &[0, 30, 59, 60], &cluster(1)),
            [false, false, false, true]
        );
        let crashes = stalled(reason, &[0, 20, 70], &cluster(1));
        assert_eq!(crashes, [false, false, true], "it runs in between");
        let hiccups = stalled(reason, &[0, 60, 120], &cluster(1));
        assert_eq!(hiccups, [false; 3], "each pull succeeds in the end");
        assert_eq!(
            stalled(FAILED_SCHEDULING, &[0, 40, 80], &cluster(1)),
            [false; 3],
            "an autoscaler needs minutes"
        );
        assert_eq!(stalled("ForeignObject", &[0], &cluster(1)), [true]);
    }

    #[test]
    fn another_operator_goes_on_reporting_it_until_the_spec_changes() {
        let mut cluster = cluster(1);
        let condition = json!({
            "type": "Stalled", "status": "True", "reason": "PodCannotStart", "message": "",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        let status = json!({ "observedGeneration": 1, "conditions": [condition] });
        cluster.status = serde_json::from_value(status).expect("a status");
        assert_eq!(stalled("PodCannotStart", &[0], &cluster), [true]);
        cluster.metadata.generation = Some(2);
        assert_eq!(stalled("PodCannotStart", &[0], &cluster), [false]);
    }
}
