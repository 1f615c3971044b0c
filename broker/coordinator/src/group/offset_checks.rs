//! What the coordinator asks the leaders of partitions about committed offsets: whether they still mean the
//! same records, and whether they are still needed. Shards can't ask, because they do no I/O.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;

use super::GroupCoordinator;
use super::positions::Position;
use super::shard::{FetchOffsetsRequest, GroupRequest, StableOffsets};

impl GroupCoordinator {
    /// The offsets from which a group continues (rule same-records). With `require_stable`, one that an open
    /// transaction may change is an error.
    pub async fn fetch_offsets(
        &self,
        request: FetchOffsetsRequest,
        require_stable: bool,
    ) -> Result<StableOffsets, ErrorCode> {
        let (group, is_listing) = match &request {
            FetchOffsetsRequest::All { group } => (Arc::clone(group), true),
            FetchOffsetsRequest::Some { group, .. } => (Arc::clone(group), false),
        };
        let mut offsets = if require_stable {
            let fetch = |reply| GroupRequest::FetchStableOffsets(request, reply);
            self.request(&group, fetch).await?
        } else {
            let fetch = |reply| GroupRequest::FetchOffsets(request, reply);
            let offsets = self.request(&group, fetch).await?.into_iter();
            offsets.map(|(key, value)| (key, Ok(value))).collect()
        };
        Box::pin(self.rewind(&mut offsets, is_listing)).await?;
        Ok(offsets)
    }

    /// Moves offsets back to where their partitions have diverged.
    async fn rewind(&self, offsets: &mut StableOffsets, is_listing: bool) -> Result<(), ErrorCode> {
        let image = self.metadata.image();
        let (mut values, mut questions) = (Vec::new(), Vec::new());
        for (key, value) in offsets {
            if let Ok(Some(value)) = value
                && let Position::UpToEndOf(id, epoch) = value.position(&image, key)
            {
                values.push(value);
                questions.push((id, Some(epoch)));
            }
        }
        let answers = self.high_watermarks.bounds(&image, &questions).await;
        for ((value, (id, _)), bounds) in values.into_iter().zip(questions).zip(answers) {
            let is_same_topic = value.topic_id.is_none_or(|it| it == id.topic);
            let end = match bounds.epoch_end.or_else(|| restored_end(&image, id)) {
                Some(end) => end,
                // A consumer that knows the epoch asks the leader itself. One offline partition should
                // not keep it from the others, nor a tool from listing the group.
                None if is_same_topic && (is_listing || value.leader_epoch >= 0) => continue,
                None if is_listing => 0,
                // All clients retry after this error.
                None => return Err(ErrorCode::CoordinatorLoadInProgress),
            };
            *value = value.clone().rewound(id, end);
        }
        Ok(())
    }

    /// Expires the offsets that are past their retention, and whose groups have read everything.
    pub(super) async fn expire_read_offsets(&self) {
        let overdue = self.runtime.request_all(GroupRequest::OverdueOffsets).await;
        // A shard that is not loaded has its turn at the next check.
        let overdue: BTreeSet<_> = overdue.into_iter().flatten().flatten().collect();
        if overdue.is_empty() {
            return;
        }
        let questions: Vec<_> = overdue.iter().map(|id| (*id, None)).collect();
        let image = self.metadata.image();
        let answers = self.high_watermarks.bounds(&image, &questions).await;
        let known = overdue.into_iter().zip(answers);
        let records = Arc::new(
            known
                .filter_map(|(id, it)| Some((id, it.records?)))
                .collect(),
        );
        let expire = |reply| GroupRequest::ExpireOffsets(Arc::clone(&records), reply);
        self.runtime.request_all(expire).await;
    }
}

/// Where a partition will end that is being restored. Its leader can't say so until it has downloaded it, and
/// the group's other partitions should not wait for that.
fn restored_end(image: &Image, id: TopicPartition) -> Option<i64> {
    let log = (image.origin(&id).map(|it| &it.log)).or_else(|| image.remote_log(&id))?;
    (image.is_being_restored(&id)).then(|| log.next_offset().get())
}
