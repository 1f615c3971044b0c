//! Metrics of the rebuild of an absent node. They come from the metadata, so all nodes report the same.

use std::fmt;

use chronik_core::metadata::controller::rebuild_planner::{RebuildState, RebuildStatus};
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{encode_gauge, encode_gauge_family};

pub(super) fn encode_rebuild(
    status: Option<&RebuildStatus>,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let states = RebuildState::NAMES.map(|state| {
        let is_state = status.is_some_and(|it| it.state.name() == state);
        ([("state", state)], f64::from(u8::from(is_state)))
    });
    let state = (
        "chronik_rebuild_state",
        "1 while the rebuild of an absent node is in this state, otherwise 0",
    );
    encode_gauge_family(encoder, state, states.into_iter())?;
    let left = (
        "chronik_rebuild_partitions_left",
        "Partitions that still have a replica on the node of the rebuild",
    );
    encode_gauge(encoder, left, f64::from(status.map_or(0, |it| it.left)))?;
    let blocked = (
        "chronik_rebuild_partitions_blocked",
        "Partitions that cannot leave the node of the rebuild",
    );
    let count = status.map_or(0, RebuildStatus::blocked);
    encode_gauge(encoder, blocked, f64::from(count))
}
