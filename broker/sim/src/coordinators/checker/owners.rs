//! Which member owns which partition. These rules must hold:
//! - No partition has two owners (rule single-owner).
//! - Once the faults have ended, every partition gets an owner.
//!
//! A member that is fenced learns of it only later. So it counts as an owner only while it has a
//! lease: for the time in which no coordinator may remove it.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

struct Lease {
    partitions: BTreeSet<i32>,
    end: Instant,
}

#[derive(Default)]
pub(crate) struct Owners {
    /// By the name of the member.
    leases: BTreeMap<String, Lease>,
}

impl Owners {
    /// Replaces the lease of a member.
    pub(crate) fn lease(
        &mut self,
        member: &str,
        partitions: &BTreeSet<i32>,
        end: Instant,
    ) -> Result<(), String> {
        self.release(member);
        if end <= Instant::now() {
            return Ok(());
        }
        for partition in partitions {
            if let Some(owner) = self.owner(*partition) {
                return Err(format!(
                    "partition {partition} has two owners: {member} gets it while {owner} has it"
                ));
            }
        }
        let partitions = partitions.clone();
        let lease = Lease { partitions, end };
        self.leases.insert(member.to_owned(), lease);
        Ok(())
    }

    pub(crate) fn has_lease(&self, member: &str) -> bool {
        let lease = self.leases.get(member);
        lease.is_some_and(|lease| lease.end > Instant::now())
    }

    pub(crate) fn release(&mut self, member: &str) {
        self.leases.remove(member);
    }

    /// Describes a partition without an owner.
    pub(crate) fn unowned_partition(&self, partitions: usize) -> Option<String> {
        let partition = (0..partitions as i32).find(|it| self.owner(*it).is_none())?;
        Some(format!("partition {partition} gets no owner"))
    }

    fn owner(&self, partition: i32) -> Option<&str> {
        let mut leases = self.leases.iter();
        leases
            .find(|(_, lease)| lease.end > Instant::now() && lease.partitions.contains(&partition))
            .map(|(member, _)| member.as_str())
    }
}
