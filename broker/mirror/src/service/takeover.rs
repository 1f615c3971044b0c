//! Begins and cancels promotions, fails over, and promotes groups (mirroring rules 15, 21 and 22).

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{MirrorChange, MirrorPhase, MirrorState, MirrorTopic};
use chronik_core::metadata::{Capability, ClusterVersion, Topic};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::{MirrorRequest, MirrorService, ids_of, names_of, selection};
use crate::controller::acl_fence::{FinalFence, local_fences};
use crate::controller::promotion::{
    Gaps, Obstacle, PromotionCheck, known_obstacles, listed, producer_note,
};
use crate::controller::retention::Retention;
use crate::controller::topics::read_only_topics;
use crate::controller::{SyncError, acl_fence, connect};
use crate::findings::{OBSTACLE_SEPARATOR, line, some_joined, some_of};
use crate::{description, proto};

const DEFAULT_TIMEOUT: Duration = Duration::from_mins(1);
const MAX_TIMEOUT: Duration = Duration::from_hours(24);
const MAX_GROUPS: usize = 1000;
/// The longest string of Kafka's protocol.
const MAX_GROUP_ID_BYTES: usize = i16::MAX as usize;

impl MirrorRequest<'_> {
    fn stopping_topics(&self) -> Vec<(&Topic, &MirrorTopic)> {
        let mut topics = read_only_topics(&self.image, &self.mirror.name);
        topics.retain(|(_, it)| it.state == MirrorState::Stopping);
        topics
    }
}

/// The result of a dry run.
fn preview(gaps: Gaps) -> proto::Promotion {
    let Gaps {
        mut obstacles,
        notes,
    } = gaps;
    obstacles.sort();
    obstacles.dedup();
    let lasting = obstacles.partition_point(Obstacle::outlasts_fence);
    proto::Promotion {
        state: proto::PromotionState::Verifying.into(),
        obstacles: listed(&obstacles),
        lasting_obstacles: listed(&obstacles[..lasting]),
        notes,
        ..Default::default()
    }
}

impl MirrorService {
    pub(super) async fn promote(
        &self,
        request: proto::PromoteTopicsRequest,
    ) -> Result<proto::PromoteTopicsResponse, Status> {
        let selection = selection(request.topics)?;
        let timeout = match Duration::from_millis(request.timeout_ms) {
            Duration::ZERO => DEFAULT_TIMEOUT,
            timeout if timeout <= MAX_TIMEOUT => timeout,
            _ => {
                return Err(Status::invalid_argument(
                    "the timeout of a promotion is at most 24 hours",
                ));
            }
        };
        let current = self
            .begin("promote topics of", &request.name, request.operator_epoch)
            .await?;
        let mirror = &current.mirror;
        let topics = current.select(&selection)?;
        let respond = |promotion| proto::PromoteTopicsResponse {
            topics: names_of(&topics),
            promotion,
        };
        if topics.is_empty() && !(selection.all && mirror.is_active()) {
            return Ok(respond(None));
        }
        current.check_active()?;
        if mirror.phase == MirrorPhase::Paused {
            return Err(current.refused("it is paused; resume it, or fail over"));
        }
        if request.accept_loss && !current.image.supports(Capability::MirrorLosses) {
            return Err(current.refused(format!(
                "accepting a loss needs cluster version {}; see: chronik cluster upgrade",
                Capability::MirrorLosses.since()
            )));
        }
        let wants_final_fence = request.fence_at_end && !request.fence_with_acl;
        let fences_at_end =
            wants_final_fence && current.image.supports(Capability::MirrorProtection);
        if let Some(running) = mirror.running_promotion().filter(|_| !request.dry_run) {
            let is_repeated = running.ends_mirror == selection.all
                && running.fences_with_acl == request.fence_with_acl
                && running.fences_at_end == fences_at_end
                && running.accepts_loss == request.accept_loss
                && (selection.all || ids_of(&topics) == ids_of(&current.stopping_topics()));
            if is_repeated {
                return Ok(respond(Some(description::promotion(running, Vec::new()))));
            }
            return Err(Status::aborted(format!(
                "{}: another promotion is running; wait for its end; see: chronik mirror describe {}",
                current.attempt, mirror.name
            )));
        }

        let mut obstacles: Vec<_> = topics
            .iter()
            .flat_map(|(topic, it)| known_obstacles(topic, it))
            .collect();
        if request.fence_with_acl {
            obstacles.extend(
                self.objections_to_fence(&current, &topics)
                    .await
                    .into_iter()
                    .map(Obstacle::Final),
            );
        }
        if request.dry_run {
            let mut gaps = self
                .present_gaps(&current, &topics, selection.all, request.accept_loss)
                .await;
            gaps.obstacles.extend(obstacles);
            if wants_final_fence {
                gaps.notes
                    .extend(Box::pin(self.unfenced(&current, &topics)).await);
            }
            return Ok(respond(Some(preview(gaps))));
        }
        if !obstacles.is_empty() {
            return Err(
                current.refused(some_joined(obstacles.iter().map(line), OBSTACLE_SEPARATOR))
            );
        }
        current
            .change(MirrorChange::BeginPromotion {
                topics: ids_of(&topics),
                deadline_ms: self.context().clock.wall_ms() + timeout.as_millis() as i64,
                ends_mirror: selection.all,
                fences_with_acl: request.fence_with_acl,
                fences_at_end,
                accepts_loss: request.accept_loss,
            })
            .await?;
        let image = self.context().metadata.image();
        let begun = image
            .mirror(&mirror.name)
            .and_then(|it| it.promotion.as_ref());
        let begun = begun.ok_or_else(|| {
            Status::aborted(format!("{}: it was deleted meanwhile", current.attempt))
        })?;
        Ok(respond(Some(description::promotion(begun, Vec::new()))))
    }

    async fn objections_to_fence(
        &self,
        current: &MirrorRequest<'_>,
        topics: &[(&Topic, &MirrorTopic)],
    ) -> Vec<String> {
        let topics: Vec<&Topic> = topics.iter().map(|(it, _)| *it).collect();
        match connect(self.context(), &self.nodes().options, &current.mirror).await {
            Ok(source_admin) => {
                acl_fence::objections(&source_admin, &current.mirror, &topics).await
            }
            Err(why) => vec![format!("the source can't be fenced: {why}")],
        }
    }

    /// The note about the topics that the fence at the end of a promotion would not cover.
    async fn unfenced(
        &self,
        current: &MirrorRequest<'_>,
        topics: &[(&Topic, &MirrorTopic)],
    ) -> Option<String> {
        let topics: Vec<&Topic> = topics.iter().map(|(it, _)| *it).collect();
        if !current.image.supports(Capability::MirrorProtection) {
            let needed = Capability::MirrorProtection.since();
            let why = format!("before cluster version {needed} only --fence acl fences it");
            return FinalFence::impossible(&topics, &why).note;
        }
        let plan = async {
            let source_admin =
                connect(self.context(), &self.nodes().options, &current.mirror).await?;
            Ok::<_, SyncError>(FinalFence::plan(&source_admin, &current.mirror, &topics).await?)
        };
        match plan.await {
            Ok(fence) => fence.note,
            Err(why) => Some(line(format!(
                "it is not known whether the source can be fenced: {why}"
            ))),
        }
    }

    async fn present_gaps(
        &self,
        current: &MirrorRequest<'_>,
        topics: &[(&Topic, &MirrorTopic)],
        ends_mirror: bool,
        accepts_loss: bool,
    ) -> Gaps {
        let examine = async {
            let source_admin =
                connect(self.context(), &self.nodes().options, &current.mirror).await?;
            let check = PromotionCheck {
                nodes: self.nodes(),
                source_admin: &source_admin,
                image: &current.image,
                mirror: &current.mirror,
                topics,
                ends_mirror,
                accepts_loss,
            };
            Box::pin(check.dry_run()).await
        };
        examine.await.unwrap_or_else(|why| Gaps {
            obstacles: vec![Obstacle::Final(format!(
                "the promotion can't be verified: {why}"
            ))],
            notes: Vec::new(),
        })
    }

    pub(super) async fn cancel(
        &self,
        request: proto::CancelPromotionRequest,
    ) -> Result<Vec<String>, Status> {
        let current = self
            .begin(
                "cancel the promotion of",
                &request.name,
                request.operator_epoch,
            )
            .await?;
        if let Some(running) = current.mirror.running_promotion() {
            let (promotion, obstacles) = (running.id, Vec::new());
            current
                .change(MirrorChange::AbortPromotion {
                    promotion,
                    obstacles,
                })
                .await?;
        }
        Ok(names_of(&current.stopping_topics()))
    }

    /// Never asks the source, and waits only briefly for the lag that the leaders know.
    pub(super) async fn fail_over(
        &self,
        request: proto::FailOverTopicsRequest,
    ) -> Result<proto::FailOverTopicsResponse, Status> {
        let selection = selection(request.topics)?;
        let current = self
            .begin("fail over", &request.name, request.operator_epoch)
            .await?;
        let selected = current.select(&selection)?;
        if selected.is_empty() && !(selection.all && current.mirror.is_active()) {
            return Ok(proto::FailOverTopicsResponse::default());
        }
        let describe_request = proto::DescribeMirrorsRequest {
            name: request.name,
            ..Default::default()
        };
        let limit = self.nodes().options.peer_timeout / 4;
        let described =
            description::describe(self.nodes(), &current.image, &describe_request, limit).await?;
        if !request.dry_run {
            let topics = (!selection.all).then(|| ids_of(&selected));
            let at_ms = self.context().clock.wall_ms();
            current
                .change(MirrorChange::FailOver { topics, at_ms })
                .await?;
        }
        let names: BTreeSet<String> = names_of(&selected).into_iter().collect();
        let topics = described.mirrors.into_iter().flat_map(|it| it.topics);
        Ok(proto::FailOverTopicsResponse {
            topics: topics.filter(|it| names.contains(&it.name)).collect(),
            notes: (self
                .retention_note(&current, &selected, request.dry_run)
                .into_iter())
            .chain(producer_note(&current.image))
            .chain(local_fences(
                &current.image,
                names.iter().map(String::as_str),
            ))
            .collect(),
        })
    }

    /// A failover may start a retention that the source no longer had (rule 9).
    fn retention_note(
        &self,
        current: &MirrorRequest<'_>,
        topics: &[(&Topic, &MirrorTopic)],
        dry_run: bool,
    ) -> Option<String> {
        let names = topics.iter().map(|(it, _)| &*it.name);
        let limited = some_of(names.filter(|name| {
            Retention::of(&self.context().settings.topic(&current.image, name)).is_limited()
        }));
        let are_paused = !topics
            .iter()
            .any(|(it, _)| current.image.follows_source(it.id));
        let advice = retention_advice(dry_run, are_paused, current.image.cluster_version());
        (!limited.is_empty()).then(|| {
            format!(
                "a failover starts the retention of {limited} again, with the settings that were last copied; to keep older records, {advice}"
            )
        })
    }

    pub(super) async fn promote_each_group(
        &self,
        request: proto::PromoteGroupsRequest,
    ) -> Result<(), Status> {
        let is_valid = |group: &String| (1..=MAX_GROUP_ID_BYTES).contains(&group.len());
        if request.groups.len() > MAX_GROUPS || !request.groups.iter().all(is_valid) {
            return Err(Status::invalid_argument(format!(
                "name at most {MAX_GROUPS} groups, each with 1 to {MAX_GROUP_ID_BYTES} bytes"
            )));
        }
        let current = self
            .begin("promote groups of", &request.name, request.operator_epoch)
            .await?;
        let matcher = NameMatcher::new(&current.mirror.spec.groups)
            .map_err(|why| current.refused(line(why)))?;
        if let Some(group) = request.groups.iter().find(|it| !matcher.matches(it)) {
            return Err(Status::not_found(line(format!(
                "{}: it does not include group {group}",
                current.attempt
            ))));
        }
        // It holds back no group any more.
        if !current.mirror.is_active() {
            return Ok(());
        }
        let options = &self.nodes().options;
        let deadline = Instant::now() + options.source_timeout;
        for group in &request.groups {
            while let Err(why) = self.nodes().promote_group(&request.name, group).await {
                if why.code() != Code::Unavailable || Instant::now() >= deadline {
                    let message = line(format!(
                        "{}: group {group}: {}",
                        current.attempt,
                        why.message()
                    ));
                    return Err(Status::new(why.code(), message));
                }
                sleep(options.verify_interval).await;
            }
        }
        Ok(())
    }
}

fn retention_advice(dry_run: bool, are_paused: bool, version: ClusterVersion) -> String {
    let raise = "raise retention.ms or retention.bytes here";
    if !dry_run {
        format!("{raise} now")
    } else if !version.supports(Capability::MirrorLosses) {
        let needed = Capability::MirrorLosses.since();
        format!("{raise} right afterwards; doing that first needs cluster version {needed}")
    } else if are_paused {
        format!("first {raise}")
    } else {
        format!("first pause the topic, and {raise}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirror_rule_9_the_advice_of_a_failover_can_be_followed_when_it_is_given() {
        let (old, new) = (ClusterVersion::OPERATIONS, ClusterVersion::INTEGRITY);
        assert!(retention_advice(true, false, new).starts_with("first pause"));
        assert!(retention_advice(true, true, new).starts_with("first raise"));
        assert!(retention_advice(true, false, old).ends_with("needs cluster version 5"));
        for version in [old, new] {
            assert!(retention_advice(false, false, version).ends_with("here now"));
        }
    }
}
