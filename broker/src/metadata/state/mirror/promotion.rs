//! Promotions and failovers, which make mirror topics ordinary ones (rules 21 and 22).

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset, TopicId};

use crate::metadata::mirror::{
    Mirror, MirrorPhase, MirrorState, Promotion, PromotionState, TAKEOVER_EPOCHS, Takeover,
    VerifiedTopic,
};
use crate::metadata::outcome::Refused;
use crate::metadata::state::State;

/// How many notes or obstacles are kept, and how many characters of each.
const MAX_TEXTS: usize = 200;
const MAX_TEXT_CHARS: usize = 1000;

impl State {
    pub(super) fn begin_promotion(
        &mut self,
        mirror: &Mirror,
        topics: &[TopicId],
        promotion: Promotion,
    ) -> Result<(), Refused> {
        if mirror.running_promotion().is_some() {
            return Err(Refused::PromotionRunning);
        }
        for &id in topics {
            if self.topic_of(mirror, id)?.state == MirrorState::Paused {
                return Err(Refused::MirrorTopicPaused);
            }
            self.set_state(id, MirrorState::Stopping);
        }
        if promotion.ends_mirror {
            self.replace_states(
                &mirror.name,
                &MirrorState::Mirroring,
                &MirrorState::Stopping,
            );
        }
        let fences_with_acl = promotion.fences_with_acl;
        let mirrors = &mut self.image.mirrors;
        mirrors.change(&mirror.name, |it| {
            it.promotion = Some(promotion);
            // Rule 20. They are noted before their ACLs are created. Nobody has checked whether a topic
            // that joins later may be fenced.
            if fences_with_acl {
                Arc::make_mut(&mut it.acl_fences).extend(topics);
            }
        });
        Ok(())
    }

    pub(super) fn complete_promotion(
        &mut self,
        mirror: &Mirror,
        promotion: u64,
        topics: &[VerifiedTopic],
        at_ms: i64,
        notes: Vec<String>,
    ) -> Result<(), Refused> {
        let ends_mirror = running_promotion(mirror, promotion)?.ends_mirror;
        let mut verified: Vec<TopicId> = topics.iter().map(|it| it.topic).collect();
        verified.sort_unstable();
        let needed = self.topics_in(&mirror.name, |state| match state {
            MirrorState::Stopping => true,
            MirrorState::Mirroring | MirrorState::Paused => ends_mirror,
            MirrorState::Stopped { .. } => false,
        });
        if verified != needed || !topics.iter().all(|it| self.is_as_verified(it)) {
            return Err(Refused::VerificationOutdated);
        }
        for topic in topics {
            let ends = Some(topic.partitions.iter().map(|&(_, end)| end).collect());
            self.take_over(mirror, topic.topic, MirrorState::Stopped { at_ms, ends })?;
        }
        let notes = bounded(notes);
        self.end_promotion(mirror, PromotionState::Promoted { notes });
        if ends_mirror {
            self.set_phase(mirror, MirrorPhase::Ended);
        }
        Ok(())
    }

    fn is_as_verified(&self, verified: &VerifiedTopic) -> bool {
        let record = self.image.mirror_topic(verified.topic);
        let Some((record, topic)) = record.zip(self.image.topic_by_id(verified.topic)) else {
            return false;
        };
        let epoch_of = |&(epoch, _): &(LeaderEpoch, Offset)| Some(epoch);
        let served_epochs = topic.partitions.iter().map(|partition| {
            let is_served = partition.leader.is_some()
                && partition.recovery.is_none()
                && partition.pending_reset().is_none();
            is_served.then_some(partition.leader_epoch)
        });
        record.state == MirrorState::Stopping
            && !record.has_failed()
            && served_epochs.eq(verified.partitions.iter().map(epoch_of))
    }

    pub(super) fn abort_promotion(
        &mut self,
        mirror: &Mirror,
        promotion: u64,
        obstacles: Vec<String>,
    ) -> Result<(), Refused> {
        running_promotion(mirror, promotion)?;
        let result = if obstacles.is_empty() {
            PromotionState::Cancelled
        } else {
            let obstacles = bounded(obstacles);
            PromotionState::Refused { obstacles }
        };
        self.end_promotion(mirror, result);
        self.replace_states(
            &mirror.name,
            &MirrorState::Stopping,
            &MirrorState::Mirroring,
        );
        Ok(())
    }

    /// It needs no leaders, and can be repeated. A running promotion continues with its other topics.
    pub(super) fn fail_over(
        &mut self,
        mirror: &Mirror,
        topics: Option<Vec<TopicId>>,
        at_ms: i64,
    ) -> Result<(), Refused> {
        let is_all = topics.is_none();
        for id in topics.unwrap_or_else(|| self.topics_in(&mirror.name, |_| true)) {
            let record = self.image.mirror_topic(id);
            if !record.is_some_and(|it| it.mirror == mirror.name && it.is_stopped()) {
                self.topic_of(mirror, id)?;
                self.take_over(mirror, id, MirrorState::Stopped { at_ms, ends: None })?;
            }
        }
        let stopping = self.topics_in(&mirror.name, |state| *state == MirrorState::Stopping);
        let has_groups = mirror.running_promotion().is_some_and(|it| it.ends_mirror);
        if is_all || (stopping.is_empty() && !has_groups) {
            self.end_promotion(mirror, PromotionState::Cancelled);
        }
        if is_all && mirror.is_active() {
            self.set_phase(mirror, MirrorPhase::Ended);
        }
        Ok(())
    }

    pub(super) fn note_acl_fences(
        &mut self,
        mirror: &Mirror,
        topics: Vec<TopicId>,
    ) -> Result<(), Refused> {
        for &id in &topics {
            if self.topic_of(mirror, id)?.state != MirrorState::Stopping {
                return Err(Refused::PromotionEnded);
            }
        }
        self.image.mirrors.change(&mirror.name, |it| {
            Arc::make_mut(&mut it.acl_fences).extend(topics);
        });
        Ok(())
    }

    pub(super) fn forget_acl_fence(&mut self, name: &str, id: TopicId) {
        self.image.mirrors.change(name, |mirror| {
            Arc::make_mut(&mut mirror.acl_fences).remove(&id);
        });
    }

    fn end_promotion(&mut self, mirror: &Mirror, result: PromotionState) {
        let mirrors = &mut self.image.mirrors;
        mirrors.change(&mirror.name, |mirror| mirror.end_promotion(result));
    }

    /// Rule 22. A pending reset stays, so the leader drops those records before it takes new ones.
    fn take_over(
        &mut self,
        mirror: &Mirror,
        id: TopicId,
        stopped: MirrorState,
    ) -> Result<(), Refused> {
        self.forget_acl_fence(&mirror.name, id);
        let clears_producers_below = self.image.ambiguous_producer_ids();
        self.image.mirrors.change_topic(id, |topic| {
            (topic.state, topic.failure) = (stopped, None);
            topic.failed_partitions.clear();
        });
        self.update_partitions_of(id, |_, partition| {
            // `MAX_RAISED_EPOCH` leaves room for this.
            let epoch = partition.leader_epoch.get().saturating_add(TAKEOVER_EPOCHS);
            let epoch = LeaderEpoch::new(epoch);
            partition.leader_epoch = epoch;
            partition.change_marks(|marks| {
                marks.is_mirror = false;
                marks.takeover = Some(Takeover {
                    epoch,
                    clears_producers_below,
                });
            });
        })
    }
}

fn running_promotion(mirror: &Mirror, id: u64) -> Result<&Promotion, Refused> {
    let running = mirror.running_promotion();
    running
        .filter(|promotion| promotion.id == id)
        .ok_or(Refused::PromotionEnded)
}

/// The texts may quote the source, and there may be one for each partition.
fn bounded(mut texts: Vec<String>) -> Vec<String> {
    if texts.len() > MAX_TEXTS {
        let left_out = texts.split_off(MAX_TEXTS - 1).len();
        texts.push(format!("and {left_out} more"));
    }
    let shortened = |text: &String| text.chars().take(MAX_TEXT_CHARS).collect();
    texts.iter().map(shortened).collect()
}
