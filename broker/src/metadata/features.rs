//! Features whose level an administrator can change (KIP-584). Clients and coordinators choose their
//! protocol by the level.

use super::capability::Capability;
use super::image::Image;
use super::outcome::Refused;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// Level 2 is the protocol of KIP-890. Transactions work at every level.
    Transaction,
    /// Level 1 enables consumer groups (KIP-848).
    Group,
    /// Level 1 enables share groups (KIP-932), and level 2 their dead-letter queues (KIP-1191).
    Share,
    /// Level 1 enables streams groups (KIP-1071).
    Streams,
}

impl Feature {
    pub(super) const ALL: [Self; 4] = [Self::Transaction, Self::Group, Self::Share, Self::Streams];

    /// The name in Kafka, and in the metadata log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Transaction => "transaction.version",
            Self::Group => "group.version",
            Self::Share => "share.version",
            Self::Streams => "streams.version",
        }
    }
}

/// A new level for a feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeatureUpdate {
    pub feature: Feature,
    pub level: i16,
    /// Whether the proposer means to lower the level. A change in the other direction is refused.
    pub downgrade: bool,
}

impl Image {
    /// The highest level of a feature, which is also the default. All nodes must agree on it, so a
    /// higher level needs a new cluster version.
    pub fn max_feature_level(&self, feature: Feature) -> i16 {
        match feature {
            Feature::Transaction => 2,
            Feature::Share if self.supports(Capability::DeadLetterQueues) => 2,
            Feature::Group | Feature::Share | Feature::Streams => 1,
        }
    }

    /// The finalized level of a feature. It is 0 while the cluster version has no features.
    pub fn feature_level(&self, feature: Feature) -> i16 {
        if !self.supports(Capability::Coordinators) {
            return 0;
        }
        let level = self.feature_levels.get(&feature);
        level.copied().unwrap_or(self.max_feature_level(feature))
    }

    pub fn check_feature_update(&self, update: FeatureUpdate) -> Result<(), Refused> {
        let current = self.feature_level(update.feature);
        if !self.supports(Capability::Coordinators) {
            Err(Refused::ClusterVersionTooOld)
        } else if !(0..=self.max_feature_level(update.feature)).contains(&update.level) {
            Err(Refused::UnsupportedFeatureLevel)
        } else if update.level != current && update.downgrade != (update.level < current) {
            Err(Refused::WrongUpgradeType)
        } else {
            Ok(())
        }
    }
}
