//! Everything that this crate deletes passes through here with its reason, which is checked, logged and
//! counted (`docs/internals/deletion.md`). The checks share no code with those who plan a deletion, so one
//! mistake deletes nothing.
//!
//! - `objects`: objects in the store
//! - `records`: the records of a remote log, which Raft forgets

mod objects;
mod records;
#[cfg(test)]
mod tests;

pub(crate) use objects::{
    Garbage, ObjectReason, References, Unproven, delete_objects, delete_proven,
};
pub(crate) use records::{GivenUp, RecordReason, count_given_up, delete_records};

const BACKUP_EXPIRED: &str = "backup_expired";
const TOPIC_IN_NO_BACKUP: &str = "topic_in_no_backup";
const OBJECT_IN_NO_BACKUP: &str = "object_in_no_backup";
const FAILED_UPLOAD: &str = "failed_upload";
const DAMAGED_COPY: &str = "damaged_copy";
const OLD_SIGN_OF_LIFE: &str = "old_sign_of_life";
const REMOTE_RETENTION: &str = "remote_retention";
const REMOTE_LOG_START: &str = "remote_log_start";
const DIVERGED_LOG: &str = "diverged_log";
const UPLOADS_OFF: &str = "uploads_off";
const LOST_MANIFEST: &str = "lost_manifest";
const PREFIX_GIVEN_UP: &str = "prefix_given_up";

/// The names of the reasons, as the metrics have them. The first six count objects, the others offsets.
pub const DELETION_REASONS: &[&str] = &[
    BACKUP_EXPIRED,
    TOPIC_IN_NO_BACKUP,
    OBJECT_IN_NO_BACKUP,
    FAILED_UPLOAD,
    DAMAGED_COPY,
    OLD_SIGN_OF_LIFE,
    REMOTE_RETENTION,
    REMOTE_LOG_START,
    DIVERGED_LOG,
    UPLOADS_OFF,
    LOST_MANIFEST,
    PREFIX_GIVEN_UP,
];
