//! A machine is lost. The cluster serves on, and the node comes back on another machine.

use super::{MachineTest, VolumeAccess, ids};
use crate::fixture::load::{Load, TOPIC};

/// How many records must be written while the machine is lost, and after the node is back.
const RECORDS: u64 = 500;
/// The node whose machine is lost.
const NODE: u8 = 1;
/// One more zone than nodes, so that a machine is free.
const ZONES: [&str; 4] = ["north", "south", "west", "south"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Kubernetes and the programs of this build: tests/k8s/run"]
async fn a_node_moves_with_its_volume_when_its_machine_is_out_of_service() {
    let Some(test) = MachineTest::start(&ZONES, 3, VolumeAccess::AllMachines).await else {
        return;
    };
    let load = test.start_load().await;
    let claim = test.claim_uid(NODE).await;
    let lost = lose_machine(&test, &load).await;
    test.machines.take_out_of_service(&lost).await;
    await_return(&test, &load, &lost).await;
    assert_eq!(test.claim_uid(NODE).await, claim, "the node has its volume");
    end(test, load).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Kubernetes and the programs of this build: tests/k8s/run"]
async fn a_lost_local_volume_is_replaced_and_its_replicas_are_copied() {
    let Some(test) = MachineTest::start(&ZONES, 3, VolumeAccess::OneMachine).await else {
        return;
    };
    let load = test.start_load().await;
    let claim = test.claim_uid(NODE).await;
    let lost = lose_machine(&test, &load).await;
    test.annotate_pod(NODE, "chronik.io/replace-volume").await;
    test.machines.delete(&lost).await;
    await_return(&test, &load, &lost).await;
    assert_ne!(
        test.claim_uid(NODE).await,
        claim,
        "the node has a new volume"
    );
    end(test, load).await;
}

/// Loses the machine of [`NODE`], and waits until its pod is being deleted. Returns the machine.
async fn lose_machine(test: &MachineTest, load: &Load) -> String {
    let machine = test.machine_of(NODE).await;
    test.machines.lose(&machine);
    load.await_records(RECORDS).await;
    test.until("the status names the node", async || {
        let status = test.cluster().await.status.expect("a status");
        let is_named = |text: &str| text.contains(&format!("node {NODE}"));
        status
            .nodes
            .iter()
            .any(|it| it.node_id == i32::from(NODE) && !it.ready)
            && status.conditions.iter().any(|it| is_named(&it.message))
    })
    .await;
    test.until("the machine is not ready", async || {
        !test.machines.is_ready(&machine).await
    })
    .await;
    test.until("the pod is being deleted", async || {
        test.pod(NODE).await.metadata.deletion_timestamp.is_some()
    })
    .await;
    machine
}

/// Waits until the node is back on another machine with all its replicas.
async fn await_return(test: &MachineTest, load: &Load, lost: &str) {
    test.await_moved(NODE, lost).await;
    test.await_settled().await;
    load.await_records(RECORDS).await;
    for partition in test.partitions(TOPIC).await {
        assert_eq!(ids(&partition, "isr").len(), 3, "{partition}");
    }
}

/// Checks all records.
async fn end(test: MachineTest, load: Load) {
    let report = load.verify().await;
    println!(
        "{} records, the longest pause {} ms",
        report.acked, report.longest_pause_ms
    );
    test.end().await;
}
