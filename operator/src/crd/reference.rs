//! Generates `docs/reference/crd.md`, the reference of the custom resources, from their schemas.

use std::fmt::Write;

use serde_json::Value;

use super::bounds::INT32_RANGE;
use super::kubernetes_types::has_kubernetes_type;
use super::yaml::definitions;

/// The content of the page.
pub fn markdown() -> String {
    let mut page =
        "# Resources\n\nGenerated from the types. Run `make docs` to update it.\n".to_owned();
    for definition in definitions() {
        let definition =
            serde_json::to_value(&definition).expect("a definition can be written as JSON");
        let (spec, version) = (&definition["spec"], &definition["spec"]["versions"][0]);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let (kind, group, name) = (
            text(&spec["names"]["kind"]),
            text(&spec["group"]),
            text(&version["name"]),
        );
        let schema = &version["schema"]["openAPIV3Schema"];
        let short = text(&spec["names"]["shortNames"][0]);
        let _ = write!(
            page,
            "\n## {kind}\n\n`{group}/{name}`, short name `{short}`. {}\n",
            text(&schema["description"])
        );
        write_rules(&mut page, schema);
        // Headings must differ, because links name them. Those of the cluster have no prefix.
        let prefix = if kind == "ChronikCluster" {
            String::new()
        } else {
            format!("{kind}.")
        };
        for part in ["spec", "status"] {
            let path = format!("{prefix}{part}");
            write_section(&mut page, &path, &schema["properties"][part]);
        }
    }
    page
}

/// Writes a table of an object's fields, then a section for each field that is an object itself.
fn write_section(page: &mut String, path: &str, schema: &Value) {
    let Some(fields) = schema["properties"].as_object() else {
        return;
    };
    let _ = write!(
        page,
        "\n### {path}\n\n{}\n",
        one_line(&schema["description"])
    );
    write_rules(page, schema);
    page.push_str("\n| field | type | default | meaning |\n| --- | --- | --- | --- |\n");
    let required = schema["required"].as_array();
    for (name, field) in fields {
        let is_required = required.is_some_and(|all| all.iter().any(|it| it == name));
        let default = match (&field["default"], is_required) {
            (Value::Null, true) => "required".to_owned(),
            (Value::Null, false) => String::new(),
            (default, _) => format!("`{default}`"),
        };
        let mut meaning = one_line(&field["description"]);
        for message in validation_messages(field) {
            meaning = format!("{meaning} {message}");
        }
        let _ = writeln!(
            page,
            "| `{name}` | {} | {default} | {} |",
            type_name(path, name, field),
            meaning.replace('|', "\\|")
        );
    }
    for (name, field) in fields
        .iter()
        .filter(|(name, _)| !is_kubernetes_field(path, name))
        // Such an object declares only the keys that it refuses.
        .filter(|(_, field)| field["x-kubernetes-preserve-unknown-fields"] != true)
    {
        write_section(page, &format!("{path}.{name}"), field);
        write_section(page, &format!("{path}.{name}[]"), &field["items"]);
    }
}

/// Writes a list of the schema's validation rules, as the messages of the API server.
fn write_rules(page: &mut String, schema: &Value) {
    let messages = validation_messages(schema);
    if !messages.is_empty() {
        page.push('\n');
    }
    for message in messages {
        let _ = writeln!(page, "- {message}");
    }
}

fn validation_messages(schema: &Value) -> Vec<String> {
    let rules = schema["x-kubernetes-validations"].as_array();
    rules
        .into_iter()
        .flatten()
        .map(|rule| one_line(&rule["message"]))
        .collect()
}

fn one_line(text: &Value) -> String {
    text.as_str()
        .unwrap_or_default()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

fn is_kubernetes_field(path: &str, name: &str) -> bool {
    // The paths of a cluster lack the kind.
    has_kubernetes_type(name, !path.starts_with("Chronik"))
}

fn type_name(path: &str, name: &str, schema: &Value) -> String {
    if is_kubernetes_field(path, name) {
        return "Kubernetes type".to_owned();
    }
    if let Some(values) = schema["enum"].as_array() {
        let values: Vec<String> = values
            .iter()
            .filter_map(Value::as_str)
            .map(|value| format!("`{value}`"))
            .collect();
        return values.join(", ");
    }
    let json_type = |schema: &Value| schema["type"].as_str().unwrap_or("any").to_owned();
    let mut text = match schema["type"].as_str() {
        Some("array") => format!("list of {}", json_type(&schema["items"])),
        Some("object") if schema["additionalProperties"].is_object() => {
            format!("map to {}", json_type(&schema["additionalProperties"]))
        }
        _ => json_type(schema),
    };
    match (schema["minimum"].as_f64(), schema["maximum"].as_f64()) {
        // The range of the type needs no mention.
        (Some(min), Some(max)) if (min, max) == INT32_RANGE => {}
        (Some(min), Some(max)) => drop(write!(text, ", {min} to {max}")),
        (Some(min), None) => drop(write!(text, ", at least {min}")),
        _ => {}
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docs_reference_of_the_resources_is_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/crd.md");
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, markdown()).expect("docs/reference is writable");
        }
        let written = std::fs::read_to_string(path).expect("docs/reference/crd.md exists");
        assert!(
            written == markdown(),
            "docs/reference/crd.md is stale: run `make docs`"
        );
    }
}
