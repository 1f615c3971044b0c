//! `chronik produce`: writes lines, exported records or files to a topic.

mod args;
mod encoder;
mod failure;
mod input;
mod warnings;

use std::io::{self, IsTerminal};
use std::sync::Arc;

pub(super) use args::{Acks, ProduceArgs, parse_batch_size, parse_record_size};
use chronik_client::NetworkClient;
use chronik_client::producer::{DeliveryCallback, Producer, ProducerOptions};
use chronik_client::records::ProducerRecord;
use chronik_client::suggestion::did_you_mean;
use chronik_client::units::Time;
use encoder::Encoder;
use input::Input;
use serde::Serialize;
use warnings::Warnings;

use super::args::GlobalArgs;
use super::output::count_of;
use super::progress::RecordProgress;
use super::{Failure, exit};

#[derive(Serialize)]
struct ProduceReport<'a> {
    topic: &'a str,
    records: u64,
    /// Whether the topic did not exist before.
    created: bool,
}

pub(super) async fn run(args: ProduceArgs, global: &GlobalArgs) -> Result<(), Failure> {
    let input = args.input().map_err(Failure::Usage)?;
    input.check().map_err(Failure::Usage)?;
    let encoder = Encoder::load(&args.encoder, global).await?;
    let (client, topic) = (global.connect().await?, args.topic());
    let producer = open_producer(client, topic, args.options(), Arc::new(|_| ())).await?;
    let is_typed = io::stdin().is_terminal() && !matches!(input, Input::Files(_));
    if is_typed && io::stderr().is_terminal() {
        eprintln!("each line becomes a record of topic {topic}; press Ctrl-D to finish");
    }
    let mut progress = if is_typed {
        RecordProgress::hidden()
    } else {
        RecordProgress::new(None)
    };
    let mut last_line = 0;
    let stopped = tokio::select! {
        sent = send_all(&producer, &args, &input, encoder.as_ref(), &mut progress, &mut last_line) => sent.err(),
        // Without this, the error would wait for the next line.
        () = producer.failed() => None,
    };
    let created = producer.has_created_topic();
    // The records before a bad one are written nevertheless.
    let delivered = producer.finish().await;
    let records = progress.count();
    // Clears the progress line before the report is printed.
    drop(progress);
    let has_skipped = matches!(input, Input::Lines { .. }) && last_line > records;
    if let Some(message) = failure::message(&delivered, stopped, &input, has_skipped) {
        return Err(Failure::Failed(message));
    }
    if records == 0 && args.deletes_key() {
        exit::note("the input is empty; a tombstone needs an empty line: echo | chronik produce …");
    }
    let report = ProduceReport {
        topic,
        records,
        created,
    };
    global.stdout().print(&report, |_| {
        format!(
            "produced {} to topic {topic}\n",
            count_of(records, "record")
        )
    })
}

/// Opens a producer, and says so if that has created the topic, because its name may be misspelt.
pub(super) async fn open_producer(
    client: Arc<NetworkClient>,
    topic: &str,
    options: ProducerOptions,
    on_delivery: DeliveryCallback,
) -> Result<Producer, Failure> {
    let producer = Producer::open(Arc::clone(&client), topic, options, on_delivery).await?;
    if producer.has_created_topic() {
        let partitions = count_of(producer.partitions() as u64, "partition");
        // Without the list of topics, only the suggestion is missing.
        let topics = client.topics().await.unwrap_or_default();
        let suggestion = did_you_mean(topic, topics.iter().map(|it| it.name.as_str()));
        exit::note(&format!(
            "topic {topic} did not exist, and was created with {partitions}{suggestion}"
        ));
    }
    Ok(producer)
}

/// Passes the input to the producer, and notes the line of the last record. An error says why the rest was
/// left out.
async fn send_all(
    producer: &Producer,
    args: &ProduceArgs,
    input: &Input,
    encoder: Option<&Encoder>,
    progress: &mut RecordProgress,
    last_line: &mut u64,
) -> Result<(), String> {
    let mut warnings = Warnings::new(producer.rules().clone(), input);
    if encoder.is_some() {
        warnings.allow_any_lines();
    }
    let mut chunks = input.clone().read();
    while let Some(chunk) = chunks.recv().await {
        for mut read in chunk? {
            args.apply(&mut read);
            let (now_ms, line) = (Time::now().ms(), read.line);
            let name = || match input {
                Input::Json => format!("line {line}"),
                _ => input.name(line),
            };
            if let Some(encoder) = encoder {
                encoder
                    .encode(&mut read)
                    .map_err(|why| format!("{}: {why}", name()))?;
            }
            if let Some(ms) = read.timestamp_ms {
                producer
                    .rules()
                    .check_timestamp(ms, now_ms)
                    .map_err(|why| {
                        format!(
                            "{}: {why}; raise retention.ms, or use --timestamp now",
                            name()
                        )
                    })?;
            }
            for warning in warnings.check(&read, now_ms) {
                exit::note(&warning);
            }
            let record = ProducerRecord {
                key: read.key,
                value: read.value,
                headers: read.headers,
                timestamp_ms: read.timestamp_ms.unwrap_or(now_ms),
            };
            let sent = match read.partition {
                Some(partition) => producer.send_to(partition, record).await,
                None if args.keep_partitions => {
                    let why = r#"the record has no "partition", which --keep-partitions needs"#;
                    return Err(format!("{}: {why}", name()));
                }
                None => producer.send(record).await,
            };
            sent.map_err(|why| failure::refusal(&name(), &why, input))?;
            progress.increment();
            *last_line = line;
        }
    }
    Ok(())
}
