//! `chronik group`: manages consumer, share and streams groups.

mod describe;
mod list;
mod reset;

use chronik_client::ClientError;
use chronik_client::admin::{self, ConfigResource, PartitionSelection};
use chronik_protocol::ErrorCode;
use clap::{Args, Subcommand};
use serde::Serialize;

use super::Failure;
use super::args::GlobalArgs;
use super::delete::delete_each;
use super::settings::{self, SettingArgs};

#[derive(Debug, Subcommand)]
pub(super) enum GroupCommand {
    /// List groups; TYPE is their group.protocol, and CLIENTS (in a pipe: PROTOCOL) the kind of their members
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    /// Show a group's members, committed offsets and lag
    Describe(describe::DescribeArgs),
    /// Show or change a group's settings; the group need not exist yet
    #[command(
        after_help = "Example: chronik group config workers --set share.auto.offset.reset=earliest"
    )]
    Config {
        /// Name of the group
        group: String,
        #[command(flatten)]
        settings: SettingArgs,
    },
    /// Change a group's committed offsets; the group must have no members
    #[command(
        after_help = "Example: chronik group reset billing --topic orders:0,1 --by-duration 2h --dry-run"
    )]
    Reset(reset::ResetArgs),
    /// Delete a group's offsets in topics that it no longer consumes
    #[command(alias = "offset-delete")]
    DeleteOffsets(DeleteOffsetsArgs),
    /// Delete groups and their committed offsets
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
pub(super) struct DeleteOffsetsArgs {
    /// Name of the group
    group: String,
    /// The topic, or some of its partitions; may be repeated
    #[arg(short, long, required = true, value_name = "TOPIC[:PARTITION,…]")]
    topic: Vec<PartitionSelection>,
    /// Only show the offsets that would be deleted
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Names of the groups
    #[arg(required = true)]
    groups: Vec<String>,
    /// Only check that the groups exist and have no members
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(command: GroupCommand, global: &GlobalArgs) -> Result<(), Failure> {
    match command {
        GroupCommand::List(args) => list::run(args, global).await,
        GroupCommand::Describe(args) => describe::run(args, global).await,
        GroupCommand::Config { group, settings } => {
            settings::run(ConfigResource::Group(group), settings, None, global).await
        }
        GroupCommand::Reset(args) => reset::run(args, global).await,
        GroupCommand::DeleteOffsets(args) => delete_offsets(args, global).await,
        GroupCommand::Delete(args) => delete(args, global).await,
    }
}

async fn delete(args: DeleteArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let delete = async |group: &str| {
        if !args.dry_run {
            return admin::delete_group(&client, group).await;
        }
        if admin::describe_group(&client, group)
            .await?
            .members
            .is_empty()
        {
            return Ok(());
        }
        let code = ErrorCode::NonEmptyGroup.code();
        Err(ClientError::refused(
            format!("delete group {group}"),
            code,
            None,
        ))
    };
    delete_each("group", args.groups, args.dry_run, global.stdout(), delete).await
}

#[derive(Serialize)]
struct DeletedOffset {
    topic: String,
    partition: i32,
    offset: i64,
}

async fn delete_offsets(args: DeleteOffsetsArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let group = admin::group_offsets(&client, &args.group).await?;
    let offsets = admin::plan_offset_deletion(&client, &group, &args.topic).await?;
    if !args.dry_run {
        admin::delete_offsets(&client, &group, &offsets).await?;
    }
    let row = |((topic, partition), offset)| DeletedOffset {
        topic,
        partition,
        offset,
    };
    let rows: Vec<DeletedOffset> = offsets.into_iter().map(row).collect();
    let heading = if args.dry_run {
        "WOULD DELETE"
    } else {
        "DELETED"
    };
    let out = global.stdout().if_empty("the group has no offsets there");
    out.print_table(&["TOPIC", "PARTITION", heading], &rows, |it| {
        vec![
            it.topic.clone(),
            it.partition.to_string(),
            it.offset.to_string(),
        ]
    })
}
