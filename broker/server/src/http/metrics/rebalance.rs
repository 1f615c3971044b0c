//! Metrics of the running rebalance. They come from the metadata, so all nodes report the same.

use std::fmt;

use chronik_core::metadata::Image;
use chronik_core::metadata::rebalance::Rebalance;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::encode_gauge;

pub(super) fn encode_rebalance(image: &Image, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let running = image.running_rebalance();
    let moves = || running.into_iter().flat_map(Rebalance::moves_left);
    let metrics = [
        (
            "chronik_rebalance_running",
            "1 while a rebalance is running, otherwise 0",
            u64::from(running.is_some()),
        ),
        (
            "chronik_rebalance_held",
            "1 while the running rebalance may begin no move, otherwise 0",
            u64::from(running.is_some() && image.rebalance_hold().is_some()),
        ),
        (
            "chronik_rebalance_moves_left",
            "Moves of the running rebalance that have not finished",
            moves().count() as u64,
        ),
        (
            "chronik_rebalance_bytes_left",
            "Bytes that the unfinished moves of the running rebalance copy",
            moves().map(|planned| planned.bytes).sum(),
        ),
    ];
    for (name, help, value) in metrics {
        encode_gauge(encoder, (name, help), value as f64)?;
    }
    Ok(())
}
