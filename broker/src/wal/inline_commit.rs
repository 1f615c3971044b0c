//! Inline commits: the thread that has queued a few appends commits them itself, if the commit
//! thread is idle. That saves two context switches in each round, and the records stay in one
//! core's cache. Decision 19 has the reasons and the figures.
//!
//! Only an event loop does that. It first runs the tasks that are ready, so that all their appends
//! share the round. During the round it is outside of its runtime. So if the disk stalls, the commit
//! thread can run that runtime instead. On a slow disk the event loop only begins the round, and
//! another thread writes it.
//!
//! A few appends that other threads queue during the round get the same event loop's next one.

use std::cell::RefCell;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use super::GroupCommitWal;

/// The appends that this thread has queued without waking the commit thread.
#[derive(Default)]
struct PendingCommit {
    /// Makes the event loop leave its runtime. `None` on other threads, and during a round.
    waker: Option<Waker>,
    wal: Option<Weak<GroupCommitWal>>,
    bytes: usize,
}

thread_local! {
    static PENDING: RefCell<PendingCommit> = RefCell::default();
}

/// Runs a single-threaded runtime until `stop`, and commits the appends of its tasks.
pub(super) fn run_event_loop(runtime: &Arc<Runtime>, stop: &CancellationToken) {
    let mut stopped = std::pin::pin!(stop.cancelled());
    let (mut is_stopped, mut adopted) = (false, None);
    while !is_stopped {
        runtime.block_on(poll_fn(|cx| {
            is_stopped = stopped.as_mut().poll(cx).is_ready();
            let is_due = poll_pending(cx, adopted.take());
            if is_stopped { Poll::Ready(()) } else { is_due }
        }));
        adopted = PENDING.take().wal.filter(|wal| {
            (wal.upgrade()).is_some_and(|wal| wal.commit_inline(runtime, !is_stopped))
        });
    }
}

/// `adopted` is a WAL with appends of other threads, which this one commits after its ready tasks.
fn poll_pending(cx: &Context<'_>, adopted: Option<Weak<GroupCommitWal>>) -> Poll<()> {
    PENDING.with_borrow_mut(|pending| {
        if pending.wal.is_some() {
            return Poll::Ready(());
        }
        pending.waker = Some(cx.waker().clone());
        if adopted.is_some() {
            pending.wal = adopted;
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
}

/// Asks this thread to commit an append of this size, unless it would then have more than
/// `max_bytes`. If it returns false, the caller must wake the commit thread.
pub(super) fn request(wal: &Weak<GroupCommitWal>, bytes: usize, max_bytes: usize) -> bool {
    PENDING.with_borrow_mut(|pending| {
        let Some(waker) = &pending.waker else {
            return false;
        };
        let pending_wal = pending.wal.get_or_insert_with(|| {
            waker.wake_by_ref();
            wal.clone()
        });
        pending.bytes += bytes;
        pending_wal.ptr_eq(wal) && pending.bytes <= max_bytes
    })
}
