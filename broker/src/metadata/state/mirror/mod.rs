//! Commands for mirrors. The rules that comments here cite are those in `docs/internals/mirroring.md`.
//!
//! This file dispatches them, and has the life of a mirror from its creation to its deletion.

use std::sync::Arc;

use chronik_base::ids::{ProducerId, TopicId};

use super::State;
use crate::metadata::mirror::{
    InvalidMirror, MAX_MIRRORS, Mirror, MirrorChange, MirrorCommand, MirrorPhase, MirrorSpec,
    MirrorState, Promotion, PromotionState, check_mirror_name,
};
use crate::metadata::outcome::{Outcome, Refused};

mod partitions;
mod promotion;
mod security;
mod topics;

const MAX_CLUSTER_ID_BYTES: usize = 1000;

impl State {
    /// A command may be refused after it has changed some of its topics. Then the image is put back,
    /// which is cheap because images share their data.
    pub(super) fn execute_for_mirrors(
        &mut self,
        command: MirrorCommand,
    ) -> Result<Outcome, Refused> {
        let before = self.image.clone();
        let outcome = self.dispatch_mirror_command(command);
        if outcome.is_err() {
            self.image = before;
        }
        outcome
    }

    fn dispatch_mirror_command(&mut self, command: MirrorCommand) -> Result<Outcome, Refused> {
        match command {
            MirrorCommand::Create {
                name,
                source_cluster_id,
                spec,
                first_producer_id,
            } => {
                self.create_mirror(&name, &source_cluster_id, spec)?;
                self.move_producer_ids(first_producer_id);
            }
            MirrorCommand::Change { name, id, change } => {
                let mirror = self.image.mirror(&name).filter(|mirror| mirror.id == id);
                let mirror = Arc::clone(mirror.ok_or(Refused::UnknownMirror)?);
                return self.change_mirror(&mirror, change);
            }
            MirrorCommand::MoveProducerIds(first) => self.move_producer_ids(first),
            MirrorCommand::RaiseLeaderEpochs(epochs) => self.raise_leader_epochs(&epochs)?,
            MirrorCommand::ChangePartitions(changes) => {
                let results = changes.iter().map(|it| self.change_mirror_partition(it));
                return Ok(Outcome::Partitions(results.collect()));
            }
            MirrorCommand::Fence { topics, fence } => self.fence_writes(&topics, fence)?,
        }
        Ok(Outcome::Done)
    }

    /// `mirror` is as it was before the command.
    fn change_mirror(&mut self, mirror: &Mirror, change: MirrorChange) -> Result<Outcome, Refused> {
        if !is_allowed_in_phase(&change, mirror) {
            return Err(Refused::MirrorNotRunning);
        }
        match change {
            MirrorChange::SetSpec(spec) => {
                spec.check()?;
                self.image.mirrors.change(&mirror.name, |it| it.spec = spec);
            }
            MirrorChange::SetPaused(true) => self.halt_mirror(mirror, MirrorPhase::Paused)?,
            MirrorChange::SetPaused(false) => self.set_phase(mirror, MirrorPhase::Running),
            MirrorChange::Delete => {
                self.halt_mirror(mirror, MirrorPhase::Deleted)?;
                self.replace_states(&mirror.name, &MirrorState::Mirroring, &MirrorState::Paused);
            }
            MirrorChange::CreateTopics(topics) => self.create_mirror_topics(mirror, topics)?,
            MirrorChange::CreatePartitions {
                topic,
                existing,
                assignment,
                leader_epochs,
            } => {
                self.topic_of(mirror, topic)?;
                self.create_partitions(topic, existing, &assignment)?;
                self.begin_mirror_partitions(topic, existing, &leader_epochs)?;
            }
            MirrorChange::SetTopicConfigs { topic, changes } => {
                self.set_mirror_topic_configs(mirror, topic, changes)?;
            }
            MirrorChange::AdoptTopics(topics) => self.adopt_topics(mirror, &topics)?,
            MirrorChange::PauseTopics(topics) => self.pause_topics(mirror, &topics)?,
            MirrorChange::ResumeTopics(topics) => self.resume_topics(mirror, &topics)?,
            MirrorChange::FailTopics(failures) => self.fail_topics(mirror, &failures)?,
            MirrorChange::SyncSecurity {
                create_acls,
                delete_acls,
                quotas,
            } => return Ok(self.sync_security(mirror, create_acls, &delete_acls, quotas)),
            MirrorChange::BeginPromotion {
                topics,
                deadline_ms,
                ends_mirror,
                fences_with_acl,
                fences_at_end,
                accepts_loss,
            } => {
                let promotion = Promotion {
                    id: self.image.mirrors.next_id(),
                    deadline_ms,
                    ends_mirror,
                    fences_with_acl,
                    fences_at_end,
                    accepts_loss,
                    state: PromotionState::Verifying,
                };
                self.begin_promotion(mirror, &topics, promotion)?;
            }
            MirrorChange::CompletePromotion {
                promotion,
                topics,
                at_ms,
                notes,
            } => self.complete_promotion(mirror, promotion, &topics, at_ms, notes)?,
            MirrorChange::AbortPromotion {
                promotion,
                obstacles,
            } => self.abort_promotion(mirror, promotion, obstacles)?,
            MirrorChange::NoteAclFences(topics) => self.note_acl_fences(mirror, topics)?,
            MirrorChange::ForgetAclFences(topics) => {
                for id in topics {
                    let state = self.image.mirror_topic(id).map(|topic| &topic.state);
                    if state != Some(&MirrorState::Stopping) {
                        self.forget_acl_fence(&mirror.name, id);
                    }
                }
            }
            MirrorChange::FailOver { topics, at_ms } => self.fail_over(mirror, topics, at_ms)?,
        }
        self.remove_mirror_if_unused(&mirror.name);
        Ok(Outcome::Done)
    }

    /// A mirror that is begun again with the same source keeps its stopped topics as they are, and
    /// continues the others.
    fn create_mirror(&mut self, name: &str, source: &str, spec: MirrorSpec) -> Result<(), Refused> {
        check_mirror_name(name)?;
        spec.check()?;
        if source.is_empty() || source.len() > MAX_CLUSTER_ID_BYTES {
            return Err(InvalidMirror::SourceClusterId.into());
        }
        let before = self.image.mirror(name).cloned();
        match &before {
            None if self.image.mirrors.by_name.len() >= MAX_MIRRORS => {
                return Err(Refused::TooManyMirrors);
            }
            Some(before) if before.is_active() => {
                let is_repeated = &*before.source_cluster_id == source && before.spec == spec;
                return is_repeated.then_some(()).ok_or(Refused::MirrorExists);
            }
            Some(before) if &*before.source_cluster_id != source => {
                if before.phase == MirrorPhase::Deleted {
                    return Err(Refused::MirrorSourceChanged);
                }
                self.remove_mirror(name);
            }
            _ => {}
        }
        // The rights that an ended mirror has left are in use here, whatever the source does with its own.
        let continued = before.filter(|before| before.phase == MirrorPhase::Deleted);
        let continued = continued.map(Arc::unwrap_or_clone);
        let has_adopted = continued.as_ref().is_some_and(|it| it.has_adopted);
        let rights = continued.map(|it| (it.acls, it.quotas, it.acl_fences));
        let (acls, quotas, acl_fences) = rights.unwrap_or_default();
        let mirror = Mirror {
            name: name.into(),
            id: self.image.mirrors.next_id(),
            source_cluster_id: source.into(),
            spec,
            phase: MirrorPhase::Running,
            has_adopted,
            acls,
            quotas,
            acl_fences,
            promotion: None,
        };
        let mirrors = &mut self.image.mirrors.by_name;
        mirrors.insert(Arc::clone(&mirror.name), Arc::new(mirror));
        for id in self.topics_in(name, |_| true) {
            let mirrors = &mut self.image.mirrors;
            mirrors.change_topic(id, |topic| match &mut topic.state {
                MirrorState::Stopped { ends, .. } => *ends = ends.take().map(|_| Arc::default()),
                state => *state = MirrorState::Mirroring,
            });
        }
        Ok(())
    }

    /// Rule 19.
    pub(super) fn move_producer_ids(&mut self, first: ProducerId) {
        if self.image.has_moved_producer_ids() {
            return;
        }
        let next = self.image.next_producer_id;
        // The simulation can plant a bug here, to see whether it finds it.
        #[cfg(any(test, feature = "testing"))]
        if crate::metadata::testing::COLLIDING_PRODUCER_IDS.get() {
            self.image.mirrors.producer_ids_moved_from = Some(ProducerId::FIRST);
            return;
        }
        self.image.mirrors.producer_ids_moved_from = Some(next);
        self.image.next_producer_id = first.max(next);
    }

    /// A promotion has to end first, because only a running mirror verifies it or lifts its fence.
    fn halt_mirror(&mut self, mirror: &Mirror, phase: MirrorPhase) -> Result<(), Refused> {
        if mirror.running_promotion().is_some() {
            return Err(Refused::PromotionRunning);
        }
        self.set_phase(mirror, phase);
        Ok(())
    }

    fn set_phase(&mut self, mirror: &Mirror, phase: MirrorPhase) {
        let mirrors = &mut self.image.mirrors;
        mirrors.change(&mirror.name, |mirror| mirror.phase = phase);
    }

    /// The topics of a mirror whose state fits.
    fn topics_in(&self, mirror: &str, fits: impl Fn(&MirrorState) -> bool) -> Vec<TopicId> {
        let topics = self.image.topics_of_mirror(mirror);
        let fitting = topics.filter(|(_, topic)| fits(&topic.state));
        fitting.map(|(id, _)| id).collect()
    }

    fn replace_states(&mut self, mirror: &str, from: &MirrorState, to: &MirrorState) {
        for id in self.topics_in(mirror, |state| state == from) {
            self.set_state(id, to.clone());
        }
    }

    fn set_state(&mut self, id: TopicId, state: MirrorState) {
        self.image.mirrors.change_topic(id, |it| it.state = state);
    }

    /// A deleted mirror goes with its last read-only topic.
    fn remove_mirror_if_unused(&mut self, name: &str) {
        let phase = self.image.mirror(name).map(|mirror| mirror.phase);
        if phase == Some(MirrorPhase::Deleted)
            && (self.image.topics_of_mirror(name)).all(|(_, topic)| topic.is_stopped())
        {
            self.remove_mirror(name);
        }
    }

    fn remove_mirror(&mut self, name: &str) {
        for id in self.topics_in(name, |_| true) {
            self.image.mirrors.topics.remove(&id);
        }
        self.image.mirrors.by_name.remove(name);
    }
}

/// What comes from the source needs a running mirror. A failover is always possible.
fn is_allowed_in_phase(change: &MirrorChange, mirror: &Mirror) -> bool {
    match change {
        MirrorChange::CreateTopics(_)
        | MirrorChange::CreatePartitions { .. }
        | MirrorChange::SetTopicConfigs { .. }
        | MirrorChange::FailTopics(_)
        | MirrorChange::SyncSecurity { .. }
        | MirrorChange::NoteAclFences(_)
        | MirrorChange::BeginPromotion { .. } => mirror.phase == MirrorPhase::Running,
        MirrorChange::SetSpec(_)
        | MirrorChange::SetPaused(_)
        | MirrorChange::AdoptTopics(_)
        | MirrorChange::PauseTopics(_)
        | MirrorChange::ResumeTopics(_) => mirror.is_active(),
        MirrorChange::Delete
        | MirrorChange::CompletePromotion { .. }
        | MirrorChange::AbortPromotion { .. }
        | MirrorChange::ForgetAclFences(_)
        | MirrorChange::FailOver { .. } => true,
    }
}
