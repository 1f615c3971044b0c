//! A load that checks itself: writers, a consumer that checks the order of the records, and a final
//! comparison of the topic with what was acknowledged.

mod control;
mod topic;
mod verify;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use clap::Args;
pub use control::send_command;
use parking_lot::Mutex;
use rdkafka::ClientConfig;
use serde::{Deserialize, Serialize};

/// The options of `chronik-load run`.
#[derive(Debug, Clone, Args)]
pub struct LoadArgs {
    /// The cluster's bootstrap addresses
    #[arg(long, value_name = "HOST:PORT[,…]")]
    pub bootstrap: String,
    /// Name of the topic to create
    #[arg(long)]
    pub topic: String,
    /// The topic's partitions
    #[arg(long, default_value_t = 6)]
    pub partitions: i32,
    /// The topic's replication factor
    #[arg(long, default_value_t = 3)]
    pub replicas: i32,
    /// Records per second in all partitions together
    #[arg(long, default_value_t = 300)]
    pub rate: u32,
    /// The size of a record
    #[arg(long, default_value_t = 200)]
    pub bytes: usize,
    /// The address where it listens for `progress` and `stop`
    #[arg(long, default_value = control::DEFAULT_ADDRESS)]
    pub control: String,
}

/// The progress of a load, and after its end the result of the check.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Acknowledged records.
    pub acked: u64,
    /// Records that were consumed in order during the load.
    pub read: u64,
    /// Records that the producer returned to the application with an error.
    pub refused: u64,
    /// Records that were consumed out of order during the load.
    pub out_of_order: u64,
    /// Acknowledged records that are missing. Known after the end.
    pub lost: Option<u64>,
    /// Records that are stored more than once. Known after the end.
    pub duplicated: Option<u64>,
    /// The longest time between two acknowledgements of a partition.
    pub longest_pause_ms: u64,
    /// The first few error messages.
    pub errors: Vec<String>,
}

impl Report {
    /// Whether an application would have noticed no error.
    pub fn is_clean(&self) -> bool {
        self.refused == 0
            && self.out_of_order == 0
            && self.lost.unwrap_or(0) == 0
            && self.duplicated.unwrap_or(0) == 0
    }
}

/// The most error messages in a report.
const MAX_ERRORS: usize = 10;

/// Counters of a running load, which the writers and the consumer share, and the request to stop.
#[derive(Debug, Default)]
struct Counters {
    stop: AtomicBool,
    acked: AtomicU64,
    read: AtomicU64,
    refused: AtomicU64,
    out_of_order: AtomicU64,
    longest_pause_ms: AtomicU64,
    errors: Mutex<Vec<String>>,
}

impl Counters {
    fn add_error(&self, message: impl Into<String>) {
        let mut errors = self.errors.lock();
        if errors.len() < MAX_ERRORS {
            errors.push(message.into());
        }
    }

    fn report(&self) -> Report {
        Report {
            acked: self.acked.load(Ordering::Relaxed),
            read: self.read.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
            out_of_order: self.out_of_order.load(Ordering::Relaxed),
            lost: None,
            duplicated: None,
            longest_pause_ms: self.longest_pause_ms.load(Ordering::Relaxed),
            errors: self.errors.lock().clone(),
        }
    }
}

/// The settings of every client of the load.
fn client_config(args: &LoadArgs) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", &args.bootstrap)
        .set("broker.address.family", "v4")
        .set("reconnect.backoff.max.ms", "500")
        .set("topic.metadata.refresh.interval.ms", "5000");
    config
}

/// Runs the load until it gets `stop`. Then responds with the final report to every request, until
/// it is killed.
pub async fn run(args: LoadArgs) -> Result<(), String> {
    let control = control::listen(&args.control).await?;
    topic::create(&args).await?;
    let counters = Arc::new(Counters::default());
    let writers = writer::spawn_writers(&args, &counters)?;
    let consumer = tokio::spawn(verify::consume_in_order(args.clone(), counters.clone()));
    let client = control::serve_until_stop(&control, || counters.report()).await?;

    counters.stop.store(true, Ordering::Relaxed);
    let mut written = Vec::new();
    for writer in writers {
        written.push(writer.await.map_err(|why| format!("a writer: {why}"))?);
    }
    consumer.abort();
    let mut report = counters.report();
    match verify::compare_with_topic(&args, &written).await {
        Ok(difference) => {
            (report.lost, report.duplicated) = (Some(difference.lost), Some(difference.duplicated));
            report
                .errors
                .extend(difference.messages.into_iter().take(MAX_ERRORS));
        }
        Err(why) => {
            report.errors.push(why);
            report.lost = Some(report.acked);
        }
    }
    control::send_report(client, &report).await?;
    // This is the first process of its container. If it ended now, the client, which is in the same
    // container, would be killed before it has printed the report.
    loop {
        let client = control::serve_until_stop(&control, || report.clone()).await?;
        control::send_report(client, &report).await?;
    }
}
