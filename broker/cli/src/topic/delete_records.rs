//! `chronik topic delete-records`: deletes the oldest records of partitions.

use std::path::PathBuf;

use chronik_client::admin::{self, DeletionBound, PartitionSelection};
use chronik_client::units::Time;
use chronik_protocol::ErrorCode;
use clap::Args;

use crate::args::{GlobalArgs, parse_file};
use crate::confirm::ConfirmArgs;
use crate::{Failure, exit, record_loss};

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("bound").required(true))]
pub(crate) struct DeleteRecordsArgs {
    /// The topic, or some of its partitions
    #[arg(
        value_name = "TOPIC[:PARTITION,…]",
        required_unless_present = "from_file",
        conflicts_with = "from_file"
    )]
    topic: Option<PartitionSelection>,
    /// Delete the records before this offset; if the topic has several partitions, name them
    #[arg(long, group = "bound", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    before_offset: Option<i64>,
    /// Delete the records before the first one at or after this time: 2026-12-26T06:00:00Z (UTC without
    /// an offset), a date, 7d for a week ago, or milliseconds since the Unix epoch
    #[arg(long, group = "bound", value_name = "TIME", allow_hyphen_values = true)]
    before_timestamp: Option<Time>,
    /// Delete all records
    #[arg(long, group = "bound")]
    all: bool,
    /// Delete the records before the offsets in a file of kafka-delete-records, where -1 is the end:
    /// {"partitions":[{"topic":"t","partition":0,"offset":100}]}
    #[arg(long, group = "bound", value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Only show the new start offsets
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl DeleteRecordsArgs {
    fn bound(&self) -> Result<DeletionBound, Failure> {
        if let Some(path) = &self.from_file {
            return parse_file(path, admin::parse_deletion_json).map(DeletionBound::Offsets);
        }
        match (self.before_offset, self.before_timestamp) {
            (Some(offset), _) => Ok(DeletionBound::Offset(offset)),
            (_, Some(time)) if time > Time::now() => Err(Failure::Usage(format!(
                "{time} is in the future; to delete all records, use --all"
            ))),
            (_, Some(time)) => Ok(DeletionBound::Time(time)),
            (None, None) => {
                assert!(self.all, "one of the flags is required");
                Ok(DeletionBound::All)
            }
        }
    }
}

pub(super) async fn run(args: DeleteRecordsArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let bound = args.bound()?;
    let client = global.connect().await?;
    if let (Some(selection), Some(_)) = (&args.topic, args.before_offset)
        && selection.partitions.is_none()
        && client.topic(&selection.topic).await?.partitions.len() > 1
    {
        return Err(Failure::Usage(format!(
            "each partition has offsets of its own; name those that are meant, such as {}:0",
            selection.topic
        )));
    }
    let deletions = admin::plan_record_deletion(&client, args.topic.as_slice(), &bound).await?;
    if let DeletionBound::Time(time) = bound {
        exit::note(&format!("the time is {time}"));
    }
    if !args.dry_run {
        if args.confirm.asks() {
            record_loss::confirm_records(&deletions)?;
        }
        admin::delete_records(&client, &deletions)
            .await
            .inspect_err(|why| {
                // A policy holds for all partitions of a topic.
                if args.topic.is_none() || !why.is(ErrorCode::PolicyViolation) {
                    exit::note("some of the records may be deleted already");
                }
            })?;
    }
    let to = if args.dry_run {
        "WOULD START AT"
    } else {
        "NEW START"
    };
    let headings = ["TOPIC", "PARTITION", "OLD START", to, "END"];
    global.stdout().print_table(&headings, &deletions, |it| {
        vec![
            it.topic.clone(),
            it.partition.to_string(),
            it.from.to_string(),
            it.to.to_string(),
            it.end_offset.to_string(),
        ]
    })
}
