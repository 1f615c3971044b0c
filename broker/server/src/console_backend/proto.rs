//! The generated types, client and server of `proto/console.proto`, and a byte stream as its chunks.

use chronik_base::security::{Groups, Identity};
use futures::{Stream, StreamExt as _};
use tokio::io::{AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio_util::io::ReaderStream;
use tonic::{Status, Streaming};

pub(crate) use self::generated::*;
use super::refresh::SessionState;

#[allow(unreachable_pub, clippy::pedantic)]
mod generated {
    tonic::include_proto!("chronik.console.v1");
}

pub(super) const CHUNK_BYTES: usize = 64 << 10;

impl From<&chronik_console::backend::Caller> for Caller {
    fn from(caller: &chronik_console::backend::Caller) -> Self {
        Self {
            principal: caller.principal.to_string(),
            groups: caller.groups.names(),
            address: caller.address.to_string(),
        }
    }
}

pub(super) fn decode_caller(
    caller: Option<Caller>,
) -> Result<chronik_console::backend::Caller, Status> {
    let decoded = caller.and_then(|caller| {
        Some(chronik_console::backend::Caller {
            principal: caller.principal.parse().ok()?,
            groups: Groups::new(&caller.groups).ok()?,
            address: caller.address.parse().ok()?,
        })
    });
    decoded.ok_or_else(|| Status::invalid_argument("the caller is missing or malformed"))
}

impl From<SessionState> for SessionOwner {
    fn from(state: SessionState) -> Self {
        match state {
            SessionState::Open(identity) => Self {
                principal: Some(identity.principal.to_string()),
                groups: identity.groups.names(),
                is_refreshing: false,
            },
            SessionState::Refreshing => Self {
                is_refreshing: true,
                ..Self::default()
            },
            SessionState::Closed => Self::default(),
        }
    }
}

impl From<SessionOwner> for SessionState {
    fn from(owner: SessionOwner) -> Self {
        match (
            owner.principal.map(|it| it.parse()),
            Groups::new(&owner.groups),
        ) {
            (Some(Ok(principal)), Ok(groups)) => Self::Open(Identity { principal, groups }),
            _ if owner.is_refreshing => Self::Refreshing,
            _ => Self::Closed,
        }
    }
}

/// What is read from a stream in memory, which has no errors but its end.
pub(super) fn read_chunks(reader: ReadHalf<DuplexStream>) -> impl Stream<Item = Chunk> {
    let chunks = ReaderStream::with_capacity(reader, CHUNK_BYTES);
    chunks.filter_map(|data| std::future::ready(data.ok().map(|data| Chunk { caller: None, data })))
}

/// Writes chunks until either side ends. The reader then sees a closed connection.
pub(super) async fn write_chunks(
    mut chunks: Streaming<Chunk>,
    mut writer: WriteHalf<DuplexStream>,
) {
    loop {
        match chunks.message().await {
            Ok(Some(chunk)) if writer.write_all(&chunk.data).await.is_ok() => {}
            Ok(_) => break,
            Err(status) => {
                tracing::debug!("a connection between consoles has failed: {status}");
                break;
            }
        }
    }
    // This can't fail in memory.
    let _ = writer.shutdown().await;
}
