//! The coordinators. Each keeps its state in an internal topic, and the leader of a partition of
//! this topic coordinates the keys of the partition. `docs/internals/coordinators.md` has the rules.
//!
//! - [`group`]: groups and their committed offsets
//! - [`transaction`]: transactional ids and their transactions
//! - [`share_state`]: what share groups have done with their records; [`ShareGroups`] joins it to `group`
//! - [`high_watermarks`]: the ends of the partitions that other nodes lead, for the lag of groups
//! - [`producer_ids`]: ids for producers, which come from the metadata plane
//!
//! They are built on:
//! - `runtime`: runs a state machine on each partition that this node leads
//! - `internal_topic`: creates the topics
//! - `record_codec`: reads and writes the fields of their records
//! - [`peers`]: connections to the coordinators of other nodes

mod context;
pub mod group;
pub mod high_watermarks;
pub mod internal_topic;
pub mod name_pattern;
pub mod peers;
pub mod producer_ids;
mod record_codec;
pub mod runtime;
mod share_groups;
pub mod share_state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod transaction;

use std::sync::Arc;

use tokio_util::sync::DropGuard;

pub use self::context::{CoordinatorContext, CoordinatorTasks};
pub use self::group::{GroupCoordinator, GroupOptions, OFFSETS_TOPIC};
use self::producer_ids::ProducerIds;
pub use self::share_groups::ShareGroups;
pub use self::transaction::{TRANSACTION_STATE_TOPIC, TransactionCoordinator};

/// The coordinators of a node. Their tasks end when this is dropped.
pub struct Coordinators {
    pub groups: Arc<GroupCoordinator>,
    pub transactions: Arc<TransactionCoordinator>,
    pub share_groups: Arc<ShareGroups>,
    pub producer_ids: ProducerIds,
    tasks: CoordinatorTasks,
    _cancel_tasks: DropGuard,
}

impl Coordinators {
    pub fn start(context: &CoordinatorContext) -> Self {
        let producer_ids = ProducerIds::start(
            context.node,
            Arc::clone(&context.metadata),
            context.rng.clone(),
        );
        let groups = GroupCoordinator::start(context);
        Self {
            transactions: TransactionCoordinator::start(
                &context.for_transactions(),
                Arc::clone(&groups),
                producer_ids.clone(),
            ),
            share_groups: ShareGroups::start(context, &groups),
            groups,
            producer_ids,
            tasks: context.tasks.clone(),
            _cancel_tasks: context.tasks.drop_guard(),
        }
    }

    /// Ends all tasks, and waits for them. Waiting requests get NOT_COORDINATOR.
    pub async fn stop(&self) {
        self.tasks.stop().await;
    }
}
