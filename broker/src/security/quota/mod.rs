//! Client quotas: limits for users, client ids and addresses (KIP-13, KIP-546).

mod entity;

pub use self::entity::{
    ClientQuotas, EntityName, QuotaAlteration, QuotaEntity, QuotaKey, QuotaValue,
};
