//! The quotas that are set in a cluster, and the entities that they are set for.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;

/// A user, a client id or an address in an entity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntityName {
    /// Every one that has no quota of its own.
    Default,
    Name(Arc<str>),
}

impl EntityName {
    /// The name of an address. Each address has one spelling.
    pub fn of_ip(ip: IpAddr) -> Self {
        Self::Name(ip.to_canonical().to_string().into())
    }

    /// The name, or `None` for the default.
    pub fn get(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Name(name) => Some(name),
        }
    }
}

impl From<Option<&str>> for EntityName {
    fn from(name: Option<&str>) -> Self {
        name.map_or(Self::Default, |name| Self::Name(name.into()))
    }
}

/// What a name in an entity stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntityType {
    User,
    ClientId,
    Ip,
}

impl EntityType {
    /// The name in Kafka's protocol.
    pub const fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        [Self::User, Self::ClientId, Self::Ip]
            .into_iter()
            .find(|entity_type| entity_type.name() == name)
    }
}

impl fmt::Display for EntityType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The clients that a quota applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaEntity {
    User(EntityName),
    ClientId(EntityName),
    UserAndClientId(EntityName, EntityName),
    Ip(EntityName),
}

impl QuotaEntity {
    pub fn of_ip(ip: IpAddr) -> Self {
        Self::Ip(EntityName::of_ip(ip))
    }

    /// Its one or two names with their types.
    pub fn parts(&self) -> impl Iterator<Item = (EntityType, &EntityName)> {
        let (first, second) = match self {
            Self::User(user) => ((EntityType::User, user), None),
            Self::ClientId(client_id) => ((EntityType::ClientId, client_id), None),
            Self::UserAndClientId(user, client_id) => (
                (EntityType::User, user),
                Some((EntityType::ClientId, client_id)),
            ),
            Self::Ip(ip) => ((EntityType::Ip, ip), None),
        };
        std::iter::once(first).chain(second)
    }
}

/// What a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKey {
    /// Bytes per second.
    ProducerByteRate,
    /// Bytes per second.
    ConsumerByteRate,
    /// 100 is the whole time of one thread.
    RequestPercentage,
    /// Created and deleted partitions per second.
    ControllerMutationRate,
    /// New connections per second. Only addresses have it.
    ConnectionCreationRate,
}

impl QuotaKey {
    pub const VALUES: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// The name in Kafka, and in the metadata log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::VALUES.into_iter().find(|key| key.name() == name)
    }
}

/// The limit of a quota: a finite number above 0.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct QuotaValue(f64);

/// Equality is reflexive, because the number is never NaN.
impl Eq for QuotaValue {}

impl QuotaValue {
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then_some(Self(value))
    }

    pub fn get(self) -> f64 {
        self.0
    }
}

/// Sets or removes one quota.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaAlteration {
    pub entity: QuotaEntity,
    pub key: QuotaKey,
    /// `None` removes it.
    pub value: Option<QuotaValue>,
}

/// The quotas of all entities. A clone is cheap, because it shares its data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientQuotas {
    by_entity: OrdMap<QuotaEntity, BTreeMap<QuotaKey, QuotaValue>>,
}

impl ClientQuotas {
    pub fn is_empty(&self) -> bool {
        self.by_entity.is_empty()
    }

    pub fn entity_count(&self) -> usize {
        self.by_entity.len()
    }

    pub fn contains(&self, entity: &QuotaEntity) -> bool {
        self.by_entity.contains_key(entity)
    }

    /// The quota that is set for exactly this entity.
    pub fn get(&self, entity: &QuotaEntity, key: QuotaKey) -> Option<QuotaValue> {
        self.by_entity.get(entity)?.get(&key).copied()
    }

    /// The entities that have quotas, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<QuotaKey, QuotaValue>)> {
        self.by_entity.iter()
    }

    pub fn alter(&mut self, QuotaAlteration { entity, key, value }: QuotaAlteration) {
        let mut quotas = self.by_entity.remove(&entity).unwrap_or_default();
        match value {
            Some(value) => quotas.insert(key, value),
            None => quotas.remove(&key),
        };
        if !quotas.is_empty() {
            self.by_entity.insert(entity, quotas);
        }
    }
}
