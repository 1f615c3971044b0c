//! What this node answers as a partition leader, a coordinator and the controller.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::blocking;
use chronik_core::log::{Log, LogError};
use chronik_core::metadata::mirror::{WriteFence, check_mirror_name};
use chronik_core::stream::Partition;
use tonic::{Request, Response, Status};

use crate::MirrorContext;
use crate::controller::Reports;
use crate::controller::retention::Retention;
use crate::fetcher::Fetcher;
use crate::findings::line;
use crate::groups::{GroupSync, GroupSyncError};
use crate::proto::mirror_peers_server::MirrorPeers;
use crate::proto::{
    DescribeNodeRequest, Fence, FenceReport, FenceReports, LeaderReport, LeaderReports,
    LeadersRequest, MirrorReport, NodeReport, PromoteGroupRequest, PromoteGroupsResponse,
    ReachSourceRequest, ReachSourceResponse, RetentionReport, RetentionReports, SyncGroupsRequest,
    SyncGroupsResponse,
};

/// Serves `MirrorPeers`. The callers limit the time of each call.
pub struct MirrorPeerService {
    pub(crate) context: MirrorContext,
    pub(crate) fetcher: Arc<Fetcher>,
    pub(crate) groups: Arc<GroupSync>,
    pub(crate) reports: Reports,
}

impl MirrorPeerService {
    /// This node's replicas of the topics of a request.
    async fn replicas(&self, request: LeadersRequest) -> Vec<Arc<Partition>> {
        self.context.partitions.applied(request.index).await;
        let ids: BTreeSet<&[u8]> = request.topic_ids.iter().map(|it| &it[..]).collect();
        let mut replicas = self.context.partitions.all();
        replicas.retain(|it| ids.contains(&it.id().topic.to_bytes()[..]));
        replicas
    }

    /// `None` unless this node leads the partition, and it is a mirror partition.
    fn leader_report(&self, partition: &Partition) -> Option<LeaderReport> {
        let position = partition.mirror_position().ok()?;
        let mut report = LeaderReport {
            topic_id: topic_id_of(partition),
            index: partition.index().get(),
            leader_epoch: position.leader_epoch.get(),
            log_start: position.log_start.get(),
            log_end: position.log_end.get(),
            high_watermark: position.high_watermark.get(),
            last_stable: position.last_stable.get(),
            last_epoch: position.last_epoch.map(LeaderEpoch::get),
            bytes: partition.log().bytes_from(position.log_start),
            ..LeaderReport::default()
        };
        if let Some(status) = self.fetcher.status(&partition.id()) {
            report.source_end = status.source_end.map(Offset::get);
            report.lag_records = status.lag_records;
            report.lag_ms = status.lag.map(|it| it.as_millis() as u64);
            report.error = status.error.map_or_default(line);
        }
        Some(report)
    }

    /// Records that can't be searched count as not expired. So do those that are only in the object store.
    async fn retention_report(&self, partition: &Partition) -> RetentionReport {
        let (context, offsets) = (&self.context, partition.offsets());
        let config = (context.settings).topic(&context.metadata.image(), partition.topic());
        let now_ms = context.clock.expiry_ms().unwrap_or(0);
        let oldest_ms = Retention::of(&config).oldest_ms(now_ms);
        let mut expired_end = offsets.log_start;
        if let Some(oldest_ms) = oldest_ms.filter(|_| offsets.local_start <= offsets.log_start) {
            let log = Arc::clone(partition.log());
            match blocking(move || end_of_expired(&log, oldest_ms, now_ms)).await {
                Ok(end) => expired_end = end,
                Err(error) => {
                    let (topic, partition) = (partition.topic(), partition.index());
                    tracing::warn!(%topic, %partition, %error, "could not find the oldest record that the retention keeps");
                }
            }
        }
        RetentionReport {
            topic_id: topic_id_of(partition),
            index: partition.index().get(),
            log_start: offsets.log_start.get(),
            expired_end: expired_end.get(),
            log_end: offsets.log_end.get(),
        }
    }
}

/// The end of the records that are known to be from before `oldest_ms`. Blocks.
fn end_of_expired(log: &Log, oldest_ms: i64, now_ms: i64) -> Result<Offset, LogError> {
    let offsets = log.offsets();
    let kept = log.offset_for_timestamp(oldest_ms, offsets.flushed_end)?;
    let kept = kept.map_or(offsets.flushed_end, |it| it.offset);
    // That search also passes the records without timestamps.
    if log.offset_for_timestamp(0, kept)?.is_none() {
        return Ok(offsets.log_start);
    }
    // A segment that has only such records is as old as its last append.
    let max_age_ms = now_ms.abs_diff(oldest_ms);
    let mut segments = log.segment_summaries().into_iter();
    let recent = segments.find(|it| it.end <= kept && it.newest_age_ms <= max_age_ms);
    Ok(recent.map_or(kept, |it| it.base.max(offsets.log_start)))
}

fn topic_id_of(partition: &Partition) -> Bytes {
    Bytes::copy_from_slice(&partition.id().topic.to_bytes())
}

fn group_error(error: GroupSyncError) -> Status {
    match error {
        GroupSyncError::Coordinator(_) | GroupSyncError::NoOffsetsTopic => {
            Status::unavailable(line(error))
        }
        _ => Status::failed_precondition(line(error)),
    }
}

impl MirrorPeers for MirrorPeerService {
    async fn describe_node(
        &self,
        request: Request<DescribeNodeRequest>,
    ) -> Result<Response<NodeReport>, Status> {
        let request = request.into_inner();
        let active_groups = if request.active_groups {
            self.groups.active_groups().await.map_err(group_error)?
        } else {
            Vec::new()
        };
        let is_wanted = |name: &str| request.mirror.is_empty() || request.mirror == name;
        let image = self.context.metadata.image();
        let replicas = self.context.partitions.all();
        let partitions = replicas
            .iter()
            .filter(|it| {
                image
                    .mirror_topic(it.id().topic)
                    .is_some_and(|it| is_wanted(&it.mirror))
            })
            .filter_map(|it| self.leader_report(it));
        let mirrors = image
            .mirrors()
            .filter(|it| is_wanted(&it.name))
            .map(|mirror| MirrorReport {
                name: mirror.name.to_string(),
                groups: if request.groups {
                    self.groups.statuses(&mirror.name)
                } else {
                    Vec::new()
                },
                group_error: self.groups.error(&mirror.name).map_or_default(line),
                controller: self.reports.of(&mirror.name),
            });
        Ok(Response::new(NodeReport {
            partitions: partitions.collect(),
            mirrors: mirrors.collect(),
            active_groups,
        }))
    }

    async fn describe_leaders(
        &self,
        request: Request<LeadersRequest>,
    ) -> Result<Response<LeaderReports>, Status> {
        let replicas = self.replicas(request.into_inner()).await;
        let partitions = replicas
            .iter()
            .filter_map(|it| self.leader_report(it))
            .collect();
        Ok(Response::new(LeaderReports { partitions }))
    }

    async fn describe_fences(
        &self,
        request: Request<LeadersRequest>,
    ) -> Result<Response<FenceReports>, Status> {
        let replicas = self.replicas(request.into_inner()).await;
        let led = replicas.iter().filter(|it| it.led_epoch().is_some());
        let partitions = led.filter_map(|partition| {
            let fence = match partition.write_fence() {
                None => Fence::None,
                Some(WriteFence::Draining) => Fence::Draining,
                Some(WriteFence::Closed) => Fence::Closed,
            };
            // In this order, because the log can grow only while a transaction is open.
            let has_open_transaction = partition.has_open_transaction();
            let is_confirmed =
                fence != Fence::Closed || has_open_transaction || partition.has_settled();
            is_confirmed.then(|| FenceReport {
                topic_id: topic_id_of(partition),
                index: partition.index().get(),
                fence: fence.into(),
                has_open_transaction,
            })
        });
        Ok(Response::new(FenceReports {
            partitions: partitions.collect(),
        }))
    }

    async fn describe_retention(
        &self,
        request: Request<LeadersRequest>,
    ) -> Result<Response<RetentionReports>, Status> {
        let mut partitions = Vec::new();
        for partition in self.replicas(request.into_inner()).await {
            if partition.led_epoch().is_some() {
                partitions.push(self.retention_report(&partition).await);
            }
        }
        Ok(Response::new(RetentionReports { partitions }))
    }

    async fn sync_groups(
        &self,
        request: Request<SyncGroupsRequest>,
    ) -> Result<Response<SyncGroupsResponse>, Status> {
        let request = request.into_inner();
        self.context.partitions.applied(request.index).await;
        let shards = self
            .groups
            .sync_now(&request.mirror)
            .await
            .map_err(group_error)?;
        let shards = shards.iter().map(|it| it.get()).collect();
        Ok(Response::new(SyncGroupsResponse { shards }))
    }

    async fn promote_group(
        &self,
        request: Request<PromoteGroupRequest>,
    ) -> Result<Response<PromoteGroupsResponse>, Status> {
        let request = request.into_inner();
        self.context.partitions.applied(request.index).await;
        self.groups
            .promote(&request.mirror, &request.group)
            .await
            .map_err(group_error)?;
        Ok(Response::new(PromoteGroupsResponse {}))
    }

    async fn reach_source(
        &self,
        request: Request<ReachSourceRequest>,
    ) -> Result<Response<ReachSourceResponse>, Status> {
        let name = request.into_inner().mirror;
        check_mirror_name(&name).map_err(|why| Status::invalid_argument(why.to_string()))?;
        let source = self.context.sources.unpinned(&name).await;
        let source = source.map_err(|why| Status::failed_precondition(why.to_string()))?;
        Ok(Response::new(ReachSourceResponse {
            cluster_id: source.cluster_id().to_owned(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::clock::{Clock as _, SystemClock};
    use chronik_base::record::batch::NO_TIMESTAMP;
    use chronik_core::log::LogConfig;
    use chronik_core::stream::Acks;
    use chronik_core::stream::testing::{TestNode, append, timed_batch};

    use super::*;

    #[test]
    fn mirror_rule_24_records_without_timestamps_do_not_count_as_expired() {
        let (old, now) = (1000, SystemClock::start().wall_ms());
        for (batches, expected) in [
            (vec![vec![old], vec![now]], 1),
            (vec![vec![old], vec![old]], 2),
            (vec![vec![NO_TIMESTAMP]], 0),
            (vec![vec![NO_TIMESTAMP, now]], 0),
            (vec![vec![old], vec![NO_TIMESTAMP], vec![now]], 1),
        ] {
            let node = TestNode::stepped();
            // Each batch gets a segment.
            *node.settings.log.lock() = Arc::new(LogConfig {
                segment_bytes: 120,
                ..LogConfig::default()
            });
            let partition = node.partition("t");
            for times in &batches {
                append(&partition, timed_batch(times), Acks::Leader).unwrap();
                node.flush();
            }
            let end = end_of_expired(partition.log(), now - 3_600_000, now).unwrap();
            assert_eq!(end.get(), expected, "{batches:?}");
        }
    }
}
