//! The variables of Kafka's container images, so that a Compose file needs only another image.
//!
//! They are read only where they configure a broker's listeners and nothing else does. A machine
//! may have `KAFKA_` variables for other programs.

use super::listeners::PREFIX;
use super::sources::{RawSetting, canonical_name, similar_name};
use crate::config::listeners::parse_protocol_map;
use crate::config::origin::ConfigOrigin;
use crate::config::{HostPort, NamedAddress, SecurityProtocol};

const AUTHORIZER: &str = "authorizer.class.name";
/// The cluster id of several nodes whose variables have none.
const DEFAULT_CLUSTER_ID: &str = "kafka-cluster";

/// Returns the settings in `KAFKA_*` and `KAFKA_CFG_*` that `own` does not have. The names of the
/// variables that are not used are added to `without_effect`.
pub(super) fn read(
    environment: &[(String, String)],
    own: &[RawSetting],
    without_effect: &mut Vec<String>,
) -> Vec<RawSetting> {
    let mut settings = Settings(environment.iter().filter_map(as_setting).collect());
    let is_own = |name: &str| own.iter().any(|it| canonical_name(&it.name) == Some(name));
    let addresses = ["kafka_addr", "advertised_addr"];
    if addresses.iter().all(|it| settings.get(it).is_none()) {
        return Vec::new();
    }
    if addresses.into_iter().any(is_own) {
        // They may ask for TLS or an authorizer, so the log must say that they are not read.
        without_effect.extend(settings.0.into_iter().filter_map(variable_name));
        return Vec::new();
    }
    settings.derive_listeners();
    // The admin service has no ACLs, so a node with an authorizer does not open it to the network.
    let has_authorizer = is_own(AUTHORIZER) || !settings.value(AUTHORIZER).is_empty();
    settings.derive_cluster(!is_own("tls_dir") && !has_authorizer);
    let is_used = |raw: &RawSetting| {
        match canonical_name(&raw.name) {
            Some(name) => !is_own(name),
            // A mistyped name is kept, and so refused, if ignoring it could leave the node open.
            None => raw.name.starts_with(PREFIX) || similar_name(&raw.name).is_some_and(protects),
        }
    };
    let (used, unused): (Vec<_>, Vec<_>) = settings.0.into_iter().partition(is_used);
    without_effect.extend(unused.into_iter().filter_map(variable_name));
    used
}

fn protects(setting: &str) -> bool {
    ["authorizer.", "listener.", "ssl.", "sasl."]
        .iter()
        .any(|prefix| setting.starts_with(prefix))
}

fn variable_name(raw: RawSetting) -> Option<String> {
    match raw.origin {
        ConfigOrigin::Environment(variable) => Some(variable),
        _ => None,
    }
}

fn as_setting((variable, value): &(String, String)) -> Option<RawSetting> {
    let name = match variable.as_str() {
        "CLUSTER_ID" | "KAFKA_CLUSTER_ID" | "KAFKA_KRAFT_CLUSTER_ID" => "cluster_id".to_owned(),
        _ => {
            let suffix = variable.strip_prefix("KAFKA_")?;
            let suffix = suffix.strip_prefix("CFG_").unwrap_or(suffix);
            suffix.to_ascii_lowercase().replace('_', ".")
        }
    };
    Some(RawSetting {
        name,
        value: value.clone(),
        origin: ConfigOrigin::Environment(variable.clone()),
    })
}

struct Settings(Vec<RawSetting>);

impl Settings {
    fn get(&self, canonical: &str) -> Option<&RawSetting> {
        self.0
            .iter()
            .find(|raw| canonical_name(&raw.name) == Some(canonical))
    }

    fn value(&self, canonical: &str) -> &str {
        self.get(canonical).map_or("", |raw| raw.value.trim())
    }

    /// An invalid list counts as empty. It is reported when the listeners are built.
    fn addresses(&self, canonical: &str) -> Vec<NamedAddress> {
        NamedAddress::parse_list(self.value(canonical)).unwrap_or_default()
    }

    /// Adds a setting that follows from the variable `from`.
    fn derive(&mut self, from: &RawSetting, name: &str, value: String) {
        if self.get(name).is_none() {
            let (name, origin) = (name.to_owned(), from.origin.clone());
            self.0.push(RawSetting {
                name,
                value,
                origin,
            });
        }
    }

    /// Confluent's image listens on the advertised ports if `KAFKA_LISTENERS` is missing.
    fn derive_listeners(&mut self) {
        let Some(advertised) = self.get("advertised_addr").cloned() else {
            return;
        };
        let listeners: Vec<String> = self
            .addresses("advertised_addr")
            .iter()
            .map(|it| format!("{}://0.0.0.0:{}", it.name_or_default(), it.address.port))
            .collect();
        if !listeners.is_empty() {
            self.derive(&advertised, "kafka_addr", listeners.join(","));
        }
    }

    /// Kafka's controllers become the initial voters, on the same ports. Without this, each
    /// container of a cluster would form a cluster by itself.
    fn derive_cluster(&mut self, may_be_plaintext: bool) {
        let Some(quorum) = self.get("controller.quorum.voters").cloned() else {
            return;
        };
        let voters = quorum
            .value
            .split(',')
            .filter_map(|voter| voter.trim().split_once('@'));
        let (ids, addresses): (Vec<&str>, Vec<&str>) = voters.unzip();
        let is_voter = ids.contains(&self.value("node_id"));
        if ids.is_empty() || is_voter && ids.len() == 1 {
            return;
        }
        // It has an effect here, so the log must not say otherwise.
        self.0.retain(|raw| raw.name != quorum.name);
        self.derive(&quorum, "cluster_id", DEFAULT_CLUSTER_ID.to_owned());
        let controller = self.value("controller.listener.names").to_ascii_uppercase();
        let controller = controller.split(',').next().unwrap_or_default().trim();
        if may_be_plaintext && self.is_plaintext(controller) {
            self.derive(&quorum, "insecure_links", "true".to_owned());
        }
        if is_voter {
            self.derive(&quorum, "initial_voters", quorum.value.clone());
            if let Some(address) = self.address_of("kafka_addr", controller) {
                self.derive(&quorum, "grpc_addr", address.to_string());
            }
        } else {
            self.derive(&quorum, "seeds", addresses.join(","));
            let inner = self
                .value("inter.broker.listener.name")
                .to_ascii_uppercase();
            if let Some(address) = self.address_of("advertised_addr", &inner) {
                let address = HostPort {
                    port: 9391,
                    ..address
                };
                self.derive(&quorum, "grpc_advertised_addr", address.to_string());
            }
        }
    }

    fn address_of(&self, canonical: &str, listener: &str) -> Option<HostPort> {
        let mut addresses = self.addresses(canonical).into_iter();
        addresses
            .find(|it| it.name_or_default() == listener)
            .map(|it| it.address)
    }

    /// In Kafka, a controller listener that is not in the map is plaintext.
    fn is_plaintext(&self, listener: &str) -> bool {
        let map = parse_protocol_map(self.value("listener.security.protocol.map"));
        let protocol = map.map(|map| map.get(listener).copied().or_else(|| listener.parse().ok()));
        matches!(protocol, Ok(None | Some(SecurityProtocol::Plaintext)))
    }
}
