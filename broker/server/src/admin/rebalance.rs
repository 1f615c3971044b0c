//! Plans, starts and cancels rebalances.

use std::ops::RangeInclusive;
use std::sync::Arc;

use chronik_base::io::blocking;
use chronik_core::metadata::balance::{self, Goals, Plan};
use chronik_core::metadata::rebalance::{MAX_PLANNED_MOVES, MoveLimits, RebalanceCommand};
use chronik_core::metadata::{Command, Image, Refused};
use tonic::Status;

use super::load_reports::{LoadReports, cluster_load};
use super::proto::{self, HoldReason};
use super::rebalance_reports::{describe_hold, describe_plan, describe_rebalance, held_plan, hold};
use super::refusal::{invalid, refusal};
use super::replica_sizes::ReplicaSizes;
use super::service::AdminService;

/// A plan as it is described, and the plan itself if it may begin and has moves.
type Proposal = (proto::RebalancePlan, Option<Plan>);

impl AdminService {
    pub(super) async fn dry_run(
        &self,
        request: proto::PlanRebalanceRequest,
    ) -> Result<proto::RebalancePlan, Status> {
        let attempt = "plan a rebalance";
        let goals = goals(attempt, request.goals)?;
        let image = self.latest_image(attempt, None).await?;
        Ok(self.plan(image, goals).await.0)
    }

    pub(super) async fn begin_rebalance(
        &self,
        request: proto::StartRebalanceRequest,
    ) -> Result<proto::StartRebalanceResponse, Status> {
        let (attempt, epoch) = ("start a rebalance", request.operator_epoch);
        let goals = goals(attempt, request.goals)?;
        let new_limits = limits(attempt, &request, MoveLimits::default())?;
        let image = self.latest_image(attempt, epoch).await?;
        let mut response = proto::StartRebalanceResponse::default();
        if let Some(running) = image.running_rebalance() {
            let (id, limits) = (running.id, limits(attempt, &request, running.limits)?);
            if limits != running.limits {
                let command = RebalanceCommand::SetLimits { id, limits };
                self.change_rebalance(attempt, epoch, command).await?;
            }
        } else {
            let after = image.rebalance().map_or(0, |last| last.id);
            let (description, plan) = self.plan(image, goals).await;
            let Some(plan) = plan else {
                response.plan = Some(description);
                return Ok(response);
            };
            let command = RebalanceCommand::Begin {
                after,
                moves: plan.moves.into_iter().map(|(_, it)| it).collect(),
                limits: new_limits,
                by_operator: epoch.is_some(),
            };
            if self.change_rebalance(attempt, epoch, command).await? {
                tracing::info!(plan = %description.summary, "a rebalance has begun");
                (response.started, response.plan) = (true, Some(description));
            }
        }
        response.rebalance = self.rebalance_now();
        Ok(response)
    }

    /// Returns the rebalance, if one was running.
    pub(super) async fn end_rebalance(
        &self,
        request: proto::CancelRebalanceRequest,
    ) -> Result<Option<proto::Rebalance>, Status> {
        let (attempt, epoch) = ("cancel the rebalance", request.operator_epoch);
        let image = self.latest_image(attempt, epoch).await?;
        let Some(id) = image.running_rebalance().map(|running| running.id) else {
            return Ok(None);
        };
        let is_expired = false;
        let command = RebalanceCommand::Cancel { id, is_expired };
        if !self.change_rebalance(attempt, epoch, command).await? {
            return Ok(None);
        }
        tracing::info!(id, "a rebalance was cancelled");
        Ok(self.rebalance_now())
    }

    /// Returns `false` if a rebalance has begun or ended in the meantime.
    async fn change_rebalance(
        &self,
        attempt: &str,
        operator_epoch: Option<u64>,
        command: RebalanceCommand,
    ) -> Result<bool, Status> {
        let command = Command::Rebalance(command);
        match self.try_propose(attempt, operator_epoch, command).await? {
            Ok(_) => Ok(true),
            Err(Refused::RebalanceChanged) => Ok(false),
            Err(why) => Err(refusal(attempt, why)),
        }
    }

    /// The rebalance, without asking other nodes how far its copies are.
    fn rebalance_now(&self) -> Option<proto::Rebalance> {
        describe_rebalance(&self.image(), &ReplicaSizes::default())
    }

    async fn plan(&self, image: Arc<Image>, goals: Goals) -> Proposal {
        if image.running_rebalance().is_some() {
            let running = hold(HoldReason::Moving, "a rebalance is running");
            return (held_plan(running), None);
        }
        if let Some(why) = image.rebalance_hold() {
            return (held_plan(describe_hold(why)), None);
        }
        // A plan can take a core for seconds, so only one is made at a time.
        let turn = Arc::clone(&self.planning).lock_owned().await;
        let reports = match self.load_reports(&image).await {
            Ok(reports) => reports,
            Err(why) => return (held_plan(hold(HoldReason::Measuring, why)), None),
        };
        blocking(move || {
            let cluster = cluster_load(&image, &reports);
            let plan = balance::plan(&cluster, &goals, MAX_PLANNED_MOVES);
            drop(turn);
            let hold = warm_up_hold(&reports);
            let may_begin = hold.is_none() && !plan.moves.is_empty();
            let description = describe_plan(&image, &cluster, &plan, hold);
            (description, may_begin.then_some(plan))
        })
        .await
    }
}

/// A node that has restarted has lost the traffic of the partitions that it led. Waiting for it also
/// keeps rebalances out of the pauses of a roll. A new node without replicas has nothing to measure.
fn warm_up_hold(reports: &LoadReports) -> Option<proto::RebalanceHold> {
    let (node, report) = (reports.iter())
        .filter(|(_, report)| !report.replicas.is_empty() && !report.warm_up.is_zero())
        .max_by_key(|(_, report)| report.warm_up)?;
    let seconds = report.warm_up.as_millis().div_ceil(1000);
    let why = format!(
        "node {node} has started recently, and measures its traffic for another {seconds} s"
    );
    Some(hold(HoldReason::Measuring, why))
}

fn within(
    attempt: &str,
    name: &str,
    value: Option<u32>,
    range: RangeInclusive<u32>,
) -> Result<Option<u32>, Status> {
    match value {
        Some(value) if !range.contains(&value) => Err(invalid(
            attempt,
            format!(
                "{name} must be {} to {}, not {value}",
                range.start(),
                range.end()
            ),
        )),
        _ => Ok(value),
    }
}

fn goals(attempt: &str, given: Option<proto::BalanceGoals>) -> Result<Goals, Status> {
    let (given, default) = (given.unwrap_or_default(), Goals::default());
    let tolerance = within(attempt, "the tolerance", given.tolerance_percent, 1..=100)?;
    let disk_limit = within(
        attempt,
        "the disk limit",
        given.disk_limit_percent,
        10..=100,
    )?;
    Ok(Goals {
        tolerance_percent: tolerance.unwrap_or(default.tolerance_percent),
        disk_limit_percent: disk_limit.unwrap_or(default.disk_limit_percent),
        min_disk_bytes: given.min_disk_bytes.unwrap_or(default.min_disk_bytes),
        min_traffic: (given.min_traffic_bytes_per_second).unwrap_or(default.min_traffic),
    })
}

/// The limits of the request, and `otherwise` where it has none.
fn limits(
    attempt: &str,
    request: &proto::StartRebalanceRequest,
    otherwise: MoveLimits,
) -> Result<MoveLimits, Status> {
    if request.throttle_bytes_per_second == Some(0) {
        let why = "with a throttle of 0 bytes per second it would never finish";
        return Err(invalid(attempt, why));
    }
    let max_moves = within(
        attempt,
        "the number of moves at a time",
        request.max_moves,
        1..=1000,
    )?;
    Ok(MoveLimits {
        throttle: (request.throttle_bytes_per_second).unwrap_or(otherwise.throttle),
        max_moves: max_moves.unwrap_or(otherwise.max_moves),
    })
}
