//! Creates, adopts, pauses and resumes mirror topics, and keeps other commands away from them.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, PartitionIndex, TopicId};

use crate::metadata::command::ConfigChange;
use crate::metadata::mirror::{
    MAX_RAISED_EPOCH, Mirror, MirrorPhase, MirrorState, MirrorTopic, NewMirrorTopic, TopicFailure,
};
use crate::metadata::outcome::Refused;
use crate::metadata::state::State;
use crate::metadata::topic_names::{CLUSTER_METADATA, check_name, is_internal};
use crate::metadata::topology::{ConfigResource, Topic};

impl State {
    /// Rule 12: only a topic that is no longer copied can be deleted.
    pub(in crate::metadata::state) fn check_mirror_allows_deletion(
        &self,
        id: TopicId,
    ) -> Result<(), Refused> {
        let Some(topic) = self.image.mirror_topic(id) else {
            return Ok(());
        };
        let phase = self.image.mirror(&topic.mirror).map(|mirror| mirror.phase);
        let is_allowed = match topic.state {
            MirrorState::Mirroring => topic.has_failed() || phase != Some(MirrorPhase::Running),
            // Otherwise its promotion could succeed without it.
            MirrorState::Stopping => false,
            MirrorState::Paused | MirrorState::Stopped { .. } => true,
        };
        is_allowed.then_some(()).ok_or(Refused::MirrorTopic)
    }

    /// Rule 13: the settings that a mirror copies keep their values.
    pub(in crate::metadata::state) fn check_mirror_allows_changes(
        &self,
        resource: &ConfigResource,
        changes: &[ConfigChange],
    ) -> Result<(), Refused> {
        let ConfigResource::Topic(name) = resource else {
            return Ok(());
        };
        let image = &self.image;
        let Some(topic) = image.topic(name) else {
            return Ok(());
        };
        let is_copied = |(name, value): &ConfigChange| {
            !image.may_change_setting(topic.id, name)
                && image.config(resource, name) != value.as_deref()
        };
        if changes.iter().any(is_copied) {
            return Err(Refused::MirrorTopic);
        }
        Ok(())
    }

    pub(in crate::metadata::state) fn forget_mirror_topic(&mut self, id: TopicId) {
        if let Some(topic) = self.image.mirrors.topics.remove(&id) {
            self.forget_acl_fence(&topic.mirror, id);
            self.remove_mirror_if_unused(&topic.mirror);
        }
    }

    /// The record of a topic of this mirror that is not stopped.
    pub(super) fn topic_of(&self, mirror: &Mirror, id: TopicId) -> Result<&MirrorTopic, Refused> {
        self.image.topic_by_id(id).ok_or(Refused::UnknownTopic)?;
        let topic = self.image.mirror_topic(id).map(Arc::as_ref);
        topic
            .filter(|topic| topic.mirror == mirror.name && !topic.is_stopped())
            .ok_or(Refused::NotMirrorTopic)
    }

    /// A topic that is neither a mirror topic nor an internal one.
    pub(super) fn ordinary_topic(&self, id: TopicId) -> Result<&Topic, Refused> {
        let topic = self.image.topic_by_id(id).ok_or(Refused::UnknownTopic)?;
        check_mirrorable(&topic.name)?;
        if self.image.is_mirror_topic(id) {
            return Err(Refused::MirrorTopic);
        }
        Ok(topic)
    }

    pub(super) fn create_mirror_topics(
        &mut self,
        mirror: &Mirror,
        topics: Vec<NewMirrorTopic>,
    ) -> Result<(), Refused> {
        let mut ids: Vec<TopicId> = topics.iter().map(|new| new.topic.id).collect();
        ids.sort_unstable();
        let is_new = |id: TopicId| ids.binary_search(&id).is_ok();
        // Rule 3.
        if self.image.deleted_topics().any(is_new) {
            return Err(Refused::TopicIdDeleted);
        }
        for new in topics {
            let id = new.topic.id;
            check_mirrorable(&new.topic.name)?;
            self.create_topic(new.topic)?;
            // Its records have the epochs of the source, which say nothing about a deleted topic here.
            let mut created = Topic::clone(&self.image.topics_by_id[&id]);
            created.first_epoch = LeaderEpoch::FIRST;
            self.insert_topic(created);
            self.begin_mirror_partitions(id, PartitionIndex::FIRST, &new.leader_epochs)?;
            self.add_mirror_topic(mirror, id, new.source_id);
        }
        Ok(())
    }

    /// Rule 24. The new leader epoch ends the appends of clients.
    pub(super) fn adopt_topics(&mut self, mirror: &Mirror, ids: &[TopicId]) -> Result<(), Refused> {
        for &id in ids {
            if self.topic_of(mirror, id).is_ok() {
                continue;
            }
            let partitions = &self.ordinary_topic(id)?.partitions;
            if partitions
                .iter()
                .any(|it| it.leader_epoch > MAX_RAISED_EPOCH)
            {
                return Err(Refused::LeaderEpochTooHigh);
            }
            self.update_partitions_of(id, |_, partition| {
                partition.leader_epoch = partition.leader_epoch.next();
                // The takeover stays, because it tells this cluster's records from the source's.
                partition.change_marks(|marks| (marks.is_mirror, marks.fence) = (true, None));
            })?;
            self.add_mirror_topic(mirror, id, Some(id));
            let mirrors = &mut self.image.mirrors;
            mirrors.change(&mirror.name, |it| it.has_adopted = true);
        }
        Ok(())
    }

    fn add_mirror_topic(&mut self, mirror: &Mirror, id: TopicId, source_id: Option<TopicId>) {
        let topic = MirrorTopic {
            mirror: Arc::clone(&mirror.name),
            source_id,
            state: copying_state(mirror),
            failure: None,
            failed_partitions: BTreeMap::new(),
            missed_offsets: BTreeMap::new(),
        };
        self.image.mirrors.topics.insert(id, Arc::new(topic));
    }

    pub(super) fn set_mirror_topic_configs(
        &mut self,
        mirror: &Mirror,
        id: TopicId,
        changes: Vec<ConfigChange>,
    ) -> Result<(), Refused> {
        self.topic_of(mirror, id)?;
        let topic = self.image.topic_by_id(id).ok_or(Refused::UnknownTopic)?;
        let resource = ConfigResource::Topic(Arc::clone(&topic.name));
        self.set_configs(resource, changes).map(drop)
    }

    pub(super) fn pause_topics(&mut self, mirror: &Mirror, ids: &[TopicId]) -> Result<(), Refused> {
        for &id in ids {
            if self.topic_of(mirror, id)?.state == MirrorState::Stopping {
                return Err(Refused::PromotionRunning);
            }
            self.set_state(id, MirrorState::Paused);
        }
        Ok(())
    }

    pub(super) fn resume_topics(
        &mut self,
        mirror: &Mirror,
        ids: &[TopicId],
    ) -> Result<(), Refused> {
        for &id in ids {
            self.topic_of(mirror, id)?;
            self.image.mirrors.change_topic(id, |topic| {
                if topic.state == MirrorState::Paused {
                    topic.state = copying_state(mirror);
                }
                topic.failure = None;
                topic.failed_partitions.clear();
            });
        }
        Ok(())
    }

    pub(super) fn fail_topics(
        &mut self,
        mirror: &Mirror,
        failures: &[(TopicId, TopicFailure)],
    ) -> Result<(), Refused> {
        for &(id, failure) in failures {
            self.topic_of(mirror, id)?;
            let mirrors = &mut self.image.mirrors;
            mirrors.change_topic(id, |topic| topic.failure = Some(failure));
        }
        Ok(())
    }
}

/// A promotion that ends the mirror has to verify a topic that appears meanwhile, too.
fn copying_state(mirror: &Mirror) -> MirrorState {
    if mirror.running_promotion().is_some_and(|it| it.ends_mirror) {
        MirrorState::Stopping
    } else {
        MirrorState::Mirroring
    }
}

/// The name becomes that of a directory, and comes from another cluster.
fn check_mirrorable(name: &str) -> Result<(), Refused> {
    if is_internal(name) || name == CLUSTER_METADATA || check_name(name).is_err() {
        return Err(Refused::UnmirrorableTopic);
    }
    Ok(())
}
