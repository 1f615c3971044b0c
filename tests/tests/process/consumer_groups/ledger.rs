//! Who uses each partition, and what was committed for it, as the members know it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The member that uses each partition, and until when its session surely lasts. On a busy
    /// machine a member can be fenced after that without knowing it.
    owners: BTreeMap<i32, (usize, Instant)>,
    /// The highest acknowledged offset of each partition.
    pub committed: BTreeMap<i32, i64>,
    pub handovers: u64,
    pub violations: Vec<String>,
}

impl Ledger {
    /// Notes all partitions that a member uses from now on.
    pub(crate) fn set_owned(&mut self, member: usize, owned: &BTreeSet<i32>, until: Instant) {
        self.owners.retain(|_, (owner, _)| *owner != member);
        let now = Instant::now();
        for partition in owned.iter().filter(|_| until > now) {
            if let Some((other, other_until)) = self.owners.insert(*partition, (member, until))
                && other_until > now
            {
                self.violations.push(format!(
                    "members {other} and {member} own partition {partition}"
                ));
            }
        }
    }

    /// Whether these members have `share` partitions each.
    pub(crate) fn is_divided(&self, members: impl Iterator<Item = usize>, share: usize) -> bool {
        let mut counts = BTreeMap::new();
        for (owner, _) in self.owners.values() {
            *counts.entry(*owner).or_default() += 1;
        }
        counts == members.map(|member| (member, share)).collect()
    }

    pub(crate) fn committed_offset(&self, partition: i32) -> i64 {
        self.committed.get(&partition).copied().unwrap_or(0)
    }
}
