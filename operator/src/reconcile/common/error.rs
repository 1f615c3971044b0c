//! Errors that end a reconciliation early. It is retried.

use crate::certificates::CertificateError;
use crate::certificates::keystore::KeystoreError;

#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    #[error("{attempt}: {}", explanation(.source))]
    Kubernetes {
        /// What was attempted, such as "delete the claim data-events-main-0".
        attempt: String,
        source: Box<kube::Error>,
    },
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error(transparent)]
    Keystore(#[from] KeystoreError),
    #[error("connect to the brokers: {0}")]
    Connect(Box<tonic::Status>),
    #[error("read {object}: {source}")]
    Unreadable {
        object: String,
        source: serde_json::Error,
    },
    #[error("check spec.config: {0}")]
    CheckConfig(Box<tonic::Status>),
    #[error("{0} exists, but the operator has not seen it yet")]
    Outdated(String),
    /// The operator is shutting down.
    #[error("the watches have ended")]
    WatchesEnded,
}

/// Adds to an error what was attempted.
pub(crate) trait ErrorContext<T> {
    fn attempt(self, what: impl FnOnce() -> String) -> Result<T, ReconcileError>;
}

impl<T> ErrorContext<T> for Result<T, kube::Error> {
    fn attempt(self, what: impl FnOnce() -> String) -> Result<T, ReconcileError> {
        self.map_err(|source| ReconcileError::Kubernetes {
            attempt: what(),
            source: Box::new(source),
        })
    }
}

/// Why a request failed. The API server's answer is reduced to its message.
pub(crate) fn explanation(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) if !status.message.is_empty() => status.message.clone(),
        _ => error.to_string(),
    }
}

/// Whether the API server refuses a request until a person changes something. The object is invalid, or
/// a webhook, a quota or the operator's permissions forbid the request.
pub(crate) fn is_refusal(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if matches!(status.code, 400 | 403 | 422))
}

/// Whether a request failed because the object has changed or was deleted since it was read.
pub(crate) fn is_conflict(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 409 || status.code == 404)
}
