//! Reads whole batches, markers included. The client's consumer does not say which transaction a record
//! belongs to, and with `read_committed` it stops at the first open one.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_base::record::batch::BatchHeader;
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_client::records::next_batch;
use chronik_client::{ClientError, NetworkClient, TopicMetadata};
use chronik_protocol::{ErrorCode, message};
use kafka_wire::FetchRequest;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};

use crate::Failure;

/// The newest Fetch version with topic names.
const FETCH_VERSION: i16 = 12;
const MAX_BYTES: i32 = 4 << 20;
const MAX_WAIT_MS: i32 = 500;
/// How long a partition may return no batch, for example while its leader moves.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct TopicReader<'a> {
    client: &'a NetworkClient,
    topic: &'a str,
    /// Forgotten after an error.
    metadata: Option<TopicMetadata>,
}

impl<'a> TopicReader<'a> {
    pub(super) fn new(client: &'a NetworkClient, topic: &'a str) -> Self {
        Self {
            client,
            topic,
            metadata: None,
        }
    }

    /// Calls `visit` with the header and the payload of each batch that has offsets in the range.
    pub(super) async fn for_each_batch(
        &mut self,
        partition: i32,
        range: Range<i64>,
        mut visit: impl FnMut(&BatchHeader, &Bytes) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let topic = self.topic;
        let (mut position, mut last_progress) = (range.start, Instant::now());
        while position < range.end {
            let asked = position;
            let failed = |why: &dyn std::fmt::Display| {
                Failure::Failed(format!("{topic}-{partition} at offset {asked}: {why}"))
            };
            let has_time = last_progress.elapsed() < RETRY_TIMEOUT;
            let mut data = match self.fetch(partition, asked).await {
                Err(why) if why.is_retriable() && has_time => Bytes::new(),
                fetched => fetched?,
            };
            while position < range.end {
                let (header, payload) = match next_batch(&mut data) {
                    Ok(Some(batch)) => batch,
                    Ok(None) => break,
                    Err(why) if why.is_truncated() => break,
                    Err(why) => return Err(failed(&why)),
                };
                if header.last_offset() >= position && header.base_offset < range.end {
                    visit(&header, &payload)?;
                }
                position = position.max(header.last_offset().saturating_add(1));
            }
            if position > asked {
                last_progress = Instant::now();
            } else if has_time {
                self.metadata = None;
                tokio::time::sleep(RETRY_PAUSE).await;
            } else {
                return Err(failed(&"the leader returns no records"));
            }
        }
        Ok(())
    }

    async fn leader(&mut self, partition: i32) -> Result<i32, ClientError> {
        if self.metadata.is_none() {
            self.metadata = Some(self.client.topic(self.topic).await?);
        }
        let mut partitions = self.metadata.iter().flat_map(|it| &it.partitions);
        let found = partitions.find(|it| it.index == partition);
        let leader = found.and_then(|it| it.leader);
        leader.ok_or_else(|| ClientError::NoLeader {
            topic: self.topic.to_owned(),
            partition,
        })
    }

    async fn fetch(&mut self, partition: i32, offset: i64) -> Result<Bytes, ClientError> {
        let (client, topic) = (self.client, self.topic);
        let wanted = message!(FetchPartition {
            partition,
            fetch_offset: offset,
            partition_max_bytes: MAX_BYTES,
        });
        let wanted = message!(FetchTopic {
            topic: topic.into(),
            partitions: vec![wanted],
        });
        let request = message!(FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            max_bytes: MAX_BYTES,
            session_epoch: -1,
            topics: vec![wanted],
        });
        let leader = client.broker(self.leader(partition).await?).await?;
        let response = leader.send_up_to(FETCH_VERSION, &request).await?;
        let mut partitions = response.responses.into_iter().flat_map(|it| it.partitions);
        let data = partitions.next();
        let code = data
            .as_ref()
            .map_or(response.error_code, |it| it.error_code);
        if code != ErrorCode::None.code() {
            let refused = ClientError::refused(format!("fetch {topic}-{partition}"), code, None);
            return Err(refused.needs(AclOperation::Read, ResourceType::Topic, topic));
        }
        Ok(data.and_then(|it| it.records).unwrap_or_default())
    }
}
