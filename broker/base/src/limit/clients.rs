//! What each client has lately added to the use of a limit.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::security::principal::Principal;

/// What a client has added counts half after this time.
pub(super) const HALF_LIFE: Duration = Duration::from_mins(5);
/// With more clients, the half that has added the least is forgotten.
pub(super) const MAX_CLIENTS: usize = 1024;
/// So many bytes of a client id are compared at most.
const MAX_PREFIX_BYTES: usize = 32;

/// The sender of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Client {
    pub principal: Principal,
    pub address: IpAddr,
    /// `client.id`.
    pub id: Arc<str>,
}

type ClientKey = (Principal, IpAddr, [u8; MAX_PREFIX_BYTES]);

impl Client {
    /// The same for all instances in one process. Libraries append numbers or random ids to their
    /// client ids, as in `producer-7`, so only the letters at the beginning count.
    fn key(&self) -> ClientKey {
        let mut prefix = [0; MAX_PREFIX_BYTES];
        let letters = self.id.bytes().take_while(u8::is_ascii_alphabetic);
        for (place, letter) in prefix.iter_mut().zip(letters) {
            *place = letter;
        }
        (self.principal.clone(), self.address, prefix)
    }
}

#[derive(Debug, Default)]
pub(super) struct RecentGrowth {
    added: BTreeMap<ClientKey, u64>,
    /// The number of half-lives that had passed at the last change.
    period: u64,
}

impl RecentGrowth {
    /// Returns the client's total.
    pub(super) fn add(&mut self, client: &Client, amount: u64, now: Duration) -> u64 {
        self.decay(now);
        if self.added.len() >= MAX_CLIENTS {
            let mut totals: Vec<u64> = self.added.values().copied().collect();
            let median = *totals.select_nth_unstable(MAX_CLIENTS / 2).1;
            self.added.retain(|_, total| *total > median);
        }
        let total = self.added.entry(client.key()).or_default();
        *total = total.saturating_add(amount);
        *total
    }

    pub(super) fn largest(&self) -> u64 {
        self.added.values().copied().max().unwrap_or(0)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.added.len()
    }

    fn decay(&mut self, now: Duration) {
        let period = now.as_secs() / HALF_LIFE.as_secs();
        if period > self.period {
            let halvings = (period - self.period).min(63);
            self.period = period;
            self.added.retain(|_, total| {
                *total >>= halvings;
                *total > 0
            });
        }
    }
}
