//! Shows how many records a command is about to destroy, and asks whether to go on. Nothing is asked if there
//! are none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_client::admin::{
    self, ConfigResource, ConfigSource, RETENTION_SETTINGS, RecordDeletion, RecordLoss, Setting,
    StricterRetention,
};
use chronik_client::units::Time;
use chronik_client::{ClientError, NetworkClient};
use chronik_config::broker_synonym;
use futures::{StreamExt as _, stream};

use crate::Failure;
use crate::confirm::require;
use crate::output::count_of;

/// How long the records of one topic are counted. After that the question is asked without their number.
const COUNT_TIMEOUT: Duration = Duration::from_secs(10);
/// How many topics are counted at once.
const CONCURRENCY: usize = 8;
/// How many topics a question lists.
const MAX_LINES: usize = 20;

/// Each name with its new value, or with `None` for a reset.
type Changes = [(String, Option<String>)];
/// The loss of a topic, or why it is not known.
type Count = (String, Result<RecordLoss, String>);

pub(super) async fn confirm_deletion(
    client: &Arc<NetworkClient>,
    topics: Vec<String>,
) -> Result<(), Failure> {
    let action = format!("delete {}", count_of(topics.len() as u64, "topic"));
    let count = async |name: &str| {
        RecordLoss::of_topic(client, &client.topic(name).await?)
            .await
            .map(Some)
    };
    ask(count_each(topics, count).await, &action)
}

pub(super) fn confirm_records(deletions: &[RecordDeletion]) -> Result<(), Failure> {
    let mut topics: BTreeMap<&str, (i64, i64)> = BTreeMap::new();
    for it in deletions {
        let (records, all) = topics.entry(&it.topic).or_default();
        *records += it.to - it.from;
        *all += it.end_offset - it.from;
    }
    let counts = topics.into_iter().map(|(topic, (records, of_records))| {
        let records = Some(records);
        (
            topic.to_owned(),
            Ok(RecordLoss {
                records,
                of_records,
            }),
        )
    });
    ask(counts.collect(), "delete them")
}

pub(super) async fn confirm_settings(
    client: &Arc<NetworkClient>,
    resource: &ConfigResource,
    changes: &Changes,
) -> Result<(), Failure> {
    let counts = match resource {
        ConfigResource::Topic(name)
            if changes
                .iter()
                .any(|it| RETENTION_SETTINGS.contains(&&*it.0)) =>
        {
            let count = async |name: &str| loss_by_own_settings(client, name, changes).await;
            count_each(vec![name.clone()], count).await
        }
        ConfigResource::Broker(_) | ConfigResource::AllBrokers
            if !inherited(changes).is_empty() =>
        {
            losses_by_defaults(client, resource, changes).await?
        }
        _ => return Ok(()),
    };
    ask(counts, &format!("change the settings of {resource}"))
}

/// For a change of the brokers' defaults at the admin port, which tells nothing about the topics' settings.
pub(super) fn confirm_defaults_uncounted(changes: &Changes) -> Result<(), Failure> {
    if inherited(changes).is_empty() {
        return Ok(());
    }
    require(
        "This may delete records of each topic that has no such setting of its own. They can't be counted with --admin.\n",
        "change the settings of all brokers",
    )
}

/// The changes of brokers' settings that decide which records stay, by the names that topics have for them.
fn inherited(changes: &Changes) -> Vec<(&'static str, Option<String>)> {
    let change = |name: &'static str| {
        let (_, value) = changes
            .iter()
            .find(|it| broker_synonym(name) == Some(&*it.0))?;
        Some((name, value.clone()))
    };
    RETENTION_SETTINGS.into_iter().filter_map(change).collect()
}

fn is_set(settings: &[Setting], name: &str, source: ConfigSource) -> bool {
    settings
        .iter()
        .any(|it| it.name == name && it.source == source)
}

async fn loss_by_own_settings(
    client: &Arc<NetworkClient>,
    topic: &str,
    changes: &Changes,
) -> Result<Option<RecordLoss>, ClientError> {
    let settings = admin::topic_configs(client, topic).await?;
    let mut values = Vec::new();
    for (name, value) in changes {
        if value.is_some() {
            values.push((name.as_str(), value.clone()));
        } else if is_set(&settings, name, ConfigSource::Topic) {
            values.push((name.as_str(), topic_default(client, name).await));
        }
    }
    loss(client, topic, &settings, &values).await
}

/// The value that a topic gets without one of its own. `None` if the brokers' settings can't be read, which
/// needs a permission on the cluster.
async fn topic_default(client: &Arc<NetworkClient>, name: &str) -> Option<String> {
    let Some(synonym) = broker_synonym(name) else {
        return Some(
            chronik_config::topic_definition(name)?
                .default_value()?
                .to_string(),
        );
    };
    let node = client
        .metadata(Some(&[]))
        .await
        .ok()?
        .brokers
        .first()?
        .node_id;
    let settings = admin::describe_configs(client, &ConfigResource::Broker(node))
        .await
        .ok()?;
    let value = |name: &str| settings.iter().find(|it| it.name == name)?.value.clone();
    let in_ms = |name, unit: i64| {
        Some(
            value(name)?
                .parse::<i64>()
                .ok()?
                .saturating_mul(unit)
                .to_string(),
        )
    };
    match value(synonym) {
        None if name == "retention.ms" => in_ms("log.retention.minutes", 60_000)
            .or_else(|| in_ms("log.retention.hours", 3_600_000)),
        value => value,
    }
}

/// The losses of the topics that have no settings of their own in the place of the changed ones.
async fn losses_by_defaults(
    client: &Arc<NetworkClient>,
    resource: &ConfigResource,
    changes: &Changes,
) -> Result<Vec<Count>, ClientError> {
    let mut changes = changes.to_vec();
    // A reset of what is not set changes nothing. If that can't be seen, it may change anything.
    if let Ok(current) = admin::describe_configs(client, resource).await {
        changes.retain(|(name, value)| {
            value.is_some() || is_set(&current, name, resource.own_source())
        });
    }
    let changes = inherited(&changes);
    let count = async |topic: &str| {
        let settings = admin::topic_configs(client, topic).await?;
        let mut values = changes.clone();
        values.retain(|(name, _)| !is_set(&settings, name, ConfigSource::Topic));
        loss(client, topic, &settings, &values).await
    };
    let topics = client.topics().await?.into_iter().filter(|it| !it.internal);
    Ok(count_each(topics.map(|it| it.name).collect(), count).await)
}

async fn loss(
    client: &Arc<NetworkClient>,
    topic: &str,
    settings: &[Setting],
    values: &[(&str, Option<String>)],
) -> Result<Option<RecordLoss>, ClientError> {
    let Some(stricter) = StricterRetention::after(settings, values) else {
        return Ok(None);
    };
    let topic = client.topic(topic).await?;
    let mut sizes = BTreeMap::new();
    // Without the sizes, which need a permission on the cluster, the question says that any record may go.
    if stricter.needs_sizes()
        && let Ok(dirs) = admin::describe_log_dirs(client, None, Some(&topic)).await
    {
        let found = admin::partition_sizes(&dirs).into_iter();
        sizes.extend(found.map(|((_, index), size)| (index, size.bytes)));
    }
    let loss = stricter.loss(client, &topic, &sizes, Time::now().ms());
    loss.await.map(Some)
}

async fn count_each(
    topics: Vec<String>,
    count: impl AsyncFn(&str) -> Result<Option<RecordLoss>, ClientError>,
) -> Vec<Count> {
    let count = &count;
    let counts = stream::iter(topics).map(|topic| async move {
        let loss = match tokio::time::timeout(COUNT_TIMEOUT, count(&topic)).await {
            Ok(loss) => loss.map_err(|why| why.to_string()).transpose()?,
            Err(_) => Err("the cluster did not answer in time".to_owned()),
        };
        Some((topic, loss))
    });
    let counts: Vec<_> = counts.buffered(CONCURRENCY).collect().await;
    counts.into_iter().flatten().collect()
}

fn ask(counts: Vec<Count>, action: &str) -> Result<(), Failure> {
    details(counts).map_or(Ok(()), |details| require(&details, action))
}

/// A line for each topic that may lose records; `None` if there is none.
fn details(mut counts: Vec<Count>) -> Option<String> {
    counts.retain(|(_, loss)| !loss.as_ref().is_ok_and(|it| it.is_nothing()));
    let records = |count: i64| count_of(count.unsigned_abs(), "record");
    let line = |(topic, loss): &Count| match *loss {
        Ok(RecordLoss {
            records: Some(lost),
            of_records,
        }) if lost == of_records => format!("{topic} loses {}\n", records(lost)),
        Ok(RecordLoss {
            records: Some(lost),
            of_records,
        }) => format!("{topic} loses {lost} of {}\n", records(of_records)),
        Ok(RecordLoss { of_records, .. }) => {
            format!("{topic} may lose any of its {}\n", records(of_records))
        }
        Err(ref why) => format!("{topic} may lose records, which can't be counted: {why}\n"),
    };
    let mut lines: Vec<String> = counts.iter().take(MAX_LINES).map(line).collect();
    if let Some(rest) = counts.get(MAX_LINES..).filter(|it| !it.is_empty()) {
        let known = rest.iter().filter_map(|(_, loss)| loss.as_ref().ok());
        let most = known.map(|it| it.records.unwrap_or(it.of_records)).sum();
        lines.push(format!(
            "and {}, with {} that could be counted\n",
            count_of(rest.len() as u64, "other topic"),
            records(most)
        ));
    }
    (!lines.is_empty()).then(|| lines.concat() + "This can't be undone.\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_names_each_topic_that_may_lose_records() {
        let count = |topic: &str, records, of_records| {
            (
                topic.to_owned(),
                Ok(RecordLoss {
                    records,
                    of_records,
                }),
            )
        };
        assert_eq!(
            details(vec![count("a", Some(0), 5), count("b", None, 0)]),
            None
        );
        let counts = vec![
            count("a", Some(1), 1),
            count("b", Some(2), 5),
            count("c", None, 5),
            ("d".to_owned(), Err("d-0 has no leader now".to_owned())),
        ];
        assert_eq!(
            details(counts).unwrap(),
            "a loses 1 record\nb loses 2 of 5 records\nc may lose any of its 5 records\n\
             d may lose records, which can't be counted: d-0 has no leader now\nThis can't be undone.\n"
        );
        let many = details(vec![count("t", Some(3), 3); 22]).unwrap();
        assert!(
            many.contains("\nand 2 other topics, with 6 records"),
            "{many}"
        );
    }
}
