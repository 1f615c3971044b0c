//! The search that the parameters of a list of records, or of its export, describe.

use std::time::Duration;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::TopicMetadata;
use chronik_client::offsets::OffsetSpec;
use tokio::sync::SemaphorePermit;

use crate::failure::Failure;
use crate::params::Params;
use crate::search::{Cursor, Direction, Filter, Search, TopicSource};
use crate::view::{Context, promptly};

/// How long a step waits while other searches run on this node.
const TURN_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    Newest,
    Live,
    Oldest,
    Time,
    Offset,
}

pub(super) const STARTS: [(&str, &str, Start); 5] = [
    ("newest", "Newest first", Start::Newest),
    ("live", "Live", Start::Live),
    ("oldest", "Oldest first", Start::Oldest),
    ("time", "From a time", Start::Time),
    ("offset", "From an offset", Start::Offset),
];

pub(super) struct Query {
    pub start: Start,
    /// All of it, or in the live view what is new since the cursor.
    pub search: Search,
    /// The partitions that can't be read, because they have no leader.
    pub offline_partitions: Vec<i32>,
    /// With `committed` a partition ends at its oldest open transaction, as for a consumer with
    /// `read_committed`. This counts the offsets from there on.
    pub held_back_offsets: i64,
}

impl Query {
    pub(super) async fn new(
        params: &Params,
        source: &TopicSource<'_>,
        committed_only: bool,
    ) -> Result<Self, Failure> {
        let start = params.choice("from", &STARTS.map(|(name, _, start)| (name, start)))?;
        let all = 0..source.topic.partitions.len() as i32;
        let mut partitions: Vec<i32> = match params.number("partition")? {
            Some(one) if all.contains(&one) => vec![one],
            Some(_) => {
                return Err(Failure::invalid(
                    "partition",
                    &format!("must be less than {}", all.end),
                ));
            }
            None => all.collect(),
        };
        let filter = Filter::from_params(params)?;
        let mut ranges = promptly(source.ranges(&partitions)).await?;
        let mut held_back_offsets = 0;
        if committed_only {
            let stable = promptly(source.stable_offsets(&partitions)).await?;
            ranges.retain(|partition, range| {
                let end = stable
                    .get(partition)
                    .map(|it| range.end.min(*it).max(range.start));
                held_back_offsets += end.map_or(0, |end| range.end - end);
                end.inspect(|end| range.end = *end).is_some()
            });
        }
        let firsts = match start {
            Start::Time => {
                promptly(
                    source.offsets(&partitions, OffsetSpec::Timestamp(params.time("at")?.ms())),
                )
                .await?
            }
            Start::Offset => {
                let offset = params.required_number("at")?;
                partitions.iter().map(|it| (*it, offset)).collect()
            }
            Start::Live => cursor(params)?.unwrap_or_default().0,
            Start::Newest | Start::Oldest => Cursor::default().0,
        };
        for (partition, range) in &mut ranges {
            range.start = match firsts.get(partition) {
                Some(..0) => range.end,
                // The partition was truncated or created again, so any of its records may be new.
                Some(first) if start == Start::Live && *first > range.end => range.start,
                Some(first) => range.start.max(*first).min(range.end),
                None => range.start,
            };
        }
        partitions.retain(|it| !ranges.contains_key(it));
        let direction = match start {
            Start::Newest | Start::Live => Direction::Backward,
            Start::Oldest | Start::Time | Start::Offset => Direction::Forward,
        };
        let mut search = Search::new(direction, ranges, filter);
        search.committed_only = committed_only;
        Ok(Self {
            start,
            search,
            offline_partitions: partitions,
            held_back_offsets,
        })
    }
}

pub(super) fn cursor(params: &Params) -> Result<Option<Cursor>, Failure> {
    let cursor = params.get("cursor").map(str::parse).transpose();
    cursor.map_err(|()| Failure::invalid("cursor", "is not one that a search has returned"))
}

/// The topic of the parameter `topic`.
pub(super) async fn readable_topic(cx: &Context<'_>) -> Result<TopicMetadata, Failure> {
    let topic = cx.viewer.client.topic(cx.params().name("topic")?).await?;
    // The leader refuses to send records too, but it is not asked for an empty topic.
    cx.require(AclOperation::Read, Resource::Topic(&topic.name))?;
    Ok(topic)
}

/// Waits until this node has room for another search.
pub(super) async fn take_turn<'a>(cx: &Context<'a>) -> Result<SemaphorePermit<'a>, Failure> {
    match tokio::time::timeout(TURN_TIMEOUT, cx.viewer.search_steps.acquire()).await {
        Ok(Ok(turn)) => Ok(turn),
        _ => Err(Failure::unavailable(
            "This node is busy with other searches. Try again.",
        )),
    }
}
