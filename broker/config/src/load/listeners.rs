//! Builds the listeners of a node from `listeners`, `advertised.listeners`,
//! `listener.security.protocol.map` and the settings with the prefix `listener.name.NAME.`.

use std::collections::BTreeMap;

use chronik_core::metadata::ListenerId;

use super::sources::{RawSetting, canonical_name};
use super::{EffectiveSettings, invalid_value, optional_setting, parse, setting, valid_text};
use crate::listeners::parse_protocol_map;
use crate::security_settings::SettingValues;
use crate::{
    ConfigError, HostPort, ListenerConfig, ListenerSettings, NamedAddress, SecurityProtocol,
    broker_definition,
};

/// The beginning of the settings of one listener.
pub(super) const PREFIX: &str = "listener.name.";
const MECHANISMS: [&str; 5] = [
    "PLAIN",
    "SCRAM-SHA-256",
    "SCRAM-SHA-512",
    "OAUTHBEARER",
    "GSSAPI",
];
/// Settings that Kafka has for each listener, and Chronik only for the whole node.
const ONLY_FOR_THE_NODE: [&str; 3] = [
    "max.connections",
    "max.connection.creation.rate",
    "num.network.threads",
];

/// Returns the listeners that the node opens. There is at least one. `prefixed` has the settings
/// that begin with `PREFIX`, the lowest priority first. The names of those without effect are added
/// to `without_effect`.
pub(super) fn listeners(
    settings: &EffectiveSettings,
    prefixed: &[RawSetting],
    without_effect: &mut Vec<String>,
) -> Result<Vec<ListenerConfig>, ConfigError> {
    let all = setting(settings, "kafka_addr", NamedAddress::parse_list)?;
    let controllers = controller_names(settings);
    let is_opened = |it: &NamedAddress| {
        let is_controller = |name: &str| controllers.iter().any(|it| it == name);
        !it.name.as_deref().is_some_and(is_controller)
    };
    let opened: Vec<NamedAddress> = all.iter().filter(|it| is_opened(it)).cloned().collect();
    check_addresses(&opened).map_err(ConfigError::Contradiction)?;
    let mut advertised =
        optional_setting(settings, "advertised_addr", parse::advertised_addresses)?
            .unwrap_or_default();
    advertised.retain(is_opened);
    let mut advertised = by_listener(advertised, &opened).map_err(ConfigError::Contradiction)?;
    let protocols = optional_setting(
        settings,
        "listener.security.protocol.map",
        parse_protocol_map,
    )?
    .unwrap_or_default();

    let known = all.iter().map(NamedAddress::name_or_default);
    let known: Vec<&str> = known
        .chain(controllers.iter().map(String::as_str))
        .collect();
    let mut given = settings_by_listener(prefixed, &known, without_effect)?;
    let general = general_settings(settings)?;
    let is_alone = opened.len() == 1;
    let build = |(index, listener): (usize, NamedAddress)| {
        let name = listener.name_or_default();
        let protocol = protocols.get(name).copied().or_else(|| name.parse().ok());
        let protocol = protocol.ok_or_else(|| {
            format!("listener {name} has no protocol: add it to listener.security.protocol.map")
        })?;
        let is_default =
            is_alone && protocol == SecurityProtocol::Plaintext && name == protocol.name();
        let id = ListenerId {
            name: (!is_default).then(|| name.into()),
            is_first: index == 0,
        };
        let settings = ListenerSettings {
            general: general.clone(),
            ..given.remove(name).unwrap_or_default()
        };
        ListenerConfig::new(
            id,
            listener.address.clone(),
            advertised.remove(name),
            protocol,
            &settings,
        )
        .map_err(|why| format!("listener {name}: {why}"))
    };
    let listeners: Result<_, String> = opened.into_iter().enumerate().map(build).collect();
    let listeners: Vec<ListenerConfig> = listeners.map_err(ConfigError::Listener)?;
    without_effect.extend(unused_general_settings(&general, &listeners));
    without_effect.extend(unused_prefixed_settings(prefixed, &known, &listeners));
    Ok(listeners)
}

fn unused_general_settings(general: &SettingValues, listeners: &[ListenerConfig]) -> Vec<String> {
    let mut unused = Vec::new();
    for &name in general.keys() {
        // On a SASL listener, `ssl.client.auth` counts only with the prefix.
        let protocols = listeners
            .iter()
            .map(|it| it.protocol)
            .filter(|it| name != "ssl.client.auth" || !it.has_sasl());
        if is_unused(name, protocols) {
            unused.push(name.to_owned());
        }
    }
    unused
}

fn unused_prefixed_settings(
    prefixed: &[RawSetting],
    known: &[&str],
    listeners: &[ListenerConfig],
) -> Vec<String> {
    let unused = prefixed.iter().filter(|raw| {
        split_name(&raw.name, known).is_some_and(|(listener, _, name)| {
            let named = listeners.iter().filter(|it| it.name() == listener);
            is_unused(name, named.map(|it| it.protocol))
        })
    });
    unused.map(|raw| raw.name.clone()).collect()
}

/// Whether a setting is for TLS or for SASL, and none of these protocols has that. Settings that
/// never have an effect are reported elsewhere.
fn is_unused(name: &str, mut protocols: impl Iterator<Item = SecurityProtocol>) -> bool {
    if ONLY_FOR_THE_NODE.contains(&name)
        || broker_definition(name).is_some_and(|it| !it.has_effect())
    {
        false
    } else if name.starts_with("ssl.") {
        !protocols.any(SecurityProtocol::has_tls)
    } else {
        !protocols.any(SecurityProtocol::has_sasl)
    }
}

/// The listeners that Kafka's controllers use. Chronik's nodes have ports of their own for that.
fn controller_names(settings: &EffectiveSettings) -> Vec<String> {
    let names = settings.get("controller.listener.names");
    let names = names.into_iter().flat_map(|raw| raw.value.split(','));
    names.map(|name| name.trim().to_ascii_uppercase()).collect()
}

fn check_addresses(opened: &[NamedAddress]) -> Result<(), String> {
    if opened.is_empty() {
        return Err(
            "all listeners are in controller.listener.names, but every node of Chronik is a broker: add a \
             listener for clients"
                .to_owned(),
        );
    }
    for (index, one) in opened.iter().enumerate() {
        let (a, rest) = (&one.address, &opened[index + 1..]);
        let collides = |b: &HostPort| {
            a.port != 0
                && a.port == b.port
                && (a.host == b.host || a.is_wildcard() || b.is_wildcard())
        };
        if let Some(other) = rest.iter().find(|other| collides(&other.address)) {
            return Err(format!(
                "the listeners {one} and {other} have the same port"
            ));
        }
    }
    Ok(())
}

/// Assigns advertised addresses to listeners. One without a name belongs to the first listener.
fn by_listener(
    advertised: Vec<NamedAddress>,
    opened: &[NamedAddress],
) -> Result<BTreeMap<String, HostPort>, String> {
    let entry = |it: NamedAddress| {
        let name = it.name.as_deref().unwrap_or(opened[0].name_or_default());
        if opened
            .iter()
            .all(|listener| listener.name_or_default() != name)
        {
            return Err(format!(
                "advertised.listeners has {it}, but listeners has no {name}"
            ));
        }
        Ok((name.to_owned(), it.address))
    };
    advertised.into_iter().map(entry).collect()
}

/// Whether a listener can have its own value of a setting.
fn is_for_listeners(name: &str) -> bool {
    name.starts_with("ssl.")
        || name.starts_with("sasl.")
        || name.starts_with("chronik.sasl.")
        || name == "connections.max.reauth.ms"
        || name == "connection.failed.authentication.delay.ms"
        || name == "principal.builder.class"
        || ONLY_FOR_THE_NODE.contains(&name)
}

fn general_settings(settings: &EffectiveSettings) -> Result<SettingValues, ConfigError> {
    let of_listeners = settings.iter().filter(|(name, _)| is_for_listeners(name));
    of_listeners
        .map(|(name, raw)| Ok((*name, valid_text(name, raw)?)))
        .collect()
}

fn settings_by_listener<'a>(
    prefixed: &[RawSetting],
    listeners: &[&'a str],
    without_effect: &mut Vec<String>,
) -> Result<BTreeMap<&'a str, ListenerSettings>, ConfigError> {
    let mut given: BTreeMap<&str, ListenerSettings> = BTreeMap::new();
    for raw in prefixed {
        let Some((listener, mechanism, name)) = split_name(&raw.name, listeners) else {
            // The value is not shown, because it may be a secret.
            return Err(ConfigError::Listener(format!(
                "unknown setting {} ({}): {PREFIX} must be followed by the name of a listener ({}), and a \
                 setting of TLS or SASL",
                raw.name,
                raw.origin,
                listeners.join(", ").to_lowercase()
            )));
        };
        if ONLY_FOR_THE_NODE.contains(&name)
            || broker_definition(name).is_some_and(|it| !it.has_effect())
        {
            without_effect.push(raw.name.clone());
        }
        // Under its own name, a secret is hidden in errors.
        let unprefixed = RawSetting {
            name: name.to_owned(),
            ..raw.clone()
        };
        let value = valid_text(name, &unprefixed)?;
        let settings = given.entry(listener).or_default();
        match mechanism {
            Some(_) if name.starts_with("ssl.") => {
                return Err(invalid_value(
                    &unprefixed,
                    "it cannot be set for one mechanism".to_owned(),
                ));
            }
            Some(mechanism) => settings
                .by_mechanism
                .entry(mechanism)
                .or_default()
                .insert(name, value),
            None => settings.own.insert(name, value),
        };
    }
    Ok(given)
}

/// Splits `listener.name.NAME.MECHANISM.SETTING`, whose mechanism is optional. In a variable `_`
/// stands for `.`, `_` and `-`, so the name can only be found by comparing it with the listeners.
fn split_name<'a>(
    name: &str,
    listeners: &[&'a str],
) -> Option<(&'a str, Option<&'static str>, &'static str)> {
    let name = dotted(name);
    let rest = name.strip_prefix(PREFIX)?;
    let after = |text: &str, part: &str| {
        Some(
            text.strip_prefix(&dotted(part))?
                .strip_prefix('.')?
                .to_owned(),
        )
    };
    let setting = |text: &str| canonical_name(text).filter(|name| is_for_listeners(name));
    let candidates = listeners.iter().filter_map(|&listener| {
        let rest = after(rest, listener)?;
        let of_mechanism = |mechanism| {
            Some((
                listener,
                Some(mechanism),
                setting(&after(&rest, mechanism)?)?,
            ))
        };
        let of_listener = setting(&rest).map(|name| (listener, None, name));
        of_listener.or_else(|| MECHANISMS.into_iter().find_map(of_mechanism))
    });
    candidates.max_by_key(|(listener, ..)| listener.len())
}

/// Returns the words of a name in lower case, with dots between them.
pub(super) fn dotted(name: &str) -> String {
    let words = name.split(['.', '_', '-']).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(".").to_ascii_lowercase()
}
