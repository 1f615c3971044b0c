//! The metrics of logins.

use chronik_base::security::sasl::SaslMechanism;
use chronik_config::SaslConfig;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LoginLabels {
    listener: String,
    mechanism: &'static str,
    result: &'static str,
}

impl LoginLabels {
    fn new(listener: &str, mechanism: Option<SaslMechanism>, succeeded: bool) -> Self {
        Self {
            listener: listener.to_owned(),
            mechanism: mechanism.map_or("other", SaslMechanism::name),
            result: result(succeeded),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DownloadLabels {
    listener: String,
    result: &'static str,
}

impl DownloadLabels {
    fn new(listener: &str, succeeded: bool) -> Self {
        Self {
            listener: listener.to_owned(),
            result: result(succeeded),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct AuthenticationMetrics {
    authentications: Family<LoginLabels, Counter>,
    reauthentications: Family<LoginLabels, Counter>,
    downloads: Family<DownloadLabels, Counter>,
}

impl AuthenticationMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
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

    /// Creates the counters of a listener. An alert on their increase needs a sample from before the
    /// first failure.
    pub(crate) fn add_listener(&self, listener: &str, config: &SaslConfig) {
        for succeeded in [true, false] {
            for enabled in &config.mechanisms {
                let labels = LoginLabels::new(listener, Some(enabled.mechanism), succeeded);
                drop(self.authentications.get_or_create(&labels));
                drop(self.reauthentications.get_or_create(&labels));
            }
            if config.jwks.is_some() {
                drop(
                    self.downloads
                        .get_or_create(&DownloadLabels::new(listener, succeeded)),
                );
            }
        }
    }

    /// `mechanism` is `None` if the client asked for one that is not enabled.
    pub(crate) fn login_ended(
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
        let labels = LoginLabels::new(listener, mechanism, succeeded);
        family.get_or_create(&labels).inc();
    }

    pub(crate) fn key_set_downloaded(&self, listener: &str, succeeded: bool) {
        let labels = DownloadLabels::new(listener, succeeded);
        self.downloads.get_or_create(&labels).inc();
    }
}

fn result(succeeded: bool) -> &'static str {
    if succeeded { "success" } else { "failure" }
}
