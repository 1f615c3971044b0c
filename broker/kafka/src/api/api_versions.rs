//! ApiVersions (KIP-35): lists the supported APIs and features.

use std::sync::atomic::Ordering;

use kafka_wire::{ApiVersionsRequest, ApiVersionsResponse};

use crate::RequestContext;
use crate::common::fenced_brokers::is_librdkafka;
use crate::common::version_negotiation::respond;

pub async fn handle(context: &RequestContext, request: ApiVersionsRequest) -> ApiVersionsResponse {
    let session = &context.session;
    session
        .is_librdkafka
        .store(is_librdkafka(&request), Ordering::Relaxed);
    respond(&context.broker, &request, context.version)
}
