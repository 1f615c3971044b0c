//! One lane to one follower: keeps its link established, and its partitions on it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId, TopicPartition};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::SenderContext;
use super::connect::{FollowerConnection, Unreachable};
use super::outbound_link::OutboundLink;
use super::routes::LaneRoutes;
use crate::stream::links::backoff::Retries;
use crate::stream::links::error::LinkError;
use crate::stream::links::frame::Lane;
use crate::stream::replication::LedPartition;

#[derive(Debug, Clone)]
pub(super) enum LaneCommand {
    /// These are all partitions that this node leads and the follower replicates.
    SetPartitions(Arc<BTreeMap<TopicPartition, LedPartition>>),
    /// Another lane hands over a partition.
    TakeOver(LedPartition),
}

pub(super) struct LaneTask {
    context: Arc<SenderContext>,
    lane: Lane,
    follower: NodeId,
    /// The registration for which the lane was started.
    follower_epoch: BrokerEpoch,
    /// Where to look for the follower. The handshake shows which node answers.
    addresses: Arc<[String]>,
    commands: mpsc::UnboundedReceiver<LaneCommand>,
    routes: Arc<LaneRoutes>,
    /// All partitions that the follower replicates, on any lane.
    replicated: Arc<BTreeMap<TopicPartition, LedPartition>>,
    /// The partitions on this lane.
    assigned: BTreeMap<TopicPartition, LedPartition>,
    link: Option<OutboundLink>,
}

/// All senders of commands are gone. Normally the task is aborted first (`FollowerLanes::drop`).
struct LaneClosed;

impl LaneTask {
    pub(super) fn new(
        context: Arc<SenderContext>,
        lane: Lane,
        (follower, follower_epoch): (NodeId, BrokerEpoch),
        addresses: Arc<[String]>,
        commands: mpsc::UnboundedReceiver<LaneCommand>,
        routes: Arc<LaneRoutes>,
    ) -> Self {
        assert!(!addresses.is_empty(), "a lane has at least one address");
        Self {
            context,
            lane,
            follower,
            follower_epoch,
            addresses,
            commands,
            routes,
            replicated: Arc::default(),
            assigned: BTreeMap::new(),
            link: None,
        }
    }

    /// Runs until the task is aborted, when the follower's lanes are no longer needed.
    pub(super) async fn run(mut self) {
        let (follower, lane) = (self.follower, self.lane);
        let mut backoff = Retries::default();
        let mut short_links = Retries::default();
        let mut was_connected = false;
        loop {
            if self.wait_until_needed().await.is_err() {
                return;
            }
            let connecting = self.context.connect(follower, &self.addresses, lane);
            match connecting.await {
                Ok(connection) => {
                    backoff = Retries::default();
                    was_connected = true;
                    tracing::info!(%follower, %lane, "connected to follower");
                    let since = Instant::now();
                    let Err(error) = self.serve(connection).await else {
                        return;
                    };
                    tracing::info!(%follower, %lane, "connection to follower ended: {error}");
                    self.link = None;
                    self.inform_partitions();
                    // After the first short link this reconnects at once, to find out whether the
                    // follower's process is gone.
                    if since.elapsed() >= self.context.local_broker.timeouts.shortest() {
                        short_links = Retries::default();
                    } else if short_links.is_fresh() {
                        short_links.next_delay();
                    } else if self.pause(short_links.next_delay()).await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    self.report_failure(&error, backoff, was_connected);
                    self.inform_partitions();
                    was_connected = false;
                    if self.pause(backoff.next_delay()).await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// The first live lane is always needed, because it notices when the follower is gone. The others
    /// are needed while they have partitions.
    async fn wait_until_needed(&mut self) -> Result<(), LaneClosed> {
        while self.lane != Lane::Live(0) && self.assigned.is_empty() {
            let command = self.commands.recv().await.ok_or(LaneClosed)?;
            self.handle_command(command);
        }
        Ok(())
    }

    async fn pause(&mut self, delay: Duration) -> Result<(), LaneClosed> {
        let delay = sleep(delay);
        tokio::pin!(delay);
        loop {
            tokio::select! {
                biased;
                command = self.commands.recv() => self.handle_command(command.ok_or(LaneClosed)?),
                () = &mut delay => return Ok(()),
            }
        }
    }

    /// Tells the partitions on this lane that their link has failed.
    fn inform_partitions(&self) {
        for led in self.assigned.values() {
            (self.context.leaders).on_link_failure(*led, self.follower, self.follower_epoch);
        }
    }

    fn report_failure(&self, error: &Unreachable, backoff: Retries, was_connected: bool) {
        let (follower, lane) = (self.follower, self.lane);
        if backoff.is_fresh() {
            tracing::warn!(%follower, %lane, "cannot connect to follower: {error}");
        } else {
            tracing::debug!(%follower, %lane, "still cannot connect to follower: {error}");
        }
        // If a follower can't be reached right after its connection ended, its process is probably
        // gone.
        if was_connected && lane == Lane::Live(0) {
            // Fails while the node starts or stops, when there is no receiver.
            let _ = self.context.lost_followers.send(follower);
        }
    }

    /// Drives a link. Returns an error when the link ends, and `LaneClosed` when the lane is closed.
    async fn serve(&mut self, connection: FollowerConnection) -> Result<LaneClosed, LinkError> {
        let (context, budget) = (Arc::clone(&self.context), Arc::clone(&self.routes.budget));
        let mut link = OutboundLink::new(context, self.lane, connection, budget);
        for led in self.assigned.values() {
            link.open_session(*led);
        }
        self.link = Some(link);
        loop {
            let link = self.link.as_mut().expect("the link was set above");
            tokio::select! {
                biased;
                command = self.commands.recv() => match command {
                    Some(command) => self.handle_command(command),
                    None => return Ok(LaneClosed),
                },
                hand_over = link.run_once() => self.hand_over(hand_over?),
            }
        }
    }

    /// Moves partitions from a live lane to the catch-up lane, or back.
    fn hand_over(&mut self, partitions: Vec<LedPartition>) {
        for led in partitions {
            self.assigned.remove(&led.partition);
            let next_lane = match self.lane {
                Lane::Live(_) => Lane::CatchUp,
                Lane::CatchUp => self.routes.live_lane(led.partition),
            };
            self.routes.send(next_lane, LaneCommand::TakeOver(led));
        }
    }

    fn handle_command(&mut self, command: LaneCommand) {
        match command {
            LaneCommand::SetPartitions(replicated) => self.set_partitions(replicated),
            LaneCommand::TakeOver(led) => {
                // Leadership may have changed since the other lane sent this.
                if self.replicated.get(&led.partition) == Some(&led) {
                    self.assign(led);
                }
            }
        }
    }

    /// Removes partitions that this node no longer leads for the follower. New ones start on their
    /// live lane.
    fn set_partitions(&mut self, replicated: Arc<BTreeMap<TopicPartition, LedPartition>>) {
        let previous = std::mem::replace(&mut self.replicated, Arc::clone(&replicated));
        let removed = self.assigned.extract_if(.., |partition, led| {
            replicated.get(partition) != Some(&*led)
        });
        for (partition, _) in removed {
            if let Some(link) = &mut self.link {
                link.close_session(partition);
            }
        }
        for (partition, led) in replicated.iter() {
            if self.routes.live_lane(*partition) == self.lane
                && previous.get(partition) != Some(led)
            {
                self.assign(*led);
            }
        }
    }

    fn assign(&mut self, led: LedPartition) {
        self.assigned.insert(led.partition, led);
        if let Some(link) = &mut self.link {
            link.open_session(led);
        }
    }
}
