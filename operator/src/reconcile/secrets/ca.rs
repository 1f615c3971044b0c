//! Loads or creates a CA, and starts its rotation when a person asks for it.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;

use super::stored::{data, read};
use crate::certificates::{CaPurpose, ClusterCa, ROTATE_ANNOTATION, SecretData};
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::observe::dereference::ObservedObjects;

/// The key in the CA's Secret with the value of the last request that was followed.
const ROTATED: &str = "rotated";

/// The value of the annotation that asks for a new CA, unless that request was followed
/// already.
fn rotation_request(secret: &Secret, current: &SecretData) -> Option<String> {
    let requested = secret.annotations().get(ROTATE_ANNOTATION)?;
    let done = current
        .get(ROTATED)
        .map(|done| String::from_utf8_lossy(done).into_owned());
    (done.as_ref() != Some(requested)).then(|| requested.clone())
}

/// Reads the CA in the Secret `name`. Creates it, or continues its rotation, where needed.
pub(crate) async fn authority(
    context: &Context,
    observed: &ObservedObjects,
    purpose: CaPurpose,
    name: &str,
    cluster_id: &str,
    now: Timestamp,
) -> Result<ClusterCa, ReconcileError> {
    let secret = read(context, observed, name).await?;
    let current = data(secret.as_ref());
    let rotation = secret
        .as_ref()
        .zip(current.as_ref())
        .and_then(|(secret, current)| rotation_request(secret, current));
    let mut ca = ClusterCa::load_or_create(
        purpose,
        current.as_ref(),
        cluster_id,
        now,
        rotation.is_some(),
    )?;
    if let Some(requested) = rotation {
        ca.note(ROTATED, requested.into_bytes());
    }
    Ok(ca)
}
