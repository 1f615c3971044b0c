//! Checks the entities, keys and values that a client wants to set. The rules are Kafka's.

use std::net::IpAddr;

use super::entity::{EntityName, EntityType, QuotaAlteration, QuotaEntity, QuotaKey, QuotaValue};

/// How far a value may be from a whole number, as in Kafka.
const WHOLE_NUMBER_TOLERANCE: f64 = 1e-6;

/// Why a quota cannot be set. Kafka's error code for all of them is `INVALID_REQUEST`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuota {
    #[error("Invalid empty client quota entity")]
    EmptyEntity,
    #[error("Unhandled client quota entity type: {0}")]
    UnknownEntityType(String),
    #[error("The entity has the type {0} more than once")]
    DuplicateEntityType(EntityType),
    #[error("Empty {0} not supported")]
    EmptyName(EntityType),
    #[error("Invalid quota entity combination: ip cannot be combined with user or client-id")]
    IpWithOtherType,
    #[error("{0} is not a valid IP address. Host names are not resolved.")]
    InvalidIp(String),
    #[error("Invalid configuration key {0}")]
    InvalidKey(String),
    #[error("Quota {} must be greater than 0", .0.name())]
    NotPositive(QuotaKey),
    #[error("Proposed value for {} is too large.", .0.name())]
    TooLarge(QuotaKey),
    #[error("{} cannot be a fractional value.", .0.name())]
    Fractional(QuotaKey),
}

impl QuotaEntity {
    /// Builds an entity from its types and names, as Kafka's protocol has them. A missing name is
    /// the default.
    pub fn from_parts<'a>(
        parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, InvalidQuota> {
        let (mut user, mut client_id, mut ip) = (None, None, None);
        for (type_name, name) in parts {
            let entity_type = EntityType::from_name(type_name)
                .ok_or_else(|| InvalidQuota::UnknownEntityType(type_name.to_owned()))?;
            let slot = match entity_type {
                EntityType::User => &mut user,
                EntityType::ClientId => &mut client_id,
                EntityType::Ip => &mut ip,
            };
            if slot.replace(EntityName::from(name)).is_some() {
                return Err(InvalidQuota::DuplicateEntityType(entity_type));
            }
        }
        let entity = match (user, client_id, ip) {
            (None, None, None) => return Err(InvalidQuota::EmptyEntity),
            (Some(user), None, None) => Self::User(user),
            (None, Some(client_id), None) => Self::ClientId(client_id),
            (Some(user), Some(client_id), None) => Self::UserAndClientId(user, client_id),
            (None, None, Some(ip)) => Self::Ip(ip),
            (_, _, Some(_)) => return Err(InvalidQuota::IpWithOtherType),
        };
        entity.validate()
    }

    /// Checks the names. An address is returned in its canonical form.
    fn validate(self) -> Result<Self, InvalidQuota> {
        if let Some((entity_type, _)) = self.parts().find(|(_, name)| name.get() == Some("")) {
            return Err(InvalidQuota::EmptyName(entity_type));
        }
        match &self {
            Self::Ip(EntityName::Name(name)) => parse_ip(name)
                .map(Self::of_ip)
                .ok_or_else(|| InvalidQuota::InvalidIp(name.to_string())),
            _ => Ok(self),
        }
    }
}

/// Parses an address. Like Java, it accepts IPv6 addresses in brackets.
pub fn parse_ip(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let ip: IpAddr = bare.unwrap_or(text).parse().ok()?;
    Some(ip.to_canonical())
}

impl QuotaAlteration {
    /// Checks that `entity` can have the quota `key` with this value. `None` removes the quota.
    pub fn validate(
        entity: QuotaEntity,
        key: &str,
        value: Option<f64>,
    ) -> Result<Self, InvalidQuota> {
        let entity = entity.validate()?;
        let is_ip = matches!(entity, QuotaEntity::Ip(_));
        let key = QuotaKey::from_name(key)
            .filter(|key| is_ip == (*key == QuotaKey::ConnectionCreationRate))
            .ok_or_else(|| InvalidQuota::InvalidKey(key.to_owned()))?;
        let value = value.map(|value| validate_value(key, value)).transpose()?;
        Ok(Self { entity, key, value })
    }
}

fn validate_value(key: QuotaKey, value: f64) -> Result<QuotaValue, InvalidQuota> {
    // Kafka's types: a long, an int or a double.
    let (max, is_whole) = match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => (i64::MAX as f64, true),
        QuotaKey::ConnectionCreationRate => (f64::from(i32::MAX), true),
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => (f64::MAX, false),
    };
    if value > max {
        return Err(InvalidQuota::TooLarge(key));
    }
    let valid = QuotaValue::new(value).ok_or(InvalidQuota::NotPositive(key))?;
    if is_whole && (value - value.round().max(1.0)).abs() > WHOLE_NUMBER_TOLERANCE {
        return Err(InvalidQuota::Fractional(key));
    }
    Ok(valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(parts: &[(&str, Option<&str>)]) -> Result<QuotaEntity, InvalidQuota> {
        QuotaEntity::from_parts(parts.iter().copied())
    }

    #[test]
    fn an_entity_is_a_user_a_client_id_both_or_an_address() {
        assert_eq!(
            entity(&[("client-id", None), ("user", Some("alice"))]),
            Ok(QuotaEntity::UserAndClientId(
                Some("alice").into(),
                EntityName::Default
            ))
        );
        let errors: [(&[_], _); 6] = [
            (&[], InvalidQuota::EmptyEntity),
            (
                &[("group", None)],
                InvalidQuota::UnknownEntityType("group".into()),
            ),
            (
                &[("user", None), ("user", Some("a"))],
                InvalidQuota::DuplicateEntityType(EntityType::User),
            ),
            (
                &[("client-id", Some(""))],
                InvalidQuota::EmptyName(EntityType::ClientId),
            ),
            (
                &[("ip", None), ("user", None)],
                InvalidQuota::IpWithOtherType,
            ),
            (
                &[("ip", Some("example.com"))],
                InvalidQuota::InvalidIp("example.com".into()),
            ),
        ];
        for (parts, error) in errors {
            assert_eq!(entity(parts), Err(error));
        }
    }

    #[test]
    fn all_spellings_of_an_address_are_one_entity() {
        let ip = |name| entity(&[("ip", Some(name))]).unwrap();
        assert_eq!(ip("0:0:0:0:0:0:0:1"), ip("::1"));
        assert_eq!(ip("[::1]"), ip("::1"));
        assert_eq!(ip("::ffff:127.0.0.1"), ip("127.0.0.1"));
    }

    #[test]
    fn keys_depend_on_the_entity_and_values_on_the_key() {
        let error = |entity_type, key: &str, value| {
            let entity = entity(&[(entity_type, None)]).unwrap();
            QuotaAlteration::validate(entity, key, Some(value)).err()
        };
        for key in QuotaKey::VALUES {
            let (right, wrong) = match key {
                QuotaKey::ConnectionCreationRate => ("ip", "user"),
                _ => ("client-id", "ip"),
            };
            assert_eq!(error(right, key.name(), 3.0), None);
            assert_eq!(
                error(wrong, key.name(), 3.0),
                Some(InvalidQuota::InvalidKey(key.name().into()))
            );
            for value in [0.0, -1.0, f64::NAN, f64::NEG_INFINITY] {
                let expected = Some(InvalidQuota::NotPositive(key));
                assert_eq!(error(right, key.name(), value), expected);
            }
            let expected = Some(InvalidQuota::TooLarge(key));
            assert_eq!(error(right, key.name(), f64::INFINITY), expected);
        }
        assert_eq!(error("user", "request_percentage", 0.5), None);
        for value in [1.5, 1e-9] {
            assert_eq!(
                error("user", "producer_byte_rate", value),
                Some(InvalidQuota::Fractional(QuotaKey::ProducerByteRate))
            );
        }
        assert_eq!(
            error("ip", "connection_creation_rate", 3e9),
            Some(InvalidQuota::TooLarge(QuotaKey::ConnectionCreationRate))
        );
    }
}
