//! Why a frame, which is one message of the replication protocol, can't be decoded.

use chronik_base::ids::InvalidId;

use crate::stream::links::frame::PROTOCOL_VERSION;

/// Why bytes are not a valid frame. The link is closed, because nothing that follows can be trusted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("frame of {bytes} bytes exceeds the limit of {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error("frame with a wrong checksum")]
    Checksum,
    #[error("replication protocol version {0} is not supported, this node has {PROTOCOL_VERSION}")]
    Version(u16),
    #[error("frame with an unreadable header: {0}")]
    Header(String),
    #[error("invalid frame: {0}")]
    Id(#[from] InvalidId),
    #[error("invalid frame: {0}")]
    Inconsistent(&'static str),
}
