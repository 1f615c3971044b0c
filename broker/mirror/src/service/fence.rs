//! Stops the writes to topics that another cluster is about to take over (mirroring rule 20).

use chronik_base::ids::TopicId;
use chronik_core::metadata::mirror::{MirrorCommand, WriteFence};
use chronik_core::metadata::{Command, Topic};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{MirrorService, selection};
use crate::description::fenced_topics;
use crate::findings::{line, some_of};
use crate::proto::{self, Fence};

impl MirrorService {
    pub(super) async fn fence(
        &self,
        request: proto::FenceTopicsRequest,
    ) -> Result<proto::FenceTopicsResponse, Status> {
        let selection = selection(request.topics)?;
        let wanted = Fence::try_from(request.fence)
            .map_err(|_| Status::invalid_argument("there is no such fence"))?;
        let (attempt, fence) = match wanted {
            Fence::None => ("unfence topics", None),
            Fence::Draining => ("fence topics", Some(WriteFence::Draining)),
            Fence::Closed => ("fence topics", Some(WriteFence::Closed)),
        };
        if selection.all && fence.is_some() {
            return Err(Status::invalid_argument("fence topics: name each of them"));
        }
        let image = self
            .proposer
            .latest_image(attempt, request.operator_epoch)
            .await?;
        let mut topics: Vec<&Topic> = fenced_topics(&image).filter(|_| selection.all).collect();
        for name in &selection.names {
            let missing = || {
                Status::not_found(line(format!(
                    "{attempt}: there is no topic {name}; see: chronik topic list"
                )))
            };
            topics.push(image.topic(name).ok_or_else(missing)?);
        }
        let differing = topics
            .iter()
            .filter(|topic| topic.partitions.iter().any(|it| !it.meets_fence(fence)));
        let differing: Vec<TopicId> = differing.map(|it| it.id).collect();
        if !differing.is_empty() {
            let command = Command::Mirror(MirrorCommand::Fence {
                topics: differing,
                fence,
            });
            self.proposer
                .propose(attempt, request.operator_epoch, command)
                .await?;
        }
        let ids: Vec<TopicId> = topics.iter().map(|it| it.id).collect();
        Ok(proto::FenceTopicsResponse {
            topics: topics.iter().map(|it| it.name.to_string()).collect(),
            open_transactions: self.wait_until_obeyed(attempt, &ids, wanted).await?,
        })
    }

    /// Returns how many partitions have an open transaction.
    async fn wait_until_obeyed(
        &self,
        attempt: &str,
        ids: &[TopicId],
        fence: Fence,
    ) -> Result<u32, Status> {
        let options = &self.nodes().options;
        let deadline = Instant::now() + options.source_timeout;
        loop {
            let image = self.context().metadata.image();
            let reports = self.nodes().fence_reports(&image, ids).await;
            let mut pending = Vec::new();
            for topic in ids.iter().filter_map(|id| image.topic_by_id(*id)) {
                for (id, _) in topic.indexed() {
                    let reported = reports.get(&id).map(proto::FenceReport::fence);
                    if reported != Some(fence) && reported != Some(Fence::Closed) {
                        pending.push(format!("{}-{}", topic.name, id.partition));
                    }
                }
            }
            // A leader that is late in lifting a fence loses nothing.
            if pending.is_empty() || fence == Fence::None {
                return Ok(reports
                    .values()
                    .filter(|it| it.has_open_transaction)
                    .count() as u32);
            }
            if Instant::now() >= deadline {
                return Err(Status::deadline_exceeded(format!(
                    "{attempt}: the fence is set, but the leader or the in-sync replicas of {} have not confirmed it; see: chronik cluster status",
                    some_of(pending)
                )));
            }
            sleep(options.verify_interval).await;
        }
    }
}
