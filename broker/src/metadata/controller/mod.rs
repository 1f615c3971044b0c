//! The controller runs on the node that leads the metadata plane. It detects dead nodes, and
//! proposes elections, reassignments and the end of stops. It only proposes: `apply` decides, by the
//! state at the time when it reaches the command.
//!
//! In reading order:
//! - [`heartbeat_sessions`]: which nodes are alive
//! - `stalled_disks`: when a node that is alive is fenced for its disk
//! - [`drain_planner`]: where the replicas of drained nodes go
//! - `rebalance_schedule`: when the moves of a rebalance begin
//! - `restore_placement`: when and where restored topics get their replicas
//! - [`decisions`]: all decisions, in [`Controller`]
//! - [`driver`]: runs the controller with the clock, heartbeats and proposals
//! - [`broker_lifecycle`]: the other side of the protocol, which runs on every node

use std::time::Duration;

pub mod broker_lifecycle;
pub mod decisions;
pub mod drain_planner;
pub mod driver;
pub mod heartbeat_sessions;
mod rebalance_schedule;
mod restore_placement;
mod stalled_disks;
#[cfg(test)]
mod tests;

pub use broker_lifecycle::{
    LeaveError, LocalDisk, RegisterError, RegistrationSuperseded, leave_isrs, move_leaders_away,
    register_node, register_with_directories, send_heartbeats,
};
pub use decisions::Controller;
pub use driver::{ControllerService, NodeProber, ProbeFuture};
pub use heartbeat_sessions::ProbeResult;

/// The controller's timeouts and limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerOptions {
    pub heartbeat_interval: Duration,
    /// A node without heartbeats for this long is fenced, unless it answers a probe.
    pub session_timeout: Duration,
    /// A node without heartbeats for this long is probed.
    pub probe_after: Duration,
    /// A node without heartbeats for this long is fenced even if it answers probes, because it
    /// can't reach the controller.
    pub max_silence: Duration,
    /// A stop is revoked if the node has not stopped after this time.
    pub stop_timeout: Duration,
    /// How often preferred replicas are made leaders again
    /// (`leader.imbalance.check.interval.seconds`). `None` if this is off
    /// (`auto.leader.rebalance.enable=false`).
    pub preferred_election_interval: Option<Duration>,
    /// How many partitions move away from drained nodes at the same time.
    pub max_drain_moves: usize,
    /// The default of `unclean.leader.election.enable` for topics.
    pub unclean_leader_election: bool,
}

impl ControllerOptions {
    /// Short enough that the result of a probe is known before the session times out.
    fn probe_timeout(&self) -> Duration {
        self.session_timeout.saturating_sub(self.probe_after) / 2
    }
}

impl Default for ControllerOptions {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(200),
            session_timeout: Duration::from_millis(1500),
            probe_after: Duration::from_millis(750),
            max_silence: Duration::from_secs(6),
            stop_timeout: Duration::from_mins(5),
            preferred_election_interval: Some(Duration::from_mins(5)),
            max_drain_moves: 20,
            unclean_leader_election: false,
        }
    }
}
