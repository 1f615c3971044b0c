//! The ACL that stops the writers of a topic at the source (mirroring rule 20).

use std::collections::BTreeSet;

use chronik_base::ids::TopicId;
use chronik_base::security::Principal;
use chronik_base::security::acl::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType, WILDCARD,
};
use chronik_client::ClientError;
use chronik_client::admin::{create_acls, delete_acls, list_acls};
use chronik_core::metadata::mirror::{Mirror, MirrorChange, MirrorState};
use chronik_core::metadata::{Image, Topic};
use chronik_protocol::ErrorCode;

use super::protection::{is_on_topic, is_protected};
use super::worker::{SyncError, Worker};
use crate::findings::{explained, line, some_of};
use crate::source_admin::SourceAdmin;

pub(super) fn fence_of(topic: &str) -> AclBinding {
    AclBinding {
        pattern: ResourcePattern {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: topic.into(),
        },
        entry: AccessControlEntry {
            principal: Principal::user(WILDCARD),
            host: WILDCARD.into(),
            operation: AclOperation::Write,
            permission_type: AclPermissionType::Deny,
        },
    }
}

pub(super) fn is_fence(acl: &AclBinding) -> bool {
    &*acl.pattern.name != WILDCARD && *acl == fence_of(&acl.pattern.name)
}

/// Why a topic must not be fenced at a source with these ACLs. `is_ours` is whether an earlier promotion
/// may have left its fence there.
pub(super) fn objection(acls: &[AclBinding], topic: &str, is_ours: bool) -> Option<String> {
    let on_topic = |acl: &&AclBinding| is_on_topic(acl, topic);
    let (fences, others): (Vec<_>, Vec<_>) =
        acls.iter().filter(on_topic).partition(|acl| is_fence(acl));
    if !fences.is_empty() && !is_ours {
        // A refusal would remove the user's own ACL.
        Some(format!(
            "topic {topic}: the source denies Write on it already; promote it without the fence"
        ))
    } else if others.is_empty() {
        // Brokers don't reveal the setting. Without it only super users can write, who ignore a fence.
        Some(format!(
            "topic {topic}: the fence would be its first ACL at the source, which locks out its readers under allow.everyone.if.no.acl.found; allow them by ACLs first, or stop the producers and promote without the fence"
        ))
    } else {
        None
    }
}

/// Why these topics can't be fenced. Empty if they can.
pub(crate) async fn objections(
    source_admin: &SourceAdmin,
    mirror: &Mirror,
    topics: &[&Topic],
) -> Vec<String> {
    let listing = Box::pin(list_acls(source_admin.client()));
    match source_admin.in_time("DescribeAcls", listing).await {
        Ok(acls) => topics
            .iter()
            .filter_map(|it| objection(&acls, &it.name, mirror.acl_fences.contains(&it.id)))
            .collect(),
        Err(why) if why.is(ErrorCode::SecurityDisabled) => vec![
            "the source has no authorizer, so an ACL can't fence it; stop the producers, and promote without the fence".to_owned(),
        ],
        Err(why) => vec![format!("the source can't be fenced: {}", explained(&why))],
    }
}

/// What the fence at the end of a promotion covers.
#[derive(Default)]
pub(crate) struct FinalFence<'a> {
    pub(super) topics: Vec<&'a Topic>,
    /// About the topics that the source will go on writing to.
    pub(crate) note: Option<String>,
}

impl<'a> FinalFence<'a> {
    /// For topics of which none can be fenced.
    pub(crate) fn impossible(topics: &[&Topic], why: &str) -> Self {
        let names = some_of(topics.iter().map(|it| &it.name));
        let note = format!(
            "the source is not fenced for {names}, so records that it accepts after the promotion would be missing here; keep producers away from it, because {why}"
        );
        Self {
            topics: Vec::new(),
            note: (!topics.is_empty()).then(|| line(note)),
        }
    }

    /// Only an error that may pass is returned. Whether the mirror's user may create ACLs is not known yet.
    pub(crate) async fn plan(
        source_admin: &SourceAdmin,
        mirror: &Mirror,
        topics: &[&'a Topic],
    ) -> Result<Self, ClientError> {
        let listing = Box::pin(list_acls(source_admin.client()));
        let acls = match source_admin.in_time("DescribeAcls", listing).await {
            Ok(acls) => acls,
            Err(why) if why.is_retriable() => return Err(why),
            Err(why) if why.is(ErrorCode::SecurityDisabled) => {
                return Ok(Self::impossible(topics, "it has no authorizer"));
            }
            Err(why) => return Ok(Self::impossible(topics, &refused(&why))),
        };
        // The user's own ACL does the same, and a refusal must not remove it.
        let needs_one =
            |it: &&Topic| mirror.acl_fences.contains(&it.id) || !acls.contains(&fence_of(&it.name));
        let (topics, without_acls): (Vec<_>, Vec<_>) = (topics.iter().copied())
            .filter(needs_one)
            .partition(|it| is_protected(&acls, &it.name));
        let why = "the first ACL of a topic could lock out its readers";
        Ok(Self {
            topics,
            ..Self::impossible(&without_acls, why)
        })
    }
}

fn refused(why: &ClientError) -> String {
    format!("it has refused a request: {}", explained(why))
}

/// The note about fences that an earlier promotion has left in this cluster, when it was the source.
pub(crate) fn local_fences<'a>(
    image: &Image,
    topics: impl Iterator<Item = &'a str>,
) -> Option<String> {
    let fences = image.acls().iter().filter(|it| is_fence(it));
    let fenced: BTreeSet<&str> = fences.map(|it| &*it.pattern.name).collect();
    let fenced = some_of(topics.filter(|it| fenced.contains(it)));
    (!fenced.is_empty()).then(|| {
        format!(
            "an ACL of this cluster denies everyone Write on {fenced}, like the fence of an earlier promotion; before producers move here, see: chronik acl remove"
        )
    })
}

/// The topics that a refused or cancelled promotion has left fenced.
pub(crate) fn leftovers<'a>(image: &'a Image, mirror: &Mirror) -> Vec<&'a Topic> {
    let is_stopping = |id: TopicId| {
        image
            .mirror_topic(id)
            .is_some_and(|it| it.state == MirrorState::Stopping)
    };
    let left = mirror.acl_fences.iter().filter(|id| !is_stopping(**id));
    left.filter_map(|id| image.topic_by_id(*id).map(|it| &**it))
        .collect()
}

impl Worker {
    /// Fences those of the topics for which the source allows it. It can be repeated.
    pub(super) async fn fence_where_possible<'a>(
        &self,
        source_admin: &SourceAdmin,
        mirror: &Mirror,
        topics: &[&'a Topic],
    ) -> Result<FinalFence<'a>, SyncError> {
        if topics.is_empty() {
            return Ok(FinalFence::default());
        }
        let fence = FinalFence::plan(source_admin, mirror, topics).await?;
        if fence.topics.is_empty() {
            return Ok(fence);
        }
        let ids = fence.topics.iter().map(|it| it.id).collect();
        self.change(MirrorChange::NoteAclFences(ids)).await?;
        let acls: Vec<_> = fence.topics.iter().map(|it| fence_of(&it.name)).collect();
        let creation = Box::pin(create_acls(source_admin.client(), &acls));
        match source_admin.in_time("CreateAcls", creation).await {
            Ok(()) => Ok(fence),
            Err(why) if why.is_retriable() => Err(why.into()),
            Err(why) => Ok(FinalFence::impossible(topics, &refused(&why))),
        }
    }

    pub(super) async fn remove_fences(
        &self,
        image: &Image,
        mirror: &Mirror,
    ) -> Result<(), SyncError> {
        let topics = leftovers(image, mirror);
        let acls: Vec<_> = topics.iter().map(|it| fence_of(&it.name)).collect();
        let source_admin = self.source_admin(mirror).await?;
        let client = source_admin.client();
        let deletion = Box::pin(delete_acls(client, &acls));
        if let Err(why) = source_admin.in_time("DeleteAcls", deletion).await {
            if why.is_retriable() {
                return Err(why.into());
            }
            // A user who may not delete them may never have created them.
            let existing = source_admin
                .in_time("DescribeAcls", Box::pin(list_acls(client)))
                .await?;
            if acls.iter().any(|it| existing.contains(it)) {
                return Err(why.into());
            }
        }
        let ids = topics.iter().map(|it| it.id).collect();
        self.change(MirrorChange::ForgetAclFences(ids)).await
    }
}
