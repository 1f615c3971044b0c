//! The meters of a node, by the clients that share them.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::meter::{Meter, QuotaWindow};
use super::precedence::EffectiveQuota;

/// The table takes no meter for a default client id or address while it has this many.
const MAX_METERS: usize = 50_000;
/// How often idle meters are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// A meter that the table and connections hold.
pub type SharedMeter = Arc<Mutex<Meter>>;

/// Keeps each meter while a connection holds it, or while its usage counts. So a client does not
/// escape its quota by connecting again.
#[derive(Debug, Default)]
pub struct MeterTable {
    /// The key is a hash of the quota's key and entity, because a client id can have 32 KB. The
    /// hash has a secret seed, so clients cannot make two meters collide.
    meters: HashMap<u64, SharedMeter>,
    hasher: RandomState,
    next_sweep: Duration,
}

impl MeterTable {
    /// Returns the meter of a quota. One that exists keeps its limit until [`Meter::set_limit`].
    ///
    /// If clients have filled the table with their ids, a further id gets a meter that is not
    /// shared. The quota then holds for each of its connections, and no other client is affected.
    pub fn meter(
        &mut self,
        quota: &EffectiveQuota,
        window: QuotaWindow,
        now: Duration,
    ) -> SharedMeter {
        if now >= self.next_sweep {
            self.remove_idle(now);
        }
        let id = self.hasher.hash_one((quota.key, &quota.shared_by));
        if let Some(meter) = self.meters.get(&id) {
            return Arc::clone(meter);
        }
        let meter = Arc::new(Mutex::new(Meter::new(window, quota.limit.get())));
        if !quota.is_open_ended || self.meters.len() < MAX_METERS {
            self.meters.insert(id, Arc::clone(&meter));
        }
        meter
    }

    fn remove_idle(&mut self, now: Duration) {
        self.next_sweep = now + SWEEP_INTERVAL;
        self.meters
            .retain(|_, meter| Arc::strong_count(meter) > 1 || !meter.lock().is_idle(now));
    }
}

#[cfg(test)]
mod tests {
    use super::super::{QuotaEntity, QuotaKey, QuotaValue};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn meter(table: &mut MeterTable, id: &str, is_open_ended: bool, now: Duration) -> SharedMeter {
        let quota = EffectiveQuota {
            key: QuotaKey::ProducerByteRate,
            limit: QuotaValue::new(1.0).unwrap(),
            shared_by: QuotaEntity::ClientId(Some(id).into()),
            is_open_ended,
        };
        let window = QuotaWindow {
            samples: 11,
            sample_length: SECOND,
        };
        table.meter(&quota, window, now)
    }

    #[test]
    fn a_meter_is_kept_while_it_is_held_or_its_usage_counts() {
        let mut table = MeterTable::default();
        let held = meter(&mut table, "held", true, SECOND);
        for (id, amount) in [("heavy", 100.0), ("light", 1.0)] {
            let meter = meter(&mut table, id, true, SECOND);
            meter.lock().record(amount, SECOND);
        }
        let later = 60 * SECOND;
        assert!(Arc::ptr_eq(&held, &meter(&mut table, "held", true, later)));
        assert_eq!(table.meters.len(), 2);
        let heavy = meter(&mut table, "heavy", true, later);
        assert_eq!(heavy.lock().throttle_time(later), 30 * SECOND);
    }

    #[test]
    fn client_ids_cannot_grow_the_table_or_push_others_out() {
        let mut table = MeterTable::default();
        for id in 0..MAX_METERS + 10 {
            let meter = meter(&mut table, &id.to_string(), true, SECOND);
            meter.lock().record(1.0, SECOND);
        }
        assert_eq!(table.meters.len(), MAX_METERS);
        let mut is_shared = |id, is_open_ended, now| {
            let first = meter(&mut table, id, is_open_ended, now);
            Arc::ptr_eq(&first, &meter(&mut table, id, is_open_ended, now))
        };
        assert!(is_shared("0", true, SECOND));
        assert!(is_shared("named in a quota", false, SECOND));
        assert!(!is_shared("late", true, SECOND));
        assert!(is_shared("late", true, 12 * SECOND));
    }
}
