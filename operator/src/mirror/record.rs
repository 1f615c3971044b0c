//! What the operator has carried out for a mirror, and what is left to do.
//!
//! `adopt`, `promote` and `failover` are carried out once for each name, while it stays in the spec. Otherwise
//! a forgotten `failover` would undo a later fail-back.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::admin::mirror_proto::{Mirror, MirrorPhase, PromotionState, TopicSelection, TopicState};
use crate::build::hash;
use crate::crd::{ChronikMirrorSpec, MirrorPromote, MirrorTopics};

/// Stands for `all: true` among names. No topic has this name.
const ALL: &str = "*";
/// How long kubelets may take to update the files of a Secret, with their default settings.
const DELIVERY_SECONDS: i64 = 150;
/// The pause after a refused promotion. It doubles with each further refusal, up to about an hour.
const RETRY_SECONDS: i64 = 60;
const MAX_DOUBLINGS: u32 = 6;
const DEFAULT_TIMEOUT_SECONDS: i32 = 60;

/// What the ledger says about a mirror. Times are in seconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorRecord {
    /// The resource that the other fields are about.
    uid: Option<String>,
    stage: MirrorStage,
    /// Operators up to 0.4 did not write this, and their mirrors keep the defaults that they began with.
    has_safe_defaults: bool,
    source_written_at: Option<i64>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    adopted: BTreeSet<String>,
    /// The names in `promote` and `failover` that have become writable.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    taken_over: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attempts: Option<PromotionAttempts>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
enum MirrorStage {
    #[default]
    New,
    Begun,
    /// Only a new resource begins the mirror again.
    Ended,
}

/// The promotions that were begun for one value of `spec.promote`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct PromotionAttempts {
    /// The hash of that value.
    of: String,
    count: u32,
    /// When the last one began.
    at: i64,
}

/// Whether to begin a promotion now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PromotionTiming {
    Now,
    /// One was refused. Each attempt pauses forwarded producers, so the next needs a dry run without obstacles.
    IfUnobstructed,
    Later,
}

fn names_of(topics: &[String], all: bool) -> BTreeSet<String> {
    let all = all.then(|| ALL.to_owned());
    topics.iter().cloned().chain(all).collect()
}

fn selected(topics: Option<&MirrorTopics>) -> BTreeSet<String> {
    topics.map_or_else(BTreeSet::new, |it| names_of(&it.topics, it.all))
}

fn adopted(spec: &ChronikMirrorSpec) -> BTreeSet<String> {
    let adopt = spec.adopt.as_ref();
    adopt.map_or_else(BTreeSet::new, |it| names_of(&it.topics, it.all))
}

fn promoted(spec: &ChronikMirrorSpec) -> BTreeSet<String> {
    let promote = spec.promote.as_ref();
    promote.map_or_else(BTreeSet::new, |it| names_of(&it.topics, it.all))
}

/// `None` if all is done.
fn left(wanted: &BTreeSet<String>, done: &BTreeSet<String>) -> Option<TopicSelection> {
    let mut names = wanted - done;
    let all = names.remove(ALL);
    (all || !names.is_empty()).then(|| TopicSelection {
        all,
        names: names.into_iter().filter(|_| !all).collect(),
    })
}

/// Earlier operators left out `fenceWithAcl: false`, and another hash would repeat a cancelled promotion.
fn hash_of(promote: &MirrorPromote) -> String {
    hash(&json!(MirrorPromote {
        fence_with_acl: promote.fence_with_acl.filter(|it| *it),
        ..promote.clone()
    }))
}

/// How long a promotion may verify.
pub fn timeout_seconds(promote: &MirrorPromote) -> i32 {
    promote.timeout_seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS)
}

impl MirrorRecord {
    /// Forgets what is about another resource, or about names that the spec no longer has.
    pub fn follow(&mut self, uid: Option<String>, spec: &ChronikMirrorSpec) {
        if self.uid != uid {
            *self = Self {
                uid,
                ..Self::default()
            };
        }
        self.has_safe_defaults |= self.stage == MirrorStage::New;
        self.adopted = &self.adopted & &adopted(spec);
        let wanted = &promoted(spec) | &selected(spec.failover.as_ref());
        self.taken_over = &self.taken_over & &wanted;
        let promote = spec.promote.as_ref().map(hash_of);
        self.attempts.take_if(|it| Some(&it.of) != promote.as_ref());
    }

    /// Notes what the brokers say. Returns whether a promotion that the operator has begun is complete now.
    pub fn observe(&mut self, spec: &ChronikMirrorSpec, mirror: &Mirror) -> bool {
        let wanted = &promoted(spec) | &selected(spec.failover.as_ref());
        match mirror.phase() {
            MirrorPhase::Running | MirrorPhase::Paused => self.stage = MirrorStage::Begun,
            MirrorPhase::Ended if self.stage != MirrorStage::New || wanted.contains(ALL) => {
                self.stage = MirrorStage::Ended;
                self.taken_over.clone_from(&wanted);
            }
            _ => {}
        }
        let topics = mirror.topics.iter();
        let stopped =
            topics.filter(|it| it.state() == TopicState::Stopped && wanted.contains(&it.name));
        self.taken_over.extend(stopped.map(|it| it.name.clone()));
        if self.promotion(spec).is_some() {
            return false;
        }
        let mut promotion = mirror.promotion.iter();
        self.attempts.take().is_some() && promotion.any(|it| it.state() == PromotionState::Promoted)
    }

    /// Whether a spec that does not say so copies groups, ACLs and the minimum ISR, and fences the source.
    pub fn has_safe_defaults(&self) -> bool {
        self.has_safe_defaults
    }

    pub fn has_ended(&self) -> bool {
        self.stage == MirrorStage::Ended
    }

    pub fn wrote_source(&mut self, now: i64) {
        self.source_written_at = Some(now);
    }

    /// Whether a node may not have the newest file for the source yet.
    pub fn is_delivering(&self, now: i64) -> bool {
        let written = self.source_written_at;
        written.is_some_and(|at| now.saturating_sub(at) < DELIVERY_SECONDS)
    }

    /// The topics that are left to adopt.
    pub fn adoption(&self, spec: &ChronikMirrorSpec) -> Option<TopicSelection> {
        left(&adopted(spec), &self.adopted)
    }

    pub fn complete_adoption(&mut self, spec: &ChronikMirrorSpec) {
        self.adopted = adopted(spec);
    }

    /// The topics that are left to fail over.
    pub fn failover(&self, spec: &ChronikMirrorSpec) -> Option<TopicSelection> {
        left(&selected(spec.failover.as_ref()), &self.taken_over)
    }

    pub fn complete_failover(&mut self, spec: &ChronikMirrorSpec) {
        self.taken_over.extend(selected(spec.failover.as_ref()));
        if self.taken_over.contains(ALL) {
            self.stage = MirrorStage::Ended;
        }
    }

    /// The topics that are left to promote.
    pub fn promotion(&self, spec: &ChronikMirrorSpec) -> Option<TopicSelection> {
        left(&promoted(spec), &self.taken_over).filter(|_| !self.has_ended())
    }

    /// For a mirror without a running promotion. One that a person has cancelled is not repeated.
    pub fn promotion_timing(
        &self,
        promote: &MirrorPromote,
        mirror: &Mirror,
        now: i64,
    ) -> PromotionTiming {
        let Some(attempts) = &self.attempts else {
            return PromotionTiming::Now;
        };
        let mut last = mirror.promotion.iter();
        let pause = RETRY_SECONDS << attempts.count.saturating_sub(1).min(MAX_DOUBLINGS);
        let wait = i64::from(timeout_seconds(promote)) + pause;
        if last.any(|it| it.state() == PromotionState::Cancelled)
            || now.saturating_sub(attempts.at) < wait
        {
            PromotionTiming::Later
        } else {
            PromotionTiming::IfUnobstructed
        }
    }

    pub fn began_promotion(&mut self, promote: &MirrorPromote, now: i64) {
        let before = self.attempts.as_ref().map_or(0, |it| it.count);
        self.attempts = Some(PromotionAttempts {
            of: hash_of(promote),
            count: before.saturating_add(1),
            at: now,
        });
    }
}
