//! Why a source can't be used, in words for those who run the mirror.

use std::time::Duration;

use chronik_base::io::printable::escape;
use chronik_client::ClientError;

/// The most characters of a text that has parts from the source.
const MAX_TEXT_CHARS: usize = 600;

/// Its text is one printable line of a limited length, and has no credentials.
#[derive(Debug, Clone, thiserror::Error)]
pub enum SourceError {
    /// The mirror's properties file is missing or wrong.
    #[error("{}", source_text(.0))]
    Settings(String),
    #[error(
        "the source is this cluster itself; set bootstrap.servers in the mirror's properties file to brokers of the other one"
    )]
    OwnCluster,
    #[error("the source names no valid cluster id; it must be Kafka 2.1 or later, or compatible")]
    NoClusterId,
    #[error("the source has not answered within {0:?}")]
    Silent(Duration),
    #[error("{}", source_text(&describe(.0)))]
    Client(ClientError),
}

impl From<ClientError> for SourceError {
    fn from(error: ClientError) -> Self {
        Self::Client(error)
    }
}

/// Makes a text from the source fit for a log, a terminal and a response.
pub fn source_text(text: &str) -> String {
    match text.char_indices().nth(MAX_TEXT_CHARS) {
        Some((end, _)) => format!("{}…", escape(&text[..end])),
        None => escape(text).into_owned(),
    }
}

/// The client's own advice names flags of the command line, and settings of Chronik.
fn describe(error: &ClientError) -> String {
    const FILE: &str = "the mirror's properties file";
    match error {
        ClientError::Connect { address, why } => format!(
            "can't connect to the source at {address}: {why}; check that it runs, and bootstrap.servers in {FILE}"
        ),
        ClientError::Unreachable { node, address, why } => format!(
            "can't connect to the source's broker {node} at {address}: {why}; check that it runs, and that every node can reach the address that it advertises"
        ),
        ClientError::WrongCluster { .. } => {
            format!("{error}; set bootstrap.servers in {FILE} to brokers of the mirror's source")
        }
        ClientError::WrongProtocol { .. } => {
            let text = error.to_string();
            text.replace("--command-config FILE", "a properties file")
                .replace("--command-config", FILE)
        }
        ClientError::Refused { .. } => error.to_string().replace(
            "an administrator can see why with: chronik acl list",
            "allow it for the mirror's user at the source",
        ),
        _ => error.to_string(),
    }
}
