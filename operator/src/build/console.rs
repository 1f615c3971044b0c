//! The web console: the brokers' settings for it, and its Service.

use serde_json::json;

use super::listener_settings::broker_name;
use super::{DesiredCluster, Kind, Object, services};
use crate::crd::{Console, Listener};
use crate::names;

/// The first cluster version whose brokers all have a console. Older ones don't start with its
/// settings.
const CONSOLE_VERSION: i32 = 4;

pub(super) const ADDRESS_VARIABLE: &str = "CHRONIK_CONSOLE_ADDR";
pub(super) const LISTENER_VARIABLE: &str = "CHRONIK_CONSOLE_LISTENER";

/// The console that pods should have now.
pub(super) struct DesiredConsole<'a> {
    spec: &'a Console,
    pub(super) listener: Listener,
    /// `None` if the brokers have only one listener, which has no name.
    pub(super) listener_name: Option<String>,
}

impl<'a> DesiredConsole<'a> {
    pub(super) fn of(desired: &'a DesiredCluster) -> Option<Self> {
        let spec = desired.spec.console.as_ref()?;
        let version = desired.cluster_version;
        if version.is_some_and(|it| it < CONSOLE_VERSION) && !desired.existing.has_console() {
            return None;
        }
        let listeners = desired.listeners();
        let mut all = listeners.all.into_iter();
        let listener = all.find(|it| it.name == spec.listener)?;
        Some(Self {
            spec,
            listener_name: listeners.named.then(|| broker_name(&listener)),
            listener,
        })
    }

    /// Whether other pods may connect. If not, it listens on the pod's loopback address.
    pub(super) fn is_exposed(&self) -> bool {
        self.spec.url.is_some()
    }

    /// The names and values of the brokers' environment variables.
    pub(super) fn variables(&self, any_address: &str) -> Vec<(&'static str, String)> {
        let host = if self.is_exposed() {
            any_address
        } else {
            "127.0.0.1"
        };
        let address = format!("{host}:{}", names::CONSOLE_PORT);
        let read_only = self.spec.read_only.map(|it| it.to_string());
        let all = [
            (ADDRESS_VARIABLE, Some(address)),
            (LISTENER_VARIABLE, self.listener_name.clone()),
            ("CHRONIK_CONSOLE_URL", self.spec.url.clone()),
            ("CHRONIK_CONSOLE_READ_ONLY", read_only),
        ];
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }
}

/// A session works on every node, so the Service needs no affinity.
pub(super) fn service(desired: &DesiredCluster) -> Option<Object> {
    let console = DesiredConsole::of(desired).filter(DesiredConsole::is_exposed)?;
    let scheme = if console.listener.tls {
        "https"
    } else {
        "http"
    };
    let value = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": desired.metadata(&names::console_service(&desired.name)),
        "spec": {
            "type": "ClusterIP",
            "selector": names::selector(&desired.name),
            "ports": [services::port(scheme, names::CONSOLE_PORT, scheme)],
        },
    });
    Some(Object::new(Kind::Service, value))
}
