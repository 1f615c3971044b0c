//! `chronik topic`: manages topics.

mod delete_records;
mod describe;
mod reassign;

use chronik_client::admin::{self, ConfigResource, CreatedTopic, LogSize, TopicSpec};
use chronik_client::units::compact_size;
use chronik_client::{ClientError, NetworkClient, TopicMetadata};
use chronik_core::metadata::deletion_protection::DELETION_PROTECTION;
use chronik_protocol::ErrorCode;
use clap::{Args, Subcommand};
use delete_records::DeleteRecordsArgs;
use describe::DescribeArgs;
use reassign::ReassignArgs;
use serde::Serialize;

use super::access::AccessArgs;
use super::args::{GlobalArgs, parse_setting};
use super::confirm::ConfirmArgs;
use super::delete::delete_each;
use super::output::{ActionResult, cell_or_dash, count_of};
use super::settings::{self, SettingArgs};
use super::{Failure, exit, record_loss};

#[derive(Debug, Subcommand)]
pub(super) enum TopicCommand {
    /// List topics
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Create a topic
    Create(CreateArgs),
    /// Show a topic's partitions, their offsets, and the settings that were set for it
    Describe(DescribeArgs),
    /// Show or change a topic's settings
    #[command(after_help = "Example: chronik topic config orders --set retention.ms=7d")]
    Config(ConfigArgs),
    /// Add partitions to a topic; they can't be removed again
    AddPartitions(AddPartitionsArgs),
    /// Move a topic's replicas to other nodes, or change the replication factor
    Reassign(ReassignArgs),
    /// Delete the oldest records of a topic; its offsets continue
    #[command(
        alias = "trim-prefix",
        after_help = "Example: chronik topic delete-records orders --before-timestamp 7d --dry-run"
    )]
    DeleteRecords(DeleteRecordsArgs),
    /// Delete topics and all their records
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Include internal topics
    #[arg(short, long)]
    internal: bool,
    /// Show each topic's size, and the disk space of all its replicas on the nodes that are alive
    #[arg(short, long)]
    size: bool,
    #[command(flatten)]
    access: AccessArgs,
}

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Name of the topic
    name: String,
    /// Number of partitions (default: the broker's num.partitions)
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replicas per partition (default: the broker's default.replication.factor)
    #[arg(short, long, alias = "replicas", value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Set a topic setting, by Kafka's name; durations and sizes may have units, such as 7d or
    /// 10GiB; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    config: Vec<(String, String)>,
    /// Succeed if the topic already exists, and leave it unchanged
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Debug, Args)]
pub(super) struct ConfigArgs {
    /// Name of the topic
    name: String,
    #[command(flatten)]
    settings: SettingArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("count").required(true))]
pub(super) struct AddPartitionsArgs {
    /// Name of the topic
    name: String,
    /// Number of partitions to add
    #[arg(short, long, group = "count", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    num: Option<i32>,
    /// Number of partitions that the topic is to have
    #[arg(long, group = "count", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    total: Option<i32>,
    /// Only check the change
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Names of the topics
    #[arg(required = true)]
    names: Vec<String>,
    /// Only check that the topics exist
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

pub(super) async fn run(command: TopicCommand, global: &GlobalArgs) -> Result<(), Failure> {
    match command {
        TopicCommand::List(args) => list_topics(args, global).await,
        TopicCommand::Create(args) => create(args, global).await,
        TopicCommand::Describe(args) => describe::run(args, global).await,
        TopicCommand::Config(args) => {
            settings::run(
                ConfigResource::Topic(args.name),
                args.settings,
                Some(args.confirm),
                global,
            )
            .await
        }
        TopicCommand::AddPartitions(args) => add_partitions(args, global).await,
        TopicCommand::DeleteRecords(args) => delete_records::run(args, global).await,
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
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<LogSize>,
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
            size: None,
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
    let client = args.access.connect_to_describe(global).await?;
    let topics = client.topics().await?.into_iter();
    let listed = topics.filter(|topic| args.internal || !topic.internal);
    let mut rows: Vec<TopicRow> = listed.map(TopicRow::new).collect();
    let mut headings = vec!["TOPIC", "PARTITIONS", "REPLICAS", "ID"];
    if args.size {
        headings.extend(["SIZE", "ON DISK"]);
        let sizes = admin::topic_sizes(&admin::describe_log_dirs(&client, None, None).await?);
        for row in &mut rows {
            row.size = sizes.get(&row.name).copied();
        }
    }
    let out = global.stdout().if_empty("there are no topics");
    out.print_table(&headings, &rows, |topic| {
        let mut cells = vec![
            topic.name.clone(),
            topic.partitions.to_string(),
            topic.replicas(),
            topic.id.clone(),
        ];
        if args.size {
            cells.push(cell_or_dash(topic.size.map(|it| compact_size(it.bytes))));
            cells.push(cell_or_dash(
                topic.size.map(|it| compact_size(it.disk_bytes)),
            ));
        }
        cells
    })
}

fn topic_id(topic: &TopicMetadata) -> String {
    uuid::Uuid::from_bytes(topic.id.to_bytes()).to_string()
}

async fn create(args: CreateArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let configs = settings::plain_values(&args.config)?;
    let client = global.connect().await?;
    let resource = ConfigResource::Topic(args.name.clone());
    let spec = TopicSpec {
        name: args.name,
        partitions: args.partitions,
        replication_factor: args.replication_factor,
        configs,
    };
    let result = match admin::create_topic(&client, &spec).await {
        Err(why) if args.if_not_exists && why.is(ErrorCode::TopicAlreadyExists) => {
            ActionResult::new("unchanged", "topic", spec.name).with_detail("it exists already")
        }
        outcome => {
            let created =
                outcome.map_err(|why| settings::with_suggestion(why, &resource, &args.config));
            let detail = partitions_and_replicas(created?, &spec);
            settings::note_surprises(&resource, &args.config);
            ActionResult::new("created", "topic", spec.name).with_detail(detail)
        }
    };
    global.stdout().print_results(&[result])
}

/// Such as `6 partitions, 3 replicas each`. Leaves out a number that was neither reported nor requested.
fn partitions_and_replicas(created: CreatedTopic, spec: &TopicSpec) -> String {
    let partitions = u64::try_from(created.partitions).ok();
    let partitions = partitions.or_else(|| spec.partitions?.try_into().ok());
    let replicas = u64::try_from(created.replication_factor).ok();
    let replicas = replicas.or_else(|| spec.replication_factor?.try_into().ok());
    let each = match partitions {
        None => " per partition",
        Some(1) => "",
        Some(_) => " each",
    };
    let parts = [
        partitions.map(|it| count_of(it, "partition")),
        replicas.map(|it| count_of(it, "replica") + each),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

async fn add_partitions(args: AddPartitionsArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let before = client.topic(&args.name).await?.partitions.len() as i32;
    let total = args
        .total
        .unwrap_or(before.saturating_add(args.num.unwrap_or(0)));
    let partitions = count_of(total as u64, "partition");
    if total == before {
        let result = ActionResult::new("unchanged", "topic", args.name);
        let detail = format!("it has {partitions} already");
        return global.stdout().print_results(&[result.with_detail(detail)]);
    }
    admin::add_partitions(&client, &args.name, total, args.dry_run).await?;
    exit::note(
        "with more partitions, new records of a key may go to another one than its old records",
    );
    let outcome = if args.dry_run {
        "would change"
    } else {
        "changed"
    };
    let result = ActionResult::new(outcome, "topic", args.name);
    let detail = format!("from {before} to {partitions}");
    global.stdout().print_results(&[result.with_detail(detail)])
}

/// DeleteTopics can't only validate, so this checks that the topic exists and is not protected.
async fn check_deletion(client: &NetworkClient, name: &str) -> Result<(), ClientError> {
    client.topic(name).await?;
    let resource = ConfigResource::Topic(name.to_owned());
    let settings = match admin::describe_configs(client, &resource).await {
        // The deletion itself does not need this permission.
        Err(why) if why.is(ErrorCode::TopicAuthorizationFailed) => return Ok(()),
        described => described?,
    };
    let mut settings = settings.iter();
    if settings.any(|it| it.name == DELETION_PROTECTION && it.value.as_deref() == Some("true")) {
        return Err(ClientError::refused(
            format!("delete topic {name}"),
            ErrorCode::PolicyViolation.code(),
            Some(&format!("it is protected by {DELETION_PROTECTION}")),
        ));
    }
    Ok(())
}

async fn delete(args: DeleteArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    if !args.dry_run && args.confirm.asks() {
        let mut doomed = Vec::new();
        for name in &args.names {
            match check_deletion(&client, name).await {
                // The deletion reports these.
                Err(why)
                    if why.is(ErrorCode::UnknownTopicOrPartition)
                        || why.is(ErrorCode::PolicyViolation) => {}
                _ => doomed.push(name.clone()),
            }
        }
        record_loss::confirm_deletion(&client, doomed).await?;
    }
    let delete = async |name: &str| {
        if args.dry_run {
            check_deletion(&client, name).await
        } else {
            admin::delete_topic(&client, name).await
        }
    };
    delete_each("topic", args.names, args.dry_run, global.stdout(), delete).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_topic_is_shown_with_the_numbers_that_are_known() {
        for (reported, requested, expected) in [
            ((1, 1), (None, None), "1 partition, 1 replica"),
            ((6, 3), (Some(6), None), "6 partitions, 3 replicas each"),
            ((-1, -1), (Some(6), None), "6 partitions"),
            ((-1, -1), (None, Some(3)), "3 replicas per partition"),
            ((-1, -1), (None, None), ""),
        ] {
            let created = CreatedTopic {
                partitions: reported.0,
                replication_factor: reported.1,
            };
            let spec = TopicSpec {
                name: "t".to_owned(),
                partitions: requested.0,
                replication_factor: requested.1,
                configs: Vec::new(),
            };
            assert_eq!(partitions_and_replicas(created, &spec), expected);
        }
    }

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
