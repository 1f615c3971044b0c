//! Proposes metadata commands. The Kafka APIs and the admin service both do it here, and translate
//! the errors for their clients.

use super::mirror::MirrorCommand;
use super::{Command, MetadataPlane, Outcome, ProposeError, Refused};

/// Why a command was not carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandError {
    /// The command was not committed. After `ProposeError::TimedOut` it may still be.
    NotCommitted(ProposeError),
    /// The command was committed, and refused because of the state of the cluster.
    Refused(Refused),
}

/// Proposes a command and waits until it has been applied.
pub async fn propose(
    metadata: &dyn MetadataPlane,
    command: Command,
) -> Result<Outcome, CommandError> {
    let outcome = metadata
        .propose(command)
        .await
        .map_err(CommandError::NotCommitted)?;
    match outcome.refused() {
        Some(refused) => Err(CommandError::Refused(refused)),
        None => Ok(outcome),
    }
}

/// Proposes a command on many partitions. Returns one outcome for each partition, in the order of
/// the command. A command without partitions is not proposed.
pub async fn propose_each(
    metadata: &dyn MetadataPlane,
    command: Command,
) -> Result<Vec<Result<(), Refused>>, CommandError> {
    let count = partition_count(&command);
    if count == 0 {
        return Ok(vec![]);
    }
    match propose(metadata, command).await? {
        Outcome::Partitions(outcomes) => {
            assert_eq!(
                outcomes.len(),
                count,
                "there is an outcome for each partition"
            );
            Ok(outcomes)
        }
        other => unreachable!("a command on many partitions has no outcome like {other:?}"),
    }
}

fn partition_count(command: &Command) -> usize {
    match command {
        Command::BeginReassignment(moves) => moves.len(),
        Command::CommitRemoteLogs(commits) => commits.len(),
        Command::Mirror(MirrorCommand::ChangePartitions(changes)) => changes.len(),
        Command::CancelReassignment(partitions) | Command::ElectLeaders { partitions, .. } => {
            partitions.len()
        }
        Command::UnderLease { command, .. } => partition_count(command),
        other => unreachable!("{other:?} is not a command on many partitions"),
    }
}
