//! What the web console shows about clients: who is connected, what they write and read, and what
//! they were refused. A node without a console has no [`Diagnostics`], and collects none of this.

mod clients;
mod latency;
mod meter;
mod refusals;

use std::sync::Arc;

use chronik_base::io::clock::Clock;

pub(crate) use self::clients::ClientTracker;
pub use self::clients::{ClientActivity, ClientIdentity, Clients, TopicActivity};
pub use self::latency::{LatencyCounts, LatencyHistogram};
pub use self::meter::{METER_TICKS, Meter};
pub use self::refusals::{Refusal, RefusalCount, RefusalKind, Refusals};

/// Longer texts of clients are cut.
const MAX_TEXT_BYTES: usize = 400;

pub struct Diagnostics {
    pub clients: Clients,
    pub refusals: Refusals,
    pub produce_latency: LatencyHistogram,
    clock: Arc<dyn Clock>,
}

impl Diagnostics {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            clients: Clients::default(),
            refusals: Refusals::default(),
            produce_latency: LatencyHistogram::default(),
            clock,
        })
    }

    pub(crate) fn refused(&self, refusal: Refusal) {
        self.refusals.record(refusal, self.clock.wall_ms());
    }
}

/// Copies a text that a client has chosen, up to a limit.
pub(crate) fn bounded(text: &str) -> String {
    match text.split_at(text.floor_char_boundary(MAX_TEXT_BYTES)) {
        (all, "") => all.to_owned(),
        (start, _) => format!("{start}…"),
    }
}
