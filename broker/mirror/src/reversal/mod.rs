//! Promotions and switch-overs, for clients of the `Mirrors` service (mirroring rules 20, 21 and 24).
//!
//! All state is in the two clusters. A reversal that was interrupted continues when it is repeated.

mod calls;
mod opposite;
mod promotion;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use self::calls::{Cluster, is_transient, method};
pub use self::calls::{PollOptions, Transport};
pub use self::promotion::promote_and_wait;
use self::promotion::{RunningPromotion, promotion_error};
use crate::description::unknown_mirror;
use crate::proto::mirrors_client::MirrorsClient;
use crate::proto::{
    self, Fence, FindingKind, Mirror, MirrorSpec, MirrorTopic, Severity, TopicSelection, TopicState,
};

/// The current step.
#[derive(Debug, Clone, Copy)]
pub enum Progress<'a> {
    CheckingSource,
    /// A note of the dry run, while nothing is changed yet.
    Noted(&'a str),
    Fencing,
    Draining {
        open_transactions: u32,
    },
    Verifying(&'a Mirror),
    MirroringBack,
    Unfencing,
}

pub type OnProgress<'a> = &'a (dyn Fn(Progress<'_>) + Send + Sync);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PromotionResult {
    /// Empty if all were promoted before.
    pub topics: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum ReversalError {
    /// Of the cluster that has the mirror.
    #[error("{}", .0.message())]
    Call(Status),
    #[error("at the source: {}", .0.message())]
    SourceCall(Status),
    /// Nothing was promoted.
    #[error("the promotion is refused: {}", .obstacles.join("; "))]
    Refused { obstacles: Vec<String> },
    #[error("the promotion was cancelled")]
    Cancelled,
    /// The topics may have been promoted, so a fence stays.
    #[error("the result is not known: {0}; repeat the command to continue")]
    Unknown(String),
}

#[derive(Debug, Clone)]
pub struct Reversal {
    /// Of the mirror, and of the one in the other direction.
    pub name: String,
    pub topics: TopicSelection,
    /// For the end of open transactions, and again for the promotion.
    pub timeout: Duration,
    /// Whether the topics may lack records from the start of the source's logs, which the source then
    /// deletes too.
    pub accepts_loss: bool,
    pub polling: PollOptions,
}

/// Moves the writers of topics from a Chronik source to its mirror, and makes the source a mirror of it.
pub async fn reverse<T: Transport, U: Transport>(
    destination: &mut MirrorsClient<T>,
    source: &mut MirrorsClient<U>,
    reversal: &Reversal,
    progress: OnProgress<'_>,
) -> Result<PromotionResult, ReversalError> {
    let polling = reversal.polling;
    let steps = Steps {
        destination: Cluster {
            client: destination.clone(),
            polling,
        },
        source: Cluster {
            client: source.clone(),
            polling,
        },
        reversal,
        progress,
    };
    let (mirror, spec) = steps.check().await?;
    let mut fenced = steps.names(&mirror, |it| it.state() != TopicState::Stopped);
    if !fenced.is_empty() && !is_verifying(&mirror) {
        steps.preview(&fenced).await?;
    }
    let mut promoted = match steps.fence_and_promote(&mut fenced).await {
        Ok(promoted) => promoted,
        Err(error) => return Err(steps.roll_back(error, &fenced).await),
    };
    let deleted = steps.mirror_back(spec, &promoted.topics).await;
    let deleted = deleted.map_err(|why| {
        let message = format!(
            "the topics are promoted, and stay fenced at the old source, but are not mirrored back yet: {}; repeat the command to continue",
            why.message()
        );
        ReversalError::SourceCall(Status::new(why.code(), message))
    })?;
    let deleted = deleted.iter();
    (promoted.notes).extend(deleted.map(|it| format!("at the former source: {it}")));
    Ok(promoted)
}

struct Steps<'a, T, U> {
    destination: Cluster<T>,
    source: Cluster<U>,
    reversal: &'a Reversal,
    progress: OnProgress<'a>,
}

impl<T: Transport, U: Transport> Steps<'_, T, U> {
    /// The selected topics that fit.
    fn names(&self, mirror: &Mirror, fits: fn(&MirrorTopic) -> bool) -> BTreeSet<String> {
        let selection = &self.reversal.topics;
        let selected = mirror
            .topics
            .iter()
            .filter(|it| selection.all || selection.names.contains(&it.name));
        selected
            .filter(|it| fits(it))
            .map(|it| it.name.clone())
            .collect()
    }

    /// Makes sure that the last step can succeed, before the first one stops any writer. Returns the
    /// mirror, and the spec of the opposite one.
    async fn check(&self) -> Result<(Mirror, MirrorSpec), ReversalError> {
        (self.progress)(Progress::CheckingSource);
        let Reversal { name, topics, .. } = self.reversal;
        let (destination_id, mirror) = self
            .destination
            .describe(name)
            .await
            .map_err(ReversalError::Call)?;
        let mirror = mirror.ok_or_else(|| ReversalError::Call(unknown_mirror(name)))?;
        if !is_latest(&mirror) {
            return Err(ReversalError::Call(Status::unavailable(format!(
                "reverse mirror {name}: the metadata has no leader that answers; see: chronik cluster voters"
            ))));
        }
        let (source_id, existing) = self
            .source
            .describe(name)
            .await
            .map_err(ReversalError::SourceCall)?;
        // An earlier run may have fenced or promoted, so these are not refusals of the promotion.
        let objection = |why: String| {
            ReversalError::Call(Status::failed_precondition(format!(
                "reverse mirror {name}: {why}"
            )))
        };
        if source_id != mirror.source_cluster_id {
            return Err(objection(format!(
                "its source is cluster {}, but the address is of cluster {source_id}",
                mirror.source_cluster_id
            )));
        }
        let known = self.names(&mirror, |_| true);
        if let Some(topic) = topics.names.iter().find(|it| !known.contains(*it)) {
            return Err(objection(format!("it has no topic {topic}")));
        }
        // Its fence would stop writers, and could not be lifted while that promotion runs.
        if is_promoting_others(&mirror, topics) {
            let why = "a promotion of other topics is running; wait for its end";
            return Err(objection(why.to_owned()));
        }
        let has_other_id =
            |it: &MirrorTopic| !it.has_source_id && it.state() != TopicState::Stopped;
        if let Some(topic) = self.names(&mirror, has_other_id).first() {
            return Err(objection(format!(
                "topic {topic} has another id than at the source, so it can't be mirrored back; promote it instead"
            )));
        }
        // Both clusters would take writes, unless it is being copied to the source already.
        // If the source's mirror never had the topic, its own check objects.
        let has_same_name = |it: &&MirrorTopic| {
            let is_other = |own: &MirrorTopic| own.name == it.name && !own.has_source_id;
            it.state() == TopicState::Stopped
                && known.contains(&it.name)
                && mirror.topics.iter().any(is_other)
        };
        let mut at_source = existing.iter().flat_map(|it| &it.topics);
        if let Some(MirrorTopic { name, .. }) = at_source.find(has_same_name) {
            return Err(objection(format!(
                "topic {name} is promoted, and has another id than at the source; delete it there"
            )));
        }

        let spec = opposite::spec(&mirror, existing.as_ref(), topics);
        let request = proto::CheckMirrorRequest {
            name: name.clone(),
            spec: Some(spec.clone()),
            implied: None,
        };
        let checked = self
            .source
            .call(method!(check_mirror), request)
            .await
            .map_err(ReversalError::SourceCall)?;
        let at_source = |why: String| {
            ReversalError::SourceCall(Status::failed_precondition(format!(
                "it can't mirror back: {why}"
            )))
        };
        if checked.source_cluster_id != destination_id {
            return Err(at_source(format!(
                "its {name}.properties leads to cluster {} instead of {destination_id}; correct its bootstrap.servers",
                checked.source_cluster_id
            )));
        }
        // Other topics don't concern this reversal.
        let mut errors = checked.findings.iter().filter(|it| {
            it.severity() == Severity::Error && it.topic().is_none_or(|topic| known.contains(topic))
        });
        match errors.next() {
            Some(error) => Err(at_source(format!("{}: {}", error.subject, error.message))),
            None => Ok((mirror, spec)),
        }
    }

    /// Refuses a promotion that is known to fail, before any writer is stopped for it. If an earlier run
    /// has stopped them, the promotion itself has to fail, because only that lifts the fence.
    async fn preview(&self, topics: &BTreeSet<String>) -> Result<(), ReversalError> {
        let request = proto::DescribeMirrorsRequest::default();
        let at_source = self.source.call(method!(describe_mirrors), request).await;
        let fenced = at_source.map_err(ReversalError::SourceCall)?.fenced_topics;
        if fenced.iter().any(|it| topics.contains(it)) {
            return Ok(());
        }
        let examined = self
            .destination
            .call(method!(promote_topics), self.promotion(true))
            .await;
        let examined = examined.map_err(promotion_error)?.promotion;
        let examined = examined.unwrap_or_default();
        for note in &examined.notes {
            (self.progress)(Progress::Noted(note));
        }
        let obstacles = examined.lasting_obstacles;
        if obstacles.is_empty() {
            return Ok(());
        }
        Err(ReversalError::Refused { obstacles })
    }

    /// Returns how many partitions have an open transaction.
    async fn set_fence(
        &self,
        topics: &BTreeSet<String>,
        fence: Fence,
    ) -> Result<u32, ReversalError> {
        if topics.is_empty() {
            return Ok(0);
        }
        let request = proto::FenceTopicsRequest {
            operator_epoch: None,
            topics: Some(TopicSelection {
                all: false,
                names: topics.iter().cloned().collect(),
            }),
            fence: fence.into(),
        };
        let response = self.source.call(method!(fence_topics), request).await;
        Ok(response
            .map_err(ReversalError::SourceCall)?
            .open_transactions)
    }

    fn promotion(&self, dry_run: bool) -> proto::PromoteTopicsRequest {
        proto::PromoteTopicsRequest {
            name: self.reversal.name.clone(),
            topics: Some(self.reversal.topics.clone()),
            timeout_ms: self.reversal.timeout.as_millis() as u64,
            dry_run,
            accept_loss: self.reversal.accepts_loss,
            ..Default::default()
        }
    }

    /// Adds the topics that join the promotion to `fenced`.
    async fn fence_and_promote(
        &self,
        fenced: &mut BTreeSet<String>,
    ) -> Result<PromotionResult, ReversalError> {
        (self.progress)(Progress::Fencing);
        self.drain(fenced, Fence::Draining).await?;
        // A transaction may have reached a partition between the two steps.
        self.drain(fenced, Fence::Closed).await?;
        let Some(running) =
            RunningPromotion::begin(&self.destination, self.promotion(false)).await?
        else {
            return Ok(PromotionResult::default());
        };
        loop {
            let mirror = running.look(&self.destination).await?;
            if let Some(result) = running.result(&mirror) {
                return result;
            }
            (self.progress)(Progress::Verifying(&mirror));
            let joined = &self.names(&mirror, |it| it.state() == TopicState::Stopping) - fenced;
            fenced.extend(joined.iter().cloned());
            self.set_fence(&joined, Fence::Closed).await?;
            sleep(self.reversal.polling.interval).await;
        }
    }

    /// Sets a fence, and waits for the end of the transactions that it lets write.
    async fn drain(&self, topics: &BTreeSet<String>, fence: Fence) -> Result<(), ReversalError> {
        let deadline = Instant::now() + self.reversal.timeout;
        loop {
            let open_transactions = self.set_fence(topics, fence).await?;
            if open_transactions == 0 {
                return Ok(());
            }
            (self.progress)(Progress::Draining { open_transactions });
            if Instant::now() >= deadline {
                let examined = self
                    .destination
                    .call(method!(promote_topics), self.promotion(true))
                    .await;
                let examined = examined
                    .map_err(ReversalError::Call)?
                    .promotion
                    .unwrap_or_default();
                let summary = format!(
                    "{open_transactions} partitions of the source still have an open transaction"
                );
                let obstacles = std::iter::once(summary).chain(examined.obstacles).collect();
                return Err(ReversalError::Refused { obstacles });
            }
            sleep(self.reversal.polling.interval).await;
        }
    }

    /// Lifts the fences if it is certain that no promotion has succeeded, or still can.
    async fn roll_back(&self, error: ReversalError, fenced: &BTreeSet<String>) -> ReversalError {
        let in_doubt = |why: &str| {
            ReversalError::Unknown(format!("{why}; the topics may be fenced at the source"))
        };
        match &error {
            ReversalError::Unknown(why) => return in_doubt(why),
            // The request may yet begin a promotion.
            ReversalError::Call(why) if is_transient(why) => return in_doubt(why.message()),
            _ => {}
        }
        let mirror = match self.destination.describe(&self.reversal.name).await {
            Ok((_, Some(mirror))) if is_latest(&mirror) && !is_verifying(&mirror) => mirror,
            _ => return in_doubt(&error.to_string()),
        };
        (self.progress)(Progress::Unfencing);
        // One that was failed over meanwhile has its writers in the other cluster.
        let unpromoted = &self.names(&mirror, |it| it.state() != TopicState::Stopped) & fenced;
        match self.set_fence(&unpromoted, Fence::None).await {
            Ok(_) => error,
            Err(why) => in_doubt(&format!(
                "{error}; then the fence could not be lifted {why}"
            )),
        }
    }

    /// Returns notes about the records that the source deletes for this. `promoted` are this run's topics.
    async fn mirror_back(
        &self,
        spec: MirrorSpec,
        promoted: &[String],
    ) -> Result<Vec<String>, Status> {
        (self.progress)(Progress::MirroringBack);
        let verified = opposite::included(&spec, promoted).map_err(Status::invalid_argument)?;
        let Reversal { name, topics, .. } = self.reversal;
        // The broker that the old source asks may not have applied the promotion yet.
        let should_repeat =
            |why: &Status| is_transient(why) || why.code() == Code::FailedPrecondition;
        let (operator_epoch, spec) = (None, Some(spec));
        let create = proto::CreateMirrorRequest {
            operator_epoch,
            name: name.clone(),
            spec: spec.clone(),
            implied: None,
        };
        match self
            .source
            .call_while(should_repeat, method!(create_mirror), create)
            .await
        {
            Ok(_) => {}
            Err(why) if why.code() == Code::AlreadyExists => {
                let alter = proto::AlterMirrorRequest {
                    operator_epoch,
                    name: name.clone(),
                    spec,
                };
                self.source.call(method!(alter_mirror), alter).await?;
            }
            Err(why) => return Err(why),
        }
        // The promotion has compared the starts and copied the settings. An adoption can't show that records
        // have expired by size or in the object store, so it would refuse what the promotion has passed.
        let mut notes = Vec::new();
        for (topics, accept_loss) in [
            (verified, true),
            (topics.clone(), self.reversal.accepts_loss),
        ] {
            if !topics.all && topics.names.is_empty() {
                continue;
            }
            let adopt = proto::AdoptTopicsRequest {
                operator_epoch,
                name: name.clone(),
                topics: Some(topics),
                dry_run: false,
                accept_loss,
            };
            let adopted = self
                .source
                .call_while(should_repeat, method!(adopt_topics), adopt)
                .await?;
            notes.extend(adopted.notes);
        }
        Ok(notes)
    }
}

fn is_latest(mirror: &Mirror) -> bool {
    !mirror
        .findings
        .iter()
        .any(|it| it.is(FindingKind::StaleMetadata))
}

fn is_verifying(mirror: &Mirror) -> bool {
    let promotion = mirror.promotion.as_ref();
    promotion.is_some_and(|it| it.state() == proto::PromotionState::Verifying)
}

/// Whether a promotion is running that an earlier run of this reversal can't have begun.
fn is_promoting_others(mirror: &Mirror, topics: &TopicSelection) -> bool {
    let differs = |topic: &MirrorTopic| {
        if topics.all || topics.names.contains(&topic.name) {
            topic.state() == TopicState::Mirroring
        } else {
            topic.state() == TopicState::Stopping
        }
    };
    is_verifying(mirror) && mirror.topics.iter().any(differs)
}
