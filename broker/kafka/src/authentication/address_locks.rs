//! Lets the addresses of clients take turns at work that is slow, so that a flood of logins from one
//! address does not delay those from others.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;

use tokio::sync::{Mutex, MutexGuard};

/// Addresses share this many locks. Which of them share one is random.
const LOCKS: usize = 256;

pub(super) struct AddressLocks {
    locks: Vec<Mutex<()>>,
    hasher: RandomState,
}

impl Default for AddressLocks {
    fn default() -> Self {
        Self {
            locks: std::iter::repeat_with(Mutex::default).take(LOCKS).collect(),
            hasher: RandomState::new(),
        }
    }
}

impl AddressLocks {
    /// Waits until the earlier callers with this address have dropped their guards.
    pub(super) async fn lock(&self, address: IpAddr) -> MutexGuard<'_, ()> {
        let index = self.hasher.hash_one(address) as usize % LOCKS;
        self.locks[index].lock().await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn an_address_waits_for_itself_and_rarely_for_another() {
        let locks = AddressLocks::default();
        let is_free = |last| {
            locks
                .lock([127, 0, 0, last].into())
                .now_or_never()
                .is_some()
        };
        let held = locks.lock([127, 0, 0, 0].into()).now_or_never().unwrap();
        assert!(!is_free(0));
        assert!((1..=100).filter(|&last| is_free(last)).count() > 80);
        drop(held);
        assert!(is_free(0));
    }
}
