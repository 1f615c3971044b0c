//! Proposes metadata commands for requests, under the operator's lease if the caller has one.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_core::metadata::audit::{Requester, propose_audited};
use chronik_core::metadata::propose::{self, CommandError};
use chronik_core::metadata::{Command, Image, Outcome, Refused};
use tonic::Status;

use super::refusal::{membership_error, proposal_error, refusal};
use super::service::AdminService;

/// How long a request waits until a change of the Raft group is finished. The change continues
/// after that.
const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

impl AdminService {
    /// Proposes a command and waits for its outcome. `attempt` says what the request was to do, as
    /// in "drain node 3".
    ///
    /// With an operator epoch, the command takes effect only if that lease is still the current
    /// one. This is checked where the command is applied, because this node may not know a newer
    /// lease yet.
    pub(super) async fn propose(
        &self,
        attempt: &str,
        operator_epoch: Option<u64>,
        command: Command,
    ) -> Result<Outcome, Status> {
        self.try_propose(attempt, operator_epoch, command)
            .await?
            .map_err(|why| refusal(attempt, why))
    }

    /// Like `propose`, but returns a refusal to the caller, who may handle it.
    pub(crate) async fn try_propose(
        &self,
        attempt: &str,
        operator_epoch: Option<u64>,
        command: Command,
    ) -> Result<Result<Outcome, Refused>, Status> {
        let command = under_lease(operator_epoch, command);
        match propose::propose(&*self.options.metadata, command).await {
            Ok(outcome) => Ok(Ok(outcome)),
            Err(CommandError::Refused(why)) => Ok(Err(why)),
            Err(CommandError::NotCommitted(why)) => Err(proposal_error(attempt, &why)),
        }
    }

    /// Like `propose`, for a change of credentials, ACLs or quotas, which it writes to the audit log.
    pub(super) async fn propose_audited(
        &self,
        attempt: &str,
        requester: &Requester,
        operator_epoch: Option<u64>,
        command: Command,
    ) -> Result<Outcome, Status> {
        let command = under_lease(operator_epoch, command);
        propose_audited(&*self.options.metadata, requester, command)
            .await
            .map_err(|error| command_error(attempt, error))
    }

    /// Proposes a command on many partitions. Returns one outcome for each.
    pub(super) async fn propose_each(
        &self,
        attempt: &str,
        operator_epoch: Option<u64>,
        command: Command,
    ) -> Result<Vec<Result<(), Refused>>, Status> {
        let command = under_lease(operator_epoch, command);
        propose::propose_each(&*self.options.metadata, command)
            .await
            .map_err(|error| command_error(attempt, error))
    }

    /// Waits until this node's image is as new as the cluster's was at the call.
    pub(super) async fn catch_up(&self, attempt: &str) -> Result<(), Status> {
        self.options
            .metadata
            .barrier()
            .await
            .map(drop)
            .map_err(|why| membership_error(attempt, &why))
    }

    /// Checks the operator's lease for a request that proposes no command. The image must be as new
    /// as the cluster's, because the check is made here.
    pub(super) async fn check_lease(
        &self,
        attempt: &str,
        operator_epoch: Option<u64>,
    ) -> Result<(), Status> {
        if operator_epoch.is_some() {
            self.latest_image(attempt, operator_epoch).await?;
        }
        Ok(())
    }

    /// An image that is as new as the cluster's was at the call, for a request that proposes only
    /// what differs from it. It checks the lease, because there may be nothing to propose.
    pub(crate) async fn latest_image(
        &self,
        attempt: &str,
        operator_epoch: Option<u64>,
    ) -> Result<Arc<Image>, Status> {
        self.catch_up(attempt).await?;
        let image = self.image();
        let current = image.operator().map(|lease| lease.epoch);
        if operator_epoch.is_some() && operator_epoch != current {
            return Err(refusal(attempt, Refused::StaleOperatorLease));
        }
        Ok(image)
    }

    /// Waits until a change of the Raft group, which its leader makes after a command, is in this
    /// node's image.
    pub(super) async fn wait_for_members(
        &self,
        attempt: &str,
        is_changed: impl Fn(&Image) -> bool,
    ) -> Result<(), Status> {
        let mut images = self.options.metadata.subscribe();
        let changed = images.wait_for(|image| is_changed(image));
        match tokio::time::timeout(MEMBERSHIP_CHANGE_TIMEOUT, changed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(Status::unavailable(format!(
                "{attempt}: this node is stopping; send the request to another node"
            ))),
            Err(_) => Err(Status::deadline_exceeded(format!(
                "{attempt}: not finished after {} s; it continues in the background (see: chronik cluster voters)",
                MEMBERSHIP_CHANGE_TIMEOUT.as_secs()
            ))),
        }
    }
}

fn command_error(attempt: &str, error: CommandError) -> Status {
    match error {
        CommandError::NotCommitted(why) => proposal_error(attempt, &why),
        CommandError::Refused(why) => refusal(attempt, why),
    }
}

fn under_lease(operator_epoch: Option<u64>, command: Command) -> Command {
    match operator_epoch {
        Some(epoch) => Command::UnderLease {
            epoch,
            command: Box::new(command),
        },
        None => command,
    }
}

/// Checks the node id of a request.
pub(super) fn node_id(id: i32) -> Result<NodeId, Status> {
    NodeId::try_from(id).map_err(|why| Status::invalid_argument(why.to_string()))
}
