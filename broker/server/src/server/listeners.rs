//! The ports for Kafka clients, HTTP, the console and the schema registry, and the addresses that Kafka clients use.
//!
//! All are bound first, so that a wrong address is refused before anything has changed. Only the HTTP port listens
//! before the node is ready: a client that is refused asks another node, while one that is accepted would wait.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::net::listen::{BoundSocket, ListenOptions, listen};
use chronik_base::io::net::tls::CertificateSource;
use chronik_base::io::net::tls::acceptor::{AcceptorConfig, ReloadingAcceptor};
use chronik_config::{ConfigLayers, HostPort, ListenerConfig, NodeConfig};
use chronik_core::metadata::ListenerEndpoints;
use chronik_kafka::network::handshake::Handshake;
use chronik_kafka::network::port::{KafkaPort, listen_options};
use tokio::net::{TcpListener, lookup_host};

use super::web_port::WebPort;
use crate::node::tasks::TaskGroup;
use crate::node::{NodeError, refused};

/// How long to wait for the address of this machine's own host name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Binds all listeners, in the order of the configuration, and reads their certificates.
pub(super) async fn bind_kafka(config: &NodeConfig) -> Result<Vec<KafkaPort>, NodeError> {
    let options = listen_options(&ConfigLayers::from_static(config).broker_config());
    let mut listeners = Vec::new();
    for listener in &config.listeners {
        let setting = match &listener.id.name {
            Some(name) => format!("listener {name}"),
            None => "kafka_addr".to_owned(),
        };
        let handshake = Handshake::open(listener).await;
        let handshake = handshake.map_err(|error| refused(format!("{setting}: {error}")))?;
        let address = resolve(&setting, &listener.address).await?;
        let port = KafkaPort::bind(address, options, handshake)
            .map_err(|error| bind_error(&setting, &listener.address, &error))?;
        listeners.push(port);
    }
    Ok(listeners)
}

pub(super) async fn bind_http(config: &NodeConfig) -> Result<TcpListener, NodeError> {
    let address = resolve("http_addr", &config.http_addr).await?;
    listen(address, &ListenOptions::default())
        .map_err(|error| bind_error("http_addr", &config.http_addr, &error))
}

/// Binds the port of the console or the schema registry. `bound` are the listeners for Kafka clients, and
/// `listener` is the index of the port's.
pub(super) async fn bind_web(
    setting: &str,
    address: &HostPort,
    listener: usize,
    config: &NodeConfig,
    bound: &[KafkaPort],
) -> Result<WebPort, NodeError> {
    let socket = BoundSocket::bind(resolve(setting, address).await?, &ListenOptions::default())
        .map_err(|error| bind_error(setting, address, &error))?;
    let handshake = &bound[listener].handshake;
    Ok(WebPort::new(socket, &config.listeners[listener], handshake))
}

/// Reads the certificate of the HTTP port, if it has one, and starts the task that reloads it.
pub(super) async fn http_tls(
    config: &NodeConfig,
    tasks: &mut TaskGroup,
) -> Result<Option<Arc<ReloadingAcceptor>>, NodeError> {
    let Some(dir) = &config.http_tls_dir else {
        return Ok(None);
    };
    let acceptor = ReloadingAcceptor::open(AcceptorConfig::new(CertificateSource::in_dir(dir)));
    let acceptor = acceptor
        .await
        .map_err(|error| refused(format!("http_tls_dir: {error}")))?;
    let acceptor = Arc::new(acceptor);
    let reloading = Arc::clone(&acceptor);
    tasks.spawn(
        "reload the certificate of the HTTP port",
        |stop| async move {
            stop.run_until_cancelled(reloading.reload_on_change("the HTTP port"))
                .await;
            Ok(())
        },
    );
    Ok(Some(acceptor))
}

async fn resolve(setting: &str, address: &HostPort) -> Result<SocketAddr, NodeError> {
    let lookup_error = |reason: &dyn std::fmt::Display| {
        refused(format!("cannot resolve {setting} {address}: {reason}"))
    };
    let mut addresses = lookup_host((address.host.as_str(), address.port))
        .await
        .map_err(|error| lookup_error(&error))?;
    addresses
        .next()
        .ok_or_else(|| lookup_error(&"the host name has no address"))
}

fn bind_error(setting: &str, address: &HostPort, error: &std::io::Error) -> NodeError {
    match error.kind() {
        std::io::ErrorKind::AddrInUse => {
            refused(format!("{setting} {address} is in use by another process"))
        }
        _ => refused(format!("cannot listen on {setting} {address}: {error}")),
    }
}

/// Returns the address that clients of the first listener use, and those of all named listeners.
/// With `advertised_listeners_file`, the file provides the ones that the settings lack.
pub(super) async fn advertised_addresses(
    config: &NodeConfig,
    bound: &[KafkaPort],
) -> (HostPort, ListenerEndpoints) {
    let first = advertised_addr(&config.listeners[0], bound[0].local_addr()).await;
    let mut endpoints = ListenerEndpoints::new();
    for (listener, bound) in config.listeners.iter().zip(bound) {
        let Some(name) = &listener.id.name else {
            continue;
        };
        if listener.id.is_first {
            endpoints.insert(Arc::clone(name), (&first).into());
        } else if listener.advertised.is_some() || config.advertised_listeners_file.is_none() {
            let address = advertised_addr(listener, bound.local_addr()).await;
            endpoints.insert(Arc::clone(name), (&address).into());
        }
    }
    (first, endpoints)
}

/// Returns the advertised address of a listener, or else one derived from the address that it
/// listens on, which is `bound`.
async fn advertised_addr(listener: &ListenerConfig, bound: SocketAddr) -> HostPort {
    let mut address = listener.advertised.clone().unwrap_or(HostPort {
        host: listener.address.host.clone(),
        port: 0,
    });
    if address.host.is_empty() || address.is_wildcard() {
        address.host = host_name().await;
    }
    if address.port == 0 {
        address.port = bound.port();
    }
    address
}

/// Returns the host name of this machine if it can be resolved, or else `localhost`. Then only
/// clients on this machine can connect.
async fn host_name() -> String {
    let name = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, lookup_host((name.clone(), 0))).await;
    if lookup.is_ok_and(|result| result.is_ok_and(|mut addresses| addresses.next().is_some())) {
        return name;
    }
    tracing::warn!(
        name,
        "cannot resolve the host name of this machine, so clients connect to localhost; set advertised_addr to change that"
    );
    "localhost".to_owned()
}
