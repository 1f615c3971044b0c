//! The listeners that pods get. They are those of the spec, in an order that lets pods with other
//! listeners run beside them, and only once the cluster can have them.

use k8s_openapi::api::core::v1::Container;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::DesiredCluster;
use super::listener_settings::{AUTHORIZER_VARIABLE, LISTENERS_VARIABLE};
use crate::crd::{AuthenticationType, Authorization, Listener};
use crate::names;

/// The cluster version from which brokers have several listeners, TLS, users, ACLs and quotas, and let the
/// operator change topics.
pub const SECURITY_VERSION: i32 = 3;

/// The profile of a listener that is internal, and has neither TLS nor authentication.
const PLAIN_PROFILE: &str = "internal.plaintext.anonymous";

/// The listeners and the authorizer that pods should have now.
#[derive(Debug, Clone, PartialEq)]
pub struct DesiredListeners {
    /// The first one is internal.
    pub all: Vec<Listener>,
    pub authorization: Option<Authorization>,
    /// Whether brokers know the listeners by name. Otherwise there is one, with the settings that
    /// brokers of all versions understand.
    pub(super) named: bool,
    /// Whether the spec asks for other listeners, which wait for [`SECURITY_VERSION`].
    pub awaits_version: bool,
}

/// The listeners of a pod or a pod template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Layout {
    named: bool,
    has_authorizer: bool,
    pub(super) ports: Vec<ListenerPort>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ListenerPort {
    pub(super) name: String,
    pub(super) number: i32,
    /// See [`profile`].
    profile: String,
}

/// How a listener is reached and protected. It is the value of the pods' label
/// [`names::listener_label`].
pub fn profile(listener: &Listener) -> String {
    let reach = if listener.is_external() {
        "external"
    } else {
        "internal"
    };
    let transport = if listener.tls { "tls" } else { "plaintext" };
    let login = match listener.authentication_type() {
        None => "anonymous",
        Some(AuthenticationType::Tls) => "certificate",
        Some(AuthenticationType::ScramSha512) => "scram",
        Some(AuthenticationType::OAuthBearer) => "oauth",
    };
    format!("{reach}.{transport}.{login}")
}

/// Whether a [`profile`] is that of an external listener.
pub fn is_external_profile(profile: &str) -> bool {
    profile.starts_with("external.")
}

impl ListenerPort {
    pub(super) fn has_profile_of(&self, listener: &Listener) -> bool {
        self.profile == profile(listener)
    }

    pub(super) fn is_internal(&self) -> bool {
        !is_external_profile(&self.profile)
    }

    pub(super) fn has_tls(&self) -> bool {
        self.profile.contains(".tls.")
    }

    pub(super) fn needs_client_certificate(&self) -> bool {
        self.profile.ends_with(".certificate")
    }
}

impl Layout {
    pub(super) fn read(metadata: Option<&ObjectMeta>, broker: &Container) -> Self {
        let labels = metadata.and_then(|metadata| metadata.labels.as_ref());
        let has_variable = |name| broker.env.iter().flatten().any(|it| it.name == name);
        let ports = broker.ports.iter().flatten();
        let ports = ports.filter(|port| !names::INTERNAL_PORTS.contains(&port.container_port));
        let ports = ports.map(|port| {
            let name = port.name.clone().unwrap_or_default();
            let profile = labels.and_then(|all| all.get(&names::listener_label(&name)));
            ListenerPort {
                number: port.container_port,
                profile: profile.map_or(PLAIN_PROFILE, String::as_str).to_owned(),
                name,
            }
        });
        Self {
            named: has_variable(LISTENERS_VARIABLE),
            has_authorizer: has_variable(AUTHORIZER_VARIABLE),
            ports: ports.collect(),
        }
    }
}

impl DesiredListeners {
    pub fn external(&self) -> impl Iterator<Item = &Listener> {
        self.all.iter().filter(|it| it.is_external())
    }

    pub(super) fn has_tls(&self) -> bool {
        self.all.iter().any(|it| it.tls)
    }

    fn layout(&self) -> Layout {
        let port = |listener: &Listener| ListenerPort {
            name: listener.name.clone(),
            number: listener.port,
            profile: profile(listener),
        };
        Layout {
            named: self.named,
            has_authorizer: self.authorization.is_some(),
            ports: self.all.iter().map(port).collect(),
        }
    }
}

impl DesiredCluster {
    pub fn listeners(&self) -> DesiredListeners {
        let layouts = self.existing.layouts();
        let unnamed = layouts.iter().find(|it| !it.named);
        let has_version = self.cluster_version >= Some(SECURITY_VERSION);
        let is_plain = self.spec.authorization.is_none()
            && matches!(&self.spec.listeners[..], [one] if profile(one) == PLAIN_PROFILE);
        // A new cluster has no layout yet, so it never starts open and waits.
        let awaits_version = !is_plain && !has_version && layouts.iter().all(|it| !it.named);
        if let Some(present) = unnamed.and_then(|it| it.ports.first())
            && awaits_version
        {
            return DesiredListeners {
                all: vec![Listener {
                    name: present.name.clone(),
                    port: present.number,
                    ..Listener::default()
                }],
                authorization: None,
                named: false,
                awaits_version,
            };
        }
        // Brokers take an unnamed listener for the first one of other nodes. The listener that is left
        // may be another one, so it keeps its name.
        let stays_named = has_version && unnamed.is_none() && !layouts.is_empty();
        DesiredListeners {
            all: ordered(&self.spec.listeners, unnamed.into_iter().chain(layouts)),
            authorization: self.spec.authorization.clone(),
            named: !is_plain || stays_named,
            awaits_version: false,
        }
    }

    /// Whether all pods have the listeners and the authorizer that they should have now.
    pub fn has_listeners_in_all_pods(&self) -> bool {
        let desired = self.listeners().layout();
        self.existing.layouts().iter().all(|it| *it == desired)
    }
}

/// The first listener's address is the one that a node registers with. During a roll it must be the
/// same listener in all nodes, so the one that is first now stays first. The others are sorted, so
/// that their order in the spec restarts nothing.
fn ordered<'a>(spec: &[Listener], present: impl Iterator<Item = &'a Layout>) -> Vec<Listener> {
    let mut internal = spec.iter().filter(|it| !it.is_external());
    let first = present
        .filter_map(|layout| layout.ports.first())
        .find_map(|port| {
            let same_number = internal.clone().find(|it| it.port == port.number);
            same_number.or_else(|| internal.clone().find(|it| it.name == port.name))
        })
        .or_else(|| internal.next());
    let mut all = spec.to_vec();
    all.sort_by_key(|it| (Some(it) != first, it.name.clone()));
    all
}
