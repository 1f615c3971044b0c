//! The last time that the operator asked the brokers to spread partitions over the zones, and their answer.

use jiff::{SignedDuration, Timestamp};

use crate::admin::proto::DescribeClusterResponse;

/// After this time a request that has failed is repeated.
const RETRY_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// What the brokers' plan depends on. As long as it stays the same, another request would repair nothing more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Placement {
    not_spread: u32,
    /// The nodes that can take replicas, each with its rack and its broker epoch.
    nodes: Vec<(i32, Option<String>, i64)>,
}

impl Placement {
    /// `None` if all partitions are spread.
    pub(crate) fn of(cluster: &DescribeClusterResponse) -> Option<Self> {
        let not_spread = cluster.partitions?.not_spread;
        let nodes = cluster
            .nodes
            .iter()
            .filter(|it| !it.fenced && !it.draining && !it.disk_full && it.degradation.is_none());
        (not_spread > 0).then(|| Self {
            not_spread,
            nodes: nodes.map(|it| (it.id, it.rack.clone(), it.epoch)).collect(),
        })
    }

    pub(crate) fn nodes(&self) -> Vec<i32> {
        self.nodes.iter().map(|(id, ..)| *id).collect()
    }
}

#[derive(Debug, Clone)]
pub(crate) struct SpreadRepair {
    pub(crate) placement: Placement,
    /// When the brokers were asked, and how many moves they began, or why they failed. `None` until they were
    /// asked about this placement.
    pub(crate) request: Option<(Timestamp, Result<usize, String>)>,
}

impl SpreadRepair {
    /// Forgets the last request if the placement has changed since.
    pub(crate) fn update(known: &mut Option<Self>, cluster: &DescribeClusterResponse) {
        let placement = Placement::of(cluster);
        if known.as_ref().map(|it| &it.placement) != placement.as_ref() {
            *known = placement.map(|placement| Self {
                placement,
                request: None,
            });
        }
    }

    pub(crate) fn is_due(&self, now: Timestamp) -> bool {
        self.request
            .as_ref()
            .is_none_or(|(at, answer)| answer.is_err() && now.duration_since(*at) >= RETRY_INTERVAL)
    }
}
