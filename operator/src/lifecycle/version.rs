//! The cluster version, which decides what nodes write to each other.

use super::decision::Step;
use super::kinds::UPGRADE;
use super::recommendation::Recommendation;
use super::state::ClusterState;

/// Raises the cluster version to the highest one that every node supports, after all pods are up to
/// date. Until then an upgrade can be rolled back.
pub(super) fn raise(state: &ClusterState) -> Recommendation {
    let Some(metadata) = &state.metadata else {
        return Recommendation::Nothing;
    };
    if !state.outdated().is_empty() || !state.down().is_empty() {
        return Recommendation::Nothing;
    }
    let supported = metadata.members.keys().map(|id| {
        let report = state.nodes.get(id)?.pod.as_ref()?.report.as_ref()?;
        Some(report.supported_version)
    });
    // `None` if a node does not report its version.
    let supported: Option<Vec<u32>> = supported.collect();
    let supported_by_all = supported.and_then(|versions| versions.into_iter().min());
    match supported_by_all {
        Some(version) if version > metadata.cluster_version => Recommendation::step(
            UPGRADE,
            format!(
                "Raising the cluster version from {} to {version}",
                metadata.cluster_version
            ),
            Step::SetClusterVersion(version),
        ),
        _ => Recommendation::Nothing,
    }
}
