//! `chronik mirror export-offsets`: the offsets with which groups can go back to the source (mirroring
//! rule 25).

use std::collections::BTreeMap;
use std::fmt::Write as _;

use chronik_client::{ClientError, admin};
use chronik_mirror::proto::{
    DescribeMirrorsRequest, FindingKind, GroupState, Mirror, MirrorPhase, TopicState,
};
use clap::Args;
use serde::Serialize;

use super::session::{Session, request_for};
use crate::{Failure, exit};

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    /// Name of the mirror
    name: String,
    /// Export this group; may be repeated (default: the mirror's groups that are promoted)
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
}

#[derive(Serialize)]
struct OffsetRow {
    group: String,
    topic: String,
    partition: i32,
    offset: i64,
}

pub(super) async fn run(args: ExportArgs, session: &Session<'_>) -> Result<(), Failure> {
    let request = DescribeMirrorsRequest {
        groups: true,
        ..request_for(&args.name)
    };
    let (mirror, client) = session.describe_and_connect(request).await?;
    let is_named = !args.group.is_empty();
    let mut groups = args.group;
    if !is_named {
        groups = promoted_groups(&mirror).map_err(|why| {
            Failure::Failed(format!(
                "the promoted groups can't be listed: {why}; name them with --group"
            ))
        })?;
    }
    groups.sort();
    groups.dedup();
    let topics = mirror.topics.iter();
    let states: BTreeMap<_, _> = topics.map(|it| (&it.name, it.state())).collect();
    let has_group_column = !is_named || groups.len() > 1;
    let mut rows = Vec::new();
    for group in groups {
        let found = admin::group_offsets(&client, &group).await?;
        if is_named && !found.exists {
            return Err(ClientError::no_group(&group).into());
        }
        if found.is_share_group {
            exit::note(&format!("left out {group}, which is a share group"));
            continue;
        }
        if found.member_count > 0 {
            exit::note(&format!(
                "group {group} has members, so its offsets still change; stop them, and export again"
            ));
        }
        let offsets = found.offsets.into_iter();
        let mirrored = offsets.filter(|((topic, _), _)| states.contains_key(topic));
        rows.extend(mirrored.map(|((topic, partition), offset)| OffsetRow {
            group: group.clone(),
            topic,
            partition,
            offset,
        }));
    }
    if rows.is_empty() {
        return Err(Failure::Failed(format!(
            "no {} group has offsets in the topics of mirror {} (see: {})",
            if is_named { "named" } else { "promoted" },
            args.name,
            session.command(&format!("describe {}", args.name))
        )));
    }
    let is_promoted = |it: &&OffsetRow| states.get(&it.topic) == Some(&TopicState::Stopped);
    if let Some(row) = rows.iter().find(is_promoted) {
        exit::note(&format!(
            "topic {} is promoted: the source lacks what was written here since then",
            row.topic
        ));
    }
    session
        .stdout()
        .print(&rows, |rows| to_csv(rows, has_group_column))
}

/// Fails if the list may lack some. Each node reports the groups that it coordinates.
fn promoted_groups(mirror: &Mirror) -> Result<Vec<String>, String> {
    if !matches!(mirror.phase(), MirrorPhase::Running | MirrorPhase::Paused) {
        return Err("the mirror has ended or was deleted".to_owned());
    }
    let mut findings = mirror.findings.iter();
    if let Some(silent) = findings.find(|it| it.is(FindingKind::SilentNode)) {
        return Err(format!("{} has not answered", silent.subject));
    }
    let all = mirror.groups.iter();
    let promoted = all.filter(|it| it.state() == GroupState::Promoted);
    Ok(promoted.map(|it| it.name.clone()).collect())
}

/// `kafka-consumer-groups` expects the group's column unless it resets one group. Topic names need no
/// quotes.
fn to_csv(rows: &[OffsetRow], has_group_column: bool) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    let mut text = String::new();
    for row in rows {
        let group = if !has_group_column {
            String::new()
        } else if row.group.chars().all(is_plain) {
            format!("{},", row.group)
        } else {
            format!("\"{}\",", row.group.replace('"', "\"\""))
        };
        // Writing to a string can't fail.
        let _ = writeln!(
            text,
            "{group}{},{},{}",
            row.topic, row.partition, row.offset
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use chronik_mirror::proto::{Finding, MirrorGroup};

    use super::*;

    #[test]
    fn mirror_rule_25_an_export_leaves_out_no_group_silently() {
        let group = |name: &str, state: GroupState| MirrorGroup {
            name: name.to_owned(),
            state: state.into(),
            ..Default::default()
        };
        let mut mirror = Mirror {
            phase: MirrorPhase::Running.into(),
            groups: vec![
                group("moved", GroupState::Promoted),
                group("stayed", GroupState::Mirroring),
            ],
            ..Default::default()
        };
        assert_eq!(promoted_groups(&mirror).unwrap(), ["moved"]);
        mirror.findings.push(Finding {
            subject: "node 2".to_owned(),
            ..Default::default()
        });
        let error = promoted_groups(&mirror).unwrap_err();
        assert_eq!(error, "node 2 has not answered");
        mirror.set_phase(MirrorPhase::Ended);
        assert!(promoted_groups(&mirror).unwrap_err().contains("has ended"));
    }

    #[test]
    fn mirror_rule_25_exported_offsets_can_be_read_for_each_group() {
        let groups = ["billing", "a,\"b\" c"];
        let rows = (0..).zip(groups).map(|(offset, group)| OffsetRow {
            group: group.to_owned(),
            topic: "t".to_owned(),
            partition: 1,
            offset,
        });
        let rows: Vec<_> = rows.collect();
        assert_eq!(to_csv(&rows[..1], false), "t,1,0\n");
        let csv = to_csv(&rows, true);
        assert_eq!(csv, "billing,t,1,0\n\"a,\"\"b\"\" c\",t,1,1\n");
        for (offset, group) in (0..).zip(groups) {
            let expected = BTreeMap::from([(("t".to_owned(), 1), offset)]);
            assert_eq!(admin::parse_offsets_csv(&csv, group), Ok(expected));
        }
    }
}
