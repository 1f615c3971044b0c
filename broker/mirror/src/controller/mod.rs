//! The controller of mirrors, which runs on the Raft leader. Each mirror has a `worker` of its own, so
//! a source that is slow or dead delays no other.
//!
//! | what follows the source | decisions, without I/O | driver |
//! | --- | --- | --- |
//! | topics, partitions, leader epochs | `topics`, `replicas`, `deletions` | `topic_sync` |
//! | settings | `settings` | `topic_sync` |
//! | ACLs and quotas | `security` | `security_sync`, `protection` |
//! | promotions | `promotion::verifier` | `promotion`, `acl_fence` |
//!
//! `log_starts` finds records that a copy lacks, with `retention`, and `lacking_records` keeps looking for
//! them. `late_writes` watches the source after a promotion, and `report` has what users are shown.

pub(crate) mod acl_fence;
mod deletions;
mod lacking_records;
mod late_writes;
pub(crate) mod log_starts;
pub(crate) mod promotion;
pub(crate) mod protection;
pub(crate) mod replicas;
mod report;
pub(crate) mod retention;
mod security;
pub(crate) mod security_sync;
#[cfg(test)]
mod security_tests;
mod settings;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod topic_sync;
pub(crate) mod topics;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;

use self::report::Report;
use self::worker::Worker;
pub(crate) use self::worker::{SyncError, connect};
use crate::nodes::Nodes;
use crate::proto::ControllerReport;

/// The reports of the mirrors, while this node is the controller.
#[derive(Default)]
pub(crate) struct Reports(Mutex<BTreeMap<Arc<str>, Arc<Mutex<Report>>>>);

impl Reports {
    pub(crate) fn of(&self, mirror: &str) -> Option<ControllerReport> {
        let report = self.0.lock().get(mirror).cloned()?;
        let encoded = report.lock().encode();
        Some(encoded)
    }
}

/// Runs until the metadata plane ends. `leadership` has the term while this node is the Raft leader.
pub(crate) async fn run(nodes: &Arc<Nodes>, mut leadership: watch::Receiver<Option<u64>>) {
    loop {
        let term = *leadership.borrow_and_update();
        let lead = async {
            if let Some(term) = term {
                lead(nodes, term).await;
            }
            std::future::pending::<()>().await;
        };
        let has_ended = tokio::select! {
            biased;
            has_ended = async { leadership.wait_for(|now| *now != term).await.is_err() } => has_ended,
            () = lead => true,
        };
        nodes.local.reports.0.lock().clear();
        if has_ended {
            return;
        }
    }
}

/// Keeps a worker running for each mirror.
async fn lead(nodes: &Arc<Nodes>, term: u64) {
    let reports = &nodes.local.reports.0;
    let mut images = nodes.local.context.metadata.subscribe();
    let mut started: BTreeMap<Arc<str>, (u64, AbortHandle)> = BTreeMap::new();
    let mut workers = FuturesUnordered::new();
    loop {
        let image = images.borrow_and_update().clone();
        started.retain(|name, (id, worker)| {
            let exists = image.mirror(name).is_some_and(|it| it.id == *id);
            if !exists {
                worker.abort();
                reports.lock().remove(name);
            }
            exists
        });
        for mirror in image.mirrors() {
            started.entry(mirror.name.clone()).or_insert_with(|| {
                let report = Arc::<Mutex<Report>>::default();
                reports.lock().insert(mirror.name.clone(), report.clone());
                let (worker, handle) =
                    abortable(Worker::new(nodes.clone(), term, mirror, report).run());
                workers.push(worker);
                (mirror.id, handle)
            });
        }
        drop(image);
        tokio::select! {
            biased;
            changed = images.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            Some(_aborted) = workers.next() => {}
        }
    }
}
