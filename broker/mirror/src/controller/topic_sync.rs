//! Reads the source's topics and their settings, and proposes what differs.

use std::collections::BTreeSet;

use chronik_config::check::ConfigOverrides;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{
    Mirror, MirrorChange, MirrorCommand, MirrorSpec, MirrorTopic, NewMirrorTopic,
};
use chronik_core::metadata::{Command, ConfigResource, Image, Refused, Topic};
use futures::future::join_all;
use tokio::time::Instant;

use super::deletions::{MissingTopics, fate};
use super::protection::unprotected_topics;
use super::replicas::fewer_replicas;
use super::report::SyncTask;
use super::retention::Retention;
use super::settings::{self, SkippedSettings};
use super::topics::{
    NewTopics, PARTITIONS_PER_COMMAND, Planner, epochs_to_raise, followed_topics, missing_topics,
    original, other_ids,
};
use super::worker::{SyncError, Worker};
use crate::MirrorContext;
use crate::findings::{error, explained, line, topic_not_copied};
use crate::proto::{Finding, Severity};
use crate::source_admin::{SourceAdmin, SourceCluster};

const TOPICS_PER_COMMAND: usize = 500;
/// How many commands for single topics share a round of Raft.
const CONCURRENT_CHANGES: usize = 64;

/// Plans the topics that a mirror lacks. The mirror need not exist.
pub(crate) async fn plan_new_topics(
    context: &MirrorContext,
    source_admin: &SourceAdmin,
    mirror: &str,
    spec: &MirrorSpec,
    source: &SourceCluster,
) -> Result<NewTopics, SyncError> {
    let matcher = NameMatcher::new(&spec.topics)?;
    let missing = missing_topics(&context.metadata.image(), mirror, &matcher, source);
    let described = source_admin.settings(&missing).await?;
    let mut plan = Planner {
        image: &context.metadata.image(),
        settings: &context.settings,
        full_disks: &context.metadata.full_disks(),
        rng: &context.rng,
        mirror,
        spec,
        source,
    }
    .new_topics(&described);
    let names: Vec<&str> = plan.topics.iter().map(|it| &*it.topic.name).collect();
    let unprotected = unprotected_topics(context, source_admin, spec, &names).await;
    plan.topics
        .retain(|it| !unprotected.contains_key(&it.topic.name));
    let not_copied = |(name, why): (String, String)| topic_not_copied(Severity::Error, &name, why);
    plan.findings
        .extend(unprotected.into_iter().map(not_copied));
    Ok(plan)
}

/// What one round leaves for the next.
#[derive(Default)]
struct SyncState {
    missing: MissingTopics,
    /// When the settings were copied, and of how many topics.
    settings: Option<(Instant, usize)>,
}

impl Worker {
    pub(super) async fn follow_topics(&self) {
        let mut sync_state = SyncState::default();
        loop {
            let mirror = self.wait_until_running().await;
            let result = self.sync_topics(&mirror, &mut sync_state).await;
            let source_error = match result {
                Ok(()) => None,
                // The metadata has changed meanwhile, or Raft has no majority.
                Err(why @ (SyncError::NotCommitted(_) | SyncError::Refused(_))) => {
                    let finding = error(
                        "topics",
                        format!("they do not follow the source's yet: {why}"),
                    );
                    self.report_findings(SyncTask::Topics, vec![finding]);
                    None
                }
                Err(why) => {
                    sync_state.missing = MissingTopics::default();
                    Some(line(why))
                }
            };
            let before =
                std::mem::replace(&mut self.report.lock().source_error, source_error.clone());
            match (before, source_error) {
                (None, Some(error)) => tracing::warn!(
                    mirror = &*self.name,
                    error,
                    "cannot read the source of a mirror"
                ),
                (Some(_), None) => {
                    tracing::info!(mirror = &*self.name, "the source of a mirror answers again");
                }
                _ => {}
            }
            self.pause(self.options().topics_interval, &mirror).await;
        }
    }

    async fn sync_topics(
        &self,
        mirror: &Mirror,
        sync_state: &mut SyncState,
    ) -> Result<(), SyncError> {
        let context = self.context();
        let source_admin = self.source_admin(mirror).await?;
        let source = source_admin.cluster(None).await?;
        let raised = epochs_to_raise(&context.metadata.image(), &self.name, &source);
        for epochs in raised.chunks(PARTITIONS_PER_COMMAND) {
            let command = MirrorCommand::RaiseLeaderEpochs(epochs.to_vec());
            self.propose(Command::Mirror(command)).await?;
        }

        let plan =
            plan_new_topics(context, &source_admin, &self.name, &mirror.spec, &source).await?;
        let mut findings = plan.findings;
        if mirror.spec.requires_acls && !plan.topics.is_empty() {
            // A topic without ACLs may be open to everyone. The report has the reason of a failure, which
            // may concern only the quotas.
            drop(Box::pin(self.sync_security(mirror)).await);
        }
        for topics in in_commands(plan.topics) {
            let count = topics.len();
            if let Err(failure) = self.change(MirrorChange::CreateTopics(topics)).await {
                findings.push(lack_of_room(failure)?);
                continue;
            }
            tracing::info!(
                mirror = &*self.name,
                topics = count,
                "created mirror topics"
            );
        }

        let image = context.metadata.image();
        let (changes, unplaced) = Planner {
            image: &image,
            settings: &context.settings,
            full_disks: &context.metadata.full_disks(),
            rng: &context.rng,
            mirror: &self.name,
            spec: &mirror.spec,
            source: &source,
        }
        .new_partitions();
        findings.extend(unplaced);
        if let Err(failure) = self.change_each(changes).await {
            findings.push(lack_of_room(failure)?);
        }

        let topics = followed_topics(&image, &self.name);
        let with_other_id = topics
            .iter()
            .filter(|(topic, it)| it.source_id != Some(topic.id));
        findings.extend(other_ids(
            &with_other_id.map(|(it, _)| &*it.name).collect::<Vec<_>>(),
        ));
        let names = topics.iter().map(|(it, _)| &*it.name);
        findings.extend(fewer_replicas(
            &image,
            &context.settings,
            &mirror.spec,
            &source,
            names,
        ));
        findings.extend(
            self.fail_lost_topics(&source_admin, &source, &topics, &mut sync_state.missing)
                .await?,
        );
        self.report_findings(SyncTask::Topics, findings);

        let is_fresh = |(at, count): (Instant, usize)| {
            count == topics.len() && at.elapsed() < self.options().settings_interval
        };
        if !sync_state.settings.is_some_and(is_fresh) {
            let findings = self.sync_settings(&source_admin, &topics).await?;
            self.report_findings(SyncTask::Settings, findings);
            sync_state.settings = Some((Instant::now(), topics.len()));
        }
        Ok(())
    }

    /// Fails the topics that the source no longer has. Returns findings for those that it only hides.
    async fn fail_lost_topics(
        &self,
        source_admin: &SourceAdmin,
        source: &SourceCluster,
        topics: &[(&Topic, &MirrorTopic)],
        missing: &mut MissingTopics,
    ) -> Result<Vec<Finding>, SyncError> {
        let mut unseen = topics.to_vec();
        unseen.retain(|(topic, state)| original(source, topic, state).is_none());
        let (mut gone, mut findings) = (Vec::new(), Vec::new());
        if !unseen.is_empty() {
            let names: BTreeSet<String> =
                unseen.iter().map(|(it, _)| it.name.to_string()).collect();
            let short_timeout = source_admin.with_timeout(self.options().peer_timeout);
            let views = short_timeout.views_of(&source.brokers, Some(&names)).await;
            for (topic, state) in unseen {
                if let Some(failure) = fate(&views, source.brokers.len(), topic, state) {
                    gone.push((topic.id, failure));
                } else if views.iter().any(|view| view.denies(&topic.name)) {
                    let message = "the mirror's user may not describe it at the source; allow it Read and DescribeConfigs there";
                    findings.push(error(format!("topic {}", topic.name), message));
                }
            }
        }
        let failed = missing.confirm(gone, Instant::now(), self.options().deletion_delay);
        if !failed.is_empty() {
            self.change(MirrorChange::FailTopics(failed.clone()))
                .await?;
            for (topic, _) in topics {
                if let Some((_, failure)) = failed.iter().find(|(id, _)| *id == topic.id) {
                    tracing::warn!(
                        mirror = &*self.name,
                        topic = &*topic.name,
                        "a mirror topic has failed: {failure}"
                    );
                }
            }
        }
        Ok(findings)
    }

    /// Copies the settings of topics. Findings that are errors name the topics that got none.
    pub(super) async fn sync_settings(
        &self,
        source_admin: &SourceAdmin,
        topics: &[(&Topic, &MirrorTopic)],
    ) -> Result<Vec<Finding>, SyncError> {
        let _turn = self.settings_turn.lock().await;
        let names: Vec<String> = topics.iter().map(|(it, _)| it.name.to_string()).collect();
        let described = source_admin.settings(&names).await?;
        // The settings have no topic id. Those of a re-created topic could delete the only copy.
        let source = source_admin
            .cluster(Some(&names.into_iter().collect()))
            .await?;
        let image = self.context().metadata.image();
        let layers = self.context().settings.layers(&image);
        let (mut changes, mut findings) = (Vec::new(), Vec::new());
        let mut skipped = SkippedSettings::default();
        let copies_minimum =
            (self.mirror_in(&image)).is_some_and(|it| it.spec.copies_min_insync_replicas);
        for &(topic, state) in topics {
            let is_copied =
                image.is_mirror_topic(topic.id) && original(&source, topic, state).is_some();
            let Some(described) = described.get(&*topic.name).filter(|_| is_copied) else {
                continue;
            };
            let current = overrides(&image, topic);
            let wanted = described.as_ref().map_err(explained).and_then(|it| {
                let mut wanted = settings::wanted(&layers, &topic.name, &current, it, &mut skipped)
                    .map_err(line)?;
                if copies_minimum {
                    settings::copy_minimum(&layers, it, &mut wanted);
                }
                let rules = self.context().settings.topic_rules(&image, &topic.name);
                rules.check_settings(&current, &wanted).map_err(line)?;
                Ok(wanted)
            });
            match wanted {
                Ok(wanted) if wanted == current => {}
                Ok(wanted) => changes.push(MirrorChange::SetTopicConfigs {
                    topic: topic.id,
                    changes: settings::changes(&current, wanted),
                }),
                Err(why) => {
                    let config = self.context().settings.topic(&image, &topic.name);
                    let is_compacted = Retention::of(&config).is_compacted;
                    findings.push(settings::not_copied(&topic.name, &why, is_compacted));
                }
            }
        }
        self.change_each(changes).await?;
        findings.extend(skipped.findings());
        Ok(findings)
    }

    async fn change_each(&self, mut changes: Vec<MirrorChange>) -> Result<(), SyncError> {
        while !changes.is_empty() {
            let next = changes.split_off(changes.len().saturating_sub(CONCURRENT_CHANGES));
            let proposals: Vec<_> = next.into_iter().map(|it| self.change(it)).collect();
            join_all(proposals)
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
        Ok(())
    }
}

/// Topics that each fit can exceed the replica limit together. That is reported, and does not abort the sync.
fn lack_of_room(failure: SyncError) -> Result<Finding, SyncError> {
    match failure {
        SyncError::Refused(
            why @ (Refused::TooManyReplicas { .. } | Refused::TooManyPartitions { .. }),
        ) => Ok(error(
            "topics",
            format!("new topics or partitions are not copied: {why}"),
        )),
        other => Err(other),
    }
}

fn overrides(image: &Image, topic: &Topic) -> ConfigOverrides {
    let resource = ConfigResource::Topic(topic.name.clone());
    let configs = image.configs(&resource);
    configs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Splits new topics into commands of limited size.
fn in_commands(topics: Vec<NewMirrorTopic>) -> Vec<Vec<NewMirrorTopic>> {
    let mut commands: Vec<Vec<NewMirrorTopic>> = Vec::new();
    let mut partitions = 0;
    for topic in topics {
        partitions += topic.leader_epochs.len();
        match commands.last_mut() {
            Some(last)
                if last.len() < TOPICS_PER_COMMAND && partitions <= PARTITIONS_PER_COMMAND =>
            {
                last.push(topic);
            }
            _ => {
                partitions = topic.leader_epochs.len();
                commands.push(vec![topic]);
            }
        }
    }
    commands
}
