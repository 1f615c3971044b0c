//! The part of a round for the groups that are active here: those that are promoted, or have members.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_coordinator::group::{FetchOffsetsRequest, GroupRequest, MirrorRequest, OffsetKey};

use super::difference::{Differences, topics_of};
use super::error::GroupSyncError;
use super::plan::{OffsetMismatch, SourceGroup, Topics};
use super::round::{Round, describe};
use super::status::{GroupStatus, WITH_MEMBERS_HERE};

impl Round<'_> {
    /// Notes how the group differs from the source's, and mirrors it again if it has gone back.
    pub(super) async fn compare(
        &self,
        id: &Arc<str>,
        group: SourceGroup,
        topics: Topics<'_>,
    ) -> (Arc<str>, GroupStatus) {
        let status = self.try_compare(id, &group, topics).await;
        let status = status.unwrap_or_else(|error| self.failed(id, &error));
        (Arc::clone(id), status)
    }

    async fn try_compare(
        &self,
        id: &Arc<str>,
        group: &SourceGroup,
        topics: Topics<'_>,
    ) -> Result<GroupStatus, GroupSyncError> {
        let mut status = self.read(id, group, topics);
        let local = self.local_offsets(id, group, topics).await?;
        let differences = Differences::of(group, &local, topics);
        let Differences { behind, ahead, .. } = &differences;
        status.reason = behind.iter().chain(ahead).next().map(ToString::to_string);
        if differences.has_gone_back(group, status.local, &mut status.memory.trail) {
            let (mirror, group) = (self.mirror.id, Arc::clone(id));
            let demote = |reply| GroupRequest::Mirror(MirrorRequest::Demote(mirror, group, reply));
            let demoted = self.sync.groups.request_with_timeout(id, demote).await;
            demoted.map_err(GroupSyncError::Coordinator)??;
            tracing::info!(mirror = %self.mirror.name, group = ?id, "a promoted group has gone back to the source, and is mirrored again");
            status.local.is_promoted = false;
            // The next round copies its offsets.
            status.delays_promotion.clone_from(&status.reason);
            return Ok(status);
        }
        (status.behind_topics, status.ahead_topics) = (topics_of(behind), topics_of(ahead));
        if !status.local.is_promoted {
            let lacks = behind.iter().any(|it| topics.is_stopping(&it.key.topic));
            let mut offsets = group.offsets.iter();
            let unstable = offsets.find(|(key, it)| it.is_none() && topics.is_stopping(&key.topic));
            status.delays_promotion = (lacks.then(|| WITH_MEMBERS_HERE.to_owned()))
                .or(unstable.map(|(key, _)| describe(key, OffsetMismatch::Unstable)));
        }
        Ok(status)
    }

    /// Where the group continues here, at least in the partitions that it has at the source.
    async fn local_offsets(
        &self,
        id: &Arc<str>,
        group: &SourceGroup,
        topics: Topics<'_>,
    ) -> Result<BTreeMap<OffsetKey, i64>, GroupSyncError> {
        if group.is_share {
            let keys = group.offsets.keys();
            let targets = keys.filter_map(|key| Some((key.clone(), topics.target(key).ok()??.id)));
            let (keys, partitions): (Vec<_>, Vec<_>) = targets.unzip();
            let offsets = Box::pin(self.sync.share_groups.offsets(id, partitions)).await;
            let offsets = keys
                .into_iter()
                .zip(offsets.map_err(GroupSyncError::Coordinator)?);
            return Ok(
                (offsets.filter_map(|(key, it)| Some((key, it.start_offset?.get())))).collect(),
            );
        }
        let request = FetchOffsetsRequest::All {
            group: Arc::clone(id),
        };
        let fetch = |reply| GroupRequest::FetchOffsets(request, reply);
        let offsets = self.sync.groups.request_with_timeout(id, fetch).await;
        let offsets = offsets.map_err(GroupSyncError::Coordinator)?.into_iter();
        Ok((offsets.filter_map(|(key, it)| Some((key, it?.offset)))).collect())
    }
}
