//! Renews certificates while a problem keeps the operator from changing anything else.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;

use super::objects::apply_all;
use crate::build::{DesiredCluster, Kind, Object};
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::observe::addresses::Addresses;
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::secrets::internal::{
    ClusterCertificates, cluster_certificates, pool_secrets, present_pods,
};
use crate::reconcile::secrets::listeners::listener_secrets;

/// Renews the certificates of a cluster that is not changed otherwise because of a problem. Creates
/// none for a cluster that has none yet.
pub(crate) async fn renew(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    addresses: &Addresses,
    now: Timestamp,
) -> Result<Vec<Problem>, ReconcileError> {
    let current = |name: &str| observed.objects.get(&(Kind::Secret, name.to_owned()));
    if current(&names::authority_secret(&observed.name)).is_none() {
        return Ok(Vec::new());
    }
    let ClusterCertificates {
        authorities,
        mut secrets,
        ..
    } = cluster_certificates(context, observed, desired, now).await?;
    let pods = present_pods(observed);
    secrets.extend(pool_secrets(context, observed, desired, &pods, &authorities, now).await?);
    let (of_listeners, mut problems) =
        listener_secrets(context, observed, desired, addresses, now).await?;
    secrets.extend(of_listeners);
    // A cluster with a problem is the one that people delete and create again, so new owners can't wait.
    // Without pools the resource was not read, and its deletion policy is unknown.
    let lacks_owners = |live: &[OwnerReference], secret: &Object| {
        let owners = secret.value["metadata"]["ownerReferences"].as_array();
        !desired.spec.pools.is_empty() && owners.is_some_and(|it| it.len() > live.len().max(1))
    };
    secrets.retain(|secret| {
        current(&secret.name).is_none_or(|live| {
            live.data["data"] != secret.value["data"]
                || lacks_owners(live.owner_references(), secret)
        })
    });
    problems.extend(apply_all(context, observed, &secrets).await?);
    Ok(problems)
}
