//! The SASL settings of a listener. Settings that promise a protection that Chronik does not have
//! are refused.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use chronik_base::io::keystore::StoreSource;
use chronik_base::io::path;
use chronik_base::security::jaas::JaasConfig;
use chronik_base::security::jwt::JwtRules;
use chronik_base::security::sasl::SaslMechanism;
use hyper::Uri;

use super::ListenerSettings;
use super::security_settings::SecuritySettings;

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const KAFKA_PACKAGE: &str = "org.apache.kafka.common.security.";

/// The settings that name a Java class which checks credentials, each with the classes in
/// `KAFKA_PACKAGE` whose checks Chronik has.
const CHECKING_CLASSES: [(&str, &[&str]); 2] = [
    (
        "sasl.server.callback.handler.class",
        &[
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &[
            "oauthbearer.DefaultJwtValidator",
            "oauthbearer.BrokerJwtValidator",
        ],
    ),
];
/// The settings that name a Java class with which a Kafka broker itself logs in. Any class in
/// `KAFKA_PACKAGE` is accepted.
const LOGIN_CLASSES: [&str; 2] = ["sasl.login.class", "sasl.login.callback.handler.class"];
const LOGIN_MODULES: [&str; 3] = [
    "plain.PlainLoginModule",
    "scram.ScramLoginModule",
    "oauthbearer.OAuthBearerLoginModule",
];

#[derive(Debug, Clone, PartialEq)]
pub struct SaslConfig {
    /// At least one, in the order of the setting.
    pub mechanisms: Vec<EnabledMechanism>,
    /// The longest frame of a login.
    pub max_receive_bytes: usize,
    /// The pause before a client learns that its login has failed.
    pub failure_delay: Duration,
    /// `None` unless OAUTHBEARER is enabled.
    pub jwks: Option<JwksConfig>,
    pub token_rules: JwtRules,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EnabledMechanism {
    pub mechanism: SaslMechanism,
    /// `connections.max.reauth.ms`.
    pub max_session_lifetime: Option<Duration>,
}

/// Where the keys that sign tokens come from, and how often they are downloaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwksConfig {
    pub endpoint: JwksEndpoint,
    pub refresh_interval: Duration,
    /// The shortest pause between two downloads.
    pub backoff: Duration,
    pub max_backoff: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JwksEndpoint {
    File(PathBuf),
    /// HTTP or HTTPS.
    Http {
        url: Uri,
        trust: JwksTrust,
    },
}

/// The CAs that may sign the certificate of an HTTPS endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JwksTrust {
    System,
    Store(StoreSource),
}

impl SaslConfig {
    /// The error names the setting, and never shows a secret.
    pub(super) fn read(settings: &ListenerSettings) -> Result<Self, String> {
        let general = settings.effective(None);
        if general.sasl_server_max_receive_size <= 0 {
            return Err("sasl.server.max.receive.size must be positive".to_owned());
        }
        let mut config = Self {
            mechanisms: Vec::new(),
            max_receive_bytes: general.sasl_server_max_receive_size as usize,
            failure_delay: millis(general.connection_failed_authentication_delay_ms.into()),
            jwks: None,
            token_rules: JwtRules::default(),
        };
        for mechanism in mechanisms(&general.sasl_enabled_mechanisms)? {
            let own = settings.effective(Some(mechanism.name()));
            check_classes(settings, mechanism)?;
            let jaas = own.sasl_jaas_config.as_deref().map(jaas).transpose()?;
            let lifetime = millis(own.connections_max_reauth_ms);
            config.mechanisms.push(EnabledMechanism {
                mechanism,
                max_session_lifetime: (!lifetime.is_zero()).then_some(lifetime),
            });
            if mechanism == SaslMechanism::OAuthBearer {
                config.jwks = Some(JwksConfig::read(&own, jaas.as_ref())?);
                config.token_rules = token_rules(own)?;
            }
        }
        Ok(config)
    }

    pub fn max_session_lifetime(&self, mechanism: SaslMechanism) -> Option<Duration> {
        let mut enabled = self.mechanisms.iter();
        enabled
            .find(|it| it.mechanism == mechanism)?
            .max_session_lifetime
    }
}

/// A negative number counts as zero.
fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.try_into().unwrap_or(0))
}

fn mechanisms(names: &[String]) -> Result<Vec<SaslMechanism>, String> {
    let refuse = |reason: &str| {
        format!(
            "{reason}: set sasl.enabled.mechanisms to one or more of PLAIN, SCRAM-SHA-256, \
             SCRAM-SHA-512 and OAUTHBEARER"
        )
    };
    let mut mechanisms = Vec::new();
    for name in names {
        match SaslMechanism::from_name(&name.to_ascii_uppercase()) {
            Some(mechanism) if mechanisms.contains(&mechanism) => {}
            Some(mechanism) => mechanisms.push(mechanism),
            None if name == "GSSAPI" => {
                return Err(refuse("GSSAPI, which is Kafka's default, is not supported"));
            }
            None => return Err(refuse(&format!("{name:?} is not a SASL mechanism"))),
        }
    }
    if mechanisms.is_empty() {
        return Err(refuse("no SASL mechanism is enabled"));
    }
    Ok(mechanisms)
}

fn check_classes(settings: &ListenerSettings, mechanism: SaslMechanism) -> Result<(), String> {
    let checking = CHECKING_CLASSES.map(|(name, known)| (name, Some(known)));
    for (name, known) in checking
        .into_iter()
        .chain(LOGIN_CLASSES.map(|name| (name, None)))
    {
        let Some(class) = settings.given(Some(mechanism.name()), name) else {
            continue;
        };
        let own = class.strip_prefix(KAFKA_PACKAGE);
        if !own.is_some_and(|own| known.is_none_or(|known| known.contains(&own))) {
            return Err(format!(
                "{name}={class} is not supported, because Chronik cannot load Java classes"
            ));
        }
    }
    Ok(())
}

fn jaas(text: &str) -> Result<JaasConfig, String> {
    let jaas: JaasConfig = text
        .parse()
        .map_err(|error| format!("sasl.jaas.config is invalid: {error}"))?;
    let module = jaas.login_module.strip_prefix(KAFKA_PACKAGE);
    if !module.is_some_and(|module| LOGIN_MODULES.contains(&module)) {
        return Err(format!(
            "the login module {} in sasl.jaas.config is not supported, because Chronik cannot load \
             Java classes",
            jaas.login_module
        ));
    }
    if let Some(user) = jaas
        .options
        .keys()
        .find_map(|name| name.strip_prefix("user_"))
    {
        return Err(format!(
            "sasl.jaas.config defines users, but Chronik stores users in the cluster: remove the \
             options user_NAME, and create each user with a command like `chronik user create {user}`"
        ));
    }
    Ok(jaas)
}

fn token_rules(settings: SecuritySettings) -> Result<JwtRules, String> {
    let missing = |claim: &str| {
        format!(
            "OAUTHBEARER needs sasl.oauthbearer.expected.{claim}, or tokens of any {claim} would \
             be accepted; to allow that, set sasl.oauthbearer.allow.unverified.{claim}=true"
        )
    };
    let issuer = settings.sasl_oauthbearer_expected_issuer;
    if issuer.is_none() && !settings.sasl_oauthbearer_allow_unverified_issuer {
        return Err(missing("issuer"));
    }
    let mut audiences = settings.sasl_oauthbearer_expected_audience;
    audiences.retain(|audience| !audience.is_empty());
    if audiences.is_empty() && !settings.sasl_oauthbearer_allow_unverified_audience {
        return Err(missing("audience"));
    }
    if settings.sasl_oauthbearer_clock_skew_seconds < 0 {
        return Err("sasl.oauthbearer.clock.skew.seconds must not be negative".to_owned());
    }
    Ok(JwtRules {
        issuer,
        audiences,
        audience_claim: settings.chronik_sasl_oauthbearer_audience_claim_name,
        subject_claim: settings.sasl_oauthbearer_sub_claim_name,
        groups_claim: settings.chronik_sasl_oauthbearer_groups_claim_name,
        required_claims: required_claims(&settings.chronik_sasl_oauthbearer_required_claims)?,
        clock_skew_ms: i64::from(settings.sasl_oauthbearer_clock_skew_seconds) * 1000,
    })
}

fn required_claims(pairs: &[String]) -> Result<BTreeMap<String, Vec<String>>, String> {
    let mut claims = BTreeMap::<String, Vec<String>>::new();
    for pair in pairs {
        let parts = pair
            .split_once('=')
            .map(|(name, value)| (name.trim(), value.trim()));
        let Some((name, value)) = parts.filter(|it| !it.0.is_empty() && !it.1.is_empty()) else {
            return Err(format!(
                "chronik.sasl.oauthbearer.required.claims has {pair:?}, which is not NAME=VALUE"
            ));
        };
        claims
            .entry(name.to_owned())
            .or_default()
            .push(value.to_owned());
    }
    Ok(claims)
}

impl JwksConfig {
    fn read(settings: &SecuritySettings, jaas: Option<&JaasConfig>) -> Result<Self, String> {
        let Some(url) = &settings.sasl_oauthbearer_jwks_endpoint_url else {
            return Err(format!(
                "OAUTHBEARER needs {JWKS_URL}, because Chronik never accepts unsigned tokens"
            ));
        };
        let positive = |name: &str, ms: i64| match ms {
            1.. => Ok(millis(ms)),
            _ => Err(format!(
                "sasl.oauthbearer.jwks.endpoint.{name} must be positive"
            )),
        };
        let backoff = settings.sasl_oauthbearer_jwks_endpoint_retry_backoff_ms;
        let max_backoff = settings.sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms;
        Ok(Self {
            endpoint: JwksEndpoint::parse(url, JwksTrust::read(jaas)?)
                .map_err(|reason| format!("{JWKS_URL} {reason}"))?,
            refresh_interval: positive(
                "refresh.ms",
                settings.sasl_oauthbearer_jwks_endpoint_refresh_ms,
            )?,
            backoff: positive("retry.backoff.ms", backoff.min(max_backoff.max(1)))?,
            max_backoff: positive("retry.backoff.max.ms", max_backoff)?,
        })
    }
}

impl JwksEndpoint {
    /// The error does not show the URL, which may have a password in it.
    fn parse(text: &str, trust: JwksTrust) -> Result<Self, &'static str> {
        const INVALID: &str = "must be https://HOST/PATH, http://HOST/PATH or file:///PATH";
        if let Some(rest) = text.strip_prefix("file:") {
            let file = rest.strip_prefix("//").unwrap_or(rest);
            let is_path = file.starts_with('/') && path::check(file).is_ok();
            return is_path.then(|| Self::File(file.into())).ok_or(INVALID);
        }
        let url: Uri = text.parse().map_err(|_| INVALID)?;
        if !matches!(url.scheme_str(), Some("http" | "https"))
            || url.host().is_none_or(str::is_empty)
        {
            return Err(INVALID);
        }
        if url.authority().is_some_and(|it| it.as_str().contains('@')) {
            return Err("must not have a user or a password in it");
        }
        Ok(Self::Http { url, trust })
    }
}

impl fmt::Display for JwksEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "file://{}", path.display()),
            Self::Http { url, .. } => url.fmt(f),
        }
    }
}

impl JwksTrust {
    /// As in Kafka, the options of the login module configure the connection to the provider.
    fn read(jaas: Option<&JaasConfig>) -> Result<Self, String> {
        let option = |name: &str| jaas?.options.get(name).filter(|value| !value.is_empty());
        let password = option("ssl.truststore.password").map(String::as_str);
        match (
            option("ssl.truststore.location"),
            option("ssl.truststore.certificates"),
        ) {
            (None, None) => Ok(Self::System),
            (Some(file), None) => path::check(file)
                .map(|()| Self::Store(StoreSource::file(file).with_password(password)))
                .map_err(|why| format!("ssl.truststore.location in sasl.jaas.config: {why}")),
            (None, Some(pem)) => Ok(Self::Store(StoreSource::text(
                "ssl.truststore.certificates in sasl.jaas.config",
                pem,
            ))),
            (Some(_), Some(_)) => Err("sasl.jaas.config has both ssl.truststore.location and \
                                       ssl.truststore.certificates: remove one of them"
                .to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::security::scram::ScramMechanism;

    use super::*;
    use crate::load;

    const OAUTH: [(&str, &str); 4] = [
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512,OAUTHBEARER"),
        (JWKS_URL, "https://localhost/keys"),
        ("sasl.oauthbearer.expected.issuer", "issuer"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
    ];
    const JAAS: &str = "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config";

    /// The settings of `OAUTH` with these changes.
    fn read(changes: &[(&str, &str)]) -> Result<SaslConfig, String> {
        let listeners = [("listeners", "SASL_PLAINTEXT://127.0.0.1:0")];
        let is_kept = |(name, _): &&(&str, &str)| changes.iter().all(|(other, _)| other != name);
        let all = listeners
            .iter()
            .chain(OAUTH.iter().filter(is_kept))
            .chain(changes);
        let given = all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let config = load(None, [], given).map_err(|error| error.to_string())?;
        Ok(config.listeners[0].sasl.clone().unwrap())
    }

    #[test]
    fn a_mechanism_has_settings_of_its_own() {
        let jaas = format!(
            r#"{KAFKA_PACKAGE}oauthbearer.OAuthBearerLoginModule required ssl.truststore.location="/ca.pem";"#
        );
        let handler = format!("{KAFKA_PACKAGE}oauthbearer.OAuthBearerValidatorCallbackHandler");
        let config = read(&[
            (
                "listener.name.sasl_plaintext.oauthbearer.connections.max.reauth.ms",
                "5000",
            ),
            (
                "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class",
                &handler,
            ),
            (JAAS, &jaas),
        ])
        .unwrap();
        let lifetimes = [
            SaslMechanism::Scram(ScramMechanism::Sha512),
            SaslMechanism::OAuthBearer,
        ]
        .map(|mechanism| config.max_session_lifetime(mechanism));
        assert_eq!(lifetimes, [None, Some(Duration::from_secs(5))]);
        assert_eq!(
            config.token_rules,
            chronik_base::security::jwt::testing::rules()
        );
        let (url, trust) = (
            OAUTH[1].1.parse().unwrap(),
            JwksTrust::Store(StoreSource::file("/ca.pem").with_password(None)),
        );
        assert_eq!(
            config.jwks.unwrap().endpoint,
            JwksEndpoint::Http { url, trust }
        );
    }

    #[test]
    fn the_claims_are_set_for_all_listeners_or_by_the_variables_of_one() {
        let variable = "CHRONIK_LISTENER_NAME_SASL_PLAINTEXT_OAUTHBEARER_CHRONIK_SASL_OAUTHBEARER_GROUPS_CLAIM_NAME";
        let given = [
            ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
            ("chronik.sasl.oauthbearer.audience.claim.name", "client_id"),
            (
                "chronik.sasl.oauthbearer.required.claims",
                "hd=a, t = x=y,hd=b",
            ),
        ];
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let given = given.into_iter().chain(OAUTH).map(owned);
        let config = load(None, [owned((variable, "roles"))], given).unwrap();
        let rules = &config.listeners[0].sasl.as_ref().unwrap().token_rules;
        assert_eq!(rules.audience_claim.as_deref(), Some("client_id"));
        assert_eq!(rules.groups_claim.as_deref(), Some("roles"));
        assert_eq!(
            format!("{:?}", rules.required_claims),
            r#"{"hd": ["a", "b"], "t": ["x=y"]}"#
        );
    }

    #[test]
    fn a_file_url_has_one_slash_or_three() {
        for url in ["file:/a/keys.json", "file:///a/keys.json"] {
            let jwks = read(&[(JWKS_URL, url)]).unwrap().jwks.unwrap();
            assert_eq!(jwks.endpoint, JwksEndpoint::File("/a/keys.json".into()));
        }
    }

    #[test]
    fn issuer_and_audience_are_only_left_unchecked_on_request() {
        for claim in ["issuer", "audience"] {
            let expected = format!("sasl.oauthbearer.expected.{claim}");
            let allow = format!("sasl.oauthbearer.allow.unverified.{claim}");
            assert!(read(&[(&expected, "")]).unwrap_err().contains(&allow));
            read(&[(&expected, ""), (&allow, "true")]).unwrap();
        }
    }

    #[test]
    fn refusals_name_the_cause_and_no_secret() {
        let users =
            format!(r#"{KAFKA_PACKAGE}plain.PlainLoginModule required user_tim="hunter2";"#);
        let unsecured = format!(
            "{KAFKA_PACKAGE}oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
        );
        for (name, value, cause) in [
            (
                "sasl.enabled.mechanisms",
                "",
                "GSSAPI, which is Kafka's default",
            ),
            ("sasl.enabled.mechanisms", "PLAIN,GSSAPI", "GSSAPI"),
            ("sasl.enabled.mechanisms", "SCRAM", "not a SASL mechanism"),
            ("sasl.server.max.receive.size", "0", "must be positive"),
            (JAAS, users.as_str(), "`chronik user create tim`"),
            (
                JAAS,
                "com.example.LdapLoginModule required;",
                "cannot load Java classes",
            ),
            (
                JAAS,
                r#"a.B required password="hunter2"#,
                "sasl.jaas.config is invalid",
            ),
            (
                "sasl.server.callback.handler.class",
                "com.example.Ldap",
                "cannot load",
            ),
            (
                "sasl.server.callback.handler.class",
                unsecured.as_str(),
                "cannot load",
            ),
            (
                "sasl.oauthbearer.jwt.validator.class",
                "com.example.Jwt",
                "cannot load",
            ),
            ("sasl.login.class", "com.example.Login", "cannot load"),
            (
                "chronik.sasl.oauthbearer.required.claims",
                "hd",
                "not NAME=VALUE",
            ),
            (
                "chronik.sasl.oauthbearer.required.claims",
                "hd=",
                "not NAME=VALUE",
            ),
            (JWKS_URL, "", "never accepts unsigned tokens"),
            (JWKS_URL, "localhost/keys", "must be https://"),
            (JWKS_URL, "file://keys.json", "must be https://"),
            (
                JWKS_URL,
                "https://me:hunter2@localhost/",
                "a user or a password",
            ),
            (
                "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
                "0",
                "must be positive",
            ),
        ] {
            let error = read(&[(name, value)]).unwrap_err();
            assert!(
                error.contains(cause) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
