//! Finds out whether the owner of a prefix still runs (rule 21). It only reads.

use std::time::Duration;

use chronik_core::metadata::{BackupId, Timeline};
use tokio::time::Instant;

use super::RestoreError;
use crate::backup::{self, BackupHeader};
use crate::ownership::{
    MAX_PERIOD, SignOfLife, TimelineError, TimelineObject, backup_ids, timelines,
};
use crate::store::{ErrorKind, Store};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for the election of another controller.
const MARGIN: Duration = Duration::from_secs(10);
const MAX_WAIT: Duration = Duration::from_mins(15);
/// So many of the last gaps between backups tell their interval, if there are at least a third as many.
const GAPS: usize = 12;

/// A cluster that wants the prefix.
pub(super) struct Watcher<'a> {
    pub store: &'a Store,
    pub cluster_id: &'a str,
    /// Its own `chronik.backup.interval.ms`, and its time. Both matter only if the owner is of a release
    /// without signs of life.
    pub backup_interval: Duration,
    pub now_ms: i64,
}

impl Watcher<'_> {
    /// Returns when the owner has been silent for longer than a running cluster is.
    pub(super) async fn until_unused(&self) -> Result<(), RestoreError> {
        let sign = SignOfLife::list(self.store).await?.pop();
        let backup = backup_ids(self.store).await?.pop();
        let of_backup = backup.map(|id| id.timeline);
        let Some(timeline) = timelines(self.store).await?.pop().max(of_backup) else {
            return Ok(());
        };
        let owner = self.owner(timeline).await?;
        let silence = match (sign, backup) {
            (Some(sign), _) if sign.timeline == timeline => longest_silence(sign.period),
            (_, Some(id)) if id.timeline == timeline => self.until_backup_is_overdue(id).await?,
            // An earlier attempt of this cluster has waited already.
            _ if owner.as_deref() == Some(self.cluster_id) => Duration::ZERO,
            _ => longest_silence(MAX_PERIOD),
        };
        let store = self.store.name().to_owned();
        if silence > MAX_WAIT {
            return Err(RestoreError::MayBeInUse(store));
        }
        let deadline = Instant::now() + silence;
        if !silence.is_zero() {
            tracing::info!(
                store,
                seconds = silence.as_secs(),
                "watching whether another cluster still writes to the store; chronik.restore.take.over=true skips this"
            );
        }
        while Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
            if SignOfLife::any_after(self.store, sign).await?
                || backup_ids(self.store).await?.pop() > backup
            {
                return Err(RestoreError::InUse { store, owner });
            }
        }
        Ok(())
    }

    /// The id of the timeline's cluster. `None` if the object is lost, which must not prevent a restore.
    async fn owner(&self, timeline: Timeline) -> Result<Option<String>, RestoreError> {
        match TimelineObject::read(self.store, timeline).await {
            Ok(object) => Ok(Some(object.cluster_id)),
            Err(TimelineError::Store(error)) if error.kind != ErrorKind::NotFound => {
                Err(error.into())
            }
            Err(error) => {
                tracing::warn!(%error, "the owner of the store is unknown");
                Ok(None)
            }
        }
    }

    async fn until_backup_is_overdue(&self, newest: BackupId) -> Result<Duration, RestoreError> {
        let header = match backup::read_header(self.store, newest).await {
            Ok(header) => header,
            Err(error) if error.is_lost() => {
                tracing::warn!(%error, "the time of the newest backup is unknown");
                return Ok(longest_silence(self.backup_interval));
            }
            Err(error) => return Err(error.into()),
        };
        let interval = usual_gap(&header).unwrap_or(self.backup_interval);
        let age = elapsed(header.time_ms, self.now_ms);
        // From cluster version 5 on its first sign of life may be due, whatever the clock says.
        let shows_life = header.retention_ms.is_some();
        let least = shows_life.then(|| longest_silence(MAX_PERIOD));
        Ok((longest_silence(interval).saturating_sub(age)).max(least.unwrap_or_default()))
    }
}

/// One write may fail.
fn longest_silence(period: Duration) -> Duration {
    period.saturating_mul(2).saturating_add(MARGIN)
}

fn elapsed(from_ms: i64, to_ms: i64) -> Duration {
    Duration::from_millis(to_ms.saturating_sub(from_ms).max(0) as u64)
}

/// The second longest of the last gaps. The longest may be an outage, and requested backups make short ones.
fn usual_gap(newest: &BackupHeader) -> Option<Duration> {
    let own = newest
        .kept
        .iter()
        .filter(|it| it.id.timeline == newest.id.timeline);
    let times: Vec<i64> = own.map(|it| it.time_ms).chain([newest.time_ms]).collect();
    let gaps = times.windows(2).rev().take(GAPS);
    let mut gaps: Vec<Duration> = gaps.map(|it| elapsed(it[0], it[1])).collect();
    gaps.sort_unstable();
    (gaps.len() >= GAPS / 3).then(|| gaps[gaps.len() - 2])
}
