//! What `chronik consume` says on standard error if its output is not what one may expect.

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::Duration;

use chronik_client::admin::{OpenTransaction, open_transactions_of};
use chronik_client::consumer::Notice;
use chronik_client::offsets::{IsolationLevel, OffsetSpec, TopicPartition};
use chronik_client::read_range::{End, Offsets, Start, end_offsets};
use chronik_client::{ClientError, NetworkClient};

use super::args::ConsumeArgs;
use crate::exit::note;
use crate::output::count_of;

/// Open transactions are named for only so many partitions.
const MAX_OPEN_TRANSACTIONS: usize = 5;
/// How long open transactions are looked for. Meanwhile the member of a group sends no heartbeats.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// Shows the times that were understood, and tells a new user why nothing is printed yet, although
/// the topic may hold records.
pub(super) fn explain_start(args: &ConsumeArgs) {
    match (args.from_timestamp, args.until_timestamp) {
        (Some(from), Some(until)) => note(&format!("reading from {from} until {until}")),
        (Some(from), None) => note(&format!("reading from {from}")),
        (None, Some(until)) => note(&format!("reading until {until}")),
        (None, None) => {}
    }
    if args.start() != Start::At(OffsetSpec::Latest) {
        return;
    }
    // Scripts get this hint, too: nothing else tells them that there may be records.
    if let (Some(end), None) = (args.end(), &args.group) {
        let flag = match end {
            End::Latest => "--exit-at-end",
            End::Offset(_) => "--until-offset",
            End::Timestamp(_) => "--until-timestamp",
        };
        note(&format!(
            "nothing to print: {flag} needs --from-beginning, --from-timestamp, --offset or --last"
        ));
    } else if io::stderr().is_terminal() && args.end().is_none() {
        let waiting_for = match (&args.group, &args.share_group) {
            (Some(_), _) => {
                "records after the committed offsets (a new group starts at the end, unless --from-beginning is given)"
            }
            (_, Some(_)) => {
                "records (a new share group starts at the end, unless its share.auto.offset.reset says otherwise)"
            }
            _ => "new records (--from-beginning also prints the existing ones)",
        };
        eprintln!("waiting for {waiting_for}; press Ctrl-C to stop");
    }
}

/// Says so if a requested offset was deleted.
pub(super) fn explain_later_start(start: Start, starts: &Offsets) {
    let Start::Offset(wanted) = start else {
        return;
    };
    for (partition, first) in starts.iter().filter(|(_, first)| **first > wanted) {
        explain_reset(partition, wanted, *first);
    }
}

fn explain_reset((topic, index): &TopicPartition, from: i64, to: i64) {
    note(&format!(
        "{topic}-{index} no longer has offset {from}; continuing at offset {to}"
    ));
}

pub(super) async fn explain_notice(
    client: &NetworkClient,
    partition: &TopicPartition,
    notice: Notice,
) {
    match notice {
        Notice::Reset { from, to } => explain_reset(partition, from, to),
        Notice::Truncated { from, to } => note(&format!(
            "{}-{} was truncated or created again below offset {from}; continuing at offset {to}",
            partition.0, partition.1
        )),
        Notice::Recreated => note(&format!(
            "the topic of {}-{} was deleted and created again; continuing at its first record",
            partition.0, partition.1
        )),
        Notice::OpenTransaction { offset } => {
            explain_open_transaction(client, partition, offset, "waits").await;
        }
        Notice::AbortedTransaction => note(&format!(
            "{}-{} has records of aborted transactions, which --read-uncommitted prints like all others",
            partition.0, partition.1
        )),
    }
}

/// Names the transactions that are still open where the command has stopped, if `end` is
/// after them. The output is complete by now, so a failure is only a note.
pub(super) async fn explain_early_end(client: &Arc<NetworkClient>, end: End, reached: &Offsets) {
    if let Err(why) = look_up(name_open_transactions(client, end, reached)).await {
        note(&format!(
            "can't tell whether an open transaction holds back later records: {why}"
        ));
    }
}

/// The result of requests that only serve a note, or why there is none.
async fn look_up<T>(requests: impl Future<Output = Result<T, ClientError>>) -> Result<T, String> {
    match tokio::time::timeout(LOOKUP_TIMEOUT, requests).await {
        Ok(outcome) => outcome.map_err(|why| why.to_string()),
        Err(_) => Err("the cluster did not answer in time".to_owned()),
    }
}

async fn name_open_transactions(
    client: &Arc<NetworkClient>,
    end: End,
    reached: &Offsets,
) -> Result<(), ClientError> {
    let partitions: Vec<_> = reached.keys().cloned().collect();
    let ends = end_offsets(client, &partitions, end, IsolationLevel::ReadUncommitted).await?;
    let stable = end_offsets(
        client,
        &partitions,
        End::Latest,
        IsolationLevel::ReadCommitted,
    )
    .await?;
    let mut blocked = stable.iter().filter(|(partition, offset)| {
        reached.get(partition) >= Some(offset) && ends.get(partition) > Some(offset)
    });
    for (partition, offset) in blocked.by_ref().take(MAX_OPEN_TRANSACTIONS) {
        explain_open_transaction(client, partition, *offset, "has stopped").await;
    }
    match blocked.count() as u64 {
        0 => {}
        more => note(&format!(
            "the same goes for {}",
            count_of(more, "other partition")
        )),
    }
    Ok(())
}

async fn explain_open_transaction(
    client: &NetworkClient,
    (topic, index): &TopicPartition,
    offset: i64,
    verb: &str,
) {
    let open = async { open_transactions_of(client, &client.topic(topic).await?).await };
    let owner = match look_up(open).await {
        Ok(open) => match open.iter().find(|it| it.partition == *index) {
            Some(OpenTransaction {
                transactional_id: Some(id),
                ..
            }) => format!(" with the id {id}"),
            Some(open) => format!(" of producer {}", open.producer.producer_id),
            // It has ended in the meantime.
            None => String::new(),
        },
        Err(why) => format!(" of an unknown producer ({why})"),
    };
    note(&format!(
        "{topic}-{index} {verb} at offset {offset}, before an open transaction{owner}; later records can be read when it ends"
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_note_does_not_wait_for_a_cluster_that_hangs() {
        let outcome = look_up::<()>(std::future::pending()).await;
        assert!(outcome.is_err_and(|why| why.contains("did not answer")));
    }
}
