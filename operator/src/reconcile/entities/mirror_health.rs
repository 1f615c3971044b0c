//! The condition `Ready` of a mirror that has the settings of its resource: pure.
//!
//! Its messages have no numbers that keep changing, because each new message of a failure is an event.

use super::outcome::Outcome;
use crate::admin::mirror_proto::{Mirror, MirrorPhase, PromotionState, Severity, TopicState};
use crate::mirror::status::plain;
use crate::text::first_names;

/// A text of the brokers, as the end of a sentence.
pub(super) fn clause(text: &str) -> String {
    plain(text.trim_end_matches('.'))
}

/// The nodes can't use the source. While kubelets may still be delivering its file, nobody has to act.
pub(super) fn unusable_source(why: &str, is_delivering: bool) -> Outcome {
    let why = clause(why);
    if is_delivering {
        let message = format!(
            "The nodes may take two minutes to get the source's address and credentials. So far: {why}."
        );
        return Outcome::waiting("DeliveringSource", message);
    }
    let message = format!("The nodes can't use spec.source: {why}.");
    Outcome::failed("SourceUnavailable", message)
}

pub(super) fn ended() -> Outcome {
    let message = "All topics and groups are this cluster's own now.";
    Outcome::ready("Ended", message)
}

/// For a mirror with topics in `spec.promote` that are not promoted. `None` if no promotion says why.
fn pending_promotion(mirror: &Mirror) -> Option<Outcome> {
    let promotion = mirror.promotion.as_ref()?;
    match promotion.state() {
        PromotionState::Refused => {
            let obstacles = promotion.obstacles.iter().map(|it| clause(it));
            let message = format!(
                "The promotion was refused, and the topics are mirrored again: {}. The operator tries again when it finds \
                 no obstacle, or at once if you change spec.promote.attempt.",
                first_names(obstacles, promotion.obstacles.len())
            );
            Some(Outcome::failed("PromotionRefused", message))
        }
        PromotionState::Cancelled => {
            let message = "The promotion was cancelled with another tool. Change spec.promote.attempt to repeat it.";
            Some(Outcome::failed("PromotionCancelled", message))
        }
        _ => None,
    }
}

pub(super) fn health(mirror: &Mirror, awaits_promotion: bool, is_delivering: bool) -> Outcome {
    if awaits_promotion {
        let message = "The brokers verify that the topics have all records; status.promotion says what they wait for.";
        return pending_promotion(mirror).unwrap_or_else(|| Outcome::waiting("Promoting", message));
    }
    if mirror.phase() == MirrorPhase::Running && !mirror.source_error.is_empty() {
        return unusable_source(&mirror.source_error, is_delivering);
    }
    let topics = mirror.topics.iter();
    let failed = topics.clone().filter(|it| it.state() == TopicState::Failed);
    let failed: Vec<_> = failed.collect();
    if let Some(first) = failed.first() {
        let message = format!(
            "These topics are not copied: {}. The reason for {}: {}.",
            first_names(failed.iter().map(|it| &it.name), failed.len()),
            first.name,
            clause(&first.reason)
        );
        return Outcome::failed("TopicsFailed", message);
    }
    let late: Vec<_> = topics.filter(|it| it.late_records > 0).collect();
    if !late.is_empty() {
        let message = format!(
            "Records were written at the source after the promotion of {}, and are missing here. Move their producer to \
             this cluster.",
            first_names(late.iter().map(|it| &it.name), late.len())
        );
        return Outcome::at_risk("WrittenAtSource", message);
    }
    match mirror.phase() {
        MirrorPhase::Ended => return ended(),
        MirrorPhase::Paused => return Outcome::ready("Paused", ""),
        _ => {}
    }
    let mut findings = mirror.findings.iter();
    match findings.find(|it| it.severity() == Severity::Error) {
        Some(error) => {
            let (subject, why) = (plain(&error.subject), clause(&error.message));
            let message = format!("Not all is copied, see status.findings. {subject}: {why}.");
            Outcome::at_risk("Incomplete", message)
        }
        None => Outcome::ready("Mirroring", ""),
    }
}
