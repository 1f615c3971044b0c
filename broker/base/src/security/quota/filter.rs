//! Selects entities for DescribeClientQuotas (KIP-546).

use super::entity::{EntityName, EntityType, QuotaEntity};
use super::validation::parse_ip;

/// The entities that have all of its components.
#[derive(Debug, Default)]
pub struct QuotaFilter {
    /// Each type with the name that it must have. `None` matches every name, and the default.
    components: Vec<(EntityType, Option<EntityName>)>,
    /// Whether entities with further types are left out.
    strict: bool,
}

/// Why a filter cannot have a component.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFilter {
    #[error("Entity type {0} cannot appear more than once in the filter.")]
    DuplicateEntityType(EntityType),
    #[error("Invalid entity filter: ip cannot be combined with user or client-id.")]
    IpWithOtherType,
}

impl QuotaFilter {
    pub fn new(strict: bool) -> Self {
        Self {
            components: Vec::new(),
            strict,
        }
    }

    /// Requires an entity to have this type, and this name if there is one.
    pub fn require(
        &mut self,
        entity_type: EntityType,
        name: Option<EntityName>,
    ) -> Result<(), InvalidFilter> {
        for &(other, _) in &self.components {
            if other == entity_type {
                return Err(InvalidFilter::DuplicateEntityType(entity_type));
            }
            if other == EntityType::Ip || entity_type == EntityType::Ip {
                return Err(InvalidFilter::IpWithOtherType);
            }
        }
        let name = name.map(|name| match name.get().and_then(parse_ip) {
            Some(ip) if entity_type == EntityType::Ip => EntityName::of_ip(ip),
            _ => name,
        });
        self.components.push((entity_type, name));
        Ok(())
    }

    pub fn matches(&self, entity: &QuotaEntity) -> bool {
        let has = |(wanted_type, wanted_name): &(EntityType, Option<EntityName>)| {
            entity.parts().any(|(entity_type, name)| {
                entity_type == *wanted_type && wanted_name.as_ref().is_none_or(|it| it == name)
            })
        };
        self.components.iter().all(has)
            && (!self.strict || entity.parts().count() == self.components.len())
    }
}
