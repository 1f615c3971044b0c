//! The last refusals of a node, with their repeats counted.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;

use super::bounded;

const MAX_REFUSALS: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RefusalKind {
    Connection,
    Login,
    Operation,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Refusal {
    pub kind: RefusalKind,
    pub principal: Option<String>,
    pub address: IpAddr,
    pub listener: String,
    pub client_id: Option<String>,
    pub attempt: String,
    pub cause: String,
}

impl Refusal {
    pub(crate) fn of_connection(peer: SocketAddr, listener: &str, cause: &str) -> Self {
        Self {
            kind: RefusalKind::Connection,
            principal: None,
            address: peer.ip(),
            listener: listener.to_owned(),
            client_id: None,
            attempt: "connection".to_owned(),
            cause: bounded(cause),
        }
    }
}

/// How often a refusal has happened, and when.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RefusalCount {
    pub count: u64,
    pub first_ms: i64,
    pub last_ms: i64,
    /// Its key in `by_age`.
    sequence: u64,
}

#[derive(Default)]
pub struct Refusals(Mutex<RefusalTable>);

#[derive(Default)]
struct RefusalTable {
    counts: HashMap<Arc<Refusal>, RefusalCount>,
    /// By their last occurrence.
    by_age: BTreeMap<u64, Arc<Refusal>>,
}

impl Refusals {
    pub(super) fn record(&self, refusal: Refusal, now_ms: i64) {
        let refusal = Arc::new(refusal);
        let RefusalTable { counts, by_age } = &mut *self.0.lock();
        let sequence = by_age.last_key_value().map_or(0, |(last, _)| last + 1);
        let count = counts.entry(Arc::clone(&refusal)).or_insert(RefusalCount {
            count: 0,
            first_ms: now_ms,
            last_ms: now_ms,
            sequence,
        });
        let refusal = by_age.remove(&count.sequence).unwrap_or(refusal);
        (count.count, count.last_ms, count.sequence) = (count.count + 1, now_ms, sequence);
        by_age.insert(sequence, refusal);
        if by_age.len() > MAX_REFUSALS
            && let Some((_, oldest)) = by_age.pop_first()
        {
            counts.remove(&oldest);
        }
    }

    /// The latest first.
    pub fn list(&self) -> Vec<(Arc<Refusal>, RefusalCount)> {
        let table = self.0.lock();
        let latest = table.by_age.values().rev();
        latest
            .map(|it| (Arc::clone(it), table.counts[it]))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_counted_and_the_oldest_refusals_make_room() {
        let refusals = Refusals::default();
        let peer = |port| SocketAddr::from(([127, 0, 0, 1], port));
        for time in 0..1500_u16 {
            let record = |cause: &str| {
                refusals.record(Refusal::of_connection(peer(time), "A", cause), time.into());
            };
            record(&time.to_string());
            record("again");
        }
        let list = refusals.list();
        assert_eq!(list.len(), MAX_REFUSALS);
        let (latest, count) = &list[0];
        assert_eq!(
            (&*latest.cause, count.count, count.first_ms, count.last_ms),
            ("again", 1500, 0, 1499)
        );
        assert_eq!(list[MAX_REFUSALS - 1].0.cause, "501");
        assert_eq!(refusals.0.lock().counts.len(), MAX_REFUSALS);
    }
}
