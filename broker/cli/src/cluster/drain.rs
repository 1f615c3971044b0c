//! `chronik cluster drain`: starts a drain and shows its progress.

use std::time::{Duration, Instant};

use chronik_client::units::format_size;
use clap::Args;
use futures::{Stream, StreamExt};
use indicatif::HumanDuration;
use serde::Serialize;
use tonic::{Code, Status};

use crate::Failure;
use crate::admin_service::{AdminConnection, RECONNECT_TIMEOUT, send_command};
use crate::output::Output;
use crate::replica_moves::{MoveProgress, wait_unless_interrupted};
use chronik_server::admin::proto::{Drain, DrainNodeRequest, DrainState, WatchDrainRequest};

const RECONNECT_INTERVAL: Duration = Duration::from_millis(500);
/// A node reports the progress of a drain every second. One that is silent for this time hangs.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct DrainArgs {
    /// Id of the node
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    /// Return as soon as the drain has started; it continues in the background
    #[arg(long)]
    detach: bool,
}

/// A drain in the output.
#[derive(Debug, Serialize)]
pub(super) struct DrainRow {
    node: i32,
    state: &'static str,
    partitions_total: u32,
    partitions_left: u32,
    partitions_moving: u32,
    bytes_left: Option<u64>,
    bytes_per_second: Option<u64>,
    blocked: Option<String>,
}

impl From<Drain> for DrainRow {
    fn from(drain: Drain) -> Self {
        let state = match drain.state() {
            DrainState::Done => "done",
            DrainState::Ended => "ended",
            DrainState::Moving | DrainState::Unspecified => "moving",
        };
        Self {
            node: drain.node,
            state,
            partitions_total: drain.partitions_total,
            partitions_left: drain.partitions_left,
            partitions_moving: drain.partitions_moving,
            bytes_left: drain.bytes_left,
            bytes_per_second: drain.bytes_per_second,
            blocked: (!drain.blocked.is_empty()).then_some(drain.blocked),
        }
    }
}

impl DrainRow {
    /// The drain as one line.
    pub(super) fn line(&self) -> String {
        let node = self.node;
        let mut text = match self.state {
            "done" => return format!("node {node} is drained: it holds no replicas"),
            "ended" => return format!("node {node} is not being drained any more"),
            _ => format!(
                "drain of node {node}: {} of {} partitions left",
                self.partitions_left, self.partitions_total
            ),
        };
        if let Some(bytes) = self.bytes_left {
            text.extend([", ", &format_size(bytes)]);
        }
        if let Some(why) = &self.blocked {
            text.extend(["; ", why]);
        }
        text
    }
}

pub(super) async fn run(
    args: &DrainArgs,
    connection: &AdminConnection,
    out: Output,
) -> Result<(), Failure> {
    let request = DrainNodeRequest {
        node: args.node,
        ..Default::default()
    };
    let started = send_command(connection.client.clone().drain_node(request))
        .await?
        .drain
        .unwrap_or_default();
    let (node, admin) = (args.node, connection.admin_flag());
    let still_running = format!(
        "the drain of node {node} continues in the background; see: chronik cluster status{admin}; to cancel it: chronik cluster undrain {node}{admin}"
    );
    let drain = if args.detach {
        started
    } else {
        wait_unless_interrupted(&still_running, watch(connection, args.node, started)).await?
    };
    let was_cancelled = drain.state() == DrainState::Ended;
    out.print(&DrainRow::from(drain), |drain| drain.line() + "\n")?;
    if was_cancelled {
        return Err(Failure::Failed(format!(
            "the drain of node {node} was cancelled"
        )));
    }
    Ok(())
}

/// Shows the progress of a drain until its end. If the connection is lost or the node hangs,
/// continues through another node.
async fn watch(
    connection: &AdminConnection,
    node: i32,
    mut drain: Drain,
) -> Result<Drain, Failure> {
    let mut progress = MoveProgress::new();
    let mut client = connection.client.clone();
    let mut last_update = Instant::now();
    while drain.state() == DrainState::Moving {
        let watched = async {
            let mut updates = client
                .watch_drain(WatchDrainRequest { node })
                .await?
                .into_inner();
            while let Some(next) = next_update(&mut updates).await? {
                drain = next;
                last_update = Instant::now();
                let done = drain.partitions_total - drain.partitions_left;
                progress.show(done.into(), drain.partitions_total.into(), details(&drain));
            }
            Ok::<(), Status>(())
        };
        match watched.await {
            Ok(()) => {}
            Err(status) if status.code() == Code::NotFound => {
                return Ok(Drain {
                    node,
                    state: DrainState::Ended.into(),
                    ..Default::default()
                });
            }
            Err(status) if last_update.elapsed() > RECONNECT_TIMEOUT => return Err(status.into()),
            Err(_) => {
                tokio::time::sleep(RECONNECT_INTERVAL).await;
                if let Ok(other) = connection.reconnect().await {
                    client = other.client;
                }
            }
        }
    }
    Ok(drain)
}

/// The next update; `None` at the end.
async fn next_update(
    updates: &mut (impl Stream<Item = Result<Drain, Status>> + Unpin),
) -> Result<Option<Drain>, Status> {
    match tokio::time::timeout(UPDATE_TIMEOUT, updates.next()).await {
        Ok(next) => next.transpose(),
        Err(_) => Err(Status::deadline_exceeded(
            "the node does not report the progress of the drain any more; the drain continues",
        )),
    }
}

/// What the progress line shows after the partitions. Bytes, rate and remaining time are missing
/// while the leaders have not reported them.
fn details(drain: &Drain) -> String {
    let left = drain
        .bytes_left
        .map(|bytes| format!(", {} to send", format_size(bytes)));
    let rate = drain
        .bytes_per_second
        .map(|rate| format!(" at {}/s", format_size(rate)));
    let seconds = drain
        .bytes_left
        .zip(drain.bytes_per_second)
        .and_then(|(left, rate)| left.checked_div(rate));
    let time =
        seconds.map(|seconds| format!(", {} left", HumanDuration(Duration::from_secs(seconds))));
    let blocked = (!drain.blocked.is_empty()).then(|| format!(" ({})", drain.blocked));
    [left, rate, time, blocked].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moving() -> Drain {
        Drain {
            node: 3,
            state: DrainState::Moving.into(),
            partitions_total: 10,
            partitions_left: 4,
            bytes_left: Some(3 << 20),
            bytes_per_second: Some(1 << 20),
            ..Default::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_stops_reporting_is_given_up() {
        let mut updates = futures::stream::iter([Ok(moving())]).chain(futures::stream::pending());
        assert_eq!(
            next_update(&mut updates).await.expect("reported"),
            Some(moving())
        );
        let hangs = next_update(&mut updates)
            .await
            .expect_err("no update comes");
        assert_eq!(hangs.code(), Code::DeadlineExceeded);
    }

    #[test]
    fn a_drain_is_shown_as_one_line() {
        assert_eq!(
            DrainRow::from(moving()).line(),
            "drain of node 3: 4 of 10 partitions left, 3.00 MiB"
        );
        assert_eq!(
            details(&moving()),
            ", 3.00 MiB to send at 1.00 MiB/s, 3 seconds left"
        );
        let blocked = Drain {
            bytes_left: None,
            bytes_per_second: None,
            blocked: "no leader".to_owned(),
            ..moving()
        };
        assert_eq!(
            DrainRow::from(blocked.clone()).line(),
            "drain of node 3: 4 of 10 partitions left; no leader"
        );
        assert_eq!(details(&blocked), " (no leader)");
        let done = Drain {
            state: DrainState::Done.into(),
            ..moving()
        };
        assert_eq!(
            DrainRow::from(done).line(),
            "node 3 is drained: it holds no replicas"
        );
        let stalled = Drain {
            bytes_per_second: Some(0),
            ..moving()
        };
        assert_eq!(details(&stalled), ", 3.00 MiB to send at 0 B/s");
    }
}
