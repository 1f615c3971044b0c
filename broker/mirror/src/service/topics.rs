//! Pauses, resumes, truncates and adopts the topics of a mirror.

use std::collections::BTreeSet;

use chronik_base::ids::{Offset, TopicId, TopicPartition};
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{
    LogReset, MirrorChange, MirrorCommand, MirrorPhase, MirrorState, PartitionChange,
    PartitionChangeKind, PartitionFailure,
};
use chronik_core::metadata::{Outcome, Topic};
use futures::FutureExt as _;
use tonic::Status;

use super::{MirrorRequest, MirrorService, ids_of, names_of, selection};
use crate::controller::topics::includes;
use crate::controller::{SyncError, connect};
use crate::findings::{explained, line, some_of};
use crate::proto::{self, Truncation};
use crate::source_admin::{SourceCluster, is_mirror_topic};

impl MirrorService {
    pub(super) async fn pause(
        &self,
        request: proto::PauseMirrorRequest,
    ) -> Result<Vec<String>, Status> {
        let selection = selection(request.topics)?;
        let current = self
            .begin("pause", &request.name, request.operator_epoch)
            .await?;
        current.check_active()?;
        let mut topics = current.select(&selection)?;
        topics.retain(|(_, it)| it.state != MirrorState::Paused);
        if selection.all && current.mirror.phase == MirrorPhase::Paused {
            return Ok(Vec::new());
        }
        if !request.dry_run {
            if selection.all {
                current.change(MirrorChange::SetPaused(true)).await?;
            } else if !topics.is_empty() {
                current
                    .change(MirrorChange::PauseTopics(ids_of(&topics)))
                    .await?;
            }
        }
        Ok(names_of(&topics))
    }

    pub(super) async fn resume(
        &self,
        request: proto::ResumeMirrorRequest,
    ) -> Result<Vec<String>, Status> {
        let selection = selection(request.topics)?;
        let current = self
            .begin("resume", &request.name, request.operator_epoch)
            .await?;
        current.check_active()?;
        let is_paused = current.mirror.phase == MirrorPhase::Paused;
        if is_paused && !selection.all {
            return Err(current.refused("the whole mirror is paused; resume all of it"));
        }
        let matcher = current.matcher()?;
        let selected = current.select(&selection)?.into_iter();
        let (included, excluded): (Vec<_>, Vec<_>) =
            selected.partition(|(it, _)| matcher.matches(&it.name));
        if !selection.all && !excluded.is_empty() {
            let names = some_of(names_of(&excluded));
            return Err(current.refused(format!(
                "it does not include {names}; see: chronik mirror alter"
            )));
        }
        let mut halted = included.clone();
        halted.retain(|(_, it)| it.state == MirrorState::Paused || it.has_failed());
        if !request.dry_run && !halted.is_empty() {
            current
                .change(MirrorChange::ResumeTopics(ids_of(&halted)))
                .await?;
        }
        if !request.dry_run && is_paused {
            current.change(MirrorChange::SetPaused(false)).await?;
        }
        Ok(names_of(if is_paused { &included } else { &halted }))
    }

    /// Mirroring rules 7 and 8. Checks all partitions before it changes one.
    pub(super) async fn truncate(
        &self,
        request: proto::TruncatePartitionsRequest,
    ) -> Result<Vec<String>, Status> {
        let current = self
            .begin(
                "truncate partitions of",
                &request.name,
                request.operator_epoch,
            )
            .await?;
        let mut diverged = Vec::new();
        for truncation in &request.partitions {
            diverged.extend(
                current
                    .diverged(truncation)?
                    .map(|(id, offset)| (id, offset, truncation)),
            );
        }
        diverged.sort_by_key(|(id, ..)| *id);
        diverged.dedup_by_key(|(id, ..)| *id);
        let topics: BTreeSet<TopicId> = diverged.iter().map(|(id, ..)| id.topic).collect();
        let leaders = self
            .nodes()
            .leader_reports(&current.image, &Vec::from_iter(topics))
            .await;
        let mut changes = Vec::new();
        for &(id, offset, truncation) in &diverged {
            let name = format!("{}-{}", truncation.topic, truncation.partition);
            let Some((leader, registration)) = leaders.get(&id).zip(current.image.partition(&id))
            else {
                let attempt = &current.attempt;
                return Err(Status::unavailable(format!(
                    "{attempt}: the leader of {name} does not answer; try again"
                )));
            };
            // Not the high watermark: that of a new leader may be below what was acknowledged.
            if leader.log_end > truncation.saved_end.max(offset.get()) {
                return Err(current.refused(format!(
                    "{name} has records up to offset {}, but only those below {} were saved; save them again when its replicas are in sync",
                    leader.log_end, truncation.saved_end
                )));
            }
            let is_tiered = current.image.has_tiered_records_around(&id, offset);
            if is_tiered && !request.copy_again {
                return Err(current.refused(format!(
                    "the divergent records of {name} are in tiered storage, so it has to be emptied and copied again; pass --copy-again"
                )));
            }
            // Each replica may have removed older values in favour of the dropped records.
            let settings = &self.context().settings;
            let config = settings.topic(&current.image, &truncation.topic);
            let is_compacted = config.cleanup_policy.iter().any(|it| it == "compact");
            let reset = if is_tiered || (is_compacted && !config.remote_storage_enable) {
                LogReset::RestartAt(Offset::FIRST)
            } else {
                LogReset::TruncateTo(offset)
            };
            changes.push(PartitionChange {
                partition: id,
                leader_epoch: registration.leader_epoch,
                kind: PartitionChangeKind::Reset {
                    reset,
                    missed_offsets: 0,
                },
            });
        }
        if !changes.is_empty()
            && let Outcome::Partitions(results) = current
                .propose(MirrorCommand::ChangePartitions(changes))
                .await?
            && let Some((why, (.., it))) = results
                .iter()
                .zip(&diverged)
                .find_map(|(result, it)| Some((result.err()?, it)))
        {
            return Err(current.refused(format!(
                "{}-{}: {why}; other partitions may be truncated",
                it.topic, it.partition
            )));
        }
        let names: BTreeSet<&String> = diverged.iter().map(|(.., it)| &it.topic).collect();
        Ok(names.into_iter().cloned().collect())
    }

    /// Mirroring rule 24.
    pub(super) async fn adopt(
        &self,
        request: proto::AdoptTopicsRequest,
    ) -> Result<proto::ChangedTopics, Status> {
        let selection = selection(request.topics)?;
        let current = self
            .begin("adopt topics for", &request.name, request.operator_epoch)
            .await?;
        current.check_active()?;
        let image = &current.image;
        let unreadable = |why: SyncError| current.refused(why);
        let source_admin = connect(self.context(), &self.nodes().options, &current.mirror)
            .await
            .map_err(unreadable)?;
        let source = source_admin
            .cluster(None)
            .await
            .map_err(|why| unreadable(why.into()))?;
        let matcher = current.matcher()?;

        let mut topics: Vec<&Topic> = Vec::new();
        if selection.all {
            let is_shared = |topic: &&Topic| {
                let original = source.topics.get(&*topic.name);
                original.is_some_and(|it| {
                    it.id == Some(topic.id) && includes(&matcher, &topic.name, it)
                })
            };
            topics.extend(image.topics().map(|it| &**it).filter(is_shared));
        }
        for name in &selection.names {
            let missing = || {
                Status::not_found(line(format!(
                    "{}: this cluster has no topic {name}",
                    current.attempt
                )))
            };
            topics.push(image.topic(name).ok_or_else(missing)?);
        }
        let is_adopted = |id| {
            image
                .mirror_topic(id)
                .is_some_and(|it| !it.is_stopped() && it.mirror == current.mirror.name)
        };
        topics.retain(|it| !is_adopted(it.id));

        let names: Vec<String> = topics.iter().map(|it| it.name.to_string()).collect();
        let described = source_admin
            .settings(&names)
            .await
            .map_err(|why| unreadable(why.into()))?;
        for topic in &topics {
            let objection = current.objection_to_adoption(topic, &source, &matcher).or_else(|| match &described[&*topic.name] {
                Ok(settings) => is_mirror_topic(settings).then(|| {
                    "it is still a mirror topic at the source, so neither cluster would take writes; promote it or fail it over there".to_owned()
                }),
                Err(why) => Some(explained(why)),
            });
            if let Some(why) = objection {
                return Err(current.refused(format!("topic {}: {why}", topic.name)));
            }
        }
        let accepts_loss = request.accept_loss;
        let notes = self
            .check_adoption_losses(&current, &source_admin, &topics, &described, accepts_loss)
            .boxed()
            .await?;
        if !request.dry_run && !topics.is_empty() {
            current
                .change(MirrorChange::AdoptTopics(
                    topics.iter().map(|it| it.id).collect(),
                ))
                .await?;
        }
        Ok(proto::ChangedTopics {
            topics: names,
            notes,
        })
    }
}

impl MirrorRequest<'_> {
    fn matcher(&self) -> Result<NameMatcher, Status> {
        NameMatcher::new(&self.mirror.spec.topics).map_err(|why| self.refused(line(why)))
    }

    /// The partition and the offset of a truncation. `None` if it has not failed, as when the request is
    /// repeated.
    fn diverged(
        &self,
        truncation: &Truncation,
    ) -> Result<Option<(TopicPartition, Offset)>, Status> {
        let name = line(format!("{}-{}", truncation.topic, truncation.partition));
        let found = self.image.topic(&truncation.topic).and_then(|topic| {
            let id = TopicPartition {
                topic: topic.id,
                partition: truncation.partition.try_into().ok()?,
            };
            let state = self.image.mirror_topic(topic.id)?;
            let is_ours = state.mirror == self.mirror.name && !state.is_stopped();
            (is_ours && self.image.partition(&id).is_some()).then_some((id, state))
        });
        let (id, state) = found.ok_or_else(|| {
            Status::not_found(format!("{}: it has no partition {name}", self.attempt))
        })?;
        match state.failed_partitions.get(&id.partition) {
            None => Ok(None),
            Some(PartitionFailure::Diverged(offset)) if offset.get() == truncation.offset => {
                Ok(Some((id, *offset)))
            }
            Some(failure) => Err(self.refused(format!(
                "{name} has not diverged at offset {}: {failure}",
                truncation.offset
            ))),
        }
    }

    fn objection_to_adoption(
        &self,
        topic: &Topic,
        source: &SourceCluster,
        matcher: &NameMatcher,
    ) -> Option<String> {
        let why = match source.topics.get(&*topic.name) {
            _ if self.image.is_mirror_topic(topic.id) => "it belongs to another mirror",
            None => "the source has no such topic, or the mirror's user may not describe it",
            Some(it) if !includes(matcher, &topic.name, it) => {
                "the mirror does not include it; see: chronik mirror alter"
            }
            Some(it) if it.id != Some(topic.id) => {
                "it has another id at the source; delete it here to have it copied"
            }
            Some(it) if it.partitions.len() < topic.partitions.len() => {
                "it has fewer partitions at the source; add them there"
            }
            Some(_) => return None,
        };
        Some(why.to_owned())
    }
}
