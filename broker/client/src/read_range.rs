//! Where a consumer starts and where it stops, as an offset for each partition.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::consumer::Consumer;
use super::offsets::{
    IsolationLevel, OffsetSpec, Positions, TopicPartition, list_positions, list_visible_offsets,
};
use super::{ClientError, NetworkClient};

/// An offset for each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// Where to start in each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    At(OffsetSpec),
    /// This offset, or the first record if that one was deleted.
    Offset(i64),
    /// So many records before the end.
    Last(u32),
}

/// Where to stop in each partition. No end is after the last record that exists now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Latest,
    /// Before this offset.
    Offset(i64),
    /// Before the first record at or after a time, in milliseconds since the Unix epoch.
    Timestamp(i64),
}

/// The first offset to read in each partition. An offset after a partition's end is an error.
pub async fn start_positions(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
    start: Start,
    isolation: IsolationLevel,
) -> Result<Positions, ClientError> {
    let list = |spec, isolation| list_visible_offsets(client, partitions, spec, isolation);
    let offsets = match start {
        // Otherwise a time after an open transaction would give that transaction's first offset.
        Start::At(spec @ OffsetSpec::Timestamp(_)) => {
            return list_positions(client, partitions, spec, IsolationLevel::ReadUncommitted).await;
        }
        Start::At(spec) => return list_positions(client, partitions, spec, isolation).await,
        Start::Offset(offset) => {
            let ends = list(OffsetSpec::Latest, IsolationLevel::ReadUncommitted).await?;
            if let Some(((topic, index), end)) = ends.iter().find(|(_, end)| offset > **end) {
                return Err(ClientError::refused(
                    format!("read {topic}-{index}"),
                    ErrorCode::OffsetOutOfRange.code(),
                    Some(&format!("offset {offset} is after its end, which is {end}")),
                ));
            }
            let mut starts = list(OffsetSpec::Earliest, isolation).await?;
            for start in starts.values_mut() {
                *start = offset.max(*start);
            }
            starts
        }
        Start::Last(count) => {
            let firsts = list(OffsetSpec::Earliest, isolation).await?;
            let ends = list(OffsetSpec::Latest, isolation).await?;
            let searches = firsts.into_iter().filter_map(|(partition, first)| {
                let search = TailSearch::new(first, *ends.get(&partition)?, count);
                Some((partition, search))
            });
            find_tails(client, searches.collect(), isolation).await?
        }
    };
    Ok(offsets
        .into_iter()
        .map(|(id, it)| (id, it.into()))
        .collect())
}

/// The offset after the last record to read in each partition.
pub async fn end_offsets(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
    end: End,
    isolation: IsolationLevel,
) -> Result<Offsets, ClientError> {
    let spec = match end {
        End::Timestamp(ms) => OffsetSpec::Timestamp(ms),
        End::Latest | End::Offset(_) => OffsetSpec::Latest,
    };
    let mut ends = list_visible_offsets(client, partitions, spec, isolation).await?;
    if let End::Offset(offset) = end {
        for end in ends.values_mut() {
            *end = offset.min(*end);
        }
    }
    Ok(ends)
}

/// Runs the searches of all partitions side by side.
async fn find_tails(
    client: &Arc<NetworkClient>,
    mut searches: BTreeMap<TopicPartition, TailSearch>,
    isolation: IsolationLevel,
) -> Result<Offsets, ClientError> {
    let mut consumer = Consumer::new(Arc::clone(client));
    consumer.set_isolation(isolation);
    consumer.fail_if_unavailable();
    loop {
        let (mut starts, mut ends) = (Offsets::new(), Offsets::new());
        for (partition, search) in &mut searches {
            if let Some((start, end)) = search.next_range() {
                starts.insert(partition.clone(), start);
                ends.insert(partition.clone(), end);
            }
        }
        if starts.is_empty() {
            return Ok(searches
                .into_iter()
                .map(|(id, it)| (id, it.start))
                .collect());
        }
        consumer.assign(starts);
        consumer.stop_at(ends);
        while !consumer.is_at_end() {
            for polled in consumer.poll().await? {
                if let Some(search) = searches.get_mut(&polled.partition) {
                    polled.records.iter().for_each(|it| search.found(it.offset));
                }
            }
        }
    }
}

/// Looks for the start of a partition's last records. Subtracting from the end is not enough,
/// because transaction markers, aborted records and compaction leave offsets without a record. So
/// it counts the records of ever larger ranges, from the end backwards.
#[derive(Debug)]
struct TailSearch {
    /// The first offset of the partition.
    first: i64,
    /// The beginning of the current range; in the end, the result.
    start: i64,
    /// How many records are needed before the end of the current range.
    missing: usize,
    /// The offsets of the last `missing` records of the current range.
    found: VecDeque<i64>,
    /// The length of the next range.
    step: i64,
}

impl TailSearch {
    fn new(first: i64, end: i64, count: u32) -> Self {
        Self {
            first,
            start: end,
            missing: count as usize,
            found: VecDeque::new(),
            step: count.into(),
        }
    }

    fn found(&mut self, offset: i64) {
        self.found.push_back(offset);
        if self.found.len() > self.missing {
            self.found.pop_front();
        }
    }

    /// Ends the current range. Returns the next one to read, or `None` if `start` is the result.
    fn next_range(&mut self) -> Option<(i64, i64)> {
        let found = std::mem::take(&mut self.found);
        self.missing -= found.len();
        if self.missing == 0 {
            self.start = found.front().copied().unwrap_or(self.start);
            return None;
        }
        let end = self.start;
        if end - self.first <= self.missing as i64 {
            self.start = self.first;
            return None;
        }
        self.start = self.first.max(end - self.step);
        self.step = self.step.saturating_mul(4);
        Some((self.start, end))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_last_records_are_found_whatever_gaps_the_offsets_have(
            first in 0..50_i64,
            has_record in prop::collection::vec(prop::bool::weighted(0.3), 0..200),
            count in 0..40_u32,
        ) {
            let end = first + has_record.len() as i64;
            let records = |from: i64, to: i64| -> Vec<i64> {
                (from..to).filter(|offset| has_record[(offset - first) as usize]).collect()
            };
            let mut search = TailSearch::new(first, end, count);
            while let Some((from, to)) = search.next_range() {
                for offset in records(from, to) {
                    search.found(offset);
                }
            }
            prop_assert_eq!(search.next_range(), None);
            let all = records(first, end);
            let expected = &all[all.len().saturating_sub(count as usize)..];
            prop_assert_eq!(records(search.start, end), expected);
        }
    }
}
