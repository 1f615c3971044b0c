//! Gathers from both clusters what the verifier of a promotion needs. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::LeaderEpoch;
use chronik_client::ClientError;
use chronik_client::admin::list_transactions;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{Mirror, MirrorTopic};
use chronik_core::metadata::{Image, Topic};
use futures::FutureExt as _;
use tokio::time::{Instant, timeout};

use super::gaps::Gaps;
use super::obstacle::{MAX_LISTED, Obstacle, Producer};
use super::verifier::{Observation, Verifier, difference, epoch_mismatch};
use crate::controller::deletions::fate;
use crate::controller::topic_sync::plan_new_topics;
use crate::controller::topics::{missing_topics, original};
use crate::controller::worker::SyncError;
use crate::findings::explained;
use crate::groups::ExcludedGroups;
use crate::nodes::Nodes;
use crate::source_admin::{Bound, PartitionKey, SourceAdmin, SourceCluster};

pub(crate) struct PromotionCheck<'a> {
    pub(crate) nodes: &'a Nodes,
    pub(crate) source_admin: &'a SourceAdmin,
    pub(crate) image: &'a Image,
    pub(crate) mirror: &'a Mirror,
    pub(crate) topics: &'a [(&'a Topic, &'a MirrorTopic)],
    pub(crate) ends_mirror: bool,
    pub(crate) accepts_loss: bool,
}

impl PromotionCheck<'_> {
    pub(super) fn names(&self) -> BTreeSet<String> {
        self.topics
            .iter()
            .map(|(it, _)| it.name.to_string())
            .collect()
    }

    /// For what is worth asking, but not worth waiting for a dead broker.
    fn with_short_timeout(&self) -> SourceAdmin {
        self.source_admin
            .with_timeout(self.nodes.options.peer_timeout)
    }

    /// The source's ends are read last, so that they are the freshest part.
    pub(super) async fn observe(&self) -> Result<Observation, SyncError> {
        let ids: Vec<_> = self.topics.iter().map(|(it, _)| it.id).collect();
        let names = self.names();
        let (leaders, source) = tokio::join!(
            biased;
            self.nodes.leader_reports(self.image, &ids),
            self.source_admin.cluster(Some(&names)),
        );
        let source = source?;
        let mut keys = Vec::new();
        for (topic, _) in self.topics {
            keys.extend(
                (0..topic.partitions.len() as i32).map(|index| (topic.name.to_string(), index)),
            );
        }
        let asked_at = Instant::now();
        let ends = self
            .source_admin
            .offsets(&source, &keys, Bound::LogEnd)
            .await;
        Ok(Observation {
            leaders,
            source,
            ends,
            asked_at,
            answered_at: Instant::now(),
        })
    }

    /// The topics that the source's brokers agree to be deleted or re-created.
    pub(super) async fn lost_topics(&self, source: &SourceCluster) -> Vec<Obstacle> {
        if self
            .topics
            .iter()
            .all(|(topic, state)| original(source, topic, state).is_some())
        {
            return Vec::new();
        }
        let views = self
            .with_short_timeout()
            .views_of(&source.brokers, Some(&self.names()))
            .await;
        let lost = self.topics.iter().filter_map(|(topic, state)| {
            let failure = fate(&views, source.brokers.len(), topic, state)?;
            Some(Obstacle::Final(format!("topic {}: {failure}", topic.name)))
        });
        lost.collect()
    }

    /// Asks all brokers for partitions and topics that this cluster lacks, because the one that was asked
    /// so far may have old metadata.
    pub(super) async fn left_behind(
        &self,
        source: &SourceCluster,
    ) -> Result<Vec<Obstacle>, SyncError> {
        let names = (!self.ends_mirror).then(|| self.names());
        let mut views = self
            .with_short_timeout()
            .views_of(&source.brokers, names.as_ref())
            .await;
        if views.is_empty() {
            views.push(self.source_admin.cluster(names.as_ref()).await?);
        }
        let mut obstacles = BTreeSet::new();
        let mut all = SourceCluster::default();
        for view in views {
            obstacles.extend(
                self.topics
                    .iter()
                    .filter_map(|(topic, state)| difference(&view, topic, state)),
            );
            all.topics.extend(view.topics);
            all.errors.extend(view.errors);
        }
        if self.ends_mirror {
            let (name, spec) = (&*self.mirror.name, &self.mirror.spec);
            let matcher = NameMatcher::new(&spec.topics)?;
            let plan = plan_new_topics(
                &self.nodes.local.context,
                self.source_admin,
                name,
                spec,
                &all,
            )
            .await?;
            let mut missing = missing_topics(self.image, name, &matcher, &all);
            missing.retain(|it| !plan.copies_of_ours.contains(it));
            let unreadable = all.errors.into_keys();
            missing.extend(
                unreadable.filter(|it| matcher.matches(it) && self.image.topic(it).is_none()),
            );
            obstacles.extend(missing.iter().map(|topic| {
                let subject = format!("topic {topic}");
                Obstacle::Other(
                    match plan
                        .findings
                        .iter()
                        .find(|it| it.topic() == Some(topic.as_str()))
                    {
                        Some(finding) => format!("{subject}: {}", finding.message),
                        None => format!("{subject}: the source has it, but it is not copied yet"),
                    },
                )
            }));
        }
        Ok(obstacles.into_iter().collect())
    }

    /// The partitions whose last records are not the source's.
    pub(super) async fn divergences(&self, seen: &Observation) -> Vec<Obstacle> {
        let mut logs: BTreeMap<PartitionKey, (LeaderEpoch, i64)> = BTreeMap::new();
        for (id, leader) in seen
            .leaders
            .iter()
            .filter(|(_, it)| it.log_start < it.log_end)
        {
            let epoch = leader
                .last_epoch
                .and_then(|it| LeaderEpoch::try_from(it).ok());
            if let Some((topic, epoch)) = self.image.topic_by_id(id.topic).zip(epoch) {
                logs.insert(
                    (topic.name.to_string(), id.partition.get()),
                    (epoch, leader.log_end),
                );
            }
        }
        let epochs = logs
            .iter()
            .map(|(key, (epoch, _))| (key.clone(), *epoch))
            .collect();
        let answers = self.source_admin.epoch_ends(&seen.source, epochs).await;
        let unknown = |key: &PartitionKey, why: &ClientError| {
            Obstacle::of_partition(
                key,
                format!(
                    "its log can't be compared with the source's: {}",
                    explained(why)
                ),
            )
        };
        let (mut obstacles, mut mismatches) = (Vec::new(), Vec::new());
        for ((key, answer), (epoch, end)) in answers.into_iter().zip(logs.into_values()) {
            match answer.map(|it| epoch_mismatch(epoch, end, it?)) {
                Ok(offset) => mismatches.extend(offset.map(|offset| (key, offset))),
                Err(why) => obstacles.push(unknown(&key, &why)),
            }
        }
        // In a gap from compaction the epochs may differ (rule 6).
        for (key, batch) in self.source_admin.batches_at(&seen.source, mismatches).await {
            match batch {
                Ok(None) => {}
                Ok(Some(_)) => obstacles.push(Obstacle::of_partition(
                    &key,
                    "its last records are not those that the source has now",
                )),
                Err(why) => obstacles.push(unknown(&key, &why)),
            }
        }
        obstacles
    }

    /// Finds the producers of the obstacles that are listed, as far as the source tells. The obstacles
    /// are true without them, so errors are ignored.
    pub(super) async fn name_producers(&self, source: &SourceCluster, obstacles: &mut [Obstacle]) {
        let mut unnamed = Vec::new();
        for obstacle in obstacles.iter_mut().take(MAX_LISTED) {
            if let Obstacle::Writer {
                partition,
                offset,
                producer,
                ..
            }
            | Obstacle::OpenTransaction {
                partition,
                offset,
                producer,
            } = obstacle
            {
                unnamed.push((partition.clone(), *offset, producer));
            }
        }
        if unnamed.is_empty() {
            return;
        }
        let source_admin = self.with_short_timeout();
        let offsets = unnamed
            .iter()
            .map(|(key, offset, _)| (key.clone(), *offset))
            .collect();
        let listing = Box::pin(list_transactions(source_admin.client(), false));
        let (batches, transactions) = tokio::join!(
            biased;
            source_admin.batches_at(source, offsets),
            source_admin.in_time("ListTransactions", listing),
        );
        let transactions = transactions.unwrap_or_default();
        for (key, _, producer) in unnamed {
            let Some(Ok(Some(batch))) = batches.get(&key) else {
                continue;
            };
            *producer = batch.producer.map(|id| {
                let transaction = transactions
                    .iter()
                    .find(|(_, it)| it.producer_id == id.get());
                Producer {
                    id,
                    transactional_id: transaction.map(|(_, it)| it.transactional_id.to_string()),
                }
            });
        }
    }

    /// The obstacles and the notes that there are now.
    pub(crate) async fn dry_run(&self) -> Result<Gaps, SyncError> {
        let (excluded, topics) = (ExcludedGroups::default(), self.names());
        let search = excluded.search(&self.nodes.local.context, self.mirror, &topics);
        // The note says if the search has not ended.
        let (gaps, _) = tokio::join!(
            biased;
            self.look_twice().boxed(),
            timeout(2 * self.nodes.options.peer_timeout, search.boxed()),
        );
        let mut gaps = gaps?;
        gaps.notes.extend(excluded.note());
        Ok(gaps)
    }

    /// One look would notice no writer.
    async fn look_twice(&self) -> Result<Gaps, SyncError> {
        let stable_end_time = self.nodes.options.stable_end_time;
        let mut verifier = Verifier::new(stable_end_time);
        // Only the ends matter, which the verifier keeps.
        drop(verifier.judge(self.topics, &self.observe().await?));
        tokio::time::sleep(stable_end_time / 5).await;
        let seen = self.observe().await?;
        let mut obstacles = verifier.judge(self.topics, &seen).err().unwrap_or_default();
        obstacles.retain(|it| !matches!(it, Obstacle::Settling(_)));
        obstacles.extend(self.lost_topics(&seen.source).await);
        obstacles.extend(self.left_behind(&seen.source).await?);
        let Gaps {
            obstacles: more,
            notes,
        } = self.gaps(&seen).boxed().await;
        obstacles.extend(more);
        obstacles.sort();
        obstacles.dedup();
        self.name_producers(&seen.source, &mut obstacles).await;
        Ok(Gaps { obstacles, notes })
    }
}
