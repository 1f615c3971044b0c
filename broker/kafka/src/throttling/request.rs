//! Records what one request uses of its client's quotas, and computes its throttle time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::security::quota::QuotaKey;
use chronik_protocol::{DecodeError, ErrorCode};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_wire::{
    AddPartitionsToTxnRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    KafkaRequest, SaslAuthenticateRequest, SaslHandshakeRequest, WriteTxnMarkersRequest,
};
use parking_lot::Mutex;

use super::Throttler;
use crate::common::errors::ApiError;
use crate::request_handler::{ApiRequest, StartedRequest};
use crate::session::{ClientMeters, MeteredQuota, Session};

/// The quotas of a request. The default has none, and all its methods do nothing.
#[derive(Clone, Default)]
pub struct RequestThrottle(Option<Arc<MeteredRequest>>);

struct MeteredRequest {
    throttler: Arc<Throttler>,
    client: Arc<ClientMeters>,
    session: Arc<Session>,
    mutations: MutationPolicy,
    state: Mutex<RequestState>,
}

#[derive(Default)]
struct RequestState {
    /// Whether the request counts for `request_percentage`.
    counts_time: bool,
    /// While the handler runs: the start of its time that is not recorded yet.
    running_since: Option<Duration>,
    /// The exceeded quota that needs the longest wait, and the end of that wait.
    exceeded: Option<(QuotaKey, Duration)>,
    /// Set when the request is finished.
    throttle_time_ms: i32,
}

/// What happens to a topic change beyond `controller_mutation_rate` (KIP-599).
#[derive(Clone, Copy, PartialEq, Eq)]
enum MutationPolicy {
    /// It is refused, and the client is throttled.
    Strict,
    /// It is carried out, and the client is throttled. Old clients don't know the error.
    Permissive,
    /// The topic is not created automatically. The client is not throttled, because its connection
    /// also carries records.
    Automatic,
}

fn is<R: KafkaRequest>(request: &ApiRequest) -> bool {
    request.api.key == R::API_KEY.value()
}

impl MutationPolicy {
    fn of(request: &ApiRequest) -> Self {
        let first_strict_version = if is::<CreateTopicsRequest>(request) {
            6
        } else if is::<DeleteTopicsRequest>(request) {
            5
        } else if is::<CreatePartitionsRequest>(request) {
            3
        } else {
            return Self::Automatic;
        };
        if request.version >= first_strict_version {
            Self::Strict
        } else {
            Self::Permissive
        }
    }
}

/// As in Kafka, `request_percentage` leaves out authentication, and the requests that Kafka's brokers
/// send to each other.
fn is_exempt(request: &ApiRequest) -> bool {
    is::<SaslHandshakeRequest>(request)
        || is::<SaslAuthenticateRequest>(request)
        || is::<WriteTxnMarkersRequest>(request)
        || (is::<AddPartitionsToTxnRequest>(request) && request.version >= 4)
}

impl RequestThrottle {
    pub(super) fn new(
        throttler: &Arc<Throttler>,
        client: &Arc<ClientMeters>,
        request: &ApiRequest,
    ) -> Self {
        Self(Some(Arc::new(MeteredRequest {
            throttler: Arc::clone(throttler),
            client: Arc::clone(client),
            session: Arc::clone(&request.session),
            mutations: MutationPolicy::of(request),
            state: Mutex::new(RequestState {
                counts_time: !is_exempt(request),
                ..RequestState::default()
            }),
        })))
    }

    /// The request and its quota `key`, if it has one.
    fn quota(&self, key: QuotaKey) -> Option<(&MeteredRequest, &MeteredQuota)> {
        let request = self.0.as_deref()?;
        let quota = request.client.meters.iter().find(|it| it.key == key)?;
        Some((request, quota))
    }

    /// Starts a request, and records the time that its handler runs. Waiting does not count.
    pub(crate) fn measure<P: 'static>(
        self,
        start: impl FnOnce() -> Result<StartedRequest<P>, DecodeError>,
    ) -> Result<StartedRequest<P>, DecodeError> {
        if self.quota(QuotaKey::RequestPercentage).is_none() {
            return start();
        }
        Ok(match self.measure_step(start)? {
            StartedRequest::Pipelined(response) => StartedRequest::Pipelined(response),
            StartedRequest::Deferred(rest) => StartedRequest::Deferred(self.measure_polls(rest)),
            StartedRequest::Serial(rest) => StartedRequest::Serial(self.measure_polls(rest)),
            StartedRequest::Cancellable(rest) => {
                StartedRequest::Cancellable(self.measure_polls(rest))
            }
        })
    }

    fn measure_polls<T: 'static>(self, mut future: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
        std::future::poll_fn(move |cx| self.measure_step(|| future.poll_unpin(cx))).boxed()
    }

    fn measure_step<T>(&self, step: impl FnOnce() -> T) -> T {
        let Some(request) = &self.0 else {
            return step();
        };
        request.state.lock().running_since = Some(request.throttler.clock.monotonic());
        let output = step();
        let since = request.state.lock().running_since.take();
        self.record_time_since(since);
        output
    }

    /// Records the time of work that another thread does for the request.
    pub(crate) fn measure_offloaded<T>(&self, work: impl FnOnce() -> T) -> T {
        let quota = self.quota(QuotaKey::RequestPercentage);
        let since = quota.map(|(request, _)| request.throttler.clock.monotonic());
        let output = work();
        self.record_time_since(since);
        output
    }

    fn record_time_since(&self, since: Option<Duration>) {
        if let Some(since) = since
            && let Some((request, quota)) = self.quota(QuotaKey::RequestPercentage)
            && request.state.lock().counts_time
        {
            let time = request.throttler.clock.monotonic().saturating_sub(since);
            let now = request.throttler.now();
            quota.lock(now).record(100.0 * time.as_secs_f64(), now);
        }
    }

    /// Records the size of a Produce request. As in Kafka, one without a response (acks=0) does not
    /// count for `request_percentage`.
    pub(crate) fn record_produce(&self, bytes: usize, has_response: bool) {
        let Some(request) = &self.0 else { return };
        request.state.lock().counts_time = has_response;
        if let Some((_, quota)) = self.quota(QuotaKey::ProducerByteRate) {
            request.record(quota, bytes as f64);
        }
    }

    /// Whether a fetch may read records. It may not if other connections have used up the quota.
    ///
    /// A connection that has just waited for the quota always may. So consumers that share a quota
    /// take turns, and a batch larger than the quota is delivered too.
    pub(crate) fn admit_fetch(&self) -> bool {
        let Some((request, quota)) = self.quota(QuotaKey::ConsumerByteRate) else {
            return true;
        };
        let was_throttled = &request.session.throttle.fetch_was_throttled;
        if was_throttled.load(Ordering::Relaxed) {
            return true;
        }
        let is_exceeded = request.record(quota, 0.0);
        was_throttled.store(is_exceeded, Ordering::Relaxed);
        !is_exceeded
    }

    /// Cuts the size of a fetch to what the quota allows in one sample, which keeps pauses short.
    pub(crate) fn limit_fetch(&self, max_bytes: usize) -> usize {
        let Some((request, quota)) = self.quota(QuotaKey::ConsumerByteRate) else {
            return max_bytes;
        };
        let seconds = request.throttler.rate_window.sample_length.as_secs_f64();
        max_bytes.min((quota.limit * seconds).ceil() as usize)
    }

    /// Records the bytes of the records in a fetch response.
    pub(crate) fn record_fetch(&self, bytes: usize) {
        if let Some((request, quota)) = self.quota(QuotaKey::ConsumerByteRate) {
            let was_throttled = &request.session.throttle.fetch_was_throttled;
            was_throttled.store(request.record(quota, bytes as f64), Ordering::Relaxed);
        }
    }

    /// Records partitions that are about to be created or deleted, or refuses them. One change may
    /// overdraw the quota, because a large topic could never be created otherwise.
    pub(crate) fn admit_mutation(&self, partitions: usize) -> Result<(), ApiError> {
        let Some((request, quota)) = self.quota(QuotaKey::ControllerMutationRate) else {
            return Ok(());
        };
        let now = request.throttler.now();
        let mut meter = quota.lock(now);
        let wait = meter.throttle_time(now);
        if request.mutations == MutationPolicy::Permissive {
            meter.take_tokens(partitions as f64, now);
            request.wait_at_least(quota.key, meter.throttle_time(now), now);
        } else if wait.is_zero() {
            meter.take_tokens(partitions as f64, now);
        } else {
            if request.mutations == MutationPolicy::Strict {
                request.wait_at_least(quota.key, wait, now);
            }
            let message = "The throttling quota has been exceeded.";
            return Err(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message));
        }
        Ok(())
    }

    /// Throttles the connection if the request has exceeded a quota. Called once, when the request
    /// has taken effect.
    pub(crate) fn finish(&self) {
        let Some(request) = &self.0 else { return };
        let throttler = &request.throttler;
        let now = throttler.now();
        if let Some((_, quota)) = self.quota(QuotaKey::RequestPercentage)
            && request.state.lock().counts_time
        {
            let clock = throttler.clock.monotonic();
            let since = request.state.lock().running_since.replace(clock);
            self.record_time_since(since);
            // As in Kafka. Group members would miss their heartbeats during a longer wait.
            let longest = throttler.rate_window.sample_length;
            let wait = quota.lock(now).throttle_time(now).min(longest);
            request.wait_at_least(quota.key, wait, now);
        }
        let mut state = request.state.lock();
        let Some((key, until)) = state.exceeded else {
            return;
        };
        // Clients accept an empty fetch response only with a throttle time above 0.
        let wait = until.saturating_sub(now).max(Duration::from_millis(1));
        let millis = wait.as_micros().div_ceil(1000) as u32;
        state.throttle_time_ms = millis.cast_signed();
        let connection = &request.session.throttle;
        connection.pending_ms.fetch_max(millis, Ordering::Relaxed);
        throttler.metrics.throttled(key, wait);
        tracing::debug!(
            principal = %request.session.principal,
            client_id = ?request.client.client_id.as_str(),
            quota = key.name(),
            throttle_time_ms = millis,
            "request throttled"
        );
    }

    /// The throttle time for the response, after [`Self::finish`].
    pub(crate) fn time_ms(&self) -> i32 {
        let request = self.0.as_ref();
        request.map_or(0, |request| request.state.lock().throttle_time_ms)
    }
}

impl MeteredRequest {
    /// Records usage. Returns whether the quota is exceeded.
    fn record(&self, quota: &MeteredQuota, amount: f64) -> bool {
        let now = self.throttler.now();
        let mut meter = quota.lock(now);
        if amount > 0.0 {
            meter.record(amount, now);
        }
        let wait = meter.throttle_time(now);
        self.wait_at_least(quota.key, wait, now);
        !wait.is_zero()
    }

    fn wait_at_least(&self, key: QuotaKey, wait: Duration, now: Duration) {
        let exceeded = &mut self.state.lock().exceeded;
        if !wait.is_zero() && exceeded.is_none_or(|(_, until)| until < now + wait) {
            *exceeded = Some((key, now + wait));
        }
    }
}
