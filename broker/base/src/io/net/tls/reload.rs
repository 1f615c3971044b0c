//! What is wrong with TLS files that have changed while the process runs.

use std::fmt;

use super::trust::TrustStore;

/// The faults of one reload, each with its consequence. The other files were taken all the same.
#[derive(Debug, Default, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub struct ReloadError(Vec<String>);

impl ReloadError {
    /// Returns what has changed and is valid. Files may be incomplete while they are replaced.
    pub(super) fn keep_old_if_invalid<T>(
        &mut self,
        new: Result<Option<T>, impl fmt::Display>,
    ) -> Option<T> {
        new.unwrap_or_else(|why| {
            self.0.push(format!("{why} (the old content stays in use)"));
            None
        })
    }

    pub(super) fn check_not_empty(&mut self, trust: &TrustStore, source: &dyn fmt::Display) {
        if trust.is_empty() {
            self.0.push(format!(
                "{source}: no certificate in it, so no one is trusted"
            ));
        }
    }

    /// Returns `value` if there was no fault.
    pub(super) fn or<T>(self, value: T) -> Result<T, Self> {
        if self.0.is_empty() {
            Ok(value)
        } else {
            Err(self)
        }
    }
}
