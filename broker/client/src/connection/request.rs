//! A request of any type. Only the small functions here are compiled for each type; the code that
//! queues a request and waits for its response is compiled once.

use bytes::{BufMut as _, BytesMut};
use chronik_protocol::message;
use kafka_wire::{
    ApiVersionsRequest, FindCoordinatorRequest, JoinGroupRequest, KafkaRequest, MetadataRequest,
    RequestHeader, SyncGroupRequest, request_header_version, response_header_version,
};
use kafka_wire_core::{ApiKey, ApiVersion, EncodeError, KafkaEncode, StrBytes, VersionRange};

use crate::frame::MAX_FRAME_BYTES;

/// The name of this client in the broker's logs.
pub(crate) const CLIENT_ID: &str = "chronik-cli";

/// What a connection needs to know about a type of request.
#[derive(Clone, Copy)]
pub(super) struct RequestType {
    pub(super) name: &'static str,
    pub(super) key: ApiKey,
    pub(super) versions: VersionRange,
    flexible_versions: Option<VersionRange>,
}

impl RequestType {
    pub(super) fn of<R: KafkaRequest>() -> Self {
        Self {
            name: R::NAME,
            key: R::API_KEY,
            versions: R::SUPPORTED_VERSIONS,
            flexible_versions: R::FLEXIBLE_VERSIONS,
        }
    }

    fn is_flexible(self, version: ApiVersion) -> bool {
        self.flexible_versions
            .is_some_and(|range| range.contains(version))
    }

    /// Whether the header of the response has tagged fields.
    pub(super) fn has_flexible_response_header(self, version: ApiVersion) -> bool {
        response_header_version(self.key, version, self.is_flexible(version)) >= 1
    }

    /// Whether a broker answers this request from memory, without a disk or another node.
    pub(super) fn is_answered_from_memory(self) -> bool {
        [
            ApiVersionsRequest::API_KEY,
            MetadataRequest::API_KEY,
            FindCoordinatorRequest::API_KEY,
        ]
        .contains(&self.key)
    }

    /// Whether a broker answers this request only when the other members of the group have sent
    /// theirs.
    pub(super) fn waits_for_members(self) -> bool {
        [JoinGroupRequest::API_KEY, SyncGroupRequest::API_KEY].contains(&self.key)
    }
}

/// A generated request, as a trait object.
pub(super) trait AnyRequest: Sync {
    fn request_type(&self) -> RequestType;
    fn body_len(&self, version: ApiVersion) -> Result<usize, EncodeError>;
    fn put_body(&self, to: &mut BytesMut, version: ApiVersion) -> Result<usize, EncodeError>;
}

impl<R: KafkaRequest + Sync> AnyRequest for R {
    fn request_type(&self) -> RequestType {
        RequestType::of::<R>()
    }

    fn body_len(&self, version: ApiVersion) -> Result<usize, EncodeError> {
        self.encoded_len(version)
    }

    fn put_body(&self, to: &mut BytesMut, version: ApiVersion) -> Result<usize, EncodeError> {
        self.encode_into(to, version)
    }
}

/// Encodes a request with its length and its header. `kafka_wire::encode_request` does the same,
/// but compiles the encoder of each request a second time.
pub(super) fn encode_frame(
    request: &dyn AnyRequest,
    version: ApiVersion,
    correlation_id: i32,
    client_id: &'static str,
) -> Result<BytesMut, EncodeError> {
    let request_type = request.request_type();
    let header = message!(RequestHeader {
        request_api_key: request_type.key.value(),
        request_api_version: version.value(),
        correlation_id,
        client_id: Some(StrBytes::from(client_id)),
    });
    let header_version = ApiVersion::new(request_header_version(request_type.is_flexible(version)));
    let length = header.encoded_len(header_version)? + request.body_len(version)?;
    if length > MAX_FRAME_BYTES {
        return Err(EncodeError::FrameLimitExceeded {
            actual: length,
            limit: MAX_FRAME_BYTES,
        });
    }
    let mut frame = BytesMut::with_capacity(size_of::<i32>() + length);
    frame.put_i32(length as i32);
    header.encode_into(&mut frame, header_version)?;
    request.put_body(&mut frame, version)?;
    Ok(frame)
}

#[cfg(test)]
mod tests {
    use kafka_wire::{OutboundFrameLimits, encode_request};

    use super::*;

    #[test]
    fn a_frame_is_that_of_the_library_with_and_without_tagged_fields() {
        let request = message!(SyncGroupRequest {
            group_id: "g".into(),
            member_id: "m".into()
        });
        for version in (0..=5).map(ApiVersion::new) {
            let mut expected = BytesMut::new();
            let limits = OutboundFrameLimits::new(MAX_FRAME_BYTES);
            let client_id = Some(CLIENT_ID.into());
            encode_request(&mut expected, 7, client_id, &request, version, limits).unwrap();
            assert_eq!(
                encode_frame(&request, version, 7, CLIENT_ID).unwrap(),
                expected
            );
        }
    }
}
