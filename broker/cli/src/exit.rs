//! How a command ends: its exit code, and one line on standard error if it failed.

use std::io::{self, Write};
use std::process::ExitCode;

use chronik_base::io::grpc::innermost;
use chronik_base::io::path;
use chronik_base::io::printable::escape;
use chronik_client::ClientError;
use chronik_protocol::ErrorCode;
use tonic::{Code, Status};

use super::address_flags::AddressFlags;

/// Exit code of a command that failed.
const FAILED: u8 = 1;
/// Exit code of wrong usage or configuration.
const USAGE: u8 = 2;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The command was tried and failed: exit code 1.
    #[error("{0}")]
    Failed(String),
    /// Wrong flags, settings or data directory: exit code 2.
    #[error("{0}")]
    Usage(String),
    /// A request to a broker failed: exit code 1.
    #[error(transparent)]
    Broker(#[from] ClientError),
    /// A request to an admin service failed: exit code 2 if its arguments were invalid, otherwise
    /// 1.
    #[error("{}", status_text(.0))]
    Admin(#[from] Status),
    /// The reader of the output closed it, as `head` does. This is not an error: exit code 0.
    #[error("the output was closed")]
    BrokenPipe,
}

impl From<io::Error> for Failure {
    fn from(why: io::Error) -> Self {
        match why.kind() {
            io::ErrorKind::BrokenPipe => Self::BrokenPipe,
            _ => Self::Failed(why.to_string()),
        }
    }
}

impl From<serde_json::Error> for Failure {
    fn from(why: serde_json::Error) -> Self {
        io::Error::from(why).into()
    }
}

impl Failure {
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            Self::BrokenPipe => 0,
            Self::Usage(_) => USAGE,
            Self::Admin(status) if status.code() == Code::InvalidArgument => USAGE,
            Self::Failed(_) | Self::Broker(_) | Self::Admin(_) => FAILED,
        }
    }

    /// The reason, with what helps to run the next command on the same cluster.
    fn message(&self, flags: &AddressFlags) -> String {
        match self {
            Self::Broker(why) => {
                let kind = if why.is(ErrorCode::UnknownTopicOrPartition) {
                    "topic"
                } else if why.is(ErrorCode::GroupIdNotFound) {
                    "group"
                } else if why.is(ErrorCode::TransactionalIdNotFound) {
                    "transaction"
                } else if why.is(ErrorCode::ResourceNotFound) {
                    "user"
                } else {
                    return why.to_string();
                };
                format!("{why} (see: chronik {kind} list{})", flags.bootstrap)
            }
            // The service's message may suggest commands, which lack the address.
            Self::Admin(_) if !flags.admin.is_empty() => {
                format!("{self} (cluster:{})", flags.admin)
            }
            _ => self.to_string(),
        }
    }
}

/// The message of a gRPC status. If the connection failed, this is its innermost known cause,
/// because the status itself only says "transport error".
pub(super) fn status_text(status: &Status) -> String {
    innermost(status).unwrap_or_else(|| status.message().to_owned())
}

/// Prints why a command failed, and returns its exit code.
pub(super) fn report(outcome: Result<(), Failure>, flags: &AddressFlags) -> ExitCode {
    match outcome {
        Ok(()) | Err(Failure::BrokenPipe) => ExitCode::SUCCESS,
        Err(failure) => {
            note(&failure.message(flags));
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Prints one line on standard error.
pub(super) fn note(text: &str) {
    // If standard error is closed too, only the exit code is left to report a failure.
    let _ = writeln!(
        io::stderr(),
        "chronik: {}",
        escape(&text.lines().collect::<Vec<_>>().join("; "))
    );
}

/// Prints help (exit code 0), or what is wrong with the arguments (exit code 2).
pub(super) fn print_usage(usage: &clap::Error) -> ExitCode {
    // PEM begins with dashes, so it is taken for an unknown flag, and quoted.
    if usage
        .context()
        .any(|(_, value)| path::looks_secret(&value.to_string()))
    {
        note(
            "an argument is invalid. It is not shown, because it looks like a key or a password; give keys as files",
        );
        return ExitCode::from(USAGE);
    }
    // A closed pipe (`chronik --help | head -1`) is not a failure.
    let _ = usage.print();
    if usage.use_stderr() {
        ExitCode::from(USAGE)
    } else {
        ExitCode::SUCCESS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_names_the_cluster_unless_it_is_the_default() {
        let other = AddressFlags {
            bootstrap: " --bootstrap h:1".to_owned(),
            admin: " --admin h:2".to_owned(),
        };
        let no_node = "no node 9; see: chronik cluster nodes";
        for (failure, on_default, on_other) in [
            (
                Failure::from(ClientError::refused(
                    "topic t",
                    ErrorCode::UnknownTopicOrPartition.code(),
                    Some("unknown"),
                )),
                "topic t: unknown (see: chronik topic list)",
                "topic t: unknown (see: chronik topic list --bootstrap h:1)",
            ),
            (
                Failure::from(ClientError::refused(
                    "group g",
                    ErrorCode::GroupIdNotFound.code(),
                    Some("unknown"),
                )),
                "group g: unknown (see: chronik group list)",
                "group g: unknown (see: chronik group list --bootstrap h:1)",
            ),
            (
                Failure::from(Status::not_found(no_node)),
                no_node,
                "no node 9; see: chronik cluster nodes (cluster: --admin h:2)",
            ),
            (Failure::Failed("full".to_owned()), "full", "full"),
        ] {
            assert_eq!(failure.message(&AddressFlags::default()), on_default);
            assert_eq!(failure.message(&other), on_other);
        }
    }

    #[test]
    fn invalid_arguments_are_wrong_usage() {
        let code = |status: Status| Failure::from(status).exit_code();
        assert_eq!(code(Status::invalid_argument("no such rack")), USAGE);
        assert_eq!(code(Status::unavailable("no leader")), FAILED);
    }
}
