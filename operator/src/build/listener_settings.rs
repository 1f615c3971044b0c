//! The brokers' settings for listeners and the authorizer.
//!
//! They are variables of the pod, and not part of the configuration file, which all pods share. So a
//! broker that restarts during a roll finds the settings that fit its ports and volumes.

use super::layout::DesiredListeners;
use crate::certificates::CA;
use crate::certificates::listeners::{CLIENTS_CA, certificate_entry, key_entry};
use crate::crd::{Authentication, AuthenticationType, Authorization, Listener};

pub(super) const LISTENERS_VARIABLE: &str = "CHRONIK_LISTENERS";
pub(super) const AUTHORIZER_VARIABLE: &str = "CHRONIK_AUTHORIZER_CLASS_NAME";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const OAUTH_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";

/// Where the Secret with the listeners' certificates is mounted.
pub(super) const CERTIFICATES_PATH: &str = "/etc/chronik/listeners";

/// The name and the value of an environment variable.
type Variable = (String, String);

/// The name under which brokers know a listener. It is part of the names of variables.
pub fn broker_name(listener: &Listener) -> String {
    listener.name.to_ascii_uppercase().replace('-', "_")
}

/// The name and the mount path of the volume with a listener's `jwksCa`.
pub(super) fn jwks_volume(listener: &Listener) -> (String, String) {
    let name = &listener.name;
    (
        format!("chronik-jwks-{name}"),
        format!("/etc/chronik/jwks/{name}"),
    )
}

/// `host` is the pod's host name, `any_address` the address to listen on, and `addresses_file` has the
/// addresses of external listeners.
pub(super) fn variables(
    listeners: &DesiredListeners,
    host: &str,
    any_address: &str,
    addresses_file: String,
) -> Vec<Variable> {
    let variable = |name: &str, value: String| (name.to_owned(), value);
    if let (false, [one]) = (listeners.named, &listeners.all[..]) {
        return vec![
            variable("CHRONIK_KAFKA_ADDR", format!("{any_address}:{}", one.port)),
            variable("CHRONIK_ADVERTISED_ADDR", format!("{host}:{}", one.port)),
        ];
    }
    let list = |entry: &dyn Fn(&Listener) -> Option<String>| {
        let named = |it| Some(format!("{}:{}", broker_name(it), entry(it)?));
        let entries: Vec<String> = listeners.all.iter().filter_map(named).collect();
        entries.join(",")
    };
    let bound = list(&|it| Some(format!("//{any_address}:{}", it.port)));
    let advertised = list(&|it| (!it.is_external()).then(|| format!("//{host}:{}", it.port)));
    let protocols = list(&|it| Some(it.security_protocol().to_owned()));
    let mut variables = vec![
        variable(LISTENERS_VARIABLE, bound),
        variable("CHRONIK_ADVERTISED_LISTENERS", advertised),
        variable("CHRONIK_LISTENER_SECURITY_PROTOCOL_MAP", protocols),
    ];
    if listeners.external().next().is_some() {
        variables.push(variable(
            "CHRONIK_ADVERTISED_LISTENERS_FILE",
            addresses_file,
        ));
    }
    for listener in &listeners.all {
        let prefix = format!("CHRONIK_LISTENER_NAME_{}", broker_name(listener));
        let settings = settings(listener).into_iter();
        variables.extend(settings.map(|(name, value)| (format!("{prefix}_{name}"), value)));
    }
    variables.extend(listeners.authorization.iter().flat_map(authorizer));
    variables
}

/// The settings of one listener, without its prefix.
fn settings(listener: &Listener) -> Vec<(&'static str, String)> {
    let mut settings = Vec::new();
    if listener.tls {
        let name = &listener.name;
        settings.push(("SSL_CERTIFICATE_LOCATION", path(&certificate_entry(name))));
        settings.push(("SSL_KEY_LOCATION", path(&key_entry(name))));
    }
    settings.extend(listener.authentication.iter().flat_map(login_settings));
    if listener.jwks_ca().is_some() {
        // As in Kafka, the options of the login module configure the connection to the provider.
        let (_, folder) = jwks_volume(listener);
        let module = format!(
            "{OAUTH_MODULE} required ssl.truststore.type=\"PEM\" ssl.truststore.location=\"{folder}/{CA}\";"
        );
        settings.push(("OAUTHBEARER_SASL_JAAS_CONFIG", module));
    }
    settings
}

fn login_settings(login: &Authentication) -> Vec<(&'static str, String)> {
    const MECHANISMS: &str = "SASL_ENABLED_MECHANISMS";
    let mut settings = match login.kind {
        AuthenticationType::Tls => vec![
            ("SSL_CLIENT_AUTH", "required".to_owned()),
            (
                "SSL_TRUSTSTORE_LOCATION",
                path(&certificate_entry(CLIENTS_CA)),
            ),
        ],
        AuthenticationType::ScramSha512 => vec![(MECHANISMS, "SCRAM-SHA-512".to_owned())],
        AuthenticationType::OAuthBearer => vec![(MECHANISMS, "OAUTHBEARER".to_owned())],
    };
    let lifetime_ms = login.max_session_seconds.map(|it| i64::from(it) * 1000);
    let required_claims = Some(login.required_claims.join(",")).filter(|it| !it.is_empty());
    let optional = [
        (
            "OAUTHBEARER_SASL_OAUTHBEARER_JWKS_ENDPOINT_URL",
            &login.jwks_url,
        ),
        (
            "OAUTHBEARER_SASL_OAUTHBEARER_EXPECTED_ISSUER",
            &login.issuer,
        ),
        (
            "OAUTHBEARER_SASL_OAUTHBEARER_EXPECTED_AUDIENCE",
            &login.audience,
        ),
        (
            "OAUTHBEARER_SASL_OAUTHBEARER_SUB_CLAIM_NAME",
            &login.user_name_claim,
        ),
        (
            "OAUTHBEARER_CHRONIK_SASL_OAUTHBEARER_AUDIENCE_CLAIM_NAME",
            &login.audience_claim,
        ),
        (
            "OAUTHBEARER_CHRONIK_SASL_OAUTHBEARER_GROUPS_CLAIM_NAME",
            &login.groups_claim,
        ),
        (
            "OAUTHBEARER_CHRONIK_SASL_OAUTHBEARER_REQUIRED_CLAIMS",
            &required_claims,
        ),
        (
            "CONNECTIONS_MAX_REAUTH_MS",
            &lifetime_ms.map(|it| it.to_string()),
        ),
    ];
    for (name, value) in optional {
        settings.extend(value.as_deref().map(|value| (name, escaped(value))));
    }
    settings
}

fn authorizer(authorization: &Authorization) -> Vec<Variable> {
    let principal = |name: &String| {
        let has_type = name.starts_with("User:") || name.starts_with("Group:");
        format!("{}{}", if has_type { "" } else { "User:" }, escaped(name))
    };
    let super_users: Vec<String> = authorization.super_users.iter().map(principal).collect();
    // Brokers of earlier releases ignore the first variable, and would serve every client. They refuse
    // to start with the second one, so it is there even if it is empty.
    vec![
        (AUTHORIZER_VARIABLE.to_owned(), AUTHORIZER.to_owned()),
        ("CHRONIK_SUPER_USERS".to_owned(), super_users.join(";")),
    ]
}

fn path(entry: &str) -> String {
    format!("{CERTIFICATES_PATH}/{entry}")
}

/// Kubernetes replaces `$(NAME)` and `$$` in the values of variables.
fn escaped(value: &str) -> String {
    value.replace('$', "$$")
}
