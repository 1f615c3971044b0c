//! The controller runs on the node that leads the metadata plane. It detects dead nodes, and
//! proposes elections, reassignments and the end of stops. It only proposes: `apply` decides, by the
//! state at the time when it reaches the command.
//!
//! In reading order:
//! - [`heartbeat_sessions`]: which nodes are alive
//! - `health`: when a node that is alive is degraded, or fenced for its disk
//! - [`drain_planner`]: where the replicas of drained nodes go
//! - `rebalance_schedule`: when the moves of a rebalance begin
//! - [`rebuild_planner`]: when and where the replicas of an absent node go
//! - `restore_placement`: when and where restored topics get their replicas
//! - [`decisions`]: all decisions, in [`Controller`]
//! - [`driver`]: runs the controller with the clock, heartbeats and proposals
//! - [`broker_lifecycle`]: the other side of the protocol, which runs on every node
//! - `isolation`: how a node finds out that the cluster has moved on without it

use std::time::Duration;

use chronik_base::timeouts::TimeoutScale;

use super::image::Image;
use super::topology::ConfigResource;

pub mod broker_lifecycle;
pub mod decisions;
pub mod drain_planner;
pub mod driver;
mod health;
pub mod heartbeat_sessions;
mod isolation;
mod rebalance_schedule;
pub mod rebuild_planner;
mod restore_placement;
#[cfg(test)]
mod tests;

pub use broker_lifecycle::{
    LeaveError, LocalHealth, RegisterError, RegistrationSuperseded, leave_isrs, move_leaders_away,
    register_node, register_with_directories, send_heartbeats,
};
pub use decisions::Controller;
pub use driver::{ControllerService, NodeProber, ProbeFuture};
pub use heartbeat_sessions::ProbeResult;
pub use isolation::Isolation;

const HEALTH_ENABLE: &str = "chronik.health.enable";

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
    /// `chronik.health.enable`, unless that is set dynamically.
    pub health_enable: bool,
    /// How long a degraded node must be well, unless it has had relapses.
    pub recovery_time: Duration,
    /// Of the links. The timeouts above include it.
    pub timeout_scale: TimeoutScale,
}

impl ControllerOptions {
    /// The defaults, with longer timeouts.
    pub fn scaled(timeout_scale: TimeoutScale) -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(200),
            session_timeout: timeout_scale.of(Duration::from_millis(1500)),
            probe_after: timeout_scale.of(Duration::from_millis(750)),
            max_silence: timeout_scale.of(Duration::from_secs(6)),
            stop_timeout: Duration::from_mins(5),
            preferred_election_interval: Some(Duration::from_mins(5)),
            max_drain_moves: 20,
            unclean_leader_election: false,
            health_enable: true,
            recovery_time: Duration::from_secs(10),
            timeout_scale,
        }
    }

    /// Whether unwell nodes are degraded, isolated ones send their clients away, and leaders need a lease.
    fn is_health_enabled(&self, image: &Image) -> bool {
        let dynamic = image.config(&ConfigResource::BrokerDefault, HEALTH_ENABLE);
        dynamic.map_or(self.health_enable, |it| {
            it.trim().eq_ignore_ascii_case("true")
        })
    }

    /// How long a reply to a heartbeat proves that the node has no successor. A probe can get a silent node
    /// fenced after `probe_after`, and a new controller can be elected a little earlier.
    fn lease(&self) -> Duration {
        self.probe_after * 2 / 3
    }

    /// Short enough that the result of a probe is known before the session times out.
    fn probe_timeout(&self) -> Duration {
        self.session_timeout.saturating_sub(self.probe_after) / 2
    }
}

impl Default for ControllerOptions {
    fn default() -> Self {
        Self::scaled(TimeoutScale::default())
    }
}
