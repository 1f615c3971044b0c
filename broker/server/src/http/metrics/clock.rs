//! Metrics of the node's clock.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::encode_gauge;
use crate::clock::{ClockState, NodeClock};

pub(super) struct ClockCollector(pub(super) Arc<NodeClock>);

impl fmt::Debug for ClockCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClockCollector")
    }
}

impl Collector for ClockCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let doubted = (
            "chronik_clock_doubted",
            "1 while this node does not trust its clock, and holds back what expires by time",
        );
        let is_doubted = self.0.state() != ClockState::Trusted;
        encode_gauge(&mut encoder, doubted, u8::from(is_doubted).into())?;
        let offset = (
            "chronik_clock_offset_seconds",
            "How far this node's clock is ahead of the last confirmed time",
        );
        encode_gauge(&mut encoder, offset, self.0.ahead_ms() as f64 / 1e3)
    }
}
