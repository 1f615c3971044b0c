//! The requests for tokens: their timeouts and retries, and what to check if there is no answer.
//!
//! A token is small, so its request gets far less time than one for an object. It can be repeated, also on
//! behalf of a put, which the store sends only once.

use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use object_store::client::{HttpRequest, HttpResponse};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::gate::Destination;
use crate::store::{ErrorKind, Failure};

/// The metadata service of AWS has its credentials ready. This includes the connection.
const AWS_METADATA_TIMEOUT: Duration = Duration::from_secs(3);
/// The others may have to ask the cloud first, and a name lookup that loses a packet takes 5 s.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Before the second and the third attempt.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(800)];
/// How long a failure stands for further requests. The library asks for one token at a time, so each
/// request that has waited would otherwise fail in its turn, and the last ones by the store's timeout.
const FAILURE_MEMORY: Duration = Duration::from_secs(1);

/// The services whose answers, or whose silence, mean something special.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServiceKind {
    AwsMetadata,
    AzureMetadata,
    Other,
}

impl ServiceKind {
    /// The two have the same address.
    fn of(url: &Uri) -> Self {
        match url.path() {
            path if path.starts_with("/latest/") => Self::AwsMetadata,
            path if path.starts_with("/metadata/identity/") => Self::AzureMetadata,
            _ => Self::Other,
        }
    }

    fn timeout(self) -> Duration {
        match self {
            Self::AwsMetadata => AWS_METADATA_TIMEOUT,
            Self::AzureMetadata | Self::Other => TIMEOUT,
        }
    }

    fn advice_on_silence(self) -> &'static str {
        match self {
            Self::AwsMetadata => {
                "in a container, the instance needs a metadata hop limit of at least 2, and EKS nodes may have 1: \
                 raise it, or use pod-identity or web-identity; also check firewalls and network policies"
            }
            Self::AzureMetadata | Self::Other => {
                "check that it runs, and that firewalls and network policies let this node reach it"
            }
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct TokenService {
    destination: Destination,
    last_failure: Arc<Mutex<Option<(Instant, Failure)>>>,
}

impl TokenService {
    pub(super) fn new(destination: Destination) -> Self {
        Self {
            destination,
            last_failure: Arc::default(),
        }
    }

    pub(super) fn origin(&self) -> &str {
        &self.destination.origin
    }

    pub(super) async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let last_failure = self.last_failure.lock().clone();
        if let Some((_, failure)) = last_failure.filter(|(at, _)| at.elapsed() < FAILURE_MEMORY) {
            return Err(failure);
        }
        let (started, timeout) = (Instant::now(), ServiceKind::of(request.uri()).timeout());
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            let failure = match self.attempt(request.clone(), timeout).await {
                Err(failure) if failure.kind == ErrorKind::Transient => failure,
                result => return result,
            };
            // A service that is silent gets two attempts.
            let Some(pause) = pauses.next().filter(|_| started.elapsed() < 2 * timeout) else {
                *self.last_failure.lock() = Some((Instant::now(), failure.clone()));
                return Err(failure);
            };
            tracing::debug!(%failure, "repeating a request for a token");
            tokio::time::sleep(pause).await;
        }
    }

    async fn attempt(
        &self,
        request: HttpRequest,
        timeout: Duration,
    ) -> Result<HttpResponse, Failure> {
        let (kind, origin) = (ServiceKind::of(request.uri()), self.origin());
        let name = format!("the token service {origin}");
        let exchange = (self.destination).exchange(request, &name, |refusal| {
            refusal.of_token_service(origin, kind)
        });
        let result = tokio::time::timeout(timeout, exchange).await;
        result.unwrap_or_else(|_| {
            let advice = kind.advice_on_silence();
            Err(Failure::transient(format!(
                "{name} did not answer within {timeout:?}; {advice}"
            )))
        })
    }
}
