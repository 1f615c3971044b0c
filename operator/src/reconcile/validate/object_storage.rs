//! Checks of the object store. With each of these problems a node that stops would not start again, or
//! would lose access to records.

use kube::ResourceExt;

use crate::admin::AdminResponses;
use crate::build::{DesiredCluster, STORE_SETTINGS};
use crate::certificates::{CA, SecretData};
use crate::crd::ChronikCluster;
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::secrets::stored::read_provided;
use crate::text::count;

/// Checks `spec.config`, and the Secrets that the spec names.
pub(crate) async fn problems(
    context: &Context,
    observed: &ObservedObjects,
) -> Result<Vec<Problem>, ReconcileError> {
    let spec = &observed.cluster.spec;
    let conflicts = STORE_SETTINGS.iter();
    let conflicts = conflicts.filter(|(setting, _)| spec.config.contains_key(*setting));
    let conflicts = conflicts.map(|(setting, field)| Problem {
        reason: "ConfigConflict",
        message: format!(
            "The operator sets {setting}. Remove it from spec.config, and use spec.{field}."
        ),
    });
    let mut problems: Vec<Problem> = conflicts.collect();
    let Some(store) = &spec.object_storage else {
        return Ok(problems);
    };
    let secrets = [
        ("secretName", &store.secret_name, key_entries(&store.url)),
        ("caSecretName", &store.ca_secret_name, &[&[CA][..]][..]),
    ];
    for (field, name, needed) in secrets {
        let Some(name) = name else { continue };
        let flaw = match read_provided(context, observed, name).await? {
            Some(secret) => missing_entries(&secret.data, needed),
            None => Some("does not exist".to_owned()),
        };
        problems.extend(flaw.map(|flaw| Problem {
            reason: "StoreSecretUnusable",
            message: format!(
                "The Secret {name} of spec.objectStorage.{field} {flaw}. No node could start, so the operator leaves the \
                 cluster as it is."
            ),
        }));
    }
    Ok(problems)
}

/// The entries that the Secret with the keys needs: one of each list.
fn key_entries(url: &str) -> &'static [&'static [&'static str]] {
    match url.split_once(':') {
        Some(("gs", _)) => &[&["service-account.json"]],
        Some(("az", _)) => &[&["account-key", "sas-token"]],
        _ => &[&["access-key-id"], &["secret-access-key"]],
    }
}

fn missing_entries(data: &SecretData, needed: &[&[&str]]) -> Option<String> {
    let has = |entry: &&str| {
        let value = data.get(*entry);
        value.is_some_and(|it| !it.trim_ascii().is_empty())
    };
    let missing = needed.iter().filter(|choices| !choices.iter().any(has));
    let missing: Vec<String> = missing.map(|choices| choices.join(" or ")).collect();
    (!missing.is_empty()).then(|| format!("has no {}", missing.join(" and no ")))
}

/// The number of tiered topics, if there are any. Without an answer of the brokers, it is the last known one.
pub(crate) fn tiered_topics(cluster: &ChronikCluster, responses: &AdminResponses) -> Option<i32> {
    let Some(described) = &responses.cluster else {
        return cluster.status.as_ref()?.tiered_topics;
    };
    let topics = described.object_storage.as_ref()?.tiered_topics;
    (topics > 0).then_some(topics as i32)
}

/// The problem that the spec takes the store away from tiered topics, whose older records are only there.
///
/// This is not a rule of the schema, because only the brokers know their topics.
pub(crate) fn store_in_use(
    cluster: &ChronikCluster,
    desired: &DesiredCluster,
    responses: &AdminResponses,
) -> Option<Problem> {
    let topics = count(tiered_topics(cluster, responses)?, "tiered topic");
    let urls = desired.existing.store_urls();
    let present = urls.first()?;
    let message = if let Some(store) = &cluster.spec.object_storage {
        let is_same = |url: &String| url.trim_end_matches('/') == store.url.trim_end_matches('/');
        let copied_to = cluster.annotations().get(names::STORE_COPIED_TO);
        if urls.iter().chain(copied_to).any(is_same) {
            return None;
        }
        format!(
            "The older records of {topics} are only in {present}. Set spec.objectStorage.url back to that. If you have copied \
             all objects, annotate the ChronikCluster with {}={}.",
            names::STORE_COPIED_TO,
            store.url
        )
    } else {
        format!(
            "The older records of {topics} are only in {present}, and nodes don't start without it. Put spec.objectStorage \
             back. To remove it, first delete these topics, or turn their remote.storage.enable off."
        )
    };
    Some(Problem {
        reason: "StoreInUse",
        message,
    })
}
