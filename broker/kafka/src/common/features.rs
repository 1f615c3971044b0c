//! The feature levels that this broker reports to clients (KIP-584).

use chronik_core::metadata::{Capability, Feature, Image};

/// The features whose level can be changed. Those that are not listed are at level 0 for clients.
pub(crate) const FEATURES: &[Feature] = &[
    Feature::Group,
    Feature::Share,
    Feature::Streams,
    Feature::Transaction,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FeatureLevels {
    /// The name in Kafka.
    pub name: &'static str,
    /// The lowest supported level.
    pub min: i16,
    /// The highest supported level.
    pub max: i16,
    /// The current level.
    pub finalized: i16,
}

/// This broker behaves like Kafka 4.4 at its newest `metadata.version` (4.4-IV0), and supports no
/// other level.
pub(crate) const METADATA_VERSION: FeatureLevels = FeatureLevels {
    name: "metadata.version",
    min: 33,
    max: 33,
    finalized: 33,
};

/// The features that the cluster's version has.
pub(crate) fn advertised(image: &Image) -> Vec<FeatureLevels> {
    let mut features = vec![METADATA_VERSION];
    if image.supports(Capability::Coordinators) {
        features.extend(FEATURES.iter().map(|&feature| FeatureLevels {
            name: feature.name(),
            min: 0,
            max: image.max_feature_level(feature),
            finalized: image.feature_level(feature),
        }));
    }
    features
}
