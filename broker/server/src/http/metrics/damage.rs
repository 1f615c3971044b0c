//! Metrics of damaged replicas, from the metadata. All nodes report the same values.

use std::fmt;

use chronik_core::metadata::Image;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{encode_gauge, encode_gauge_family};
use crate::admin::damage::{damaged_partitions, lacks_intact_copy};

/// A lost directory can damage thousands of replicas at once. The worst ones get a series.
const MAX_SERIES: usize = 100;

pub(super) fn encode_damage(image: &Image, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let partitions = || image.topics().flat_map(|topic| &topic.partitions);
    let replicas = (
        "chronik_damaged_replicas",
        "Replicas in the cluster that have reported damage",
    );
    let count: usize = partitions().map(|it| it.damaged.len()).sum();
    encode_gauge(encoder, replicas, count as f64)?;
    let unrepairable = (
        "chronik_partitions_without_intact_copy",
        "Partitions in the cluster with records that no replica can read",
    );
    let count = partitions().filter(|it| lacks_intact_copy(it)).count();
    encode_gauge(encoder, unrepairable, count as f64)?;
    let damaged = damaged_partitions(image);
    let series = damaged.iter().flat_map(|partition| {
        partition.damage.iter().map(|damage| {
            let labels = [
                ("topic", partition.topic.clone()),
                ("partition", partition.partition.to_string()),
                ("node", damage.node.to_string()),
                ("state", damage.state().name().replace(' ', "_")),
                ("offsets", damage.offsets_text()),
            ];
            (labels, 1.0)
        })
    });
    let details = (
        "chronik_replica_damage",
        "1 for each kind of damage of a replica, for the 100 worst",
    );
    encode_gauge_family(encoder, details, series.take(MAX_SERIES))
}
