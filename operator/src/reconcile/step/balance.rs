//! The request that starts a rebalance by load.

use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::admin::proto::admin_client::AdminClient;
use crate::admin::proto::{
    BalanceGoals, HoldReason, RebalanceHold, RebalancePlan, StartRebalanceRequest,
    StartRebalanceResponse,
};
use crate::admin::write;
use crate::crd::Balancing;

/// The schema of the resource allows no negative numbers.
fn request(options: Balancing, operator_epoch: u64) -> StartRebalanceRequest {
    StartRebalanceRequest {
        operator_epoch: Some(operator_epoch),
        goals: Some(BalanceGoals {
            tolerance_percent: options.tolerance_percent.map(i32::unsigned_abs),
            disk_limit_percent: options.disk_limit_percent.map(i32::unsigned_abs),
            min_disk_bytes: options.min_disk_bytes.map(i64::unsigned_abs),
            min_traffic_bytes_per_second: options
                .min_traffic_bytes_per_second
                .map(i64::unsigned_abs),
        }),
        throttle_bytes_per_second: options.throttle_bytes_per_second.map(i64::unsigned_abs),
        max_moves: options.max_moves.map(i32::unsigned_abs),
    }
}

pub(super) async fn start_rebalance(
    mut client: AdminClient<Channel>,
    operator_epoch: u64,
    options: Balancing,
) -> Result<StartRebalanceResponse, Status> {
    summarise(write(client.start_rebalance(request(options, operator_epoch))).await)
}

/// Drops the long lists of a response. Brokers up to 0.2 lack the call, which is the same as a cluster version
/// that is too low.
fn summarise(
    response: Result<StartRebalanceResponse, Status>,
) -> Result<StartRebalanceResponse, Status> {
    let mut response = match response {
        Err(status) if status.code() == Code::Unimplemented => StartRebalanceResponse {
            plan: Some(RebalancePlan {
                hold: Some(RebalanceHold {
                    reason: HoldReason::ClusterVersion.into(),
                    message: String::new(),
                }),
                ..RebalancePlan::default()
            }),
            ..StartRebalanceResponse::default()
        },
        other => other?,
    };
    if let Some(plan) = &mut response.plan {
        (plan.nodes, plan.moves) = (Vec::new(), Vec::new());
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_option_of_the_spec_reaches_the_brokers() {
        let options = json!({
            "tolerancePercent": 1, "diskLimitPercent": 20, "minDiskBytes": 3, "minTrafficBytesPerSecond": 4,
            "throttleBytesPerSecond": 5, "maxMoves": 6,
        });
        let expected = StartRebalanceRequest {
            operator_epoch: Some(7),
            goals: Some(BalanceGoals {
                tolerance_percent: Some(1),
                disk_limit_percent: Some(20),
                min_disk_bytes: Some(3),
                min_traffic_bytes_per_second: Some(4),
            }),
            throttle_bytes_per_second: Some(5),
            max_moves: Some(6),
        };
        let options = serde_json::from_value(options).expect("options");
        assert_eq!(request(options, 7), expected);
    }

    #[test]
    fn brokers_without_rebalances_are_too_old_and_not_broken() {
        let response = summarise(Err(Status::unimplemented(""))).expect("no error");
        let hold = response.plan.and_then(|plan| plan.hold).expect("a hold");
        assert_eq!(hold.reason(), HoldReason::ClusterVersion);
        assert!(summarise(Err(Status::unavailable(""))).is_err());
    }
}
