//! What has become of a producer's records. They are numbered from 1, in the order of sending.
//!
//! Partitions fail independently, so the records that were written need not be the first ones.

use std::ops::RangeInclusive;

use crate::ClientError;

/// The outcome of all records that a producer has accepted.
#[derive(Debug, Default)]
pub struct DeliveryReport {
    /// The first error, if any record was not acknowledged.
    pub error: Option<ClientError>,
    /// The record that has caused the error, if one has.
    pub invalid_record: Option<u64>,
    /// The acknowledged records.
    pub written: Vec<RangeInclusive<u64>>,
    /// Records that were sent, and neither acknowledged nor refused.
    pub in_doubt: Vec<RangeInclusive<u64>>,
}

/// The records that have failed so far. Their number is limited by the producer's buffer.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The first error, with the record that has caused it.
    pub(super) first: Option<(ClientError, Option<u64>)>,
    pub(super) unwritten: Vec<u64>,
    pub(super) in_doubt: Vec<u64>,
}

impl Failures {
    /// The report of a producer that has accepted so many records, and has ended.
    pub(super) fn into_report(mut self, records: u64) -> DeliveryReport {
        let mut failed = [&self.unwritten[..], &self.in_doubt].concat();
        failed.sort_unstable();
        let (mut written, mut next) = (Vec::new(), 1);
        for number in failed.into_iter().chain([records + 1]) {
            if number > next {
                written.push(next..=number - 1);
            }
            next = number + 1;
        }
        self.in_doubt.sort_unstable();
        let runs = self.in_doubt.chunk_by(|a, b| a + 1 == *b);
        let (error, invalid_record) = self.first.unzip();
        DeliveryReport {
            error,
            invalid_record: invalid_record.flatten(),
            written,
            in_doubt: runs.map(|run| run[0]..=run[run.len() - 1]).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_record_is_reported_with_its_outcome(outcomes in prop::collection::vec(0..3_u8, 0..50)) {
            let with = |wanted| -> Vec<u64> {
                (1..).zip(&outcomes).filter(|(_, it)| **it == wanted).map(|it| it.0).collect()
            };
            let backwards = |wanted| with(wanted).into_iter().rev().collect();
            let failures = Failures { first: None, unwritten: backwards(1), in_doubt: backwards(2) };
            let report = failures.into_report(outcomes.len() as u64);
            prop_assert_eq!(report.written.into_iter().flatten().collect::<Vec<_>>(), with(0));
            prop_assert_eq!(report.in_doubt.into_iter().flatten().collect::<Vec<_>>(), with(2));
        }
    }
}
