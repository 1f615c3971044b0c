//! Runs the planner of rebuilds while this node is the controller, and describes a rebuild. It is here
//! because it needs the load reports of the other nodes.

use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock as _;
use chronik_core::metadata::controller::rebuild_planner::{
    DiskReports, NodeDisks, RebuildBlocker, RebuildPlanner, RebuildState, RebuildStatus,
    RebuildStep,
};
use chronik_core::metadata::rebuild::{RebuildCommand, RebuildOptions};
use chronik_core::metadata::{Command, Image, Node, Outcome};
use futures::future::join_all;
use tokio::time::Instant;

use super::proto;
use super::service::AdminService;

const STEP_INTERVAL: Duration = Duration::from_millis(500);

/// The part of a status whose changes are logged.
type Situation = (NodeId, RebuildState, Vec<RebuildBlocker>);

impl AdminService {
    pub(super) fn describe_rebuild(&self, image: &Image) -> Option<proto::Rebuild> {
        let status = RebuildStatus::of(image, &self.rebuild_options(image))?;
        Some(proto::Rebuild {
            node: status.node.get(),
            state: status.state.name().to_owned(),
            partitions_total: status.total,
            partitions_left: status.left,
            partitions_moving: status.moving,
            partitions_blocked: status.blocked(),
            description: status.to_string(),
        })
    }

    /// Returns when the metadata plane stops.
    pub(crate) async fn rebuild_absent_nodes(&self) {
        let mut leadership = self.options.metadata.leadership();
        loop {
            let term = *leadership.borrow_and_update();
            let lead = async {
                match term {
                    Some(term) => self.rebuild_during(term).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() {
                    return;
                },
                () = lead => return,
            }
        }
    }

    async fn rebuild_during(&self, term: u64) {
        let mut images = self.options.metadata.subscribe();
        let (mut planner, mut logged) = (RebuildPlanner::default(), None);
        let mut next_step = Instant::now();
        loop {
            let image = images.borrow_and_update().clone();
            let options = self.rebuild_options(&image);
            planner.observe(&image, self.options.clock.monotonic());
            let is_active = planner.is_active(&image, &options);
            if !is_active {
                logged = None;
            } else if Instant::now() >= next_step {
                log_changes(RebuildStatus::of(&image, &options), &mut logged);
                if let Some(command) = self.next_change(&mut planner, &image, &options).await {
                    self.change_rebuild(term, command).await;
                }
                next_step = Instant::now() + STEP_INTERVAL;
            }
            tokio::select! {
                biased;
                changed = images.changed() => if changed.is_err() {
                    return;
                },
                () = tokio::time::sleep_until(next_step), if is_active => {}
            }
        }
    }

    fn rebuild_options(&self, image: &Image) -> RebuildOptions {
        self.options.settings.broker(image).rebuild_options()
    }

    async fn next_change(
        &self,
        planner: &mut RebuildPlanner,
        image: &Image,
        options: &RebuildOptions,
    ) -> Option<RebuildCommand> {
        let full_disks = self.options.metadata.full_disks();
        let now = self.options.clock.monotonic();
        match planner.next_step(image, options, &full_disks, now)? {
            RebuildStep::Propose(command) => Some(command),
            RebuildStep::Measure => {
                let reports = self.disk_reports(image).await;
                planner.plan(image, options, &full_disks, &reports, now)
            }
        }
    }

    /// A command that fails is made again by the next step, if it is still necessary.
    async fn change_rebuild(&self, term: u64, command: RebuildCommand) {
        let change = Command::Rebuild(command.clone());
        let outcome = self.options.metadata.propose_in(term, change).await;
        match (outcome, command) {
            (Ok(Outcome::Done), RebuildCommand::Begin { node, .. }) => tracing::warn!(
                node = node.get(),
                "rebuilding the replicas of a node, because it has been away for chronik.rebuild.after.ms"
            ),
            (Ok(Outcome::Done), RebuildCommand::End(node)) => {
                let left = self.image().replicas_by_node().get(&node).copied();
                let replicas_left = left.unwrap_or(0);
                tracing::info!(node = node.get(), replicas_left, "a rebuild has ended");
            }
            (Ok(outcome), command) => tracing::debug!(?command, ?outcome, "a step of a rebuild"),
            (Err(why), _) => tracing::warn!(%why, "a step of a rebuild has failed"),
        }
    }

    async fn disk_reports(&self, image: &Image) -> DiskReports {
        let alive = image.nodes().filter(|node| !node.fenced);
        let reports = join_all(alive.map(|node| self.disk_report(node))).await;
        reports.into_iter().flatten().collect()
    }

    async fn disk_report(&self, node: &Node) -> Option<(NodeId, NodeDisks)> {
        let report = self.load_report(node).await.inspect_err(|why| {
            let node = node.id.get();
            tracing::warn!(node, %why, "a node did not report its disks for a rebuild");
        });
        let report = report.ok()?;
        let replicas = report.replicas.iter();
        let sizes = replicas.filter_map(|(id, load)| Some((*id, load.bytes?)));
        let disks = NodeDisks {
            space: report.space,
            replica_bytes: sizes.collect(),
        };
        Some((node.id, disks))
    }
}

fn log_changes(status: Option<RebuildStatus>, logged: &mut Option<Situation>) {
    let Some(status) = status else {
        *logged = None;
        return;
    };
    let blockers = status.blockers.keys().copied().collect();
    let situation = Some((status.node, status.state.clone(), blockers));
    if situation == *logged {
        return;
    }
    *logged = situation;
    if matches!(status.state, RebuildState::Held(_) | RebuildState::Blocked) {
        tracing::warn!("{status}");
    } else {
        tracing::info!("{status}");
    }
}
