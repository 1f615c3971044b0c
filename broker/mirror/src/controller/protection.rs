//! Finds out whether a copy would be less protected than its source, or would lack groups without anyone
//! noticing (mirroring rule 17).

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::security::acl::{AclBinding, ResourceType};
use chronik_client::ClientError;
use chronik_client::admin::{describe_group, list_acls};
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::MirrorSpec;
use chronik_core::metadata::topic_names::is_internal;
use chronik_protocol::ErrorCode;

use super::acl_fence::is_fence;
use super::security::is_skipped;
use super::topics::includes;
use super::worker::SyncError;
use crate::MirrorContext;
use crate::findings::{error, explained, some_of, warning};
use crate::proto::{Finding, ImpliedSpec};
use crate::source_admin::{SourceAdmin, SourceCluster};

const WITHOUT_ACLS: &str = "--acls=false (acls: false in a ChronikMirror)";
/// Only an ACL for all groups lets a user describe this one.
const UNUSED_GROUP: &str = "chronik-mirror-permission-check";

/// The ACLs of the source. One without an authorizer has none.
pub(super) async fn source_acls(source: &SourceAdmin) -> Result<Vec<AclBinding>, ClientError> {
    let listing = Box::pin(list_acls(source.client()));
    match source.in_time("DescribeAcls", listing).await {
        Err(why) if why.is(ErrorCode::SecurityDisabled) => Ok(Vec::new()),
        listed => listed,
    }
}

pub(super) fn is_on_topic(acl: &AclBinding, topic: &str) -> bool {
    acl.pattern.resource_type == ResourceType::Topic && acl.pattern.matches(topic)
}

/// Whether ACLs decide who may use a topic. The fence of a promotion does not count.
pub(super) fn is_protected<'a>(
    acls: impl IntoIterator<Item = &'a AclBinding>,
    topic: &str,
) -> bool {
    let mut acls = acls.into_iter();
    acls.any(|acl| is_on_topic(acl, topic) && !is_fence(acl))
}

/// Why topics must not be used here. They have ACLs at the source.
pub(super) fn without_authorizer(topics: &str) -> String {
    format!(
        "the source has ACLs for {topics}, and this cluster has no authorizer, so every client could read and write here; set authorizer.class.name (spec.authorization of a ChronikCluster), or accept that with {WITHOUT_ACLS}"
    )
}

fn unreadable(why: &ClientError) -> String {
    format!(
        "the source's ACLs can't be read: {}; or go without them, with {WITHOUT_ACLS}",
        explained(why)
    )
}

/// Why each of these new topics has to wait, if it does. No request is sent for a mirror that does not
/// require ACLs.
pub(super) async fn unprotected_topics(
    context: &MirrorContext,
    source_admin: &SourceAdmin,
    spec: &MirrorSpec,
    topics: &[&str],
) -> BTreeMap<String, String> {
    if !spec.requires_acls || topics.is_empty() {
        return BTreeMap::new();
    }
    let has_authorizer = context.settings.config().authorizer.is_some();
    let acls = source_acls(source_admin).await;
    let reason = |topic: &str| match &acls {
        Ok(acls) => {
            (!has_authorizer && is_protected(acls, topic)).then(|| without_authorizer("it"))
        }
        Err(why) => Some(unreadable(why)),
    };
    let topics = topics.iter();
    topics
        .filter_map(|it| Some(((*it).to_owned(), reason(it)?)))
        .collect()
}

/// A mirror that is about to be created.
pub(crate) struct NewMirror<'a> {
    pub(crate) image: &'a Image,
    pub(crate) has_authorizer: bool,
    pub(crate) spec: &'a MirrorSpec,
    pub(crate) implied: ImpliedSpec,
    pub(crate) source: &'a SourceCluster,
}

impl NewMirror<'_> {
    /// Those that are errors refuse the mirror.
    pub(crate) async fn findings(&self, source: &SourceAdmin) -> Result<Vec<Finding>, SyncError> {
        let (spec, mut findings) = (self.spec, Vec::new());
        let copies_groups = !spec.groups.include.is_empty();
        if !spec.copies_acls && !copies_groups {
            return Ok(findings);
        }
        let acls = source_acls(source).await;
        match &acls {
            _ if !spec.copies_acls => {}
            Ok(acls) => {
                let objection = self.objection(acls, &NameMatcher::new(&spec.topics)?);
                findings.extend(objection.map(|why| error("ACLs", why)));
            }
            Err(why) => findings.push(error("ACLs", unreadable(why))),
        }
        // A user who may describe the cluster is shown all groups.
        let may_miss_groups = acls.is_err_and(|it| it.is(ErrorCode::ClusterAuthorizationFailed));
        if copies_groups && may_miss_groups && !may_describe_any_group(source).await? {
            let hidden = "the mirror's user may describe neither the source's cluster nor all its groups, so the source hides the others, and their consumers would not find their offsets here";
            findings.push(if self.implied.groups {
                let advice = "allow it Describe on all groups, or name those that it may describe with --groups (groups.include in a ChronikMirror); --groups '' copies none";
                error("groups", format!("{hidden}; {advice}"))
            } else {
                warning("groups", hidden)
            });
        }
        Ok(findings)
    }

    /// What speaks against copying these ACLs. `matcher` is that of the spec's topics.
    fn objection(&self, acls: &[AclBinding], matcher: &NameMatcher) -> Option<String> {
        if !self.has_authorizer {
            let topics = self.source.topics.iter();
            let protected = topics
                .filter(|(name, it)| includes(matcher, name, it) && is_protected(acls, name))
                .map(|(name, _)| name);
            let protected = some_of(protected);
            return (!protected.is_empty()).then(|| without_authorizer(&protected));
        }
        if !self.implied.acls {
            return None;
        }
        // A default must not change who may use the topics that this cluster has already.
        let existing: BTreeSet<&AclBinding> = self.image.acls().iter().collect();
        let is_new = |acl: &&AclBinding| {
            !existing.contains(acl) && !is_skipped(self.spec, &acl.entry.principal)
        };
        let new: Vec<_> = acls.iter().filter(is_new).collect();
        let names = self.image.topics().map(|it| &*it.name);
        let others: BTreeSet<&str> = names
            .filter(|it| !is_internal(it) && !matcher.matches(it))
            .filter(|it| is_protected(new.iter().copied(), it))
            .collect();
        let first = others.first()?;
        let example = new.iter().find(|it| is_protected([**it], first))?;
        Some(format!(
            "the source's ACLs would also apply to {}, which the mirror does not copy, for example {example}; accept that with --acls (acls: true in a ChronikMirror), leave out principals with --skip-principal, or copy no ACLs with {WITHOUT_ACLS}",
            some_of(&others)
        ))
    }
}

async fn may_describe_any_group(source: &SourceAdmin) -> Result<bool, ClientError> {
    let description = Box::pin(describe_group(source.client(), UNUSED_GROUP));
    match source.in_time("DescribeGroups", description).await {
        Err(why) if why.is(ErrorCode::GroupAuthorizationFailed) => Ok(false),
        Err(why) if !why.is(ErrorCode::GroupIdNotFound) => Err(why),
        _ => Ok(true),
    }
}
