//! Estimates of the memory that the parts of groups take, for `chronik.group.memory.bytes`. They include
//! the nodes of maps, which are about half full, and the allocator's overhead.

use std::sync::Arc;

use bytes::Bytes;

use super::records::{Assignment, CommittedOffset, OffsetKey};

/// A group without members and offsets.
pub(super) const GROUP_BYTES: usize = 512;
/// A map or a set with a few small entries.
pub(super) const MAP_BYTES: usize = 512;
/// A member without its texts and partitions, but with its timers.
pub(super) const MEMBER_BYTES: usize = 2048;
/// An entry of a map or a set, without its texts.
pub(super) const ENTRY_BYTES: usize = 64;
/// The compiled regular expression of a subscription.
pub(super) const MATCHER_BYTES: usize = 16 << 10;
/// A partition of a share group, at its leader and at the share coordinator. They may be other nodes,
/// but then this node has as much of the groups of those.
pub(super) const SHARE_PARTITION_BYTES: usize = 1536;
/// An offset without its texts.
pub(super) const OFFSET_BYTES: usize = 256;
/// The first nodes of the maps of a group's offsets.
pub(super) const OFFSET_MAP_BYTES: usize = 2048;

pub(super) fn texts<'a>(texts: impl IntoIterator<Item = &'a Arc<str>>) -> usize {
    texts.into_iter().map(|it| ENTRY_BYTES + it.len()).sum()
}

/// The protocols of a classic member.
pub(super) fn protocols(protocols: &[(Arc<str>, Bytes)]) -> usize {
    let each = |(name, metadata): &(Arc<str>, Bytes)| ENTRY_BYTES + name.len() + metadata.len();
    protocols.iter().map(each).sum()
}

/// An assignment, of which each partition takes `partition_bytes`.
pub(super) fn assignment(assignment: &Assignment, partition_bytes: usize) -> usize {
    let topics = assignment.values();
    topics
        .map(|partitions| MAP_BYTES + partitions.len() * partition_bytes)
        .sum()
}

pub(super) fn offset(key: &OffsetKey, value: &CommittedOffset) -> usize {
    OFFSET_BYTES + key.topic.len() + value.metadata.len()
}
