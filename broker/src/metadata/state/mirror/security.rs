//! The ACLs and quotas that mirrors copy. A mirror changes only those that it has created or
//! claimed (rule 17).

use std::sync::Arc;

use chronik_base::security::acl::{AclBinding, AclBindingFilter};
use chronik_base::security::quota::QuotaAlteration;

use crate::metadata::mirror::{MAX_MIRRORED_RIGHTS, Mirror};
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::state::State;

impl State {
    /// An ACL that a user creates or deletes no longer belongs to a mirror.
    pub(in crate::metadata::state) fn take_acl_from_mirrors(&mut self, acl: &AclBinding) {
        if let Some(name) = self.find_mirror(|mirror| mirror.acls.contains(acl)) {
            self.image.mirrors.change(&name, |mirror| {
                Arc::make_mut(&mut mirror.acls).remove(acl);
            });
        }
    }

    /// A quota that a user sets or removes no longer belongs to a mirror.
    pub(in crate::metadata::state) fn take_quota_from_mirrors(&mut self, quota: &QuotaAlteration) {
        let quota = (quota.entity.clone(), quota.key);
        if let Some(name) = self.find_mirror(|mirror| mirror.quotas.contains(&quota)) {
            self.image.mirrors.change(&name, |mirror| {
                Arc::make_mut(&mut mirror.quotas).remove(&quota);
            });
        }
    }

    fn find_mirror(&self, fits: impl Fn(&Mirror) -> bool) -> Option<Arc<str>> {
        let mirror = self.image.mirrors().find(|mirror| fits(mirror));
        mirror.map(|mirror| Arc::clone(&mirror.name))
    }

    /// A mirror that has reached its limit can still remove rights.
    pub(super) fn sync_security(
        &mut self,
        mirror: &Mirror,
        create_acls: Vec<AclBinding>,
        delete_acls: &[AclBinding],
        quotas: Vec<QuotaAlteration>,
    ) -> Outcome {
        let mut mirror = mirror.clone();
        let mut results = Vec::new();
        for acl in create_acls {
            results.push(self.create_mirrored_acl(&mut mirror, acl));
        }
        for acl in delete_acls {
            results.push(self.delete_mirrored_acl(&mut mirror, acl));
        }
        for quota in quotas {
            results.push(self.alter_mirrored_quota(&mut mirror, quota));
        }
        let mirrors = &mut self.image.mirrors.by_name;
        mirrors.insert(Arc::clone(&mirror.name), Arc::new(mirror));
        Outcome::Alterations(results)
    }

    fn create_mirrored_acl(&mut self, mirror: &mut Mirror, acl: AclBinding) -> Result<(), Refused> {
        let filter = AclBindingFilter::exactly(&acl);
        let exists = self.image.acls.matching(&filter).next().is_some();
        if exists && !self.image.may_claim(mirror, |it| it.acls.contains(&acl)) {
            return Err(Refused::NotMirroredRight);
        }
        if mirror.acls.len() >= MAX_MIRRORED_RIGHTS {
            return Err(Refused::TooManyMirroredRights);
        }
        if exists {
            self.take_acl_from_mirrors(&acl);
        } else {
            Arc::make_mut(&mut self.image.acls).insert(acl.clone());
        }
        Arc::make_mut(&mut mirror.acls).insert(acl);
        Ok(())
    }

    fn delete_mirrored_acl(
        &mut self,
        mirror: &mut Mirror,
        acl: &AclBinding,
    ) -> Result<(), Refused> {
        if !Arc::make_mut(&mut mirror.acls).remove(acl) {
            return Err(Refused::NotMirroredRight);
        }
        Arc::make_mut(&mut self.image.acls).remove(acl);
        Ok(())
    }

    fn alter_mirrored_quota(
        &mut self,
        mirror: &mut Mirror,
        alteration: QuotaAlteration,
    ) -> Result<(), Refused> {
        let quota = (alteration.entity.clone(), alteration.key);
        if !mirror.quotas.contains(&quota) {
            let current = self.image.client_quotas.get(&quota.0, quota.1);
            let is_claimed = current == alteration.value
                && self
                    .image
                    .may_claim(mirror, |it| it.quotas.contains(&quota));
            if alteration.value.is_none() || (current.is_some() && !is_claimed) {
                return Err(Refused::NotMirroredRight);
            }
            if mirror.quotas.len() >= MAX_MIRRORED_RIGHTS {
                return Err(Refused::TooManyMirroredRights);
            }
            if is_claimed {
                self.take_quota_from_mirrors(&alteration);
            }
            Arc::make_mut(&mut mirror.quotas).insert(quota);
        } else if alteration.value.is_none() {
            Arc::make_mut(&mut mirror.quotas).remove(&quota);
        }
        Arc::make_mut(&mut self.image.client_quotas).alter(alteration);
        Ok(())
    }
}
