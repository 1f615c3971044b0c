//! Lists what a mirror would copy, and what would not move or would change. Changes nothing.
//!
//! `records` looks into the source's partitions, `clients` at its groups, users and transactions.

mod clients;
mod records;

use std::collections::{BTreeMap, BTreeSet};

use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{Mirror, MirrorSpec};
use chronik_core::metadata::topic_names::SCHEMAS_TOPIC;
use chronik_core::metadata::{Capability, Image};

use crate::controller::SyncError;
use crate::controller::promotion::{known_obstacles, producer_note};
use crate::controller::protection::NewMirror;
use crate::controller::replicas::fewer_replicas;
use crate::controller::security_sync::plan_security;
use crate::controller::topic_sync::plan_new_topics;
use crate::controller::topics::{includes, original, other_ids, read_only_topics};
use crate::findings::{error, note, ranked, warning};
use crate::nodes::Nodes;
use crate::proto::{CheckMirrorResponse, Finding, ImpliedSpec};
use crate::source_admin::{SourceAdmin, SourceCluster};

pub(crate) struct Check<'a> {
    pub(crate) nodes: &'a Nodes,
    pub(crate) source_admin: &'a SourceAdmin,
    pub(crate) image: &'a Image,
    pub(crate) name: &'a str,
    pub(crate) spec: &'a MirrorSpec,
    pub(crate) implied: ImpliedSpec,
}

/// The warning about patterns that match no topic. `matcher` is that of the spec's topics.
pub(crate) fn no_topic_matches(
    spec: &MirrorSpec,
    matcher: &NameMatcher,
    source: &SourceCluster,
) -> Option<Finding> {
    let mut topics = source.topics.iter();
    let has_match = topics.any(|(name, it)| includes(matcher, name, it));
    let message = "none of the source's is included; a pattern must match a whole name (a|b, not a,b), and the mirror's user sees only topics that it may describe";
    (!has_match && !spec.topics.include.is_empty()).then(|| warning("topics", message))
}

/// What to do about the source's schema registry, if it has one.
fn schema_registry(matcher: &NameMatcher, source: &SourceCluster) -> Option<Finding> {
    let topic = source.topics.get(SCHEMAS_TOPIC)?;
    let message = if includes(matcher, SCHEMAS_TOPIC, topic) {
        "stop the source's schema registry before you promote this topic, or two registries will give out ids; before applications move, run chronik schema audit against it"
    } else {
        "it is not included, so a schema registry here would not know the ids in the copied records; include it, or keep using the source's registry"
    };
    Some(warning(format!("topic {SCHEMAS_TOPIC}"), message))
}

impl Check<'_> {
    pub(crate) async fn run(&self) -> Result<CheckMirrorResponse, SyncError> {
        let source = self.source_admin.cluster(None).await?;
        let (names, mut findings) = self.topics(&source).await?;
        let context = &self.nodes.local.context;
        let included = names.iter().map(String::as_str);
        findings.extend(fewer_replicas(
            self.image,
            &context.settings,
            self.spec,
            &source,
            included,
        ));
        if !self.existing().is_some_and(Mirror::is_active) {
            let mirror = NewMirror {
                image: self.image,
                has_authorizer: context.settings.config().authorizer.is_some(),
                spec: self.spec,
                implied: self.implied,
                source: &source,
            };
            findings.extend(Box::pin(mirror.findings(self.source_admin)).await?);
        }
        let (cluster, (security, _), (groups, group_findings), clients, (topics, record_findings)) = tokio::join!(
            biased;
            Box::pin(self.this_cluster()),
            Box::pin(plan_security(context, self.source_admin, self.spec, self.existing())),
            Box::pin(clients::groups(self, &source)),
            Box::pin(clients::logins_and_transactions(self.source_admin, self.image)),
            Box::pin(records::read(self.source_admin, &source, &names)),
        );
        findings.extend(
            [
                cluster,
                security.findings,
                group_findings,
                clients,
                record_findings,
            ]
            .concat(),
        );
        Ok(CheckMirrorResponse {
            source_cluster_id: self.source_admin.source().cluster_id().to_owned(),
            source_brokers: source.brokers.len() as u32,
            topics,
            groups,
            acls: security.included_acls as u32,
            quotas: security.included_quotas as u32,
            findings: ranked(findings),
        })
    }

    /// The mirror that would be continued.
    fn existing(&self) -> Option<&Mirror> {
        self.image.mirror(self.name).map(|it| &**it)
    }

    /// The topics that would be copied, and why the others would not.
    async fn topics(
        &self,
        source: &SourceCluster,
    ) -> Result<(BTreeSet<String>, Vec<Finding>), SyncError> {
        let context = &self.nodes.local.context;
        let plan =
            plan_new_topics(context, self.source_admin, self.name, self.spec, source).await?;
        let mut findings = plan.findings;
        let with_other_id = plan
            .topics
            .iter()
            .filter(|it| it.source_id != Some(it.topic.id));
        findings.extend(other_ids(
            &with_other_id
                .map(|it| it.topic.name.as_str())
                .collect::<Vec<_>>(),
        ));
        let mut names: BTreeSet<String> = plan.topics.into_iter().map(|it| it.topic.name).collect();

        let matcher = NameMatcher::new(&self.spec.topics)?;
        for (topic, state) in read_only_topics(self.image, self.name) {
            let subject = format!("topic {}", topic.name);
            if !matcher.matches(&topic.name) {
                findings.push(note(subject, "it is not included, so it is paused"));
            } else if state.has_failed() {
                if let Some(obstacle) = known_obstacles(topic, state).first() {
                    let why = obstacle.to_string();
                    let why = why.trim_start_matches(&format!("{subject}: "));
                    findings.push(error(subject, why));
                }
            } else if original(source, topic, state).is_none() {
                findings.push(error(subject, "the source has deleted or re-created it, or the mirror's user may not describe it"));
            } else {
                names.insert(topic.name.to_string());
            }
        }
        for (name, code) in source
            .errors
            .iter()
            .filter(|(name, _)| matcher.matches(name))
        {
            let message = format!("the source can't describe it now (error code {code})");
            findings.push(error(format!("topic {name}"), message));
        }
        findings.extend(no_topic_matches(self.spec, &matcher, source));
        findings.extend(schema_registry(&matcher, source));
        Ok((names, findings))
    }

    /// What is wrong on this side.
    async fn this_cluster(&self) -> Vec<Finding> {
        let (image, mut findings) = (self.image, Vec::new());
        let version = image.cluster_version();
        if !version.supports(Capability::Mirrors) {
            let message = format!(
                "its version is {version}, and mirrors need {}; see: chronik cluster upgrade",
                Capability::Mirrors.since()
            );
            findings.push(error("cluster", message));
        }
        let nodes = image.nodes_for_replicas().count();
        if let Some(replicas) = self
            .spec
            .replication_factor
            .filter(|it| usize::from(*it) > nodes)
        {
            let message = format!(
                "the replication factor is {replicas}, but only {nodes} nodes can have replicas"
            );
            findings.push(error("cluster", message));
        }
        let found = self.source_admin.source().cluster_id();
        if let Some(mirror) = self
            .existing()
            .filter(|it| it.is_active() && &*it.source_cluster_id != found)
        {
            let message = format!(
                "{}.properties leads to cluster {found}, but the mirror copies {}; correct its bootstrap.servers",
                self.name, mirror.source_cluster_id
            );
            findings.push(error("source", message));
        }
        let mut answers: BTreeMap<_, _> = self
            .nodes
            .reach_source(image, self.name)
            .await
            .into_iter()
            .collect();
        for node in image.nodes() {
            let subject = format!("node {}", node.id);
            findings.push(match answers.remove(&node.id) {
                Some(Ok(id)) if id == found => continue,
                Some(Ok(id)) => error(
                    subject,
                    format!(
                        "its {}.properties leads to cluster {id} instead of {found}",
                        self.name
                    ),
                ),
                Some(Err(why)) => error(
                    subject,
                    format!("it can't read the source: {}", why.message()),
                ),
                None => warning(
                    subject,
                    "it is down, so its way to the source is not checked",
                ),
            });
        }
        let cleared = if image.has_moved_producer_ids() {
            producer_note(image)
        } else {
            let message = "this cluster has given out ids that the source may have given out too, so the state of those is cleared";
            image.has_given_producer_ids().then(|| message.to_owned())
        };
        findings.extend(cleared.map(|it| note("producers", format!("at a promotion, {it}"))));
        findings
    }
}
