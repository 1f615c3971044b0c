//! What is as it should be is not written again, and what was refused is not tried all the time.

use serde_json::json;

use super::change_spec;
use super::reconciler::settled_cluster;

/// The operator reconciles a cluster at most once a second, unless something changes.
const RECONCILIATIONS_PER_MINUTE: usize = 60;

#[tokio::test]
async fn a_settled_cluster_causes_no_writes() {
    let (server, operator) = settled_cluster().await;
    let before = server.writes();
    for _ in 0..RECONCILIATIONS_PER_MINUTE {
        operator.reconcile().await;
    }
    assert_eq!(server.writes()[before.len()..], [""; 0]);
}

#[tokio::test]
async fn a_refused_step_is_not_repeated_each_second() {
    let (server, operator) = settled_cluster().await;
    server.protect("pods", "events-main-0");
    change_spec(&server, &json!({ "image": "chronik:2" }));
    operator.settle().await;
    let writes = server.writes();
    let deletions = writes
        .iter()
        .filter(|it| *it == "DELETE pods/events-main-0");
    assert_eq!(deletions.count(), 1, "{writes:#?}");
}
