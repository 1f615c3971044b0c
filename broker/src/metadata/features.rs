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
    /// Level 1 enables share groups (KIP-932).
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

    /// The highest level, which is also the default. All nodes must agree on it, so a higher level
    /// needs a new cluster version.
    pub const fn max_level(self) -> i16 {
        match self {
            Self::Transaction => 2,
            Self::Group | Self::Share | Self::Streams => 1,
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
    /// The finalized level of a feature. It is 0 while the cluster version has no features.
    pub fn feature_level(&self, feature: Feature) -> i16 {
        if !self.supports(Capability::Coordinators) {
            return 0;
        }
        let level = self.feature_levels.get(&feature);
        level.copied().unwrap_or(feature.max_level())
    }

    pub fn check_feature_update(&self, update: FeatureUpdate) -> Result<(), Refused> {
        let current = self.feature_level(update.feature);
        if !self.supports(Capability::Coordinators) {
            Err(Refused::ClusterVersionTooOld)
        } else if !(0..=update.feature.max_level()).contains(&update.level) {
            Err(Refused::UnsupportedFeatureLevel)
        } else if update.level != current && update.downgrade != (update.level < current) {
            Err(Refused::WrongUpgradeType)
        } else {
            Ok(())
        }
    }
}
