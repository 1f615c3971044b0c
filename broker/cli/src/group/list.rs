//! `chronik group list`: the groups of all types, and their lag.

use chronik_client::admin::{self, GroupLags};
use clap::Args;
use serde::Serialize;

use crate::access::AccessArgs;
use crate::args::GlobalArgs;
use crate::output::{cell_or_dash, count_of};
use crate::{Failure, exit};

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Show each group's total lag
    #[arg(short, long)]
    lag: bool,
    #[command(flatten)]
    access: AccessArgs,
}

#[derive(Serialize)]
struct GroupRow {
    group: String,
    state: String,
    /// The kind of its clients, such as `consumer` or `connect`.
    protocol_type: String,
    r#type: String,
    /// Only with `--lag`; null if it is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[expect(clippy::option_option, reason = "a missing field differs from null")]
    lag: Option<Option<i64>>,
}

impl GroupRow {
    fn cells(&self, with_dashes: bool) -> Vec<String> {
        let mut cells = vec![
            self.group.clone(),
            self.state.clone(),
            cell_or_dash(Some(&self.protocol_type).filter(|it| !(with_dashes && it.is_empty()))),
            self.r#type.clone(),
        ];
        cells.extend(self.lag.map(cell_or_dash));
        cells
    }
}

pub(super) async fn run(args: ListArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = args.access.connect_to_describe(global).await?;
    let groups = admin::list_groups(&client).await?;
    let out = global.stdout().if_empty("there are no groups");
    // People take PROTOCOL for group.protocol, which is TYPE.
    let is_terminal = out.is_terminal();
    let clients = if is_terminal { "CLIENTS" } else { "PROTOCOL" };
    let mut headings = vec!["GROUP", "STATE", clients, "TYPE"];
    let mut lags = GroupLags::new();
    if args.lag {
        headings.push("LAG");
        lags = admin::group_lags(&client, &groups).await?;
    }
    let errors: Vec<_> = lags.values().filter_map(|it| it.as_ref().err()).collect();
    if let Some(first) = errors.first() {
        let count = count_of(errors.len() as u64, "group");
        exit::note(&format!("the lag of {count} is not known: {first}"));
    }
    let total = |group: &str| lags.get(group)?.as_ref().ok()?.total();
    let rows = groups.iter().map(|group| GroupRow {
        group: group.group_id.to_string(),
        state: group.group_state.to_string(),
        protocol_type: group.protocol_type.to_string(),
        r#type: group.group_type.to_string(),
        lag: args.lag.then(|| total(&group.group_id)),
    });
    let cells = |row: &GroupRow| row.cells(is_terminal || args.lag);
    out.print_table(&headings, &rows.collect::<Vec<_>>(), cells)
}
