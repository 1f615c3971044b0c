//! Serves the web console on its port.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Extension, Request};
use chronik_config::ConsoleConfig;
use chronik_console::{Browser, Gate, GateOptions, REQUEST_TIMEOUT, is_own_path};
use chronik_kafka::Broker;
use chronik_kafka::metrics::ListenerMetrics;
use chronik_registry::Registry;

use super::web_port::{Site, WebPort};
use crate::console_backend::{ConsolePort, Provider, Schemas};
use crate::http::connections::HttpLimits;
use crate::node::tasks::TaskGroup;
use crate::node::{NodeError, Planes, failed};

/// Where a browser finds the console.
pub(super) fn url(port: &WebPort, config: &ConsoleConfig) -> String {
    config
        .url
        .as_ref()
        .map_or_else(|| port.url(), ToString::to_string)
}

pub(super) fn serve(
    port: WebPort,
    config: &ConsoleConfig,
    planes: &Planes,
    broker: &Arc<Broker>,
    registry: Arc<Registry>,
    metrics: &Arc<ListenerMetrics>,
    tasks: &mut TaskGroup,
) -> Result<(), NodeError> {
    port.handshake.attach(broker, metrics);
    let prefix = config.url.as_ref().map_or_default(|url| url.prefix.clone());
    if is_own_path(&prefix) {
        tracing::warn!(
            prefix,
            "the console has the path of console_url itself, so a proxy must not remove it from requests"
        );
    }
    let authenticator = port.handshake.web_authenticator();
    let provider = match (&config.oidc, &config.url, &authenticator) {
        (Some(oidc), Some(url), Some(authenticator)) => {
            Some(Provider::new(oidc.clone(), url, authenticator.clone()))
        }
        _ => None,
    };
    let console_port = ConsolePort {
        listener: port.listener.id.clone(),
        authenticator,
        provider,
        schemas: Schemas::new(config.schema_registry.as_ref(), registry).map_err(failed)?,
    };
    let options = GateOptions {
        origin: config.url.as_ref().map(|url| url.origin.clone()),
        prefix,
        read_only: config.read_only,
        is_loopback: port.is_loopback(),
    };
    port.serve(("console", "serve the console"), tasks, |runtime| {
        let backend = planes.console_backend(broker, console_port, Arc::clone(metrics), runtime);
        Site {
            router: router(Gate::new(backend.clone(), options)),
            limits: limits(),
            background: Box::pin(async move { backend.collect().await }),
        }
    })
}

fn limits() -> HttpLimits {
    HttpLimits {
        // A proxy brings all browsers from one address.
        max_connections_per_ip: 192,
        // Tokens are long, and the cookies of other programs on the same host come along.
        max_head_bytes: 64 << 10,
        shutdown_grace: REQUEST_TIMEOUT * 2,
        ..HttpLimits::default()
    }
}

fn router(gate: Gate) -> Router {
    let gate = Arc::new(gate);
    Router::new().fallback(
        move |Extension(browser): Extension<Browser>, request: Request| {
            let gate = Arc::clone(&gate);
            async move { gate.respond(request, &browser).await.map(Body::from) }
        },
    )
}
