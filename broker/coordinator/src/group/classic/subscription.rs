//! The topics that the members of a consumer group subscribe to. They are read from the metadata
//! that the members join with.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Buf;

use super::ClassicGroup;

impl ClassicGroup {
    /// The topics of all members. `None` if the group uses another protocol, or if a subscription
    /// cannot be read.
    pub(super) fn compute_subscribed_topics(&self) -> Option<BTreeSet<Arc<str>>> {
        self.protocol_type.as_ref()?;
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self
            .protocol
            .as_deref()
            .filter(|_| self.uses_consumer_protocol())?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.append(&mut parse_subscription(&member.metadata(protocol))?);
        }
        Some(topics)
    }
}

/// The topics of a `ConsumerProtocolSubscription`. In every version, it starts with the version
/// number and the array of topic names.
fn parse_subscription(mut metadata: &[u8]) -> Option<BTreeSet<Arc<str>>> {
    let input = &mut metadata;
    if input.try_get_i16().ok()? < 0 {
        return None;
    }
    let count = input.try_get_i32().ok()?;
    let mut topics = BTreeSet::new();
    for _ in 0..count {
        let length = usize::try_from(input.try_get_i16().ok()?).ok()?;
        let (name, rest) = input.split_at_checked(length)?;
        topics.insert(std::str::from_utf8(name).ok()?.into());
        *input = rest;
    }
    Some(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_topics_of_a_subscription_are_read() {
        let metadata = b"\0\x03\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff";
        let topics = parse_subscription(metadata).expect("well formed");
        assert_eq!(topics.iter().map(|t| &**t).collect::<Vec<_>>(), ["a", "bc"]);
    }

    #[test]
    fn bytes_that_are_no_subscription_are_rejected() {
        for bytes in [
            &b""[..],
            b"x",
            b"\xff\xff\0\0\0\0",
            b"\0\0\x7f\xff\xff\xff\0\x01a",
            b"\0\0\0\0\0\x01\0\x02a",
        ] {
            assert_eq!(parse_subscription(bytes), None, "{bytes:?}");
        }
    }
}
