//! `chronik quota`: limits what users, client ids and addresses may use of each broker.

use std::collections::BTreeMap;

use chronik_base::security::quota::{
    EntityName, EntityType, QuotaAlteration, QuotaEntity, QuotaKey,
};
use chronik_client::admin;
use chronik_client::suggestion::most_similar;
use chronik_client::units::{readable_setting, setting_value};
use clap::{Args, Subcommand};
use serde::Serialize;

use super::Failure;
use super::access::Access;
use super::args::{GlobalArgs, parse_setting};
use super::output::ActionResult;
use super::user::note_unknown_users;

/// Stands for the default entity in the output, as in Kafka's tools.
const DEFAULT: &str = "<default>";

#[derive(Debug, Subcommand)]
pub(super) enum QuotaCommand {
    /// List the quotas that are set; the flags select those of some entities
    List(EntityArgs),
    /// Set quotas of a user, a client id, both together, or an address
    #[command(after_help = "Example: chronik quota set --user alice producer_byte_rate=1MiB")]
    Set {
        #[command(flatten)]
        entity: EntityArgs,
        /// producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate, or
        /// for addresses connection_creation_rate; byte rates may have units, such as 10MiB
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = parse_quota)]
        quotas: Vec<(QuotaKey, f64)>,
        /// Only check the change
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove quotas
    Unset {
        #[command(flatten)]
        entity: EntityArgs,
        /// Names of the quotas
        #[arg(required = true, value_name = "NAME", value_parser = parse_key)]
        names: Vec<QuotaKey>,
        /// Only check the change
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct EntityArgs {
    /// Name of a user, without "User:"
    #[arg(short, long, value_name = "NAME", value_parser = parse_name)]
    user: Option<String>,
    /// The default quota for users
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client id
    #[arg(short, long, value_name = "ID", value_parser = parse_name)]
    client_id: Option<String>,
    /// The default quota for client ids
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// An IP address
    #[arg(long, value_name = "ADDRESS", value_parser = parse_name)]
    ip: Option<String>,
    /// The default quota for IP addresses
    #[arg(long, conflicts_with = "ip")]
    default_ip: bool,
}

impl EntityArgs {
    /// `None` if no flag is given.
    fn entity(&self) -> Result<Option<QuotaEntity>, Failure> {
        let flags = [
            (EntityType::User, &self.user, self.default_user),
            (
                EntityType::ClientId,
                &self.client_id,
                self.default_client_id,
            ),
            (EntityType::Ip, &self.ip, self.default_ip),
        ];
        let parts: Vec<(&str, Option<&str>)> = flags
            .into_iter()
            .filter(|(_, name, is_default)| name.is_some() || *is_default)
            .map(|(entity_type, name, _)| (entity_type.name(), name.as_deref()))
            .collect();
        let entity = (!parts.is_empty()).then(|| QuotaEntity::from_parts(parts));
        entity
            .transpose()
            .map_err(|why| Failure::Usage(why.to_string()))
    }
}

/// Refuses names that brokers would accept, but that would match no client.
fn parse_name(text: &str) -> Result<String, String> {
    match text.strip_prefix("User:") {
        Some(name) => Err(format!("only ACLs have the prefix User:, so write {name}")),
        None if text == "*" || text == DEFAULT => {
            Err("for the default, use --default-user, --default-client-id or --default-ip".into())
        }
        None => Ok(text.to_owned()),
    }
}

fn parse_key(text: &str) -> Result<QuotaKey, String> {
    let names = QuotaKey::VALUES.map(QuotaKey::name);
    QuotaKey::from_name(text).ok_or_else(|| match most_similar(text, names) {
        Some(name) => format!("there is no such quota; did you mean {name}?"),
        None => format!("the quotas are {}", names.join(", ")),
    })
}

fn parse_quota(text: &str) -> Result<(QuotaKey, f64), String> {
    let (name, value) = parse_setting(text)?;
    let key = parse_key(&name)?;
    let value = value.strip_suffix("/s").unwrap_or(&value);
    let number = setting_value(&name, value).map_err(|why| why.to_string())?;
    Ok((
        key,
        number.parse().map_err(|_| "the value must be a number")?,
    ))
}

pub(super) async fn run(command: QuotaCommand, global: &GlobalArgs) -> Result<(), Failure> {
    match command {
        QuotaCommand::List(entity) => list(entity.entity()?, global).await,
        QuotaCommand::Set {
            entity,
            quotas,
            dry_run,
        } => {
            let changes = quotas.into_iter().map(|(key, value)| (key, Some(value)));
            alter(&entity, changes.collect(), dry_run, global).await
        }
        QuotaCommand::Unset {
            entity,
            names,
            dry_run,
        } => {
            let changes = names.into_iter().map(|key| (key, None));
            alter(&entity, changes.collect(), dry_run, global).await
        }
    }
}

#[derive(Serialize)]
struct QuotaRow<'a> {
    /// By type; `None` is the default.
    entity: BTreeMap<&'static str, Option<&'a str>>,
    quota: &'static str,
    value: f64,
}

impl QuotaRow<'_> {
    fn cells(&self) -> Vec<String> {
        let name = |entity_type: EntityType| match self.entity.get(entity_type.name()) {
            Some(name) => name.unwrap_or(DEFAULT).to_owned(),
            None => "-".to_owned(),
        };
        let value = self.value.to_string();
        let readable = readable_setting(self.quota, &value).map(|size| format!("{size}/s"));
        vec![
            name(EntityType::User),
            name(EntityType::ClientId),
            name(EntityType::Ip),
            self.quota.to_owned(),
            value,
            readable.unwrap_or_default(),
        ]
    }
}

async fn list(selected: Option<QuotaEntity>, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let quotas = admin::list_quotas(&client).await?;
    let mut rows = Vec::new();
    for (entity, limits) in &quotas {
        let mut wanted = selected.iter().flat_map(QuotaEntity::parts);
        if wanted.all(|part| entity.parts().any(|it| it == part)) {
            rows.extend(limits.iter().map(|(key, value)| QuotaRow {
                entity: entity.parts().map(|it| (it.0.name(), it.1.get())).collect(),
                quota: key.name(),
                value: *value,
            }));
        }
    }
    let headings = ["USER", "CLIENT-ID", "IP", "QUOTA", "VALUE", ""];
    let out = global.stdout().if_empty("no such quotas are set");
    out.print_table(&headings, &rows, QuotaRow::cells)
}

async fn alter(
    args: &EntityArgs,
    changes: Vec<(QuotaKey, Option<f64>)>,
    dry_run: bool,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let entity = args.entity()?.ok_or_else(|| {
        Failure::Usage("give --user, --client-id, --ip or one of the --default flags".to_owned())
    })?;
    for (key, value) in &changes {
        if matches!(entity, QuotaEntity::Ip(_)) != (*key == QuotaKey::ConnectionCreationRate) {
            let why = "addresses have only connection_creation_rate, and only they have it";
            return Err(Failure::Usage(format!("{}: {why}", key.name())));
        }
        QuotaAlteration::validate(entity.clone(), key.name(), *value)
            .map_err(|why| Failure::Usage(why.to_string()))?;
    }
    let client = global.connect().await?;
    admin::alter_quotas(&client, &entity, &changes, dry_run).await?;
    note_unknown_users(&Access::Kafka(client), args.user.as_deref()).await;
    let part = |(entity_type, name): (EntityType, &EntityName)| {
        format!("{entity_type}={}", name.get().unwrap_or(DEFAULT))
    };
    let name = entity.parts().map(part).collect::<Vec<_>>().join(",");
    let changed = changes.iter().map(|(key, value)| match value {
        Some(value) => format!("{}={value}", key.name()),
        None => format!("no {}", key.name()),
    });
    let outcome = if dry_run { "would change" } else { "changed" };
    let result = ActionResult::new(outcome, "quota", name);
    let detail = changed.collect::<Vec<_>>().join(", ");
    global.stdout().print_results(&[result.with_detail(detail)])
}
