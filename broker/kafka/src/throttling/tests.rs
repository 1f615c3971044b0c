//! Tests with a clock that shows exactly what handlers take. `crate::tests::quotas` has those with
//! connections.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use kafka_wire::{KafkaRequest, MetadataRequest, WriteTxnMarkersRequest};
use prometheus_client::registry::Registry;

use super::*;
use crate::api_spec;
use crate::request_handler::{ApiResponse, StartedRequest};
use crate::session::Session;
use crate::testing::TestBroker;

/// A clock that the test moves, and that counts how often it is read.
#[derive(Default)]
struct ManualClock {
    ms: AtomicU64,
    reads: AtomicU64,
}

impl ManualClock {
    fn advance(&self, ms: u64) {
        self.ms.fetch_add(ms, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn wall_ms(&self) -> i64 {
        unreachable!("quotas use monotonic time")
    }

    fn monotonic(&self) -> Duration {
        self.reads.fetch_add(1, Ordering::Relaxed);
        Duration::from_millis(self.ms.load(Ordering::Relaxed))
    }
}

fn start(settings: &[(&str, &str)]) -> (TestBroker, Arc<Throttler>, Arc<ManualClock>) {
    let (test, clock) = (TestBroker::with(settings), Arc::<ManualClock>::default());
    let settings = test.broker.settings.static_broker_config();
    let throttler = Throttler::new(&*test.broker.metadata, &settings, clock.clone());
    (test, throttler, clock)
}

fn request<R: KafkaRequest>() -> ApiRequest {
    let api = api_spec::find(R::API_KEY.value()).expect("the API is served");
    ApiRequest {
        api,
        version: api.max,
        client_id: "app".into(),
        session: Session::anonymous(SocketAddr::from((Ipv4Addr::LOCALHOST, 9))),
        body: Bytes::new(),
    }
}

/// Runs a handler that takes `ms` in each of four steps, and waits for a minute in between. Returns
/// its throttle time.
fn handle<R: KafkaRequest>(throttler: &Arc<Throttler>, clock: &Arc<ManualClock>, ms: u64) -> i32 {
    let throttle = throttler.begin(&request::<R>());
    let (resume, resumed) = tokio::sync::oneshot::channel();
    let started = throttle.clone().measure::<()>(|| {
        clock.advance(ms);
        let (clock, throttle) = (Arc::clone(clock), throttle.clone());
        Ok(StartedRequest::Serial(Box::pin(async move {
            clock.advance(ms);
            resumed.await.expect("the test resumes it");
            clock.advance(ms);
            throttle.finish();
            ApiResponse::NoOp
        })))
    });
    let Ok(StartedRequest::Serial(mut response)) = started else {
        panic!("the kind of a request stays")
    };
    assert!((&mut response).now_or_never().is_none());
    clock.advance(60_000);
    throttle.measure_offloaded(|| clock.advance(ms));
    resume.send(()).expect("the handler waits");
    assert!(response.now_or_never().is_some());
    throttle.time_ms()
}

#[tokio::test(start_paused = true)]
async fn the_time_that_handlers_run_counts_and_their_waits_do_not() {
    let (test, throttler, clock) = start(&[]);
    test.set_quota(&[("user", None)], "request_percentage", Some(10.0));
    let metadata = |ms| handle::<MetadataRequest>(&throttler, &clock, ms);
    assert_eq!(metadata(250), 0, "10 % of 10 s");
    assert_eq!(handle::<WriteTxnMarkersRequest>(&throttler, &clock, 99), 0);
    assert_eq!(metadata(10), 400);
    assert_eq!(metadata(1000), 1000, "at most one sample");

    let mut registry = Registry::with_prefix("chronik");
    throttler.metrics.register(&mut registry);
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
    for line in [
        "chronik_kafka_throttled_requests_total{quota=\"request_percentage\"} 2",
        "chronik_kafka_throttled_requests_total{quota=\"producer_byte_rate\"} 0",
        "chronik_kafka_throttle_time_seconds_total{quota=\"request_percentage\"} 1.4",
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_quotas_a_request_takes_no_lock_and_reads_no_clock() {
    let (test, throttler, clock) = start(&[]);
    test.set_quota(&[("user", None)], "request_percentage", Some(1.0));
    test.set_quota(&[("user", None)], "request_percentage", None);
    let request = request::<MetadataRequest>();
    let _locked = (
        throttler.meters.lock(),
        request.session.throttle.client.lock(),
    );
    let throttle = throttler.begin(&request);
    throttle.record_produce(1 << 30, true);
    throttle.finish();
    assert_eq!(throttle.time_ms(), 0);
    assert_eq!(clock.reads.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn an_address_gets_its_rate_of_connections_however_often_it_tries() {
    let (test, throttler, _) = start(&[("quota.window.num", "3")]);
    let (one, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
    test.set_quota(&[("ip", None)], "connection_creation_rate", Some(5.0));
    let admitted = |ip| {
        let tries = (0..50).map(|_| throttler.admit_connection(ip));
        tries.flatten().count()
    };
    assert_eq!(
        admitted(one),
        11,
        "2 s at once, and the one that exceeds it"
    );
    let pause = throttler.admit_connection(one);
    assert_eq!(pause, Err(Duration::from_millis(200)));
    assert_eq!(admitted(other), 11);
    let mut total = 0;
    for _ in 0..600 {
        tokio::time::advance(Duration::from_millis(100)).await;
        total += admitted(one);
    }
    assert!((290..=310).contains(&total), "{total} in a minute");
}
