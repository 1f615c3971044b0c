//! Looks up the machines of pods that don't serve, and those of their local volumes. A cluster whose pods are
//! all ready causes no request.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, PersistentVolume, PersistentVolumeClaim, Pod, PodCondition,
};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt};

use super::claims::pod_of_claim;
use super::dereference::ObservedObjects;
use super::pods::{is_newer, pod_volumes};
use crate::crd::duration_ms;
use crate::lifecycle::{self, ClusterState, Machine, MachineState};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError, explanation, is_refusal};
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::memory::machines::Machines;

/// A machine is gone once it has been missing for this long, unless the spec says otherwise. A kubelet whose Node
/// was deleted registers again only when it restarts, which takes a person.
const DEFAULT_GRACE: Duration = Duration::from_mins(15);
/// How many pods are looked into at once.
const CONCURRENCY: usize = 16;
/// How the kubelet and the drivers say that a volume is not on a machine, in lower case. Other failures say nothing
/// about its data: a driver may still be starting on a machine that has registered again.
const ABSENCE: [&str; 4] = [
    "does not exist",
    "no such",
    "is not a directory",
    "code = notfound",
];

/// Replaces `memory.machines`.
pub(crate) async fn observe(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    now: Timestamp,
) -> Result<(), ReconcileError> {
    let mut pods: Vec<&Pod> = observed.pods.iter().map(AsRef::as_ref).collect();
    pods.retain(|pod| pod.metadata.deletion_timestamp.is_some() || !has(pod, "Ready", "True"));
    let mut found = Machines::default();
    for chunk in pods.chunks(CONCURRENCY) {
        let mut lookups = Vec::new();
        for pod in chunk {
            lookups.push(look_up(&context.client, observed, pod));
        }
        for part in try_join_all(lookups).await? {
            found.of_pods.extend(part.of_pods);
            found.of_claims.extend(part.of_claims);
            found.refusals.extend(part.refusals);
        }
    }
    found.missing_since = missing_since(observed, &found, &memory.machines, now);
    let grace = observed.cluster.spec.replace_lost_volumes_after.as_deref();
    let grace = grace
        .and_then(duration_ms)
        .map_or(DEFAULT_GRACE, Duration::from_millis);
    for (uid, since) in &found.missing_since {
        if let Some(machine) = found.of_claims.get_mut(uid)
            && Duration::try_from(now.duration_since(*since)).is_ok_and(|it| it >= grace)
        {
            machine.state = MachineState::Gone;
        }
    }
    memory.machines = found;
    Ok(())
}

/// The grace period of a missing machine starts when an outage ends. Machines that vanish together were probably
/// deleted by mistake, so once the first is restored, the others are likely to follow.
pub(crate) fn restart_grace_during_outage(state: &ClusterState, memory: &mut ClusterMemory) {
    if lifecycle::is_outage(state) {
        memory.machines.missing_since.clear();
    }
}

/// When the machine of each claim was first found missing. Recreating the claim's pod does not reset it.
fn missing_since(
    observed: &ObservedObjects,
    found: &Machines,
    before: &Machines,
    now: Timestamp,
) -> BTreeMap<String, Timestamp> {
    let since = |claim: &PersistentVolumeClaim| {
        let (name, uid) = (claim.name_any(), claim.uid()?);
        let former = before.missing_since.get(&uid).copied();
        if found.of_claims.get(&uid).is_some_and(Machine::is_missing) {
            return Some((uid, former.unwrap_or(now)));
        }
        let pod = pod_of_claim(&name)?;
        let has_pod = observed.pods.iter().any(|it| it.name_any() == pod);
        Some((uid, former.filter(|_| !has_pod)?))
    };
    observed.claims.iter().filter_map(|it| since(it)).collect()
}

/// An operator with Roles for some namespaces may not read nodes and volumes. Any other failure ends the
/// reconciliation, because a volume could be taken for lost.
async fn look_up(
    client: &Client,
    observed: &ObservedObjects,
    pod: &Pod,
) -> Result<Machines, ReconcileError> {
    let mut found = Machines::default();
    match read_machines(client, observed, pod, &mut found).await {
        Err(why) if is_refusal(&why) => {
            if found.of_pods.is_empty() {
                let machine = silent_machine(pod);
                found.of_pods.extend(machine.map(|it| (pod.name_any(), it)));
            }
            found.refusals.insert(pod.name_any(), explanation(&why));
        }
        outcome => outcome.attempt(|| format!("find the machine of pod {}", pod.name_any()))?,
    }
    Ok(found)
}

async fn read_machines(
    client: &Client,
    observed: &ObservedObjects,
    pod: &Pod,
    found: &mut Machines,
) -> Result<(), kube::Error> {
    let mut host = None;
    if let Some(name) = machine_name(pod) {
        host = Api::<Node>::all(client.clone()).get_opt(name).await?;
        let machine = machine(name, host.as_ref());
        found.of_pods.insert(pod.name_any(), machine);
    }
    let is_placed = found.of_pods.values().any(Machine::is_ready);
    for name in pod_volumes(pod) {
        let claim = names::claim(&name, &pod.name_any());
        let Some(claim) = observed.all_claims.get(&claim) else {
            continue;
        };
        if is_placed && !may_lack_volume(pod) {
            continue;
        }
        let Some(volume) = read_volume(client, claim).await? else {
            continue;
        };
        let Some(pin) = Pin::of(&volume) else {
            continue;
        };
        let node = match &host {
            Some(host) => Some(host.clone()),
            None => pin.find(client).await?,
        };
        let mut machine = machine(&pin.value, node.as_ref());
        if is_placed && is_reported_absent(client, pod, &volume).await? {
            // Clouds give the name of a deleted machine to a new one, which Kubernetes takes for the machine of
            // the volume.
            let is_new = |host| is_newer(host, &volume) && is_newer(host, claim.as_ref());
            machine.state = if host.as_ref().is_some_and(is_new) {
                MachineState::Missing
            } else {
                MachineState::LacksVolume
            };
        }
        let uid = claim.uid().unwrap_or_default();
        found.of_claims.insert(uid, machine);
    }
    Ok(())
}

async fn read_volume(
    client: &Client,
    claim: &PersistentVolumeClaim,
) -> Result<Option<PersistentVolume>, kube::Error> {
    match claim.spec.as_ref().and_then(|it| it.volume_name.as_ref()) {
        Some(name) => Api::all(client.clone()).get_opt(name).await,
        None => Ok(None),
    }
}

/// Whether a pod has not got past mounting its volumes.
fn may_lack_volume(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|it| it.phase.as_deref());
    phase == Some("Pending") && !has(pod, "PodReadyToStartContainers", "True")
}

/// Only the kubelet's events say which volume keeps a pod from starting, and why.
async fn is_reported_absent(
    client: &Client,
    pod: &Pod,
    volume: &PersistentVolume,
) -> Result<bool, kube::Error> {
    let api: Api<Event> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
    let uid = pod.uid().unwrap_or_default();
    let selector = format!("regarding.uid={uid},reason=FailedMount");
    let events = api.list(&ListParams::default().fields(&selector)).await?;
    let quoted = format!("\"{}\"", volume.name_any());
    let mut notes = events.items.iter().filter_map(|it| it.note.as_ref());
    Ok(notes.any(|note| note.contains(&quoted) && says_absent(note)))
}

fn says_absent(note: &str) -> bool {
    let note = note.to_lowercase();
    // The socket of a driver that does not run is "no such file", too.
    !note.contains("dial unix") && ABSENCE.iter().any(|words| note.contains(words))
}

/// What binds a local volume to its machine.
#[derive(Debug, PartialEq, Eq)]
struct Pin {
    /// The label of the Node; `None` for its name.
    label: Option<String>,
    value: String,
}

impl Pin {
    /// What the labels that name one machine end with: Kubernetes' own, and those of the drivers for local disks.
    const LABELS: [&str; 4] = ["hostname", "node", "nodename", "nodeid"];

    /// `None` if several machines may mount the volume, such as all of a zone.
    fn of(volume: &PersistentVolume) -> Option<Self> {
        let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
        let [term] = affinity.required.as_ref()?.node_selector_terms.as_slice() else {
            return None;
        };
        let only_value = |it: &NodeSelectorRequirement| match it.values.as_deref() {
            Some([value]) if it.operator == "In" => Some(value.clone()),
            _ => None,
        };
        let by_label = term.match_expressions.iter().flatten().find_map(|it| {
            let (_, name) = it.key.rsplit_once('/')?;
            let value = only_value(it).filter(|_| Self::LABELS.contains(&name))?;
            let label = Some(it.key.clone());
            Some(Self { label, value })
        });
        by_label.or_else(|| {
            let mut fields = term.match_fields.iter().flatten();
            let value = only_value(fields.find(|it| it.key == "metadata.name")?)?;
            Some(Self { label: None, value })
        })
    }

    /// A Node's host name may differ from its name, and a driver adds its label only once it runs. So either
    /// will do.
    async fn find(&self, client: &Client) -> Result<Option<Node>, kube::Error> {
        let api = Api::<Node>::all(client.clone());
        let named = api.get_opt(&self.value).await?;
        let (None, Some(label)) = (&named, &self.label) else {
            return Ok(named);
        };
        let selector = format!("{label}={}", self.value);
        let labelled = api.list(&ListParams::default().labels(&selector)).await?;
        Ok(labelled.items.into_iter().next())
    }
}

/// `name` counts if there is no Node.
fn machine(name: &str, node: Option<&Node>) -> Machine {
    Machine {
        name: node.map_or_else(|| name.to_owned(), ResourceExt::name_any),
        state: node.map_or(MachineState::Missing, machine_state),
    }
}

fn machine_state(node: &Node) -> MachineState {
    let spec = node.spec.as_ref();
    let mut taints = spec.into_iter().flat_map(|it| it.taints.iter().flatten());
    if taints.any(|taint| taint.key == names::OUT_OF_SERVICE) {
        return MachineState::OutOfService;
    }
    let status = node.status.iter();
    let mut conditions = status.flat_map(|it| it.conditions.iter().flatten());
    match conditions.find(|it| it.type_ == "Ready" && it.status != "True") {
        Some(ready) => {
            let since = time(ready.last_transition_time.as_ref());
            if ready.status == "False" {
                MachineState::NotReady { since }
            } else {
                MachineState::Unreachable { since }
            }
        }
        None if spec.is_some_and(|it| it.unschedulable == Some(true)) => MachineState::Cordoned,
        None => MachineState::Ready,
    }
}

/// An unreachable machine, as its pod shows it: Kubernetes makes the pod unready, and leaves the rest of its
/// status alone. A kubelet does that only for a readiness gate.
fn silent_machine(pod: &Pod) -> Option<Machine> {
    let ready = condition(pod, "Ready", "False")?;
    let gates = pod.spec.as_ref()?.readiness_gates.as_ref();
    if !has(pod, "ContainersReady", "True") || gates.is_some_and(|it| !it.is_empty()) {
        return None;
    }
    let since = time(ready.last_transition_time.as_ref());
    Some(Machine {
        name: machine_name(pod)?.to_owned(),
        state: MachineState::Unreachable { since },
    })
}

fn time(time: Option<&Time>) -> String {
    time.map_or_else(|| "an unknown time".to_owned(), |it| it.0.to_string())
}

fn machine_name(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

pub(crate) fn condition<'a>(pod: &'a Pod, kind: &str, status: &str) -> Option<&'a PodCondition> {
    let mut conditions = pod.status.as_ref()?.conditions.as_ref()?.iter();
    conditions.find(|it| it.type_ == kind && it.status == status)
}

fn has(pod: &Pod, kind: &str, status: &str) -> bool {
    condition(pod, kind, status).is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::decode::decode;

    fn machine_of(terms: Value) -> Option<String> {
        let affinity = json!({ "required": { "nodeSelectorTerms": terms } });
        let volume = json!({ "metadata": {}, "spec": { "nodeAffinity": affinity } });
        let volume: PersistentVolume = decode(&volume).expect("a volume");
        Pin::of(&volume).map(|it| it.value)
    }

    #[test]
    fn a_volume_is_local_only_if_exactly_one_machine_can_mount_it() {
        let is =
            |key: &str, values: &[&str]| json!({ "key": key, "operator": "In", "values": values });
        let (host, zone) = ("kubernetes.io/hostname", is(names::ZONE, &["a"]));
        for term in [
            json!({ "matchExpressions": [is(host, &["m"])] }),
            json!({ "matchExpressions": [zone, is("topology.topolvm.io/node", &["m"])] }),
            json!({ "matchFields": [is("metadata.name", &["m"])] }),
        ] {
            assert_eq!(machine_of(json!([term])).as_deref(), Some("m"), "{term}");
        }
        let on = |machine: &str| json!({ "matchExpressions": [is(host, &[machine])] });
        for terms in [
            json!([]),
            json!([{ "matchExpressions": [zone] }]),
            json!([{ "matchExpressions": [is("topology.ebs.csi.aws.com/zone", &["a"])] }]),
            json!([{ "matchExpressions": [is("cloud.google.com/gke-nodepool", &["a"])] }]),
            json!([{ "matchExpressions": [is(host, &["m", "n"])] }]),
            json!([{ "matchExpressions": [{ "key": host, "operator": "NotIn", "values": ["m"] }] }]),
            json!([on("m"), on("n")]),
        ] {
            assert_eq!(machine_of(terms.clone()), None, "{terms}");
        }
    }
}
