//! Decides which ACLs and quotas to create and to remove (mirroring rule 17). No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use chronik_base::security::Principal;
use chronik_base::security::acl::{AclBinding, AclPermissionType};
use chronik_base::security::quota::{EntityName, QuotaAlteration, QuotaEntity, QuotaKey};
use chronik_client::admin::Quotas;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{Mirror, MirrorChange, MirrorSpec};

use super::acl_fence::is_fence;
use crate::findings::{error, some_of, warning};
use crate::proto::Finding;

const CHANGES_PER_COMMAND: usize = 1000;

/// What differs between the source and this cluster.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct SecurityPlan {
    /// Also those that exist, and are claimed.
    pub(crate) create_acls: Vec<AclBinding>,
    pub(crate) delete_acls: Vec<AclBinding>,
    pub(crate) quotas: Vec<QuotaAlteration>,
    /// How many of the source's the mirror includes.
    pub(crate) included_acls: usize,
    pub(crate) included_quotas: usize,
    pub(crate) findings: Vec<Finding>,
}

impl SecurityPlan {
    /// Adds the changes of ACLs. `mirror` is `None` before its creation.
    pub(crate) fn follow_acls(
        &mut self,
        image: &Image,
        spec: &MirrorSpec,
        mirror: Option<&Mirror>,
        source: Vec<AclBinding>,
    ) {
        let is_managed = |acl: &AclBinding| !is_skipped(spec, &acl.entry.principal);
        let source: BTreeSet<AclBinding> = source.into_iter().collect();
        if mirror.is_some_and(|it| it.has_adopted) {
            let local = image.acls().iter().filter(|acl| {
                let is_copy = image
                    .mirrors()
                    .any(|it| it.is_active() && it.acls.contains(acl));
                is_managed(acl) && !source.contains(acl) && !is_copy
            });
            self.report_local("ACLs", local);
        }
        let (mut wanted, mut unknown_fences) = (BTreeSet::new(), Vec::new());
        for acl in source.into_iter().filter(is_managed) {
            if is_fence(&acl) {
                if !is_fence_of_a_promotion(image, &acl.pattern.name) {
                    unknown_fences.push(acl.pattern.name);
                }
            } else if let Err(why) = acl.validate() {
                self.findings.push(error(
                    format!("ACL {acl}"),
                    format!("it is not copied: {why}"),
                ));
            } else {
                wanted.insert(acl);
            }
        }
        if !unknown_fences.is_empty() {
            let message = format!(
                "the ACL that denies everyone Write on {} is not copied, because promotions fence topics with it; if it is yours, add it with: chronik acl add",
                some_of(unknown_fences)
            );
            self.findings.push(warning("ACLs", message));
        }
        let existing: BTreeSet<&AclBinding> = image.acls().iter().collect();
        self.included_acls = wanted.len();
        self.delete_acls = (mirror.into_iter())
            .flat_map(|it| it.acls.difference(&wanted))
            .filter(|it| is_managed(it))
            .cloned()
            .collect();
        let is_claimed = |acl: &AclBinding| {
            mirror.is_some_and(|mirror| image.may_claim(mirror, |it| it.acls.contains(acl)))
        };
        self.create_acls = wanted
            .into_iter()
            .filter(|it| !existing.contains(it) || is_claimed(it))
            .collect();
    }

    /// Adds the changes of quotas. `mirror` is `None` before its creation.
    pub(crate) fn follow_quotas(
        &mut self,
        image: &Image,
        spec: &MirrorSpec,
        mirror: Option<&Mirror>,
        source: Quotas,
    ) {
        let none = BTreeSet::new();
        let owned = mirror.map_or(&none, |it| &it.quotas);
        let is_managed = |entity: &QuotaEntity| match entity {
            QuotaEntity::User(EntityName::Name(user))
            | QuotaEntity::UserAndClientId(EntityName::Name(user), _) => {
                !is_skipped(spec, &Principal::user(user))
            }
            _ => true,
        };
        let mut listed = BTreeMap::new();
        for (entity, limits) in source.into_iter().filter(|(entity, _)| is_managed(entity)) {
            listed.extend(
                limits
                    .into_iter()
                    .map(|(key, value)| ((entity.clone(), key), value)),
            );
        }
        self.included_quotas = listed.len();
        for (id, value) in &listed {
            let (entity, key) = id;
            let current = image.client_quotas().get(entity, *key);
            let is_claimed =
                mirror.is_some_and(|mirror| image.may_claim(mirror, |it| it.quotas.contains(id)));
            match QuotaAlteration::validate(entity.clone(), key.name(), Some(*value)) {
                Ok(alteration) if alteration.value == current => self.quotas.extend(is_claimed.then_some(alteration)),
                Ok(alteration) if current.is_none() || owned.contains(id) => self.quotas.push(alteration),
                Ok(_) => self.findings.push(warning(
                    subject(entity, *key),
                    format!("it is {value} at the source, but was set to another value here; remove it here to have it copied"),
                )),
                Err(why) => self.findings.push(error(subject(entity, *key), format!("it is not copied: {why}"))),
            }
        }
        let gone = owned
            .iter()
            .filter(|id| is_managed(&id.0) && !listed.contains_key(id));
        self.quotas
            .extend(gone.map(|(entity, key)| QuotaAlteration {
                entity: entity.clone(),
                key: *key,
                value: None,
            }));
        if mirror.is_some_and(|it| it.has_adopted) {
            let local = (image.client_quotas().iter())
                .filter(|(entity, _)| is_managed(entity))
                .flat_map(|(entity, limits)| limits.keys().map(|key| (entity.clone(), *key)))
                .filter(|id| {
                    let is_copy = image
                        .mirrors()
                        .any(|it| it.is_active() && it.quotas.contains(id));
                    !listed.contains_key(id) && !is_copy
                });
            self.report_local("quotas", local.map(|(entity, key)| subject(&entity, key)));
        }
    }

    /// After a fail-back, these may have been revoked at the source while nothing was mirrored.
    fn report_local(&mut self, kind: &str, local: impl Iterator<Item = impl Display>) {
        let local = some_of(local);
        if !local.is_empty() {
            let message = format!(
                "the source lacks some that this cluster has; remove them here unless they are to apply after a takeover: {local}"
            );
            self.findings.push(warning(kind, message));
        }
    }

    /// The plan as commands. If it takes several, none of the states in between allows more than the
    /// states before and after: denials are created first, and deleted last.
    pub(super) fn changes(&self) -> Vec<MirrorChange> {
        let created = self.create_acls.iter().map(|acl| (true, acl));
        let deleted = self.delete_acls.iter().map(|acl| (false, acl));
        let mut acls: Vec<(bool, &AclBinding)> = created.chain(deleted).collect();
        acls.sort_by_key(|(creates, acl)| {
            *creates != (acl.entry.permission_type == AclPermissionType::Deny)
        });
        let acl_changes = acls.chunks(CHANGES_PER_COMMAND).map(|chunk| {
            let those = |wanted: bool| {
                let acls = chunk.iter().filter(|(creates, _)| *creates == wanted);
                acls.map(|&(_, acl)| acl.clone()).collect()
            };
            MirrorChange::SyncSecurity {
                create_acls: those(true),
                delete_acls: those(false),
                quotas: Vec::new(),
            }
        });
        let quota_changes =
            self.quotas
                .chunks(CHANGES_PER_COMMAND)
                .map(|quotas| MirrorChange::SyncSecurity {
                    create_acls: Vec::new(),
                    delete_acls: Vec::new(),
                    quotas: quotas.to_vec(),
                });
        acl_changes.chain(quota_changes).collect()
    }
}

pub(super) fn is_skipped(spec: &MirrorSpec, principal: &Principal) -> bool {
    spec.skipped_principals
        .iter()
        .any(|it| it == principal.as_str())
}

fn is_fence_of_a_promotion(image: &Image, topic: &str) -> bool {
    image.topic(topic).is_some_and(|topic| {
        let is_fenced = image.mirrors().any(|it| it.acl_fences.contains(&topic.id));
        is_fenced || image.mirror_topic(topic.id).is_some() && !image.is_mirror_topic(topic.id)
    })
}

fn subject(entity: &QuotaEntity, key: QuotaKey) -> String {
    let parts = entity
        .parts()
        .map(|(kind, name)| format!("{kind} {}", name.get().unwrap_or("<default>")));
    format!(
        "quota {} of {}",
        key.name(),
        parts.collect::<Vec<_>>().join(", ")
    )
}
