//! `chronik bench`: measures the throughput and latency of a running cluster.

mod consume;
mod histogram;
mod produce;

use clap::Subcommand;

use super::Failure;
use super::args::GlobalArgs;

#[derive(Debug, Subcommand)]
pub(super) enum BenchCommand {
    /// Write records and measure the throughput and the latency of acknowledgements
    Produce(produce::BenchProduceArgs),
    /// Read a topic from its first record and measure the throughput
    Consume(consume::BenchConsumeArgs),
}

pub(super) async fn run(command: BenchCommand, global: &GlobalArgs) -> Result<(), Failure> {
    match command {
        BenchCommand::Produce(args) => produce::run(args, global).await,
        BenchCommand::Consume(args) => consume::run(args, global).await,
    }
}

fn per_second(count: u64, elapsed: std::time::Duration) -> f64 {
    count as f64 / elapsed.as_secs_f64().max(1e-9)
}
