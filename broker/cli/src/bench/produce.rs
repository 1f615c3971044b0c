//! `chronik bench produce`: measures how fast records are written and acknowledged.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_client::producer::{Delivery, Producer, ProducerOptions};
use chronik_client::records::ProducerRecord;
use chronik_client::units::Time;
use clap::Args;
use parking_lot::Mutex;
use rand::Rng;
use serde::Serialize;

use super::histogram::Histogram;
use super::per_second;
use crate::Failure;
use crate::args::{Codec, GlobalArgs};
use crate::produce::{Acks, open_producer, parse_batch_size, parse_record_size};
use crate::progress::RecordProgress;

/// The number of different values. Records use them in turn, so that batches compress about as well
/// as text.
const DISTINCT_VALUES: usize = 256;
/// The maximum size of all these values together. A single larger value is allowed.
const MAX_VALUES_BYTES: usize = 32 << 20;

#[derive(Debug, Args)]
pub(crate) struct BenchProduceArgs {
    /// Topic to write to
    topic: String,
    /// Number of records to write
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    records: u64,
    /// Size of each value, such as 256 or 1KiB
    #[arg(long, value_name = "SIZE", default_value_t = 256, value_parser = parse_record_size)]
    size: usize,
    /// Records per second (default: as many as possible)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// Acknowledgement to wait for
    #[arg(long, value_enum, default_value_t = Acks::All)]
    acks: Acks,
    /// Compression of record batches
    #[arg(long, value_enum, default_value_t = Codec::None)]
    compression: Codec,
    /// Size of a record batch
    #[arg(long, value_name = "SIZE", default_value = "64KiB", value_parser = parse_batch_size)]
    batch_bytes: usize,
}

#[derive(Serialize)]
struct ProduceReport {
    records: u64,
    bytes: u64,
    seconds: f64,
    records_per_second: f64,
    megabytes_per_second: f64,
    latency_ms: LatencyPercentiles,
}

#[derive(Serialize)]
struct LatencyPercentiles {
    p50: f64,
    p95: f64,
    p99: f64,
    p999: f64,
    max: f64,
}

pub(super) async fn run(args: BenchProduceArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let client = global.connect().await?;
    let latencies = Arc::new(Mutex::new(Histogram::new()));
    let observed = latencies.clone();
    let on_delivery = Arc::new(move |delivery: &Delivery| {
        let mut latencies = observed.lock();
        for queued_at in &delivery.queued_at {
            latencies.record(queued_at.elapsed());
        }
    });
    let options = ProducerOptions {
        acks: args.acks.into(),
        compression: args.compression.into(),
        batch_bytes: args.batch_bytes,
    };
    let producer = open_producer(client, &args.topic, options, on_delivery).await?;
    let started = Instant::now();
    send_all(&producer, &args, started).await?;
    producer.close().await?;
    let elapsed = started.elapsed();
    let report = report(&args, elapsed, &latencies.lock());
    global.stdout().print(&report, to_text)
}

async fn send_all(
    producer: &Producer,
    args: &BenchProduceArgs,
    started: Instant,
) -> Result<(), Failure> {
    let values = values(args.size);
    let mut progress = RecordProgress::new(Some(args.records));
    for number in 0..args.records {
        let due = args
            .rate
            .map(|rate| started + Duration::from_secs_f64(number as f64 / rate as f64));
        if let Some(due) = due.filter(|due| *due > Instant::now()) {
            tokio::time::sleep_until(due.into()).await;
        } else if number.is_multiple_of(64) {
            // Lets the tasks run that send the batches: they share this thread.
            tokio::task::yield_now().await;
        }
        let value = values[number as usize % values.len()].clone();
        producer
            .send(ProducerRecord {
                value: Some(value),
                timestamp_ms: Time::now().ms(),
                ..ProducerRecord::default()
            })
            .await?;
        progress.increment();
    }
    Ok(())
}

/// Random text of 16 different letters.
fn values(size: usize) -> Vec<Bytes> {
    let mut random = rand::rng();
    let mut value = |_| {
        let mut bytes = vec![0; size];
        random.fill_bytes(&mut bytes);
        bytes
            .into_iter()
            .map(|byte: u8| b'a' + (byte & 0x0f))
            .collect()
    };
    (0..(MAX_VALUES_BYTES / size.max(1)).clamp(1, DISTINCT_VALUES))
        .map(&mut value)
        .collect()
}

fn report(args: &BenchProduceArgs, elapsed: Duration, latencies: &Histogram) -> ProduceReport {
    let bytes = args.records.saturating_mul(args.size as u64);
    ProduceReport {
        records: args.records,
        bytes,
        seconds: elapsed.as_secs_f64(),
        records_per_second: per_second(args.records, elapsed),
        megabytes_per_second: per_second(bytes, elapsed) / 1e6,
        latency_ms: LatencyPercentiles {
            p50: latencies.quantile_ms(0.5),
            p95: latencies.quantile_ms(0.95),
            p99: latencies.quantile_ms(0.99),
            p999: latencies.quantile_ms(0.999),
            max: latencies.max_ms(),
        },
    }
}

fn to_text(report: &ProduceReport) -> String {
    let latency = &report.latency_ms;
    format!(
        "{} records in {:.2} s: {:.0} records/s, {:.1} MB/s\n\
         latency ms: p50 {:.2}, p95 {:.2}, p99 {:.2}, p99.9 {:.2}, max {:.2}\n",
        report.records,
        report.seconds,
        report.records_per_second,
        report.megabytes_per_second,
        latency.p50,
        latency.p95,
        latency.p99,
        latency.p999,
        latency.max
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_distinct_values_is_limited_by_their_size() {
        assert_eq!(values(0).len(), DISTINCT_VALUES);
        assert_eq!(values(256).len(), DISTINCT_VALUES);
        for size in [1 << 20, 20 << 20] {
            let values = values(size);
            assert!(
                values.iter().map(Bytes::len).sum::<usize>() <= MAX_VALUES_BYTES
                    && values[0].len() == size
            );
        }
        assert_eq!(values(MAX_VALUES_BYTES + 1).len(), 1, "at least one");
    }
}
