//! What in a registry, Chronik's or another, does not work with Chronik's as its applications expect.

use std::collections::BTreeMap;

use chronik_client::schema_registry::{
    Config, RegistryClient, RegistryError, SchemaText, SubjectVersion,
};
use chronik_schema::setting::{self, GLOBAL_CONTEXT, Support, support};
use chronik_schema::{Format, MAX_REFERENCES, MAX_SCHEMA_BYTES, Schema, is_blank};
use serde::Serialize;
use serde_json::Value;

use super::contents::Contents;
use super::read::Stored;
use super::settings::MODES;
use crate::registry_access::parse;

#[derive(Debug, Default, Serialize)]
pub(super) struct Problem {
    /// The subject that has the setting.
    subject: Option<String>,
    /// The id of the schema, and the versions that have it.
    id: Option<i32>,
    versions: Vec<Place>,
    /// It begins with what has the problem.
    pub(super) message: String,
    /// Whether an import copies nothing because of it.
    pub(super) prevents_import: bool,
}

#[derive(Debug, Serialize)]
struct Place {
    subject: String,
    version: i32,
    deleted: bool,
}

impl Problem {
    /// Without a subject, it concerns the whole registry.
    fn of_setting(subject: Option<&str>, predicate: &str) -> Self {
        Self {
            message: format!("{} {predicate}", subject.unwrap_or("the registry")),
            subject: subject.map(str::to_owned),
            ..Self::default()
        }
    }

    fn of_id(id: i32, versions: &[&Stored], predicate: &str) -> Self {
        let places = versions.iter().map(|it| Place {
            subject: it.version.subject.clone(),
            version: it.version.version,
            deleted: it.is_deleted,
        });
        let versions: Vec<Place> = places.collect();
        let names = versions.iter().map(|it| {
            let mark = if it.deleted { " (softly deleted)" } else { "" };
            format!("{}:{}{mark}", it.subject, it.version)
        });
        Self {
            message: format!(
                "id {id} in {} {predicate}",
                names.collect::<Vec<_>>().join(", ")
            ),
            id: Some(id),
            versions,
            ..Self::default()
        }
    }

    /// Whether all that can be done about it is done. A permanent deletion would make records unreadable.
    pub(super) fn is_retired(&self) -> bool {
        self.id.is_some() && !self.prevents_import && self.versions.iter().all(|it| it.deleted)
    }

    fn preventing_import(self) -> Self {
        Self {
            prevents_import: true,
            ..self
        }
    }
}

/// `contents` are those of `registry`, which is asked for the references of the schemas.
pub(super) async fn find(
    registry: &RegistryClient,
    contents: &Contents,
) -> Result<Vec<Problem>, RegistryError> {
    let mut problems = of_settings(contents);
    // A schema is often in many subjects.
    let mut by_id = BTreeMap::<_, Vec<_>>::new();
    for stored in contents.versions.values() {
        let key = (stored.version.id, unsupported(&stored.version));
        by_id.entry(key).or_default().push(stored);
    }
    for ((id, obstacle), versions) in by_id {
        if let Some(why) = obstacle {
            problems.push(Problem::of_id(id, &versions, &why).preventing_import());
            continue;
        }
        let is_live = versions.iter().any(|it| !it.is_deleted);
        let predicates = of_schema(registry, &versions[0].version.schema, is_live).await?;
        if !predicates.is_empty() {
            problems.push(Problem::of_id(id, &versions, &predicates.join("; it ")));
        }
    }
    problems.extend(of_meanings(registry, contents).await?);
    Ok(problems)
}

/// The versions that give the values of the one before them another meaning. Softly deleted versions don't count,
/// so that the problem can be ended.
async fn of_meanings(
    registry: &RegistryClient,
    contents: &Contents,
) -> Result<Vec<Problem>, RegistryError> {
    let (mut problems, mut previous) = (Vec::new(), None::<(&SubjectVersion, Schema)>);
    for stored in contents.versions.values() {
        let version = &stored.version;
        if stored.is_deleted || unsupported(version).is_some() {
            continue;
        }
        // One that can't be parsed is a problem of its own.
        let Ok(schema) = parse(registry, &version.schema).await? else {
            continue;
        };
        if let Some((old, writer)) = previous.filter(|(old, _)| old.subject == version.subject) {
            let number = old.version;
            let predicate = match schema.changes_of_meaning(&writer) {
                Ok(reasons) if reasons.is_empty() => None,
                Ok(reasons) => Some(format!(
                    "misreads the records of version {number}: {}. Read them with their own schema, and delete \
                     version {number} softly once none is left",
                    Vec::from_iter(reasons.iter().map(ToString::to_string)).join("; ")
                )),
                Err(why) => Some(format!("can't be compared with version {number}: {why}")),
            };
            problems.extend(predicate.map(|it| Problem::of_id(version.id, &[stored], &it)));
        }
        previous = Some((version, schema));
    }
    Ok(problems)
}

/// Why Chronik's registry can't store a version.
fn unsupported(version: &SubjectVersion) -> Option<String> {
    let schema = &version.schema;
    let metadata_bytes = schema
        .metadata
        .as_ref()
        .map_or(0, chronik_schema::Metadata::bytes);
    let what = if version.subject.starts_with(":.") {
        "is in a context".to_owned()
    } else if !is_blank(&schema.rule_set) {
        "has a rule set".to_owned()
    } else if schema.format.parse::<Format>().is_err() {
        format!("has the type {}", schema.format)
    } else if schema.text.len().max(metadata_bytes) > MAX_SCHEMA_BYTES {
        format!(
            "has more than {} MiB of text or of metadata",
            MAX_SCHEMA_BYTES >> 20
        )
    } else if schema.references.len() > MAX_REFERENCES {
        format!("has more than {MAX_REFERENCES} references")
    } else {
        return None;
    };
    Some(what + ", which is not supported")
}

async fn of_schema(
    registry: &RegistryClient,
    schema: &SchemaText,
    is_live: bool,
) -> Result<Vec<String>, RegistryError> {
    let mut predicates = match parse(registry, schema).await? {
        Ok(parsed) => {
            let warnings = parsed.warnings().into_iter();
            warnings.map(|it| format!("may be misread: {it}")).collect()
        }
        Err(why) if !is_live => vec![format!(
            "can't be parsed, so Chronik serves only its text: {why}"
        )],
        Err(why) => vec![format!(
            "can't be parsed, so Chronik serves only its text, and can't check a new version against it: {why}. \
             Register a corrected version with the level NONE, and delete this one softly once no producer uses it"
        )],
    };
    if schema
        .metadata
        .as_ref()
        .is_some_and(|it| !it.sensitive.is_empty())
    {
        predicates.push(
            "has sensitive properties in its metadata, which Chronik neither encrypts nor decrypts"
                .to_owned(),
        );
    }
    Ok(predicates)
}

/// The registry's own mode. An import copies none.
pub(super) fn of_mode(mode: &str) -> Option<Problem> {
    let predicate = format!("has the mode {mode}, which Chronik does not apply");
    (!MODES.contains(&mode)).then(|| Problem::of_setting(None, &predicate))
}

fn of_settings(contents: &Contents) -> Vec<Problem> {
    let is_foreign = |name: &&String| *name != "." && format!(":{name}:") != GLOBAL_CONTEXT;
    let contexts = contents.contexts.iter().filter(is_foreign);
    let mut problems: Vec<Problem> = contexts
        .map(|it| {
            Problem::of_setting(
                None,
                &format!("has the context {it}, which is not supported"),
            )
            .preventing_import()
        })
        .collect();
    for (subject, config) in &contents.configs {
        let problem = |predicate: String| Problem::of_setting(subject.as_deref(), &predicate);
        for (name, value) in fields(config) {
            problems.push(match support(name, &value) {
                Support::Applied | Support::Blank => continue,
                Support::Ignored => problem(format!(
                    "has the setting {name}={value}, which Chronik does not apply"
                )),
                Support::Refused => {
                    problem(format!("has the setting {name}, which is not supported"))
                        .preventing_import()
                }
            });
        }
    }
    problems
}

fn fields(config: &Config) -> impl Iterator<Item = (&str, Value)> {
    let others = config.others.iter();
    let others = others.map(|(name, value)| (name.as_str(), value.clone()));
    others.chain([(setting::LEVEL, config.level.as_deref().into())])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_version_is_unsupported_only_if_it_can_not_be_stored() {
        let reference = json!({"name": "n", "subject": "s", "version": 1});
        for (name, value, why) in [
            ("metadata", json!({"tags": {}, "sensitive": ["a"]}), None),
            ("ruleSet", json!({"domainRules": []}), None),
            ("references", Value::Null, None),
            ("schema", json!("not Avro"), None),
            ("subject", json!(":.a:s"), Some("context")),
            ("ruleSet", json!({"domainRules": [{}]}), Some("rule set")),
            ("schemaType", json!("XML"), Some("XML")),
            ("schema", json!(" ".repeat(2 << 20)), Some("1 MiB")),
            ("references", json!(vec![reference; 257]), Some("256")),
        ] {
            let mut version = json!({"subject": "s", "version": 1, "id": 1, "schema": "\"int\""});
            version[name] = value;
            let found = unsupported(&serde_json::from_value(version).unwrap());
            assert_eq!(found.is_some(), why.is_some(), "{name}: {found:?}");
            assert!(found.unwrap_or_default().contains(why.unwrap_or_default()));
        }
    }

    #[test]
    fn each_setting_that_is_not_applied_is_named() {
        let config = json!({
            "compatibilityLevel": "FUTURE", "compatibilityGroup": "g", "compatibilityPolicy": "LOGICAL", "alias": null,
            "defaultRuleSet": {"domainRules": [{}]}, "validateFields": true, "validateRules": false, "validateNames": false,
        });
        let contents = Contents {
            contexts: [".", ".__GLOBAL", ".prod"].map(str::to_owned).into(),
            configs: [(
                Some("s".to_owned()),
                serde_json::from_value(config).unwrap(),
            )]
            .into(),
            ..Contents::default()
        };
        let expected = [
            (".prod", true),
            ("FORWARD", false),
            ("LOGICAL", false),
            ("defaultRuleSet", true),
            ("validateFields", false),
            ("validateNames", false),
            ("FUTURE", false),
        ];
        let mut problems = of_settings(&contents);
        problems.extend(["READONLY", "FORWARD"].into_iter().filter_map(of_mode));
        assert_eq!(problems.len(), expected.len(), "{problems:?}");
        for (part, prevents_import) in expected {
            let found = problems.iter().find(|it| it.message.contains(part));
            assert_eq!(
                found.map(|it| it.prevents_import),
                Some(prevents_import),
                "{part}"
            );
        }
    }
}
