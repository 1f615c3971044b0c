//! Resizes the pools of threads that serve clients when their settings change.

use std::convert::Infallible;
use std::sync::Arc;

use chronik_config::PoolSizes;
use tokio::sync::watch;

use crate::Broker;

/// Applies the sizes that the node has started with, and each later change of them. The listener
/// gets its number of threads through `network_threads`.
pub(super) async fn follow_settings(
    broker: &Broker,
    mut applied: PoolSizes,
    network_threads: watch::Sender<usize>,
) -> Infallible {
    let mut images = broker.metadata.subscribe();
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        let sizes = broker.settings.pool_sizes(&image);
        broker.offload.disk.resize(sizes.disk_read_threads);
        if sizes != applied {
            network_threads.send_replace(sizes.network_threads);
            log(&sizes, &applied.warnings, "resized the pools");
            applied = sizes;
        }
        if images.changed().await.is_err() {
            // The metadata plane has stopped, so there are no more changes.
            std::future::pending::<Infallible>().await;
        }
    }
}

/// Logs the sizes in one line, and the warnings that are not `known`.
pub fn log(sizes: &PoolSizes, known: &[String], message: &str) {
    let threads = sizes.threads().map(|(name, n)| format!("{name}={n}"));
    let mebibytes = |bytes: usize| (bytes as f64 / f64::from(1 << 20) * 10.0).round() / 10.0;
    let memory = sizes
        .bytes()
        .map(|(name, bytes)| format!("{name}={}", mebibytes(bytes)));
    tracing::info!(
        cores = sizes.resources.cores,
        memory_mib = sizes.resources.memory_bytes >> 20,
        threads = threads.join(" "),
        pools_mib = memory.join(" "),
        "{message}"
    );
    for warning in sizes.warnings.iter().filter(|it| !known.contains(it)) {
        tracing::warn!("{warning}");
    }
}
