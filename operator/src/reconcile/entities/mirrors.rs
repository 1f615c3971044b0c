//! Applies a `ChronikMirror`, and deletes its mirror. [`crate::mirror`] makes the decisions.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kube::runtime::events::EventType;
use kube::{Resource, ResourceExt};
use serde_json::json;

use super::brokers::Brokers;
use super::ledger::{self, StoredLedger};
use super::mirror_calls::MirrorCalls;
use super::mirror_health::{clause, ended, health, unusable_source};
use super::mirror_secret::MirrorSecret;
use super::outcome::{Drift, Outcome};
use super::user_secrets::cached_version;
use super::{ClusterName, Entity};
use crate::admin::mirror_proto::{Mirror, MirrorPhase, MirrorSpec, PromotionState};
use crate::build::{MIRRORS_PATH, MIRRORS_SETTING, takes_mirrors_path};
use crate::crd::{ChronikMirror, ChronikUser};
use crate::mirror::record::{MirrorRecord, PromotionTiming};
use crate::mirror::{self, MIRROR_VERSION, source, status};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ErrorContext;
use crate::reconcile::common::events;
use crate::reconcile::common::reasons::VERSION_TOO_LOW;
use crate::text::{count, first_names};

impl Entity for ChronikMirror {
    type Record = MirrorRecord;

    const NOUN: &'static str = "mirror";
    const TAKEOVER: &'static str = "its spec replaces that of the mirror";

    fn entity_name(&self) -> String {
        self.name_any()
    }

    fn prepare(&self, record: &mut MirrorRecord) {
        record.follow(self.uid(), &self.spec);
    }

    fn input_versions(&self, context: &Context, cluster: &ClusterName) -> Vec<Option<String>> {
        let secrets = source::secret_names(&self.spec.source).into_iter();
        let secrets = secrets.map(|name| cached_version(context, &cluster.namespace, name));
        let users = ledger::cached_version::<ChronikUser>(context, cluster);
        secrets.chain([users]).collect()
    }

    async fn apply(
        &self,
        record: &mut MirrorRecord,
        drift: &mut Drift,
        brokers: &Brokers<'_>,
    ) -> Result<Outcome, Outcome> {
        check_cluster(brokers)?;
        let name = self.name_any();
        let mut application = Application {
            resource: self,
            record,
            drift,
            calls: MirrorCalls { brokers, name },
            mirror: None,
            now: Timestamp::now().as_second(),
        };
        let (Ok(outcome) | Err(outcome)) = application.run().await;
        Ok(match &application.mirror {
            // The lag keeps changing, and so would the status.
            Some(mirror) => outcome.with_fields(status::fields(mirror)).lasting(),
            None => outcome,
        })
    }

    async fn remove(name: &str, _: &MirrorRecord, brokers: &Brokers<'_>) -> Result<(), Outcome> {
        if cluster_version(brokers) < MIRROR_VERSION {
            return Ok(());
        }
        let calls = MirrorCalls {
            brokers,
            name: name.to_owned(),
        };
        let read_only = calls.delete().await?;
        MirrorSecret::new(brokers).forget(name).await?;
        log(&calls, "deleted a mirror");
        if !read_only.is_empty() {
            let note = format!(
                "The mirror {name} was deleted, and these topics stay read-only: {}. Apply its ChronikMirror again to \
                 continue them, or with spec.failover to make them writable.",
                first_names(&read_only, read_only.len())
            );
            let (regarding, warning) = (brokers.cluster.object_ref(&()), EventType::Warning);
            events::publish(brokers.context, &regarding, warning, "MirrorDeleted", &note).await;
        }
        Ok(())
    }
}

/// Fails while the cluster has a `ChronikMirror` whose mirror was not created yet. Until then the brokers don't
/// reserve the names that it includes, and a topic with such a name could never be copied (mirroring rule 12).
pub(super) async fn await_new_mirrors(brokers: &Brokers<'_>) -> Result<(), Outcome> {
    if cluster_version(brokers) < MIRROR_VERSION {
        return Ok(());
    }
    let ClusterName { namespace, name } = brokers.name;
    let (client, kind) = (
        &brokers.context.client,
        ApiResource::erase::<ChronikMirror>(&()),
    );
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &kind);
    let mirrors = match api.list(&ListParams::default()).await {
        // Without their definition, or the permission, no mirror is created either.
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => return Ok(()),
        listed => listed.attempt(|| "list the chronikmirrors".to_owned())?,
    };
    let is_new = |it: &&DynamicObject| {
        it.data["spec"]["cluster"] == *name && it.data["status"]["phase"].is_null()
    };
    mirrors.iter().find(is_new).map_or(Ok(()), |mirror| {
        let message = format!(
            "New topics wait until the ChronikMirror {} has begun, because it may copy a topic of this name.",
            mirror.name_any()
        );
        Err(Outcome::waiting("AwaitingMirror", message))
    })
}

fn cluster_version(brokers: &Brokers<'_>) -> i32 {
    let status = brokers.cluster.status.as_ref();
    let metadata = status.and_then(|it| it.metadata.as_ref());
    metadata.map_or(0, |it| it.cluster_version)
}

fn check_cluster(brokers: &Brokers<'_>) -> Result<(), Outcome> {
    let (name, version) = (&brokers.name.name, cluster_version(brokers));
    if version < MIRROR_VERSION {
        let message = format!(
            "The cluster {name} has cluster version {version}, and mirrors need version {MIRROR_VERSION}. Set its \
             spec.image to a newer release: the operator raises the version when all nodes run it."
        );
        return Err(Outcome::waiting(VERSION_TOO_LOW, message));
    }
    let directory = brokers.cluster.spec.config.get(MIRRORS_SETTING);
    if directory.is_some_and(|it| it != MIRRORS_PATH) {
        let message = format!(
            "The nodes would not find the source, because spec.config of the cluster {name} sets {MIRRORS_SETTING}. \
             Remove it there."
        );
        return Err(Outcome::failed("InvalidConfig", message));
    }
    Ok(())
}

/// Fails if the pods of a pool can't mount the Secret with the sources.
fn check_pools(brokers: &Brokers<'_>) -> Result<(), Outcome> {
    let mut pools = brokers.cluster.spec.pools.iter();
    let Some(pool) = pools.find(|it| it.template.as_ref().is_some_and(takes_mirrors_path)) else {
        return Ok(());
    };
    let message = format!(
        "The nodes would not find the source, because spec.pools[{}].template.volumeMounts of the cluster {} uses \
         {MIRRORS_PATH}. Mount that volume elsewhere.",
        pool.name, brokers.name.name
    );
    Err(Outcome::failed("InvalidConfig", message))
}

/// Pods of earlier operators lack the volume. The cluster's reconciliation replaces them once the Secret exists.
fn check_pods(brokers: &Brokers<'_>) -> Result<(), Outcome> {
    let ClusterName { namespace, name } = brokers.name;
    let secret = names::mirrors_secret(name);
    let lacks_volume = |pod: &Pod| {
        let volumes = pod.spec.iter().flat_map(|it| it.volumes.iter().flatten());
        let mut secrets = volumes.filter_map(|it| it.secret.as_ref()?.secret_name.as_ref());
        pod.metadata.namespace.as_ref() == Some(namespace)
            && names::cluster_of(pod.labels()) == Some(name.as_str())
            && !secrets.any(|it| *it == secret)
    };
    if brokers.context.stores.pods.find(lacks_volume).is_none() {
        return Ok(());
    }
    let message = format!(
        "The pods of the cluster {name} are from an earlier operator, and can't read the source's credentials. They are \
         restarted one at a time, only for this first mirror."
    );
    Err(Outcome::waiting("RestartingNodes", message))
}

fn log(calls: &MirrorCalls<'_>, change: &str) {
    let ClusterName { namespace, name } = calls.brokers.name;
    tracing::info!(cluster = name, namespace, mirror = calls.name, "{change}");
}

/// One attempt to make a mirror what its resource says.
struct Application<'a> {
    resource: &'a ChronikMirror,
    record: &'a mut MirrorRecord,
    drift: &'a mut Drift,
    calls: MirrorCalls<'a>,
    /// The newest description.
    mirror: Option<Mirror>,
    now: i64,
}

impl Application<'_> {
    async fn run(&mut self) -> Result<Outcome, Outcome> {
        self.describe().await?;
        // This comes first, because a disaster may have taken the source's Secrets, too.
        self.fail_over().await?;
        if !self.record.has_ended() {
            let saved = self.save_source().await;
            let is_new = !matches!(self.phase(), MirrorPhase::Running | MirrorPhase::Paused);
            if is_new {
                saved.clone()?;
                self.create().await?;
            }
            self.configure().await?;
            self.adopt().await?;
            self.promote().await?;
            saved?;
            if is_new && self.mirror.as_ref().is_none_or(|it| it.topics.is_empty()) {
                let message = "The mirror was created, and looks for the source's topics.";
                return Ok(Outcome::waiting("Starting", message));
            }
        }
        let awaits_promotion = self.record.promotion(&self.resource.spec).is_some();
        let is_delivering = self.record.is_delivering(self.now);
        if let Some(mirror) = &self.mirror {
            return Ok(health(mirror, awaits_promotion, is_delivering));
        }
        Ok(ended().with_fields(json!({ "phase": "Ended" })))
    }

    fn phase(&self) -> MirrorPhase {
        let mirror = self.mirror.as_ref();
        mirror.map_or(MirrorPhase::Unspecified, Mirror::phase)
    }

    fn is_promoting(&self) -> bool {
        let promotion = self.mirror.as_ref().and_then(|it| it.promotion.as_ref());
        promotion.is_some_and(|it| it.state() == PromotionState::Verifying)
    }

    async fn describe(&mut self) -> Result<(), Outcome> {
        self.mirror = self.calls.describe().await?;
        if let Some(mirror) = &self.mirror
            && self.record.observe(&self.resource.spec, mirror)
        {
            let note =
                "The topics in spec.promote have all records of the source, and are writable.";
            self.report(EventType::Normal, "Promoted", note).await;
        }
        Ok(())
    }

    async fn report(&self, type_: EventType, reason: &str, note: &str) {
        log(&self.calls, note);
        let (context, regarding) = (self.calls.brokers.context, self.resource.object_ref(&()));
        events::publish(context, &regarding, type_, reason, note).await;
    }

    async fn fail_over(&mut self) -> Result<(), Outcome> {
        let Some(topics) = self.record.failover(&self.resource.spec) else {
            return Ok(());
        };
        if self.mirror.is_none() {
            let message = "The cluster has no such mirror, and a new one would have no records to fail over. Remove \
                spec.failover to begin mirroring.";
            return Err(Outcome::failed("NothingToFailOver", message));
        }
        let response = self.calls.fail_over(topics).await?;
        self.record.complete_failover(&self.resource.spec);
        let topics = &response.topics;
        let lags = topics.iter().filter_map(|it| it.lag_records);
        let mut note = format!(
            "Failed over {}. At least {} of the source had not been copied",
            count(topics.len(), "topic"),
            count(lags.fold(0, u64::saturating_add), "record")
        );
        for more in &response.notes {
            note = [note, clause(more)].join("; ");
        }
        note.push('.');
        self.report(EventType::Warning, "FailedOver", &note).await;
        self.describe().await
    }

    async fn save_source(&mut self) -> Result<(), Outcome> {
        check_pools(self.calls.brokers)?;
        let secret = MirrorSecret::new(self.calls.brokers);
        let source = &self.resource.spec.source;
        if secret.save(&self.calls.name, source).await? {
            self.record.wrote_source(self.now);
        }
        check_pods(self.calls.brokers)
    }

    /// The users' ledger has each user before the brokers get its ACLs.
    async fn broker_spec(&self) -> Result<MirrorSpec, Outcome> {
        let brokers = self.calls.brokers;
        let users = StoredLedger::<ChronikUser>::read(brokers.context, brokers.name).await?;
        let users = users.entries().keys();
        let version = cluster_version(brokers);
        Ok(mirror::broker_spec(
            &self.resource.spec,
            self.record,
            version,
            users,
        ))
    }

    async fn create(&mut self) -> Result<(), Outcome> {
        let implied = mirror::implied_spec(&self.resource.spec);
        let created = self
            .calls
            .create(self.broker_spec().await?, implied)
            .await?;
        created.map_err(|why| unusable_source(&why, self.record.is_delivering(self.now)))?;
        self.drift.changed.push("its deletion");
        self.report(EventType::Normal, "Created", "The mirror has begun.")
            .await;
        self.describe().await?;
        if self.mirror.is_none() {
            let message = "The mirror was created, and the brokers don't describe it yet.";
            return Err(Outcome::waiting("Starting", message));
        }
        Ok(())
    }

    async fn configure(&mut self) -> Result<(), Outcome> {
        let wanted = self.broker_spec().await?;
        let present = self.mirror.as_ref().and_then(|it| it.spec.clone());
        let mut present = present.unwrap_or_default();
        let has_other_topics = present.topics != wanted.topics;
        if !mirror::is_same_spec(&present, &wanted) {
            if self.is_promoting() {
                let message =
                    "The mirror's settings are changed when the running promotion has ended.";
                return Err(Outcome::waiting("Promoting", message));
            }
            self.calls.alter(wanted.clone()).await?;
            log(&self.calls, "changed a mirror");
            // The principals change with the users.
            let principals = &wanted.skipped_principals;
            present.skipped_principals.clone_from(principals);
            if !mirror::is_same_spec(&present, &wanted) {
                self.drift.changed.push("its settings");
            }
        }
        let is_paused = self.resource.spec.paused;
        if is_paused != (self.phase() == MirrorPhase::Paused) {
            self.calls.set_paused(is_paused).await?;
            log(&self.calls, "paused or resumed a mirror");
            self.drift.changed.push("whether it is paused");
            self.describe().await?;
        } else if has_other_topics && !is_paused {
            // The brokers have paused the topics that an earlier spec excluded.
            self.calls.set_paused(false).await?;
        }
        Ok(())
    }

    async fn adopt(&mut self) -> Result<(), Outcome> {
        let Some(topics) = self.record.adoption(&self.resource.spec) else {
            return Ok(());
        };
        let adopt = self.resource.spec.adopt.as_ref();
        let accept_loss = adopt.is_some_and(|it| it.accept_loss);
        let adopted = self.calls.adopt(topics, accept_loss).await?;
        self.record.complete_adoption(&self.resource.spec);
        let topics = count(adopted.topics.len(), "topic");
        let mut note = format!("Made {topics} read-only, to follow the source");
        if !adopted.notes.is_empty() {
            let notes = adopted.notes.iter().map(|it| clause(it));
            note = [note, first_names(notes, adopted.notes.len())].join("; ");
        }
        note.push('.');
        self.report(EventType::Normal, "Adopted", &note).await;
        self.describe().await
    }

    async fn promote(&mut self) -> Result<(), Outcome> {
        let spec = &self.resource.spec;
        let (Some(promote), Some(topics), Some(mirror)) =
            (&spec.promote, self.record.promotion(spec), &self.mirror)
        else {
            return Ok(());
        };
        if self.is_promoting() {
            return Ok(());
        }
        match self.record.promotion_timing(promote, mirror, self.now) {
            PromotionTiming::Now => {}
            PromotionTiming::IfUnobstructed => {
                let tried = self
                    .calls
                    .promote(promote, self.record, topics.clone(), true)
                    .await?;
                if tried.is_some_and(|it| !it.obstacles.is_empty()) {
                    return Ok(());
                }
            }
            PromotionTiming::Later => return Ok(()),
        }
        self.calls
            .promote(promote, self.record, topics, false)
            .await?;
        self.record.began_promotion(promote, self.now);
        let note = "The promotion of the topics in spec.promote has begun.";
        self.report(EventType::Normal, "Promoting", note).await;
        self.describe().await
    }
}
