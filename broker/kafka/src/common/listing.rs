//! Short requests whose responses grow with what the node holds, such as the list of all groups. Many
//! clients can ask at once. So few such responses are built at a time, and a long one is only sent within
//! the memory for responses.
//!
//! Metadata and DescribeConfigs are far more frequent, and use [`super::long_response`] instead.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::RequestContext;
use crate::request_handler::ApiResponse;

/// So many responses of one API are built at a time.
const CONCURRENT_BUILDS: usize = 2;
/// A handler that takes longer waits for something, such as a disk. Others of its API may begin then.
const MAX_EXCLUSIVE_TIME: Duration = Duration::from_secs(1);
/// A response of this length is covered by the memory of its connection.
const UNRESERVED_BYTES: usize = 16 << 10;

/// The permits to build a response, by API key. A flood of one API does not delay the others.
#[derive(Debug, Default)]
pub(crate) struct ListingPermits(Mutex<HashMap<i16, Arc<Semaphore>>>);

impl ListingPermits {
    fn of(&self, key: i16) -> Arc<Semaphore> {
        let mut permits = self.0.lock();
        let new = || Arc::new(Semaphore::new(CONCURRENT_BUILDS));
        Arc::clone(permits.entry(key).or_insert_with(new))
    }
}

/// Runs `build`, which must change nothing. If there is no memory for its response, that is dropped and
/// built again when enough is free. So no response holds memory while it waits for more.
pub(crate) async fn respond<'a>(
    context: &RequestContext,
    build: &(dyn Fn() -> BoxFuture<'a, ApiResponse> + Sync),
) -> ApiResponse {
    let memory = &context.broker.response_memory;
    let permits = context.broker.offload.listings.of(context.api.key);
    let mut reservation = memory.reservation();
    loop {
        let permit = permits.acquire().await;
        let permit = permit.expect("the semaphore is never closed");
        if context.session.has_ended.load(Ordering::Relaxed) {
            return ApiResponse::CloseConnection;
        }
        let mut building = build();
        let in_time = timeout(MAX_EXCLUSIVE_TIME, &mut building).await;
        drop(permit);
        let response = match in_time {
            Ok(response) => response,
            Err(_) => building.await,
        };
        let mut body = match response {
            ApiResponse::Send(body) if body.len() > UNRESERVED_BYTES => body,
            short => return short,
        };
        let bytes = body.len();
        if reservation.add_read(bytes) {
            reservation.release_unused();
            body.set_reservation(Some(reservation));
            return ApiResponse::Send(body);
        }
        drop(body);
        reservation = memory.reservation();
        // With room to grow, so that a list that keeps growing is answered too.
        reservation.wait_for_list(bytes + bytes / 8).await;
    }
}
