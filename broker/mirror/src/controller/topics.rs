//! Decides which topics and partitions to create, and which leader epochs to raise (mirroring rules 3,
//! 5 and 12). No I/O.

use std::collections::BTreeSet;
use std::fmt::Display;

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::rng::Rng;
use chronik_config::Settings;
use chronik_config::check::ConfigOverrides;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{
    EPOCH_MARGIN, MirrorChange, MirrorSpec, MirrorState, MirrorTopic, NewMirrorTopic,
};
use chronik_core::metadata::placement::{MAX_NEW_PARTITIONS, Replication, place_in};
use chronik_core::metadata::topic_names::{
    CLUSTER_METADATA, check_collision, check_name, is_internal,
};
use chronik_core::metadata::{FullDisks, Image, NewTopic, Topic};

use super::replicas::replication_factor;
use super::settings::{self, SkippedSettings};
use crate::findings::{error, explained, note, some_of, topic_not_copied};
use crate::proto::{Finding, Severity};
use crate::source_admin::{
    DescribedTopics, SourceCluster, SourcePartition, SourceTopic, is_mirror_topic,
};

/// A larger topic gets its other partitions in later rounds.
pub(crate) const PARTITIONS_PER_COMMAND: usize = MAX_NEW_PARTITIONS as usize;

/// Whether a mirror with this filter includes a topic of the source.
pub(crate) fn includes(matcher: &NameMatcher, name: &str, topic: &SourceTopic) -> bool {
    !topic.is_internal && !is_internal(name) && name != CLUSTER_METADATA && matcher.matches(name)
}

/// The included topics of the source that the mirror does not have, and never had.
pub(crate) fn missing_topics(
    image: &Image,
    mirror: &str,
    matcher: &NameMatcher,
    source: &SourceCluster,
) -> Vec<String> {
    let is_known = |name: &str| {
        let topic = image.topic(name).and_then(|it| image.mirror_topic(it.id));
        topic.is_some_and(|it| &*it.mirror == mirror)
    };
    let topics = source.topics.iter();
    let missing = topics.filter(|(name, topic)| !is_known(name) && includes(matcher, name, topic));
    missing.map(|(name, _)| name.clone()).collect()
}

/// The topics of a mirror that are not stopped.
pub(crate) fn read_only_topics<'a>(
    image: &'a Image,
    mirror: &str,
) -> Vec<(&'a Topic, &'a MirrorTopic)> {
    let mut topics = topics_of(image, mirror);
    topics.retain(|(_, it)| !it.is_stopped());
    topics
}

/// The topics of a mirror that follow the source's.
pub(crate) fn followed_topics<'a>(
    image: &'a Image,
    mirror: &str,
) -> Vec<(&'a Topic, &'a MirrorTopic)> {
    let mut topics = read_only_topics(image, mirror);
    topics.retain(|(_, it)| it.failure.is_none() && it.state != MirrorState::Paused);
    topics
}

/// All topics of a mirror, by name.
pub(crate) fn topics_of<'a>(image: &'a Image, mirror: &str) -> Vec<(&'a Topic, &'a MirrorTopic)> {
    let mut topics: Vec<_> = image
        .topics_of_mirror(mirror)
        .filter_map(|(id, it)| Some((&**image.topic_by_id(id)?, &**it)))
        .collect();
    topics.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
    topics
}

/// The source's topic, if it is still the one that was copied.
pub(crate) fn original<'a>(
    source: &'a SourceCluster,
    topic: &Topic,
    state: &MirrorTopic,
) -> Option<&'a SourceTopic> {
    let found = source.topics.get(&*topic.name);
    found.filter(|it| it.continues(state.source_id, topic.partitions.len()))
}

fn epoch_above(partition: &SourcePartition) -> LeaderEpoch {
    LeaderEpoch::new(partition.leader_epoch.map_or(0, LeaderEpoch::get) + EPOCH_MARGIN)
}

/// The partitions whose leader epoch is below the source's, with the one that they get.
pub(crate) fn epochs_to_raise(
    image: &Image,
    mirror: &str,
    source: &SourceCluster,
) -> Vec<(TopicPartition, LeaderEpoch)> {
    let mut raised = Vec::new();
    for (topic, state) in followed_topics(image, mirror) {
        let originals = original(source, topic, state)
            .into_iter()
            .flat_map(|it| &it.partitions);
        for ((id, local), original) in topic.indexed().zip(originals) {
            if original.leader_epoch > Some(local.leader_epoch) {
                raised.push((id, epoch_above(original)));
            }
        }
    }
    raised
}

/// What to do about the missing topics.
#[derive(Debug, Default)]
pub(crate) struct NewTopics {
    pub(crate) topics: Vec<NewMirrorTopic>,
    /// Those that are no loss, because they are copies of this cluster's.
    pub(crate) copies_of_ours: BTreeSet<String>,
    pub(crate) findings: Vec<Finding>,
}

pub(crate) struct Planner<'a> {
    pub(crate) image: &'a Image,
    pub(crate) settings: &'a Settings,
    pub(crate) full_disks: &'a FullDisks,
    pub(crate) rng: &'a Rng,
    pub(crate) mirror: &'a str,
    pub(crate) spec: &'a MirrorSpec,
    pub(crate) source: &'a SourceCluster,
}

impl Planner<'_> {
    /// Plans the missing topics, whose settings are `described`.
    pub(crate) fn new_topics(&self, described: &DescribedTopics) -> NewTopics {
        let mut plan = NewTopics::default();
        if described.is_empty() {
            return plan;
        }
        let deleted: BTreeSet<TopicId> = self.image.deleted_topics().collect();
        let mut given_ids = BTreeSet::new();
        let mut skipped = SkippedSettings::default();
        for (name, settings) in described {
            let Some(original) = self.source.topics.get(name) else {
                continue;
            };
            let is_copy = settings.as_ref().is_ok_and(is_mirror_topic);
            let was_deleted = original.id.is_some_and(|id| deleted.contains(&id));
            let planned = match (self.image.topic(name), settings) {
                (Some(local), _) if Some(local.id) == original.id && is_copy => {
                    plan.copies_of_ours.insert(name.clone());
                    continue;
                }
                (Some(local), _) => Err(self.conflict(local, original)),
                (None, _) if is_copy && was_deleted => Err(not_copied(
                    name,
                    "the source has it as a mirror topic, and it was deleted here; delete it or fail it over at the source, or exclude it",
                )),
                (None, Err(why)) => Err(not_copied(name, explained(why))),
                (None, Ok(settings)) => {
                    let layers = self.settings.layers(self.image);
                    let none = ConfigOverrides::new();
                    settings::wanted(&layers, name, &none, settings, &mut skipped)
                        .map_err(|why| not_copied(name, why))
                        .and_then(|mut configs| {
                            if self.spec.copies_min_insync_replicas {
                                settings::copy_minimum(&layers, settings, &mut configs);
                            }
                            self.new_topic(name, original, configs)
                        })
                }
            };
            match planned {
                Ok(mut new) => {
                    // Old logs may still carry the id of a deleted topic.
                    let is_free =
                        |id: &TopicId| !was_deleted && self.image.topic_by_id(*id).is_none();
                    if let Some(id) = original
                        .id
                        .filter(is_free)
                        .filter(|id| given_ids.insert(*id))
                    {
                        new.topic.id = id;
                    }
                    plan.topics.push(new);
                }
                Err(finding) => plan.findings.push(finding),
            }
        }
        plan.findings.extend(skipped.findings());
        plan
    }

    fn conflict(&self, local: &Topic, original: &SourceTopic) -> Finding {
        let (name, mirror) = (&local.name, self.mirror);
        let other = self.image.mirror_topic(local.id);
        match other.filter(|_| self.image.is_mirror_topic(local.id)) {
            Some(other) => not_copied(
                name,
                format!(
                    "mirror {} has a topic of this name; exclude it",
                    other.mirror
                ),
            ),
            None if Some(local.id) == original.id => topic_not_copied(
                Severity::Warning,
                name,
                format!(
                    "this cluster has the same topic, and may write to it; exclude it, or follow the source with: chronik mirror adopt {mirror} --topic {name}"
                ),
            ),
            None => not_copied(
                name,
                "this cluster has another topic of this name; delete that, or exclude it",
            ),
        }
    }

    /// The topic has a random id.
    fn new_topic(
        &self,
        name: &str,
        original: &SourceTopic,
        configs: ConfigOverrides,
    ) -> Result<NewMirrorTopic, Finding> {
        check_name(name)
            .and_then(|()| check_collision(self.image, name))
            .map_err(|why| not_copied(name, why))?;
        let partitions =
            &original.partitions[..original.partitions.len().min(PARTITIONS_PER_COMMAND)];
        let replicas = replication_factor(self.image, self.settings, self.spec, name, original);
        let own = configs.iter().map(|(name, value)| (&**name, &**value));
        let replicas = Replication::of_new_topic(self.image, own, replicas);
        let assignment = self.place(partitions.len(), replicas).map_err(|why| {
            not_copied(
                name,
                format!("{why} Add nodes, or lower the mirror's replication factor"),
            )
        })?;
        let topic = NewTopic {
            name: name.to_owned(),
            id: TopicId::from_uuid(self.rng.uuid()).expect("a random UUID has its version"),
            assignment,
            configs: configs.into_iter().collect(),
        };
        let rules = self.settings.topic_rules(self.image, name);
        rules
            .check_new(&topic)
            .and_then(|()| rules.check_partitions(original.partitions.len()))
            .map_err(|why| not_copied(name, why))?;
        Ok(NewMirrorTopic {
            topic,
            source_id: original.id,
            leader_epochs: partitions.iter().map(epoch_above).collect(),
        })
    }

    /// The changes that add the source's new partitions, and why some can't be added.
    pub(crate) fn new_partitions(&self) -> (Vec<MirrorChange>, Vec<Finding>) {
        let (mut changes, mut findings) = (Vec::new(), Vec::new());
        for (topic, state) in followed_topics(self.image, self.mirror) {
            let existing = topic.partitions.len();
            let originals = original(self.source, topic, state)
                .into_iter()
                .flat_map(|it| &it.partitions);
            let added = originals.skip(existing).take(PARTITIONS_PER_COMMAND);
            let leader_epochs: Vec<_> = added.map(epoch_above).collect();
            if leader_epochs.is_empty() {
                continue;
            }
            let replicas = topic.partitions.first().map_or(1, |it| it.target().len());
            let replicas = Replication::of_topic(self.image, &topic.name, replicas);
            let rules = self.settings.topic_rules(self.image, &topic.name);
            let placed = match rules.check_partitions(existing + leader_epochs.len()) {
                Ok(()) => self.place(leader_epochs.len(), replicas),
                Err(why) => Err(why.to_string()),
            };
            match placed {
                Ok(assignment) => changes.push(MirrorChange::CreatePartitions {
                    topic: topic.id,
                    existing: PartitionIndex::new(existing as i32),
                    assignment,
                    leader_epochs,
                }),
                Err(why) => findings.push(error(
                    format!("topic {}", topic.name),
                    format!("its new partitions are not copied: {why}"),
                )),
            }
        }
        (changes, findings)
    }

    fn place(&self, partitions: usize, replicas: Replication) -> Result<Vec<Vec<NodeId>>, String> {
        let start = self.rng.below(u64::from(u32::MAX)) as usize;
        let placed = place_in(self.image, self.full_disks, partitions, replicas, start);
        let placed = placed.map_err(|why| why.to_string())?;
        let room = self.image.check_room(&placed);
        room.map_err(|why| format!("{why}."))?;
        Ok(placed)
    }
}

fn not_copied(topic: &str, why: impl Display) -> Finding {
    topic_not_copied(Severity::Error, topic, why)
}

/// Says which topics have another id than at the source (rule 3).
pub(crate) fn other_ids(names: &[&str]) -> Option<Finding> {
    (!names.is_empty()).then(|| {
        let message = format!(
            "the id here is not the source's for {}, because the source has no ids or this cluster has used it before; restart franz-go clients when they move",
            some_of(names)
        );
        note("topic ids", message)
    })
}
