//! Conversions between the wire format and the coordinator's types, for the group APIs.

use std::net::IpAddr;
use std::sync::Arc;

use chronik_base::ids::TopicId;
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::{GroupError, GroupType};
use chronik_core::metadata::{Feature, Image, Topic};
use chronik_protocol::{ErrorCode, StrBytes, Uuid};

use super::errors::shortened;
use crate::Broker;
use crate::authorization::Access;

/// The longest string that is accepted, in bytes. The records of the coordinator must be able to
/// hold it, with the random suffix that turns an instance id into a member id.
const MAX_STRING: usize = i16::MAX as usize - 64;

/// The longest client id in a member id, in bytes.
const MAX_CLIENT_ID: usize = 1024;

/// Copies a string, because the original keeps the whole request in memory.
pub(crate) fn owned(text: &StrBytes) -> Arc<str> {
    text.as_str().into()
}

pub(crate) fn owned_option(text: Option<&StrBytes>) -> Option<Arc<str>> {
    text.map(owned)
}

pub(crate) fn wire(text: &str) -> StrBytes {
    text.into()
}

pub(crate) fn wire_option(text: Option<&Arc<str>>) -> Option<StrBytes> {
    text.map(|text| wire(text))
}

/// The fields `error_code` and `error_message` of a response.
pub(crate) fn wire_error(error: GroupError) -> (i16, Option<StrBytes>) {
    (
        error.code.code(),
        error.message.map(|text| shortened(text).into()),
    )
}

/// Checks that both its feature and `group.coordinator.rebalance.protocols` enable a type of group.
pub(crate) fn check_enabled(
    broker: &Broker,
    group_type: GroupType,
    feature: Feature,
) -> Result<(), ErrorCode> {
    let image = broker.metadata.image();
    let protocols = &broker
        .settings
        .broker(&image)
        .group_coordinator_rebalance_protocols;
    if image.feature_level(feature) > 0 && protocols.iter().any(|name| name == group_type.name()) {
        Ok(())
    } else {
        Err(ErrorCode::UnsupportedVersion)
    }
}

/// The description of a group names topics. The client must be allowed to describe all of them.
pub(crate) fn authorize_described_topics<'a>(
    access: Access<'_>,
    topics: impl IntoIterator<Item = &'a str>,
) -> Result<(), GroupError> {
    let message = "The group has topics that the client is not authorized to describe.";
    let allowed = access.authorize_topics(AclOperation::Describe, topics);
    allowed.map_err(|code| GroupError::new(code, message))
}

/// Whether the records of the coordinator can hold these strings.
pub(crate) fn storable<'a>(strings: impl IntoIterator<Item = &'a StrBytes>) -> bool {
    strings.into_iter().all(|text| text.len() <= MAX_STRING)
}

/// Checks the id of a group that has members. It must not be empty. Offsets can also be committed
/// without a group id.
pub(crate) fn joinable_group(id: &StrBytes) -> Result<Arc<str>, ErrorCode> {
    if id.is_empty() || !storable([id]) {
        Err(ErrorCode::InvalidGroupId)
    } else {
        Ok(owned(id))
    }
}

/// Shortens a client id for use in member ids.
pub(crate) fn client_id(id: &StrBytes) -> Arc<str> {
    let mut end = id.len().min(MAX_CLIENT_ID);
    while !id.as_str().is_char_boundary(end) {
        end -= 1;
    }
    id.as_str()[..end].into()
}

/// Formats an address as Java does, because tools display it.
pub(crate) fn client_host(address: IpAddr) -> Arc<str> {
    match address.to_canonical() {
        IpAddr::V4(v4) => format!("/{v4}").into(),
        IpAddr::V6(v6) => format!(
            "/{}",
            v6.segments()
                .map(|segment| format!("{segment:x}"))
                .join(":")
        )
        .into(),
    }
}

/// Finds a topic by id or by name.
pub(crate) fn topic<'a>(
    image: &'a Image,
    name: &str,
    id: Uuid,
    by_id: bool,
) -> Result<&'a Arc<Topic>, ErrorCode> {
    if by_id {
        let id = TopicId::from_bytes(id.to_bytes());
        id.and_then(|id| image.topic_by_id(id))
            .ok_or(ErrorCode::UnknownTopicId)
    } else {
        image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}

/// Whether a topic has a partition.
pub(crate) fn has_partition(topic: &Topic, partition: i32) -> bool {
    usize::try_from(partition).is_ok_and(|partition| partition < topic.partitions.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_written_as_java_does() {
        for (address, host) in [
            ("127.0.0.1", "/127.0.0.1"),
            ("::ffff:10.0.0.7", "/10.0.0.7"),
            ("::1", "/0:0:0:0:0:0:0:1"),
            ("2001:db8::a", "/2001:db8:0:0:0:0:0:a"),
        ] {
            assert_eq!(&*client_host(address.parse().expect("an address")), host);
        }
    }

    #[test]
    fn client_ids_are_cut_between_characters() {
        assert_eq!(&*client_id(&"me".into()), "me");
        let long = format!("x{}", "ä".repeat(600));
        assert_eq!(client_id(&long.as_str().into()).len(), 1023);
    }

    #[test]
    fn groups_without_a_name_cannot_be_joined() {
        assert_eq!(joinable_group(&"".into()), Err(ErrorCode::InvalidGroupId));
        assert_eq!(
            joinable_group(&"x".repeat(40_000).into()),
            Err(ErrorCode::InvalidGroupId)
        );
        assert_eq!(joinable_group(&"g".into()).as_deref(), Ok("g"));
    }
}
