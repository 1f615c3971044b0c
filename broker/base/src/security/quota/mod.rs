//! Client quotas: limits for users, client ids and addresses (KIP-13, KIP-546).

mod entity;
mod filter;
mod meter;
mod meters;
mod precedence;
mod validation;

pub use self::entity::{
    ClientQuotas, EntityName, EntityType, QuotaAlteration, QuotaEntity, QuotaKey, QuotaValue,
};
pub use self::filter::{InvalidFilter, QuotaFilter};
pub use self::meter::{MAX_THROTTLE_TIME, Meter, QuotaWindow};
pub use self::meters::{MeterTable, SharedMeter};
pub use self::precedence::EffectiveQuota;
pub use self::validation::{InvalidQuota, parse_ip};
