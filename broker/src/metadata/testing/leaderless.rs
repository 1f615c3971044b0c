//! A metadata plane that can't change anything.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use tokio::sync::watch;

use super::InMemoryMetadata;
use crate::metadata::{Command, Image, MetadataPlane, Proposal, ProposeError};

/// A metadata plane without a leader. Proposals time out, as those of `RaftNode` do.
pub struct LeaderlessMetadata(pub Arc<InMemoryMetadata>);

impl MetadataPlane for LeaderlessMetadata {
    fn image(&self) -> Arc<Image> {
        self.0.image()
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        self.0.subscribe()
    }

    fn propose(&self, _command: Command) -> Proposal<'_> {
        Box::pin(async {
            tokio::time::sleep(Duration::from_secs(30)).await;
            Err(ProposeError::TimedOut)
        })
    }

    fn propose_in(&self, _term: u64, command: Command) -> Proposal<'_> {
        self.propose(command)
    }

    fn leader(&self) -> Option<NodeId> {
        None
    }
}
