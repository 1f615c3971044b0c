//! The HTTP server of a node: liveness, readiness, metrics and the log level.

pub(crate) mod connections;
pub mod metrics;

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Query, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use chronik_base::io::net::tls::acceptor::ReloadingAcceptor;
use chronik_base::logging::LogLevelHandle;
use chronik_core::log::{DirState, LogDirs};
use connections::HttpLimits;
use metrics::{Detail, ExpositionFormat, NodeMetrics, PageError, accepts_gzip};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::node::Withdrawal;

/// Far more than a log filter needs.
const MAX_BODY_BYTES: usize = 16 << 10;

/// The states of the broker that `/readyz` tells apart. Kafka's `BrokerState` has more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum BrokerState {
    /// Recovers its logs, and does not accept clients yet.
    Starting,
    /// Accepts clients.
    Ready,
    /// Finishes the requests in progress, and does not accept new ones.
    Stopping,
}

/// Shares the state of the broker with `/readyz`.
#[derive(Debug, Default)]
pub struct Readiness(AtomicU8);

impl Readiness {
    pub fn set(&self, state: BrokerState) {
        self.0.store(state as u8, Ordering::Release);
    }

    pub fn get(&self) -> BrokerState {
        match self.0.load(Ordering::Acquire) {
            0 => BrokerState::Starting,
            1 => BrokerState::Ready,
            _ => BrokerState::Stopping,
        }
    }
}

/// The data behind the HTTP routes.
#[derive(Clone)]
pub struct HttpState {
    pub readiness: Arc<Readiness>,
    /// Empty while the node starts.
    pub metrics: Arc<OnceLock<NodeMetrics>>,
    /// Empty while the node starts.
    pub withdrawal: Arc<OnceLock<Arc<Withdrawal>>>,
    /// Empty while the node starts.
    pub logs: Arc<OnceLock<Arc<LogDirs>>>,
    pub log_level: LogLevelHandle,
}

/// Serves HTTP requests until `stop` is cancelled. Responses in progress then get a short time to
/// finish.
pub async fn serve(
    listener: TcpListener,
    tls: Option<Arc<ReloadingAcceptor>>,
    state: HttpState,
    stop: CancellationToken,
) {
    let acceptor = connections::acceptor(tls);
    connections::serve(
        listener,
        acceptor,
        router(state),
        HttpLimits::default(),
        stop,
    )
    .await;
}

fn router(state: HttpState) -> Router {
    Router::new()
        .route("/livez", get(|| async { "alive\n" }))
        .route("/readyz", get(get_readiness))
        .route("/metrics", get(get_metrics))
        .route("/log-level", get(get_log_level).put(put_log_level))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .with_state(state)
}

async fn get_readiness(State(state): State<HttpState>) -> Response {
    match state.readiness.get() {
        BrokerState::Ready => match state.withdrawal.get().and_then(|it| it.problem()) {
            None => ready_text(state.logs.get()).into_response(),
            Some(problem) => (StatusCode::SERVICE_UNAVAILABLE, problem + "\n").into_response(),
        },
        BrokerState::Starting => (StatusCode::SERVICE_UNAVAILABLE, "starting\n").into_response(),
        BrokerState::Stopping => (StatusCode::SERVICE_UNAVAILABLE, "stopping\n").into_response(),
    }
}

/// A node with an offline data directory is still ready, because it serves from the others.
fn ready_text(logs: Option<&Arc<LogDirs>>) -> String {
    let offline = logs
        .into_iter()
        .flat_map(|logs| logs.dirs())
        .filter_map(|dir| {
            let path = dir.path().display();
            match dir.status().state() {
                DirState::Online => None,
                DirState::Stalled => Some(format!(
                    "the data directory {path} is offline: its disk has stalled\n"
                )),
                DirState::Failed(why) => {
                    Some(format!("the data directory {path} is offline: {why}\n"))
                }
            }
        });
    std::iter::once("ready\n".to_owned())
        .chain(offline)
        .collect()
}

#[derive(serde::Deserialize)]
struct MetricsQuery {
    #[serde(default)]
    by: Detail,
}

async fn get_metrics(
    State(state): State<HttpState>,
    Query(query): Query<MetricsQuery>,
    headers: HeaderMap,
) -> Response {
    let Some(metrics) = state.metrics.get() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "starting\n").into_response();
    };
    // A client may split a list over several headers.
    let list = |name: HeaderName| {
        let values = headers.get_all(name).iter();
        let values: Vec<&str> = values.filter_map(|value| value.to_str().ok()).collect();
        values.join(",")
    };
    let format = ExpositionFormat::negotiate(&list(header::ACCEPT));
    match metrics.page(format, query.by).await {
        Ok(page) => page.respond(accepts_gzip(&list(header::ACCEPT_ENCODING))),
        Err(error) => {
            let status = match error {
                PageError::Encoding(_) => StatusCode::INTERNAL_SERVER_ERROR,
                PageError::TooManyUnread => StatusCode::SERVICE_UNAVAILABLE,
            };
            (status, format!("{error}\n")).into_response()
        }
    }
}

async fn get_log_level(State(state): State<HttpState>) -> String {
    state.log_level.filter() + "\n"
}

/// Changes the log level. Only clients on the same machine can do that, because the HTTP server has
/// no authentication.
async fn put_log_level(
    State(state): State<HttpState>,
    ConnectInfo(client): ConnectInfo<SocketAddr>,
    filter: String,
) -> Response {
    if !is_same_machine(client.ip()) {
        return (
            StatusCode::FORBIDDEN,
            "the log level can only be changed from the same machine\n",
        )
            .into_response();
    }
    let before = state.log_level.filter();
    match state.log_level.set(filter.trim()) {
        Ok(()) => {
            tracing::info!(target: "audit", peer = %client, before, filter = filter.trim(), "log level changed");
            get_log_level(State(state)).await.into_response()
        }
        Err(error) => (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response(),
    }
}

fn is_same_machine(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_returns_the_last_state() {
        let readiness = Readiness::default();
        assert_eq!(readiness.get(), BrokerState::Starting);
        for state in [BrokerState::Ready, BrokerState::Stopping] {
            readiness.set(state);
            assert_eq!(readiness.get(), state);
        }
    }

    #[test]
    fn only_loopback_addresses_are_the_same_machine() {
        for (address, expected) in [
            ("127.0.0.1", true),
            ("::1", true),
            ("::ffff:127.0.0.1", true),
            ("10.0.0.1", false),
        ] {
            assert_eq!(
                is_same_machine(address.parse().unwrap()),
                expected,
                "{address}"
            );
        }
    }
}
