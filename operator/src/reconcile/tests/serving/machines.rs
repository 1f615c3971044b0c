//! The machine of node 2 dies, is drained or is deleted.

use jiff::SignedDuration;
use serde_json::{Value, json};

use super::Fixture;
use super::reclaim_policy::{VOLUMES, bind};
use crate::names;
use crate::reconcile::tests::listeners::change;
use crate::reconcile::tests::reconciler::condition;

const CLAIMS: &str = "persistentvolumeclaims";
const POD: &str = "events-main-2";
const CLAIM: &str = "data-events-main-2";
const HOSTNAME: &str = "kubernetes.io/hostname";
const DIED: &str = "2026-03-01T10:00:00Z";

fn healing() -> Value {
    json!({ "replaceLostVolumes": true })
}

/// Machine `m2`, whose host name is not its name.
fn machine(ready: &str) -> Value {
    json!({
        "metadata": { "name": "m2", "labels": { HOSTNAME: "host-2" }, "creationTimestamp": "2026-01-01T00:00:00Z" },
        "status": { "conditions": [{ "type": "Ready", "status": ready, "lastTransitionTime": DIED }] },
    })
}

/// Node 2 serves on `m2`, and its volume is bound to the machines with this label.
async fn start(spec: Value, label: &str, value: &str) -> Fixture {
    let fixture = Fixture::start(spec).await;
    let server = &fixture.server;
    let term =
        json!({ "matchExpressions": [{ "key": label, "operator": "In", "values": [value] }] });
    let affinity = json!({ "required": { "nodeSelectorTerms": [term] } });
    bind(server, 2, "Delete");
    change(server, VOLUMES, "pv-2", |it| {
        it["spec"]["nodeAffinity"] = affinity.clone();
        it["metadata"]["creationTimestamp"] = json!("2026-02-01T00:00:00Z");
    });
    server.put("nodes", machine("True"));
    change(server, CLAIMS, CLAIM, |it| {
        it["metadata"]["creationTimestamp"] = json!("2026-02-01T00:00:00Z");
    });
    change(server, "pods", POD, |it| {
        it["spec"]["nodeName"] = json!("m2");
    });
    fixture
}

/// The pod of node 2 is pending, and the machine with its local volume is cordoned.
async fn with_drained_machine(spec: Value) -> Fixture {
    let fixture = start(spec, HOSTNAME, "host-2").await;
    change(&fixture.server, "nodes", "m2", |it| {
        it["spec"]["unschedulable"] = json!(true);
    });
    fixture.make_pending();
    fixture
}

pub(super) async fn with_deleted_machine(spec: Value) -> Fixture {
    let fixture = with_drained_machine(spec).await;
    fixture.server.delete("nodes", "m2");
    fixture.operator.settle().await;
    fixture
}

impl Fixture {
    fn make_pending(&self) {
        change(&self.server, "pods", POD, |it| {
            it["spec"]["nodeName"] = Value::Null;
            let scheduled = json!({ "type": "PodScheduled", "status": "False", "message": "0/3 nodes are available." });
            it["status"] = json!({ "phase": "Pending", "conditions": [scheduled] });
        });
        self.brokers().nodes[2].fenced = true;
    }

    /// As Kubernetes leaves the pod of a machine that is silent.
    fn power_off(&self) {
        self.server.put("nodes", machine("Unknown"));
        change(&self.server, "pods", POD, |it| {
            it["status"]["conditions"] = json!([
                { "type": "Ready", "status": "False", "lastTransitionTime": DIED },
                { "type": "ContainersReady", "status": "True" },
            ]);
        });
        self.brokers().nodes[2].fenced = true;
    }

    fn take_only_copy_offline(&self) {
        let mut brokers = self.brokers();
        (brokers.offline, brokers.replicas_of_offline) = (vec![7], vec![2]);
    }

    async fn annotate_pending_pod(&self, annotation: &str) {
        change(&self.server, "pods", POD, |it| {
            it["metadata"]["annotations"][annotation] = json!("true");
        });
        self.operator.settle().await;
    }

    /// Reconciles, and again when a machine has had its default time to return.
    async fn await_machine(&self) {
        self.await_minutes(15).await;
    }

    async fn await_minutes(&self, minutes: i64) {
        self.operator.settle().await;
        let memory = self.operator.context().memory("default", "events");
        for since in memory.lock().await.machines.missing_since.values_mut() {
            *since -= SignedDuration::from_mins(minutes);
        }
        self.operator.settle().await;
    }

    fn has_volume(&self) -> bool {
        self.server.get(CLAIMS, CLAIM).is_some()
    }

    #[track_caller]
    fn assert_says(&self, kind: &str, parts: &[&str]) {
        let condition = condition(&self.server, kind);
        let message = condition["message"].as_str().expect("a message");
        for part in parts {
            assert!(message.contains(part), "{part:?} is not in {message:?}");
        }
    }
}

#[tokio::test]
async fn a_dead_machine_is_named_with_the_step_that_frees_its_pod() {
    for may_read_nodes in [true, false] {
        let fixture = start(healing(), names::ZONE, "south").await;
        if !may_read_nodes {
            fixture.server.forbid("nodes");
        }
        fixture.power_off();
        fixture.await_machine().await;
        let advice = format!(
            "Machine m2 has been unreachable since {DIED}. If it is off, delete its Node or taint it"
        );
        fixture.assert_says("Ready", &[&advice]);
        fixture.assert_says("Reconciling", &[&advice, names::OUT_OF_SERVICE, POD]);
        fixture.assert_no_writes().await;
    }
}

#[tokio::test]
async fn the_advice_for_a_local_volume_names_the_annotation_and_not_more_machines() {
    let fixture = with_drained_machine(json!({})).await;
    let assert_advice = async |cause: &str| {
        fixture.await_machine().await;
        fixture.assert_says("Reconciling", &[cause, "chronik.io/replace-volume=true"]);
        assert!(
            !fixture
                .status()
                .to_string()
                .contains("Add or free machines")
        );
        assert!(fixture.has_volume());
    };
    assert_advice("Machine m2 is cordoned").await;
    fixture.server.put("nodes", machine("True"));
    assert_advice("Only machine m2 has its local volume").await;
    fixture.server.put("nodes", machine("Unknown"));
    assert_advice("Machine m2 has been unreachable").await;
    fixture.server.delete("nodes", "m2");
    assert_advice("machine host-2 is gone").await;
}

#[tokio::test]
async fn the_volume_of_a_deleted_machine_is_replaced_after_a_while_by_any_operator() {
    let mut fixture = with_deleted_machine(healing()).await;
    fixture.assert_says(
        "Reconciling",
        &["time to return", "host-2 is gone", "restart its kubelet"],
    );
    fixture.restart_operator();
    fixture.operator.settle().await;
    assert!(fixture.has_volume());
    fixture.await_machine().await;
    assert!(!fixture.has_volume());
    assert_eq!(fixture.server.get("pods", POD), None);
    let event = format!(
        "Deleted the volume claim {CLAIM}, because machine host-2 with its local volume is gone."
    );
    assert!(fixture.events().contains(&event), "{:?}", fixture.events());

    fixture.start_pods(&[2]);
    fixture.brokers().nodes[2].fenced = false;
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("Ready"), "True Serving");
    fixture.assert_no_writes().await;
}

#[tokio::test]
async fn a_machine_that_exists_or_registers_again_keeps_its_volume() {
    let fixture = with_deleted_machine(healing()).await;
    let mut tainted = machine("Unknown");
    tainted["spec"]["taints"] = json!([{ "key": names::OUT_OF_SERVICE, "effect": "NoExecute" }]);
    for node in [machine("True"), machine("Unknown"), tainted] {
        fixture.server.put("nodes", node);
        fixture.await_machine().await;
        assert!(fixture.has_volume());
    }
    fixture.server.delete("nodes", "m2");
    fixture.operator.settle().await;
    assert!(fixture.has_volume(), "the time begins again");
    fixture.await_machine().await;
    assert!(!fixture.has_volume());
}

#[tokio::test]
async fn a_zonal_volume_without_a_machine_in_its_zone_is_kept() {
    let fixture = start(healing(), names::ZONE, "south").await;
    fixture.server.delete("nodes", "m2");
    fixture.make_pending();
    fixture.await_machine().await;
    assert!(fixture.has_volume());
    fixture.assert_says("Reconciling", &["Add or free machines"]);
}

#[tokio::test]
async fn a_new_machine_of_the_same_name_counts_only_if_it_cannot_mount_the_volume() {
    let fixture = start(healing(), HOSTNAME, "host-2").await;
    let server = &fixture.server;
    let set_sandbox = |status: &str| {
        change(server, "pods", POD, |it| {
            let sandbox = json!({ "type": "PodReadyToStartContainers", "status": status });
            it["status"] = json!({ "phase": "Pending", "conditions": [sandbox] });
        });
    };
    let report_failure = |volume: &str, why: &str| {
        let pod = server.get("pods", POD).expect("the pod");
        let event = json!({
            "metadata": { "name": "mount" }, "reason": "FailedMount", "regarding": { "uid": pod["metadata"]["uid"] },
            "note": format!("MountVolume.NewMounter initialization failed for volume \"{volume}\" : {why}"),
        });
        server.put("events", event);
    };
    let fail_to_mount = |volume: &str| report_failure(volume, "path \"/mnt/a\" does not exist");
    let is_kept = async || {
        fixture.await_machine().await;
        fixture.has_volume()
    };
    fixture.brokers().nodes[2].fenced = true;
    set_sandbox("False");
    fail_to_mount("pv-2");
    assert!(is_kept().await, "it is the same machine");
    let absence = "machine m2 reports that the local volume of node 2 does not exist";
    fixture.assert_says("Reconciling", &[absence, "mounted", names::REPLACE_VOLUME]);
    change(server, "nodes", "m2", |it| {
        it["metadata"]["creationTimestamp"] = json!(DIED);
    });
    fail_to_mount("certificates");
    assert!(is_kept().await, "another volume is missing");
    for why in [
        "driver name topolvm.io not found in the list of registered CSI drivers",
        "code = Unavailable desc = dial unix /csi.sock: connect: no such file or directory",
        "code = DeadlineExceeded desc = context deadline exceeded",
    ] {
        report_failure("pv-2", why);
        assert!(is_kept().await, "only its driver fails: {why}");
    }
    fail_to_mount("pv-2");
    set_sandbox("True");
    assert!(is_kept().await, "the volume is mounted by now");
    set_sandbox("False");
    assert!(!is_kept().await);
}

#[tokio::test]
async fn an_operator_that_may_not_read_machines_or_volumes_says_so_and_replaces_nothing() {
    for forbidden in ["nodes", "persistentvolumes"] {
        let fixture = with_deleted_machine(healing()).await;
        fixture.server.forbid(forbidden);
        fixture.await_machine().await;
        assert!(fixture.has_volume());
        let refusal = format!("spec.replaceLostVolumes has no effect: {forbidden} is forbidden");
        fixture.assert_says("Reconciling", &[&refusal, names::REPLACE_VOLUME]);
        fixture.annotate_pending_pod(names::REPLACE_VOLUME).await;
        assert!(!fixture.has_volume());
    }
}

#[tokio::test]
async fn the_only_copy_on_a_deleted_machine_is_given_up_only_by_a_person() {
    let fixture = with_deleted_machine(healing()).await;
    fixture.take_only_copy_offline();
    fixture.await_machine().await;
    assert!(fixture.has_volume());
    assert_eq!(fixture.condition("Stalled"), "True VolumeNeeded");
    fixture.assert_says("Stalled", &["orders:7", names::REPLACE_VOLUME]);
    fixture.annotate_pending_pod(names::REPLACE_VOLUME).await;
    assert!(!fixture.has_volume());
}

#[tokio::test]
async fn the_only_copy_on_a_drained_machine_is_deleted_only_if_a_person_accepts_that() {
    let fixture = with_drained_machine(json!({})).await;
    fixture.take_only_copy_offline();
    fixture.annotate_pending_pod(names::REPLACE_VOLUME).await;
    assert!(fixture.has_volume(), "the only copy is deleted");
    assert_eq!(fixture.condition("Stalled"), "True VolumeNeeded");
    let parts = [
        "orders:7",
        "kubectl uncordon m2",
        "cordon the machine again",
        "--to NODES",
        names::ACCEPT_DATA_LOSS,
    ];
    fixture.assert_says("Stalled", &parts);

    fixture.server.fail_next_read("persistentvolumes", "pv-2");
    fixture.operator.reconcile().await;
    change(&fixture.server, "pods", POD, |it| {
        it["spec"]["nodeName"] = json!("m2");
        it["status"] = json!({ "phase": "Pending" });
    });
    fixture.operator.settle().await;
    assert!(fixture.has_volume(), "its pod is starting there again");
    fixture.annotate_pending_pod(names::ACCEPT_DATA_LOSS).await;
    assert!(!fixture.has_volume());
}

#[tokio::test]
async fn a_drained_volume_with_copies_elsewhere_or_a_broken_one_needs_no_second_annotation() {
    let drained = with_drained_machine(json!({})).await;
    drained.annotate_pending_pod(names::REPLACE_VOLUME).await;
    assert!(!drained.has_volume());

    let broken = with_drained_machine(json!({})).await;
    broken.take_only_copy_offline();
    change(&broken.server, "pods", POD, |it| {
        it["spec"]["nodeName"] = json!("m2");
        it["status"] = json!({ "phase": "Running" });
    });
    broken.annotate_pending_pod(names::REPLACE_VOLUME).await;
    assert!(!broken.has_volume());
}

#[tokio::test]
async fn a_replaced_volume_is_kept_until_its_replicas_are_copied() {
    for (policy, is_taken_over) in [("Retain", false), ("Delete", false), ("Delete", true)] {
        let spec = json!({ "replaceLostVolumes": true, "deletionPolicy": policy });
        let mut fixture = with_deleted_machine(spec).await;
        fixture.await_machine().await;
        assert!(!fixture.has_volume());
        fixture.start_pods(&[2]);
        fixture.brokers().nodes[2].fenced = false;
        fixture.brokers().nodes[2].out_of_sync = 1;
        fixture.restart_operator();
        fixture.operator.settle().await;
        assert_eq!(fixture.reclaim_policies(), ["Retain"]);

        if is_taken_over {
            change(&fixture.server, VOLUMES, "pv-2", |it| {
                it["spec"]["claimRef"]["uid"] = json!("rescue");
            });
        }
        fixture.brokers().nodes[2].out_of_sync = 0;
        fixture.operator.settle().await;
        let expected = if is_taken_over { "Retain" } else { "Delete" };
        assert_eq!(fixture.reclaim_policies(), [expected]);
    }
}

#[tokio::test]
async fn a_machine_has_a_quarter_of_an_hour_to_return_or_what_the_spec_says() {
    for (after, minutes) in [(json!(null), 15), (json!("1m"), 1), (json!("2h"), 120)] {
        let mut spec = healing();
        if !after.is_null() {
            spec["replaceLostVolumesAfter"] = after;
        }
        let fixture = with_deleted_machine(spec).await;
        fixture.await_minutes(minutes - 1).await;
        assert!(fixture.has_volume(), "{minutes}");
        fixture.await_minutes(1).await;
        assert!(!fixture.has_volume(), "{minutes}");
    }
}

/// Two Nodes were deleted by mistake, and their kubelets are restarted one after the other.
#[tokio::test]
async fn the_time_to_return_begins_when_an_outage_ends() {
    type Outage = fn(&Fixture, bool);
    let another_node: Outage = |it, is_down| it.brokers().nodes[1].fenced = is_down;
    let no_leader: Outage = |it, is_down| {
        change(&it.server, "pods", "events-main-0", |pod| {
            pod["status"]["podIP"] = json!((!is_down).then_some("127.0.0.1"));
        });
    };
    for outage in [another_node, no_leader] {
        let fixture = with_deleted_machine(healing()).await;
        outage(&fixture, true);
        fixture.await_machine().await;
        outage(&fixture, false);
        fixture.operator.settle().await;
        assert!(fixture.has_volume());
        fixture.await_machine().await;
        assert!(!fixture.has_volume());
    }
}
