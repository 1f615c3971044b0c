//! Logins over in-memory streams. The clock is paused, so these tests do not wait.

mod client;
mod login;
mod oauth;
mod reauthentication;
mod web_login;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::jwt::testing::rules;
use chronik_base::security::sasl::SaslMechanism;
use chronik_base::security::sasl::testing::upsertion;
use chronik_base::security::scram::{MockSaltKey, ScramAlteration, ScramMechanism};
use chronik_config::{EnabledMechanism, SaslConfig};
use chronik_core::metadata::{Command, ListenerId};
use prometheus_client::registry::Registry;
use tokio::io::BufWriter;

use self::client::TestClient;
use super::SaslAcceptor;
use crate::Broker;
use crate::network::connection::Connection;
use crate::network::limits::ConnectionLimits;
use crate::network::listener_context::ListenerContext;
use crate::network::request_memory::RequestMemory;
use crate::testing::TestBroker;

const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// All mechanisms, and no source of keys.
fn config(max_session_lifetime: Option<Duration>) -> SaslConfig {
    let enabled = |mechanism| EnabledMechanism {
        mechanism,
        max_session_lifetime,
    };
    SaslConfig {
        mechanisms: SaslMechanism::VALUES.map(enabled).to_vec(),
        max_receive_bytes: 64 << 10,
        failure_delay: FAILURE_DELAY,
        jwks: None,
        token_rules: rules(),
    }
}

/// A SASL listener. Its users are alice, with both SCRAM mechanisms, and bob, with SHA-512. Their
/// password is "secret".
struct TestListener {
    test: TestBroker,
    acceptor: Arc<SaslAcceptor>,
    context: Arc<ListenerContext<Arc<Broker>>>,
}

impl TestListener {
    async fn start(config: SaslConfig) -> Self {
        let test = TestBroker::start();
        let limits = ConnectionLimits::default();
        let context = Arc::new(ListenerContext {
            handler: Arc::clone(&test.broker),
            memory: RequestMemory::new(&limits),
            limits,
            metrics: Arc::default(),
            close_signal: Default::default(),
        });
        let (broker, metrics) = (Arc::clone(&test.broker), Arc::clone(&context.metrics));
        let listener = Self {
            acceptor: SaslAcceptor::new("TEST", config, broker, metrics),
            test,
            context,
        };
        for (user, mechanism) in [
            ("alice", ScramMechanism::Sha256),
            ("alice", ScramMechanism::Sha512),
            ("bob", ScramMechanism::Sha512),
        ] {
            listener.alter(upsertion(user, mechanism, "secret")).await;
        }
        listener
    }

    async fn alter(&self, alteration: ScramAlteration) {
        let command = Command::AlterScramCredentials {
            alterations: vec![alteration],
            mock_salt_key: MockSaltKey([1; 32]),
        };
        self.test.broker.metadata.propose(command).await.unwrap();
    }

    fn connect(&self) -> TestClient {
        let (client, server) = tokio::io::duplex(1 << 20);
        let (acceptor, context) = (Arc::clone(&self.acceptor), Arc::clone(&self.context));
        let connection = tokio::spawn(async move {
            // Like TLS, it sends nothing before a flush.
            let mut stream = BufWriter::new(server);
            let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
            match acceptor.login(&mut stream, ListenerId::UNNAMED, peer).await {
                Ok((session, reauthentication)) => {
                    let user = session.principal.to_string();
                    let connection = Connection::new(context, stream, Arc::new(session))
                        .with_reauthentication(reauthentication);
                    format!("{user}: {}", connection.serve().await.0)
                }
                Err(reason) => reason.to_string(),
            }
        });
        TestClient::new(client, connection)
    }

    #[track_caller]
    fn assert_metric(&self, line: &str) {
        let (mut registry, mut text) = (Registry::default(), String::new());
        self.context.metrics.register(&mut registry);
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        assert!(text.lines().any(|it| it == line), "{line} in\n{text}");
    }
}
