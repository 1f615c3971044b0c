//! Verifies a promotion, and completes or refuses it (mirroring rules 20 and 21). A new Raft leader
//! begins the verification again, with the same deadline.

mod check;
mod gaps;
mod obstacle;
#[cfg(test)]
mod tests;
mod verifier;

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_client::admin::create_acls;
use chronik_core::metadata::mirror::{
    Mirror, MirrorChange, MirrorState, MirrorTopic, Promotion, PromotionState,
};
use chronik_core::metadata::{Image, Topic};
use futures::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::check::PromotionCheck;
pub(crate) use self::gaps::Gaps;
pub(crate) use self::obstacle::{Obstacle, listed};
pub(crate) use self::verifier::known_obstacles;
use self::verifier::{Observation, Verifier};
use super::acl_fence::{fence_of, leftovers};
use super::report::SyncTask;
use super::topics::read_only_topics;
use super::worker::{SyncError, Worker};
use crate::findings::{error, explained, line, some_of};
use crate::groups::ExcludedGroups;
use crate::proto::Severity;

/// What users should know about producers after a promotion or a failover (rule 19).
pub(crate) fn producer_note(image: &Image) -> Option<String> {
    let below = image.ambiguous_producer_ids()?;
    Some(format!(
        "the state of producer ids below {below} is cleared, because this cluster has given them out too; restart the producers that move here with such an id, or they may write their last batches twice; two producers with one id in one partition may get errors, and write records twice or out of order, and a batch that equals a recent one of the other producer is stored only once"
    ))
}

/// One leader's verification of one promotion.
struct Attempt<'a> {
    promotion: &'a Promotion,
    excluded: &'a ExcludedGroups,
    verifier: Verifier,
    /// Whether the copy was once seen without gaps.
    has_checked_gaps: bool,
    needs_fence: bool,
    /// When producers were last looked up. That takes too long for each round.
    named_at: Option<Instant>,
}

/// How a round of the verification has ended.
enum Round {
    Promoted,
    Blocked(Vec<Obstacle>),
    /// The obstacles that were last reported are better than those of this round.
    StillBlocked,
}

impl Worker {
    pub(super) async fn follow_promotions(&self) {
        loop {
            let (image, mirror) = self
                .wait_until(|image, it| {
                    it.running_promotion().is_some() || !leftovers(image, it).is_empty()
                })
                .await;
            let running = mirror.running_promotion().map(|it| it.id);
            let work = async {
                match mirror.running_promotion() {
                    Some(promotion) => self.decide(promotion).await,
                    None => self.lift_fences(&image, &mirror).await,
                }
            };
            tokio::select! {
                biased;
                (_, now) = self.wait_until(|_, it| it.running_promotion().map(|it| it.id) != running) => {
                    self.log_result(&now);
                }
                () = work => {}
            }
        }
    }

    fn log_result(&self, now: &Mirror) {
        let mirror = &*self.name;
        match now.promotion.as_ref().map(|it| &it.state) {
            Some(PromotionState::Promoted { .. }) => {
                tracing::info!(mirror, "promoted mirror topics");
            }
            Some(PromotionState::Refused { obstacles }) => {
                tracing::warn!(
                    mirror,
                    obstacles = some_of(obstacles),
                    "refused a promotion"
                );
            }
            Some(PromotionState::Cancelled) => tracing::info!(mirror, "a promotion was cancelled"),
            Some(PromotionState::Verifying) | None => {}
        }
    }

    async fn lift_fences(&self, image: &Image, mirror: &Mirror) {
        match self.remove_fences(image, mirror).await {
            Ok(()) => self.report_findings(SyncTask::Fence, Vec::new()),
            Err(why) => {
                let finding = error("source", format!("the fence can't be removed: {why}"));
                self.report_findings(SyncTask::Fence, vec![finding]);
                sleep(self.options().topics_interval).await;
            }
        }
    }

    /// Completes or refuses the promotion, and then waits to be dropped.
    async fn decide(&self, promotion: &Promotion) {
        let unverified = "the source and the partitions' leaders have not answered yet";
        self.report_obstacles(promotion, &[Obstacle::Other(unverified.to_owned())]);
        let left_ms = promotion
            .deadline_ms
            .saturating_sub(self.context().clock.wall_ms());
        let left = Duration::from_millis(left_ms.max(0) as u64);
        if !timeout(left, Box::pin(self.verify(promotion)))
            .await
            .unwrap_or(false)
        {
            let obstacles = self.report.lock().obstacles.clone();
            let refusal = MirrorChange::AbortPromotion {
                promotion: promotion.id,
                obstacles,
            };
            while let Err(error) = self.change(refusal.clone()).await {
                tracing::debug!(mirror = &*self.name, %error, "could not refuse a promotion yet");
                sleep(self.options().verify_interval).await;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Returns whether the topics were promoted. If not, an obstacle is final.
    async fn verify(&self, promotion: &Promotion) -> bool {
        let excluded = ExcludedGroups::default();
        // Writers may be waiting, so the search gets only the time that the rounds take anyway.
        let search = async {
            let (image, mirror) = self.wait_until(|_, _| true).await;
            let topics = self.topics_to_promote(&image, promotion).into_iter();
            let topics: BTreeSet<String> = topics.map(|(it, _)| it.name.to_string()).collect();
            excluded.search(self.context(), &mirror, &topics).await;
            std::future::pending::<bool>().await
        };
        tokio::select! {
            biased;
            never = search.boxed() => never,
            is_promoted = self.run_rounds(promotion, &excluded).boxed() => is_promoted,
        }
    }

    fn topics_to_promote<'a>(
        &self,
        image: &'a Image,
        promotion: &Promotion,
    ) -> Vec<(&'a Topic, &'a MirrorTopic)> {
        let mut topics = read_only_topics(image, &self.name);
        topics.retain(|(_, it)| promotion.ends_mirror || it.state == MirrorState::Stopping);
        topics
    }

    async fn run_rounds(&self, promotion: &Promotion, excluded: &ExcludedGroups) -> bool {
        let mut attempt = Attempt {
            promotion,
            excluded,
            verifier: Verifier::new(self.options().stable_end_time),
            has_checked_gaps: false,
            needs_fence: promotion.fences_with_acl,
            named_at: None,
        };
        loop {
            let obstacles = match self.round(&mut attempt).await {
                Ok(Round::Promoted) => return true,
                Ok(Round::Blocked(obstacles)) => obstacles,
                Ok(Round::StillBlocked) => Vec::new(),
                Err(why) => vec![Obstacle::Other(format!(
                    "the promotion can't be verified: {why}"
                ))],
            };
            if !obstacles.is_empty() {
                self.report_obstacles(promotion, &obstacles);
            }
            if obstacles.iter().any(Obstacle::is_final) {
                return false;
            }
            sleep(self.options().verify_interval).await;
        }
    }

    fn report_obstacles(&self, promotion: &Promotion, obstacles: &[Obstacle]) {
        let mut report = self.report.lock();
        (report.promotion, report.obstacles) = (promotion.id, listed(obstacles));
    }

    async fn round(&self, attempt: &mut Attempt<'_>) -> Result<Round, SyncError> {
        let (image, mirror) = self.wait_until(|_, _| true).await;
        let topics = self.topics_to_promote(&image, attempt.promotion);
        let mut known: Vec<_> = topics
            .iter()
            .flat_map(|(topic, it)| known_obstacles(topic, it))
            .collect();
        if attempt.promotion.fences_with_acl {
            let unfenced = topics
                .iter()
                .filter(|(it, _)| !mirror.acl_fences.contains(&it.id));
            known.extend(unfenced.map(|(it, _)| {
                Obstacle::Final(format!(
                    "topic {} has appeared during the promotion, and is not fenced; promote again",
                    it.name
                ))
            }));
        }
        if !known.is_empty() {
            return Ok(Round::Blocked(known));
        }
        let source_admin = self.source_admin(&mirror).await?;
        let check = PromotionCheck {
            nodes: &self.nodes,
            source_admin: &source_admin,
            image: &image,
            mirror: &mirror,
            topics: &topics,
            ends_mirror: attempt.promotion.ends_mirror,
            accepts_loss: attempt.promotion.accepts_loss,
        };
        // No writer is stopped, or waited for, while the promotion could not succeed anyway.
        if !attempt.has_checked_gaps {
            let seen = check.observe().boxed().await?;
            let obstacles = check.gaps(&seen).boxed().await.obstacles;
            if !obstacles.is_empty() {
                return Ok(self.back_off(attempt.promotion, obstacles).await);
            }
            attempt.has_checked_gaps = true;
        }
        if attempt.needs_fence {
            let fences: Vec<_> = topics.iter().map(|(it, _)| fence_of(&it.name)).collect();
            let creation = Box::pin(create_acls(source_admin.client(), &fences));
            match source_admin.in_time("CreateAcls", creation).await {
                Ok(()) => attempt.needs_fence = false,
                Err(why) if why.is_retriable() => return Err(why.into()),
                Err(why) => {
                    let obstacle =
                        Obstacle::Final(format!("the source can't be fenced: {}", explained(&why)));
                    return Ok(Round::Blocked(vec![obstacle]));
                }
            }
        }
        let seen = check.observe().await?;
        let lost = check.lost_topics(&seen.source).await;
        if !lost.is_empty() {
            return Ok(Round::Blocked(lost));
        }
        if let Err(mut obstacles) = attempt.verifier.judge(&topics, &seen) {
            if matches!(
                obstacles[0],
                Obstacle::Writer { .. } | Obstacle::OpenTransaction { .. }
            ) {
                if attempt
                    .named_at
                    .is_some_and(|at| at.elapsed() < self.options().stable_end_time / 5)
                {
                    return Ok(Round::StillBlocked);
                }
                check.name_producers(&seen.source, &mut obstacles).await;
                attempt.named_at = Some(Instant::now());
            }
            return Ok(Round::Blocked(obstacles));
        }

        self.conclude(attempt, &check, &seen).boxed().await
    }

    /// The steps that follow when the logs have ended at the same offsets for long enough.
    async fn conclude(
        &self,
        attempt: &mut Attempt<'_>,
        check: &PromotionCheck<'_>,
        seen: &Observation,
    ) -> Result<Round, SyncError> {
        let copy = async {
            let obstacles = self.copy_once_more(check).await;
            if obstacles.is_empty() {
                return check.gaps(seen).await;
            }
            let notes = Vec::new();
            Gaps { obstacles, notes }
        };
        let (gaps, left_behind, diverged) = tokio::join!(
            biased;
            Box::pin(copy),
            Box::pin(check.left_behind(&seen.source)),
            Box::pin(check.divergences(seen)),
        );
        let obstacles = [gaps.obstacles, left_behind?, diverged].concat();
        if !obstacles.is_empty() {
            return Ok(self.back_off(attempt.promotion, obstacles).await);
        }
        self.complete(attempt, check, gaps.notes).await
    }

    /// Ends a round whose steps are too much work for the source to repeat them at once.
    async fn back_off(&self, promotion: &Promotion, mut obstacles: Vec<Obstacle>) -> Round {
        if obstacles.iter().any(Obstacle::is_final) {
            obstacles.sort();
            return Round::Blocked(obstacles);
        }
        self.report_obstacles(promotion, &obstacles);
        sleep(self.options().stable_end_time / 10).await;
        Round::StillBlocked
    }

    /// Copies settings, ACLs, quotas and offsets. Returns what could not be copied.
    async fn copy_once_more(&self, check: &PromotionCheck<'_>) -> Vec<Obstacle> {
        let (settings, security, groups) = tokio::join!(
            biased;
            self.sync_settings(check.source_admin, check.topics),
            self.sync_security(check.mirror),
            self.nodes.sync_groups(check.mirror),
        );
        let mut obstacles = Vec::new();
        match settings {
            Ok(findings) => {
                let errors = findings
                    .iter()
                    .filter(|it| it.severity() == Severity::Error);
                obstacles.extend(errors.map(|it| format!("{}: {}", it.subject, it.message)));
            }
            Err(why) => obstacles.push(format!("the topics' settings are not copied: {why}")),
        }
        obstacles.extend(
            security
                .err()
                .map(|why| format!("the ACLs and quotas are not copied: {why}")),
        );
        obstacles.extend(
            groups
                .err()
                .map(|why| format!("the groups' offsets are not copied: {why}")),
        );
        obstacles.into_iter().map(Obstacle::Other).collect()
    }

    /// Fences the source, looks at it a last time, and proposes the promotion while that is fresh.
    async fn complete(
        &self,
        attempt: &mut Attempt<'_>,
        check: &PromotionCheck<'_>,
        mut notes: Vec<String>,
    ) -> Result<Round, SyncError> {
        let mut fenced: Vec<&Topic> = check.topics.iter().map(|(it, _)| *it).collect();
        if attempt.promotion.fences_at_end {
            // Only now, so that a promotion that was begun too early stops no producer.
            let fence = self.fence_where_possible(check.source_admin, check.mirror, &fenced);
            let fence = Box::pin(fence).await?;
            notes.extend(fence.note);
            fenced = fence.topics;
            if !fenced.is_empty() {
                // The source's brokers learn of an ACL one by one.
                sleep(self.options().stable_end_time / 5).await;
            }
        } else if !attempt.promotion.fences_with_acl {
            fenced.clear();
        }
        let seen = check.observe().await?;
        let topics = match attempt.verifier.judge(check.topics, &seen) {
            Ok(topics) => topics,
            Err(obstacles) => return Ok(Round::Blocked(obstacles)),
        };
        let options = self.options();
        if seen.asked_at.elapsed() > options.stable_end_time.max(options.peer_timeout) {
            let why = "the source answers too slowly to show that its log ends stand still";
            return Ok(Round::Blocked(vec![Obstacle::Other(why.to_owned())]));
        }
        if !topics.is_empty() {
            notes.extend(attempt.excluded.note());
            notes.extend(producer_note(check.image));
        }
        if !fenced.is_empty() {
            let names = some_of(fenced.iter().map(|it| &it.name));
            notes.push(line(format!(
                "the source keeps the ACLs that deny everyone Write on {names}"
            )));
        }
        self.change(MirrorChange::CompletePromotion {
            promotion: attempt.promotion.id,
            topics,
            at_ms: self.context().clock.wall_ms(),
            notes,
        })
        .await?;
        Ok(Round::Promoted)
    }
}
