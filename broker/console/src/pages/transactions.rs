//! Open and hanging transactions, and the forms that abort them.

use std::collections::BTreeMap;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::admin::{self, OPEN_STATES, OpenTransaction};
use chronik_protocol::{StrBytes, message};
use kafka_wire::describe_transactions_response::TransactionState;
use kafka_wire::{DescribeTransactionsRequest, ListTransactionsRequest};
use maud::{Html, html};
use serde::Serialize;

use crate::ask_each;
use crate::components::form::{self, Emphasis, Form};
use crate::components::table::{self, Column};
use crate::components::{
    Icon, Level, ago, empty, head, part, state, tabs, text, topic_link, topic_partitions, topic_url,
};
use crate::failure::{Failure, Part, check};
use crate::format::{self, exact};
use crate::listing::{Listing, Words};
use crate::params::Url;
use crate::view::{Action, Context, Outcome, Page, View};

/// The most transactions that one coordinator is asked to describe.
const MAX_DESCRIBED: usize = 5000;
/// A transaction that is older than this is shown as a warning: consumers notice the wait.
const NOTABLE_AGE_MS: i64 = 60_000;

fn header(cx: &Context<'_>) -> Html {
    html! {
        (head(
            "Transactions",
            html! { "Consumers with read_committed wait at the first open transaction of a partition." },
            html! {},
        ))
        (tabs(cx, &[("Open", Url::new("/transactions")), ("Hanging", Url::new("/transactions/hanging"))]))
    }
}

#[derive(Serialize)]
struct Transaction {
    id: String,
    state: String,
    producer_id: i64,
    started_at_ms: i64,
    timeout_ms: i32,
    /// The partitions that it blocks, by topic.
    partitions: BTreeMap<String, Vec<i32>>,
}

impl From<TransactionState> for Transaction {
    fn from(it: TransactionState) -> Self {
        Self {
            id: it.transactional_id.to_string(),
            state: it.transaction_state.to_string(),
            producer_id: it.producer_id,
            started_at_ms: it.transaction_start_time_ms,
            timeout_ms: it.transaction_timeout_ms,
            partitions: it
                .topics
                .into_iter()
                .map(|it| (it.topic.to_string(), it.partitions))
                .collect(),
        }
    }
}

impl Transaction {
    fn is_ongoing(&self) -> bool {
        self.state == "Ongoing"
    }

    fn blocked(&self) -> Html {
        html! {
            @for (topic, partitions) in &self.partitions {
                (topic_partitions(topic, partitions))
            }
        }
    }
}

/// Two requests to a coordinator.
async fn open_transactions(
    cx: &Context<'_>,
    node: i32,
    words: &Words,
) -> Result<Vec<Transaction>, Failure> {
    let coordinator = cx.viewer.client.broker(node).await?;
    let request = message!(ListTransactionsRequest {
        state_filters: OPEN_STATES.map(StrBytes::from).to_vec()
    });
    let listed = coordinator.send(&request).await?;
    check(|| "list transactions".to_owned(), listed.error_code)?;
    let ids = listed
        .transaction_states
        .into_iter()
        .map(|it| it.transactional_id);
    let transactional_ids = ids
        .filter(|it| words.are_in(&[it]))
        .take(MAX_DESCRIBED)
        .collect();
    let request = message!(DescribeTransactionsRequest { transactional_ids });
    let mut open = Vec::new();
    for it in coordinator.send(&request).await?.transaction_states {
        check(|| "describe transactions".to_owned(), it.error_code)?;
        // It may have ended since it was listed.
        if OPEN_STATES.contains(&it.transaction_state.as_str()) {
            open.push(it.into());
        }
    }
    Ok(open)
}

#[derive(Serialize)]
pub(crate) struct Open {
    transactions: Listing<Transaction>,
}

impl View for Open {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let words = Words::new(cx.params());
        let lists = ask_each(cx.brokers().await?, |node| {
            open_transactions(cx, node, &words)
        })
        .await;
        let mut rows: Vec<_> = cx
            .accept(lists)
            .into_iter()
            .flat_map(|(_, open)| open)
            .collect();
        rows.sort_by_key(|it| it.started_at_ms);
        Ok(Self {
            transactions: Listing::new(cx.params(), rows)?,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let columns = [
            Column::text("Transactional id"),
            Column::text("State"),
            Column::text("Blocks partitions"),
            Column::number("Open for"),
            Column::number("Timeout"),
            Column::number("Producer id").optional(),
            Column::actions(),
        ];
        let row = |it: &Transaction| {
            let age = cx.now_ms.saturating_sub(it.started_at_ms);
            let needs = [(AclOperation::Write, Resource::TransactionalId(&it.id))];
            html! {
                tr data-key=(it.id) {
                    td { (text::name(&it.id)) }
                    td { (state(if age > NOTABLE_AGE_MS { Level::Warning } else { Level::Info }, &it.state)) }
                    td.wrap { (it.blocked()) }
                    td.number { (format::duration(age)) }
                    td.number.muted { (format::duration(i64::from(it.timeout_ms))) }
                    td.number.muted.optional { (it.producer_id) }
                    td {
                        div.actions {
                            @if it.is_ongoing() {
                                (form::button(
                                    cx,
                                    "Abort",
                                    Emphasis::Danger,
                                    &Url::new("/transaction/abort").with("id", &it.id),
                                    &needs,
                                ))
                            }
                        }
                    }
                }
            }
        };
        let explanation = "A transaction appears here from its first record until it is committed or \
                           aborted, the oldest first.";
        let if_empty = empty(
            Icon::Transactions,
            "No transaction is open",
            explanation,
            html! {},
        );
        let body = html! {
            (header(cx))
            section.panel {
                (table::filter(cx, "Filter by transactional id", html! {}))
                (table::list(cx, "transaction", &self.transactions, &columns, row, if_empty))
            }
        };
        Page::live("Transactions", body)
    }
}

#[derive(Serialize)]
pub(crate) struct Abort {
    transaction: Transaction,
}

impl View for Abort {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let described =
            admin::describe_transaction(&cx.viewer.client, cx.params().name("id")?).await?;
        Ok(Self {
            transaction: described.into(),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let it = &self.transaction;
        let fields = html! {
            p { "This discards what the transaction has written, and fences its producer, which has to start again." }
            input type="hidden" name="started_at_ms" value=(it.started_at_ms);
            dl.facts {
                dt { "Transactional id" } dd { (text::name(&it.id)) }
                dt { "State" } dd { (it.state) }
                @if it.is_ongoing() {
                    dt { "Started" } dd { (ago(cx, it.started_at_ms)) }
                    dt { "Partitions" } dd { (it.blocked()) }
                }
            }
        };
        Form::new(cx, "Abort transaction", &["id"], Url::new("/transactions"))
            .destructive()
            .enabled_if(it.is_ongoing())
            .page(cx, fields)
    }
}

impl Action for Abort {
    const DONE: &'static str = "The producer was fenced. What it had not committed is aborted.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let (client, params) = (&cx.viewer.client, cx.params());
        let current = admin::describe_transaction(client, params.name("id")?).await?;
        // A script that does not say which transaction it means gets the current one.
        let shown: Option<i64> = params.number("started_at_ms")?;
        let state = current.transaction_state.as_str();
        if shown.is_none() && state != "Ongoing" {
            return Err(Failure::bad_request(format!(
                "The transaction is {state}, so there is nothing to abort."
            )));
        }
        if shown.is_some_and(|ms| ms != current.transaction_start_time_ms)
            || !admin::abort_transaction(client, &current).await?
        {
            return Err(Failure::bad_request(
                "That transaction has ended. Nothing was aborted.",
            ));
        }
        Ok(Url::new("/transactions").into())
    }
}

#[derive(Serialize)]
struct HangingRow {
    topic: String,
    partition: i32,
    start_offset: i64,
    producer_id: i64,
    last_write_ms: i64,
}

impl From<OpenTransaction> for HangingRow {
    fn from(it: OpenTransaction) -> Self {
        Self {
            topic: it.topic,
            partition: it.partition,
            start_offset: it.producer.current_txn_start_offset,
            producer_id: it.producer.producer_id,
            last_write_ms: it.producer.last_timestamp,
        }
    }
}

/// Of the parameter `topic`, or of all topics.
async fn find_hanging(cx: &Context<'_>) -> Result<Vec<OpenTransaction>, Failure> {
    let params = cx.params();
    let topic = params
        .get("topic")
        .map(|_| params.name("topic"))
        .transpose()?;
    Ok(admin::find_hanging_transactions(&cx.viewer.client, topic).await?)
}

/// It asks about every partition, so it does not refresh.
#[derive(Serialize)]
pub(crate) struct Hanging {
    transactions: Part<Listing<HangingRow>>,
}

impl View for Hanging {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let listing = find_hanging(cx)
            .await
            .and_then(|all| Listing::new(cx.params(), all));
        let transactions = Part::unless_forbidden(listing.map(|it| it.map(HangingRow::from)))?;
        Ok(Self { transactions })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let columns = [
            Column::text("Partition"),
            Column::number("Blocks from offset"),
            Column::number("Producer id"),
            Column::number("Last write"),
            Column::actions(),
        ];
        let row = |it: &HangingRow| {
            let url = topic_url("/transaction/abort-hanging", &it.topic)
                .with("partition", it.partition)
                .with("start_offset", it.start_offset);
            html! {
                tr {
                    td { (topic_link(&it.topic)) span.mono.muted { "-" (it.partition) } }
                    td.number { (exact(it.start_offset)) }
                    td.number { (it.producer_id) }
                    td.number { (ago(cx, it.last_write_ms)) }
                    td {
                        div.actions {
                            (form::button(
                                cx,
                                "Abort",
                                Emphasis::Danger,
                                &url,
                                &[(AclOperation::Alter, Resource::Cluster)],
                            ))
                        }
                    }
                }
            }
        };
        let explanation = "A hanging transaction is open in a partition, but no coordinator knows it, \
                           so no timeout ends it.";
        let if_empty = empty(Icon::Check, "No transaction hangs", explanation, html! {});
        let body = html! {
            (header(cx))
            section.panel {
                form.toolbar action=(cx.url.path()) {
                    input name="topic" value=(cx.params().text("topic")) placeholder="All topics" aria-label="Topic";
                    button.button { "Check again" }
                }
                (part(&self.transactions, |it| table::list(cx, "transaction", it, &columns, row, if_empty)))
            }
        };
        Page::fixed("Hanging transactions", body)
    }
}

#[derive(Serialize)]
pub(crate) struct AbortHanging {
    transaction: HangingRow,
}

/// Looks again, so that a marker can't end a transaction that has a coordinator.
async fn chosen_hanging(cx: &Context<'_>) -> Result<OpenTransaction, Failure> {
    let params = cx.params();
    params.name("topic")?;
    let chosen: (i32, i64) = (
        params.required_number("partition")?,
        params.required_number("start_offset")?,
    );
    let mut all = find_hanging(cx).await?.into_iter();
    let found = all.find(|it| (it.partition, it.producer.current_txn_start_offset) == chosen);
    found.ok_or_else(|| Failure::not_found("No transaction hangs at that offset."))
}

impl View for AbortHanging {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        Ok(Self {
            transaction: chosen_hanging(cx).await?.into(),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let it = &self.transaction;
        let fields = html! {
            p {
                "This discards what producer " (it.producer_id) " has written to "
                    (text::name(&format!("{}-{}", it.topic, it.partition)))
                " from offset " (exact(it.start_offset)) " on. Consumers then continue after it."
            }
        };
        Form::new(
            cx,
            "Abort transaction",
            &["topic", "partition", "start_offset"],
            Url::new("/transactions/hanging"),
        )
        .destructive()
        .page(cx, fields)
    }
}

impl Action for AbortHanging {
    const DONE: &'static str = "The transaction was aborted.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        admin::abort_hanging_transaction(&cx.viewer.client, &chosen_hanging(cx).await?).await?;
        Ok(Url::new("/transactions/hanging").into())
    }
}
