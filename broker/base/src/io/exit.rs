//! Ends the process even if its last message can't be written. Standard error may be a file on a disk
//! that hangs, or a full pipe.

use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Calls `end` after a short time, unless the process has ended by then. To be called before the last
/// message is written.
pub fn set_exit_deadline(end: impl FnOnce() + Send + 'static) {
    // Without a thread, the message is written without a limit. That is all that can be done.
    let _ = std::thread::Builder::new().spawn(move || {
        std::thread::sleep(TIMEOUT);
        end();
    });
}
