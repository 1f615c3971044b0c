//! Runs the controller while this node leads the metadata plane: passes it the time, images and
//! heartbeats, and executes its actions. Each term starts with a new [`Controller`].

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use parking_lot::Mutex;
use tokio::sync::{Notify, broadcast, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::ControllerOptions;
use super::decisions::{Controller, ControllerAction, ControllerTask};
use super::heartbeat_sessions::ProbeResult;
use crate::metadata::heartbeat::{Heartbeat, HeartbeatReply, HeartbeatSink};
use crate::metadata::image::Image;
use crate::metadata::outcome::Outcome;
use crate::metadata::rebalance::RebalanceState;
use crate::metadata::topology::Node;
use crate::metadata::{MetadataPlane, ProposeError};

const TICK_INTERVAL: Duration = Duration::from_millis(50);

/// The future that `NodeProber::probe_node` returns.
pub type ProbeFuture<'a> = Pin<Box<dyn Future<Output = ProbeResult> + Send + 'a>>;

/// Checks whether a node's process is alive. The probe must be a request that only the process
/// itself can answer, because the kernel accepts connections even for a process that hangs.
pub trait NodeProber: Send + Sync + 'static {
    /// Probes the node at its registered address over a new connection, because an existing one may
    /// be dead. The caller sets the timeout.
    fn probe_node<'a>(&'a self, node: &'a Node) -> ProbeFuture<'a>;
}

/// This node's controller. It is active only while the node leads the metadata plane. Otherwise it
/// replies to heartbeats with the current leader.
pub struct ControllerService {
    local: NodeId,
    plane: Arc<dyn MetadataPlane>,
    options: ControllerOptions,
    started: Instant,
    controller: Mutex<Option<Controller>>,
    wake: Notify,
}

/// The result of a background task.
enum TaskResult {
    Probed(NodeId, BrokerEpoch, ProbeResult),
    Proposed(ControllerTask, Result<Outcome, ProposeError>),
}

impl HeartbeatSink for ControllerService {
    fn heartbeat(&self, heartbeat: &Heartbeat) -> HeartbeatReply {
        if let Some(controller) = self.controller.lock().as_mut() {
            self.wake.notify_one();
            return controller.heartbeat(heartbeat, self.now());
        }
        let image = self.plane.image();
        let sender = image.node(heartbeat.node);
        HeartbeatReply::NotLeader {
            leader: self.plane.leader().filter(|leader| *leader != self.local),
            fenced: image.index() >= heartbeat.applied
                && sender.is_some_and(|it| it.epoch == heartbeat.epoch && it.fenced),
        }
    }
}

impl ControllerService {
    /// Creates an inactive controller. [`run`](Self::run) activates it.
    pub fn new(
        local: NodeId,
        plane: Arc<dyn MetadataPlane>,
        options: ControllerOptions,
    ) -> Arc<Self> {
        Arc::new(Self {
            local,
            plane,
            options,
            started: Instant::now(),
            controller: Mutex::new(None),
            wake: Notify::new(),
        })
    }

    /// Reports that a connection from the node closed, so it may be dead. Ignored unless this node
    /// leads.
    pub fn on_connection_closed(&self, node: NodeId) {
        if let Some(controller) = self.controller.lock().as_mut() {
            controller.on_connection_closed(node);
            self.wake.notify_one();
        }
    }

    /// Runs the controller in each term in which this node leads. Returns when the metadata plane
    /// stops. `leadership` has the term while this node leads. `lost` receives the nodes that closed
    /// a connection and refused a new one.
    pub async fn run(
        &self,
        mut leadership: watch::Receiver<Option<u64>>,
        mut lost: broadcast::Receiver<NodeId>,
        prober: Arc<dyn NodeProber>,
    ) {
        loop {
            let term = *leadership.borrow_and_update();
            if let Some(term) = term {
                tracing::info!(term, "this node is the controller now");
                *self.controller.lock() = Some(Controller::new(
                    self.local,
                    self.options.clone(),
                    self.plane.image(),
                    self.now(),
                ));
                let ended = self
                    .run_term(term, &mut leadership, &mut lost, &prober)
                    .await;
                *self.controller.lock() = None;
                if ended.is_none() {
                    return;
                }
            } else if leadership.changed().await.is_err() {
                return;
            }
        }
    }

    /// Runs the controller for one term. Returns `None` if the metadata plane has stopped.
    async fn run_term(
        &self,
        term: u64,
        leadership: &mut watch::Receiver<Option<u64>>,
        lost: &mut broadcast::Receiver<NodeId>,
        prober: &Arc<dyn NodeProber>,
    ) -> Option<()> {
        let mut images = self.plane.subscribe();
        // There may already be a newer image than the one with which the term began.
        images.mark_changed();
        let mut tasks = JoinSet::new();
        let mut tick = tokio::time::interval(TICK_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                changed = leadership.changed() => {
                    changed.ok()?;
                    if *leadership.borrow() != Some(term) {
                        return Some(());
                    }
                }
                changed = images.changed() => {
                    changed.ok()?;
                    let image = Arc::clone(&images.borrow_and_update());
                    self.with_controller(|controller, now| controller.update_image(image, now));
                }
                Some(ended) = tasks.join_next() => {
                    self.handle_result(ended.expect("no task panics, and none is aborted while the set is alive"));
                }
                node = lost.recv() => match node {
                    Ok(node) => self.with_controller(|controller, _| controller.on_connection_closed(node)),
                    // The session timeouts cover the missed nodes.
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return None,
                },
                () = self.wake.notified() => {}
                _ = tick.tick() => {}
            }
            for action in self.with_controller(Controller::next_actions) {
                self.execute(action, term, &mut tasks, prober);
            }
        }
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn with_controller<T>(&self, act: impl FnOnce(&mut Controller, Duration) -> T) -> T {
        let mut controller = self.controller.lock();
        act(
            controller
                .as_mut()
                .expect("the controller exists for the whole term, because only `run` removes it"),
            self.now(),
        )
    }

    fn execute(
        &self,
        action: ControllerAction,
        term: u64,
        tasks: &mut JoinSet<TaskResult>,
        prober: &Arc<dyn NodeProber>,
    ) {
        match action {
            ControllerAction::Probe(node) => {
                let (prober, timeout) = (Arc::clone(prober), self.options.probe_timeout());
                tasks.spawn(async move {
                    let result = tokio::time::timeout(timeout, prober.probe_node(&node)).await;
                    TaskResult::Probed(node.id, node.epoch, result.unwrap_or(ProbeResult::Silent))
                });
            }
            ControllerAction::Propose(task, command) => {
                let plane = Arc::clone(&self.plane);
                tasks.spawn(async move {
                    // If the leader changes, the new one decides by itself. It may have received
                    // heartbeats that this node did not.
                    TaskResult::Proposed(task, plane.propose_in(term, command).await)
                });
            }
        }
    }

    fn handle_result(&self, ended: TaskResult) {
        match ended {
            TaskResult::Probed(node, epoch, result) => {
                tracing::debug!(node = node.get(), ?result, "probed a node");
                self.with_controller(|controller, now| {
                    controller.on_probe_result(node, epoch, result, now);
                });
            }
            // The term is over. `run_term` will return as soon as it sees the new leadership.
            TaskResult::Proposed(_, Err(ProposeError::LeaderChanged)) => {}
            TaskResult::Proposed(task, outcome) => {
                log_outcome(task, &outcome, &self.plane.image());
                if task == ControllerTask::Rebalance && outcome == Ok(Outcome::Done) {
                    log_end_of_rebalance(&self.plane.image());
                }
                // Update the image first. Otherwise the task would still seem necessary and would
                // be proposed again.
                self.with_controller(|controller, now| {
                    controller.update_image(self.plane.image(), now);
                    controller.on_proposal_finished(task, now);
                });
            }
        }
    }
}

/// Logs if the controller's last step has ended the rebalance.
fn log_end_of_rebalance(image: &Image) {
    let Some(rebalance) = image.rebalance() else {
        return;
    };
    let (id, done, skipped) = (rebalance.id, rebalance.done, rebalance.skipped);
    match rebalance.state {
        RebalanceState::Done => tracing::info!(id, done, skipped, "a rebalance has finished"),
        RebalanceState::Expired => {
            tracing::warn!(
                id,
                done,
                "a rebalance has expired, because it was on hold for too long"
            );
        }
        RebalanceState::Running | RebalanceState::Cancelled => {}
    }
}

/// Logs the outcome of a task.
fn log_outcome(task: ControllerTask, outcome: &Result<Outcome, ProposeError>, image: &Image) {
    match (task, outcome) {
        (ControllerTask::Fence(node), Ok(Outcome::Done)) => {
            tracing::warn!(
                node = node.get(),
                "fenced a node, because it is dead or can't reach the controller"
            );
        }
        (ControllerTask::FenceStalled(node), Ok(Outcome::Done)) => {
            tracing::warn!(
                node = node.get(),
                "fenced a node, because its disk has stalled"
            );
        }
        (ControllerTask::Degrade(node), Ok(Outcome::Done)) => {
            if let Some(cause) = image.degradation(node) {
                tracing::warn!(node = node.get(), "degraded a node, because {cause}");
            }
        }
        (ControllerTask::EndDegradation(node), Ok(Outcome::Done)) => {
            tracing::info!(node = node.get(), "a node is no longer degraded");
        }
        (ControllerTask::Unfence(node), Ok(Outcome::Done)) => {
            tracing::info!(
                node = node.get(),
                "unfenced a node, because its heartbeats have returned and its disk works"
            );
        }
        (ControllerTask::EndStop(node), Ok(Outcome::Done)) => {
            tracing::warn!(
                node = node.get(),
                "node did not stop in time; its stop grant was revoked"
            );
        }
        (_, Ok(outcome)) => tracing::debug!(?task, ?outcome, "controller task finished"),
        (_, Err(why)) => {
            tracing::warn!(?task, %why, "controller task failed; it will be retried if necessary");
        }
    }
}
