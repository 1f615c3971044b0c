//! Fetches a topic's batches from its leaders. It joins no group and commits nothing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_client::offsets::{OffsetSpec, list_offsets_of_led};
use chronik_client::{ClientError, NetworkClient, TopicMetadata};
use chronik_protocol::message;
use futures::try_join;
use kafka_wire::FetchRequest;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};

use super::Source;
use crate::failure::{Failure, check};

/// Newer versions of Fetch have topic ids.
const NEWEST_VERSION_WITH_NAMES: i16 = 12;
/// How long a fetch waits for the object store. The step of a search usually ends before, and the next
/// one asks again.
const DOWNLOAD_WAIT_MS: i32 = 10_000;

pub(crate) struct TopicSource<'a> {
    pub client: &'a Arc<NetworkClient>,
    pub topic: &'a TopicMetadata,
}

impl TopicSource<'_> {
    /// An offset of each of these partitions that has a leader. A time that no record reaches gives a
    /// negative one.
    pub(crate) async fn offsets(
        &self,
        partitions: &[i32],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<i32, i64>, Failure> {
        let ids: Vec<_> = partitions
            .iter()
            .map(|it| (self.topic.name.clone(), *it))
            .collect();
        let offsets = list_offsets_of_led(self.client, &ids, spec).await?;
        Ok(offsets
            .into_iter()
            .map(|((_, index), offset)| (index, offset))
            .collect())
    }

    /// The offsets that each of these partitions has now.
    pub(crate) async fn ranges(
        &self,
        partitions: &[i32],
    ) -> Result<BTreeMap<i32, Range<i64>>, Failure> {
        let (starts, ends) = try_join!(
            self.offsets(partitions, OffsetSpec::Earliest),
            self.offsets(partitions, OffsetSpec::Latest)
        )?;
        let range = |(index, start): (i32, i64)| Some((index, start..*ends.get(&index)?));
        Ok(starts.into_iter().filter_map(range).collect())
    }

    /// Whether an offset of a tiered topic is only in the object store.
    async fn is_remote(&self, partition: i32, offset: i64) -> Result<bool, Failure> {
        let starts = self
            .offsets(&[partition], OffsetSpec::EarliestLocal)
            .await?;
        Ok(starts.get(&partition).is_none_or(|start| offset < *start))
    }

    async fn fetch_once(
        &self,
        partition: i32,
        offset: i64,
        max_bytes: usize,
        wait_ms: i32,
    ) -> Result<Bytes, Failure> {
        let name = &self.topic.name;
        let leader = self
            .topic
            .partitions
            .get(partition as usize)
            .and_then(|it| it.leader);
        let leader = leader.ok_or_else(|| ClientError::NoLeader {
            topic: name.clone(),
            partition,
        })?;
        let wanted = message!(FetchPartition {
            partition,
            fetch_offset: offset,
            partition_max_bytes: max_bytes as i32,
        });
        let request = message!(FetchRequest {
            max_bytes: max_bytes as i32,
            max_wait_ms: wait_ms,
            min_bytes: 1,
            session_epoch: -1,
            topics: vec![message!(FetchTopic {
                topic: name.as_str().into(),
                partitions: vec![wanted]
            })],
        });
        let attempt = || format!("read {name}-{partition}");
        let leader = self.client.broker(leader).await?;
        let response = leader
            .send_up_to(NEWEST_VERSION_WITH_NAMES, &request)
            .await?;
        check(attempt, response.error_code)?;
        let Some(data) = response
            .responses
            .into_iter()
            .flat_map(|it| it.partitions)
            .next()
        else {
            return Err(Failure::unavailable("your quota for consuming is used up"));
        };
        check(attempt, data.error_code)?;
        Ok(data.records.unwrap_or_default())
    }
}

impl Source for TopicSource<'_> {
    async fn fetch(&self, partition: i32, offset: i64, max_bytes: usize) -> Result<Bytes, Failure> {
        let records = self.fetch_once(partition, offset, max_bytes, 0).await?;
        // No batches mean that compaction has left none, unless the leader is still downloading them.
        if !records.is_empty() || !self.is_remote(partition, offset).await? {
            return Ok(records);
        }
        let records = self.fetch_once(partition, offset, max_bytes, DOWNLOAD_WAIT_MS);
        Some(records.await?)
            .filter(|records| !records.is_empty())
            .ok_or_else(|| {
                Failure::unavailable("the object store has not sent the records in time")
            })
    }
}
