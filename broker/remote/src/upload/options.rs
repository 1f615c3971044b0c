//! Sizes and intervals of uploads.

use std::time::Duration;

use chronik_base::io::backoff::Backoff;

/// Sizes and intervals of uploads and recoveries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadOptions {
    /// For the objects that are being uploaded, and for the downloads of recoveries.
    pub memory_bytes: usize,
    /// An object has at most so many bytes of batches, or else one batch.
    pub object_bytes: usize,
    /// Likewise a block.
    pub block_bytes: usize,
    /// A last object below this size is replaced by a longer one (rule 2).
    pub small_object_bytes: usize,
    /// Small objects share packs while at least so many partitions upload (rule 27).
    pub pack_min_uploads: usize,
    /// A pack has at most so many bytes, or else one object.
    pub pack_bytes: usize,
    /// How long a pack waits for more objects.
    pub pack_linger: Duration,
    /// The number of objects that a manifest lists itself. Beyond that, half of them move to a page.
    pub manifest_entries: usize,
    /// The number of partitions that upload at once, and of those that download.
    pub max_uploads: usize,
    /// The number of objects after which an upload is committed, and other partitions get their turn.
    pub max_objects: usize,
    /// How often all partitions are looked at.
    pub check_interval: Duration,
    /// The least time between two Raft commands of a node.
    pub commit_interval: Duration,
    pub backoff: Backoff,
    /// How often a compacted log that has changed is re-uploaded in full (rule 15), and how long an object
    /// stays in a pack.
    pub rewrite_interval: Duration,
}

impl Default for UploadOptions {
    fn default() -> Self {
        Self::new(32 << 20, 128 << 20)
    }
}

impl UploadOptions {
    /// The options for objects of this size. They are made smaller if fewer than four would fit into
    /// the memory.
    pub fn new(object_bytes: usize, memory_bytes: usize) -> Self {
        let object_bytes = object_bytes.min(memory_bytes / 4);
        Self {
            memory_bytes,
            object_bytes,
            block_bytes: (object_bytes / 4).min(1 << 20),
            small_object_bytes: (object_bytes / 4).min(256 << 10),
            pack_min_uploads: 16,
            pack_bytes: object_bytes.min(8 << 20),
            pack_linger: Duration::from_millis(200),
            manifest_entries: 512,
            max_uploads: 64,
            max_objects: 32,
            check_interval: Duration::from_secs(1),
            commit_interval: Duration::from_secs(1),
            backoff: Backoff {
                min: Duration::from_millis(500),
                max: Duration::from_secs(15),
            },
            rewrite_interval: Duration::from_hours(24),
        }
    }
}
