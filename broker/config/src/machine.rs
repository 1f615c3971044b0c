//! What the configuration must know of the machine, where the variables of Kafka's images leave
//! something open: where the data is, and which of the controllers this node is. Also its size,
//! which the pools of threads and memory follow.

use std::path::Path;

use super::Resources;

/// What a directory holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirContent {
    Missing,
    /// It exists, and has no data of a broker.
    Unused {
        is_writable: bool,
    },
    /// The data of a node.
    Node {
        /// Whether the node belongs to a cluster that it did not find by Kafka's quorum variables.
        has_other_cluster: bool,
    },
    /// The data of Apache Kafka.
    Kafka,
    Unreadable,
}

/// The machine or container of a node. The defaults describe one without any files.
pub trait Machine {
    /// The number of cores that the node can keep busy, at least 1.
    fn cores(&self) -> usize {
        Resources::default().cores
    }

    /// The memory that the node can use. `None` if it is not known.
    fn memory_bytes(&self) -> Option<u64> {
        None
    }

    fn content(&self, _dir: &Path) -> DirContent {
        DirContent::Missing
    }

    /// How many levels `dir` is below its mount point. `None` on the root file system.
    fn depth_in_volume(&self, _dir: &Path) -> Option<usize> {
        None
    }

    fn is_same_dir(&self, one: &Path, other: &Path) -> bool {
        one == other
    }

    /// Whether the working directory is `/`, as it is in Chronik's image.
    fn works_in_root(&self) -> bool {
        false
    }

    /// Reads a small text file.
    fn read_text(&self, _file: &Path) -> std::io::Result<String> {
        Err(std::io::ErrorKind::NotFound.into())
    }

    /// Whether a host is this machine. `None` if its name can't be resolved.
    fn is_own_host(&self, _host: &str) -> Option<bool> {
        None
    }
}

pub(super) struct BlankMachine;

impl Machine for BlankMachine {}
