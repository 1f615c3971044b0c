//! Writes to a cluster's admin service, with the connections and the operator epoch of the cluster's
//! own reconciliation.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::ClusterName;
use super::outcome::Outcome;
use crate::admin::mirror_proto::mirrors_client::MirrorsClient;
use crate::admin::proto::admin_client::AdminClient;
use crate::admin::{MAX_RESPONSE_BYTES, root_cause, write};
use crate::crd::ChronikCluster;
use crate::reconcile::common::context::Context;
use crate::reconcile::observe::claims;
use crate::{names, user};

/// The reason of an outcome if the brokers have refused a request, and changed nothing.
pub(super) const REFUSED: &str = "Refused";

pub(in crate::reconcile) struct Brokers<'a> {
    pub(super) context: &'a Context,
    pub(super) name: &'a ClusterName,
    pub(super) cluster: &'a ChronikCluster,
    channel: Channel,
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
            Some(connections) => connections.write_channel(&context.settings.holder).await,
            None => Err(Status::unavailable("the operator has no connection yet")),
        };
        let (channel, epoch) = connected.map_err(|status| unavailable(&status))?;
        Ok(Self {
            context,
            name,
            cluster,
            channel,
            epoch,
            is_superseded: AtomicBool::new(false),
        })
    }

    pub(super) fn client(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(super) fn mirrors_client(&self) -> MirrorsClient<Channel> {
        MirrorsClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    /// Whether the operator has made a Secret for all entities of this cluster.
    pub(super) fn is_own(&self, secret: &Secret) -> bool {
        let mut labels = names::entity_labels(&self.name.name).into_iter();
        labels.all(|(label, value)| secret.labels().get(&label) == Some(&value))
            && !secret.annotations().contains_key(user::secret::USER)
    }

    /// The owners of such a Secret, which lasts as long as the cluster's data.
    pub(super) fn claims_as_owners(&self) -> Vec<OwnerReference> {
        let status = self.cluster.status.as_ref();
        let id = status.and_then(|it| it.cluster_id.as_deref());
        claims::as_owners(self.context, &self.name.namespace, id.unwrap_or_default())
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
                return Err(Outcome::failed(REFUSED, message));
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

/// Makes some errors of a call a part of its response, so that [`Brokers::write`] leaves them to its caller.
pub(super) fn expecting<T>(
    is_expected: impl FnOnce(&Status) -> bool,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> impl Future<Output = Result<Response<Result<T, Status>>, Status>> {
    Box::pin(call).map(|result| match result {
        Ok(response) => Ok(response.map(Ok)),
        Err(status) if is_expected(&status) => Ok(Response::new(Err(status))),
        Err(status) => Err(status),
    })
}

/// The messages that the brokers share with Apache Kafka end with a full stop, and the others don't.
fn refused(what: &str, status: &Status) -> Outcome {
    let why = root_cause(status);
    let why = why.trim_end_matches('.');
    Outcome::failed(
        REFUSED,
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
