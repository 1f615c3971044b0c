//! What the console needs of the node that it runs on.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_base::security::{Groups, Identity, Principal};
use chronik_client::NetworkClient;
use chronik_client::schema_registry::{RegistryClient, SchemaText};
use futures::future::BoxFuture;
use serde::Serialize;

use crate::facts::{Answer, Forbidden, Query};

/// The person on whose behalf the console acts, as the authorizer sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    pub principal: Principal,
    pub groups: Groups,
    /// The address of the browser.
    pub address: IpAddr,
}

impl Caller {
    pub fn identity(&self) -> Identity {
        Identity {
            principal: self.principal.clone(),
            groups: self.groups.clone(),
        }
    }
}

/// What every page may show about the node that serves it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct About {
    pub node: i32,
    pub cluster_id: String,
    /// The version of the node's software.
    pub version: String,
    /// The address of this node for Kafka clients of the console's listener.
    pub bootstrap: String,
    /// Whether ACLs apply.
    pub has_authorizer: bool,
    /// Whether the Kubernetes operator manages the cluster.
    pub has_operator: bool,
}

/// The ways to log in that the console's listener has. With neither, there is no login.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LoginMethods {
    pub password: bool,
    pub token: bool,
    /// Single sign-on at an OpenID provider. It ends with a token.
    pub provider: bool,
}

impl LoginMethods {
    pub fn any(self) -> bool {
        self.password || self.token
    }
}

/// What a person logs in with. It has no `Debug`, so that it can't get into a log.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

/// Why a login failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginError {
    /// The credentials are wrong, or the session has ended. The cause is for administrators only.
    Refused,
    /// The login at an OpenID provider has failed before there was a token, for this reason.
    Invalid(String),
    /// It can't be decided now, for this reason.
    Unavailable(String),
}

/// A new session.
#[derive(Clone)]
pub struct SessionTicket {
    /// The secret that the browser sends with each request. It has only characters of URLs.
    pub id: String,
    pub lifetime: Duration,
}

/// The beginning of a login at an OpenID provider.
pub struct ProviderLogin {
    /// Where the browser goes.
    pub url: String,
    /// What it keeps until it returns. It has only letters, digits, `-` and `_`.
    pub secret: String,
}

/// What a browser brings back from an OpenID provider.
#[derive(Clone, Copy)]
pub struct ProviderAnswer<'a> {
    /// Empty if the browser has none.
    pub secret: &'a str,
    pub state: &'a str,
    pub code: &'a str,
    pub issuer: Option<&'a str>,
    pub error: Option<&'a str>,
}

pub struct SchemaRegistry {
    pub client: Arc<RegistryClient>,
    /// An external registry gets the console's credentials instead of the caller's.
    pub is_external: bool,
}

/// A schema, and the texts of its references by their names.
pub struct ResolvedSchema {
    pub schema: SchemaText,
    pub references: BTreeMap<String, String>,
}

/// A key or a value that may name a schema.
#[derive(Debug, Clone, Copy)]
pub struct Encoded<'a> {
    /// The header with the schema's id, if the record has one.
    pub header: Option<&'a [u8]>,
    pub data: &'a [u8],
}

/// The JSON of each record, or why it has none.
pub type DecodedRecords = Vec<Result<String, String>>;

/// Why a node has not answered a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueryError {
    Forbidden(Forbidden),
    Unavailable(String),
}

/// The node behind the console.
pub trait Backend: Send + Sync + 'static {
    fn about(&self) -> About;

    /// The ids of all registered nodes, in order.
    fn nodes(&self) -> Vec<i32>;

    /// A client whose requests are those of the caller. It connects when it is first used.
    fn client(&self, caller: &Caller) -> Arc<NetworkClient>;

    /// Asks a node, which checks the caller's permissions.
    fn ask<'a>(
        &'a self,
        node: i32,
        caller: &'a Caller,
        query: &'a Query,
    ) -> BoxFuture<'a, Result<Answer, QueryError>>;

    /// Whether the authorizer would allow an operation. This is not an attempt, so it is not audited.
    fn allows(&self, caller: &Caller, operation: AclOperation, resource: Resource<'_>) -> bool;

    /// The value of a topic setting for the topics that don't set it. DescribeConfigs does not always tell.
    fn topic_default(&self, name: &str) -> Option<String>;

    /// `None` if there is none.
    fn schema_registry(&self, caller: &Caller) -> Option<SchemaRegistry>;

    /// Fails with the reason if no record can be decoded with the schema.
    fn decode<'a>(
        &'a self,
        schema: &'a ResolvedSchema,
        records: &'a [Encoded<'a>],
    ) -> BoxFuture<'a, Result<DecodedRecords, String>>;

    fn login_methods(&self) -> LoginMethods;

    /// Checks the credentials of one request.
    fn authenticate(
        &self,
        credentials: Credentials,
        address: IpAddr,
    ) -> BoxFuture<'_, Result<Identity, LoginError>>;

    /// Checks credentials, and opens a session.
    fn open_session(
        &self,
        credentials: Credentials,
        address: IpAddr,
    ) -> BoxFuture<'_, Result<SessionTicket, LoginError>>;

    /// Fails with the reason if the provider can't be used now.
    fn begin_provider_login(&self) -> BoxFuture<'_, Result<ProviderLogin, String>>;

    /// Checks the answer to a login that any node may have begun, and opens a session.
    fn finish_provider_login<'a>(
        &'a self,
        answer: ProviderAnswer<'a>,
        address: IpAddr,
    ) -> BoxFuture<'a, Result<SessionTicket, LoginError>>;

    /// The user of a session, which any node may have opened. This may refresh the session.
    fn find_session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<Identity, LoginError>>;

    /// Ends a session. Fails with the reason if the node that has it can't be reached.
    fn end_session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<(), String>>;
}
