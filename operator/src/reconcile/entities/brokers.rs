//! Writes to a cluster's admin service, with the connections and the operator epoch of the cluster's
//! own reconciliation.

use std::sync::atomic::{AtomicBool, Ordering};

use kube::ResourceExt;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::ClusterName;
use super::outcome::Outcome;
use crate::admin::proto::admin_client::AdminClient;
use crate::admin::{root_cause, write};
use crate::crd::ChronikCluster;
use crate::reconcile::common::context::Context;

pub(in crate::reconcile) struct Brokers<'a> {
    pub(super) context: &'a Context,
    pub(super) name: &'a ClusterName,
    pub(super) cluster: &'a ChronikCluster,
    client: AdminClient<Channel>,
    epoch: u64,
    is_superseded: AtomicBool,
}

impl<'a> Brokers<'a> {
    pub(super) async fn connect(
        context: &'a Context,
        name: &'a ClusterName,
        cluster: &'a ChronikCluster,
    ) -> Result<Self, Outcome> {
        let memory = context.memory(&name.namespace, &name.name);
        let mut memory = memory.lock().await;
        let is_same = cluster.uid().is_some_and(|uid| uid == memory.uid);
        let connected = match memory.connections.as_mut().filter(|_| is_same) {
            Some(connections) => connections.write_client(&context.settings.holder).await,
            None => Err(Status::unavailable("the operator has no connection yet")),
        };
        let (client, epoch) = connected.map_err(|status| unavailable(&status))?;
        Ok(Self {
            context,
            name,
            cluster,
            client,
            epoch,
            is_superseded: AtomicBool::new(false),
        })
    }

    pub(super) fn client(&self) -> AdminClient<Channel> {
        self.client.clone()
    }

    /// The operator epoch, which every write carries.
    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Whether a write failed because another operator has a newer epoch.
    pub(super) fn is_superseded(&self) -> bool {
        self.is_superseded.load(Ordering::Relaxed)
    }

    /// Waits for the answer to a write. `what` is its object, such as "the ACLs".
    pub(super) async fn write<T>(
        &self,
        what: &str,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Outcome> {
        let status = match write(call).await {
            Ok(response) => return Ok(response),
            Err(status) => status,
        };
        match status.code() {
            Code::InvalidArgument
            | Code::FailedPrecondition
            | Code::AlreadyExists
            | Code::OutOfRange => {
                return Err(refused(what, &status));
            }
            Code::Unimplemented => {
                let message = format!(
                    "This version of the brokers can't change {what}. Upgrade the cluster."
                );
                return Err(Outcome::failed("Refused", message));
            }
            Code::PermissionDenied => self.give_up_epoch().await,
            _ => {}
        }
        Err(unavailable(&status))
    }

    async fn give_up_epoch(&self) {
        self.is_superseded.store(true, Ordering::Relaxed);
        self.context.lease_lost.notify_one();
        let memory = self.context.memory(&self.name.namespace, &self.name.name);
        if let Some(connections) = &mut memory.lock().await.connections {
            connections.forget_epoch(self.epoch);
        }
    }
}

/// The messages that the brokers share with Apache Kafka end with a full stop, and the others don't.
fn refused(what: &str, status: &Status) -> Outcome {
    let why = root_cause(status);
    let why = why.trim_end_matches('.');
    Outcome::failed(
        "Refused",
        format!("The brokers refuse to change {what}: {why}."),
    )
}

fn unavailable(status: &Status) -> Outcome {
    let why = root_cause(status);
    Outcome::waiting(
        "BrokersUnavailable",
        format!("A request to the brokers failed, and is repeated: {why}."),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_ends_with_one_full_stop() {
        for why in [
            "only 1 broker(s) are registered.",
            "only 1 broker(s) are registered",
        ] {
            assert_eq!(
                refused("the topic", &Status::invalid_argument(why)).message,
                "The brokers refuse to change the topic: only 1 broker(s) are registered."
            );
        }
    }
}
