//! Coordinators on a test node.

use std::sync::Arc;

use chronik_base::io::clock::SystemClock;
use chronik_base::io::net::real::RealNetwork;
use chronik_base::io::rng::Rng;
use chronik_config::{Settings, load};
use chronik_core::metadata::MetadataPlane;
use chronik_core::stream::testing::{NODE, TestNode};

use crate::peers::Peers;
use crate::{CoordinatorContext, CoordinatorTasks};

/// The context for coordinators on `node`. Must be called within a runtime.
pub fn context(
    node: &TestNode,
    metadata: Arc<dyn MetadataPlane>,
    settings: &[(&str, &str)],
) -> CoordinatorContext {
    let given = settings
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let config = load(None, [], given).expect("the test's settings are valid");
    let load_buffers = config.pool_sizes().coordinator_load_threads;
    CoordinatorContext {
        node: NODE,
        load_buffers: Arc::new(tokio::sync::Semaphore::new(load_buffers)),
        clock: Arc::new(SystemClock::start()),
        rng: Rng::seeded(0),
        peers: Peers::new(Arc::new(RealNetwork), Arc::clone(&metadata)),
        metadata,
        partitions: Arc::clone(&node.partitions),
        settings: Arc::new(Settings::new(config)),
        tasks: CoordinatorTasks::on_current_runtime(),
        transaction_runtimes: vec![tokio::runtime::Handle::current()],
    }
}
