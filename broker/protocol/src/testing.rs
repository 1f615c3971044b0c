//! What tests of responses share.

use kafka_wire::KafkaResponse;
use kafka_wire_core::{ApiVersion, DecodeLimits};

use crate::ResponseBody;

/// Decodes a response as a client does.
pub fn decoded<R: KafkaResponse>(body: &ResponseBody, version: i16) -> R {
    R::decode_from_bytes(
        body.to_bytes(),
        ApiVersion::new(version),
        DecodeLimits::default(),
    )
    .expect("it can be decoded")
}
