//! `chronik bench consume`: measures how fast a topic can be read.

use std::time::Instant;

use bytes::Bytes;
use chronik_client::consumer::{Consumer, PartitionRecords};
use chronik_client::offsets::{OffsetSpec, TopicPartition, list_offsets};
use clap::Args;
use serde::Serialize;

use super::per_second;
use crate::Failure;
use crate::args::GlobalArgs;
use crate::progress::RecordProgress;

#[derive(Debug, Args)]
pub(crate) struct BenchConsumeArgs {
    /// Topic to read
    topic: String,
    /// Number of records to read (default: all)
    #[arg(long, value_name = "N")]
    records: Option<u64>,
}

#[derive(Serialize)]
struct ConsumeReport {
    records: u64,
    bytes: u64,
    seconds: f64,
    records_per_second: f64,
    megabytes_per_second: f64,
}

pub(super) async fn run(args: BenchConsumeArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let topic = client.topic(&args.topic).await?;
    let partitions: Vec<TopicPartition> = topic
        .partitions
        .iter()
        .map(|p| (args.topic.clone(), p.index))
        .collect();
    let ends = list_offsets(&client, &partitions, OffsetSpec::Latest).await?;
    let starts = list_offsets(&client, &partitions, OffsetSpec::Earliest).await?;
    let available: i64 = ends
        .iter()
        .map(|(partition, end)| end - starts.get(partition).copied().unwrap_or(0))
        .sum();
    let max_records = args.records.unwrap_or(u64::MAX);
    let mut progress = RecordProgress::new(Some(max_records.min(available.unsigned_abs())));
    let mut consumer = Consumer::new(client);
    consumer.fail_if_unavailable();
    consumer.assign(starts);
    consumer.stop_at(ends);
    let mut bytes = 0;
    let started = Instant::now();
    while progress.count() < max_records && !consumer.is_at_end() {
        for mut part in consumer.poll().await? {
            let wanted = usize::try_from(max_records - progress.count());
            part.records.truncate(wanted.unwrap_or(usize::MAX));
            bytes += record_bytes(&part);
            part.records.iter().for_each(|_| progress.increment());
        }
    }
    let elapsed = started.elapsed();
    let report = ConsumeReport {
        records: progress.count(),
        bytes,
        seconds: elapsed.as_secs_f64(),
        records_per_second: per_second(progress.count(), elapsed),
        megabytes_per_second: per_second(bytes, elapsed) / 1e6,
    };
    // Clears the progress line before the report is printed.
    drop(progress);
    global.stdout().print(&report, |report| {
        format!(
            "{} records in {:.2} s: {:.0} records/s, {:.1} MB/s\n",
            report.records, report.seconds, report.records_per_second, report.megabytes_per_second
        )
    })
}

/// The size of all keys and values.
fn record_bytes(part: &PartitionRecords) -> u64 {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len) as u64;
    part.records
        .iter()
        .map(|record| length(&record.key) + length(&record.value))
        .sum()
}
