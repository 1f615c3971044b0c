//! The web console of a cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::SecretKeyRef;

/// The web console.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Console {
    /// Name of the listener whose logins and certificate the console uses.
    #[schemars(length(min = 1, max = 15))]
    pub listener: String,

    /// URL at which browsers reach the console, as `https://HOST[:PORT][/PATH]`. It opens the console's
    /// port 9591 to the listener's `allowedPeers`, and adds the Service `CLUSTER-console` for your
    /// Ingress. A certificate that the operator issues for the listener gets the names of both.
    /// Without it, only `kubectl chronik console` reaches the console. A path takes effect once all
    /// nodes run release 0.3 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 512),
        pattern(r"^https?://[A-Za-z0-9]([-.A-Za-z0-9]*[A-Za-z0-9])?(:[1-9][0-9]{0,4})?(/[A-Za-z0-9][-._~A-Za-z0-9]*)*/?$")
    )]
    pub url: Option<String>,

    /// Whether the console refuses all changes. By default it does so only if there is a `url` and
    /// the listener has no authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only: Option<bool>,

    /// Single sign-on at the OpenID provider that is the issuer of the listener's tokens. It needs `url`,
    /// and waits until all nodes run release 0.3 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oidc: Option<Oidc>,

    /// Entry of a Secret with the URL of a schema registry that the console uses instead of the
    /// cluster's own. The URL may have a user and a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_schema_registry: Option<SecretKeyRef>,
}

/// The console as a client of an OpenID provider. Its redirect URI is `url` with `/login/callback`.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Oidc {
    /// Id of the client.
    #[schemars(length(min = 1, max = 256), pattern(r"^[!-~]+$"))]
    pub client_id: String,

    /// Entry of a Secret with the client's secret. A node reads it when it starts. Without it the
    /// console is a public client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<SecretKeyRef>,

    /// Scopes to ask for, separated by spaces, and with `openid` among them. Defaults to `openid profile`,
    /// with `email` and `groups` if the listener needs such a claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), pattern(r"^([!-~]+ )*openid( [!-~]+)*$"))]
    pub scope: Option<String>,

    /// Further parameters of the request for a login, as a query: `audience=kafka`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 1024),
        pattern(r"^[-_a-z]+=[-._~%:/+A-Za-z0-9]*(&[-_a-z]+=[-._~%:/+A-Za-z0-9]*)*$")
    )]
    pub parameters: Option<String>,
}

impl Console {
    /// The host in `url`, in lower case.
    pub fn host(&self) -> Option<String> {
        let (_, address) = self.url.as_ref()?.split_once("://")?;
        let host = address.split([':', '/']).next()?;
        Some(host.to_ascii_lowercase())
    }
}
