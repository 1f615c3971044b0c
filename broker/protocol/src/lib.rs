//! The Kafka wire format. Most messages are generated (crate `kafka-wire`). The codecs of Produce
//! and Fetch are written by hand, so that record data is never copied.

mod error_code;
pub mod fetch;
pub mod fields;
pub mod flexible;
mod header;
pub mod memory_pool;
pub mod produce;
mod response_body;
pub mod response_memory;
pub mod share_fetch;
pub mod streams_group_describe;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use bytes::Bytes;
pub use error_code::ErrorCode;
pub use header::RequestHeader;
use kafka_wire::{KafkaRequest, KafkaResponse};
use kafka_wire_core::{ApiVersion, DecodeLimits, Decoder};
pub use kafka_wire_core::{DecodeError, EncodeError, StrBytes, Uuid};
pub use response_body::{Chunk, ResponseBody};

/// The most elements that an array of a request may have. A decoded element takes up to a hundred
/// times its bytes on the wire, so the length of a frame alone does not bound memory.
const MAX_ARRAY_ELEMENTS: usize = 250_000;

/// Limits for decoding a frame. No byte field or array can be longer than the frame itself.
fn decode_limits(frame: &Bytes) -> DecodeLimits {
    let mut limits = DecodeLimits::default();
    limits.max_frame_bytes = frame.len();
    // As in Kafka. Strings are kept while a request waits.
    limits.max_string_bytes = frame.len().min(i16::MAX as usize);
    limits.max_bytes_bytes = frame.len();
    limits.max_array_elements = frame.len().min(MAX_ARRAY_ELEMENTS);
    limits
}

/// A request that can be decoded. Every generated request implements it.
pub trait DecodeRequest: Sized {
    /// Decodes the body. Bytes after the last field are ignored, as in Kafka.
    fn decode(body: Bytes, version: i16) -> Result<Self, DecodeError>;
}

impl<R: KafkaRequest> DecodeRequest for R {
    fn decode(body: Bytes, version: i16) -> Result<Self, DecodeError> {
        let limits = decode_limits(&body);
        R::decode(&mut Decoder::new(body, limits)?, ApiVersion::new(version))
    }
}

/// A response that can be encoded. Every generated response implements it.
pub trait EncodeResponse {
    /// Encodes the body at the version of the request.
    fn encode(self, version: i16) -> Result<ResponseBody, EncodeError>;
}

impl<R: KafkaResponse> EncodeResponse for R {
    fn encode(self, version: i16) -> Result<ResponseBody, EncodeError> {
        ResponseBody::encode(&self, version)
    }
}

/// Builds a generated message. `message!(FindCoordinatorResponse { node_id: 1 })` sets `node_id`
/// and leaves the other fields at the protocol's defaults. A struct literal cannot do that, because
/// the generated structs are `non_exhaustive`.
#[macro_export]
macro_rules! message {
    ($type:ty { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        #[allow(unused_mut, clippy::field_reassign_with_default)]
        {
            let mut message = <$type>::default();
            $( message.$field = $crate::message!(@value $field $($value)?); )*
            message
        }
    }};
    (@value $field:ident $value:expr) => { $value };
    (@value $field:ident) => { $field };
}
