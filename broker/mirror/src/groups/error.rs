//! Why the offsets of groups were not copied.

use std::time::Duration;

use chronik_client::ClientError;
use chronik_coordinator::group::GroupError;
use chronik_coordinator::name_pattern::InvalidPattern;
use chronik_protocol::ErrorCode;

use crate::source::SourceError;

#[derive(Debug, Clone, thiserror::Error)]
pub enum GroupSyncError {
    #[error("there is no running mirror {0}")]
    NotRunning(String),
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("the source has not answered a request about groups within {0:?}")]
    TimedOut(Duration),
    #[error("__consumer_offsets is not available yet; check that enough nodes are running")]
    NoOffsetsTopic,
    /// Trying again helps, maybe at another node.
    #[error("the group coordinator is not available ({0:?}); try again")]
    Coordinator(ErrorCode),
    #[error("{0}")]
    Refused(String),
    #[error("the settings of groups can't be stored: {0}")]
    Settings(String),
    /// The first group whose offsets are not those of the source.
    #[error(
        "group {group}: {reason}; if that lasts, do without its last offsets: chronik mirror promote NAME --group GROUP"
    )]
    Group { group: String, reason: String },
}

impl From<ClientError> for GroupSyncError {
    fn from(error: ClientError) -> Self {
        Self::Source(error.into())
    }
}

impl From<GroupError> for GroupSyncError {
    fn from(error: GroupError) -> Self {
        let code = Self::Coordinator(error.code);
        error.message.map_or(code, Self::Refused)
    }
}
