//! What the operator remembers of a cluster between reconciliations.
//!
//! - [`balance_check`]: when the brokers last checked their load
//! - [`deadline`]: when an operation has last made progress
//! - [`grace_period`]: since when transient problems exist
//! - [`machines`]: the machines of pods that don't serve, and since when they are missing
//! - [`refused_steps`]: the steps that are not retried for a while
//! - [`spread_repair`]: whether the brokers were asked to spread partitions over the zones

pub(crate) mod balance_check;
pub(crate) mod deadline;
pub(crate) mod grace_period;
pub(crate) mod machines;
pub(crate) mod refused_steps;
pub(crate) mod spread_repair;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::NodeAddress;

use crate::admin::BrokerConnections;
use crate::build::Kind;
use crate::lifecycle::Problem;
use balance_check::BalanceCheck;
use deadline::Progress;
use grace_period::TransientProblems;
use machines::Machines;
use refused_steps::RefusedSteps;
use spread_repair::SpreadRepair;

/// All of it is dispensable: a restarted operator finds it out again.
#[derive(Default)]
pub(crate) struct ClusterMemory {
    /// The UID of the resource. A resource that is created again under the same name is another
    /// cluster.
    pub(crate) uid: String,
    pub(crate) connections: Option<BrokerConnections>,
    /// The UID of an unreadable resource, and the error that was reported for it.
    pub(crate) unreadable: Option<(String, String)>,
    /// Consecutive failed reconciliations.
    pub(crate) failures: u32,
    /// Nodes whose partition moves were planned, until the annotations of their StatefulSets say
    /// so.
    pub(crate) filled: BTreeSet<i32>,
    /// How often the operator has asked for preferred leaders since it last stopped a node.
    pub(crate) elections: u32,
    pub(crate) balance_check: Option<BalanceCheck>,
    /// `None` while all partitions are spread over the zones.
    pub(crate) spread_repair: Option<SpreadRepair>,
    /// The nodes whose pods lack their cloud identity.
    pub(crate) missing_identities: BTreeMap<i32, MissingIdentity>,
    /// The last progress of the operation that is under way.
    pub(crate) progress: Option<Progress>,
    /// Transient problems.
    pub(crate) seen_problems: TransientProblems,
    /// Steps that are not retried for a while.
    pub(crate) refused_steps: RefusedSteps,
    /// What the API server has recently said about new pods.
    pub(crate) dry_runs: Vec<DryRun>,
    /// Why the pods of StatefulSets were not created, and when that was read, by pool.
    pub(crate) failed_creations: HashMap<String, (Timestamp, Vec<String>)>,
    /// The rack annotations for the pods of Kubernetes nodes, and when the nodes were read.
    pub(crate) racks: HashMap<String, (Timestamp, String)>,
    /// The addresses of Kubernetes nodes, and when they were read.
    pub(crate) machine_addresses: HashMap<String, (Timestamp, Vec<NodeAddress>)>,
    /// The kinds of routes that the cluster neither needs nor has.
    pub(crate) unused_routes: BTreeSet<Kind>,
    pub(crate) machines: Machines,
    pub(crate) volumes: CheckedVolumes,
    /// Whether the volumes of a storage class can grow, and when that was read.
    pub(crate) expandable: HashMap<String, (Timestamp, bool)>,
    /// Why the API server refused larger volumes, and when, by pool and volume.
    pub(crate) refused_growth: HashMap<(String, String), (Timestamp, String)>,
    pub(crate) refused_config: Option<RefusedConfig>,
}

/// A `spec.config` that the brokers with this image have refused.
pub(crate) struct RefusedConfig {
    pub(crate) image: String,
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) problem: Problem,
}

/// What is known of the reclaim policies of a cluster's persistent volumes.
#[derive(Default)]
pub(crate) struct CheckedVolumes {
    /// When a volume was checked, and for which labels and annotations, by the UID of its claim.
    pub(crate) checked: HashMap<String, (Timestamp, serde_json::Value)>,
    /// Whether no replaced volume waits for its replicas to be copied.
    pub(crate) are_replaced_released: bool,
    /// Whether an event has said that the operator may not change volumes.
    pub(crate) is_refusal_reported: bool,
}

/// A node's last pod whose broker has exited without the variables of its cloud identity.
pub(crate) struct MissingIdentity {
    pub(crate) pod: String,
    pub(crate) uid: String,
    /// How many pods of the node lacked them before this one.
    pub(crate) earlier_pods: u32,
    /// What it lacks and what to check, as words after its name.
    pub(crate) explanation: String,
}

/// The answer to the dry run of a pod.
pub(crate) struct DryRun {
    /// What it depends on: the hash of the template, the pod's ordinal, and the UIDs of the pool's pods.
    pub(crate) inputs: Vec<String>,
    pub(crate) at: Timestamp,
    pub(crate) refusal: Option<Problem>,
}
