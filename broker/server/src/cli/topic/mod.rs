//! `chronik topic`: manages topics.

mod reassign;

use std::fmt::Write;
use std::sync::Arc;

use chronik_base::io::printable::escape;
use chronik_client::admin::{self, TopicSpec};
use chronik_client::offsets::{OffsetSpec, list_offsets_of_led};
use chronik_client::{NetworkClient, TopicMetadata};
use chronik_protocol::ErrorCode;
use clap::{Args, Subcommand};
use reassign::ReassignArgs;
use serde::Serialize;

use super::Failure;
use super::args::{GlobalArgs, parse_setting};
use super::delete::delete_each;
use super::output::{ActionResult, cell_or_dash, count_of, join_ids, table};

/// Kafka's `ConfigSource.TOPIC_CONFIG`: the value was set for the topic itself.
const TOPIC_CONFIG_SOURCE: i8 = 1;

#[derive(Debug, Subcommand)]
pub(super) enum TopicCommand {
    /// List topics
    List(ListArgs),
    /// Create a topic
    Create(CreateArgs),
    /// Show a topic's partitions, their offsets, and the settings that were set for it
    Describe(DescribeArgs),
    /// Show or change a topic's settings
    Config(ConfigArgs),
    /// Move a topic's replicas to other nodes, or change the replication factor
    Reassign(ReassignArgs),
    /// Delete topics and all their records
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Include internal topics
    #[arg(long)]
    internal: bool,
}

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Name of the topic
    name: String,
    /// Number of partitions (default: the broker's num.partitions)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replicas per partition (default: the broker's default.replication.factor)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Set a topic setting, by Kafka's name; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    config: Vec<(String, String)>,
    /// Succeed if the topic already exists, and leave it unchanged
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Name of the topic
    name: String,
}

#[derive(Debug, Args)]
pub(super) struct ConfigArgs {
    /// Name of the topic
    name: String,
    /// Change a setting; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
    /// Reset a setting to its default; may be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Names of the topics
    #[arg(required = true)]
    names: Vec<String>,
}

pub(super) async fn run(command: TopicCommand, global: &GlobalArgs) -> Result<(), Failure> {
    match command {
        TopicCommand::List(args) => list_topics(args, global).await,
        TopicCommand::Create(args) => create(args, global).await,
        TopicCommand::Describe(args) => describe(args, global).await,
        TopicCommand::Config(args) => config(args, global).await,
        TopicCommand::Reassign(args) => reassign::run(args, global).await,
        TopicCommand::Delete(args) => delete(args, global).await,
    }
}

#[derive(Serialize)]
struct TopicRow {
    name: String,
    id: String,
    partitions: usize,
    /// The lowest number of replicas of a partition.
    replication_factor: usize,
    /// The highest number of replicas of a partition.
    #[serde(skip)]
    max_replicas: usize,
    internal: bool,
}

impl TopicRow {
    fn new(topic: TopicMetadata) -> Self {
        let replicas = || {
            topic
                .partitions
                .iter()
                .map(|partition| partition.replicas.len())
        };
        Self {
            id: topic_id(&topic),
            partitions: topic.partitions.len(),
            replication_factor: replicas().min().unwrap_or(0),
            max_replicas: replicas().max().unwrap_or(0),
            internal: topic.internal,
            name: topic.name,
        }
    }

    /// `3`, or `1-3` if partitions differ.
    fn replicas(&self) -> String {
        match (self.replication_factor, self.max_replicas) {
            (min, max) if min == max => min.to_string(),
            (min, max) => format!("{min}-{max}"),
        }
    }
}

async fn list_topics(args: ListArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let topics = global.connect().await?.topics().await?;
    let listed = topics
        .into_iter()
        .filter(|topic| args.internal || !topic.internal);
    let rows: Vec<TopicRow> = listed.map(TopicRow::new).collect();
    global
        .stdout()
        .print_table(&["TOPIC", "PARTITIONS", "REPLICAS", "ID"], &rows, |topic| {
            vec![
                topic.name.clone(),
                topic.partitions.to_string(),
                topic.replicas(),
                topic.id.clone(),
            ]
        })
}

fn topic_id(topic: &TopicMetadata) -> String {
    uuid::Uuid::from_bytes(topic.id.to_bytes()).to_string()
}

async fn create(args: CreateArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let spec = TopicSpec {
        name: args.name,
        partitions: args.partitions,
        replication_factor: args.replication_factor,
        configs: args.config,
    };
    let result = match admin::create_topic(&client, &spec).await {
        Err(why) if args.if_not_exists && why.is(ErrorCode::TopicAlreadyExists) => {
            ActionResult::new("unchanged", "topic", spec.name).with_detail("it exists already")
        }
        outcome => {
            let partitions = u64::try_from(outcome?).unwrap_or(0);
            ActionResult::new("created", "topic", spec.name)
                .with_detail(count_of(partitions, "partition"))
        }
    };
    global.stdout().print_results(&[result])
}

async fn delete(args: DeleteArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    delete_each("topic", args.names, global.stdout(), async |name| {
        admin::delete_topic(&client, name).await
    })
    .await
}

#[derive(Serialize)]
struct TopicSetting {
    name: String,
    value: Option<String>,
    default: bool,
}

async fn settings(client: &Arc<NetworkClient>, topic: &str) -> Result<Vec<TopicSetting>, Failure> {
    let configs = admin::topic_configs(client, topic).await?;
    let setting = |config: kafka_wire::describe_configs_response::DescribeConfigsResourceResult| {
        TopicSetting {
            name: config.name.to_string(),
            value: config.value.map(|value| value.to_string()),
            default: config.config_source != TOPIC_CONFIG_SOURCE,
        }
    };
    Ok(configs.into_iter().map(setting).collect())
}

async fn config(args: ConfigArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    if args.set.is_empty() && args.unset.is_empty() {
        let settings = settings(&client, &args.name).await?;
        return global
            .stdout()
            .print_table(&["SETTING", "VALUE", ""], &settings, |setting| {
                vec![
                    setting.name.clone(),
                    setting.value.clone().unwrap_or_default(),
                    if setting.default {
                        ""
                    } else {
                        "set for this topic"
                    }
                    .to_owned(),
                ]
            });
    }
    check_setting_names(&client, &args.name, &args.unset, global).await?;
    let mut changes: Vec<(String, Option<String>)> = args
        .set
        .into_iter()
        .map(|(name, value)| (name, Some(value)))
        .collect();
    changes.extend(args.unset.into_iter().map(|name| (name, None)));
    admin::alter_topic_configs(&client, &args.name, &changes).await?;
    let changed = changes.iter().map(|(name, value)| match value {
        Some(value) => format!("{name}={value}"),
        None => format!("{name} back to its default"),
    });
    let detail = changed.collect::<Vec<_>>().join(", ");
    global
        .stdout()
        .print_results(&[ActionResult::new("changed", "topic", args.name).with_detail(detail)])
}

/// Rejects names of unknown settings, because the broker accepts any name in a reset to the
/// default.
async fn check_setting_names(
    client: &Arc<NetworkClient>,
    topic: &str,
    names: &[String],
    global: &GlobalArgs,
) -> Result<(), Failure> {
    if names.is_empty() {
        return Ok(());
    }
    let settings = settings(client, topic).await?;
    match names
        .iter()
        .find(|name| settings.iter().all(|setting| setting.name != **name))
    {
        Some(name) => Err(Failure::Failed(format!(
            "topics have no setting {name} (see: chronik topic config {topic}{})",
            global.bootstrap_flag()
        ))),
        None => Ok(()),
    }
}

#[derive(Serialize)]
struct TopicDescription {
    name: String,
    id: String,
    internal: bool,
    settings: Vec<TopicSetting>,
    partitions: Vec<PartitionRow>,
}

#[derive(Serialize)]
struct PartitionRow {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
}

async fn describe(args: DescribeArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let topic = client.topic(&args.name).await?;
    let all: Vec<(String, i32)> = topic
        .partitions
        .iter()
        .map(|partition| (args.name.clone(), partition.index))
        .collect();
    // Only the leader of a partition knows its offsets.
    let starts = list_offsets_of_led(&client, &all, OffsetSpec::Earliest).await?;
    let ends = list_offsets_of_led(&client, &all, OffsetSpec::Latest).await?;
    let partition = |partition: &chronik_client::PartitionMetadata| {
        let key = (args.name.clone(), partition.index);
        PartitionRow {
            partition: partition.index,
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            start_offset: starts.get(&key).copied(),
            end_offset: ends.get(&key).copied(),
        }
    };
    let mut changed = settings(&client, &args.name).await?;
    changed.retain(|setting| !setting.default);
    let description = TopicDescription {
        id: topic_id(&topic),
        internal: topic.internal,
        settings: changed,
        partitions: topic.partitions.iter().map(partition).collect(),
        name: topic.name,
    };
    global.stdout().print(&description, to_text)
}

fn to_text(topic: &TopicDescription) -> String {
    let rows = topic.partitions.iter().map(|partition| {
        vec![
            partition.partition.to_string(),
            partition
                .leader
                .map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
            partition.leader_epoch.to_string(),
            join_ids(&partition.replicas),
            join_ids(&partition.isr),
            cell_or_dash(partition.start_offset),
            cell_or_dash(partition.end_offset),
        ]
    });
    let mut text = format!("topic {} ({})\n", topic.name, topic.id);
    for setting in &topic.settings {
        let _ = writeln!(
            text,
            "  {}={}",
            escape(&setting.name),
            escape(setting.value.as_deref().unwrap_or(""))
        );
    }
    text.push('\n');
    text + &table(
        &[
            "PARTITION",
            "LEADER",
            "EPOCH",
            "REPLICAS",
            "ISR",
            "START",
            "END",
        ],
        rows,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_listed_with_the_replicas_of_all_its_partitions() {
        let listed = |counts: &[usize]| {
            let partition = |(index, &count): (usize, &usize)| chronik_client::PartitionMetadata {
                index: index as i32,
                leader: None,
                leader_epoch: 0,
                replicas: (0..count as i32).collect(),
                isr: vec![],
            };
            let partitions = counts.iter().enumerate().map(partition).collect();
            TopicRow::new(TopicMetadata {
                name: "t".to_owned(),
                id: Default::default(),
                internal: false,
                partitions,
            })
        };
        assert_eq!(listed(&[3, 3]).replicas(), "3");
        assert_eq!(
            (
                listed(&[3, 1, 2]).replicas().as_str(),
                listed(&[3, 1, 2]).replication_factor
            ),
            ("1-3", 1)
        );
    }
}
