//! The Secret with which applications verify the certificates of listeners.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use serde_json::json;

use super::stored::{data, read};
use crate::build::{self, DesiredCluster, Kind, Object};
use crate::certificates::{CA, ListenersCa, SecretData, keystore, only_certificates};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::observe::dereference::ObservedObjects;

/// Without an `issuer` the Secret keeps its certificates, as the listeners do. `None` if it has none.
pub(super) async fn trust_secret(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    issuer: Option<&ListenersCa>,
    owners: &[OwnerReference],
) -> Result<Option<Object>, ReconcileError> {
    let name = names::cluster_ca_secret(&observed.name);
    if issuer.is_none() && !observed.objects.contains_key(&(Kind::Secret, name.clone())) {
        return Ok(None);
    }
    let secret = read(context, observed, &name).await?.unwrap_or_default();
    let current = data(Some(&secret)).unwrap_or_default();
    let current = keystore::without_stale_files(current, secret.annotations());
    let bundle = match issuer {
        Some(issuer) => Some(issuer.trust_bundle().to_vec()),
        None => current.get(CA).and_then(|it| only_certificates(it)),
    };
    let Some(bundle) = bundle else {
        return Ok(None);
    };
    let mut entries = SecretData::from([(CA.to_owned(), bundle)]);
    // The file has no secret. This password is the same after a restore, which may lack this Secret.
    let password = build::hash(&json!([keystore::TRUSTSTORE, desired.cluster_id]));
    keystore::add_truststore(&mut entries, &current, &password)?;
    let checksum = keystore::checksum(&entries).map(|it| (keystore::CHECKSUM.to_owned(), it));
    let annotations = checksum.into_iter().collect();
    Ok(Some(build::lasting_secret(
        desired,
        &name,
        owners,
        annotations,
        &entries,
    )))
}
