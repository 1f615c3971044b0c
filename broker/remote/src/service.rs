//! [`Remote`]: everything that a node with an object store runs.

use std::sync::Arc;

use chronik_base::io::clock::Clock;
use chronik_base::io::rng::Rng;
use chronik_config::{RemoteConfig, Settings};
use chronik_core::log::RemotePolicy;
use chronik_core::metadata::MetadataPlane;
use chronik_core::stream::ReplicaManager;

use crate::backup::BackupOptions;
use crate::commit::Committer;
use crate::context::RemoteContext;
use crate::memory::MemoryBudget;
use crate::ownership::{NotOwner, Ownership, OwnershipOptions, OwnershipState};
use crate::read::{ReadOptions, RemoteReader};
use crate::recovery::Recovery;
use crate::retention::Retention;
use crate::store::Store;
use crate::upload::{UploadMode, UploadOptions, Uploader};

/// All sizes and intervals. Tests and the simulation make them tiny.
#[derive(Debug, Clone)]
pub struct RemoteOptions {
    pub ownership: OwnershipOptions,
    pub read: ReadOptions,
    pub upload: UploadOptions,
    pub backup: BackupOptions,
}

impl RemoteOptions {
    /// The options for these settings. Half of the memory is for uploads, and half for reads.
    pub fn new(config: &RemoteConfig, memory_bytes: usize) -> Self {
        Self {
            ownership: OwnershipOptions::new(config.backup.interval),
            read: ReadOptions {
                memory_bytes: memory_bytes / 2,
                ..ReadOptions::default()
            },
            upload: UploadOptions::new(config.object_bytes as usize, memory_bytes / 2),
            backup: BackupOptions::new(&config.backup),
        }
    }
}

/// The parts of a node that [`Remote`] works with.
pub struct RemoteParts {
    pub store: Store,
    pub metadata: Arc<dyn MetadataPlane>,
    pub partitions: Arc<ReplicaManager>,
    pub settings: Arc<Settings>,
    pub clock: Arc<dyn Clock>,
    pub rng: Rng,
}

/// A node's use of its object store.
pub struct Remote {
    pub context: RemoteContext,
    pub options: RemoteOptions,
    pub ownership: Arc<Ownership>,
    /// Has its own task, see [`RemoteReader::run`].
    pub reader: Arc<RemoteReader>,
    pub uploader: Arc<Uploader>,
    pub recovery: Arc<Recovery>,
    retention: Retention,
    committer: Arc<Committer>,
}

impl Remote {
    /// Does no I/O. To be called before the logs are compacted, because that has to wait for uploads.
    pub fn new(parts: RemoteParts, options: RemoteOptions) -> Arc<Self> {
        let ownership = Ownership::new(
            parts.store,
            Arc::clone(&parts.metadata),
            parts.rng.clone(),
            options.ownership,
        );
        let context = RemoteContext {
            node: parts.settings.node(),
            store: ownership.verified_store(),
            metadata: parts.metadata,
            partitions: parts.partitions,
            settings: parts.settings,
            clock: parts.clock,
            rng: parts.rng,
            ownership: ownership.subscribe(),
        };
        let upload = &options.upload;
        let metadata = Arc::clone(&context.metadata);
        let committer = Arc::new(Committer::new(metadata, upload.commit_interval));
        let memory = Arc::new(MemoryBudget::new(upload.memory_bytes));
        let remote = Self {
            reader: RemoteReader::new(
                context.store.clone(),
                Arc::clone(&context.metadata),
                Arc::clone(&context.settings),
                options.read.clone(),
            ),
            uploader: Arc::new(Uploader::new(
                context.clone(),
                upload.clone(),
                Arc::clone(&committer),
                Arc::clone(&memory),
            )),
            recovery: Arc::new(Recovery::new(
                context.clone(),
                upload.clone(),
                Arc::clone(&committer),
                memory,
            )),
            retention: Retention::new(context.clone(), Arc::clone(&committer)),
            committer,
            ownership,
            context,
            options,
        };
        remote.set_policy(&remote.ownership.state());
        Arc::new(remote)
    }

    /// Checks the ownership, uploads, applies retention, and recovers leaders. Never returns. All of it
    /// may be dropped at any moment, as in a crash.
    pub async fn run(&self) {
        tokio::join!(
            biased;
            self.ownership.run(),
            self.ownership.show_life(self.context.node),
            self.follow_ownership(),
            self.recovery.run(),
            self.uploader.run(),
            self.retention.run(),
            self.committer.run(),
        );
    }

    async fn follow_ownership(&self) {
        let mut ownership = self.ownership.subscribe();
        loop {
            let state = ownership.borrow_and_update().clone();
            self.set_policy(&state);
            let changed = ownership.changed().await;
            changed.expect("`self` holds the sender");
        }
    }

    /// Tells the logs whether they may remove segments (rule 21), and whether their compaction has to
    /// wait for uploads (rule 15). It doesn't wait for uploads that need an administrator first.
    fn set_policy(&self, ownership: &OwnershipState) {
        let expects_uploads = ownership.as_ref().err().is_none_or(NotOwner::is_undecided);
        let mut policy = RemotePolicy {
            may_remove: ownership.is_ok(),
            ..RemotePolicy::default()
        };
        if expects_uploads {
            policy.is_backed_up = UploadMode::is_backed_up(self.context.is_backup_enabled());
        }
        self.context.partitions.set_remote_policy(policy);
    }
}
