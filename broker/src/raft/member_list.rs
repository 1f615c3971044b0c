//! [`MemberList`]: the members of the metadata plane at one index.

use std::collections::BTreeMap;

use chronik_base::ids::NodeId;

use crate::metadata::{Image, Member};

/// The members of the metadata plane after the entry at `index`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MemberList {
    pub(super) index: u64,
    pub(super) members: BTreeMap<NodeId, Member>,
}

impl From<&Image> for MemberList {
    fn from(image: &Image) -> Self {
        Self {
            index: image.index(),
            members: image
                .all_members()
                .map(|member| (member.node, member.clone()))
                .collect(),
        }
    }
}
