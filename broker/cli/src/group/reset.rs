//! `chronik group reset`: moves the offsets of a group.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_client::NetworkClient;
use chronik_client::admin::{self, GroupOffsets, OffsetReset, PartitionSelection, ResetTarget};
use chronik_client::suggestion::did_you_mean;
use chronik_client::units::{Time, parse_duration};
use clap::Args;

use crate::args::{GlobalArgs, parse_file};
use crate::output::{cell_or_dash, count_of};
use crate::{Failure, exit};

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("where").required(true))]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct ResetArgs {
    /// Name of the group
    group: String,
    /// Change only the offsets of this topic, or of these partitions; may be repeated (default: all
    /// partitions of the topics in which the group has offsets)
    #[arg(short, long, value_name = "TOPIC[:PARTITION,…]")]
    topic: Vec<PartitionSelection>,
    /// Reset to the first record
    #[arg(long, group = "where")]
    to_earliest: bool,
    /// Reset to the end, after the last record
    #[arg(long, group = "where")]
    to_latest: bool,
    /// Reset to this offset, or to the nearest one that exists
    #[arg(long, group = "where", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time: 2026-12-26T06:00:00Z (UTC without an offset),
    /// a date, 1h for an hour ago, or milliseconds since the Unix epoch
    #[arg(
        long,
        visible_alias = "to-datetime",
        group = "where",
        value_name = "TIME",
        allow_hyphen_values = true
    )]
    to_timestamp: Option<Time>,
    /// Reset to the first record that is at most this old: 90m, 7d, or PT1H
    #[arg(long, group = "where", value_name = "DURATION", value_parser = parse_duration)]
    by_duration: Option<Duration>,
    /// Move forward by this many records, or backward if negative
    #[arg(long, group = "where", value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Keep each offset, if it exists in its partition; with --export, this saves the offsets
    #[arg(long, group = "where")]
    to_current: bool,
    /// Reset to the offsets in a CSV file with the rows TOPIC,PARTITION,OFFSET, as
    /// kafka-consumer-groups has it
    #[arg(long, group = "where", value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// If the group does not exist, create it as a share group
    #[arg(long)]
    share: bool,
    /// Only show the new offsets
    #[arg(long)]
    dry_run: bool,
    /// Change nothing, and print the new offsets as CSV for --from-file
    #[arg(long)]
    export: bool,
}

impl ResetArgs {
    fn target(&self) -> Result<ResetTarget, Failure> {
        let ago = self.by_duration.map(|it| Time::now().minus(it));
        Ok(if let Some(time) = self.to_timestamp.or(ago) {
            ResetTarget::Time(time)
        } else if let Some(path) = &self.from_file {
            let parse = |text: &str| admin::parse_offsets_csv(text, &self.group);
            ResetTarget::Offsets(parse_file(path, parse)?)
        } else if let Some(offset) = self.to_offset {
            ResetTarget::Offset(offset)
        } else if self.to_earliest {
            ResetTarget::Earliest
        } else if self.to_latest {
            ResetTarget::Latest
        } else {
            debug_assert!(self.to_current || self.shift_by.is_some());
            ResetTarget::Shift(self.shift_by.unwrap_or(0))
        })
    }
}

pub(super) async fn run(args: ResetArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let target = args.target()?;
    let client = global.connect().await?;
    let mut group = admin::group_offsets(&client, &args.group).await?;
    if args.share && group.exists && !group.is_share_group {
        let why = format!("group {} exists, and is not a share group", args.group);
        return Err(Failure::Failed(why));
    }
    group.is_share_group |= args.share;
    let resets = admin::plan_offset_reset(&client, &group, &args.topic, &target).await?;
    let suggestion = similar_group(&client, &group).await?;
    if resets.is_empty() {
        return Err(Failure::Failed(format!(
            "group {} has no offsets, or does not exist: name a topic with --topic to set offsets in it{suggestion} (see: chronik group list{})",
            args.group,
            global.bootstrap_flag()
        )));
    }
    if let ResetTarget::Time(time) = target {
        exit::note(&format!("the time is {time}"));
    }
    if args.export {
        resets
            .iter()
            .filter(|it| !it.note().is_empty())
            .for_each(print_note);
        let to_csv = |resets: &Vec<OffsetReset>| admin::format_offsets_csv(resets);
        return global.stdout().print(&resets, to_csv);
    }
    if !args.dry_run {
        admin::reset_offsets(&client, &group, &resets).await?;
    } else if group.member_count > 0 {
        let members = count_of(group.member_count as u64, "member");
        exit::note(&format!("the group has {members}; a reset needs none"));
    }
    if !group.exists {
        let verb = if args.dry_run {
            "would create"
        } else {
            "created"
        };
        exit::note(&format!("{verb} group {}{suggestion}", args.group));
    }
    let to = if args.dry_run { "WOULD MOVE TO" } else { "TO" };
    let headings = ["TOPIC", "PARTITION", "FROM", to, ""];
    let out = global.stdout();
    // After a reset to a time, a script may take the last field for the new offset.
    let is_terminal = out.is_terminal();
    let has_own_line = |it: &OffsetReset| it.after_last_record && !is_terminal;
    resets
        .iter()
        .filter(|it| has_own_line(it))
        .for_each(print_note);
    out.print_table(&headings, &resets, |reset| {
        vec![
            reset.topic.clone(),
            reset.partition.to_string(),
            cell_or_dash(reset.from),
            reset.to.to_string(),
            if has_own_line(reset) {
                String::new()
            } else {
                reset.note()
            },
        ]
    })
}

fn print_note(reset: &OffsetReset) {
    exit::note(&format!(
        "{}-{}: {}",
        reset.topic,
        reset.partition,
        reset.note()
    ));
}

/// A typo in the name would create a group, and leave the one that was meant as it is.
async fn similar_group(
    client: &Arc<NetworkClient>,
    group: &GroupOffsets,
) -> Result<String, Failure> {
    if group.exists {
        return Ok(String::new());
    }
    let groups = match admin::list_groups(client).await {
        // A node that is down does not prevent the reset.
        Err(why) if why.is_retriable() => Vec::new(),
        groups => groups?,
    };
    let names = groups.iter().map(|it| it.group_id.as_str());
    Ok(did_you_mean(&group.group, names))
}
