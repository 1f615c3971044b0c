//! Checks that the source's partitions can be read and stored (mirroring rule 10).

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::record::batch::MAGIC;

use crate::findings::{error, explained, note, some_of};
use crate::proto::{Finding, SourceTopic};
use crate::source_admin::{Bound, PartitionKey, SourceAdmin, SourceCluster};

/// Returns the topics with their sizes, and the findings.
pub(super) async fn read(
    source_admin: &SourceAdmin,
    source: &SourceCluster,
    names: &BTreeSet<String>,
) -> (Vec<SourceTopic>, Vec<Finding>) {
    let mut topics = BTreeMap::new();
    let mut keys: Vec<PartitionKey> = Vec::new();
    for (name, topic) in source
        .topics
        .iter()
        .filter(|(name, _)| names.contains(*name))
    {
        let partitions = topic.partitions.len() as u32;
        topics.insert(
            name.as_str(),
            SourceTopic {
                name: name.clone(),
                partitions,
                records: 0,
            },
        );
        keys.extend((0..partitions as i32).map(|index| (name.clone(), index)));
    }
    // In this order, only an open transaction keeps the last stable offset below the end.
    let ends = source_admin
        .offsets(source, &keys, Bound::HighWatermark)
        .await;
    let (starts, stable) = tokio::join!(
        biased;
        source_admin.offsets(source, &keys, Bound::LogStart),
        source_admin.offsets(source, &keys, Bound::LastStable),
    );

    let mut unreadable = BTreeMap::new();
    let (mut filled, mut empty, mut open) = (Vec::new(), BTreeMap::new(), Vec::new());
    for key in &keys {
        let (start, end) = match (&starts[key], &ends[key]) {
            (Ok(start), Ok(end)) => (*start, *end),
            (Err(why), _) | (_, Err(why)) => {
                unreadable
                    .entry(key.0.clone())
                    .or_insert_with(|| (key.1, explained(why)));
                continue;
            }
        };
        if let Some(topic) = topics.get_mut(key.0.as_str()) {
            topic.records = topic.records.saturating_add(end.since(start));
        }
        if start < end {
            filled.push((key.clone(), start));
        } else {
            // One is enough to see whether the mirror's user may read the topic.
            empty.entry(&key.0).or_insert_with(|| (key.clone(), start));
        }
        if stable[key].as_ref().is_ok_and(|it| *it < end) {
            open.push(format!("{}-{}", key.0, key.1));
        }
    }
    filled.extend(empty.into_values());

    let mut old_formats: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for ((topic, index), batch) in source_admin.batches_at(source, filled).await {
        match batch {
            Ok(Some(batch)) if batch.magic != MAGIC => {
                old_formats.entry(topic).or_default().push(index);
            }
            Ok(_) => {}
            Err(why) => {
                unreadable
                    .entry(topic)
                    .or_insert_with(|| (index, explained(&why)));
            }
        }
    }

    let unreadable = unreadable.into_iter().map(|(topic, (index, why))| {
        error(
            format!("topic {topic}"),
            format!("partition {index} can't be read: {why}"),
        )
    });
    let old_formats = old_formats.into_iter().map(|(topic, partitions)| {
        let message = format!(
            "partition {} begins with message format 0 or 1, which Chronik does not store; delete those records at the source, wait until they expire, or exclude the topic",
            some_of(partitions)
        );
        error(format!("topic {topic}"), message)
    });
    let open = (!open.is_empty()).then(|| {
        note(
            "transactions",
            format!(
                "there are open ones in {}; a promotion waits until they have ended",
                some_of(open)
            ),
        )
    });
    (
        topics.into_values().collect(),
        unreadable.chain(old_formats).chain(open).collect(),
    )
}
