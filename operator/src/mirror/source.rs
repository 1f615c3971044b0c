//! The file that tells the nodes how to reach a mirror's source (mirroring rule 18).
//!
//! The certificates are in the file itself, so a node never sees a part of a change.

use std::collections::{BTreeMap, BTreeSet};

use crate::certificates::{SecretData, only_certificates};
use crate::crd::{
    MirrorSource, SourceAuthentication, SourceAuthenticationType, TrustedCertificate,
};
use crate::names;
use crate::user::connection::escaped;
use crate::user::credentials::{JAAS_CONFIG, is_private_key, jaas_string, read_password};

const TRUSTED: &str = "ssl.truststore.certificates";

/// A Secret that the spec names.
pub struct SourceSecret {
    pub entries: SecretData,
    /// Whether it has the label [`names::PASSWORD_SOURCE`].
    pub is_password_source: bool,
}

/// Why there is no file. The message has nothing of a Secret's content.
#[derive(Debug, PartialEq, Eq)]
pub struct SourceProblem {
    pub reason: &'static str,
    pub message: String,
}

/// The name of a mirror's file.
pub fn file_name(mirror: &str) -> String {
    format!("{mirror}.properties")
}

/// The names of the Secrets that [`properties`] reads.
pub fn secret_names(source: &MirrorSource) -> BTreeSet<&String> {
    let trusted = source.tls.iter().flat_map(|it| &it.trusted_certificates);
    let mut all: BTreeSet<_> = trusted.map(|it| &it.secret_name).collect();
    if let Some(login) = &source.authentication {
        all.extend(login.password_secret.iter().map(|it| &it.secret_name));
        all.extend(login.certificate_and_key.iter().map(|it| &it.secret_name));
        all.extend(login.client_secret.iter().map(|it| &it.secret_name));
        let of_server = login.tls_trusted_certificates.iter();
        all.extend(of_server.map(|it| &it.secret_name));
    }
    all
}

type Settings = Vec<(&'static str, String)>;

/// The content of the file. `secrets` has those of [`secret_names`] that exist.
pub fn properties(
    source: &MirrorSource,
    secrets: &BTreeMap<String, SourceSecret>,
) -> Result<String, SourceProblem> {
    let secrets = Secrets(secrets);
    let login = source.authentication.as_ref();
    let has_sasl = login.is_some_and(|it| it.kind != SourceAuthenticationType::Tls);
    let protocol = match (has_sasl, source.tls.is_some()) {
        (false, false) => "PLAINTEXT",
        (false, true) => "SSL",
        (true, false) => "SASL_PLAINTEXT",
        (true, true) => "SASL_SSL",
    };
    let mut settings = vec![
        ("bootstrap.servers", source.bootstrap_servers.clone()),
        ("security.protocol", protocol.to_owned()),
    ];
    if let Some(tls) = &source.tls
        && let Some(trusted) = secrets.trusted(&tls.trusted_certificates)?
    {
        settings.extend([
            ("ssl.truststore.type", "PEM".to_owned()),
            (TRUSTED, trusted),
        ]);
    }
    if let Some(login) = login {
        settings.extend(login_settings(login, &secrets)?);
    }
    let line = |(name, value): (&str, String)| [name, "=", &escaped(&value), "\n"].concat();
    Ok(settings.into_iter().map(line).collect())
}

fn login_settings(
    login: &SourceAuthentication,
    secrets: &Secrets<'_>,
) -> Result<Settings, SourceProblem> {
    let with_password = |mechanism, module| {
        let from = required(login.password_secret.as_ref(), "passwordSecret")?;
        let options = [
            ("username", required(login.username.as_deref(), "username")?),
            (
                "password",
                secrets.password(&from.secret_name, &from.password)?,
            ),
        ];
        Ok(sasl(mechanism, module, &options))
    };
    match login.kind {
        SourceAuthenticationType::ScramSha256 => {
            with_password("SCRAM-SHA-256", "scram.ScramLoginModule")
        }
        SourceAuthenticationType::ScramSha512 => {
            with_password("SCRAM-SHA-512", "scram.ScramLoginModule")
        }
        SourceAuthenticationType::Plain => with_password("PLAIN", "plain.PlainLoginModule"),
        SourceAuthenticationType::OAuth => oauth_settings(login, secrets),
        SourceAuthenticationType::Tls => {
            let from = required(login.certificate_and_key.as_ref(), "certificateAndKey")?;
            let key = secrets.credential(&from.secret_name, &from.key)?;
            let chain = secrets.certificates(&from.secret_name, &from.certificate)?;
            Ok(vec![
                ("ssl.keystore.type", "PEM".to_owned()),
                ("ssl.keystore.certificate.chain", chain),
                ("ssl.keystore.key", key.to_owned()),
            ])
        }
    }
}

fn oauth_settings(
    login: &SourceAuthentication,
    secrets: &Secrets<'_>,
) -> Result<Settings, SourceProblem> {
    let url = required(login.token_endpoint_uri.clone(), "tokenEndpointUri")?;
    // With a `file:` URL, the nodes would send one of their own files as the token.
    if !(url.starts_with("https://") || url.starts_with("http://")) {
        return Err(SourceProblem {
            reason: "InvalidSource",
            message: "spec.source.authentication.tokenEndpointUri must be an http or https URL."
                .to_owned(),
        });
    }
    let from = required(login.client_secret.as_ref(), "clientSecret")?;
    let trusted = secrets.trusted(&login.tls_trusted_certificates)?;
    let id = required(login.client_id.as_deref(), "clientId")?;
    let secret = secrets.password(&from.secret_name, &from.key)?;
    let mut options = vec![("clientId", id), ("clientSecret", secret)];
    options.extend(login.scope.as_deref().map(|scope| ("scope", scope)));
    if let Some(trusted) = &trusted {
        options.extend([("ssl.truststore.type", "PEM"), (TRUSTED, trusted.as_str())]);
    }
    let module = "oauthbearer.OAuthBearerLoginModule";
    let mut settings = sasl("OAUTHBEARER", module, &options);
    settings.push(("sasl.oauthbearer.token.endpoint.url", url));
    Ok(settings)
}

fn sasl(mechanism: &str, module: &str, options: &[(&str, &str)]) -> Settings {
    let option = |(name, value): &(&str, &str)| format!("{name}={}", jaas_string(value));
    let options = options.iter().map(option).collect::<Vec<_>>().join(" ");
    let jaas = format!("org.apache.kafka.common.security.{module} required {options};");
    vec![
        ("sasl.mechanism", mechanism.to_owned()),
        (JAAS_CONFIG, jaas),
    ]
}

/// The schema's rules require the field, too.
fn required<T>(field: Option<T>, name: &str) -> Result<T, SourceProblem> {
    field.ok_or_else(|| SourceProblem {
        reason: "InvalidSource",
        message: format!("This type of spec.source.authentication needs {name}."),
    })
}

fn unusable(message: String) -> SourceProblem {
    SourceProblem {
        reason: "SecretUnusable",
        message,
    }
}

struct Secrets<'a>(&'a BTreeMap<String, SourceSecret>);

impl<'a> Secrets<'a> {
    fn get(&self, name: &str) -> Result<&'a SourceSecret, SourceProblem> {
        self.0.get(name).ok_or_else(|| SourceProblem {
            reason: "SecretNotFound",
            message: format!(
                "The Secret {name} does not exist in this namespace. Create it, or correct spec.source."
            ),
        })
    }

    /// Nothing but certificates is copied, so the Secret needs no label.
    fn certificates(&self, name: &str, key: &str) -> Result<String, SourceProblem> {
        let entry = self.get(name)?.entries.get(key);
        let pem = entry.and_then(|it| String::from_utf8(only_certificates(it)?).ok());
        pem.ok_or_else(|| {
            unusable(format!(
                "The entry {key} of the Secret {name} is missing, or has no certificate as PEM."
            ))
        })
    }

    /// `None` for an empty list.
    fn trusted(&self, list: &[TrustedCertificate]) -> Result<Option<String>, SourceProblem> {
        let read = |it: &TrustedCertificate| self.certificates(&it.secret_name, &it.certificate);
        let all = list.iter().map(read).collect::<Result<String, _>>()?;
        Ok(Some(all).filter(|it| !it.is_empty()))
    }

    /// The nodes use a credential at an address that the resource names. So without the label, the permission
    /// to create mirrors would be the permission to read all Secrets of the namespace.
    fn credential(&self, name: &str, key: &str) -> Result<&'a str, SourceProblem> {
        let secret = self.get(name)?;
        if !secret.is_password_source {
            return Err(SourceProblem {
                reason: "PasswordSourceUnlabelled",
                message: format!(
                    "The operator may not give the credentials in the Secret {name} to a mirror. Allow it with `kubectl \
                     label secret {name} {}=true`.",
                    names::PASSWORD_SOURCE
                ),
            });
        }
        read_password(&secret.entries, key).ok_or_else(|| {
            unusable(format!(
                "The entry {key} of the Secret {name} is missing, empty, or not UTF-8."
            ))
        })
    }

    fn password(&self, name: &str, key: &str) -> Result<&'a str, SourceProblem> {
        let password = self.credential(name, key)?;
        if is_private_key(key) || password.contains("PRIVATE KEY-----") {
            return Err(unusable(format!(
                "The entry {key} of the Secret {name} is a private key, and can't be a password."
            )));
        }
        Ok(password)
    }
}
