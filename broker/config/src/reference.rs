//! Generates `docs/reference/configs.md` from the definitions of the settings.

use std::fmt::Write;

use super::{
    CLIENT_METRICS_DEFINITIONS, ConfigDefinition, NODE_SETTINGS, UpdateMode, Validator,
    broker_definitions, broker_synonym, group_definitions, group_synonym, topic_definitions,
};

const HEAD: &str = "# Settings\n\n\
    This page is generated from the program by `make docs`.\n\n\
    You can set a setting in a file (`chronik start --config FILE`: YAML, or \
    [Kafka's `server.properties`](../start/migrate.md#serverproperties)), in the environment and on the command line \
    (`--set name=value`). The environment overrides the file, and the command line overrides both. In YAML, Kafka's \
    settings can also be in a map `config`. The name of the environment variable is `CHRONIK_` and the name of the \
    setting in capitals, with `_` instead of `.`: `CHRONIK_LOG_RETENTION_MS`. It does \
    not repeat a leading `chronik.`: `CHRONIK_DURABILITY`. [Listeners](../secure/listeners.md) explains the prefix \
    `listener.name.NAME.`, and when `KAFKA_` variables are read.\n\n\
    If a setting is unknown or contradicts another one, the node does not start: it prints an error that names the \
    setting, and exits with code 2. Some settings have two names, such as `data_dir` and `log.dirs`. It is an error to \
    give both with different values. A value in YAML is taken as it is written, so `1.10` stays `1.10`. A file without \
    settings is refused, unless it has `config: {}`.\n\n\
    ```yaml\n\
    kafka_addr: 0.0.0.0:9092\n\
    data_dir: /var/lib/chronik\n\
    config:\n  log.retention.hours: 24\n  num.partitions: 3\n\
    ```\n";

const BROKER: &str = "\n## Brokers\n\n\
    Names, types and defaults are Kafka's. *Dynamic* settings can be changed while the broker runs, for one broker or as \
    the default of all brokers (`chronik broker config`).\n";

const TOPIC: &str = "\n## Topics\n\n\
    You can set these settings when you create a topic, or later with `chronik topic config`. If a topic does not set a \
    value, the value of the broker setting applies.\n";

const GROUP: &str = "\n## Groups\n\n\
    You can set these settings for one group with `chronik group config`, also before the group exists. \
    If a group does not set a value, the value of the broker setting applies. They do not apply to classic groups.\n";

const WITHOUT_EFFECT: &str = "\n## Without effect\n\n\
    Chronik accepts, checks and shows these settings of Apache Kafka, so that configurations and tools made for Kafka \
    work. They have no effect. If you set one of them, the node logs a warning at start.\n\n\
    Values that are meant to protect data are refused instead, at start and as dynamic settings:\n\n\
    | value | what to use |\n| --- | --- |\n\
    | `log.cleaner.enable=false`, `log.cleaner.threads=0` | `cleanup.policy=delete` for topics that must keep all records |\n\
    | `create.topic.policy.class.name`, `alter.config.policy.class.name` | [rules for topics](../operate/topic-rules.md) |\n\
    | `cordoned.log.dirs` | a drain, or moves between [data directories](../operate/data-directories.md) |\n\
    | `flush.*` and the intervals in `log.flush.*`, with `chronik.durability=os` | `chronik.durability=fsync`, which flushes each write |\n\
    | a dynamic password, `principal.builder.class` or `ssl.engine.factory.class` | the node's own settings for passwords |\n\n";

/// Returns the reference of all settings as Markdown.
pub fn markdown() -> String {
    let mut page = String::from(HEAD);
    page.push_str("\n## The node\n\n| setting | meaning | default | Kafka's name |\n| --- | --- | --- | --- |\n");
    for setting in NODE_SETTINGS {
        let synonyms: Vec<String> = setting
            .synonyms
            .iter()
            .map(|name| format!("`{name}`"))
            .collect();
        let (name, meaning) = (setting.name, setting.documentation);
        let _ = writeln!(
            page,
            "| `{name}` | {meaning} | {} | {} |",
            code(setting.default),
            synonyms.join(", ")
        );
    }
    page.push_str(BROKER);
    let effective = |table: &'static [ConfigDefinition]| {
        table.iter().filter(|definition| definition.has_effect())
    };
    table(
        &mut page,
        effective(broker_definitions()),
        "dynamic",
        |definition| match definition.update_mode {
            UpdateMode::ReadOnly => String::new(),
            UpdateMode::PerBroker => "per broker".to_owned(),
            UpdateMode::ClusterWide => "yes".to_owned(),
        },
    );
    page.push_str(TOPIC);
    let synonym = |name: Option<&str>| name.map_or_else(String::new, code);
    table(
        &mut page,
        effective(topic_definitions()),
        "broker setting",
        |it| synonym(broker_synonym(it.name)),
    );
    page.push_str(GROUP);
    table(
        &mut page,
        effective(group_definitions()),
        "broker setting",
        |it| synonym(group_synonym(it.name).filter(|name| *name != it.name)),
    );
    page.push_str(WITHOUT_EFFECT);
    for (resource_type, definitions) in [
        ("Brokers", broker_definitions()),
        ("Topics", topic_definitions()),
        ("Client metrics", CLIENT_METRICS_DEFINITIONS),
    ] {
        let names: Vec<String> = definitions
            .iter()
            .filter(|it| !it.has_effect())
            .map(|it| format!("`{}`", it.name))
            .collect();
        let _ = write!(page, "{resource_type}: {}.\n\n", names.join(", "));
    }
    page.truncate(page.trim_end().len());
    page.push('\n');
    page
}

fn table<'a>(
    page: &mut String,
    definitions: impl Iterator<Item = &'a ConfigDefinition>,
    last_column: &str,
    last_cell: impl Fn(&ConfigDefinition) -> String,
) {
    let _ = write!(
        page,
        "\n| setting | meaning | type | default | {last_column} |\n| --- | --- | --- | --- | --- |\n"
    );
    for definition in definitions {
        let kind = match definition.validator {
            Validator::Any => definition.kind.name().to_owned(),
            validator => format!("{}, {validator}", definition.kind.name()),
        };
        let default = definition.default.map_or_else(|| "none".to_owned(), code);
        let (name, meaning) = (definition.name, definition.documentation);
        let _ = writeln!(
            page,
            "| `{name}` | {meaning} | {kind} | {default} | {} |",
            last_cell(definition)
        );
    }
}

fn code(text: &str) -> String {
    if text.is_empty() {
        String::new()
    } else {
        format!("`{text}`")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security_settings::SECURITY_DEFINITIONS;

    #[test]
    fn docs_reference_configs_md_is_up_to_date() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/configs.md"
        );
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, markdown()).expect("docs/reference is writable");
        }
        let written = std::fs::read_to_string(path).expect("docs/reference/configs.md exists");
        assert!(
            written == markdown(),
            "docs/reference/configs.md is out of date: run `make docs`"
        );
    }

    /// Compares names, types, defaults and update modes with the DescribeConfigs responses of
    /// Apache Kafka 4.4.
    #[test]
    fn the_definitions_are_those_of_kafka() {
        let tables: [(&str, &[ConfigDefinition]); 4] = [
            ("broker", broker_definitions()),
            ("client_metrics", CLIENT_METRICS_DEFINITIONS),
            ("group", group_definitions()),
            ("topic", topic_definitions()),
        ];
        let mut ours = Vec::new();
        for (resource, definitions) in tables {
            for it in definitions.iter().filter(|it| !it.is_own()) {
                let update = if it.update_mode == UpdateMode::ReadOnly {
                    "read-only"
                } else {
                    "dynamic"
                };
                let secrecy = if it.sensitive() { "secret" } else { "shown" };
                let default = match (resource, it.name) {
                    // Kafka reports the value that applies on the broker.
                    ("group", "streams.assignor.name") => "sticky",
                    _ => it.default.unwrap_or("null"),
                };
                ours.push([resource, it.name, it.kind.name(), default, update, secrecy].join("\t"));
            }
        }
        let kafkas = include_str!("testdata/kafka-4.4.tsv")
            .lines()
            .filter(|line| !line.starts_with('#'));
        let kafkas = kafkas.map(|line| match line.split('\t').nth(1) {
            // They are accepted dynamically, without an effect.
            Some(name) if name.ends_with(".password") || name.ends_with("store.type") => {
                line.to_owned()
            }
            // Unlike Kafka, Chronik cannot change the settings of its listeners while it runs.
            Some(name)
                if ["listeners", "listener.security.protocol.map"].contains(&name)
                    || SECURITY_DEFINITIONS.iter().any(|it| it.name == name) =>
            {
                line.replace("dynamic", "read-only")
            }
            // With Kafka's default, connections over long distances are slow.
            Some("socket.receive.buffer.bytes" | "socket.send.buffer.bytes") => {
                line.replace("102400", "-1")
            }
            // With Kafka's defaults, one lost disk takes acknowledged records.
            Some("default.replication.factor") => line.replace("\t1\t", "\t3\t"),
            Some("min.insync.replicas") => line.replace("\t1\t", "\t2\t"),
            // With Kafka's default, some clients wait longer when many connect at once.
            Some("socket.listen.backlog.size") => line.replace("\t50\t", "\t1024\t"),
            _ => line.to_owned(),
        });
        let kafkas: Vec<String> = kafkas.collect();
        let differing: Vec<_> = ours.iter().filter(|it| !kafkas.contains(it)).collect();
        assert!(
            differing.is_empty(),
            "these differ from Kafka: {differing:#?}"
        );
        assert_eq!(ours.len(), kafkas.len());
    }
}
