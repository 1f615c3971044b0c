//! The loop of `chronik consume`: reads records, prints them, and commits the offsets of those that
//! were printed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::signals::StopSignals;
use chronik_client::consumer::{Consumer, Notice};
use chronik_client::group::{GroupMember, HEARTBEAT_INTERVAL};
use chronik_client::offsets::{IsolationLevel, Positions, TopicPartition, without_epochs};
use chronik_client::read_range::{End, Offsets, Start, start_positions};
use chronik_client::{ClientError, NetworkClient};
use tokio::time::MissedTickBehavior;

use super::args::ConsumeArgs;
use super::idle::IdleTimeout;
use super::notes;
use super::printer::Printer;
use crate::{Failure, exit};

/// The time for the last commit and for leaving the group. It is long enough for another node to
/// load the group as its new coordinator.
pub(super) const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The same after a stop signal: shorter than the 10 s after which `docker stop` kills the process.
pub(super) const LEAVE_AFTER_SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads partitions and prints their records.
pub(super) struct ConsoleConsumer {
    client: Arc<NetworkClient>,
    consumer: Consumer,
    printer: Printer,
    start: Start,
    isolation: IsolationLevel,
    end: Option<End>,
    /// Whether the end is before the first open transaction.
    has_stable_end: bool,
    idle: IdleTimeout,
    /// Whether to say so if aborted records are printed. An import would make them valid.
    warns_of_aborts: bool,
}

impl ConsoleConsumer {
    pub(super) fn new(
        client: Arc<NetworkClient>,
        args: &ConsumeArgs,
        printer: Printer,
        ends: Option<Offsets>,
    ) -> Self {
        let mut consumer = Consumer::new(client.clone());
        consumer.set_isolation(args.isolation());
        if let Some(ends) = ends {
            consumer.stop_at(ends);
            consumer.fail_if_unavailable();
        }
        Self {
            client,
            consumer,
            warns_of_aborts: printer.is_export(),
            printer,
            start: args.start(),
            isolation: args.isolation(),
            end: args.end(),
            has_stable_end: args.end_isolation() == IsolationLevel::ReadCommitted,
            idle: IdleTimeout::new(args.idle_timeout()),
        }
    }

    /// Reads only these partitions from now on: from the committed offset, or from the requested
    /// start if there is none.
    pub(super) async fn assign(
        &mut self,
        partitions: Vec<TopicPartition>,
        committed: Positions,
    ) -> Result<(), ClientError> {
        let new: Vec<TopicPartition> = partitions
            .into_iter()
            .filter(|partition| !committed.contains_key(partition))
            .collect();
        let starts = start_positions(&self.client, &new, self.start, self.isolation).await?;
        notes::explain_later_start(self.start, &without_epochs(&starts));
        self.consumer.resume(starts, committed);
        self.printer.assign(self.consumer.positions().clone());
        self.idle.restart();
        Ok(())
    }

    /// Prints records until an exit condition is met or a signal arrives.
    pub(super) async fn run_alone(&mut self, stop: &mut StopSignals) -> Result<(), Failure> {
        tokio::select! {
            outcome = self.consume(None) => return outcome,
            _ = stop.next() => {}
        }
        self.printer.halt().await?;
        // A script must not take a part of an export for the whole.
        match self.end {
            Some(_) => Err(Failure::Failed(
                "stopped by a signal before the end: the output is incomplete".to_owned(),
            )),
            None => Ok(()),
        }
    }

    /// Like `run_alone`, but as a member of a group. At any end, also after an error, the offsets of the
    /// printed records are committed, and the member leaves, so that the other members get its
    /// partitions at once.
    pub(super) async fn run_in_group(
        &mut self,
        mut member: GroupMember,
        stop: &mut StopSignals,
    ) -> Result<(), Failure> {
        let (outcome, leave_timeout) = tokio::select! {
            outcome = self.consume(Some(&mut member)) => (outcome, LEAVE_TIMEOUT),
            _ = stop.next() => (
                self.printer.halt().await.map_err(Failure::from),
                LEAVE_AFTER_SIGNAL_TIMEOUT,
            ),
        };
        // Requests on a connection are answered in order. One that is still unanswered, such as a
        // JoinGroup that waits for other members, would delay the commit.
        self.client.reconnect();
        let printed = self.printed();
        let commit = member.commit(&printed);
        let left = tokio::select! {
            left = commit_and_leave(commit, member.leave(), leave_timeout) => left,
            _ = stop.next() => Err(leave_timed_out()),
        };
        match outcome {
            Ok(()) | Err(Failure::BrokenPipe) => left.and(outcome),
            Err(_) => outcome,
        }
    }

    /// Prints records until an exit condition is met. Cancel-safe: the printer knows what was
    /// written.
    async fn consume(&mut self, mut member: Option<&mut GroupMember>) -> Result<(), Failure> {
        let mut heartbeat = tokio::time::interval(HEARTBEAT_INTERVAL);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut has_joined = member.is_none();
        loop {
            let is_writing = self.printer.is_writing();
            if !is_writing {
                // A member joins again only between two writes. Otherwise the next owner of a
                // partition would print the records that are being written, too.
                if let Some(member) = member.as_deref_mut().filter(|_| !has_joined) {
                    self.join(member).await?;
                    has_joined = true;
                }
                self.explain_notices().await;
                if self.printer.has_enough() {
                    return Ok(());
                }
                if self.consumer.is_at_end() {
                    self.explain_end().await;
                    return Ok(());
                }
            }
            tokio::select! {
                written = self.printer.finish(), if is_writing => {
                    written?;
                    self.idle.restart();
                }
                polled = self.consumer.poll(), if !is_writing => self.printer.start(polled?),
                () = self.idle.elapsed(&self.client), if !is_writing => {
                    if self.end.is_some() {
                        exit::note("no record arrived in time: the output is incomplete");
                    }
                    return Ok(());
                }
                // Each tick drops the running poll, and its timeouts with it. Without a group there
                // are no ticks. Otherwise a poll of a broker that hangs would never time out.
                _ = heartbeat.tick(), if member.is_some() => if let Some(member) = &member {
                    // The coordinator also accepts commits while a rebalance waits for this member.
                    let is_stable = member.heartbeat().await?;
                    let is_committed = member.commit(&self.printed()).await?;
                    has_joined = is_stable && is_committed;
                }
            }
        }
    }

    /// Joins the group, for the first time or again, and continues at its committed offsets.
    async fn join(&mut self, member: &mut GroupMember) -> Result<(), ClientError> {
        member.commit(&self.printed()).await?;
        // From now on other members may own these partitions and commit their own offsets.
        self.printer.assign(BTreeMap::new());
        let assignment = member.join().await?;
        let committed = member.committed(&assignment).await?;
        let partitions = assignment
            .iter()
            .flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)));
        self.assign(partitions.collect(), committed).await
    }

    /// The positions after the records that were printed.
    fn printed(&mut self) -> Positions {
        self.consumer.with_epochs(self.printer.positions())
    }

    async fn explain_notices(&mut self) {
        for (partition, notice) in self.consumer.take_notices() {
            if notice != Notice::AbortedTransaction || std::mem::take(&mut self.warns_of_aborts) {
                notes::explain_notice(&self.client, &partition, notice).await;
            }
        }
    }

    async fn explain_end(&mut self) {
        if let Some(end) = self.end.filter(|_| self.has_stable_end) {
            notes::explain_early_end(&self.client, end, self.consumer.positions()).await;
        }
    }
}

/// Commits and then leaves the group, both within `timeout`. `commit` returns whether the group
/// accepted the offsets. Leaves also after a failed commit.
async fn commit_and_leave(
    commit: impl Future<Output = Result<bool, ClientError>>,
    leave: impl Future<Output = Result<(), ClientError>>,
    timeout: Duration,
) -> Result<(), Failure> {
    let both = async { (commit.await, leave.await) };
    let Ok((committed, left)) = tokio::time::timeout(timeout, both).await else {
        return Err(leave_timed_out());
    };
    if !committed? {
        return Err(Failure::Failed(
            "the group refused the last commit, because it had already removed this member: the records that were printed last may come again"
                .to_owned(),
        ));
    }
    Ok(left?)
}

pub(super) fn leave_timed_out() -> Failure {
    Failure::Failed(
        "the group did not answer in time: the records that were printed last may come again"
            .to_owned(),
    )
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    async fn answer<T>(seconds: u64, answer: T) -> T {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        answer
    }

    #[tokio::test(start_paused = true)]
    async fn a_last_commit_that_the_group_refuses_is_reported() {
        let outcome =
            |accepted| commit_and_leave(answer(0, Ok(accepted)), answer(0, Ok(())), LEAVE_TIMEOUT);
        assert!(outcome(true).await.is_ok());
        let refused = outcome(false).await.expect_err("the commit was refused");
        assert!(refused.to_string().contains("come again"), "{refused}");
    }

    #[tokio::test(start_paused = true)]
    async fn commit_and_leave_have_one_timeout_together() {
        let started = Instant::now();
        let outcome =
            commit_and_leave(answer(20, Ok(true)), answer(20, Ok(())), LEAVE_TIMEOUT).await;
        assert!(outcome.is_err());
        assert_eq!(started.elapsed(), LEAVE_TIMEOUT);
    }
}
