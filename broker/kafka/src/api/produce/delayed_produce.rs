//! A Produce request whose records have been appended. It waits until all partitions are
//! acknowledged, or until the timeout.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_core::stream::{AckWaiter, PartitionError};
use chronik_protocol::fields::TopicRef;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::time::{Instant, Sleep};

use super::mirror::PendingForward;
use super::response::{PartitionOutcome, build_response};
use crate::RequestContext;
use crate::request_handler::ApiResponse;

/// Whether an append has been acknowledged.
#[derive(Debug)]
pub(super) enum AckStatus {
    Pending,
    Acknowledged,
    Failed(PartitionError),
}

/// Collects the acknowledgements of a request. It wakes the request once, after the last of them.
pub(super) struct AckCountdown {
    /// The number of pending acknowledgements, plus one while records are being appended.
    remaining: AtomicU32,
    statuses: Mutex<SmallVec<AckStatus, 2>>,
    waker: AtomicWaker,
}

impl AckCountdown {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            remaining: AtomicU32::new(1),
            statuses: Mutex::default(),
            waker: AtomicWaker::new(),
        })
    }

    /// Adds an append and returns its slot, which identifies it in `AckWaiter::settled`.
    pub(super) fn add(&self) -> u32 {
        self.remaining.fetch_add(1, Ordering::Relaxed);
        let mut statuses = self.statuses.lock();
        statuses.push(AckStatus::Pending);
        statuses.len() as u32 - 1
    }

    fn count_down(&self) {
        let before = self.remaining.fetch_sub(1, Ordering::AcqRel);
        assert!(before > 0, "each append is acknowledged or fails once");
        if before == 1 {
            self.waker.wake();
        }
    }

    fn is_done(&self) -> bool {
        self.remaining.load(Ordering::Acquire) == 0
    }

    /// Takes the status of each append. Later acknowledgements are ignored.
    fn take_statuses(&self) -> SmallVec<AckStatus, 2> {
        std::mem::take(&mut *self.statuses.lock())
    }
}

impl AckWaiter for AckCountdown {
    fn settled(&self, slot: u32, outcome: Result<(), PartitionError>) {
        if let Some(status) = self.statuses.lock().get_mut(slot as usize) {
            *status = outcome.map_or_else(AckStatus::Failed, |()| AckStatus::Acknowledged);
        }
        self.count_down();
    }
}

/// A request after its records have been appended.
pub(super) struct AppendedRequest {
    pub(super) context: RequestContext,
    /// Each topic with the number of its partitions.
    pub(super) topics: SmallVec<(TopicRef, usize), 1>,
    pub(super) outcomes: SmallVec<PartitionOutcome, 1>,
    pub(super) acks: Arc<AckCountdown>,
    /// The batches for mirror partitions that have no result yet.
    pub(super) forwards: Vec<PendingForward>,
    /// How long to wait for acknowledgements. `None` if the client wants no response (acks=0).
    pub(super) timeout: Option<Duration>,
}

impl AppendedRequest {
    fn is_done(&self) -> bool {
        self.acks.is_done() && self.forwards.is_empty()
    }
}

/// The response of a Produce request. It is ready once every partition has been acknowledged or has
/// failed, or at the timeout.
pub struct DelayedProduce {
    /// `None` after the response.
    request: Option<AppendedRequest>,
    deadline: Instant,
    /// Created when the request first waits. A request that waits behind others is often
    /// acknowledged by the time it is polled, and needs no timer.
    timer: Option<Pin<Box<Sleep>>>,
}

impl DelayedProduce {
    pub(super) fn new(request: AppendedRequest) -> Self {
        request.acks.count_down();
        let deadline = Instant::now() + request.timeout.unwrap_or_default();
        Self {
            request: Some(request),
            deadline,
            timer: None,
        }
    }
}

impl Future for DelayedProduce {
    type Output = ApiResponse;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<ApiResponse> {
        let this = &mut *self;
        let request = this
            .request
            .as_mut()
            .expect("the future is not polled after the response");
        if request.timeout.is_some() && !request.is_done() {
            let outcomes = &mut request.outcomes;
            request
                .forwards
                .retain_mut(|forward| forward.poll(outcomes, task).is_pending());
            request.acks.waker.register(task.waker());
            let timer = this
                .timer
                .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(this.deadline)));
            // An acknowledgement before the waker was registered woke nothing, so check again.
            if !request.is_done() && timer.as_mut().poll(task).is_pending() {
                return Poll::Pending;
            }
        }
        let request = this.request.take().expect("checked above");
        let statuses = request.acks.take_statuses();
        Poll::Ready(build_response(request, statuses))
    }
}
