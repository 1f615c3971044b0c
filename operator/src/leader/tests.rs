//! Operators that compete for a Lease, with a paused clock.

use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use futures::FutureExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::*;
use crate::metrics::Metrics;
use crate::run::{self, Options};

/// The Lease in the API server.
type Stored = Arc<Mutex<Value>>;

/// One operator's connection to the API server.
#[derive(Default)]
struct Link {
    is_cut: bool,
    /// How long the answer to a write takes.
    delay: Duration,
    requests: Vec<String>,
}

fn failure(code: StatusCode, reason: &str) -> Response {
    let status =
        json!({ "status": "Failure", "code": code.as_u16(), "reason": reason, "message": "" });
    (code, Json(status)).into_response()
}

async fn answer(stored: Stored, link: Arc<Mutex<Link>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let (is_cut, delay) = {
        let mut link = link.lock();
        link.requests
            .push(format!("{} {}", head.method, head.uri.path()));
        (link.is_cut, link.delay)
    };
    if is_cut {
        return std::future::pending().await;
    }
    let body = to_bytes(body, usize::MAX).await.expect("a body");
    let present = stored.lock().clone();
    if head.method == Method::GET {
        return match present {
            Value::Null => failure(StatusCode::NOT_FOUND, "NotFound"),
            lease => Json(lease).into_response(),
        };
    }
    let mut lease: Value = serde_json::from_slice(&body).expect("a Lease");
    let version = &present["metadata"]["resourceVersion"];
    if lease["metadata"]["resourceVersion"] != *version {
        return failure(StatusCode::CONFLICT, "Conflict");
    }
    let next = format!("{}1", version.as_str().unwrap_or_default());
    lease["metadata"]["resourceVersion"] = json!(next);
    *stored.lock() = lease.clone();
    sleep(delay).await;
    Json(lease).into_response()
}

fn connect(stored: &Stored) -> (Client, Arc<Mutex<Link>>) {
    let (stored, link) = (Arc::clone(stored), Arc::new(Mutex::new(Link::default())));
    let own = Arc::clone(&link);
    let handler = move |request: Request| answer(Arc::clone(&stored), Arc::clone(&own), request);
    (
        Client::new(Router::new().fallback(handler), "default"),
        link,
    )
}

fn elector(stored: &Stored, holder: &str) -> (LeaderElector, Arc<Mutex<Link>>) {
    let (client, link) = connect(stored);
    (LeaderElector::new(client, "default", "lease", holder), link)
}

#[tokio::test(start_paused = true)]
async fn the_lease_is_lost_if_the_api_server_does_not_answer() {
    let (leader, link) = elector(&Stored::default(), "a");
    link.lock().is_cut = true;
    let start = Instant::now();
    let why = leader.renew_until_lost(start, Arc::default()).await;
    assert!(why.contains("before it expired"), "{why}");
    assert_eq!(start.elapsed().as_secs(), RENEW_DEADLINE.as_secs());
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_stops_well_before_the_standby_takes_over() {
    // The time of the cut, and how long the answers to the leader's writes take.
    for (cut_ms, delay_ms) in [(100, 0), (3900, 0), (60_100, 0), (100, 8000)] {
        let stored = Stored::default();
        let ((leader, link), (standby, _)) = (elector(&stored, "a"), elector(&stored, "b"));
        link.lock().delay = Duration::from_millis(delay_ms);
        let lead = async {
            let acquired_at = leader.acquire().await;
            leader.renew_until_lost(acquired_at, Arc::default()).await;
            Instant::now()
        };
        let cut = async {
            sleep(Duration::from_millis(cut_ms)).await;
            link.lock().is_cut = true;
            Instant::now()
        };
        let take_over = async {
            sleep(Duration::from_millis(10)).await;
            standby.acquire().await
        };
        let (stopped, cut, taken) = tokio::join!(lead, cut, take_over);
        let (stopped, taken) = (stopped - cut, taken - cut);
        let times =
            format!("{cut_ms}, {delay_ms}: stopped after {stopped:?}, taken after {taken:?}");
        assert!(stopped > Duration::from_secs(9), "{times}");
        assert!(stopped + Duration::from_secs(3) <= taken, "{times}");
        assert!(taken < Duration::from_secs(20), "{times}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_only_reads_the_lease_and_leads_as_soon_as_it_is_released() {
    let stored = Stored::default();
    let (leader, _) = elector(&stored, "a");
    let acquired_at = leader.acquire().await;
    let options = Options {
        namespaces: Vec::new(),
        access_namespaces: Vec::new(),
        default_image: "chronik:1".to_owned(),
        namespace: "default".to_owned(),
        lease: "lease".to_owned(),
        holder: "b".to_owned(),
        http: ([127, 0, 0, 1], 0).into(),
        admin_port: 9391,
        assigned_ids: false,
    };
    let (client, link) = connect(&stored);
    let metrics = Arc::new(Metrics::default());
    let is_leader = || {
        metrics
            .encode()
            .expect("text")
            .contains("chronik_operator_leader 1")
    };
    let no_signal = std::future::pending::<()>().fuse();
    let mut standby = Box::pin(run::lead(&options, client, Arc::clone(&metrics), no_signal));
    tokio::select! {
        why = leader.renew_until_lost(acquired_at, Arc::default()) => panic!("{why}"),
        ended = &mut standby => panic!("{ended:?}"),
        () = sleep(Duration::from_secs(121)) => {}
    }
    let mut requests = link.lock().requests.clone();
    requests.dedup();
    assert_eq!(
        requests,
        ["GET /apis/coordination.k8s.io/v1/namespaces/default/leases/lease"]
    );
    assert!(!is_leader());

    leader.release().await;
    assert!(timeout(RETRY_INTERVAL, standby).await.is_err(), "it runs");
    assert!(is_leader());
    assert_eq!(stored.lock()["spec"]["holderIdentity"], "b");
}
