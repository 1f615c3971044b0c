//! `chronik consume`: prints the records of topics, alone or as a member of a group.

mod args;
mod console_consumer;
mod decoder;
mod format;
mod idle;
mod notes;
mod printer;
mod share_group;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use args::ConsumeArgs;
use chronik_base::io::signals::StopSignals;
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_client::NetworkClient;
use chronik_client::group::GroupMember;
use chronik_client::offsets::TopicPartition;
use chronik_client::read_range::end_offsets;
use chronik_client::share_consumer::ShareConsumer;
use console_consumer::ConsoleConsumer;
use idle::IdleTimeout;
use printer::Printer;

use super::args::GlobalArgs;
use super::{Failure, exit};

pub(super) async fn run(args: ConsumeArgs, global: &GlobalArgs) -> Result<(), Failure> {
    args.check().map_err(Failure::Usage)?;
    let decoder = args.decoder(global)?;
    let client = global.connect().await?;
    // Fails now if a topic does not exist: a group would wait until somebody creates it.
    let all = partitions(&client, &args).await?;
    let printer = Printer::new(args.line_format(global.output), args.max_messages, decoder)?;
    if printer.is_export() && args.has_text_format() {
        exit::note("--output json prints whole records, and ignores --format, --printf and --null");
    }
    if let Some(group) = &args.share_group {
        notes::explain_start(&args);
        let mut stop = StopSignals::listen()?;
        let consumer = ShareConsumer::new(Arc::clone(&client), group, args.topics());
        let idle = IdleTimeout::new(args.idle_timeout());
        return share_group::run(&client, consumer, printer, idle, &mut stop).await;
    }
    let ends = match args.end() {
        Some(end) => Some(end_offsets(&client, &all, end, args.end_isolation()).await?),
        None => None,
    };
    let mut consumer = ConsoleConsumer::new(client.clone(), &args, printer, ends);
    if args.group.is_none() {
        consumer.assign(all, BTreeMap::new()).await?;
    }
    notes::explain_start(&args);
    // Until here a signal may end the process at once, because there is nothing to commit.
    let mut stop = StopSignals::listen()?;
    match &args.group {
        None => consumer.run_alone(&mut stop).await,
        Some(group) => {
            let member = GroupMember::new(client, group, args.topics());
            consumer.run_in_group(member, &mut stop).await
        }
    }
}

/// The partitions that were asked for, or all, of each topic.
async fn partitions(
    client: &Arc<NetworkClient>,
    args: &ConsumeArgs,
) -> Result<Vec<TopicPartition>, Failure> {
    let mut selected = Vec::new();
    for name in args.topics() {
        let topic = client.topic(&name).await;
        let topic =
            topic.map_err(|why| why.needs(AclOperation::Read, ResourceType::Topic, &name))?;
        let count = topic.partitions.len() as i32;
        if let Some(index) = args.partitions.iter().find(|index| **index >= count) {
            return Err(Failure::Failed(format!(
                "topic {name} has no partition {index}: its last is {}",
                count - 1
            )));
        }
        let is_wanted = |index: &i32| args.partitions.is_empty() || args.partitions.contains(index);
        selected.extend(
            (0..count)
                .filter(is_wanted)
                .map(|index| (name.clone(), index)),
        );
    }
    Ok(selected)
}
