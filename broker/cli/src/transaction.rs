//! `chronik transaction`: lists, describes and aborts transactions, and finds those that hang.

use std::collections::BTreeMap;

use chronik_base::io::printable::escape;
use chronik_client::NetworkClient;
use chronik_client::admin::{self, OPEN_STATES, OpenTransaction};
use chronik_client::units::Time;
use clap::{Args, Subcommand};
use serde::Serialize;

use super::Failure;
use super::args::GlobalArgs;
use super::output::{ActionResult, join_ids, table};

#[derive(Debug, Subcommand)]
pub(super) enum TransactionCommand {
    /// List the transactional ids, with the state of the current or last transaction of each
    List {
        /// Only those whose transaction has not ended
        #[arg(long)]
        open: bool,
    },
    /// Show the state, the producer and the partitions of a transaction
    Describe {
        /// Transactional id
        id: String,
    },
    /// Find transactions that are open in a partition, and that no coordinator will end
    FindHanging {
        /// Search only this topic
        #[arg(long)]
        topic: Option<String>,
    },
    /// Abort the ongoing transaction of an id, or a hanging transaction in a partition
    Abort(AbortArgs),
}

#[derive(Debug, Args)]
pub(super) struct AbortArgs {
    /// Transactional id; if its transaction is open, the producer is fenced, and has to be started again
    #[arg(required_unless_present = "topic", conflicts_with_all = ["topic", "partition", "start_offset"])]
    id: Option<String>,
    /// Topic of a hanging transaction, as find-hanging shows it
    #[arg(long, requires_all = ["partition", "start_offset"])]
    topic: Option<String>,
    /// Partition of the hanging transaction
    #[arg(long, value_name = "N")]
    partition: Option<i32>,
    /// First offset of the hanging transaction
    #[arg(long, value_name = "OFFSET")]
    start_offset: Option<i64>,
    /// Only show what would be aborted
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(command: TransactionCommand, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    match command {
        TransactionCommand::List { open } => list(&client, open, global).await,
        TransactionCommand::Describe { id } => describe(&client, id, global).await,
        TransactionCommand::FindHanging { topic } => print_hanging(
            admin::find_hanging_transactions(&client, topic.as_deref()).await?,
            global,
        ),
        TransactionCommand::Abort(args) => {
            let result = match &args.id {
                Some(id) => abort(&client, id, args.dry_run).await?,
                None => abort_hanging(&client, &args, global).await?,
            };
            global.stdout().print_results(&[result])
        }
    }
}

#[derive(Serialize)]
struct ListRow {
    transactional_id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
}

async fn list(client: &NetworkClient, only_open: bool, global: &GlobalArgs) -> Result<(), Failure> {
    let listed = admin::list_transactions(client, only_open).await?;
    let rows: Vec<ListRow> = listed
        .into_iter()
        .map(|(coordinator, listed)| ListRow {
            transactional_id: listed.transactional_id.into_string(),
            state: listed.transaction_state.into_string(),
            producer_id: listed.producer_id,
            coordinator,
        })
        .collect();
    let headings = ["TRANSACTIONAL ID", "STATE", "PRODUCER", "COORDINATOR"];
    global
        .stdout()
        .if_empty("there are no such transactions")
        .print_table(&headings, &rows, |row| {
            vec![
                row.transactional_id.clone(),
                row.state.clone(),
                row.producer_id.to_string(),
                row.coordinator.to_string(),
            ]
        })
}

#[derive(Serialize)]
struct Description {
    transactional_id: String,
    state: String,
    producer_id: i64,
    producer_epoch: i16,
    timeout_ms: i32,
    /// For how long the transaction has been open; `None` if it is not.
    open_ms: Option<i64>,
    /// By topic.
    partitions: BTreeMap<String, Vec<i32>>,
}

impl Description {
    fn text(&self) -> String {
        let age = self
            .open_ms
            .map_or_default(|ms| format!(", open for {ms} ms"));
        let summary = format!(
            "transaction {}: {}{age}\nproducer {}, epoch {}, timeout {} ms\n",
            escape(&self.transactional_id),
            escape(&self.state),
            self.producer_id,
            self.producer_epoch,
            self.timeout_ms
        );
        if self.partitions.is_empty() {
            return summary;
        }
        let rows = self
            .partitions
            .iter()
            .map(|(topic, indexes)| vec![topic.clone(), join_ids(indexes)]);
        format!("{summary}\n{}", table(&["TOPIC", "PARTITIONS"], rows))
    }
}

async fn describe(client: &NetworkClient, id: String, global: &GlobalArgs) -> Result<(), Failure> {
    let described = admin::describe_transaction(client, &id).await?;
    let start_ms = described.transaction_start_time_ms;
    let is_open = start_ms >= 0 && OPEN_STATES.contains(&described.transaction_state.as_str());
    let partitions = described.topics.into_iter().map(|mut topic| {
        topic.partitions.sort_unstable();
        (topic.topic.into_string(), topic.partitions)
    });
    let description = Description {
        transactional_id: id,
        state: described.transaction_state.into_string(),
        producer_id: described.producer_id,
        producer_epoch: described.producer_epoch,
        timeout_ms: described.transaction_timeout_ms,
        open_ms: is_open.then(|| (Time::now().ms() - start_ms).max(0)),
        partitions: partitions.collect(),
    };
    global.stdout().print(&description, Description::text)
}

async fn abort(client: &NetworkClient, id: &str, dry_run: bool) -> Result<ActionResult, Failure> {
    let described = admin::describe_transaction(client, id).await?;
    let state = &described.transaction_state;
    if state.as_str() != "Ongoing" {
        let detail = format!("it is {state}, not Ongoing");
        return Ok(ActionResult::new("unchanged", "transaction", id).with_detail(detail));
    }
    if dry_run {
        let detail = "what it has not committed would be aborted";
        return Ok(ActionResult::new("would fence", "producer", id).with_detail(detail));
    }
    if !admin::abort_transaction(client, &described).await? {
        let detail = "it has ended in the meantime";
        return Ok(ActionResult::new("unchanged", "transaction", id).with_detail(detail));
    }
    // A producer of transaction version 1 may have committed at the last moment.
    let detail = "what it had not committed is aborted";
    Ok(ActionResult::new("fenced", "producer", id).with_detail(detail))
}

#[derive(Serialize)]
struct HangingRow {
    topic: String,
    partition: i32,
    start_offset: i64,
    producer_id: i64,
    producer_epoch: i32,
}

fn print_hanging(hanging: Vec<OpenTransaction>, global: &GlobalArgs) -> Result<(), Failure> {
    let rows: Vec<HangingRow> = hanging
        .into_iter()
        .map(|open| HangingRow {
            topic: open.topic,
            partition: open.partition,
            start_offset: open.producer.current_txn_start_offset,
            producer_id: open.producer.producer_id,
            producer_epoch: open.producer.producer_epoch,
        })
        .collect();
    let headings = ["TOPIC", "PARTITION", "START OFFSET", "PRODUCER", "EPOCH"];
    global
        .stdout()
        .if_empty("no transaction hangs")
        .print_table(&headings, &rows, |row| {
            vec![
                row.topic.clone(),
                row.partition.to_string(),
                row.start_offset.to_string(),
                row.producer_id.to_string(),
                row.producer_epoch.to_string(),
            ]
        })
}

/// Refuses a transaction that a coordinator knows, because its other partitions may still commit.
async fn abort_hanging(
    client: &NetworkClient,
    args: &AbortArgs,
    global: &GlobalArgs,
) -> Result<ActionResult, Failure> {
    let hanging = admin::find_hanging_transactions(client, args.topic.as_deref()).await?;
    let is_named = |open: &&OpenTransaction| {
        args.partition == Some(open.partition)
            && args.start_offset == Some(open.producer.current_txn_start_offset)
    };
    let Some(open) = hanging.iter().find(is_named) else {
        return Err(Failure::Failed(format!(
            "no hanging transaction starts there (see: chronik transaction find-hanging{})",
            global.bootstrap_flag()
        )));
    };
    let name = format!(
        "{}-{}@{}",
        open.topic, open.partition, open.producer.current_txn_start_offset
    );
    if args.dry_run {
        return Ok(ActionResult::new("would abort", "transaction", name));
    }
    admin::abort_hanging_transaction(client, open).await?;
    Ok(ActionResult::new("aborted", "transaction", name))
}
