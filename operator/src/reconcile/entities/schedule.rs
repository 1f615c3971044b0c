//! When each resource is applied again: pure.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::outcome::{Outcome, Readiness};

/// How often a ready resource is applied again. No watch reports changes in the brokers, or in a
/// Secret that the operator has not made.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay after any other outcome.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The UID and the generation of a resource, and the versions of its other inputs.
pub(super) type Versions = Vec<Option<String>>;

struct LastAttempt {
    versions: Versions,
    outcome: Outcome,
    due: Instant,
}

/// The last attempt for each entity. It keeps one changed resource from causing requests for all
/// others.
#[derive(Default)]
pub(super) struct Schedule(BTreeMap<String, LastAttempt>);

impl Schedule {
    fn last(&self, entity: &str, versions: &Versions) -> Option<&LastAttempt> {
        self.0.get(entity).filter(|it| it.versions == *versions)
    }

    /// When the next attempt is due. `None` if there was none for these versions, which sorts first.
    pub(super) fn due(&self, entity: &str, versions: &Versions) -> Option<Instant> {
        self.last(entity, versions).map(|it| it.due)
    }

    pub(super) fn is_due(&self, entity: &str, versions: &Versions, now: Instant) -> bool {
        self.due(entity, versions).is_none_or(|due| due <= now)
    }

    pub(super) fn outcome(&self, entity: &str, versions: &Versions) -> Option<&Outcome> {
        self.last(entity, versions).map(|it| &it.outcome)
    }

    /// `begun` is the start of the reconciliation, so that its entities are due together again.
    pub(super) fn record(
        &mut self,
        entity: &str,
        versions: Versions,
        outcome: Outcome,
        begun: Instant,
    ) {
        let interval = match outcome.readiness {
            Readiness::Ready | Readiness::AtRisk => CHECK_INTERVAL,
            Readiness::Failed if outcome.is_lasting => CHECK_INTERVAL,
            Readiness::Waiting | Readiness::Failed => RETRY_INTERVAL,
        };
        let attempt = LastAttempt {
            versions,
            outcome,
            due: begun + interval,
        };
        self.0.insert(entity.to_owned(), attempt);
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.0.retain(|entity, _| is_kept(entity));
    }
}
