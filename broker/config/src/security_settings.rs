//! The definitions of Kafka's settings for TLS and SASL, and their values for one listener.
//!
//! Kafka can change some of them while it runs. Here they are read at start, and the files that
//! they name are reloaded.

use std::collections::BTreeMap;

use super::broker_definition;
use super::definition::Validator::{Any, AtLeast, OneOf};
use super::definition::{ConfigDefinition, settings};

settings! {
    /// The effective settings of a listener, or of one of its SASL mechanisms.
    SecuritySettings, WITH_EFFECT {
        chronik_sasl_oauthbearer_audience_claim_name: Option<String> = String "chronik.sasl.oauthbearer.audience.claim.name", None, Any, ReadOnly,
            "A claim that may name the audience instead of `aud`, such as `client_id` for Amazon Cognito.";
        chronik_sasl_oauthbearer_groups_claim_name: Option<String> = String "chronik.sasl.oauthbearer.groups.claim.name", None, Any, ReadOnly,
            "The claim of a token with the user's [groups](../secure/authorization.md#groups-of-users), whose ACLs then apply. Dots lead into objects: `realm_access.roles`.";
        chronik_sasl_oauthbearer_required_claims: Vec<String> = List "chronik.sasl.oauthbearer.required.claims", Some(""), Any, ReadOnly,
            "Claims that a token must have, as `NAME=VALUE`, such as `hd=example.com`. Several values of one claim are alternatives.";
        connection_failed_authentication_delay_ms: i32 = Int "connection.failed.authentication.delay.ms", Some("100"), AtLeast(0), ReadOnly,
            "Time until a failed login is answered and its connection is closed, in ms.";
        connections_max_reauth_ms: i64 = Long "connections.max.reauth.ms", Some("0"), Any, ReadOnly,
            "Time after which a SASL client must authenticate again, in ms. 0 means never.";
        sasl_enabled_mechanisms: Vec<String> = List "sasl.enabled.mechanisms", Some("GSSAPI"), Any, ReadOnly,
            "The mechanisms of a SASL listener: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. GSSAPI is not supported, so this must be set.";
        sasl_jaas_config: Option<String> = Password "sasl.jaas.config", None, Any, ReadOnly,
            "Only its options `ssl.truststore.location`, `ssl.truststore.password` and `ssl.truststore.certificates` are used, for the download of the keys that sign tokens. Options `user_NAME` are refused.";
        sasl_oauthbearer_allow_unverified_audience: bool = Boolean "sasl.oauthbearer.allow.unverified.audience", Some("false"), Any, ReadOnly,
            "Whether OAUTHBEARER works without `sasl.oauthbearer.expected.audience`.";
        sasl_oauthbearer_allow_unverified_issuer: bool = Boolean "sasl.oauthbearer.allow.unverified.issuer", Some("false"), Any, ReadOnly,
            "Whether OAUTHBEARER works without `sasl.oauthbearer.expected.issuer`.";
        sasl_oauthbearer_clock_skew_seconds: i32 = Int "sasl.oauthbearer.clock.skew.seconds", Some("30"), Any, ReadOnly,
            "How far the clock of a token's issuer may differ from the broker's.";
        sasl_oauthbearer_expected_audience: Vec<String> = List "sasl.oauthbearer.expected.audience", Some(""), Any, ReadOnly,
            "A token must have one of these in its claim `aud`.";
        sasl_oauthbearer_expected_issuer: Option<String> = String "sasl.oauthbearer.expected.issuer", None, Any, ReadOnly,
            "A token must have this in its claim `iss`.";
        sasl_oauthbearer_jwks_endpoint_refresh_ms: i64 = Long "sasl.oauthbearer.jwks.endpoint.refresh.ms", Some("3600000"), Any, ReadOnly,
            "Time between two downloads of the keys that sign tokens.";
        sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms: i64 = Long "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Some("10000"), Any, ReadOnly,
            "Longest pause after a download of the keys that failed or brought nothing new.";
        sasl_oauthbearer_jwks_endpoint_retry_backoff_ms: i64 = Long "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Some("100"), Any, ReadOnly,
            "Shortest pause between two downloads of the keys.";
        sasl_oauthbearer_jwks_endpoint_url: Option<String> = String "sasl.oauthbearer.jwks.endpoint.url", None, Any, ReadOnly,
            "URL of the keys that sign tokens (JWKS): https, http or file.";
        sasl_oauthbearer_sub_claim_name: String = String "sasl.oauthbearer.sub.claim.name", Some("sub"), Any, ReadOnly,
            "The claim of a token that is the user's name.";
        sasl_server_max_receive_size: i32 = Int "sasl.server.max.receive.size", Some("524288"), Any, ReadOnly,
            "Maximum size of a request before the client has authenticated, in bytes.";
        ssl_cipher_suites: Vec<String> = List "ssl.cipher.suites", Some(""), Any, ReadOnly,
            "The enabled cipher suites. By default these are all with AES-GCM or ChaCha20, and forward secrecy.";
        ssl_client_auth: String = String "ssl.client.auth", Some("none"), OneOf(&["required", "requested", "none"]), ReadOnly,
            "Whether clients must, or may, present a certificate. On a SASL_SSL listener it counts only with the listener's prefix.";
        ssl_enabled_protocols: Vec<String> = List "ssl.enabled.protocols", Some("TLSv1.2,TLSv1.3"), Any, ReadOnly,
            "The enabled versions of TLS: TLSv1.2, TLSv1.3 or both.";
        ssl_key_password: Option<String> = Password "ssl.key.password", None, Any, PerBroker,
            "The password of an encrypted PEM key, or of the key in a JKS store if that has its own. A dynamic value is refused.";
        ssl_keystore_certificate_chain: Option<String> = Password "ssl.keystore.certificate.chain", None, Any, ReadOnly,
            "The listener's certificate and the intermediate ones, as PEM text.";
        ssl_keystore_key: Option<String> = Password "ssl.keystore.key", None, Any, ReadOnly,
            "The listener's private key, as PEM text.";
        ssl_keystore_location: Option<String> = String "ssl.keystore.location", None, Any, ReadOnly,
            "PEM, PKCS#12 or JKS file with the listener's private key and certificates. It is reloaded when it changes.";
        ssl_keystore_password: Option<String> = Password "ssl.keystore.password", None, Any, PerBroker,
            "The password of a PKCS#12 or JKS file in `ssl.keystore.location`. A dynamic value is refused.";
        ssl_keystore_type: String = String "ssl.keystore.type", Some("JKS"), Any, PerBroker,
            "`JKS`, `PKCS12` or `PEM`. It can be left out, because the file's content decides. A dynamic value has no effect.";
        ssl_principal_mapping_rules: String = String "ssl.principal.mapping.rules", Some("DEFAULT"), Any, ReadOnly,
            "Rules that turn the subject of a client's certificate into a user name: `RULE:pattern/replacement/` or `DEFAULT`.";
        ssl_truststore_certificates: Option<String> = Password "ssl.truststore.certificates", None, Any, ReadOnly,
            "The authorities that sign the certificates of clients, as PEM text.";
        ssl_truststore_location: Option<String> = String "ssl.truststore.location", None, Any, ReadOnly,
            "PEM, PKCS#12 or JKS file with the authorities that sign the certificates of clients. It is reloaded when it changes.";
        ssl_truststore_password: Option<String> = Password "ssl.truststore.password", None, Any, PerBroker,
            "The password of a PKCS#12 or JKS file in `ssl.truststore.location`. A dynamic value is refused.";
        ssl_truststore_type: String = String "ssl.truststore.type", Some("JKS"), Any, PerBroker,
            "`JKS`, `PKCS12` or `PEM`. It can be left out, because the file's content decides. A dynamic value has no effect.";
    }
}

pub(super) const SECURITY_DEFINITIONS: &[ConfigDefinition] = WITH_EFFECT;

/// Valid values by the names of their settings.
pub(super) type SettingValues = BTreeMap<&'static str, String>;

/// The settings that were given for a listener: `listener.name.NAME.MECHANISM.SETTING` overrides
/// `listener.name.NAME.SETTING`, which overrides `SETTING`.
#[derive(Default)]
pub struct ListenerSettings {
    pub(super) general: SettingValues,
    pub(super) own: SettingValues,
    /// By the mechanism's name, in capitals.
    pub(super) by_mechanism: BTreeMap<&'static str, SettingValues>,
}

impl ListenerSettings {
    /// The value that was given for a setting. An empty one counts as none.
    pub fn given(&self, mechanism: Option<&str>, name: &str) -> Option<&str> {
        let of_mechanism = mechanism.and_then(|mechanism| self.by_mechanism.get(mechanism));
        let mut layers = of_mechanism.into_iter().chain([&self.own, &self.general]);
        let value = layers.find_map(|layer| layer.get(name))?;
        Some(value.as_str()).filter(|value| !value.is_empty())
    }

    /// Whether a setting was given with the listener's prefix.
    pub fn is_own(&self, name: &str) -> bool {
        self.own.contains_key(name)
    }

    pub fn effective(&self, mechanism: Option<&str>) -> SecuritySettings {
        SecuritySettings::read(|name| {
            let definition = broker_definition(name).expect("the name is from the table");
            let given = self
                .given(mechanism, name)
                .and_then(|text| definition.parse(text).ok());
            given.or_else(|| definition.default_value())
        })
    }

    /// Refuses a Java class other than Kafka's default. It would be ignored, although it may be
    /// meant to protect the listener.
    pub(super) fn require_default_class(&self, name: &str) -> Result<(), String> {
        let default = broker_definition(name).and_then(|definition| definition.default);
        match self.given(None, name) {
            Some(class) if Some(class) != default => Err(format!(
                "{name}={class} is not supported, because Chronik cannot load Java classes"
            )),
            _ => Ok(()),
        }
    }
}
