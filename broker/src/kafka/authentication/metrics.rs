//! The metrics of logins.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use crate::security::sasl::SaslMechanism;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LoginLabels {
    listener: String,
    mechanism: &'static str,
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DownloadLabels {
    listener: String,
    result: &'static str,
}

#[derive(Debug, Default)]
pub(in crate::kafka) struct AuthenticationMetrics {
    authentications: Family<LoginLabels, Counter>,
    reauthentications: Family<LoginLabels, Counter>,
    downloads: Family<DownloadLabels, Counter>,
}

impl AuthenticationMetrics {
    pub(in crate::kafka) fn register(&self, registry: &mut Registry) {
        registry.register(
            "authentications",
            "SASL logins on new connections, by listener, mechanism and result",
            self.authentications.clone(),
        );
        registry.register(
            "reauthentications",
            "SASL logins that renew a session, by listener, mechanism and result",
            self.reauthentications.clone(),
        );
        registry.register(
            "jwks_downloads",
            "Downloads of the keys that sign OAuth tokens, by listener and result",
            self.downloads.clone(),
        );
    }

    /// `mechanism` is `None` if the client asked for one that is not enabled.
    pub(super) fn login_ended(
        &self,
        listener: &str,
        mechanism: Option<SaslMechanism>,
        is_reauthentication: bool,
        succeeded: bool,
    ) {
        let family = if is_reauthentication {
            &self.reauthentications
        } else {
            &self.authentications
        };
        let labels = LoginLabels {
            listener: listener.to_owned(),
            mechanism: mechanism.map_or("other", SaslMechanism::name),
            result: result(succeeded),
        };
        family.get_or_create(&labels).inc();
    }

    pub(super) fn key_set_downloaded(&self, listener: &str, succeeded: bool) {
        let labels = DownloadLabels {
            listener: listener.to_owned(),
            result: result(succeeded),
        };
        self.downloads.get_or_create(&labels).inc();
    }
}

fn result(succeeded: bool) -> &'static str {
    if succeeded { "success" } else { "failure" }
}
