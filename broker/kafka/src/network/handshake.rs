//! What happens on a connection before its first request: TLS, and the authentication of the
//! client.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_base::io::net::tls::acceptor::{AcceptorError, ReloadingAcceptor, TlsStream};
use chronik_base::io::net::tls::trust::TrustStore;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::security::principal_mapper::SslPrincipalMapper;
use chronik_base::security::{Principal, distinguished_name};
use chronik_config::{JwksEndpoint, JwksTrust, ListenerConfig, SaslConfig};
use chronik_core::metadata::ListenerId;
use tokio::net::TcpStream;

use crate::Broker;
use crate::authentication::{Reauthentication, SaslAcceptor, WebAuthenticator};
use crate::close_reason::CloseReason;
use crate::metrics::ListenerMetrics;
use crate::session::Session;

/// How often the metric of a certificate's expiry is updated.
const EXPIRY_METRIC_INTERVAL: Duration = Duration::from_secs(1);

static ANONYMOUS_CLIENTS: RateLimitedLog = RateLimitedLog::new("clients without a certificate");

/// The connection of a client that has authenticated.
pub(crate) enum ClientStream {
    Plaintext(TcpStream),
    Tls(Box<TlsStream>),
}

/// The handshake that a listener requires.
pub struct Handshake {
    listener: ListenerId,
    name: Arc<str>,
    tls: Option<Tls>,
    sasl: Option<Sasl>,
}

struct Sasl {
    config: SaslConfig,
    /// It needs the broker, which starts after the listener is bound.
    acceptor: OnceLock<Arc<SaslAcceptor>>,
}

struct Tls {
    acceptor: ReloadingAcceptor,
    principal_mapper: SslPrincipalMapper,
}

impl Handshake {
    /// Reads the listener's certificates.
    pub async fn open(config: &ListenerConfig) -> Result<Self, AcceptorError> {
        // With a trust store that can't be used, the node would be ready and never accept a token.
        let jwks = config.sasl.as_ref().and_then(|it| it.jwks.as_ref());
        if let Some(JwksEndpoint::Http {
            url,
            trust: JwksTrust::Store(source),
        }) = jwks.map(|it| it.endpoint.clone())
            && url.scheme_str() == Some("https")
        {
            blocking(move || TrustStore::load(&source)).await?;
        }
        let tls = match &config.tls {
            Some(tls) => Some(Tls {
                acceptor: ReloadingAcceptor::open(tls.acceptor.clone()).await?,
                principal_mapper: tls.principal_mapper.clone(),
            }),
            None => None,
        };
        Ok(Self {
            listener: config.id.clone(),
            name: config.name().into(),
            tls,
            sasl: config.sasl.clone().map(|config| Sasl {
                config,
                acceptor: OnceLock::new(),
            }),
        })
    }

    /// Gives SASL the broker that knows the users. Must be called before the first client is accepted.
    pub fn attach(&self, broker: &Arc<Broker>, metrics: &Arc<ListenerMetrics>) {
        if let Some(Sasl { config, acceptor }) = &self.sasl {
            let (broker, metrics) = (Arc::clone(broker), Arc::clone(metrics));
            acceptor.get_or_init(|| SaslAcceptor::new(&self.name, config.clone(), broker, metrics));
        }
    }

    fn sasl_acceptor(&self) -> Option<&Arc<SaslAcceptor>> {
        let acceptor = self.sasl.as_ref()?.acceptor.get();
        Some(acceptor.expect("the broker is attached before the listener is served"))
    }

    /// Checks the logins to the web console. `None` if the listener has no SASL.
    pub fn web_authenticator(&self) -> Option<WebAuthenticator> {
        self.sasl_acceptor().cloned().map(WebAuthenticator)
    }

    /// Runs the listener's TLS handshake with a browser. Returns also who the client is, unless SASL
    /// decides that. The error is for the log.
    pub async fn accept_browser(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
    ) -> Result<(TlsStream, Principal), String> {
        let tls = self.tls.as_ref().ok_or("the listener has no TLS")?;
        let stream = tls.acceptor.accept(stream).await;
        let stream = stream.map_err(|why| why.to_string())?;
        let principal = match self.sasl {
            Some(_) => Principal::anonymous(),
            None => tls
                .principal(&stream, &self.name, peer)
                .map_err(|why| why.to_string())?,
        };
        Ok((stream, principal))
    }

    /// The handshake of a node's only listener, in which nothing is exchanged.
    #[cfg(test)]
    pub(crate) fn plaintext() -> Self {
        Self {
            listener: ListenerId::UNNAMED,
            name: "PLAINTEXT".into(),
            tls: None,
            sasl: None,
        }
    }

    pub(crate) fn listener_name(&self) -> &str {
        &self.name
    }

    /// Whether a client has to send something before it is served.
    pub(crate) fn is_required(&self) -> bool {
        self.tls.is_some() || self.sasl.is_some()
    }

    /// Keeps the listener's certificates, and the keys that sign tokens, up to date.
    pub(crate) async fn reload_on_change(&self, metrics: &ListenerMetrics) -> Infallible {
        let Some(sasl) = self.sasl_acceptor() else {
            self.reload_certificates(metrics).await;
        };
        tokio::select! {
            never = self.reload_certificates(metrics) => never,
            never = sasl.refresh_keys() => never,
        }
    }

    async fn reload_certificates(&self, metrics: &ListenerMetrics) -> Infallible {
        let Some(Tls { acceptor, .. }) = &self.tls else {
            std::future::pending::<Infallible>().await;
        };
        let report_expiry = async {
            loop {
                metrics.set_certificate_expiry(&self.name, acceptor.not_after());
                tokio::time::sleep(EXPIRY_METRIC_INTERVAL).await;
            }
        };
        let port = format!("listener {}", self.name);
        tokio::select! {
            never = acceptor.reload_on_change(&port) => never,
            never = report_expiry => never,
        }
    }

    /// Runs the handshake with a client, within a limited time. A session that expires comes with
    /// the means to renew it.
    pub(crate) async fn run(
        &self,
        mut stream: TcpStream,
        peer: SocketAddr,
    ) -> Result<(ClientStream, Session, Option<Reauthentication>), CloseReason> {
        let listener = self.listener.clone();
        let Some(tls) = &self.tls else {
            let (session, reauthentication) = match self.sasl_acceptor() {
                Some(sasl) => sasl.login(&mut stream, listener, peer).await?,
                None => (Session::new(listener, peer, Principal::anonymous()), None),
            };
            return Ok((ClientStream::Plaintext(stream), session, reauthentication));
        };
        let mut stream = Box::new(tls.acceptor.accept(stream).await?);
        // With SASL, a client certificate does not decide who the client is.
        let (session, reauthentication) = if let Some(sasl) = self.sasl_acceptor() {
            sasl.login(&mut stream, listener, peer).await?
        } else {
            let principal = tls.principal(&stream, &self.name, peer)?;
            (Session::new(listener, peer, principal), None)
        };
        Ok((ClientStream::Tls(stream), session, reauthentication))
    }
}

impl Tls {
    /// The principal of the client's certificate. A client without one is anonymous.
    fn principal(
        &self,
        stream: &TlsStream,
        listener: &str,
        peer: SocketAddr,
    ) -> Result<Principal, CloseReason> {
        let chain = stream.get_ref().1.peer_certificates();
        let Some(certificate) = chain.and_then(<[_]>::first) else {
            if self.acceptor.asks_for_certificates()
                && let Some(line) = ANONYMOUS_CLIENTS.line()
            {
                tracing::info!(
                    listener,
                    %peer,
                    left_out = line.left_out(),
                    "a client is User:ANONYMOUS, because it sent no certificate; a Java client also sends none if its issuer is not in the trust store"
                );
            }
            return Ok(Principal::anonymous());
        };
        let subject = distinguished_name::subject(certificate);
        let name = subject
            .as_deref()
            .and_then(|it| self.principal_mapper.user_name(it));
        name.map(|name| Principal::user(&name))
            .ok_or_else(|| CloseReason::UnmappedSubject(subject.unwrap_or_default()))
    }
}
