//! The machines of nodes that don't serve, and what a person can do about them. A machine is a Kubernetes
//! node. A local volume is one that only one machine can mount.

use super::decision::Problem;
use super::lost_volumes::{VOLUME_NEEDED, describe_only_copies};
use super::state::{ClusterState, NodeState, OnlyCopies};
use crate::names;
use crate::text::first_names;

/// The reason of the problem that a machine is unreachable, not ready or out of service.
pub const MACHINE_DOWN: &str = "MachineDown";
/// The reason of the problem that a pod can't return to its local volume, because the machine is cordoned.
pub const MACHINE_CORDONED: &str = "MachineCordoned";
/// The reason of the problem that a local volume is gone, with its machine or from it.
pub const VOLUME_LOST: &str = "VolumeLost";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    pub name: String,
    pub state: MachineState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MachineState {
    Ready,
    /// It is ready, and takes no new pods.
    Cordoned,
    /// It is ready, and reports that the volume does not exist. Its disk may just not be mounted.
    LacksVolume,
    /// Its kubelet says that it is not ready.
    NotReady {
        since: String,
    },
    /// Its kubelet is silent. Its pods may still be running.
    Unreachable {
        since: String,
    },
    /// A person has confirmed with a taint that it is off. It may return.
    OutOfService,
    /// Its Node is deleted, or a new Node of its name can't mount the volume. A kubelet may still register
    /// again.
    Missing,
    /// It has been missing for as long as the spec allows.
    Gone,
}

impl Machine {
    pub fn is_ready(&self) -> bool {
        matches!(
            self.state,
            MachineState::Ready | MachineState::Cordoned | MachineState::LacksVolume
        )
    }

    pub fn is_missing(&self) -> bool {
        matches!(self.state, MachineState::Missing | MachineState::Gone)
    }

    /// Whether Kubernetes removes its pods without waiting for the kubelet.
    pub fn is_off(&self) -> bool {
        self.is_missing() || self.state == MachineState::OutOfService
    }

    fn is_down(&self) -> bool {
        !self.is_ready() && !self.is_missing()
    }

    /// What follows its name in a sentence.
    fn predicate(&self) -> String {
        match &self.state {
            MachineState::Ready => "is ready".to_owned(),
            MachineState::Cordoned => "is cordoned".to_owned(),
            MachineState::LacksVolume => "does not find its local volume".to_owned(),
            MachineState::NotReady { since } => format!("has not been ready since {since}"),
            MachineState::Unreachable { since } => format!("has been unreachable since {since}"),
            MachineState::OutOfService => "is out of service".to_owned(),
            MachineState::Missing | MachineState::Gone => "is gone".to_owned(),
        }
    }
}

impl NodeState {
    /// The machine of its local volumes, if it was looked up. One that is missing comes before others.
    pub fn volume_machine(&self) -> Option<&Machine> {
        let claims = self.claims().filter(|(_, claim)| !claim.terminating);
        let machines = claims.filter_map(|(_, claim)| claim.machine.as_ref());
        machines.max_by_key(|it| (it.is_missing(), it.state == MachineState::LacksVolume))
    }

    /// The machine that is ready and has its local volumes, while its pod is on none. That is so after a
    /// drain. Nothing suggests that such a volume is lost.
    pub fn vacated_machine(&self) -> Option<&Machine> {
        let pod = self.pod.as_ref()?;
        let is_unplaced = pod.machine.is_none() && !pod.running;
        self.volume_machine()
            .filter(|machine| is_unplaced && machine.is_ready())
    }

    /// The machine that keeps it from running: that of its pod, or that of its local volumes.
    fn obstacle(&self) -> Option<&Machine> {
        let pod = self.pod.as_ref()?;
        let own = pod.machine.as_ref().filter(|it| !it.is_ready());
        let is_in_the_way = |it: &&Machine| match it.state {
            MachineState::Ready => false,
            MachineState::Cordoned => pod.machine.is_none(),
            _ => true,
        };
        self.volume_machine().filter(is_in_the_way).or(own)
    }
}

/// Why a node is down, if its machine is the cause. It fits into a sentence.
pub(super) fn cause(state: &ClusterState, id: i32) -> Option<String> {
    let machine = state.nodes.get(&id)?.obstacle()?;
    Some(format!("machine {} {}", machine.name, machine.predicate()))
}

/// Says that the machine of a node's local volume is missing. It fits into a sentence.
pub fn lost_machine(state: &ClusterState, id: i32) -> Option<String> {
    let node = state.nodes.get(&id)?;
    let name = &node.volume_machine().filter(|it| it.is_missing())?.name;
    let present = node.pod.as_ref().and_then(|pod| pod.machine.as_ref());
    Some(if present.is_some_and(Machine::is_ready) {
        format!("a new machine has the name {name}, and can't mount the local volume of node {id}")
    } else {
        format!("machine {name} is gone, and with it the local volume of node {id}")
    })
}

/// What follows [`lost_machine`] in a message, unless a new machine has the name.
pub(super) fn how_to_return(state: &ClusterState, id: i32) -> &'static str {
    let pod = state.nodes[&id].pod.as_ref();
    if pod
        .and_then(|it| it.machine.as_ref())
        .is_some_and(Machine::is_ready)
    {
        return "";
    }
    ". If the machine still runs, restart its kubelet, which registers the Node again"
}

/// Adds the problems with machines. They come first, because they are often the cause of the others. Only a
/// decision about data stays before them, and then names a dead machine, because the status shows one problem.
pub(super) fn add_problems(state: &ClusterState, problems: &mut Vec<Problem>) {
    let dead = dead_machines(state);
    let stranded = state
        .nodes
        .keys()
        .find_map(|id| stranded_volume(state, *id));
    if dead.is_none() && stranded.is_none() {
        return;
    }
    let is_about_data =
        |it: &Problem| matches!(it.reason, VOLUME_NEEDED | "PartitionsOffline" | "WrongNode");
    let (mut first, rest): (Vec<Problem>, Vec<Problem>) =
        problems.drain(..).partition(is_about_data);
    if let (Some(shown), Some(dead)) = (first.first_mut(), &dead) {
        shown.message = format!("{} {}", shown.message, dead.message);
    }
    problems.extend(first.into_iter().chain(dead).chain(stranded).chain(rest));
}

/// Machines that may come back or not. Only a person or a cloud can tell Kubernetes that one is off.
fn dead_machines(state: &ClusterState) -> Option<Problem> {
    let mut dead = state.nodes.iter().filter_map(|(id, node)| {
        let (pod, machine) = (node.pod.as_ref()?, node.obstacle()?);
        // Kubernetes removes a pod from a machine that is out of service. One that is on no machine waits only
        // for its volume.
        let holds_pod = pod.machine.is_some() && !machine.is_off();
        let holds_volume = node.volume_machine().is_some() && needs_volume(state, *id);
        (machine.is_down() && (holds_pod || holds_volume)).then_some((*id, node, pod, machine))
    });
    let (id, node, pod, machine) = dead.next()?;
    let mut sentences = vec![format!("Machine {} {}.", machine.name, machine.predicate())];
    if !machine.is_off() {
        sentences.push(format!(
            "If it is off, delete its Node or taint it with {}=nodeshutdown:NoExecute.",
            names::OUT_OF_SERVICE
        ));
    }
    let copies = state.only_copies_of_absent(id);
    sentences.push(if node.volume_machine().is_none() {
        format!("Until then pod {} can't move to another one.", pod.name)
    } else if node.is_marked() {
        format!("The local volume of node {id} is replaced only after that.")
    } else if state.replaces_lost_volumes && copies == OnlyCopies::Nothing {
        format!(
            "Node {id} has a local volume there, which the operator replaces once the Node is deleted."
        )
    } else {
        format!(
            "Node {id} has a local volume there. If the machine does not return, annotate pod {} with {}=true.",
            pod.name,
            names::REPLACE_VOLUME
        )
    });
    sentences.extend(warning(id, &copies));
    let mut others: Vec<&str> = dead.map(|(.., it)| it.name.as_str()).collect();
    others.retain(|name| *name != machine.name);
    others.sort_unstable();
    others.dedup();
    if !others.is_empty() {
        sentences.push(format!(
            "Also down: {}.",
            first_names(&others, others.len())
        ));
    }
    Some(Problem {
        reason: MACHINE_DOWN,
        message: sentences.join(" "),
    })
}

/// Whether a node still needs its volume: it is not marked for replacement, and the node is in the spec, or still
/// has replicas or a vote.
pub(super) fn needs_volume(state: &ClusterState, id: i32) -> bool {
    !state.nodes[&id].is_marked() && (state.is_desired(id) || !state.is_released(id))
}

/// A local volume that its pod can't reach. More machines would not help.
fn stranded_volume(state: &ClusterState, id: i32) -> Option<Problem> {
    let node = &state.nodes[&id];
    let pod = node.pod.as_ref().filter(|_| needs_volume(state, id))?;
    let machine = node.volume_machine()?;
    let annotate = format!(
        "annotate pod {} with {}=true",
        pod.name,
        names::REPLACE_VOLUME
    );
    let (reason, advice) = if machine.is_missing() && !state.replaces_lost_volumes {
        let advice = format!(
            "Pod {} can't start: {}{}. To give the node an empty volume, {annotate}. With spec.replaceLostVolumes the \
             operator does that by itself.",
            pod.name,
            lost_machine(state, id)?,
            how_to_return(state, id)
        );
        (VOLUME_LOST, advice)
    } else if machine.state == MachineState::LacksVolume {
        let advice = format!(
            "Pod {} can't start: machine {} reports that the local volume of node {id} does not exist. Check that its \
             disk is mounted. If the disk was erased, {annotate} to give the node an empty volume.",
            pod.name, machine.name
        );
        (VOLUME_LOST, advice)
    } else if machine.state == MachineState::Cordoned && pod.machine.is_none() {
        let or_delete = if state.replaces_lost_volumes {
            ", or delete the machine's Node"
        } else {
            ""
        };
        let advice = format!(
            "Machine {} is cordoned, and has the local volume of node {id}. Uncordon it. To move the node to another \
             machine with an empty volume, {annotate}{or_delete}.",
            machine.name
        );
        (MACHINE_CORDONED, advice)
    } else {
        return None;
    };
    let message = match warning(id, &state.only_copies_of_absent(id)) {
        Some(warning) => format!("{advice} {warning}"),
        None => advice,
    };
    Some(Problem { reason, message })
}

/// What a person must know before they give up the volume of a node that is away.
fn warning(id: i32, copies: &OnlyCopies) -> Option<String> {
    let what = describe_only_copies(copies)?;
    Some(format!(
        "Records may be lost with the volume of node {id}, because {what}."
    ))
}
