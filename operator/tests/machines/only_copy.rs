//! A person marks the volume of a node that serves the only copy of a partition.

use chronik_operator::crd::READY;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::DeleteParams;

use super::{CLUSTER_NAME, MachineTest, VolumeAccess, ids, is_ready};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Kubernetes and the programs of this build: tests/k8s/run"]
async fn the_only_copy_of_a_partition_is_deleted_only_if_a_person_accepts_that() {
    let zones = ["north", "south", "west"];
    let Some(test) = MachineTest::start(&zones, 3, VolumeAccess::AllMachines).await else {
        return;
    };
    let create = [
        "topic",
        "create",
        "single",
        "--partitions",
        "1",
        "--replication-factor",
        "1",
    ];
    test.environment.chronik(&create).await;
    let node = ids(&test.partitions("single").await[0], "replicas")[0];
    let claim = test.claim_uid(node).await;

    test.annotate_pod(node, "chronik.io/replace-volume").await;
    test.namespace
        .await_stalled(CLUSTER_NAME, "VolumeNeeded")
        .await;
    await_ready_message(&test, "single:0").await;

    // The mark has reached the claim once no operation is left. It outlasts the pod.
    let (pods, name) = (test.namespace.api::<Pod>(), test.environment.pod(node));
    let former = test.pod(node).await.uid();
    pods.delete(&name, &DeleteParams::default())
        .await
        .expect("deleted");
    let is_back = |pod: Option<&Pod>| pod.is_some_and(|it| it.uid() != former && is_ready(it));
    test.namespace.wait(&name, "back", is_back).await;
    assert_eq!(test.claim_uid(node).await, claim);

    test.annotate_pod(node, "chronik.io/accept-data-loss").await;
    test.namespace
        .await_stalled(CLUSTER_NAME, "PartitionsOffline")
        .await;
    await_ready_message(&test, "chronik cluster elect --unclean single:0").await;
    assert_ne!(test.claim_uid(node).await, claim);

    test.administer(&["cluster", "elect", "--unclean", "single:0"])
        .await;
    test.await_settled().await;
    test.end().await;
}

/// Waits until no operation is left, and `kubectl get` shows this text.
async fn await_ready_message(test: &MachineTest, text: &str) {
    test.until(&format!("the condition Ready has {text}"), async || {
        let status = test.cluster().await.status.expect("a status");
        let mut conditions = status.conditions.iter();
        status.operation.is_none()
            && conditions
                .any(|it| it.type_ == READY && it.status == "False" && it.message.contains(text))
    })
    .await;
}
