//! Takes backups while this node is the controller: one each interval, and on request.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_core::metadata::{BackupId, Membership};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use super::attempt::{BackupContext, BackupFailure, NewBackup, Succession};

/// Somebody waits for a backup that begins after the request.
struct Request {
    timeout: Duration,
    reply: oneshot::Sender<Result<Arc<NewBackup>, BackupFailure>>,
}

/// The backups of a cluster, on one of its nodes.
pub struct Backups {
    context: BackupContext,
    requests: Mutex<Vec<Request>>,
    requested: Notify,
    /// The last backup that this node has taken in its present term.
    last: watch::Sender<Option<Arc<NewBackup>>>,
    in_check: Mutex<Option<BackupId>>,
    last_error: Mutex<Option<String>>,
    failures: AtomicU64,
}

impl Backups {
    pub fn new(context: BackupContext) -> Arc<Self> {
        Arc::new(Self {
            context,
            requests: Mutex::default(),
            requested: Notify::new(),
            last: watch::Sender::new(None),
            in_check: Mutex::default(),
            last_error: Mutex::default(),
            failures: AtomicU64::new(0),
        })
    }

    pub fn context(&self) -> &BackupContext {
        &self.context
    }

    /// Takes a backup that has all records that were committed before the call, unless their partition
    /// needs longer than `timeout`. Calls that wait at the same time share one.
    pub async fn now(&self, timeout: Option<Duration>) -> Result<Arc<NewBackup>, BackupFailure> {
        let mut leadership = self.context.metadata.leadership();
        let term = (*leadership.borrow()).ok_or(BackupFailure::NotController)?;
        // Without this the caller would hear of a store that is down only after the timeout.
        let owner = self.context.ownership.check().await;
        owner.inspect_err(|why| self.count_failure(why))?;
        let (reply, result) = oneshot::channel();
        let timeout = timeout.unwrap_or(self.context.options.timeout);
        {
            let mut requests = self.requests.lock();
            requests.retain(|request| !request.reply.is_closed());
            requests.push(Request { timeout, reply });
        }
        self.requested.notify_one();
        tokio::select! {
            biased;
            result = result => result.unwrap_or(Err(BackupFailure::NotController)),
            () = term_ended(&mut leadership, term) => Err(BackupFailure::NotController),
        }
    }

    /// Receives each backup that this node takes.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<NewBackup>>> {
        self.last.subscribe()
    }

    /// Keeps a backup from expiring while it is checked.
    pub(crate) fn set_in_check(&self, backup: Option<BackupId>) {
        *self.in_check.lock() = backup;
    }

    /// Why the last attempt failed, if this node is the controller. A request that failed at its first check
    /// is left to the context's `ownership`, which also notices when the store is back.
    pub fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    /// The number of attempts that have failed on this node.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Never returns.
    pub async fn run(&self) {
        loop {
            while_controller(&*self.context.metadata, |term| self.run_in(term)).await;
            self.last.send_replace(None);
            *self.last_error.lock() = None;
        }
    }

    async fn run_in(&self, term: u64) {
        let options = &self.context.options;
        let mut due = Instant::now() + self.time_until_due();
        loop {
            let requests = tokio::select! {
                biased;
                () = self.has_requests() => std::mem::take(&mut *self.requests.lock()),
                () = self.is_due(due) => Vec::new(),
            };
            let started = Instant::now();
            let timeout = requests.iter().map(|request| request.timeout).max();
            let uploads = tokio::select! {
                biased;
                uploads = self.context.upload(timeout.unwrap_or(options.timeout)) => uploads,
                // The uploads go on, and a request doesn't wait for two backups.
                () = self.has_requests(), if requests.is_empty() => continue,
            };
            let last = self.last.borrow().clone();
            let succession = Succession {
                last: last.as_ref().map(|it| &it.backup),
                in_check: *self.in_check.lock(),
                is_requested: !requests.is_empty(),
            };
            let result = match uploads {
                Ok(uploads) => self
                    .context
                    .write(term, uploads, succession)
                    .await
                    .map(Arc::new),
                Err(failure) => Err(failure),
            };
            due = match result {
                Ok(_) => started + options.interval,
                Err(_) => Instant::now() + options.retry_delay.min(options.interval),
            };
            self.report(&result);
            for request in requests {
                // The caller may have stopped waiting.
                let _ = request.reply.send(result.clone());
            }
        }
    }

    /// A new controller keeps the schedule of the one before it.
    fn time_until_due(&self) -> Duration {
        let image = self.context.metadata.image();
        image.last_backup().map_or(Duration::ZERO, |last| {
            let age_ms = self.context.clock.wall_ms().saturating_sub(last.time_ms);
            let age = Duration::from_millis(age_ms.max(0) as u64);
            self.context.options.interval.saturating_sub(age)
        })
    }

    async fn has_requests(&self) {
        while self.requests.lock().is_empty() {
            self.requested.notified().await;
        }
    }

    async fn is_due(&self, due: Instant) {
        sleep_until(due).await;
        self.until_owner().await;
    }

    /// Waits until the cluster may write to the store. `ownership` says why it may not.
    pub(crate) async fn until_owner(&self) {
        let mut states = self.context.ownership.subscribe();
        let is_owner = states.wait_for(Result::is_ok).await.is_ok();
        assert!(is_owner, "the context keeps the sender alive");
    }

    fn count_failure(&self, error: &dyn std::error::Error) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(%error, "could not take a backup");
    }

    fn report(&self, result: &Result<Arc<NewBackup>, BackupFailure>) {
        *self.last_error.lock() = result.as_ref().err().map(ToString::to_string);
        let new = match result {
            Ok(new) => new,
            Err(error) => return self.count_failure(error),
        };
        let backup = new.backup.header.id.to_string();
        if let Some(first) = new.backup.behind.first() {
            tracing::warn!(
                backup,
                partitions_behind = new.backup.behind.len(),
                first = format!("{}-{}", first.topic, first.partition),
                reason = first.reason,
                "took an incomplete backup"
            );
        } else {
            tracing::info!(backup, bytes = new.backup.header.bytes, "took a backup");
        }
        if let Some(first) = new.backup.topics_not_copied.first() {
            tracing::warn!(
                backup,
                topics = new.backup.topics_not_copied.len(),
                first,
                "the backup lacks the newer records of topics with remote.log.copy.disable"
            );
        }
        self.last.send_replace(Some(new.clone()));
    }
}

/// Waits until this node is the controller, and does the work until that term ends.
pub(crate) async fn while_controller<F: Future<Output = ()>>(
    metadata: &dyn Membership,
    work: impl FnOnce(u64) -> F,
) {
    let mut leadership = metadata.leadership();
    let term = leadership.wait_for(Option::is_some).await.map(|it| *it);
    let Ok(Some(term)) = term else {
        // The metadata plane has ended, which stops the node.
        return std::future::pending().await;
    };
    tokio::select! {
        biased;
        () = term_ended(&mut leadership, term) => {}
        () = work(term) => {}
    }
}

async fn term_ended(leadership: &mut watch::Receiver<Option<u64>>, term: u64) {
    let has_ended = leadership.wait_for(|now| *now != Some(term)).await.is_ok();
    if !has_ended {
        std::future::pending::<()>().await;
    }
}
