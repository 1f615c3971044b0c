//! The range assignor divides each topic into contiguous ranges. Topics with the same subscribers and
//! the same number of partitions are divided alike, so a member can join them by key.

use super::{MemberSubscription, subscribers_by_topic};
use crate::group::records::Assignment;

pub(super) fn assign(members: &[MemberSubscription<'_>]) -> Vec<Assignment> {
    let mut targets = vec![Assignment::new(); members.len()];
    for ((topic, size), mut subscribers) in subscribers_by_topic(members) {
        // Static members come first, by instance id, so that a restart does not change their range.
        subscribers.sort_by_key(|member| {
            let instance = members[*member].instance_id;
            (instance.is_none(), instance)
        });
        let count = subscribers.len() as i32;
        let start = |position: i32| position * (size / count) + position.min(size % count);
        for (position, member) in (0..size).zip(subscribers) {
            targets[member].insert(topic, (start(position)..start(position + 1)).collect());
        }
    }
    targets
}
