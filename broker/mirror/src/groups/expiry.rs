//! Notes which groups the source no longer has, and deletes them after the retention time (mirroring
//! rule 14).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_coordinator::group::{GroupRequest, LocalGroup, MirrorRequest, Presence};
use chronik_core::metadata::mirror::Mirror;
use futures::future::join_all;
use tokio::time::Instant;

use super::GroupSync;
use super::error::GroupSyncError;
use super::round::MAX_CONCURRENT_GROUPS;
use super::settings;
use super::source::{GroupReader, Listing};
use super::status::Report;
use crate::source::source_text;

/// For so long, or for the retention time, a coordinator must itself have seen that a group is missing.
/// The time in the group's mark is of the wall clock, which may be wrong.
const MAX_OWN_WAIT: Duration = Duration::from_hours(24);

#[derive(Debug, Clone, Copy)]
enum Step {
    SetMissing(bool),
    Delete,
}

pub(super) struct Expiry<'a> {
    pub(super) sync: &'a GroupSync,
    pub(super) mirror: &'a Mirror,
    pub(super) reader: GroupReader<'a>,
}

fn next_step(id: &str, local: LocalGroup, listing: &Listing) -> Option<Step> {
    // One whose members wait is about to be promoted.
    let is_idle = !local.has_members && local.waiting_members == 0;
    let presence = local.presence.filter(|_| is_idle)?;
    if listing.groups.contains_key(id) {
        return (presence != Presence::Present).then_some(Step::SetMissing(false));
    }
    match presence {
        _ if listing.error.is_some() => None,
        Presence::Present => Some(Step::SetMissing(true)),
        Presence::Missing => None,
        Presence::Expired => Some(Step::Delete),
    }
}

impl Expiry<'_> {
    /// What takes longer than an interval is left to the next round, because offsets wait meanwhile.
    pub(super) async fn run(
        &self,
        local: &BTreeMap<Arc<str>, LocalGroup>,
        listing: &Listing,
        report: &mut Report,
    ) {
        let deadline = Instant::now() + self.sync.options.interval;
        let mut steps: Vec<_> = (local.iter())
            .filter_map(|(id, local)| Some((id, next_step(id, *local, listing)?)))
            .collect();
        for (id, status) in &mut report.groups {
            if listing.groups.contains_key(id) {
                status.memory.missing_since = None;
            } else if listing.error.is_none() {
                status.memory.missing_since.get_or_insert_with(Instant::now);
            }
        }
        let context = &self.sync.context;
        let settings = context.settings.broker(&context.metadata.image());
        let retention =
            Duration::from_mins(settings.offsets_retention_minutes.unsigned_abs().into());
        steps.retain(|(id, step)| {
            let since = report
                .groups
                .get(*id)
                .and_then(|it| it.memory.missing_since);
            !matches!(step, Step::Delete)
                || since.is_some_and(|it| it.elapsed() >= retention.min(MAX_OWN_WAIT))
        });
        // Only deletions wait for the source.
        steps.sort_by_key(|(_, step)| matches!(step, Step::Delete));
        for chunk in steps.chunks(MAX_CONCURRENT_GROUPS) {
            let mut calls = Vec::new();
            for (id, step) in chunk {
                calls.push(self.take(id, *step));
            }
            for ((id, _), result) in chunk.iter().zip(join_all(calls).await) {
                if let (Err(error), Some(status)) = (result, report.groups.get_mut(*id)) {
                    status.reason = Some(source_text(&error.to_string()));
                }
            }
            if Instant::now() >= deadline {
                break;
            }
        }
    }

    async fn take(&self, id: &Arc<str>, step: Step) -> Result<(), GroupSyncError> {
        if let Step::SetMissing(is_missing) = step {
            return self.set_missing(id, is_missing).await;
        }
        // A list also lacks the groups whose coordinator is down, and those that the mirror may not see.
        let group = self.reader.read(id, None, true).await?;
        if group.is_active || !group.offsets.is_empty() {
            return self.set_missing(id, false).await;
        }
        Box::pin(self.sync.share_groups.expire_mirrored(self.mirror.id, id)).await?;
        tracing::info!(mirror = %self.mirror.name, group = ?id, "expired a group that the source no longer has");
        Box::pin(settings::remove(&self.sync.context, id)).await
    }

    async fn set_missing(&self, id: &Arc<str>, is_missing: bool) -> Result<(), GroupSyncError> {
        let (mirror, group) = (self.mirror.id, Arc::clone(id));
        let set = |reply| {
            GroupRequest::Mirror(MirrorRequest::SetMissing(mirror, group, is_missing, reply))
        };
        let result = self.sync.groups.request_with_timeout(id, set).await;
        Ok(result.map_err(GroupSyncError::Coordinator)??)
    }
}
