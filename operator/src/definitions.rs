//! Applies the custom resource definitions to the API server.
//!
//! Its answers are read as untyped objects, because the decoders of a schema take long to compile.

use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Api, ApiResource, DynamicObject, Patch, PatchParams};
use kube::runtime::wait::await_condition;
use kube::{Client, ResourceExt};

use crate::crd::yaml::{self, definitions};
use crate::names;
use crate::versions::Version;

/// How long the API server may take to serve a new definition.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The delay after a failed update.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);

/// Applies all definitions.
pub async fn apply_all() -> Result<(), String> {
    let api = connect().await?;
    for definition in definitions() {
        apply(&api, &definition).await?;
        println!("{}", definition.name_any());
    }
    Ok(())
}

/// Updates the definitions. If that fails, a task retries, because the permission for a new definition
/// may be granted later. Meanwhile the operator uses the present definitions.
pub async fn update() {
    if try_update().await {
        return;
    }
    tokio::spawn(async {
        loop {
            tokio::time::sleep(RETRY_INTERVAL).await;
            if try_update().await {
                return;
            }
        }
    });
}

/// Returns whether all definitions are current. A failure is logged, and holds up no other definition.
async fn try_update() -> bool {
    let mut is_current = true;
    for definition in definitions() {
        if let Err(why) = update_one(&definition).await {
            tracing::error!(why, "a custom resource definition can't be updated");
            is_current = false;
        }
    }
    is_current
}

/// Applies a definition, unless the API server has that of a newer version. Of several operators, the
/// oldest may start last.
async fn update_one(definition: &CustomResourceDefinition) -> Result<(), String> {
    let (api, name) = (connect().await?, definition.name_any());
    let present = api.get_opt(&name).await;
    let present = present.map_err(|why| format!("cannot read the definition {name}: {why}"))?;
    if present.is_some_and(|present| version(&present) > version(definition)) {
        tracing::info!(name, "keeping the definition of a newer version");
        return Ok(());
    }
    apply(&api, definition).await
}

async fn connect() -> Result<Api<DynamicObject>, String> {
    let client = Client::try_default().await;
    let resource = ApiResource::erase::<CustomResourceDefinition>(&());
    client
        .map(|client| Api::all_with(client, &resource))
        .map_err(|why| format!("cannot reach the API server: {why}"))
}

/// Applies a definition, and waits until the API server serves it.
async fn apply(
    api: &Api<DynamicObject>,
    definition: &CustomResourceDefinition,
) -> Result<(), String> {
    let name = definition.name_any();
    let params = PatchParams::apply(names::MANAGER).force();
    let applied = api.patch(&name, &params, &Patch::Apply(definition)).await;
    applied.map_err(|why| format!("cannot apply the definition {name}: {why}"))?;
    let established = await_condition(api.clone(), &name, is_established);
    match tokio::time::timeout(TIMEOUT, established).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(why)) => Err(format!("cannot watch the definition {name}: {why}")),
        Err(_) => Err(format!(
            "the API server does not serve the definition {name} {} s after it was applied",
            TIMEOUT.as_secs()
        )),
    }
}

fn is_established(definition: Option<&DynamicObject>) -> bool {
    let conditions = definition.and_then(|it| it.data["status"]["conditions"].as_array());
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|it| it["type"] == "Established" && it["status"] == "True")
}

/// The version that a definition belongs to. `None` without the annotation, which is the case for the
/// first versions.
fn version(definition: &impl ResourceExt) -> Option<Version> {
    Version::parse(definition.annotations().get(yaml::VERSION)?)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_definition_is_served_once_it_is_established() {
        let is_served = |status: Value| {
            let resource = ApiResource::erase::<CustomResourceDefinition>(&());
            let definition = DynamicObject::new("a", &resource).data(json!({ "status": status }));
            is_established(Some(&definition))
        };
        let with = |established: &str| {
            let accepted = json!({ "type": "NamesAccepted", "status": "True" });
            json!({ "conditions": [accepted, { "type": "Established", "status": established }] })
        };
        assert!(is_served(with("True")));
        assert!(!is_served(with("False")));
        assert!(!is_served(json!({ "conditions": null })));
        assert!(!is_established(None));
    }

    #[test]
    fn a_definition_is_newer_if_its_version_is() {
        let of = |text: Option<&str>| {
            let mut definition = CustomResourceDefinition::default();
            if let Some(text) = text {
                let annotation = (yaml::VERSION.to_owned(), text.to_owned());
                definition.annotations_mut().extend([annotation]);
            }
            version(&definition)
        };
        let ordered = [
            None,
            Some("0.9.1"),
            Some("0.10.0-rc.1"),
            Some("0.10.0-rc.2"),
            Some("0.10.0"),
        ];
        let versions = ordered.map(of);
        assert!(versions.is_sorted_by(|a, b| a < b), "{versions:?}");
    }
}
