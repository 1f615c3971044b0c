//! Partitions that are loaded from the object store, after a restore or an unclean election. The brokers
//! do that by themselves, and the operator only reports it.

use super::kinds::RESTORE;
use super::recommendation::Recommendation;
use super::state::ClusterState;
use crate::text::count;

pub(super) fn await_partitions(state: &ClusterState) -> Recommendation {
    match state.metadata.as_ref().map_or(0, |it| it.recovering) {
        0 => Recommendation::Nothing,
        left => {
            let partitions = count(left, "partition");
            let message = format!("Loading {partitions} from the object store");
            Recommendation::in_progress(RESTORE, message).with_replicas_to_copy(left)
        }
    }
}
