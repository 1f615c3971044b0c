//! Restores in a cluster that runs: of a single topic, past lost objects, and of the right to the prefix.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_base::io::printable::escape;
use chronik_coordinator::OFFSETS_TOPIC;
use chronik_coordinator::group::TopicOffsets;
use chronik_core::metadata::audit::Requester;
use chronik_core::metadata::topic_names::SCHEMAS_TOPIC;
use chronik_core::metadata::{BackupId, Capability, Command, Image, Refused, RestoreCommand};
use chronik_remote::recovery::{LOST_IN_RESTORE, MANIFEST_LOST_IN_RESTORE, Recovery};
use chronik_remote::restore::{self, BackedUpTopic, ReclaimRequest};
use futures::TryStreamExt as _;
use tonic::Status;

use super::backups::{audit, describe_backup};
use super::proto;
use super::refusal::{invalid, refusal};
use super::service::AdminService;
use super::topics::{check_not_kept, check_not_mirrored, check_topic_name};

/// What the offsets of groups may take of a response, which has at most 4 MiB.
const MAX_OFFSETS_BYTES: usize = 3 << 20;
/// The most that such an offset needs beside its group's name.
const OFFSET_BYTES: usize = 28;

fn failed(attempt: &str, why: impl std::fmt::Display) -> Status {
    Status::failed_precondition(format!("{attempt}: {why}"))
}

impl AdminService {
    pub(super) async fn reclaim(
        &self,
        requester: &Requester,
        request: proto::ReclaimPrefixRequest,
    ) -> Result<proto::ReclaimPrefixResponse, Status> {
        const ATTEMPT: &str = "take the prefix back";
        let storage = self.storage(ATTEMPT)?;
        self.catch_up(ATTEMPT).await?;
        audit(requester, "requested the prefix back");
        let request = ReclaimRequest {
            force: request.force,
            accept_loss: request.accept_loss,
        };
        let id = storage.remote.context.rng.uuid();
        let timeline = restore::reclaim(storage.backups.context(), request, id).await;
        let timeline = timeline.map_err(|why| failed(ATTEMPT, why))?;
        let backup = self.take_backup(requester, proto::CreateBackupRequest::default());
        let backup = backup.await.map_err(|status| {
            let why = status.message();
            let message = format!(
                "the prefix is this cluster's again, but `latest` is not until it has taken a backup: {why}"
            );
            Status::new(status.code(), message)
        })?;
        Ok(proto::ReclaimPrefixResponse {
            timeline: timeline.get(),
            backup: Some(backup),
        })
    }

    pub(super) async fn begin_topic_restore(
        &self,
        requester: &Requester,
        request: proto::RestoreTopicRequest,
    ) -> Result<proto::RestoreTopicResponse, Status> {
        let attempt = &format!("restore topic {}", escape(&request.topic));
        let name = request.new_name.as_ref().unwrap_or(&request.topic);
        check_topic_name(attempt, &request.topic)?;
        check_topic_name(attempt, name)?;
        if request.replication_factor == Some(0) {
            return Err(invalid(attempt, "a partition needs at least 1 replica"));
        }
        let remote = &self.storage(attempt)?.remote;
        let image = self.latest_image(attempt, None).await?;
        let wanted = request.backup.as_deref();
        let wanted = wanted
            .map(|it| backup_id(attempt, &image, it))
            .transpose()?;
        if name != &request.topic {
            check_not_kept(attempt, &self.options.settings, &image, name)?;
        }
        check_can_restore(attempt, &image, name)?;
        let owner = remote.ownership.check().await;
        owner.map_err(|why| failed(attempt, why))?;

        let found =
            BackedUpTopic::find(&remote.context.store, &image, &request.topic, wanted).await;
        let found = found.map_err(|why| failed(attempt, why))?;
        let logs = found.logs();
        let is_uploaded = logs.iter().any(|(_, log)| log.manifest.is_some());
        if !is_uploaded && !remote.context.is_backup_enabled() {
            let why = "the backup has none of its records, and chronik.backup.enable is false";
            return Err(failed(attempt, why));
        }
        let mut configs = found.settings(&self.options.settings.layers(&image));
        configs.extend(request.configs);
        let replicas = request.replication_factor;
        let topic = proto::ApplyTopicRequest {
            topic: name.clone(),
            partitions: Some(found.topic.partitions.len() as u32),
            replication_factor: replicas.or(Some(found.topic.replication_factor() as u32)),
            configs: configs.into_iter().collect(),
            ..proto::ApplyTopicRequest::default()
        };
        let mut backup = describe_backup(&found.backup);
        backup.behind.retain(|it| it.topic == request.topic);
        backup.topics_not_copied.retain(|it| *it == request.topic);
        let (id, check) = (found.backup.header.id, image.backup_check());
        let mut response = proto::RestoreTopicResponse {
            topic: name.clone(),
            backup: Some(backup),
            partitions: found.topic.partitions.len() as u32,
            bytes: logs.iter().map(|(_, log)| log.bytes).sum(),
            configs: topic.configs.clone(),
            group_offsets: Vec::new(),
            is_backup_damaged: check.is_some_and(|it| it.damaged.contains(&id)),
            offsets: found.offsets(),
            longer_backup: found.longer.as_ref().map(|it| proto::LongerBackup {
                name: it.id.to_string(),
                offsets: it.offsets(),
            }),
        };
        if request.group_offsets {
            let offsets = group_offsets(&remote.recovery, &found).await;
            response.group_offsets = offsets.map_err(|why| {
                failed(attempt, format!("cannot read the offsets of groups: {why}"))
            })?;
        }
        let topic = self.plan_new_topic(attempt, self.image(), topic).await?;
        audit(
            requester,
            &format!("requested topic {name} from backup {id}"),
        );
        let command = Command::Restore(found.command(topic));
        self.propose(attempt, None, command).await?;
        Ok(response)
    }

    pub(super) async fn topic_restore(
        &self,
        request: proto::DescribeTopicRestoreRequest,
    ) -> Result<proto::TopicRestore, Status> {
        let name = request.topic.as_str();
        let attempt = &format!("describe the restore of topic {}", escape(name));
        let image = self.latest_image(attempt, None).await?;
        let topic = image.topic(name);
        let topic = topic.ok_or_else(|| refusal(attempt, Refused::UnknownTopic))?;
        let left = topic
            .indexed()
            .filter(|(id, _)| image.is_being_restored(id));
        let partitions_left = left.count() as u32;
        let nodes = self.object_storage().await.unwrap_or_default().nodes;
        let is_of_topic = |message: &String| {
            let partition = message
                .strip_prefix("cannot load ")
                .and_then(|it| it.split_once(": "));
            let topic = partition.and_then(|(partition, _)| partition.rsplit_once('-'));
            topic.is_some_and(|(topic, _)| topic == name)
        };
        let problems: Vec<String> = nodes
            .into_iter()
            .map(|it| it.message)
            .filter(is_of_topic)
            .collect();
        // A node's message may be from before the permission to skip.
        let waits_at = |remedy: &str, skips: fn(&Image, &TopicPartition) -> bool| {
            let mut partitions = topic.indexed();
            partitions.any(|(id, _)| image.is_being_restored(&id) && !skips(&image, &id))
                && problems.iter().any(|it| it.ends_with(remedy))
        };
        let has_lost_objects = waits_at(LOST_IN_RESTORE, Image::skips_lost_objects)
            || waits_at(MANIFEST_LOST_IN_RESTORE, Image::skips_lost_manifest);
        let mut losses = None;
        if request.count_losses_ms > 0 {
            let recovery = &self.storage(attempt)?.remote.recovery;
            let limit = Duration::from_millis(request.count_losses_ms.into());
            let found = Box::pin(recovery.count_losses(&image, topic, limit)).await;
            losses = Some(proto::RestoreLosses {
                offsets: found.offsets,
                offsets_without_manifest: found.offsets_without_manifest,
                unfinished: found.unfinished,
            });
        }
        Ok(proto::TopicRestore {
            partitions_left,
            problems,
            has_lost_objects,
            losses,
        })
    }

    pub(super) async fn skip_lost(
        &self,
        requester: &Requester,
        request: &proto::SkipLostObjectsRequest,
    ) -> Result<(), Status> {
        let name = request.topic.as_str();
        let attempt = &format!("skip the lost objects of topic {}", escape(name));
        let image = self.latest_image(attempt, None).await?;
        let topic = image.topic(name);
        let topic = topic.ok_or_else(|| refusal(attempt, Refused::UnknownTopic))?;
        if !topic.indexed().any(|(id, _)| image.is_being_restored(&id)) {
            return Err(failed(attempt, "none of its partitions is being restored"));
        }
        let (command, more) = if request.whole_partitions {
            (
                RestoreCommand::SkipLostManifests(topic.id),
                " and whole partitions",
            )
        } else {
            (RestoreCommand::SkipLost(topic.id), "")
        };
        audit(
            requester,
            &format!("let the restore of topic {name} skip lost objects{more}"),
        );
        let command = Command::Restore(command);
        self.propose(attempt, None, command).await.map(drop)
    }
}

fn backup_id(attempt: &str, image: &Image, name: &str) -> Result<BackupId, Status> {
    if name != "latest" {
        return name
            .parse::<BackupId>()
            .map_err(|why| invalid(attempt, why));
    }
    let last = image.last_backup().map(|it| it.id);
    last.ok_or_else(|| failed(attempt, "this cluster has taken no backup yet"))
}

fn check_can_restore(attempt: &str, image: &Image, name: &str) -> Result<(), Status> {
    if !image.supports(Capability::TopicRestore) {
        return Err(refusal(attempt, Refused::ClusterVersionTooOld));
    }
    if image.topic(name).is_some() {
        let order = if name == SCHEMAS_TOPIC {
            " while the schema registry is off, and turn that on only after the restore, or it gives out old ids again"
        } else {
            ""
        };
        return Err(Status::already_exists(format!(
            "{attempt}: a topic {name} exists; choose another name with --as, or delete that topic{order}"
        )));
    }
    check_not_mirrored(attempt, image, name)
}

/// The offsets that groups had in the topic at the time of the backup.
async fn group_offsets(
    recovery: &Recovery,
    found: &BackedUpTopic,
) -> Result<Vec<proto::RestoredGroupOffset>, String> {
    let (image, topic) = (&found.backup.image, &found.topic);
    let partitions = image
        .topic(OFFSETS_TOPIC)
        .into_iter()
        .flat_map(|it| it.indexed());
    let logs = partitions.filter_map(|(id, _)| Some((id, *image.remote_log(&id)?)));
    let logs: Vec<_> = logs.collect();
    let (mut all, mut bytes) = (Vec::new(), 0);
    for (id, log) in logs {
        let mut offsets = TopicOffsets::new(Arc::clone(&topic.name), topic.id);
        let mut pieces = recovery
            .read(id, &log)
            .await
            .map_err(|why| why.to_string())?;
        while let Some(batches) = pieces.try_next().await.map_err(|why| why.to_string())? {
            offsets.replay(&batches).map_err(|why| why.to_string())?;
        }
        for (group, partition, offset) in offsets.into_offsets() {
            bytes += group.len() + OFFSET_BYTES;
            if bytes > MAX_OFFSETS_BYTES {
                return Err("there are too many for one response".to_owned());
            }
            all.push(proto::RestoredGroupOffset {
                group: group.to_string(),
                partition,
                offset,
            });
        }
    }
    Ok(all)
}
