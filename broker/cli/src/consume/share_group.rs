//! The loop of `chronik consume --share-group`: acquires records, prints them, and accepts those that
//! were printed.

use std::collections::BTreeMap;

use chronik_base::io::signals::StopSignals;
use chronik_client::NetworkClient;
use chronik_client::share_consumer::ShareConsumer;

use super::console_consumer::{LEAVE_AFTER_SIGNAL_TIMEOUT, LEAVE_TIMEOUT, leave_timed_out};
use super::idle::IdleTimeout;
use super::printer::Printer;
use crate::{Failure, exit};

/// Prints records until an exit condition is met or a signal arrives. At any end, also after an
/// error, the records that were not printed go back to the group.
pub(super) async fn run(
    client: &NetworkClient,
    mut consumer: ShareConsumer,
    mut printer: Printer,
    idle: IdleTimeout,
    stop: &mut StopSignals,
) -> Result<(), Failure> {
    let (outcome, leave_timeout) = tokio::select! {
        outcome = consume(client, &mut consumer, &mut printer, idle) => (outcome, LEAVE_TIMEOUT),
        _ = stop.next() => (printer.halt().await.map_err(Failure::from), LEAVE_AFTER_SIGNAL_TIMEOUT),
    };
    let leave = async {
        acknowledge(&mut consumer, &mut printer).await;
        consumer.close().await.map_err(Failure::from)
    };
    let left = tokio::select! {
        left = tokio::time::timeout(leave_timeout, leave) => left.ok(),
        _ = stop.next() => None,
    };
    match outcome {
        Ok(()) | Err(Failure::BrokenPipe) => {
            left.unwrap_or_else(|| Err(leave_timed_out())).and(outcome)
        }
        Err(_) => outcome,
    }
}

/// Cancel-safe: the printer knows what was written.
async fn consume(
    client: &NetworkClient,
    consumer: &mut ShareConsumer,
    printer: &mut Printer,
    mut idle: IdleTimeout,
) -> Result<(), Failure> {
    consumer.wait_for_partitions().await;
    idle.restart();
    while !printer.has_enough() {
        let polled = tokio::select! {
            biased;
            polled = consumer.poll(printer.remaining()) => polled?,
            () = idle.elapsed(client) => break,
        };
        if polled.is_empty() {
            continue;
        }
        printer.start(polled);
        printer.finish().await?;
        acknowledge(consumer, printer).await;
        // Records come in no fixed order, so the positions of one poll say nothing about the next.
        printer.assign(BTreeMap::new());
        idle.restart();
    }
    Ok(())
}

async fn acknowledge(consumer: &mut ShareConsumer, printer: &mut Printer) {
    if let Err(why) = consumer.acknowledge(printer.positions()).await {
        exit::note(&format!(
            "{why}; the records that were printed last may come again"
        ));
    }
}
