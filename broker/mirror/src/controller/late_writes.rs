//! Watches the source after a promotion, for a producer that was forgotten (mirroring rule 21).

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::Offset;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{Mirror, MirrorState, MirrorTopic};

use super::report::Concern;
use super::topics::topics_of;
use super::worker::{SyncError, Worker};
use crate::findings::note;
use crate::inspector::{Answers, Bound, PartitionKey, is_mirror_topic};

impl Worker {
    pub(super) async fn watch_late_writes(&self) {
        let has_work = |image: &Image, _: &Mirror| {
            let mut topics = image.topics_of_mirror(&self.name);
            topics.any(|(_, it)| self.watched_ends(it).is_some())
        };
        loop {
            self.wait_until(has_work).await;
            tokio::time::sleep(self.options().late_write_interval).await;
            let (image, mirror) = self.wait_until(|_, _| true).await;
            let result = if has_work(&image, &mirror) {
                self.count_late_records(&image, &mirror).await
            } else {
                Ok(BTreeMap::new())
            };
            let mut findings = Vec::new();
            match result {
                Ok(counts) => {
                    let before =
                        std::mem::replace(&mut self.report.lock().late_records, counts.clone());
                    for (topic, records) in
                        counts.iter().filter(|(it, _)| !before.contains_key(*it))
                    {
                        tracing::warn!(
                            mirror = &*self.name,
                            topic,
                            records,
                            "a promoted topic is still written to at the source"
                        );
                    }
                }
                // It is normal to shut the source down.
                Err(why) => findings.push(note(
                    "source",
                    format!("it is not watched for late writes: {why}"),
                )),
            }
            self.report_findings(Concern::LateWrites, findings);
        }
    }

    /// Where the partitions of a topic ended, if it was promoted recently.
    fn watched_ends<'a>(&self, topic: &'a MirrorTopic) -> Option<&'a [Offset]> {
        let MirrorState::Stopped {
            at_ms,
            ends: Some(ends),
        } = &topic.state
        else {
            return None;
        };
        let age_ms = self.context().clock.wall_ms().saturating_sub(*at_ms);
        let is_recent = age_ms < self.options().late_write_watch.as_millis() as i64;
        // They are forgotten when the mirror begins again.
        (is_recent && !ends.is_empty()).then_some(ends)
    }

    async fn count_late_records(
        &self,
        image: &Image,
        mirror: &Mirror,
    ) -> Result<BTreeMap<String, u64>, SyncError> {
        let mut topics = topics_of(image, &self.name);
        topics.retain(|(_, it)| self.watched_ends(it).is_some());
        let names: BTreeSet<String> = topics.iter().map(|(it, _)| it.name.to_string()).collect();
        let inspector = self.inspector(mirror).await?;
        let source = inspector.cluster(Some(&names)).await?;
        let mut promoted_ends = BTreeMap::new();
        for (topic, state) in topics {
            let ends = self.watched_ends(state).unwrap_or_default();
            let original = source.topics.get(&*topic.name);
            let original = original.filter(|it| it.continues(state.source_id, ends.len()));
            for index in 0..original.map_or(0, |it| it.partitions.len()) {
                let end = ends.get(index).copied().unwrap_or(Offset::FIRST);
                promoted_ends.insert((topic.name.to_string(), index as i32), end);
            }
        }
        let keys: Vec<PartitionKey> = promoted_ends.keys().cloned().collect();
        let ends = inspector.offsets(&source, &keys, Bound::LogEnd).await;
        let mut counts = late_records(&promoted_ends, &ends);
        // A partition without a leader must not end an alert.
        for (topic, &before) in &self.report.lock().late_records {
            if keys.binary_search(&(topic.clone(), 0)).is_ok() {
                let count = counts.entry(topic.clone()).or_default();
                *count = before.max(*count);
            }
        }
        // After a reversal the source's logs grow by this cluster's records.
        let grown: Vec<String> = counts.keys().cloned().collect();
        for (topic, settings) in inspector.settings(&grown).await? {
            if is_mirror_topic(&settings?) {
                counts.remove(&topic);
            }
        }
        Ok(counts)
    }
}

/// By how many offsets the topics have grown. Leaves out those that have not.
pub(super) fn late_records(
    promoted_ends: &BTreeMap<PartitionKey, Offset>,
    ends: &Answers<Offset>,
) -> BTreeMap<String, u64> {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for (key, promoted) in promoted_ends {
        if let Some(Ok(end)) = ends.get(key)
            && end > promoted
        {
            let count = counts.entry(key.0.clone()).or_default();
            *count = count.saturating_add(end.since(*promoted));
        }
    }
    counts
}
