//! Finds out to which followers this node gets no records through, and which links lose packets, for its heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::ids::NodeId;
use tokio::time::Instant;

use super::ReplicaManager;
use super::links::LinkMetrics;
use crate::metadata::heartbeat::{LINK_FAILURE_MEMORY, LinkFault, LinkReport};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Calls `report` with the current faults, again and again. Runs until it is dropped.
pub async fn watch_links(
    partitions: &ReplicaManager,
    metrics: &LinkMetrics,
    report: impl Fn(LinkReport),
) {
    let memory = partitions.signals.timeout_scale.of(LINK_FAILURE_MEMORY);
    let mut last_failures: BTreeMap<NodeId, Instant> = BTreeMap::new();
    loop {
        let (now, image) = (Instant::now(), partitions.image.load_full());
        let failed = partitions.signals.take_failed_links();
        last_failures.extend(failed.into_iter().map(|follower| (follower, now)));
        last_failures.retain(|&follower, at| {
            let is_alive = image.as_ref().and_then(|it| it.active_epoch(follower));
            is_alive.is_some() && now - *at < memory
        });
        let mut awaited = BTreeSet::new();
        if !last_failures.is_empty() {
            for partition in partitions.all() {
                partition.add_awaited_followers(&mut awaited);
            }
        }
        let fault = |follower: &NodeId| {
            if awaited.contains(follower) {
                (*follower, LinkFault::Blocking)
            } else {
                (*follower, LinkFault::Unsteady)
            }
        };
        report(LinkReport {
            faults: last_failures.keys().map(fault).collect(),
            losses: metrics.measure_packet_loss(now),
        });
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
