//! The part of a log's state that belongs to background work.

use chronik_base::ids::Offset;

use crate::log::producer_state::ProducerSnapshots;

/// What background work remembers of a log. The lock around it is held while files are changed
/// other than by appends: by retention, compaction, truncation and deletion.
#[derive(Debug)]
pub(crate) struct MaintenanceState {
    pub snapshots: ProducerSnapshots,
    /// [`super::LogState::appended_bytes`] at the last checkpoint.
    pub checkpointed_bytes: u64,
    /// The end of the last compaction. Below it no key occurs twice.
    pub cleaned_end: Offset,
    /// Compaction has found records that it cannot read. It skips the log until the next start.
    pub is_unreadable: bool,
    /// Whether the log's directory may have the file `local-start`.
    pub has_local_start_file: bool,
    /// The remote end that holds compaction back, and since when, in ms of the monotonic clock.
    pub awaited_upload: Option<(Offset, i64)>,
}
