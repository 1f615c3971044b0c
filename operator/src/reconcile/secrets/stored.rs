//! Reads the Secrets that the operator has written, and those that the spec names.

use k8s_openapi::api::core::v1::Secret;
use kube::api::Api;

use crate::admin::Credentials;
use crate::build::Kind;
use crate::certificates::listeners::ListenerFiles;
use crate::certificates::{self, ProvidedSecret, SecretData};
use crate::decode::decode;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError};
use crate::reconcile::observe::dereference::{ObservedObjects, belongs_to};

/// Reads a Secret from the cache.
fn cached(observed: &ObservedObjects, name: &str) -> Result<Option<Secret>, ReconcileError> {
    let Some(object) = observed.objects.get(&(Kind::Secret, name.to_owned())) else {
        return Ok(None);
    };
    let unreadable = |source| ReconcileError::Unreadable {
        object: format!("Secret {name}"),
        source,
    };
    decode(object.as_ref()).map(Some).map_err(unreadable)
}

/// Reads a Secret from the cache. If it is not there, the API server is asked, because an outdated
/// cache must not lead to a new CA.
pub(crate) async fn read(
    context: &Context,
    observed: &ObservedObjects,
    name: &str,
) -> Result<Option<Secret>, ReconcileError> {
    if let Some(secret) = cached(observed, name)? {
        return Ok(Some(secret));
    }
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &observed.namespace);
    let found = api
        .get_opt(name)
        .await
        .attempt(|| format!("look for the Secret {name}"))?;
    Ok(found.filter(|secret| belongs_to(secret, &observed.name, &observed.uid)))
}

/// Reads a person's Secret, which is in no cache.
pub(crate) async fn read_provided(
    context: &Context,
    observed: &ObservedObjects,
    name: &str,
) -> Result<Option<ProvidedSecret>, ReconcileError> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &observed.namespace);
    let found = api.get_opt(name).await;
    let found = found.attempt(|| format!("look for the Secret {name}"))?;
    Ok(found.map(|secret| ProvidedSecret {
        data: data(Some(&secret)).unwrap_or_default(),
        annotations: secret.metadata.annotations.unwrap_or_default(),
    }))
}

pub(crate) fn data(secret: Option<&Secret>) -> Option<SecretData> {
    let data = secret?.data.as_ref()?;
    Some(
        data.iter()
            .map(|(key, value)| (key.clone(), value.0.clone()))
            .collect(),
    )
}

/// The operator's credentials as they are, for a cluster that must not be changed because of a
/// problem.
pub(crate) fn present_credentials(
    observed: &ObservedObjects,
    cluster_id: &str,
) -> Option<Credentials> {
    let secret = cached(observed, &names::operator_secret(&observed.name)).ok()?;
    let current = data(secret.as_ref())?;
    Some(Credentials {
        cluster_id: cluster_id.to_owned(),
        authorities: current.get(certificates::CA)?.clone(),
        certificate: current.get(certificates::CERTIFICATE)?.clone(),
        key: current.get(certificates::KEY)?.clone(),
    })
}

/// The files as the API server has stored them.
pub(crate) fn stored_files(observed: &ObservedObjects) -> Result<ListenerFiles, ReconcileError> {
    let secret = cached(observed, &names::listeners_secret(&observed.name))?;
    Ok(ListenerFiles::new(
        data(secret.as_ref()).unwrap_or_default(),
    ))
}
