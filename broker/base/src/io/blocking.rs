//! Runs blocking work on threads that may block.

use std::any::Any;
use std::cell::RefCell;

use tokio::runtime::Handle;

use super::propagate_panic;

thread_local! {
    static SHARED_RUNTIME: RefCell<Option<Handle>> = const { RefCell::new(None) };
}

/// Makes [`blocking`] on this thread use the threads of `runtime`. Otherwise each runtime starts
/// threads of its own, and keeps them while they are idle.
pub fn share_blocking_threads(runtime: Handle) {
    SHARED_RUNTIME.set(Some(runtime));
}

/// Runs work that may wait for the disk on a thread that may block. A panic in `work` continues in
/// the caller.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let result = run(Box::new(move || Box::new(work()))).await;
    *result.downcast().expect("the work has returned this type")
}

/// Not generic, because Tokio's machinery for a task would be compiled again for each closure.
async fn run(work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> Box<dyn Any + Send> {
    #[cfg(any(test, feature = "testing"))]
    if let Some(pause) = simulated::pause() {
        return join(tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            work()
        }))
        .await;
    }
    let runtime = SHARED_RUNTIME.with_borrow(Clone::clone);
    join(runtime.unwrap_or_else(Handle::current).spawn_blocking(work)).await
}

async fn join<T>(task: tokio::task::JoinHandle<T>) -> T {
    match propagate_panic(task.await) {
        Some(result) => result,
        // Blocking work is cancelled only when the runtime shuts down, which cancels the caller as
        // well.
        None => std::future::pending().await,
    }
}

/// Number of threads for work that waits for the disk: `most`, but 1 in the simulation.
pub fn threads(most: usize) -> usize {
    #[cfg(any(test, feature = "testing"))]
    if simulated::pause().is_some() {
        return 1;
    }
    most
}

/// In the simulation, blocking work runs in the current task after a pause, because the simulated
/// disk never blocks.
#[cfg(any(test, feature = "testing"))]
pub mod simulated {
    use std::cell::RefCell;
    use std::time::Duration;

    type Pauses = Box<dyn FnMut() -> Duration>;

    thread_local! {
        static PAUSES: RefCell<Option<Pauses>> = const { RefCell::new(None) };
    }

    /// Makes blocking work on this thread wait for the given pauses. `None` switches that off.
    pub fn set(pauses: Option<Pauses>) {
        PAUSES.set(pauses);
    }

    pub(super) fn pause() -> Option<Duration> {
        PAUSES.with_borrow_mut(|pauses| pauses.as_mut().map(|next| next()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_was_done_is_returned() {
        assert_eq!(blocking(|| 7).await, 7);
    }

    #[tokio::test]
    #[should_panic(expected = "the disk is gone")]
    async fn a_panic_goes_on_in_whoever_waits() {
        blocking(|| panic!("the disk is gone")).await;
    }
}
