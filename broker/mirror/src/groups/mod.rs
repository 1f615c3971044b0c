//! Copies the offsets of groups, and promotes a group when its members have moved (mirroring rules 14
//! and 15). Each node does this for the groups that it coordinates.
//!
//! In reading order:
//! - [`GroupSync`] starts the rounds of each mirror
//! - `round` reads a group with `source`, decides with `plan`, and passes the result to the group's shard
//! - `active` compares the groups that are active here, with `difference`
//! - `settings` copies the settings of the others
//! - `expiry` deletes the groups that the source has not had for a long time
//! - `status` keeps the results
//! - `survey` reads the source for checks and promotions
//!
//! The shard has the last word: it refuses offsets for a group that has become active meanwhile.

mod active;
mod difference;
mod error;
mod expiry;
mod plan;
mod round;
mod settings;
mod source;
mod status;
mod survey;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::PartitionIndex;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_coordinator::group::{GroupRequest, MirrorRequest};
use chronik_coordinator::{GroupCoordinator, ShareGroups};
use chronik_core::metadata::mirror::{Mirror, MirrorPhase};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

pub use self::error::GroupSyncError;
use self::round::Scope;
pub(crate) use self::settings::settings_findings;
use self::status::Report;
pub(crate) use self::status::{LEFT_BEHIND, WITH_MEMBERS_HERE, is_left_behind};
pub use self::survey::list_source_groups;
pub(crate) use self::survey::{ExcludedGroups, check_settings};
use crate::{MirrorContext, proto};

static ROUNDS_FAILED: RateLimitedLog = RateLimitedLog::new("failed copies of groups");

#[derive(Debug, Clone)]
pub struct GroupSyncOptions {
    /// Between two copies of all groups.
    pub interval: Duration,
    /// Between two copies of the groups whose members wait.
    pub waiting_interval: Duration,
    /// Between two copies of the settings of a group.
    pub settings_interval: Duration,
    /// Of a request to the source, or to another node.
    pub request_timeout: Duration,
}

impl Default for GroupSyncOptions {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(5),
            waiting_interval: Duration::from_millis(500),
            settings_interval: Duration::from_secs(30),
            request_timeout: Duration::from_secs(10),
        }
    }
}

/// What this node keeps for one mirror.
#[derive(Default)]
struct MirrorGroups {
    /// Held during a round, so that older offsets never replace newer ones.
    turn: tokio::sync::Mutex<()>,
    report: Mutex<Report>,
}

pub struct GroupSync {
    context: MirrorContext,
    groups: Arc<GroupCoordinator>,
    share_groups: Arc<ShareGroups>,
    options: GroupSyncOptions,
    /// By the id of the mirror.
    mirrors: Mutex<BTreeMap<u64, Arc<MirrorGroups>>>,
}

fn keeps_groups(mirror: &Mirror) -> bool {
    matches!(mirror.phase, MirrorPhase::Running | MirrorPhase::Paused)
}

impl GroupSync {
    pub fn new(
        context: MirrorContext,
        groups: Arc<GroupCoordinator>,
        share_groups: Arc<ShareGroups>,
        options: GroupSyncOptions,
    ) -> Arc<Self> {
        Arc::new(Self {
            context,
            groups,
            share_groups,
            options,
            mirrors: Mutex::default(),
        })
    }

    /// Copies the groups of all mirrors, until the metadata plane stops. No mirror waits for another.
    pub async fn run(&self) {
        let mut images = self.context.metadata.subscribe();
        let mut followed = BTreeSet::new();
        let mut followers = FuturesUnordered::new();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            for mirror in image.mirrors() {
                if keeps_groups(mirror) && followed.insert(mirror.id) {
                    followers.push(self.follow(Arc::clone(&mirror.name), mirror.id));
                }
            }
            let mirrors = || image.mirrors().filter(|it| keeps_groups(it));
            self.mirrors.lock().retain(|id, state| {
                Arc::strong_count(state) > 1 || mirrors().any(|it| it.id == *id)
            });
            drop(image);
            tokio::select! {
                biased;
                Some(id) = followers.next() => {
                    followed.remove(&id);
                }
                changed = images.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Runs the rounds of a mirror until it ends. Returns its id.
    async fn follow(&self, name: Arc<str>, id: u64) -> u64 {
        let mut new_waiters = self.groups.new_waiters();
        let mut all_due = Instant::now();
        while let Some(mirror) = self.mirror(&name).filter(|it| it.id == id) {
            new_waiters.mark_unchanged();
            let scope = if Instant::now() >= all_due {
                all_due = Instant::now() + self.options.interval;
                Scope::All
            } else {
                Scope::Waiting
            };
            let report = self.copy(&mirror, scope).await;
            let soon = Instant::now() + self.options.waiting_interval;
            if scope == Scope::All {
                // A slow round is followed by a pause too.
                all_due = all_due.max(soon);
            }
            let due = if report.has_waiting_members() {
                soon.min(all_due)
            } else {
                all_due
            };
            tokio::select! {
                biased;
                () = sleep_until(due) => {}
                Ok(()) = new_waiters.changed() => {}
            }
        }
        id
    }

    fn mirror(&self, name: &str) -> Option<Arc<Mirror>> {
        let image = self.context.metadata.image();
        image.mirror(name).filter(|it| keeps_groups(it)).cloned()
    }

    fn known(&self, name: &str) -> Option<(Arc<Mirror>, Arc<MirrorGroups>)> {
        let mirror = self.mirror(name)?;
        let state = self.mirrors.lock().get(&mirror.id).cloned()?;
        Some((mirror, state))
    }

    async fn copy(&self, mirror: &Mirror, scope: Scope) -> Report {
        let state = Arc::clone(self.mirrors.lock().entry(mirror.id).or_default());
        let _turn = state.turn.lock().await;
        let memories = state.report.lock().memories();
        let report = round::run(self, mirror, scope, memories).boxed().await;
        if let Some(error) = &report.error
            && let Some(line) = ROUNDS_FAILED.line()
        {
            tracing::warn!(mirror = %mirror.name, %error, left_out = line.left_out(), "not all groups of a mirror are copied");
        }
        match scope {
            Scope::All | Scope::Final => state.report.lock().clone_from(&report),
            Scope::Waiting => state.report.lock().update(report.clone()),
        }
        report
    }

    /// The mirror's groups that this node coordinates, as of the last round.
    pub fn statuses(&self, mirror: &str) -> Vec<proto::MirrorGroup> {
        self.known(mirror).map_or_else(Vec::new, |(mirror, state)| {
            let is_paused = mirror.phase == MirrorPhase::Paused;
            state.report.lock().describe(is_paused)
        })
    }

    /// All groups that this node coordinates and that have members.
    pub(crate) async fn active_groups(&self) -> Result<Vec<String>, GroupSyncError> {
        let listed = self.groups.list().await;
        let listed = listed.map_err(GroupSyncError::Coordinator)?.into_iter();
        let active = listed.filter(|it| source::is_active(it.state));
        Ok(active.map(|it| it.group.to_string()).collect())
    }

    /// Why the last round may have missed groups.
    pub fn error(&self, mirror: &str) -> Option<String> {
        let (_, state) = self.known(mirror)?;
        let report = state.report.lock();
        report.error.as_ref().map(ToString::to_string)
    }

    /// Copies the groups once more, for a promotion of topics. Returns the shards that this has covered.
    /// Fails if an offset of a topic that is being promoted may differ from the source's.
    pub async fn sync_now(&self, mirror: &str) -> Result<Vec<PartitionIndex>, GroupSyncError> {
        let found = self.mirror(mirror);
        let found = found.filter(|it| it.phase == MirrorPhase::Running);
        let mirror = found.ok_or_else(|| GroupSyncError::NotRunning(mirror.to_owned()))?;
        let report = self.copy(&mirror, Scope::Final).await;
        report.check_complete()?;
        Ok(report.shards.into_iter().collect())
    }

    /// Lets members join a group that this node coordinates, whatever its state at the source.
    pub async fn promote(&self, mirror: &str, group: &str) -> Result<(), GroupSyncError> {
        let found = self.context.metadata.image().mirror(mirror).map(|it| it.id);
        let id = found.ok_or_else(|| GroupSyncError::NotRunning(mirror.to_owned()))?;
        let promote = |reply| GroupRequest::Mirror(MirrorRequest::Promote(id, group.into(), reply));
        let promoted = self.groups.request_with_timeout(group, promote).await;
        promoted.map_err(GroupSyncError::Coordinator)??;
        if let Some((_, state)) = self.known(mirror) {
            let mut report = state.report.lock();
            report
                .groups
                .entry(group.into())
                .or_default()
                .set_promoted();
        }
        Ok(())
    }
}
