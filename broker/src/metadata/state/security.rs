//! Commands that change ACLs, SCRAM credentials and client quotas.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::security::acl::{AclBinding, AclBindingFilter};
use chronik_base::security::quota::QuotaAlteration;
use chronik_base::security::scram::{MockSaltKey, ScramAlteration};

use super::State;
use crate::metadata::outcome::{Outcome, Refused};

impl State {
    /// Each filter is compared with the ACLs before the command, so two filters can report the
    /// same ACL, as in Kafka.
    pub(super) fn alter_acls(
        &mut self,
        delete: &[AclBindingFilter],
        create: Vec<AclBinding>,
    ) -> Outcome {
        let mut acls = (*self.image.acls).clone();
        let deleted: Vec<Vec<AclBinding>> = delete
            .iter()
            .map(|filter| acls.matching(filter).cloned().collect())
            .collect();
        for binding in deleted.iter().flatten().chain(&create) {
            self.take_acl_from_mirrors(binding);
        }
        for binding in deleted.iter().flatten().collect::<BTreeSet<_>>() {
            acls.remove(binding);
        }
        for binding in create {
            acls.insert(binding);
        }
        self.image.acls = Arc::new(acls);
        Outcome::DeletedAcls(deleted)
    }

    pub(super) fn alter_scram_credentials(
        &mut self,
        alterations: Vec<ScramAlteration>,
        mock_salt_key: MockSaltKey,
    ) -> Outcome {
        let users = &mut self.image.scram_users;
        let results = alterations.into_iter().map(|alteration| {
            if alteration.credential.is_some() {
                users.mock_salt_key.get_or_insert(mock_salt_key);
            }
            let found = users.alter(alteration);
            found.then_some(()).ok_or(Refused::UnknownCredential)
        });
        Outcome::Alterations(results.collect())
    }

    pub(super) fn alter_client_quotas(&mut self, alterations: Vec<QuotaAlteration>) -> Outcome {
        let mut quotas = (*self.image.client_quotas).clone();
        for alteration in alterations {
            self.take_quota_from_mirrors(&alteration);
            quotas.alter(alteration);
        }
        self.image.client_quotas = Arc::new(quotas);
        Outcome::Done
    }
}
