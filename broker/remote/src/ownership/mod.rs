//! Makes sure that only one cluster writes to a prefix (rule 21 in `docs/internals/object-storage.md`).
//!
//! The owner is the cluster of the newest object in `timelines/`. Every node checks that for itself,
//! because each has its own settings, and may be looking at another store than its peers.
//!
//! In reading order:
//! - `timeline_object`: the objects in `timelines/`
//! - `not_owner`: the reasons not to write
//! - this file: [`Ownership`], which claims a timeline and checks it
//! - `identity`: how each request makes sure that it reaches the cluster's store
//! - `inherited`: how it moves on to the next timeline after a quorum recovery
//! - `signs_of_life`: how the owner shows that it still runs

mod identity;
#[cfg(test)]
mod identity_tests;
mod inherited;
mod not_owner;
mod signs_of_life;
#[cfg(test)]
mod tests;
mod timeline_object;

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::backoff::Backoff;
use chronik_base::io::rng::Rng;
use chronik_core::metadata::{
    BackupId, Capability, ClaimState, Command, Image, MetadataPlane, Refused, Timeline,
    TimelineClaim, TimelineCommand,
};
use futures::TryStreamExt as _;
pub use not_owner::{NotOwner, ResetError};
pub(crate) use signs_of_life::{MAX_PERIOD, SignOfLife};
pub(crate) use timeline_object::TimelineError;
pub use timeline_object::TimelineObject;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::Instant;

use crate::keys;
use crate::proof::{GivenUp, count_given_up};
use crate::store::{Store, StoreError};

/// The timeline in which a node may upload, remove local segments, back up and delete. Reads need none.
pub type OwnershipState = Result<Timeline, NotOwner>;

/// For how many intervals a node stays the owner while its checks fail.
const GRACE_INTERVALS: u32 = 2;
/// The longest pause after a failed check, as a multiple of the shortest.
const MAX_BACKOFF: u32 = 10;

#[derive(Debug, Clone, Copy)]
pub struct OwnershipOptions {
    pub check_interval: Duration,
    /// The pause after the first check that failed. It doubles with each further one.
    pub retry_delay: Duration,
}

impl OwnershipOptions {
    pub fn new(check_interval: Duration) -> Self {
        Self {
            check_interval,
            retry_delay: check_interval.min(Duration::from_secs(1)),
        }
    }
}

/// What one node knows about its cluster's right to the prefix.
pub struct Ownership {
    store: Store,
    metadata: Arc<dyn MetadataPlane>,
    rng: Rng,
    options: OwnershipOptions,
    state: watch::Sender<OwnershipState>,
    /// Why the last check got no answer. Unlike `state`, it shows a short outage.
    last_error: watch::Sender<Option<String>>,
    /// When the last successful check began. Locked during a check, so that an old result never
    /// replaces a newer one.
    last_success: Mutex<Instant>,
    /// A request, or the check of another caller, has found another store.
    check_now: Notify,
}

impl Ownership {
    pub fn new(
        store: Store,
        metadata: Arc<dyn MetadataPlane>,
        rng: Rng,
        options: OwnershipOptions,
    ) -> Arc<Self> {
        Arc::new(Self {
            store,
            metadata,
            rng,
            options,
            state: watch::Sender::new(Err(NotOwner::Unchecked)),
            last_error: watch::Sender::new(None),
            last_success: Mutex::new(Instant::now()),
            check_now: Notify::new(),
        })
    }

    /// The result of the last check. A store that was down only briefly does not change it.
    pub fn state(&self) -> OwnershipState {
        self.state.borrow().clone()
    }

    /// Why the last check got no answer, whoever asked for that check.
    pub fn last_error(&self) -> Option<String> {
        self.last_error.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<OwnershipState> {
        self.state.subscribe()
    }

    /// Checks at once, then each interval and whenever the cluster's claim changes. Repeats a check that got
    /// no answer, also that of another caller, or that found another store. Never returns.
    pub async fn run(&self) {
        let basis = |image: &Image| (image.cluster_version(), image.timeline_claim().copied());
        let mut images = self.metadata.subscribe();
        let mut errors = self.last_error.subscribe();
        let min = self.options.retry_delay;
        let backoff = Backoff {
            min,
            max: min * MAX_BACKOFF,
        };
        let mut failures = 0_u32;
        loop {
            let checked = basis(&images.borrow_and_update());
            let mut pause = self.options.check_interval;
            if self.check().await.is_err_and(|it| it.may_end_soon()) {
                failures = failures.saturating_add(1);
                pause = pause.min(backoff.with_jitter(failures, &self.rng));
            } else {
                failures = 0;
            }
            let changed = async {
                if images.wait_for(|it| basis(it) != checked).await.is_err() {
                    // The metadata plane has stopped, and the node is about to.
                    std::future::pending::<()>().await;
                }
            };
            let failed_elsewhere = async {
                let has_failed = errors.wait_for(Option::is_some).await.is_ok();
                assert!(has_failed, "`self` keeps the sender alive");
            };
            tokio::select! {
                biased;
                () = changed => {}
                () = failed_elsewhere, if failures == 0 => {}
                () = self.check_now.notified(), if failures == 0 => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Asks the store now. Claims a timeline first, if the cluster has none and the prefix is empty.
    pub async fn check(&self) -> OwnershipState {
        let mut last_success = self.last_success.lock().await;
        let began = Instant::now();
        let result = self.claim_and_verify().await;
        let error = match &result {
            Err(why @ NotOwner::Unreachable(_)) => Some(why.to_string()),
            _ => None,
        };
        let keeps_state = error.is_some()
            && match self.state() {
                Ok(timeline) => {
                    last_success.elapsed() < self.options.check_interval * GRACE_INTERVALS
                        && self.metadata.image().writable_timeline() == Some(timeline)
                }
                Err(reason) => reason.is_stopped(),
            };
        self.last_error.send_replace(error);
        if result.is_ok() {
            *last_success = began;
        }
        if self.state().is_ok() && result.as_ref().is_err_and(NotOwner::is_stopped) {
            // Wake `run` to retry the check, even if another caller triggered this one.
            self.check_now.notify_one();
        }
        if !keeps_state {
            self.publish(result.clone());
        }
        result
    }

    /// Begins anew in an empty prefix: the cluster forgets its objects and backups, and uploads its logs
    /// again. Only an administrator asks for this, because a mistyped URL looks the same to a node.
    pub async fn reset(&self) -> Result<Timeline, ResetError> {
        let image = self.metadata.image();
        if let Some(claim) = image.timeline_claim() {
            if let Some(key) = self
                .any_key(&[keys::LOGS, keys::BACKUPS, keys::TIMELINES])
                .await?
            {
                let store = self.store.name().to_owned();
                return Err(ResetError::NotEmpty { store, key });
            }
            let (token, replaces) = (self.rng.uuid(), Some(claim.token));
            let refusal = self
                .propose(TimelineCommand::Begin { token, replaces })
                .await?;
            if refusal == Some(Refused::TopicTiered) {
                let image = self.metadata.image();
                let topic = image.tiered_topics().next().unwrap_or_default();
                return Err(ResetError::Tiered(topic.to_owned()));
            }
            let (before, after) = (&image, &self.metadata.image());
            count_given_up(GivenUp::Prefix { before, after });
        }
        Ok(self.check().await?)
    }

    async fn claim_and_verify(&self) -> OwnershipState {
        // Each round but the last moves the claim on to its next state.
        loop {
            let image = self.metadata.image();
            if let Some(reason) = known_without_store(&image) {
                return Err(reason);
            }
            let command = match image.timeline_claim() {
                None => TimelineCommand::Begin {
                    token: self.rng.uuid(),
                    replaces: None,
                },
                Some(claim) if claim.state == ClaimState::Pending => {
                    let object = self.create_object(claim, image.cluster_id()).await?.id;
                    let token = claim.token;
                    TimelineCommand::Confirm { token, object }
                }
                Some(claim) if claim.state == ClaimState::Inherited => {
                    self.leave_inherited_timeline(claim, &image).await?;
                    continue;
                }
                Some(claim) => {
                    self.verify_object(claim).await?;
                    let newest = self.newest_backup(claim.timeline, &image).await?;
                    let Some(index) = newest.filter(|it| *it > self.metadata.image().index())
                    else {
                        return Ok(claim.timeline);
                    };
                    // This node may just be behind. The order of the Raft log tells.
                    let token = claim.token;
                    TimelineCommand::CheckBackup { token, index }
                }
            };
            // After a refusal, the image shows what another node has done meanwhile.
            self.propose(command).await?;
        }
    }

    /// Returns the object of a pending claim. Any node may have created it, also before a crash.
    async fn create_object(
        &self,
        claim: &TimelineClaim,
        cluster_id: &str,
    ) -> Result<TimelineObject, NotOwner> {
        // In this order, because the cluster's other nodes write the timeline first.
        let other_key = self.any_key(&[keys::LOGS, keys::BACKUPS]).await?;
        let newest = match (timelines(&self.store).await?.pop(), other_key) {
            (Some(newest), _) => TimelineObject::read(&self.store, newest).await?,
            (None, Some(_)) => return Err(self.in_use(None)),
            (None, None) => {
                let object = TimelineObject {
                    timeline: claim.timeline,
                    id: self.rng.uuid(),
                    claim: claim.token,
                    cluster_id: cluster_id.to_owned(),
                    restored_from: None,
                };
                object.create(&self.store).await?
            }
        };
        if newest.claim == claim.token {
            Ok(newest)
        } else {
            Err(self.in_use(Some(newest.cluster_id)))
        }
    }

    /// Checks that the newest timeline is that of the confirmed claim.
    async fn verify_object(&self, claim: &TimelineClaim) -> Result<(), NotOwner> {
        let newest = timelines(&self.store).await?.pop();
        let newest = newest.ok_or_else(|| self.missing(keys::timeline(claim.timeline)))?;
        self.check_object(claim, TimelineObject::read(&self.store, newest).await?)
    }

    /// Checks that the object of the newest timeline is that of the claim.
    fn check_object(&self, claim: &TimelineClaim, object: TimelineObject) -> Result<(), NotOwner> {
        let newest = object.timeline;
        if object.id == claim.token {
            Ok(())
        } else if newest > claim.timeline && object.restored_from.is_some() {
            Err(NotOwner::Superseded {
                store: self.store.name().to_owned(),
                cluster_id: object.cluster_id,
                timeline: newest,
            })
        } else {
            Err(self.in_use(Some(object.cluster_id)))
        }
    }

    /// The index of the timeline's newest backup in the store. The newest is never deleted, so a store
    /// with an older one than the `earlier` image has lost objects, or is an old copy.
    async fn newest_backup(
        &self,
        timeline: Timeline,
        earlier: &Image,
    ) -> Result<Option<u64>, NotOwner> {
        let ids = backup_ids(&self.store).await?;
        // Somebody has deleted the timeline of a restore, and `latest` still means its backups.
        if let Some(&later) = ids.last().filter(|id| id.timeline > timeline) {
            let (store, key) = (self.store.name().to_owned(), keys::backup(later));
            return Err(NotOwner::LaterBackup { store, key });
        }
        let newest = ids.into_iter().rfind(|id| id.timeline == timeline);
        match earlier
            .last_backup()
            .filter(|it| it.id.timeline == timeline)
        {
            Some(last) if newest < Some(last.id) => Err(self.missing(keys::backup(last.id))),
            _ => Ok(newest.map(|id| id.index)),
        }
    }

    /// A key below one of the prefixes.
    async fn any_key(&self, prefixes: &[&str]) -> Result<Option<String>, NotOwner> {
        for prefix in prefixes {
            let page = self.store.list_page(prefix, None).await?;
            if let Some(object) = page.objects.into_iter().next() {
                return Ok(Some(object.key));
            }
        }
        Ok(None)
    }

    /// Returns why the command was refused, if it was.
    async fn propose(&self, command: TimelineCommand) -> Result<Option<Refused>, NotOwner> {
        let outcome = self.metadata.propose(Command::Timeline(command)).await;
        let outcome = outcome.map_err(|error| NotOwner::Unreachable(error.to_string()))?;
        Ok(outcome.refused())
    }

    fn in_use(&self, cluster_id: Option<String>) -> NotOwner {
        let store = self.store.name().to_owned();
        NotOwner::PrefixInUse { store, cluster_id }
    }

    fn missing(&self, key: String) -> NotOwner {
        let store = self.store.name().to_owned();
        NotOwner::Missing { store, key }
    }

    /// Logs only a change of the kind, because the text of a store's error may differ each time.
    fn publish(&self, state: OwnershipState) {
        let kind = |state: &OwnershipState| state.as_ref().copied().map_err(NotOwner::label);
        let before = self.state();
        if kind(&before) != kind(&state) {
            log(self.store.name(), &state);
        }
        if before != state {
            self.state.send_modify(|it| *it = state);
        }
    }
}

fn log(store: &str, state: &OwnershipState) {
    match state {
        Ok(timeline) => tracing::info!(store, %timeline, "this cluster owns the object store"),
        Err(reason @ NotOwner::ReadOnly) => tracing::info!(store, "{reason}"),
        Err(reason) if reason.is_stopped() => {
            tracing::error!(
                store,
                "uploads, backups and removals have stopped: {reason}"
            );
        }
        Err(reason) => tracing::warn!(store, "uploads, backups and removals wait: {reason}"),
    }
}

/// The reason not to write, if the metadata alone has one.
fn known_without_store(image: &Image) -> Option<NotOwner> {
    if !image.supports(Capability::ObjectStorage) {
        return Some(NotOwner::ClusterVersionTooOld);
    }
    match image.timeline_claim()?.state {
        ClaimState::ReadOnly => Some(NotOwner::ReadOnly),
        ClaimState::Diverged => Some(NotOwner::Diverged),
        ClaimState::Pending | ClaimState::Confirmed | ClaimState::Inherited => None,
    }
}

/// The timelines in the store, oldest first.
pub async fn timelines(store: &Store) -> Result<Vec<Timeline>, StoreError> {
    list_sorted(store, keys::TIMELINES, keys::parse_timeline).await
}

/// The ids of all objects in `backups/`, oldest first.
pub async fn backup_ids(store: &Store) -> Result<Vec<BackupId>, StoreError> {
    list_sorted(store, keys::BACKUPS, keys::parse_backup).await
}

/// Leaves out the files of others.
async fn list_sorted<T: Ord>(
    store: &Store,
    prefix: &str,
    parse: fn(&str) -> Option<T>,
) -> Result<Vec<T>, StoreError> {
    let (mut objects, mut ids) = (store.list(prefix, None), Vec::new());
    while let Some(object) = objects.try_next().await? {
        ids.extend(parse(&object.key));
    }
    ids.sort_unstable();
    Ok(ids)
}
