//! `chronik backup restore` and `skip-lost`: a single topic comes back into the running cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use chronik_base::io::printable::escape;
use chronik_client::units::{format_size, parse_duration};
use chronik_server::admin::proto::{
    DescribeTopicRestoreRequest, RestoreLosses, RestoreTopicRequest, RestoreTopicResponse,
    SkipLostObjectsRequest,
};
use clap::Args;
use serde::Serialize;
use tokio::time::Instant;

use crate::Failure;
use crate::admin_service::{AdminArgs, AdminConnection, AdminSource, is_interrupted, send_command};
use crate::args::{GlobalArgs, parse_setting};
use crate::confirm::confirm;
use crate::exit::note;
use crate::output::{ActionResult, count_of, format_time};

/// The node may have to read all kept backups, and the offsets of groups in one.
const SEARCH_TIMEOUT: Duration = Duration::from_mins(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The topic's name in the backup
    topic: String,
    /// Name of the new topic, which must not exist (default: the same)
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// The backup, as `chronik backup list` shows it, or latest (default: the newest with the deleted topic
    /// of this name, or else the newest)
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Number of replicas of each partition (default: as in the backup)
    #[arg(long, value_name = "N")]
    replication_factor: Option<u32>,
    /// Replace a setting of the topic, such as retention.ms=-1 for records that have expired since; may be
    /// repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    config: Vec<(String, String)>,
    /// Write the offsets that groups had in the topic to this new file, for `chronik group reset --from-file`
    #[arg(long, value_name = "FILE")]
    group_offsets: Option<PathBuf>,
    /// How long to wait until the records are loaded; the restore goes on afterwards; 0s does not wait
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

#[derive(Debug, Args)]
pub(super) struct SkipLostArgs {
    /// A topic that is being restored, alone or with its cluster
    topic: String,
    /// Also give up all records of each partition whose manifest is lost, although their objects may be
    /// intact; an earlier backup usually loses less
    #[arg(long)]
    whole_partitions: bool,
    /// How long to read the topic's objects first, to count the lost offsets; 0s does not count
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration)]
    timeout: Duration,
    /// Do not ask for confirmation; required if standard input is not a terminal
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

#[derive(Serialize)]
struct Restored {
    topic: String,
    backup: String,
    backup_time_ms: i64,
    /// `None` if the backup lacks the offsets of some groups.
    group_offsets_time_ms: Option<i64>,
    partitions: u32,
    bytes: u64,
    /// The partitions whose newest records the backup lacks.
    partitions_behind: Vec<i32>,
    copy_disabled: bool,
    configs: BTreeMap<String, String>,
}

impl From<RestoreTopicResponse> for Restored {
    fn from(response: RestoreTopicResponse) -> Self {
        let backup = response.backup.unwrap_or_default();
        Self {
            topic: response.topic,
            backup: backup.name,
            backup_time_ms: backup.time_ms,
            group_offsets_time_ms: backup.group_offsets_time_ms,
            partitions: response.partitions,
            bytes: response.bytes,
            partitions_behind: backup.behind.iter().map(|it| it.partition).collect(),
            copy_disabled: !backup.topics_not_copied.is_empty(),
            configs: response.configs.into_iter().collect(),
        }
    }
}

impl Restored {
    /// An incomplete backup has the offsets of an earlier one, or none.
    fn offsets_warning(&self) -> Option<String> {
        let backup = &self.backup;
        match self.group_offsets_time_ms {
            Some(time_ms) if time_ms == self.backup_time_ms => None,
            Some(time_ms) => Some(format!(
                "backup {backup} is incomplete, so the offsets of groups may be as old as {}",
                format_time(time_ms)
            )),
            None => Some(format!(
                "backup {backup} has no offsets of groups, or only some, so the file may lack groups"
            )),
        }
    }

    fn to_text(&self) -> String {
        let mut lines = vec![format!(
            "restoring topic {} from backup {} of {}: {}, {}",
            self.topic,
            self.backup,
            format_time(self.backup_time_ms),
            count_of(self.partitions.into(), "partition"),
            format_size(self.bytes)
        )];
        lines.extend(
            self.configs
                .iter()
                .map(|(name, value)| format!("  {name}={value}")),
        );
        let lacks = |it| format!("the backup lacks the newest records of partition {it}");
        lines.extend(self.partitions_behind.iter().map(lacks));
        if self.copy_disabled {
            lines.push(
                "the backup lacks the records since remote.log.copy.disable was set".to_owned(),
            );
        }
        lines.join("\n") + "\n"
    }
}

pub(super) async fn run(
    args: RestoreArgs,
    source: AdminSource,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let admin = args.admin.with_request_timeout(SEARCH_TIMEOUT);
    let connection = source.connect(&admin, global).await?;
    let path = args.group_offsets.as_deref();
    let shown = path.map_or_default(|it| it.display().to_string());
    let of_file = |why| Failure::Failed(format!("cannot write --group-offsets {shown}: {why}"));
    // First, because the restore can't be repeated to get the offsets.
    let file = path
        .map(std::fs::File::create_new)
        .transpose()
        .map_err(of_file)?;
    let request = RestoreTopicRequest {
        topic: args.topic,
        new_name: args.new_name,
        backup: args.backup,
        replication_factor: args.replication_factor,
        configs: args.config.into_iter().collect(),
        group_offsets: file.is_some(),
    };
    let response = match connection.client.clone().restore_topic(request).await {
        Ok(response) => response.into_inner(),
        Err(status) => {
            if let Some(Err(why)) = path.map(std::fs::remove_file) {
                note(&format!("the empty file of --group-offsets remains: {why}"));
            }
            return Err(status.into());
        }
    };
    if let Some(mut file) = file {
        file.write_all(offsets_csv(&response).as_bytes())
            .map_err(of_file)?;
    }
    let is_damaged = response.is_backup_damaged;
    let longer = longer_backup_note(&response);
    let restored = Restored::from(response);
    global.stdout().print(&restored, Restored::to_text)?;
    if let Some(longer) = longer {
        note(&longer);
    }
    if is_damaged {
        note(&format!(
            "backup {0} is damaged, perhaps in another topic; see: chronik backup verify {0} --records --config FILE",
            restored.backup
        ));
    }
    if let Some(warning) = path.and_then(|_| restored.offsets_warning()) {
        note(&warning);
    }
    if args.timeout.is_zero() {
        return Ok(());
    }
    wait_until_loaded(&connection, &restored.topic, args.timeout).await
}

/// Points to the last backup before the topic's records were deleted.
fn longer_backup_note(response: &RestoreTopicResponse) -> Option<String> {
    let (longer, offsets) = (response.longer_backup.as_ref()?, response.offsets);
    Some(format!(
        "the topic has {offsets} offsets in this backup, but {0} in the earlier backup {1}; to get those, delete topic {2} or choose another name with --as, and restore again with --backup {1} --config retention.ms=-1 --config retention.bytes=-1",
        longer.offsets, longer.name, response.topic
    ))
}

fn offsets_csv(response: &RestoreTopicResponse) -> String {
    let mut text = String::new();
    for it in &response.group_offsets {
        let (group, topic) = (it.group.replace('"', "\"\""), &response.topic);
        writeln!(text, "\"{group}\",{topic},{},{}", it.partition, it.offset)
            .expect("a string accepts any text");
    }
    text
}

async fn wait_until_loaded(
    connection: &AdminConnection,
    topic: &str,
    timeout: Duration,
) -> Result<(), Failure> {
    let (began, mut last_problems) = (Instant::now(), BTreeSet::new());
    while began.elapsed() < timeout {
        let request = DescribeTopicRestoreRequest {
            topic: topic.to_owned(),
            count_losses_ms: 0,
        };
        let problems = match connection
            .client
            .clone()
            .describe_topic_restore(request)
            .await
        {
            Err(status) if is_interrupted(&status) => vec![status.message().to_owned()],
            answer => match answer?.into_inner() {
                state if state.partitions_left == 0 => {
                    note(&format!("topic {topic} is restored"));
                    return Ok(());
                }
                state if state.has_lost_objects => {
                    return Err(Failure::Failed(format!(
                        "{}\nto restore an earlier backup, delete topic {topic} first, or choose another name with --as",
                        state.problems.join("\n")
                    )));
                }
                state => state.problems,
            },
        };
        for problem in problems.iter().filter(|it| !last_problems.contains(*it)) {
            note(&escape(problem));
        }
        last_problems = problems.into_iter().collect();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Failure::Failed(format!(
        "topic {topic} is not loaded yet; the restore goes on (see: chronik cluster status)"
    )))
}

/// Such as "200 offsets".
fn given_up(losses: Option<&RestoreLosses>, whole_partitions: bool) -> String {
    let count = losses.map_or(0, |it| {
        let more = u64::from(whole_partitions) * it.offsets_without_manifest;
        it.offsets.saturating_add(more)
    });
    match (losses.is_some_and(|it| it.unfinished.is_none()), count) {
        (true, _) => count_of(count, "offset"),
        (false, 0) => "an unknown number of offsets".to_owned(),
        (false, _) => format!("at least {}", count_of(count, "offset")),
    }
}

pub(super) async fn skip_lost(
    args: SkipLostArgs,
    source: AdminSource,
    global: &GlobalArgs,
) -> Result<(), Failure> {
    let count_losses_ms = u32::try_from(args.timeout.as_millis()).unwrap_or(u32::MAX);
    let limit = Duration::from_millis(count_losses_ms.into()) + Duration::from_mins(1);
    let admin = args.admin.with_request_timeout(limit);
    let mut client = source.connect(&admin, global).await?.client;
    let (topic, whole_partitions) = (args.topic, args.whole_partitions);
    if count_losses_ms > 0 {
        note("counting the lost offsets");
    }
    let request = DescribeTopicRestoreRequest {
        topic: topic.clone(),
        count_losses_ms,
    };
    let state = client.describe_topic_restore(request).await?.into_inner();
    let lost = given_up(state.losses.as_ref(), whole_partitions);
    if let Some(why) = state.losses.and_then(|it| it.unfinished) {
        note(&format!(
            "not all objects were read, so more may be lost: {why}"
        ));
    }
    if !args.yes {
        let mut details: String = state.problems.into_iter().map(|it| it + "\n").collect();
        let mut action = format!("restore {topic} without the records of all its lost objects");
        if whole_partitions {
            action += ", and without any record of each partition whose manifest is lost";
        } else {
            details +=
                "a partition whose manifest is lost waits, unless --whole-partitions gives it up\n";
        }
        if !confirm(&details, &format!("{action}, which gives up {lost}"))? {
            return Err(Failure::Failed("nothing was given up".to_owned()));
        }
    }
    let request = SkipLostObjectsRequest {
        topic: topic.clone(),
        whole_partitions,
    };
    send_command(client.skip_lost_objects(request)).await?;
    let mut detail = format!("it gives up {lost}, which the leaders' logs name");
    if !whole_partitions {
        detail += "; a partition whose manifest is lost still waits";
    }
    let result = ActionResult::new("continued", "the restore of topic", topic).with_detail(detail);
    global.stdout().print_results(&[result])
}

#[cfg(test)]
mod tests {
    use chronik_server::admin::proto::Backup;

    use super::*;

    #[test]
    fn a_count_of_lost_offsets_is_exact_only_if_all_objects_were_read() {
        let mut losses = RestoreLosses {
            offsets: 200,
            offsets_without_manifest: 5,
            unfinished: None,
        };
        assert_eq!(given_up(Some(&losses), false), "200 offsets");
        losses.unfinished = Some("the time is up".to_owned());
        assert_eq!(given_up(Some(&losses), true), "at least 205 offsets");
        assert_eq!(given_up(None, false), "an unknown number of offsets");
    }

    #[test]
    fn offsets_that_are_older_than_their_backup_or_missing_get_a_warning() {
        let warning = |group_offsets_time_ms| {
            let response = RestoreTopicResponse {
                backup: Some(Backup {
                    time_ms: 600_000,
                    group_offsets_time_ms,
                    ..Backup::default()
                }),
                ..RestoreTopicResponse::default()
            };
            Restored::from(response).offsets_warning()
        };
        assert_eq!(warning(Some(600_000)), None);
        let older = warning(Some(300_000)).unwrap();
        assert!(older.ends_with(&format_time(300_000)), "{older}");
        assert!(warning(None).unwrap().contains("no offsets"));
    }
}
