//! What the copy lacks although its logs end where the source's do: older records, offsets and replicas
//! (mirroring rule 21). Changes nothing.

use std::collections::BTreeSet;

use chronik_core::metadata::{Capability, ClusterVersion};

use super::check::PromotionCheck;
use super::obstacle::{MAX_LISTED, Obstacle};
use super::verifier::Observation;
use crate::controller::acl_fence::local_fences;
use crate::controller::log_starts::{COPY_AGAIN, compare_log_starts};
use crate::controller::protection::{is_protected, without_authorizer};
use crate::controller::replicas::fewer_replicas;
use crate::controller::topics::topics_of;
use crate::findings::{ACCEPT_LOSS, line, some_of};
use crate::groups::{
    GroupSyncError, LEFT_BEHIND, WITH_MEMBERS_HERE, is_left_behind, settings_findings,
};
use crate::proto::{DescribeNodeRequest, GroupState, MirrorGroup};

#[derive(Debug, Default)]
pub(crate) struct Gaps {
    pub(crate) obstacles: Vec<Obstacle>,
    /// What a user should know, but is no loss, or one that was accepted.
    pub(crate) notes: Vec<String>,
}

impl PromotionCheck<'_> {
    /// Takes the groups as their last round has left them.
    pub(super) async fn gaps(&self, seen: &Observation) -> Gaps {
        let (mut gaps, groups) = tokio::join!(
            biased;
            Box::pin(self.record_gaps(seen)),
            Box::pin(self.group_gaps()),
        );
        gaps.obstacles.extend(groups.obstacles);
        gaps.notes.extend(groups.notes);
        if topics_of(self.image, &self.mirror.name).is_empty() {
            let note = "the mirror has no topics, so this cluster has none of the source's records from it; see: chronik mirror check";
            gaps.notes.push(format!("{note} {}", self.mirror.name));
        }
        let replicas = fewer_replicas(
            self.image,
            &self.nodes.local.context.settings,
            &self.mirror.spec,
            &seen.source,
            self.topics.iter().map(|(it, _)| &*it.name),
        );
        gaps.notes
            .extend(replicas.map(|it| format!("{}: {}", it.subject, it.message)));
        let names = self.topics.iter().map(|(it, _)| &*it.name);
        gaps.notes.extend(local_fences(self.image, names));
        gaps.obstacles.extend(self.unprotected_topics());
        gaps.notes = gaps.notes.iter().map(line).collect();
        gaps
    }

    /// The source may have got its ACLs after the topics were copied.
    fn unprotected_topics(&self) -> Option<Obstacle> {
        let context = &self.nodes.local.context;
        if !self.mirror.spec.requires_acls || context.settings.config().authorizer.is_some() {
            return None;
        }
        // It has what the promotion has just copied.
        let image = context.metadata.image();
        let copied = &image.mirror(&self.mirror.name)?.acls;
        let names = self.topics.iter().map(|(it, _)| &*it.name);
        let protected = names.filter(|it| is_protected(copied.iter(), it));
        note(protected, |topics| without_authorizer(&topics)).map(Obstacle::Final)
    }

    async fn record_gaps(&self, seen: &Observation) -> Gaps {
        // A node that does not know the time takes no record for expired.
        let now_ms = self.nodes.local.context.clock.expiry_ms().unwrap_or(0);
        let starts = compare_log_starts(
            self.source_admin,
            &seen.source,
            self.topics,
            &seen.leaders,
            now_ms,
        )
        .await;
        let mut gaps = Gaps::default();
        let unknown = starts.unknown.iter();
        gaps.obstacles
            .extend(unknown.map(|(key, why)| Obstacle::of_partition(key, why)));
        let lacking = starts.lacks().into_iter();
        let lacking = lacking.map(|(topic, lack)| format!("topic {topic}: {lack}"));
        if self.accepts_loss {
            let count = lacking.len();
            gaps.notes.extend(lacking.take(MAX_LISTED));
            let more = count.checked_sub(MAX_LISTED).filter(|it| *it > 0);
            gaps.notes
                .extend(more.map(|it| format!("{it} more topics lack offsets")));
        } else {
            gaps.obstacles.extend(
                lacking.map(|it| Obstacle::Final(format!("{it}; {ACCEPT_LOSS}; {COPY_AGAIN}"))),
            );
        }
        gaps.notes.extend(note(&starts.expired, |topics| {
            format!("the source has older records of {topics}, but they are past its retention")
        }));
        let missed = self.topics.iter().filter_map(|(topic, state)| {
            let counts = state.missed_offsets.values().copied();
            let count = counts.reduce(u64::saturating_add)?;
            Some(format!("{count} of {}", topic.name))
        });
        gaps.notes.extend(note(missed, |counts| {
            format!("the source has deleted offsets before they were copied: {counts}")
        }));
        gaps
    }

    async fn group_gaps(&self) -> Gaps {
        if self.mirror.spec.groups.include.is_empty() {
            return Gaps::default();
        }
        let request = DescribeNodeRequest {
            mirror: self.mirror.name.to_string(),
            groups: true,
            ..Default::default()
        };
        let limit = self.nodes.options.peer_timeout;
        let (mut groups, mut unknown) = (Vec::new(), BTreeSet::new());
        for (node, answer) in self.nodes.reports(self.image, request, limit).await {
            match answer {
                Ok(report) => {
                    for mirror in report.mirrors {
                        groups.extend(mirror.groups);
                        unknown.extend(Some(mirror.group_error).filter(|it| !it.is_empty()));
                    }
                }
                Err(why) => drop(unknown.insert(format!("node {node}: {}", why.message()))),
            }
        }
        groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let (topics, version) = (self.names(), self.image.cluster_version());
        let mut gaps = judge_groups(
            &groups,
            &topics,
            self.ends_mirror,
            self.accepts_loss,
            version,
        );
        gaps.notes.extend(note(unknown, |why| {
            format!("not all groups are checked: {why}")
        }));
        gaps
    }
}

/// `None` if there are no items.
fn note(
    items: impl IntoIterator<Item = impl std::fmt::Display>,
    text: impl FnOnce(String) -> String,
) -> Option<String> {
    Some(some_of(items)).filter(|it| !it.is_empty()).map(text)
}

/// What the groups mean for a promotion of these topics.
pub(super) fn judge_groups(
    groups: &[MirrorGroup],
    topics: &BTreeSet<String>,
    ends_mirror: bool,
    accepts_loss: bool,
    version: ClusterVersion,
) -> Gaps {
    let concerns = |names: &[String]| names.iter().any(|it| topics.contains(it));
    let (mut gaps, mut concerned) = (Gaps::default(), Vec::new());
    let (mut active, mut behind, mut ahead) = (Vec::new(), Vec::new(), Vec::new());
    for group in groups {
        if !ends_mirror && !concerns(&group.topics) {
            continue;
        }
        let name = group.name.as_str();
        concerned.push((name, group.settings_warning.as_str()));
        active.extend(group.active_at_source.then_some(name));
        // One that has members here has moved, and is meant to read on.
        ahead.extend((concerns(&group.ahead_topics) && !group.has_members).then_some(name));
        if !concerns(&group.behind_topics) {
            continue;
        }
        // In earlier versions no flag could lift the obstacle.
        if is_left_behind(group) && !accepts_loss && version.supports(Capability::MirrorLosses) {
            let obstacle = format!("group {name}: {LEFT_BEHIND}; {ACCEPT_LOSS}");
            gaps.obstacles.push(Obstacle::Group(obstacle));
        } else if group.state() == GroupState::Promoted {
            behind.push(name);
        } else {
            let error = GroupSyncError::Group {
                group: name.to_owned(),
                reason: WITH_MEMBERS_HERE.to_owned(),
            };
            gaps.obstacles.push(Obstacle::Group(error.to_string()));
        }
    }
    let notes = [
        note(active, |groups| {
            format!(
                "these groups still have members at the source, which get no new records after the promotion, and whose commits may stay there: {groups}"
            )
        }),
        note(behind, |groups| {
            format!(
                "these groups are active here, and lack offsets that they have at the source, so they may repeat records, or skip them where they have no offset: {groups}"
            )
        }),
        note(ahead, |groups| {
            format!(
                "these groups have read further here than at the source, and continue from there: {groups}; to undo a trial run, delete its group here before the promotion, which drops its offsets in all topics"
            )
        }),
    ];
    gaps.notes.extend(notes.into_iter().flatten());
    let settings = settings_findings(concerned).into_iter();
    let settings = settings.take(MAX_LISTED);
    gaps.notes
        .extend(settings.map(|it| format!("{}: {}", it.subject, it.message)));
    gaps
}
