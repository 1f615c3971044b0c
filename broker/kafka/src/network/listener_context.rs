//! The state that all connections of a listener share.

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::limits::ConnectionLimits;
use super::request_memory::RequestMemory;
use crate::close_reason::ListenerEvent;
use crate::metrics::ListenerMetrics;

/// The state that all connections of a listener share.
pub(crate) struct ListenerContext<H> {
    /// Handles the requests.
    pub(crate) handler: H,
    pub(crate) limits: ConnectionLimits,
    pub(crate) memory: RequestMemory,
    pub(crate) metrics: Arc<ListenerMetrics>,
    /// The signal that new connections obey.
    pub(crate) close_signal: ArcSwap<CloseSignal>,
}

/// Tells connections to finish their requests and close. Connections check it at every wake-up, so
/// checking must be cheap.
#[derive(Debug, Default)]
pub(crate) struct CloseSignal {
    event: OnceLock<ListenerEvent>,
    notify: Arc<Notify>,
}

impl CloseSignal {
    pub(crate) fn trigger(&self, event: ListenerEvent) {
        self.event.get_or_init(|| event);
        self.notify.notify_waiters();
    }

    /// The event that has triggered the signal, if any.
    pub(crate) fn event(&self) -> Option<ListenerEvent> {
        self.event.get().copied()
    }

    /// Resolves with the event, also if the signal was triggered before.
    pub(crate) async fn triggered(&self) -> ListenerEvent {
        loop {
            let notified = self.notify.notified();
            match self.event() {
                Some(event) => return event,
                None => notified.await,
            }
        }
    }

    /// Resolves when the signal is triggered after this call.
    pub(crate) fn notified(&self) -> OwnedNotified {
        Arc::clone(&self.notify).notified_owned()
    }
}
