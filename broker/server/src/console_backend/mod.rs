//! The node behind the web console (`chronik_console`). It exists only while the console is on.
//!
//! - [`NodeBackend`] gives the console clients, logins and answers, of this node or of another one.
//! - `sessions` has the sessions that this node has opened, and `refresh` renews those of single sign-on.
//! - `provider` logs people in at an OpenID provider, and `schemas` reaches the schema registry.
//! - `service` serves the consoles of other nodes over gRPC, and `peers` calls them.
//! - `answers` answers queries, within the `rights` of the caller.
//! - `timeline`, `traffic`, `lags` and `history` collect what the answers need.

mod answers;
mod history;
mod lags;
mod peers;
mod proto;
mod provider;
mod refresh;
mod rights;
mod schemas;
mod service;
mod sessions;
mod timeline;
mod traffic;

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use chronik_base::ids::NodeId;
use chronik_base::io::net::{Network, Stream};
use chronik_base::security::Identity;
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::{Connector, NetworkClient};
use chronik_config::topic_definition;
use chronik_console::backend::{
    About, Backend, Caller, Credentials, DecodedRecords, Encoded, LoginError, LoginMethods,
    ProviderAnswer, ProviderLogin, QueryError, ResolvedSchema, SchemaRegistry, SessionTicket,
};
use chronik_console::facts::{Answer, Query};
use chronik_core::metadata::{Endpoint, Image, ListenerId, Membership as _, Node};
use chronik_core::raft::RaftNode;
use chronik_kafka::diagnostics::Diagnostics;
use chronik_kafka::metrics::ListenerMetrics;
use chronik_kafka::network::in_process::InProcessListener;
use chronik_kafka::{Broker, WebAuthenticator, WebLogin, WebLoginError};
use chronik_mirror::Mirroring;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use self::lags::GroupLags;
use self::peers::ConsolePeers;
pub(crate) use self::proto::console_server::ConsoleServer;
pub(crate) use self::provider::Provider;
use self::refresh::{Login, SessionState};
use self::rights::Rights;
pub(crate) use self::schemas::Schemas;
pub(crate) use self::service::ConsoleService;
use self::sessions::Sessions;
use self::timeline::Timeline;
use self::traffic::TrafficSampler;
use crate::admin::AdminService;

/// The `client.id` of the console's requests, for quotas and the audit log.
const CLIENT_ID: &str = "chronik-console";

/// What follows from the console's settings.
pub(crate) struct ConsolePort {
    pub(crate) listener: ListenerId,
    /// `None` if the listener has no SASL.
    pub(crate) authenticator: Option<WebAuthenticator>,
    pub(crate) provider: Option<Provider>,
    pub(crate) schemas: Schemas,
}

/// Arguments of [`NodeBackend::new`].
pub(crate) struct BackendOptions {
    /// Must have diagnostics.
    pub(crate) broker: Arc<Broker>,
    pub(crate) raft: Arc<RaftNode>,
    /// Says whether the disk with the metadata has stalled.
    pub(crate) is_disk_stalled: Box<dyn Fn() -> bool + Send + Sync>,
    pub(crate) admin: AdminService,
    pub(crate) mirroring: Arc<Mirroring>,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) port: ConsolePort,
    pub(crate) metrics: Arc<ListenerMetrics>,
    /// The console's thread.
    pub(crate) runtime: Handle,
}

pub(crate) struct NodeBackend {
    this: Weak<Self>,
    broker: Arc<Broker>,
    raft: Arc<RaftNode>,
    is_disk_stalled: Box<dyn Fn() -> bool + Send + Sync>,
    admin: AdminService,
    mirroring: Arc<Mirroring>,
    diagnostics: Arc<Diagnostics>,
    listener: ListenerId,
    authenticator: Option<WebAuthenticator>,
    provider: Option<Provider>,
    schemas: Schemas,
    runtime: Handle,
    /// For work whose effects outlast it, and that others depend on.
    node_runtime: Handle,
    connections: InProcessListener,
    peers: ConsolePeers,
    sessions: Mutex<Sessions<Login>>,
    started_at_ms: i64,
    timeline: Arc<Timeline>,
    traffic: Mutex<TrafficSampler>,
    lags: GroupLags,
}

impl NodeBackend {
    /// The timeline begins here, so it lacks the commands that the node has replayed at its start.
    /// Must be called on the node's runtime.
    pub(crate) fn new(options: BackendOptions) -> Arc<Self> {
        let BackendOptions {
            broker,
            raft,
            is_disk_stalled,
            admin,
            mirroring,
            network,
            port,
            metrics,
            runtime,
        } = options;
        let diagnostics = broker.diagnostics.clone();
        let diagnostics = diagnostics.expect("a node with a console has diagnostics");
        let timeline = Arc::new(Timeline::new(broker.clock.clone(), raft.status().term));
        if let Some(node) = broker.metadata.image().node(broker.node) {
            timeline.record_start(node);
        }
        raft.set_observer(timeline.clone());
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            connections: InProcessListener::new(
                broker.clone(),
                port.listener.clone(),
                metrics,
                runtime.clone(),
            ),
            peers: ConsolePeers::new(network, broker.metadata.clone()),
            sessions: Mutex::new(Sessions::new(broker.node)),
            started_at_ms: broker.clock.wall_ms(),
            traffic: Mutex::new(TrafficSampler::new(&diagnostics, broker.clock.monotonic())),
            lags: GroupLags::default(),
            node_runtime: Handle::current(),
            timeline,
            broker,
            raft,
            is_disk_stalled,
            admin,
            mirroring,
            diagnostics,
            listener: port.listener,
            authenticator: port.authenticator,
            provider: port.provider,
            schemas: port.schemas,
            runtime,
        })
    }

    /// Measures traffic and lag, for the rates and the history.
    pub(crate) async fn collect(&self) -> Infallible {
        tokio::select! {
            never = traffic::follow(&self.traffic, &self.broker, &self.diagnostics) => never,
            never = self.lags.follow(&self.broker, &self.node_runtime) => never,
        }
    }

    fn rights<'a>(&'a self, caller: &'a Caller) -> Rights<'a> {
        let config = self.broker.settings.config().authorizer.as_ref();
        Rights::new(config, self.broker.metadata.image(), caller)
    }

    /// The address of a node for the clients of the console's listener.
    fn client_address(&self, image: &Image, node: &Node) -> Option<String> {
        let (host, port) = image.client_address(node, &self.listener)?;
        let host = host.to_owned();
        Some(Endpoint { host, port }.to_string())
    }

    /// `None` for this node. Fails for a fenced one, which would keep every page waiting.
    fn peer(&self, node: i32) -> Result<Option<NodeId>, String> {
        let image = self.broker.metadata.image();
        match NodeId::try_from(node).ok().and_then(|id| image.node(id)) {
            _ if node == self.broker.node.get() => Ok(None),
            Some(node) if node.fenced => Err("it is fenced".to_owned()),
            Some(node) => Ok(Some(node.id)),
            None => Err("it is not registered".to_owned()),
        }
    }

    async fn log_in(
        &self,
        credentials: Credentials,
        address: IpAddr,
    ) -> Result<WebLogin, LoginError> {
        let authenticator = self.authenticator.as_ref().ok_or(LoginError::Refused)?;
        let login = match &credentials {
            Credentials::Password { user, password } => {
                authenticator.check_password(user, password, address).await
            }
            Credentials::Token(token) => authenticator.check_token(token, address).await,
        };
        login.map_err(login_error)
    }

    /// The node that has opened a session, if it is another one that is registered.
    fn peer_with_session(&self, id: &str) -> Option<NodeId> {
        let node = sessions::issuer(id).filter(|node| *node != self.broker.node)?;
        self.broker.metadata.image().node(node).map(|it| it.id)
    }
}

fn login_error(error: WebLoginError) -> LoginError {
    match error {
        WebLoginError::Refused => LoginError::Refused,
        WebLoginError::Undecided => LoginError::Unavailable(
            "The token can't be checked, because the keys of the identity provider could not be loaded.".to_owned(),
        ),
    }
}

impl Backend for NodeBackend {
    fn about(&self) -> About {
        let image = self.broker.metadata.image();
        let node = image.node(self.broker.node);
        let bootstrap = node.and_then(|node| self.client_address(&image, node));
        About {
            node: self.broker.node.get(),
            cluster_id: image.cluster_id().to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            bootstrap: bootstrap.unwrap_or_default(),
            has_authorizer: self.broker.settings.config().authorizer.is_some(),
            has_operator: image.operator().is_some(),
        }
    }

    fn nodes(&self) -> Vec<i32> {
        let image = self.broker.metadata.image();
        image.nodes().map(|node| node.id.get()).collect()
    }

    fn client(&self, caller: &Caller) -> Arc<NetworkClient> {
        let connector = CallerConnector {
            backend: self.this.clone(),
            caller: caller.clone(),
        };
        // The others are for the time in which this node's disk has stalled.
        let mut nodes = self.nodes();
        nodes.sort_by_key(|node| *node != self.broker.node.get());
        NetworkClient::through(Arc::new(connector), &nodes)
    }

    fn ask<'a>(
        &'a self,
        node: i32,
        caller: &'a Caller,
        query: &'a Query,
    ) -> BoxFuture<'a, Result<Answer, QueryError>> {
        Box::pin(async move {
            match self.peer(node).map_err(QueryError::Unavailable)? {
                None => self
                    .answer(caller, query)
                    .await
                    .map_err(QueryError::Forbidden),
                Some(peer) => self
                    .peers
                    .ask(peer, caller, query)
                    .await
                    .map_err(QueryError::Unavailable),
            }
        })
    }

    fn allows(&self, caller: &Caller, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.rights(caller).allows(operation, resource)
    }

    fn topic_default(&self, name: &str) -> Option<String> {
        let layers = self.broker.settings.layers(&self.broker.metadata.image());
        Some(layers.topic_default(topic_definition(name)?)?.to_string())
    }

    fn schema_registry(&self, caller: &Caller) -> Option<SchemaRegistry> {
        self.schemas.registry(caller)
    }

    fn decode<'a>(
        &'a self,
        schema: &'a ResolvedSchema,
        records: &'a [Encoded<'a>],
    ) -> BoxFuture<'a, Result<DecodedRecords, String>> {
        Box::pin(self.schemas.decode(schema, records))
    }

    fn login_methods(&self) -> LoginMethods {
        let authenticator = self.authenticator.as_ref();
        LoginMethods {
            password: authenticator.is_some_and(WebAuthenticator::accepts_passwords),
            token: authenticator.is_some_and(WebAuthenticator::accepts_tokens),
            provider: self.provider.is_some(),
        }
    }

    fn authenticate(
        &self,
        credentials: Credentials,
        address: IpAddr,
    ) -> BoxFuture<'_, Result<Identity, LoginError>> {
        Box::pin(async move { Ok(self.log_in(credentials, address).await?.identity) })
    }

    fn open_session(
        &self,
        credentials: Credentials,
        address: IpAddr,
    ) -> BoxFuture<'_, Result<SessionTicket, LoginError>> {
        Box::pin(async move {
            Ok(self.open_own_session(self.log_in(credentials, address).await?, None))
        })
    }

    fn begin_provider_login(&self) -> BoxFuture<'_, Result<ProviderLogin, String>> {
        Box::pin(async move {
            self.provider
                .as_ref()
                .ok_or("Single sign-on is off.")?
                .begin()
                .await
        })
    }

    fn finish_provider_login<'a>(
        &'a self,
        answer: ProviderAnswer<'a>,
        address: IpAddr,
    ) -> BoxFuture<'a, Result<SessionTicket, LoginError>> {
        Box::pin(async move {
            let provider = self.provider.as_ref().ok_or(LoginError::Refused)?;
            let (login, refresh) = provider.finish(answer, address).await?;
            Ok(self.open_own_session(login, refresh))
        })
    }

    fn find_session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<Identity, LoginError>> {
        Box::pin(async move {
            // The console limits the time of a request, and the provider that of a refresh.
            loop {
                let state = match self.peer_with_session(id) {
                    Some(peer) => self
                        .peers
                        .find_session(peer, id)
                        .await
                        .map_err(LoginError::Unavailable)?,
                    None => self.own_session(id).await,
                };
                match state {
                    SessionState::Open(identity) => return Ok(identity),
                    SessionState::Refreshing => {}
                    SessionState::Closed => return Err(LoginError::Refused),
                }
            }
        })
    }

    fn end_session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            if let Some(peer) = self.peer_with_session(id) {
                return self.peers.end_session(peer, id).await;
            }
            self.sessions.lock().end(id);
            Ok(())
        })
    }
}

/// Opens the connections of one caller's client.
struct CallerConnector {
    backend: Weak<NodeBackend>,
    caller: Caller,
}

impl Connector for CallerConnector {
    fn client_id(&self) -> &'static str {
        CLIENT_ID
    }

    fn connect(&self, node: i32) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        let open = async move {
            let backend = self.backend.upgrade().ok_or("this node is stopping")?;
            if let Some(peer) = backend.peer(node)? {
                return backend.peers.connect(peer, &self.caller).await;
            }
            let stream = backend
                .connections
                .connect(self.caller.identity(), self.caller.address);
            stream.map_err(|why| why.to_string())
        };
        Box::pin(async move {
            let stream: Box<dyn Stream> = Box::new(open.await.map_err(io::Error::other::<String>)?);
            Ok(stream)
        })
    }
}
