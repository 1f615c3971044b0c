//! Begins and ends the maintenance of a node.

use chronik_core::metadata::{Command, Degradation};
use tonic::Status;

use super::progress::partitions;
use super::proposals::node_id;
use super::proto::{SetMaintenanceRequest, SetMaintenanceResponse};
use super::service::AdminService;

impl AdminService {
    /// Answers with the number of partitions that depend on the node afterwards.
    pub(super) async fn switch_maintenance(
        &self,
        request: SetMaintenanceRequest,
    ) -> Result<SetMaintenanceResponse, Status> {
        let node = node_id(request.node)?;
        let (verb, command) = if request.on {
            let cause = Degradation::Maintenance;
            ("begin", Command::DegradeNode { node, cause })
        } else {
            let is_manual = true;
            ("end", Command::EndDegradation { node, is_manual })
        };
        let attempt = format!("{verb} the maintenance of node {node}");
        self.propose(&attempt, request.operator_epoch, command)
            .await?;
        let image = self.image();
        let mut response = SetMaintenanceResponse::default();
        for (_, _, partition) in partitions(&image) {
            response.leaders += u32::from(partition.leader == Some(node));
            response.in_sync += u32::from(partition.isr.contains(&node));
        }
        Ok(response)
    }
}
