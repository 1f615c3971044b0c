//! The source of a `ChronikMirror`. Its fields are those of a cluster in Strimzi's `KafkaMirrorMaker2`.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const SECRET_NAME: &str = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

/// The address of the source, and the login there.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("!has(self.authentication) || self.authentication.type != 'tls' || has(self.tls)")
        .message("Authentication of the type tls needs the field tls, which may be {}."),
)]
pub struct MirrorSource {
    /// Addresses of the source's brokers, as `HOST:PORT`, separated by commas. The mirror stays with
    /// the cluster that it has first found there.
    #[schemars(
        length(min = 3, max = 4096),
        regex(pattern = r"^[-A-Za-z0-9_.:\[\]]+:[0-9]{1,5}(, ?[-A-Za-z0-9_.:\[\]]+:[0-9]{1,5})*$")
    )]
    pub bootstrap_servers: String,
    /// Connects with TLS. `{}` trusts the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<SourceTls>,
    /// How the nodes log in at the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<SourceAuthentication>,
}

/// TLS to the source.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SourceTls {
    /// The CAs of the source's brokers. Without any, the public CAs are trusted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub trusted_certificates: Vec<TrustedCertificate>,
}

/// Certificates in a Secret.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TrustedCertificate {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub secret_name: String,
    /// Key of the entry with the certificates, as PEM.
    #[schemars(length(min = 1, max = 253))]
    pub certificate: String,
}

/// A login at the source.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new(
        "self.type in ['tls', 'oauth'] ? !has(self.username) && !has(self.passwordSecret) \
         : has(self.username) && has(self.passwordSecret)"
    ).message("The types scram-sha-256, scram-sha-512 and plain need username and passwordSecret, and no others have them."),
    validation = Rule::new("has(self.certificateAndKey) == (self.type == 'tls')")
        .message("The type tls needs certificateAndKey, and no other has it."),
    validation = Rule::new("self.type != 'oauth' || (has(self.tokenEndpointUri) && has(self.clientId) && has(self.clientSecret))")
        .message("The type oauth needs tokenEndpointUri, clientId and clientSecret."),
    validation = Rule::new(
        "self.type == 'oauth' || !(has(self.tokenEndpointUri) || has(self.clientId) || has(self.clientSecret) \
         || has(self.scope) || has(self.tlsTrustedCertificates))"
    ).message("Only the type oauth has tokenEndpointUri, clientId, clientSecret, scope and tlsTrustedCertificates."),
)]
pub struct SourceAuthentication {
    /// `scram-sha-256`, `scram-sha-512` and `plain`: with a password. `tls`: with a client certificate.
    /// `oauth`: with OAUTHBEARER, and a token for the client's credentials.
    #[serde(rename = "type")]
    pub kind: SourceAuthenticationType,
    /// Name of the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub username: Option<String>,
    /// The user's password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret: Option<PasswordSecret>,
    /// The client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_and_key: Option<CertificateAndKey>,
    /// URL at which the OAuth server gives out tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 8, max = 2048), regex(pattern = "^https?://[!-~]+$"))]
    pub token_endpoint_uri: Option<String>,
    /// Id of the OAuth client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub client_id: Option<String>,
    /// Secret of the OAuth client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<ClientSecret>,
    /// Scope to ask for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub scope: Option<String>,
    /// The CAs of the OAuth server. Without any, the public CAs are trusted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub tls_trusted_certificates: Vec<TrustedCertificate>,
}

/// The kind of a login.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceAuthenticationType {
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
    #[serde(rename = "plain")]
    Plain,
    #[serde(rename = "tls")]
    Tls,
    #[serde(rename = "oauth")]
    OAuth,
}

/// A password in a Secret.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PasswordSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub secret_name: String,
    /// Key of the entry with the password.
    #[schemars(length(min = 1, max = 253))]
    pub password: String,
}

/// A client certificate in a Secret.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CertificateAndKey {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub secret_name: String,
    /// Key of the entry with the certificate and its chain, as PEM.
    #[schemars(length(min = 1, max = 253))]
    pub certificate: String,
    /// Key of the entry with the private key, as PEM without a password.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// An OAuth client's secret in a Secret.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClientSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub secret_name: String,
    /// Key of the entry.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}
