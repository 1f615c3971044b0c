//! Refuses a node that is less protected than a variable asks for, because the variable is not read,
//! overridden, misspelled, or known only to one of Kafka's images.
//!
//! Only a broker's settings count. Those that clients have too, and the variables that Kubernetes sets
//! for a Service named `kafka`, ask nothing of this node.

use super::{AUTHORIZER, Variables, variable_name};
use crate::broker::names_by_unit;
use crate::load::listeners::{PREFIX, dotted};
use crate::load::sources::{RawSetting, canonical_name, edit_distance};
use crate::{
    ConfigError, LinkSecurity, ListenerConfig, NodeConfig, SecurityProtocol, broker_definition,
};

const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const CLIENT_AUTH: &str = "ssl.client.auth";
const DEFAULT_RETENTION_HOURS: i64 = 168;

/// What a setting asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Demand {
    Authorizer,
    DenyWithoutAcl,
    Listeners,
    Protocols,
    ClientCertificates,
    Tls,
    Sasl,
    TlsLinks,
    /// It narrows what a listener with TLS or SASL accepts.
    Restriction,
    /// It decides how long records are kept, on how many nodes, or who may remove them.
    Data,
}

const DEMANDS: &[(&str, Demand)] = &[
    (AUTHORIZER, Demand::Authorizer),
    ("allow.everyone.if.no.acl.found", Demand::DenyWithoutAcl),
    ("listeners", Demand::Listeners),
    ("advertised.listeners", Demand::Listeners),
    (PROTOCOL_MAP, Demand::Protocols),
    (CLIENT_AUTH, Demand::ClientCertificates),
    ("ssl.keystore.location", Demand::Tls),
    ("ssl.keystore.filename", Demand::Tls),
    ("ssl.keystore.key", Demand::Tls),
    ("ssl.key.location", Demand::Tls),
    ("sasl.enabled.mechanisms", Demand::Sasl),
    ("tls.dir", Demand::TlsLinks),
    ("ssl.enabled.protocols", Demand::Restriction),
    ("ssl.cipher.suites", Demand::Restriction),
    ("ssl.principal.mapping.rules", Demand::Restriction),
    ("sasl.oauthbearer.expected.audience", Demand::Restriction),
    ("sasl.oauthbearer.expected.issuer", Demand::Restriction),
    ("sasl.server.callback.handler.class", Demand::Restriction),
    ("connections.max.reauth.ms", Demand::Restriction),
    ("principal.builder.class", Demand::Restriction),
    ("alter.config.policy.class.name", Demand::Data),
    ("create.topic.policy.class.name", Demand::Data),
    ("default.replication.factor", Demand::Data),
    ("delete.topic.enable", Demand::Data),
    ("log.cleaner.enable", Demand::Data),
    ("log.cleanup.policy", Demand::Data),
    ("log.retention.hours", Demand::Data),
    ("log.retention.minutes", Demand::Data),
    ("log.retention.ms", Demand::Data),
    ("min.insync.replicas", Demand::Data),
];

/// What a variable means.
struct Meaning {
    setting: &'static str,
    demand: Demand,
    /// The listener that it is for, as `dotted` writes it.
    listener: Option<String>,
}

impl Meaning {
    fn of(name: &str) -> Option<Self> {
        let meaning = |&(setting, demand): &(&'static str, Demand), listener: Option<&str>| Self {
            setting,
            demand,
            listener: listener.map(dotted).filter(|it| !it.is_empty()),
        };
        // Bitnami's KAFKA_TLS_CLIENT_AUTH and KAFKA_TLS_NAME_CLIENT_AUTH.
        if let Some(listener) = name
            .strip_prefix("tls.")
            .and_then(|it| it.strip_suffix("client.auth"))
        {
            return Some(meaning(
                &(CLIENT_AUTH, Demand::ClientCertificates),
                Some(listener),
            ));
        }
        if let Some(rest) = name.strip_prefix(PREFIX) {
            return DEMANDS
                .iter()
                .find_map(|it| Some(meaning(it, Some(rest.strip_suffix(it.0)?))));
        }
        let may_be_misspelled = canonical_name(name).is_none();
        let distances = DEMANDS.iter().map(|it| (edit_distance(it.0, name), it));
        let (distance, nearest) = distances.min_by_key(|(distance, _)| *distance)?;
        let is_meant = distance == 0 || may_be_misspelled && distance <= 3.min(nearest.0.len() / 4);
        is_meant.then(|| meaning(nearest, None))
    }
}

pub(super) fn check(variables: &Variables<'_>, config: &NodeConfig) -> Result<(), ConfigError> {
    let given = variables
        .given
        .iter()
        .filter(|raw| !raw.value.trim().is_empty());
    let check = Check {
        variables,
        config,
        asked: given
            .filter_map(|raw| Some((raw, Meaning::of(&raw.name)?)))
            .collect(),
    };
    for (raw, meaning) in &check.asked {
        if let Some(missing) = check.missing(raw, meaning) {
            return Err(ConfigError::Variables(format!(
                "{} asks for {missing}, which this node would not have: {}. Configure that with Chronik's own \
                 settings, or remove the variable",
                variable_name(raw),
                variables.why_unused()
            )));
        }
    }
    Ok(())
}

struct Check<'a> {
    variables: &'a Variables<'a>,
    config: &'a NodeConfig,
    asked: Vec<(&'a RawSetting, Meaning)>,
}

impl Check<'_> {
    /// Returns what the variable asks for, if the node lacks it.
    fn missing(&self, raw: &RawSetting, meaning: &Meaning) -> Option<String> {
        let Self {
            variables, config, ..
        } = self;
        let (value, setting) = (raw.value.trim().to_ascii_lowercase(), meaning.setting);
        if meaning
            .listener
            .as_deref()
            .is_some_and(|it| self.is_controller(it))
        {
            return None;
        }
        let has = |property: fn(SecurityProtocol) -> bool| {
            config.listeners.iter().any(|it| property(it.protocol))
        };
        // Clients have some of these settings too.
        let is_for_brokers = variables.has_listeners() || meaning.listener.is_some();
        // If the variables are read, the listeners have the protocols that they would have in Kafka.
        let (is_missing, what) = match meaning.demand {
            Demand::Listeners => return self.unprotected_listener(&value),
            Demand::Protocols => return self.unprotected_protocol(&value),
            Demand::Authorizer => (config.authorizer.is_none(), "an authorizer"),
            Demand::DenyWithoutAcl => {
                let allows = config
                    .authorizer
                    .as_ref()
                    .is_some_and(|it| it.allow_everyone_if_no_acl_found);
                (value == "false" && allows, "denying what no ACL allows")
            }
            Demand::ClientCertificates => (
                self.lacks_client_auth(meaning.listener.as_deref(), &value),
                "client certificates",
            ),
            Demand::Tls => (
                is_for_brokers && !variables.is_read() && !has(SecurityProtocol::has_tls),
                "TLS",
            ),
            Demand::Sasl => (
                !variables.is_read() && !has(SecurityProtocol::has_sasl),
                "SASL",
            ),
            Demand::TlsLinks => (
                config.cluster.link_security == LinkSecurity::Insecure,
                "TLS between nodes",
            ),
            Demand::Data => (self.ignores_for_data(raw, setting), "a protection of data"),
            Demand::Restriction => {
                let default = broker_definition(setting).and_then(|it| it.default);
                let is_default = default.is_some_and(|it| it.eq_ignore_ascii_case(&value));
                let is_replaced = variables
                    .own
                    .iter()
                    .any(|it| dotted(&it.name).ends_with(setting));
                let applies = match setting.split('.').next() {
                    Some("ssl") => has(SecurityProtocol::has_tls),
                    Some("principal") => has(|it| it != SecurityProtocol::Plaintext),
                    _ => has(SecurityProtocol::has_sasl),
                };
                let is_lost = !variables.is_used(raw) && !is_default && !is_replaced;
                (
                    is_for_brokers && applies && is_lost,
                    "a restriction of clients",
                )
            }
        };
        is_missing.then(|| format!("{what} ({setting})"))
    }

    /// Whether a variable keeps more than the default does, and neither it nor a setting in its place applies.
    fn ignores_for_data(&self, raw: &RawSetting, setting: &str) -> bool {
        let Some(definition) = broker_definition(setting) else {
            return false;
        };
        let value = raw.value.trim();
        let exceeds = |limit: i64| value.parse().is_ok_and(|it: i64| it < 0 || it > limit);
        let keeps_more = match setting {
            "log.retention.hours" => exceeds(DEFAULT_RETENTION_HOURS),
            "log.retention.minutes" => exceeds(DEFAULT_RETENTION_HOURS * 60),
            "log.retention.ms" => exceeds(DEFAULT_RETENTION_HOURS * 3_600_000),
            "default.replication.factor" | "min.insync.replicas" => exceeds(1),
            _ => !definition
                .default
                .is_some_and(|it| it.eq_ignore_ascii_case(value)),
        };
        let mut names = names_by_unit(definition).iter();
        let is_replaced = names.any(|name| self.variables.effective(name).is_some());
        keeps_more && !is_replaced
    }

    fn is_controller(&self, listener: &str) -> bool {
        let controllers = self.variables.controller_listeners();
        controllers.iter().any(|it| dotted(it) == dotted(listener))
    }

    /// The lists of listeners and protocols are read leniently: nothing else validates them if they are
    /// not used.
    fn unprotected_listener(&self, listeners: &str) -> Option<String> {
        let maps = self
            .asked
            .iter()
            .filter(|(_, it)| it.demand == Demand::Protocols);
        let map: Vec<(&str, &str)> = maps.flat_map(|(raw, _)| entries(&raw.value)).collect();
        entries(listeners).find_map(|(name, address)| {
            let mapped = map
                .iter()
                .find(|(other, _)| other.eq_ignore_ascii_case(name));
            let own_name = name.parse().ok().map(SecurityProtocol::name);
            let protocol = mapped.map(|(_, protocol)| *protocol).or(own_name)?;
            let port = address.rsplit(':').next().and_then(|it| it.parse().ok());
            self.unprotected(name, port, protocol)
        })
    }

    /// Without listeners the map tells which are meant, apart from the entries that Kafka's default has.
    fn unprotected_protocol(&self, map: &str) -> Option<String> {
        let has_listeners = self.variables.has_listeners();
        entries(map)
            .filter(|(name, protocol)| !has_listeners && name != protocol)
            .find_map(|(name, protocol)| self.unprotected(name, None, protocol))
    }

    /// Compares a listener of the variables with the node's listener of that name, or else of that
    /// port, or else with all of them.
    fn unprotected(&self, name: &str, port: Option<u16>, protocol: &str) -> Option<String> {
        let protocol = protocol.to_ascii_uppercase();
        let needs_tls = protocol.contains("SSL") || protocol.contains("TLS");
        let needs_sasl = protocol.contains("SASL");
        let all = || self.config.listeners.iter();
        let same = self.listener_named(name);
        let same = same.or_else(|| all().find(|it| Some(it.address.port) == port));
        let is_weaker = |it: &ListenerConfig| {
            needs_tls && !it.protocol.has_tls() || needs_sasl && !it.protocol.has_sasl()
        };
        let is_missing = same.map_or_else(|| all().any(is_weaker), is_weaker);
        (is_missing && !self.is_controller(name)).then(|| {
            let name = name.to_ascii_uppercase();
            format!("the listener {name:?} with {protocol:?}")
        })
    }

    fn listener_named(&self, name: &str) -> Option<&ListenerConfig> {
        let mut all = self.config.listeners.iter();
        all.find(|it| dotted(it.name()) == dotted(name))
    }

    fn lacks_client_auth(&self, listener: Option<&str>, value: &str) -> bool {
        if !["required", "requested"].contains(&value) {
            return false;
        }
        let (all, is_read) = (&self.config.listeners, self.variables.is_read());
        let has_own_variable = |listener: &ListenerConfig| {
            let name = Some(dotted(listener.name()));
            let mut asked = self.asked.iter();
            asked.any(|(_, it)| it.demand == Demand::ClientCertificates && it.listener == name)
        };
        let lacks_it = |listener: &ListenerConfig| match &listener.tls {
            Some(tls) => {
                let client_auth = tls.acceptor.client_auth.as_ref();
                !client_auth.is_some_and(|it| it.required || value == "requested")
            }
            None => !is_read && all.iter().all(|it| it.tls.is_none()),
        };
        match listener.map(|name| self.listener_named(name)) {
            Some(Some(named)) => lacks_it(named),
            Some(None) => !is_read && all.iter().any(lacks_it),
            // As in Kafka, the general setting is not for listeners with SASL.
            None => all
                .iter()
                .any(|it| !it.protocol.has_sasl() && !has_own_variable(it) && lacks_it(it)),
        }
    }
}

/// Splits a list of `NAME:REST`.
fn entries(list: &str) -> impl Iterator<Item = (&str, &str)> {
    let items = list.split([',', '\n']).filter_map(|it| it.split_once(':'));
    items.map(|(name, rest)| (name.trim_matches([' ', '\t', '"', '\'']), rest.trim()))
}
