//! ApiVersions (KIP-35): lists the supported APIs and features.

use std::sync::atomic::Ordering;

use kafka_wire::{ApiVersionsRequest, ApiVersionsResponse};

use crate::RequestContext;
use crate::common::fenced_brokers::is_librdkafka;
use crate::common::version_negotiation::respond;
use crate::diagnostics::ClientTracker;

pub async fn handle(context: &RequestContext, request: ApiVersionsRequest) -> ApiVersionsResponse {
    let session = &context.session;
    session
        .is_librdkafka
        .store(is_librdkafka(&request), Ordering::Relaxed);
    if let Some(tracker) = &session.tracker
        && let Some(software) = ClientTracker::software_of(&request)
    {
        tracker.set_software(software);
    }
    respond(&context.broker, &request, context.version)
}
