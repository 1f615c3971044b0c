//! Errors in the configuration of a node.

use std::path::PathBuf;

use super::origin::ConfigOrigin;

/// An error in the configuration of a node. The text is one line and names the setting and the
/// place where it was given.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {path}: {source}")]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("invalid configuration file {path}: {reason}")]
    InvalidFile { path: PathBuf, reason: String },
    #[error("unknown setting {name} ({origin}){}", did_you_mean(*suggestion))]
    UnknownSetting {
        name: String,
        origin: ConfigOrigin,
        /// The setting with the most similar name.
        suggestion: Option<&'static str>,
    },
    #[error("unknown environment variable {variable}{}", did_you_mean(suggestion.as_deref()))]
    UnknownVariable {
        variable: String,
        /// The variable of the setting with the most similar name.
        suggestion: Option<String>,
    },
    #[error("invalid value {value:?} for {name} ({origin}): {reason}")]
    InvalidValue {
        name: String,
        value: String,
        origin: ConfigOrigin,
        reason: String,
    },
    /// The settings of a listener are incomplete or not supported.
    #[error("{0}")]
    Listener(String),
    /// With these variables of Kafka's images the node would lose data, protection or its cluster.
    #[error("{0}")]
    Variables(String),
    /// Settings that are valid by themselves but not together.
    #[error("contradictory settings: {0}")]
    Contradiction(String),
}

/// The end of an error message that has a suggestion.
fn did_you_mean(suggestion: Option<&str>) -> String {
    suggestion.map_or_else(String::new, |name| format!("; did you mean {name}?"))
}
