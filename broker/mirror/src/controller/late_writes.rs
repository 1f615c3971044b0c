//! Watches the source after a promotion, for a producer that was forgotten (mirroring rule 21).

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::Offset;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{Mirror, MirrorState, MirrorTopic};

use super::report::SyncTask;
use super::topics::topics_of;
use super::worker::{SyncError, Worker};
use crate::findings::note;
use crate::source_admin::{Bound, PartitionKey, PartitionResults, is_mirror_topic};

impl Worker {
    pub(super) async fn watch_late_writes(&self) {
        let has_work = |image: &Image, _: &Mirror| {
            let mut topics = image.topics_of_mirror(&self.name);
            topics.any(|(_, it)| self.watched_ends(it).is_some())
        };
        // Stays set until a round has found nothing to watch, and so has cleared the report.
        let mut is_watching = false;
        loop {
            if !is_watching {
                self.wait_until(has_work).await;
            }
            tokio::time::sleep(self.options().late_write_interval).await;
            let (image, mirror) = self.wait_until(|_, _| true).await;
            is_watching = has_work(&image, &mirror);
            let result = if is_watching {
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
            self.report_findings(SyncTask::LateWrites, findings);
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
        let source_admin = self.source_admin(mirror).await?;
        let source = source_admin.cluster(Some(&names)).await?;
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
        let ends = source_admin.offsets(&source, &keys, Bound::LogEnd).await;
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
        for (topic, settings) in source_admin.settings(&grown).await? {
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
    ends: &PartitionResults<Offset>,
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_client::NetworkClient;
    use chronik_coordinator::Coordinators;
    use chronik_core::metadata::mirror::{MirrorChange, VerifiedTopic};
    use chronik_core::metadata::testing::Cluster;
    use chronik_core::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
    use chronik_core::metadata::{Command, MetadataPlane as _};
    use chronik_core::stream::testing::TestNode;
    use futures::future::BoxFuture;
    use tokio::time::sleep;

    use super::*;
    use crate::source::{SourceConnector, SourceError, Sources};
    use crate::{MirrorContext, MirrorOptions, Mirroring};

    struct SilentSource;

    impl SourceConnector for SilentSource {
        fn client<'a>(
            &'a self,
            _: &'a str,
        ) -> BoxFuture<'a, Result<Arc<NetworkClient>, SourceError>> {
            Box::pin(std::future::pending())
        }
    }

    /// The worker of the mirror `m`, whose topic 1 has just been promoted.
    fn after_promotion(node: &TestNode) -> Worker {
        let context = chronik_coordinator::testing::context(node, node.plane.clone(), &[]);
        let change = |change| node.command(change_mirror(&node.plane.image(), "m", change));
        let topic = Cluster::topic_id(1);
        node.command(create_mirror("m", "t"));
        let topics = vec![new_mirror_topic("t", 1, &[&[0]])];
        change(MirrorChange::CreateTopics(topics));
        change(MirrorChange::BeginPromotion {
            topics: vec![topic],
            deadline_ms: 0,
            ends_mirror: true,
            fences_with_acl: false,
            fences_at_end: false,
            accepts_loss: false,
        });
        let image = node.plane.image();
        let mirror = image.mirror("m").unwrap();
        let epoch = image.topic("t").unwrap().partitions[0].leader_epoch;
        let partitions = vec![(epoch, Offset::FIRST)];
        change(MirrorChange::CompletePromotion {
            promotion: mirror.running_promotion().unwrap().id,
            topics: vec![VerifiedTopic { topic, partitions }],
            at_ms: context.clock.wall_ms(),
            notes: Vec::new(),
        });
        let coordinators = Coordinators::start(&context);
        let local = MirrorContext {
            node: context.node,
            metadata: context.metadata,
            partitions: context.partitions,
            settings: context.settings,
            clock: context.clock,
            rng: context.rng,
            sources: Sources::new(Arc::new(SilentSource), "own"),
        };
        let options = MirrorOptions::default();
        let mirroring = Mirroring::new(local, &coordinators, context.peers, options);
        Worker::new(mirroring.nodes.clone(), 1, mirror, Arc::default())
    }

    #[tokio::test(start_paused = true)]
    async fn mirror_rule_21_late_records_are_forgotten_if_the_watch_ends_during_a_round() {
        let node = TestNode::stepped();
        let worker = after_promotion(&node);
        worker.report.lock().late_records = [("t".to_owned(), 3)].into();
        let options = worker.options();
        let events = async {
            sleep(options.late_write_interval + options.source_timeout / 2).await;
            // Only in the metadata, because the log's removal would wait for the stepped WAL.
            let deletion = Command::DeleteTopic(Cluster::topic_id(1));
            let outcome = node.plane.propose(deletion).await.unwrap();
            assert!(outcome.refused().is_none(), "{outcome:?}");
            sleep(options.source_timeout).await;
            assert_eq!(worker.report.lock().encode().findings.len(), 1);
            sleep(options.late_write_interval).await;
        };
        tokio::select! {
            biased;
            () = Box::pin(worker.watch_late_writes()) => {}
            () = events => {}
        }
        let report = worker.report.lock().encode();
        assert_eq!((report.late_records, report.findings), (vec![], vec![]));
    }
}
