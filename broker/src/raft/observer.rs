//! Shows each entry that the node applies to an observer. Subscribers to the image may miss a short
//! change, and never learn its cause.

use std::sync::{Arc, OnceLock};

use chronik_base::ids::NodeId;

use crate::metadata::{Command, Image, Outcome};

/// An entry of the Raft log that has just been applied.
pub struct AppliedEntry<'a> {
    pub term: u64,
    /// The leader of that term, if this node knows it.
    pub leader: Option<NodeId>,
    /// `None` for a leader's first entry, and for a change of Raft's configuration.
    pub command: Option<&'a Command>,
    pub outcome: &'a Outcome,
    pub before: &'a Image,
    /// Has the entry's index.
    pub after: &'a Image,
}

/// Runs on Raft's thread, so it must not wait.
pub trait ApplyObserver: Send + Sync {
    fn applied(&self, entry: &AppliedEntry<'_>);
}

/// The observer of a node, once it has one.
pub(super) type ObserverSlot = Arc<OnceLock<Arc<dyn ApplyObserver>>>;
