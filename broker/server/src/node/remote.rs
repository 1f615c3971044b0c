//! Starts the node's use of its object store: uploads, total retention, and the recovery of leaders.

use std::sync::Arc;

use chronik_base::io::disk::Disk;
use chronik_base::io::rng::Rng;
use chronik_config::{RemoteConfig, Settings};
use chronik_core::metadata::Image;
use chronik_core::raft::RaftNode;
use chronik_core::stream::{ReplicaManager, skip_recoveries};
use chronik_core::wal::EventLoops;
use chronik_remote::store::Store;
use chronik_remote::{Remote, RemoteOptions, RemoteParts};
use tokio::runtime::Handle;

use super::tasks::TaskGroup;
use super::{Io, NodeError, failed, refused};

/// A node's object store. The simulation has its own, and tiny sizes.
#[derive(Clone)]
pub struct RemoteStore {
    pub store: Store,
    pub options: RemoteOptions,
    /// Runs the uploads and the downloads, so that they delay no client.
    pub runtime: Handle,
}

impl RemoteStore {
    /// Opens the store, and starts the thread that uses it. Sends no request, so a node starts while its
    /// store is down.
    pub fn open(
        config: &RemoteConfig,
        memory_bytes: usize,
        disk: Arc<dyn Disk>,
    ) -> Result<(Self, EventLoops), NodeError> {
        let store = Store::open(&config.store, disk, Rng::from_os()).map_err(refused)?;
        let thread = EventLoops::start("remote", 1).map_err(failed)?;
        let opened = Self {
            store,
            options: RemoteOptions::new(config, memory_bytes),
            runtime: thread.runtimes().remove(0),
        };
        Ok((opened, thread))
    }
}

/// Connects the store with the replicas. To be called before their logs are maintained.
pub(super) fn start(
    store: Option<RemoteStore>,
    io: &Io,
    raft: &Arc<RaftNode>,
    partitions: &Arc<ReplicaManager>,
    settings: &Arc<Settings>,
    tasks: &mut TaskGroup,
) -> Option<Arc<Remote>> {
    let (metadata, partitions) = (raft.clone(), partitions.clone());
    let Some(RemoteStore {
        store,
        options,
        runtime,
    }) = store
    else {
        tasks.spawn("let leaders serve without a store", |stop| async move {
            stop.run_until_cancelled(skip_recoveries(partitions, metadata))
                .await;
            Ok(())
        });
        return None;
    };
    let parts = RemoteParts {
        store,
        metadata,
        partitions,
        settings: settings.clone(),
        clock: io.clock.clone(),
        rng: io.rng.clone(),
    };
    let remote = Remote::new(parts, options);
    let _runtime = runtime.enter();
    let running = remote.clone();
    tasks.spawn("upload to the object store", |stop| async move {
        stop.run_until_cancelled(running.run()).await;
        Ok(())
    });
    let reader = remote.reader.clone();
    tasks.spawn("read from the object store", |stop| async move {
        reader.run(stop).await;
        Ok(())
    });
    Some(remote)
}

/// Refuses the start of a node without a store while a topic is tiered (rule 16). The node would take
/// its local start for the log start, and as a leader make all replicas forget the older records.
pub(super) fn check_no_tiered_topic(image: &Image) -> Result<(), NodeError> {
    let mut tiered = image.tiered_topics();
    let Some(first) = tiered.next() else {
        return Ok(());
    };
    let others = match tiered.count() {
        0 => String::new(),
        1 => " and one other".to_owned(),
        count => format!(" and {count} others"),
    };
    Err(refused(format!(
        "chronik.remote.url is not set, but the topic {first}{others} has records in an object store \
         (remote.storage.enable=true). Set chronik.remote.url as on the other nodes. To do without \
         the store, first set remote.storage.enable=false and remote.log.delete.on.disable=true on \
         these topics, which deletes their older records"
    )))
}
