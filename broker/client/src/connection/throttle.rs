//! Quotas, as a client sees them (KIP-219). A broker answers at once, names a throttle time in the
//! response, and reads no further request of the connection for that long.

use std::time::Duration;

use bytes::Bytes;
use chronik_protocol::flexible::skip_tagged_fields;
use kafka_wire::{FetchRequest, KafkaRequest, ProduceRequest, ProduceResponse, ShareFetchRequest};
use kafka_wire_core::{ApiKey, ApiVersion, DecodeLimits, KafkaDecode};
use tokio::time::Instant;

use super::request::RequestType;

/// Throttle times are reported once they add up to this.
const REPORT_THRESHOLD: Duration = Duration::from_secs(1);
/// The shortest time between two reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// The versions with which the APIs for records got KIP-219. They became flexible later.
const FIRST_THROTTLED_VERSIONS: [(ApiKey, i16); 2] =
    [(ProduceRequest::API_KEY, 6), (FetchRequest::API_KEY, 8)];

/// The throttle times of one connection.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The end of the last throttle time.
    pub(super) until: Option<Instant>,
    unreported: Duration,
    reported_at: Option<Instant>,
}

impl Throttle {
    /// Records the throttle time of a response. Returns the time to report, if a report is due.
    pub(super) fn record(&mut self, now: Instant, time: Duration) -> Option<Duration> {
        // The responses to pipelined requests name times that overlap.
        let begin = self.until.map_or(now, |until| until.max(now));
        let end = begin.max(now + time);
        self.unreported += end - begin;
        self.until = Some(end);
        let is_due = self.unreported >= REPORT_THRESHOLD
            && (self.reported_at).is_none_or(|at| now - at >= REPORT_INTERVAL);
        is_due.then(|| {
            self.reported_at = Some(now);
            std::mem::take(&mut self.unreported)
        })
    }
}

/// The quotas that can throttle a request.
pub(super) fn quotas_of(request: RequestType) -> &'static str {
    if request.key == ProduceRequest::API_KEY {
        "producer_byte_rate or request_percentage"
    } else if [FetchRequest::API_KEY, ShareFetchRequest::API_KEY].contains(&request.key) {
        "consumer_byte_rate or request_percentage"
    } else {
        "request_percentage or controller_mutation_rate"
    }
}

/// The throttle time of a response after its correlation id, if it has one. It is read here and not
/// by the caller, who may have dropped its request. A malformed response has none; decoding it
/// reports the error.
pub(super) fn throttle_time(
    request: RequestType,
    version: ApiVersion,
    mut response: Bytes,
) -> Option<Duration> {
    // Flexible versions are newer than KIP-219, and all of them have the field.
    if request.has_flexible_response_header(version) {
        skip_tagged_fields(&mut response)?;
    } else if !FIRST_THROTTLED_VERSIONS
        .iter()
        .any(|(key, first)| *key == request.key && version.value() >= *first)
    {
        return None;
    }
    let ms = if request.key == ProduceRequest::API_KEY {
        let decoded =
            ProduceResponse::decode_from_bytes(response, version, DecodeLimits::default());
        decoded.ok()?.throttle_time_ms
    } else if BEGIN_WITH_THROTTLE_TIME.contains(&request.key) {
        i32::from_be_bytes(*response.first_chunk()?)
    } else {
        return None;
    };
    (ms > 0).then(|| Duration::from_millis(ms.unsigned_abs().into()))
}

/// Lists APIs, and tests that their responses begin as the list claims. The generated messages have
/// no common trait for the field.
macro_rules! begin_with_throttle_time {
    ($($request:ident),* $(,)?) => {
        const BEGIN_WITH_THROTTLE_TIME: &[ApiKey] = &[$(kafka_wire::$request::API_KEY),*];

        #[test]
        fn the_throttle_time_is_found_in_each_kind_of_response() {
            use kafka_wire::RequestResponsePair;
            $(tests::assert_found::<kafka_wire::$request>(&chronik_protocol::message!(
                <kafka_wire::$request as RequestResponsePair>::Response { throttle_time_ms: 1234 }
            ));)*
            tests::assert_found::<ProduceRequest>(&chronik_protocol::message!(ProduceResponse {
                throttle_time_ms: 1234
            }));
        }
    };
}

// `request_percentage` throttles all other requests for one second at most.
begin_with_throttle_time!(
    CreatePartitionsRequest,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    FetchRequest,
    HeartbeatRequest,
    ListOffsetsRequest,
    MetadataRequest,
    OffsetCommitRequest,
    ShareAcknowledgeRequest,
    ShareFetchRequest,
);

#[cfg(test)]
mod tests {
    use kafka_wire::RequestResponsePair;
    use kafka_wire_core::KafkaEncode;

    use super::*;

    /// Asserts that a time of 1234 ms is found in each flexible version of the response.
    pub(super) fn assert_found<R: RequestResponsePair>(response: &R::Response) {
        let (request, flexible) = (RequestType::of::<R>(), R::FLEXIBLE_VERSIONS.unwrap());
        let versions = flexible.min().value()..=request.versions.max().value();
        for version in versions.map(ApiVersion::new) {
            let body = response.encode_to_bytes(version).unwrap();
            let found = throttle_time(request, version, [&[0][..], &body].concat().into());
            assert_eq!(found, Some(Duration::from_millis(1234)), "{}", R::NAME);
        }
    }

    #[test]
    fn a_fetch_is_throttled_from_version_8_on() {
        let response = chronik_protocol::message!(kafka_wire::FetchResponse {
            throttle_time_ms: 1234
        });
        let found = [7, 8, 11].map(ApiVersion::new).map(|version| {
            let body = response.encode_to_bytes(version).unwrap();
            throttle_time(RequestType::of::<FetchRequest>(), version, body)
        });
        let time = Some(Duration::from_millis(1234));
        assert_eq!(found, [None, time, time]);
    }

    #[test]
    fn overlapping_times_count_once_and_reports_are_rare() {
        let (mut throttle, start) = (Throttle::default(), Instant::now());
        let mut record = |at_ms, time_ms| {
            let now = start + Duration::from_millis(at_ms);
            let report = throttle.record(now, Duration::from_millis(time_ms));
            report.map(|time| time.as_millis())
        };
        assert_eq!(record(0, 600), None);
        assert_eq!(record(0, 500), None);
        assert_eq!(record(100, 600), None);
        assert_eq!(record(1_000, 300), Some(1_000));
        assert_eq!(record(2_000, 20_000), None);
        assert_eq!(record(31_000, 5_000), Some(25_000));
    }
}
