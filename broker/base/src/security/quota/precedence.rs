//! Finds the quota of a client, and which clients share it.

use std::net::IpAddr;
use std::sync::Arc;

use super::entity::{ClientQuotas, EntityName, QuotaEntity, QuotaKey, QuotaValue};

/// The quota that applies to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EffectiveQuota {
    pub key: QuotaKey,
    pub limit: QuotaValue,
    /// The entity of the quota, with the client's names in place of defaults. All clients with the
    /// same one share a meter.
    pub shared_by: QuotaEntity,
    /// Whether the quota is the default for client ids or addresses. Clients choose those, so they
    /// can ask for any number of meters.
    pub is_open_ended: bool,
}

impl ClientQuotas {
    /// The most specific quota of a user with a client id. Each key is looked up by itself.
    pub fn of_client(
        &self,
        key: QuotaKey,
        user: &Arc<str>,
        client_id: &Arc<str>,
    ) -> Option<EffectiveQuota> {
        use EntityName::{Default, Name};
        use QuotaEntity::{ClientId, User, UserAndClientId};
        let user = || Name(Arc::clone(user));
        let client_id = || Name(Arc::clone(client_id));
        let levels = [
            UserAndClientId(user(), client_id()),
            UserAndClientId(user(), Default),
            User(user()),
            UserAndClientId(Default, client_id()),
            UserAndClientId(Default, Default),
            User(Default),
            ClientId(client_id()),
            ClientId(Default),
        ];
        levels.iter().find_map(|level| {
            Some(EffectiveQuota {
                key,
                limit: self.get(level, key)?,
                shared_by: match level {
                    UserAndClientId(..) => UserAndClientId(user(), client_id()),
                    User(_) => User(user()),
                    _ => ClientId(client_id()),
                },
                is_open_ended: matches!(level, UserAndClientId(_, Default) | ClientId(Default)),
            })
        })
    }

    /// The quota for new connections from an address.
    pub fn of_ip(&self, ip: IpAddr) -> Option<EffectiveQuota> {
        let key = QuotaKey::ConnectionCreationRate;
        let entity = QuotaEntity::of_ip(ip);
        let own = self.get(&entity, key);
        Some(EffectiveQuota {
            key,
            limit: own.or_else(|| self.get(&QuotaEntity::Ip(EntityName::Default), key))?,
            shared_by: entity,
            is_open_ended: own.is_none(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::QuotaAlteration;
    use super::*;

    const KEY: QuotaKey = QuotaKey::ProducerByteRate;

    /// Parses `user=alice,client-id`. A type without a name is the default.
    fn entity(text: &str) -> QuotaEntity {
        let parts = text.split(',').map(|part| match part.split_once('=') {
            Some((entity_type, name)) => (entity_type, Some(name)),
            None => (part, None),
        });
        QuotaEntity::from_parts(parts).unwrap()
    }

    fn set(quotas: &mut ClientQuotas, text: &str, key: QuotaKey, value: f64) {
        quotas.alter(QuotaAlteration::validate(entity(text), key.name(), Some(value)).unwrap());
    }

    #[test]
    fn the_most_specific_of_any_set_of_levels_wins() {
        let both = "user=alice,client-id=app";
        let levels = [
            (both, both, false),
            ("user=alice,client-id", both, true),
            ("user=alice", "user=alice", false),
            ("user,client-id=app", both, false),
            ("user,client-id", both, true),
            ("user", "user=alice", false),
            ("client-id=app", "client-id=app", false),
            ("client-id", "client-id=app", true),
        ];
        for present in 0..=u8::MAX {
            let mut quotas = ClientQuotas::default();
            set(&mut quotas, "user=bob", KEY, 99.0);
            set(&mut quotas, "user=alice,client-id=other", KEY, 99.0);
            set(&mut quotas, both, QuotaKey::ConsumerByteRate, 99.0);
            for (index, (level, ..)) in levels.iter().enumerate() {
                if present & (1 << index) != 0 {
                    set(&mut quotas, level, KEY, index as f64 + 1.0);
                }
            }
            let first = present.trailing_zeros() as usize;
            let expected = levels
                .get(first)
                .map(|&(_, shared_by, is_open_ended)| EffectiveQuota {
                    key: KEY,
                    limit: QuotaValue::new(first as f64 + 1.0).unwrap(),
                    shared_by: entity(shared_by),
                    is_open_ended,
                });
            let found = quotas.of_client(KEY, &"alice".into(), &"app".into());
            assert_eq!(found, expected, "levels {present:08b}");
        }
    }

    #[test]
    fn each_address_has_its_own_quota_or_the_default_for_itself() {
        let key = QuotaKey::ConnectionCreationRate;
        let (known, other) = ("::ffff:10.0.0.1".parse().unwrap(), [10, 0, 0, 2].into());
        let mut quotas = ClientQuotas::default();
        set(&mut quotas, "ip=10.0.0.1", key, 1.0);
        assert_eq!(quotas.of_ip(other), None);
        set(&mut quotas, "ip", key, 2.0);
        let found = |ip| quotas.of_ip(ip).map(|it| (it.limit.get(), it.shared_by));
        assert_eq!(found(known), Some((1.0, entity("ip=10.0.0.1"))));
        assert_eq!(found(other), Some((2.0, entity("ip=10.0.0.2"))));
    }
}
