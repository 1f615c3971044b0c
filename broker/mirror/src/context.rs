//! What the parts of this crate need of their node.

use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock;
use chronik_base::io::rng::Rng;
use chronik_config::Settings;
use chronik_core::metadata::MetadataPlane;
use chronik_core::stream::ReplicaManager;

use crate::source::Sources;

#[derive(Clone)]
pub struct MirrorContext {
    pub node: NodeId,
    pub metadata: Arc<dyn MetadataPlane>,
    pub partitions: Arc<ReplicaManager>,
    pub settings: Arc<Settings>,
    pub clock: Arc<dyn Clock>,
    pub rng: Rng,
    pub sources: Arc<Sources>,
}
