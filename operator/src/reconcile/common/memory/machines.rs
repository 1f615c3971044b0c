//! The machines of the pods that don't serve, as the present reconciliation has found them.

use std::collections::BTreeMap;

use jiff::Timestamp;

use crate::lifecycle::Machine;

#[derive(Debug, Default)]
pub(crate) struct Machines {
    /// By the name of the pod.
    pub(crate) of_pods: BTreeMap<String, Machine>,
    /// The machines of local volumes, by the UID of the claim.
    pub(crate) of_claims: BTreeMap<String, Machine>,
    /// When each machine was first found missing, by the UID of the claim. A restart of the operator resets it,
    /// and so does an outage.
    pub(crate) missing_since: BTreeMap<String, Timestamp>,
    /// The API server's answer if the operator may not read nodes or volumes, by the name of the pod.
    pub(crate) refusals: BTreeMap<String, String>,
}
