//! Works out how many records a change of a topic's settings would delete.

use std::collections::BTreeMap;

use chronik_client::admin::{RETENTION_SETTINGS, RecordLoss, Setting, StricterRetention};
use serde::Serialize;

use crate::facts::PartitionSelection;
use crate::failure::Failure;
use crate::format::{count, exact};
use crate::view::{Context, promptly};

/// What a change would delete. Both numbers count offsets.
#[derive(Debug, Serialize)]
pub(super) struct Deletion {
    /// `None` if it can't be known. Whole segments are deleted, so it may be less at first.
    records: Option<i64>,
    of_records: Option<i64>,
}

impl Deletion {
    pub(super) fn sentence(&self) -> String {
        match (self.records, self.of_records) {
            (Some(records), Some(all)) => {
                format!(
                    "This change deletes about {} of the topic's {}.",
                    exact(records),
                    count(all, "record")
                )
            }
            (_, Some(all)) => format!(
                "This change may delete any of the topic's {}.",
                count(all, "record")
            ),
            (_, None) => {
                "This change may delete records. The console can't count them now.".to_owned()
            }
        }
    }
}

pub(super) fn can_delete(name: &str) -> bool {
    RETENTION_SETTINGS.contains(&name)
}

/// `None` if the change deletes nothing now. A `value` of `None` resets the setting.
pub(super) async fn deletion(
    cx: &Context<'_>,
    topic: &str,
    settings: &[Setting],
    (name, value): (&str, Option<&str>),
) -> Option<Deletion> {
    let value = value
        .map(str::to_owned)
        .or_else(|| cx.viewer.backend.topic_default(name));
    let stricter = StricterRetention::after(settings, &[(name, value)])?;
    match promptly(loss(cx, topic, &stricter)).await {
        Ok(loss) => (!loss.is_nothing()).then_some(Deletion {
            records: loss.records,
            of_records: Some(loss.of_records),
        }),
        Err(_) => Some(Deletion {
            records: None,
            of_records: None,
        }),
    }
}

async fn loss(
    cx: &Context<'_>,
    topic: &str,
    stricter: &StricterRetention,
) -> Result<RecordLoss, Failure> {
    let metadata = cx.viewer.client.topic(topic).await?;
    let mut sizes = BTreeMap::new();
    if stricter.needs_sizes() {
        let partitions = metadata
            .partitions
            .iter()
            .map(|it| (topic.to_owned(), it.index));
        let selection = PartitionSelection::Listed(partitions.collect());
        // Without DESCRIBE on the cluster there are no sizes.
        let statuses = cx.viewer.partitions(selection).await.map(|it| it.value);
        let statuses = statuses.unwrap_or_default().into_values();
        sizes.extend(statuses.map(|it| (it.partition, it.size_bytes)));
    }
    Ok(stricter
        .loss(&cx.viewer.client, &metadata, &sizes, cx.now_ms)
        .await?)
}
