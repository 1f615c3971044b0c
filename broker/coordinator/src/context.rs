//! The parts of a node that its coordinators use.

use std::sync::Arc;

use chronik_base::ids::{NodeId, PartitionIndex};
use chronik_base::io::clock::Clock;
use chronik_base::io::rng::Rng;
use chronik_base::limit::{Limit, LimitKind};
use chronik_config::{Settings, StateLimits};
use chronik_core::metadata::{Image, MetadataPlane};
use chronik_core::stream::ReplicaManager;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::peers::Peers;

#[derive(Clone)]
pub struct CoordinatorContext {
    pub node: NodeId,
    pub clock: Arc<dyn Clock>,
    pub rng: Rng,
    pub metadata: Arc<dyn MetadataPlane>,
    pub partitions: Arc<ReplicaManager>,
    pub settings: Arc<Settings>,
    pub peers: Arc<Peers>,
    pub tasks: CoordinatorTasks,
    /// The runtimes that share the shards of the transaction coordinator. At least one.
    pub transaction_runtimes: Vec<Handle>,
    /// One permit for each shard that may read its log at the same time. After a failover, a node
    /// loads dozens of shards, whose buffers would not fit a small memory limit together.
    pub load_buffers: Arc<Semaphore>,
}

impl CoordinatorContext {
    /// A limit that follows its setting.
    pub(super) fn limit(&self, kind: LimitKind, max: fn(&StateLimits) -> u64) -> Arc<Limit> {
        let limit = Limit::new(kind);
        let mut images = self.metadata.subscribe();
        let (settings, followed) = (Arc::clone(&self.settings), Arc::clone(&limit));
        let apply = move |image: Arc<Image>| {
            followed.set_max(max(&settings.pool_sizes(&image).limits));
        };
        apply(images.borrow_and_update().clone());
        self.tasks.spawn(async move {
            while images.changed().await.is_ok() {
                let image = images.borrow_and_update().clone();
                apply(image);
            }
        });
        limit
    }

    /// The same context, but its tasks run on `transaction_runtimes`.
    pub(super) fn for_transactions(&self) -> Self {
        let mut context = self.clone();
        context.tasks.runtimes = self.transaction_runtimes.as_slice().into();
        context
    }
}

/// The tasks of the coordinators. They are cancelled together.
#[derive(Clone)]
pub struct CoordinatorTasks {
    /// At least one.
    runtimes: Arc<[Handle]>,
    tracker: TaskTracker,
    stopping: CancellationToken,
}

impl CoordinatorTasks {
    /// The tasks will run on the current Tokio runtime.
    pub fn on_current_runtime() -> Self {
        Self {
            runtimes: Arc::new([Handle::current()]),
            tracker: TaskTracker::new(),
            stopping: CancellationToken::new(),
        }
    }

    /// Runs a task until it ends or the coordinators stop. Can be called from any thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(task, &self.runtimes[0]);
    }

    /// Like [`Self::spawn`], but the partitions are spread over all runtimes.
    pub(super) fn spawn_shard(
        &self,
        partition: PartitionIndex,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn_on(
            task,
            &self.runtimes[partition.get() as usize % self.runtimes.len()],
        );
    }

    fn spawn_on(&self, task: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        let task = self.stopping.clone().run_until_cancelled_owned(task);
        self.tracker.spawn_on(task, runtime);
    }

    pub(super) fn drop_guard(&self) -> DropGuard {
        self.stopping.clone().drop_guard()
    }

    pub(super) async fn stop(&self) {
        self.stopping.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }
}
