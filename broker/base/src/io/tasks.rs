//! Panics of spawned tasks.

use tokio::task::JoinError;

/// Returns the task's result, or `None` if it was cancelled. If the task panicked, so does the
/// caller: a panic is a defect, and takes the process down.
pub fn propagate_panic<T>(result: Result<T, JoinError>) -> Option<T> {
    match result.map_err(JoinError::try_into_panic) {
        Ok(value) => Some(value),
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_cancelled)) => None,
    }
}
