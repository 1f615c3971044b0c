//! The custom resource definitions as YAML files, for `chronik-operator crds print` and
//! `crds/*.yaml`.

use std::path::{Path, PathBuf};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{CustomResourceExt, ResourceExt};

use super::bounds::add_bounds;
use super::kubernetes_types::drop_descriptions;
use super::{ChronikAccess, ChronikCluster, ChronikMirror, ChronikTopic, ChronikUser};

/// Annotation of a definition: the version of Chronik that it belongs to.
pub const VERSION: &str = "chronik.io/version";

/// All custom resource definitions.
pub fn definitions() -> Vec<CustomResourceDefinition> {
    let mut definitions = vec![
        ChronikCluster::crd(),
        ChronikTopic::crd(),
        ChronikUser::crd(),
        ChronikAccess::crd(),
        ChronikMirror::crd(),
    ];
    for definition in &mut definitions {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        definition
            .annotations_mut()
            .insert(VERSION.to_owned(), version);
        let in_cluster = definition.name_any() == ChronikCluster::crd_name();
        let versions = definition.spec.versions.iter_mut();
        for schema in versions.filter_map(|it| it.schema.as_mut()?.open_api_v3_schema.as_mut()) {
            // The bounds tell types apart by their descriptions.
            add_bounds(schema);
            drop_descriptions(schema, in_cluster);
        }
    }
    definitions
}

/// The content of a definition's file.
pub fn to_yaml(definition: &CustomResourceDefinition) -> String {
    let yaml =
        serde_yaml::to_string(definition).expect("all maps in a definition have string keys");
    format!("# Generated from operator/src/crd. Run `make crds` to update it.\n{yaml}")
}

pub fn file_name(definition: &CustomResourceDefinition) -> String {
    format!(
        "{}.yaml",
        definition.metadata.name.as_deref().unwrap_or_default()
    )
}

/// Writes a file for each definition into `folder`.
pub fn write_files(folder: &Path) -> std::io::Result<()> {
    definitions().iter().try_for_each(|definition| {
        std::fs::write(folder.join(file_name(definition)), to_yaml(definition))
    })
}

/// The files in `folder` that are missing or differ from the generated definitions.
pub fn stale_files(folder: &Path) -> Vec<PathBuf> {
    let stale_file = |definition: &CustomResourceDefinition| {
        let path = folder.join(file_name(definition));
        let current = std::fs::read_to_string(&path).ok();
        (current.as_deref() != Some(&to_yaml(definition))).then_some(path)
    };
    definitions().iter().filter_map(stale_file).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crds");

    #[test]
    fn the_files_are_what_the_types_say() {
        assert_eq!(
            stale_files(Path::new(FOLDER)),
            Vec::<PathBuf>::new(),
            "run `make crds`"
        );
    }

    /// The tests of the charts take the definitions that the operator may change from these files.
    #[test]
    fn each_file_of_a_definition_has_a_type() {
        let files: BTreeSet<String> = std::fs::read_dir(FOLDER)
            .unwrap()
            .map(|file| file.unwrap().file_name().into_string().unwrap())
            .filter(|name| Path::new(name).extension().is_some_and(|it| it == "yaml"))
            .filter(|name| name != "kustomization.yaml")
            .collect();
        assert_eq!(files, definitions().iter().map(file_name).collect());
    }
}
