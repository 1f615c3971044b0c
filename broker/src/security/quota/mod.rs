//! Client quotas: limits for users, client ids and addresses (KIP-13, KIP-546).

mod entity;
mod validation;

pub use self::entity::{
    ClientQuotas, EntityName, EntityType, QuotaAlteration, QuotaEntity, QuotaKey, QuotaValue,
};
pub use self::validation::{InvalidQuota, parse_ip};
