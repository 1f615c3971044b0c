//! Changes single fields of pods and volume claims, which the StatefulSet controller creates.

use std::fmt::Debug;

use kube::api::{Api, Patch, PatchParams};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::error::{explanation, is_conflict};
use crate::lifecycle::Problem;
use crate::names;

/// Merges `fields` into an object. Returns `false` if the object with this UID is gone or has
/// changed.
pub(crate) async fn merge<K>(
    api: &Api<K>,
    name: &str,
    uid: Option<&str>,
    mut fields: Value,
) -> Result<bool, kube::Error>
where
    K: Clone + Debug + DeserializeOwned,
{
    fields["metadata"]["uid"] = json!(uid);
    let params = PatchParams {
        field_manager: Some(names::MANAGER.to_owned()),
        ..PatchParams::default()
    };
    match api.patch(name, &params, &Patch::Merge(&fields)).await {
        Ok(_) => Ok(true),
        Err(why) if is_conflict(&why) => Ok(false),
        Err(why) => Err(why),
    }
}

/// Collects failed changes of several objects. A failure stops neither the other changes nor the
/// reconciliation.
#[derive(Debug, Default)]
pub(crate) struct PatchFailures {
    objects: Vec<String>,
    first_error: Option<kube::Error>,
}

impl PatchFailures {
    pub(crate) fn record<T>(&mut self, object: &str, outcome: Result<T, kube::Error>) {
        if let Err(error) = outcome {
            self.objects.push(object.to_owned());
            self.first_error.get_or_insert(error);
        }
    }

    /// `kind` names the objects in the plural.
    pub(crate) fn into_problem(self, kind: &str) -> Option<Problem> {
        let error = explanation(&self.first_error?);
        Some(Problem {
            reason: "PatchFailed",
            message: format!(
                "The operator can't change the metadata of these {kind}: {}. The first error is: {error}. Allow the change, and the \
                 operator retries it.",
                self.objects.join(", ")
            ),
        })
    }
}
