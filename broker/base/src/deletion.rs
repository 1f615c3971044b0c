//! Counts what this process has deleted, by reason. Each layer has a type for its reasons, and checks
//! them; `docs/internals/deletion.md` lists all of them.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// How much a deletion has taken.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Amount {
    /// Offsets of a log, objects of a store, or offsets of groups.
    pub items: u64,
    /// 0 if they are not known.
    pub bytes: u64,
}

static TOTALS: Mutex<BTreeMap<&'static str, Amount>> = Mutex::new(BTreeMap::new());

/// Adds a deletion to the totals of its reason.
pub fn count(reason: &'static str, amount: Amount) {
    let mut totals = TOTALS.lock();
    let total = totals.entry(reason).or_default();
    total.items = total.items.saturating_add(amount.items);
    total.bytes = total.bytes.saturating_add(amount.bytes);
}

/// All that has been deleted for this reason since the process began.
pub fn total(reason: &str) -> Amount {
    TOTALS.lock().get(reason).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_has_its_own_total() {
        count("one", Amount { items: 1, bytes: 2 });
        count("other", Amount { items: 5, bytes: 5 });
        count("one", Amount { items: 2, bytes: 0 });
        assert_eq!(total("one"), Amount { items: 3, bytes: 2 });
        assert_eq!(total("unused"), Amount::default());
    }
}
