//! Serves the schema registry on its port, with the cluster's logins, ACLs and audit log.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Extension, Request};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use chronik_base::security::Identity;
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_base::security::scram::ScramMechanism;
use chronik_console::backend::Credentials;
use chronik_console::{Browser, from_authorization, is_own_host};
use chronik_kafka::metrics::ListenerMetrics;
use chronik_kafka::{Broker, Requester, WebAuthenticator, WebLogin, WebLoginError};
use chronik_registry::{Access, ApiError, Caller, MAX_REQUEST_BYTES, Registry};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::web_port::{Site, WebPort};
use crate::http::connections::HttpLimits;
use crate::node::NodeError;
use crate::node::tasks::TaskGroup;

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// The bodies of all running requests together, in KiB. Further requests wait.
const MAX_BODIES_KIB: usize = 32 << 10;
/// The same for the responses that are being sent. Those of less than a unit don't count.
const MAX_RESPONSE_UNITS: usize = 2 << 10;
const RESPONSE_UNIT_BYTES: usize = 64 << 10;
/// The memory of the known logins, and that of one without its groups.
const MAX_LOGINS_BYTES: usize = 4 << 20;
const LOGIN_BYTES: usize = 256;
/// A token is checked again after this time, because its key may have been withdrawn.
const MAX_LOGIN_AGE: Duration = Duration::from_mins(5);

/// Asks the node's authorizer.
pub(super) struct BrokerAccess(pub(super) Arc<Broker>);

impl BrokerAccess {
    fn requester<'a>(&'a self, caller: &'a Caller) -> Requester<'a> {
        Requester {
            broker: &self.0,
            principal: &caller.principal,
            address: caller.address,
            listener: "schema registry",
            client_id: None,
            api: "SchemaRegistry",
        }
    }
}

impl Access for BrokerAccess {
    fn allows(&self, caller: &Caller, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.requester(caller)
            .may(&caller.groups, operation, resource, false)
    }

    fn authorize(&self, caller: &Caller, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.requester(caller)
            .may(&caller.groups, operation, resource, true)
    }
}

pub(super) fn serve(
    port: WebPort,
    registry: Arc<Registry>,
    broker: &Arc<Broker>,
    metrics: &Arc<ListenerMetrics>,
    tasks: &mut TaskGroup,
) -> Result<(), NodeError> {
    port.handshake.attach(broker, metrics);
    let gate = Arc::new(Gate {
        registry,
        broker: Arc::clone(broker),
        authenticator: port.handshake.web_authenticator(),
        is_loopback: port.is_loopback(),
        logins: Mutex::default(),
        bodies: Semaphore::new(MAX_BODIES_KIB),
        responses: Arc::new(Semaphore::new(MAX_RESPONSE_UNITS)),
    });
    let respond = move |Extension(client): Extension<Browser>, request: Request| {
        let gate = Arc::clone(&gate);
        async move { gate.respond(request, client).await }
    };
    port.serve(("registry", "serve the schema registry"), tasks, |_| Site {
        router: Router::new().fallback(respond),
        limits: HttpLimits {
            // All instances of an application ask when they start, maybe through one proxy.
            max_connections: 1024,
            max_connections_per_ip: 768,
            // Tokens are long.
            max_head_bytes: 64 << 10,
            shutdown_grace: Duration::from_secs(30),
            ..HttpLimits::default()
        },
        background: Box::pin(std::future::pending()),
    })
}

struct Gate {
    registry: Arc<Registry>,
    broker: Arc<Broker>,
    /// `None` if the listener has no SASL.
    authenticator: Option<WebAuthenticator>,
    is_loopback: bool,
    logins: Mutex<KnownLogins>,
    bodies: Semaphore,
    responses: Arc<Semaphore>,
}

/// The logins that have succeeded. Hashing a password for each request would take longer than the request.
#[derive(Default)]
struct KnownLogins {
    /// With their ends, by the hash of their header.
    by_hash: HashMap<Vec<u8>, (WebLogin, Instant)>,
    bytes: usize,
}

/// The body of a response, which has its share of the memory until it is sent.
struct CountedBody {
    bytes: Bytes,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Gate {
    async fn respond(&self, request: Request, client: Browser) -> Response {
        let answer = self
            .answer(request, client)
            .await
            .unwrap_or_else(Into::into);
        let status =
            StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let headers = [
            (header::CONTENT_TYPE, CONTENT_TYPE),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        let mut response = (status, headers, Body::from(answer.body)).into_response();
        if status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static(r#"Basic realm="Chronik", charset="UTF-8""#);
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, challenge);
        }
        if *self.broker.withdrawn.borrow() {
            // A load balancer sends only new connections to another node.
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(header::CONNECTION, close);
        }
        response
    }

    async fn answer(
        &self,
        request: Request,
        client: Browser,
    ) -> Result<chronik_registry::Response, ApiError> {
        let (head, body) = request.into_parts();
        let headers = &head.headers;
        self.keep_other_sites_out(headers)?;
        let Identity { principal, groups } = match &self.authenticator {
            Some(authenticator) => self.log_in(authenticator, headers, client.address).await?,
            None => client.principal.into(),
        };
        let size = hyper::body::Body::size_hint(&body);
        let too_large = || {
            let message = format!(
                "The request is incomplete, or has more than {} MiB.",
                MAX_REQUEST_BYTES >> 20
            );
            ApiError::new(413, message)
        };
        if size.lower() > MAX_REQUEST_BYTES as u64 {
            return Err(too_large());
        }
        let read = async {
            let kib = size
                .exact()
                .unwrap_or(MAX_REQUEST_BYTES as u64)
                .div_ceil(1 << 10);
            let room = self.bodies.acquire_many(kib as u32).await;
            (room, to_bytes(body, MAX_REQUEST_BYTES).await)
        };
        let read = timeout(BODY_TIMEOUT, read).await;
        let (_room, body) =
            read.map_err(|_| ApiError::new(408, "The request did not arrive in time."))?;
        let request = chronik_registry::Request {
            caller: Caller {
                principal,
                groups,
                address: client.address,
            },
            method: head.method.to_string(),
            target: head
                .uri
                .path_and_query()
                .map_or_default(ToString::to_string),
            body: body.map_err(|_| too_large())?,
            // Python's client sends only the second header with a GET.
            accepts_new_fields: text(headers, "confluent-accept-unknown-properties")
                .eq_ignore_ascii_case("true")
                || headers.contains_key("confluent-client-version"),
        };
        // The metadata is frozen then, so a deposed leader would answer with outdated versions.
        if *self.broker.withdrawn.borrow() {
            return Err(ApiError::new(
                503,
                "The disk of this node has stalled. Ask another node.",
            ));
        }
        let mut response = self.registry.respond(&request).await;
        let units = (response.body.len() / RESPONSE_UNIT_BYTES) as u32;
        let room = Arc::clone(&self.responses).try_acquire_many_owned(units);
        let room =
            room.map_err(|_| ApiError::new(503, "Too many large responses are being sent."))?;
        response.body = Bytes::from_owner(CountedBody {
            bytes: response.body,
            _room: room,
        });
        Ok(response)
    }

    /// A web page must not use the browser of a person who can reach this port.
    fn keep_other_sites_out(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        if headers.contains_key(header::ORIGIN) {
            return Err(ApiError::new(
                403,
                "The registry refuses requests of web pages.",
            ));
        }
        if self.is_loopback && !is_own_host(text(headers, "host"), None) {
            return Err(ApiError::new(
                403,
                "On a loopback address, the host must be localhost or an IP address.",
            ));
        }
        Ok(())
    }

    async fn log_in(
        &self,
        authenticator: &WebAuthenticator,
        headers: &HeaderMap,
        address: IpAddr,
    ) -> Result<Identity, ApiError> {
        let authorization = text(headers, "authorization");
        let key = ScramMechanism::Sha256.hash(authorization.as_bytes());
        if let Some((login, end)) = self.logins.lock().by_hash.get(&key)
            && Instant::now() < *end
            && !login.is_revoked(self.broker.metadata.image().scram_users())
        {
            return Ok(login.identity.clone());
        }
        let login = match from_authorization(authorization) {
            Some(Credentials::Password { user, password }) => {
                authenticator
                    .check_password(&user, &password, address)
                    .await
            }
            Some(Credentials::Token(token)) => authenticator.check_token(&token, address).await,
            None => Err(WebLoginError::Refused),
        };
        let login = login.map_err(|error| match error {
            WebLoginError::Refused => ApiError::new(401, "The credentials are missing or wrong."),
            WebLoginError::Undecided => ApiError::new(
                503,
                "The keys of the identity provider could not be loaded.",
            ),
        })?;
        let end = Instant::now()
            + login
                .valid_for
                .map_or(MAX_LOGIN_AGE, |it| it.min(MAX_LOGIN_AGE));
        let (mut logins, identity) = (self.logins.lock(), login.identity.clone());
        if logins.bytes >= MAX_LOGINS_BYTES {
            *logins = KnownLogins::default();
        }
        logins.bytes += LOGIN_BYTES + identity.groups.bytes();
        logins.by_hash.insert(key, (login, end));
        Ok(identity)
    }
}

/// The value of a header. One that is missing, or not text, is empty.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers
        .get(name)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default()
}
