//! Shows and changes the settings of a topic, a broker or a group.

use chronik_client::admin::{self, ConfigResource, ConfigSource, Setting};
use chronik_client::suggestion::did_you_mean;
use chronik_client::units::{readable_setting, setting_value};
use chronik_client::{ClientError, NetworkClient};
use chronik_config::{
    ConfigDefinition, broker_definitions, dynamic_broker_definition, group_definition,
    group_definitions, topic_definition, topic_definitions,
};
use chronik_protocol::ErrorCode;
use chronik_server::admin::proto::{DescribeConfigsRequest, SetConfigsRequest};
use clap::Args;
use serde::Serialize;

use super::admin_service::AdminArgs;
use super::args::{GlobalArgs, parse_setting};
use super::confirm::ConfirmArgs;
use super::output::ActionResult;
use super::{Failure, exit, record_loss};

/// An hour. A shorter retention in a plain number was probably meant as seconds.
const SHORT_RETENTION_MS: u64 = 3_600_000;
const HIDDEN: &str = "(hidden)";

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").multiple(true))]
pub(super) struct SettingArgs {
    /// Change a setting; durations and sizes may have units, such as 7d or 10GiB; may be repeated
    #[arg(short, long, group = "change", value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
    /// Reset a setting to its default; may be repeated
    #[arg(short, long, group = "change", value_name = "NAME")]
    unset: Vec<String>,
    /// Only check the change
    #[arg(long, requires = "change")]
    dry_run: bool,
}

#[derive(Serialize)]
pub(super) struct SettingRow {
    pub(super) name: String,
    pub(super) value: Option<String>,
    /// Whether it is not set for the resource itself.
    pub(super) default: bool,
    #[serde(skip)]
    source: ConfigSource,
    #[serde(skip)]
    sensitive: bool,
}

impl SettingRow {
    fn cells(&self) -> Vec<String> {
        let source = match self.source {
            ConfigSource::Topic => "set for this topic",
            ConfigSource::Group => "set for this group",
            ConfigSource::Broker => "set for this broker",
            ConfigSource::AllBrokers => "set for all brokers",
            ConfigSource::Startup => "set at startup",
            ConfigSource::Default => "",
        };
        let value = match &self.value {
            None if self.sensitive && self.source != ConfigSource::Default => HIDDEN,
            value => value.as_deref().unwrap_or_default(),
        };
        vec![self.name.clone(), value.to_owned(), source.to_owned()]
    }
}

/// The effective settings of a resource.
pub(super) async fn describe(
    client: &NetworkClient,
    resource: &ConfigResource,
) -> Result<Vec<SettingRow>, ClientError> {
    let row = |setting: Setting| SettingRow {
        name: setting.name,
        value: setting.value,
        default: setting.source != resource.own_source(),
        // Scripts find a topic's own settings by the word "set".
        source: match resource {
            ConfigResource::Topic(_) if setting.source != ConfigSource::Topic => {
                ConfigSource::Default
            }
            _ => setting.source,
        },
        sensitive: setting.sensitive,
    };
    let settings = admin::describe_configs(client, resource).await?;
    Ok(settings.into_iter().map(row).collect())
}

/// `confirm` is `None` for a resource whose settings delete no records.
pub(super) async fn run(
    resource: ConfigResource,
    args: SettingArgs,
    confirm: Option<ConfirmArgs>,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let values = plain_values(&args.set)?;
    let client = global.connect().await?;
    if args.set.is_empty() && args.unset.is_empty() {
        return print_settings(&describe(&client, &resource).await?, global);
    }
    check_unset_names(&client, &resource, &args.unset, global).await?;
    let changes = changes(values, &args.unset);
    let alter = async |validate_only| {
        let altered = admin::alter_configs(&client, &resource, &changes, validate_only).await;
        altered.map_err(|why| with_suggestion(why, &resource, &args.set))
    };
    if !args.dry_run && confirm.is_some_and(ConfirmArgs::asks) {
        // A refusal comes before the question.
        alter(true).await?;
        record_loss::confirm_settings(&client, &resource, &changes).await?;
    }
    alter(args.dry_run).await?;
    print_changes(resource, &changes, &args, global)
}

/// Like [`run`] for the defaults of all brokers. It also works while a setting keeps Kafka clients out.
pub(super) async fn run_at_admin_port(
    admin: AdminArgs,
    args: SettingArgs,
    confirm: ConfirmArgs,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let values = plain_values(&args.set)?;
    let mut client = admin.connect().await?.client;
    if args.set.is_empty() && args.unset.is_empty() {
        let described = client.describe_configs(DescribeConfigsRequest {}).await?;
        let set = described
            .into_inner()
            .configs
            .into_iter()
            .filter(|it| it.is_set);
        let rows = set.map(|it| SettingRow {
            sensitive: it.value.is_none(),
            name: it.name,
            value: it.value,
            default: false,
            source: ConfigSource::AllBrokers,
        });
        return print_settings(&Vec::from_iter(rows), global);
    }
    let resource = ConfigResource::AllBrokers;
    if let Some(name) = args
        .unset
        .iter()
        .find(|it| definition(&resource, it).is_none())
    {
        let hint = suggestion(&resource, name);
        return Err(Failure::Failed(format!(
            "brokers have no setting {name}{hint}"
        )));
    }
    let request = SetConfigsRequest {
        operator_epoch: None,
        values: values.iter().cloned().collect(),
        reset: args.unset.clone(),
        validate_only: args.dry_run,
    };
    let changes = changes(values, &args.unset);
    if !args.dry_run && confirm.asks() {
        record_loss::confirm_defaults_uncounted(&changes)?;
    }
    client.set_configs(request).await?;
    print_changes(resource, &changes, &args, global)
}

fn print_settings(rows: &[SettingRow], global: &GlobalArgs) -> Result<(), Failure> {
    let out = global.stdout().if_empty("no settings are set");
    out.print_table(&["SETTING", "VALUE", ""], rows, SettingRow::cells)
}

/// Each name with its new value, or with `None` for a reset.
fn changes(values: Vec<(String, String)>, unset: &[String]) -> Vec<(String, Option<String>)> {
    let set = values.into_iter().map(|(name, value)| (name, Some(value)));
    set.chain(unset.iter().map(|name| (name.clone(), None)))
        .collect()
}

fn print_changes(
    resource: ConfigResource,
    changes: &[(String, Option<String>)],
    args: &SettingArgs,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    note_surprises(&resource, &args.set);
    let changed = changes.iter().map(|(name, value)| match value {
        None => format!("{name} back to its default"),
        Some(_) if definition(&resource, name).is_some_and(ConfigDefinition::sensitive) => {
            format!("{name}={HIDDEN}")
        }
        Some(value) => format!("{name}={value}"),
    });
    let detail = changed.collect::<Vec<_>>().join(", ");
    let outcome = if args.dry_run {
        "would change"
    } else {
        "changed"
    };
    let result = match resource {
        ConfigResource::Topic(name) => ActionResult::new(outcome, "topic", name),
        ConfigResource::Group(name) => ActionResult::new(outcome, "group", name),
        ConfigResource::Broker(node) => ActionResult::new(outcome, "broker", node.to_string()),
        ConfigResource::AllBrokers => ActionResult::new(outcome, "broker", "defaults"),
    };
    global.stdout().print_results(&[result.with_detail(detail)])
}

/// The settings with their values as brokers take them, without units.
pub(super) fn plain_values(typed: &[(String, String)]) -> Result<Vec<(String, String)>, Failure> {
    let convert = |(name, value): &(String, String)| match setting_value(name, value) {
        Ok(plain) => Ok((name.clone(), plain)),
        Err(why) => Err(Failure::Usage(format!("{name}={value}: {why}"))),
    };
    typed.iter().map(convert).collect()
}

/// Says what a user would not expect of settings that were accepted.
pub(super) fn note_surprises(resource: &ConfigResource, typed: &[(String, String)]) {
    for (name, value) in typed {
        if definition(resource, name).is_some_and(|it| !it.has_dynamic_effect()) {
            exit::note(&format!("{name} is accepted, but has no effect in Chronik"));
        } else if matches!(name.as_str(), "retention.ms" | "log.retention.ms")
            && value.parse().is_ok_and(|ms: u64| ms < SHORT_RETENTION_MS)
            && let Some(duration) = readable_setting(name, value)
        {
            exit::note(&format!(
                "{name}={value} is in milliseconds, so records are deleted after {duration}"
            ));
        }
    }
}

/// If the broker has refused a setting that this release does not know either, adds a similar name.
pub(super) fn with_suggestion(
    mut error: ClientError,
    resource: &ConfigResource,
    typed: &[(String, String)],
) -> ClientError {
    let is_invalid = error.is(ErrorCode::InvalidConfig) || error.is(ErrorCode::InvalidRequest);
    if is_invalid && let ClientError::Refused { message, .. } = &mut error {
        let mut names = typed.iter().map(|(name, _)| name.as_str());
        let unknown = names.find(|it| message.ends_with(it) && definition(resource, it).is_none());
        message.extend(unknown.map(|name| suggestion(resource, name)));
    }
    error
}

/// Rejects names of unknown settings, because the broker accepts any name in a reset to the
/// default.
async fn check_unset_names(
    client: &NetworkClient,
    resource: &ConfigResource,
    names: &[String],
    global: &GlobalArgs,
) -> Result<(), Failure> {
    for name in names.iter().filter(|it| definition(resource, it).is_none()) {
        // The broker may be of a newer release.
        let settings = admin::describe_configs(client, resource).await?;
        if settings.iter().all(|setting| setting.name != *name) {
            let (kind, argument) = match resource {
                ConfigResource::Topic(name) => ("topic", format!(" {name}")),
                ConfigResource::Group(name) => ("group", format!(" {name}")),
                ConfigResource::Broker(node) => ("broker", format!(" {node}")),
                ConfigResource::AllBrokers => ("broker", String::new()),
            };
            return Err(Failure::Failed(format!(
                "{kind}s have no setting {name}{} (see: chronik {kind} config{argument}{})",
                suggestion(resource, name),
                global.bootstrap_flag()
            )));
        }
    }
    Ok(())
}

fn definition(resource: &ConfigResource, name: &str) -> Option<&'static ConfigDefinition> {
    match resource {
        ConfigResource::Topic(_) => topic_definition(name),
        ConfigResource::Group(_) => group_definition(name),
        ConfigResource::Broker(_) | ConfigResource::AllBrokers => dynamic_broker_definition(name),
    }
}

fn suggestion(resource: &ConfigResource, name: &str) -> String {
    let known = match resource {
        ConfigResource::Topic(_) => topic_definitions(),
        ConfigResource::Group(_) => group_definitions(),
        ConfigResource::Broker(_) | ConfigResource::AllBrokers => broker_definitions(),
    };
    did_you_mean(name, known.iter().map(|it| it.name))
}
