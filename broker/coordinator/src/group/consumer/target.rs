//! The group epoch, which rises when the input of the assignor changes, and the target assignment,
//! which follows it.

use std::cmp::Reverse;

use super::assignor::{Assignor, MemberSubscription};
use super::{ConsumerGroup, Record};
use crate::group::modern::{ModernContext, is_assignment_due, metadata_hash};
use crate::group::records::consumer::ConsumerGroupMetadata;
use crate::group::records::{CoordinatorRecord, TargetMetadata};

impl ConsumerGroup {
    /// Starts the next group epoch.
    pub(super) fn raise_epoch(&mut self, cx: &mut ModernContext<'_>) {
        let epoch = self.metadata.epoch.saturating_add(1);
        let metadata_hash = self.look_up_topics(cx);
        self.write(
            cx,
            Record::Metadata(Some(ConsumerGroupMetadata {
                epoch,
                metadata_hash,
            })),
        );
        // The epoch goes before the records that cause it. Otherwise a write of several batches could
        // end between them, and the change would never be assigned. Earlier epochs stay before it.
        let is_epoch = |record: &_| {
            matches!(
                record,
                CoordinatorRecord::Consumer {
                    record: Record::Metadata(_) | Record::TargetMetadata(_),
                    ..
                }
            )
        };
        let start = cx.records[..cx.records.len() - 1]
            .iter()
            .rposition(is_epoch)
            .map_or(0, |last| last + 1);
        cx.records[start..].rotate_right(1);
        if self.members.is_empty() {
            // The next member does not have to wait for the assignment interval.
            self.write(
                cx,
                Record::TargetMetadata(Some(TargetMetadata {
                    epoch,
                    timestamp_ms: 0,
                })),
            );
        }
    }

    /// Resolves the regular expressions, and returns the hash of all subscribed topics.
    pub(super) fn look_up_topics(&mut self, cx: &mut ModernContext<'_>) -> i64 {
        self.resolve_regexes(cx);
        metadata_hash(
            cx.image,
            self.subscriptions.topics.iter().map(|name| &**name),
        )
    }

    /// Notices changes of the subscribed topics, and computes a new target assignment if one is due.
    pub(super) fn update_target(&mut self, cx: &mut ModernContext<'_>) {
        let image = cx.image.revision();
        if self.checked_image.replace(image) != Some(image)
            && self.look_up_topics(cx) != self.metadata.metadata_hash
        {
            self.raise_epoch(cx);
        }
        let interval_ms = cx.config.consumer_assignment_interval_ms;
        if self.is_target_outdated()
            && is_assignment_due(self.target_metadata.timestamp_ms, interval_ms, cx.now)
        {
            self.assign(cx);
        }
    }

    /// The enabled assignor that most members ask for. In a tie, the first of the setting.
    pub(super) fn assignor(&self, cx: &ModernContext<'_>) -> Assignor {
        Assignor::enabled(cx.broker)
            .into_iter()
            .min_by_key(|assignor| Reverse(self.subscriptions.assignors.count(assignor.name())))
            .expect("an assignor is always enabled")
    }

    fn assign(&mut self, cx: &mut ModernContext<'_>) {
        let members = self.members.iter().map(|(id, member)| {
            let topics = self.subscriptions.topics_of(&member.metadata, cx.image);
            MemberSubscription {
                instance_id: member.metadata.instance_id.as_deref(),
                topics: topics
                    .map(|topic| (topic.id, topic.partitions.len() as i32))
                    .collect(),
                previous: self.target_of(id),
            }
        });
        let targets = self.assignor(cx).assign(&members.collect::<Vec<_>>());
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for (id, target) in ids.into_iter().zip(targets) {
            if self.targets.get(&id) != Some(&target) {
                self.write(cx, Record::Target(id, Some(target)));
            }
        }
        // This record is the last. If the write takes several batches and ends early, the next
        // coordinator assigns again.
        let metadata = TargetMetadata {
            epoch: self.metadata.epoch,
            timestamp_ms: cx.now.wall_ms,
        };
        self.write(cx, Record::TargetMetadata(Some(metadata)));
        *cx.completed_rebalances += 1;
    }
}
