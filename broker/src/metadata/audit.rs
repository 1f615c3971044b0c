//! Proposes changes of credentials, ACLs and quotas, and writes each to the log target `audit`, with
//! who asked for it. No line has a secret.

use std::collections::BTreeSet;
use std::net::IpAddr;

use chronik_base::security::acl::AclBinding;
use chronik_base::security::quota::{QuotaAlteration, QuotaValue};
use chronik_base::security::scram::ScramAlteration;

use super::mirror::{MirrorChange, MirrorCommand};
use super::propose::{CommandError, propose};
use super::{Command, MetadataPlane, Outcome};

/// The caller that requests a change.
#[derive(Debug, Clone)]
pub struct Requester {
    /// On the admin port: the identity in the caller's certificate.
    pub principal: String,
    pub host: Option<IpAddr>,
    /// `kafka` or `admin`, or `mirror` for what a mirror copies.
    pub port: &'static str,
}

/// Like [`propose`], with the lines of the audit log.
pub async fn propose_audited(
    metadata: &dyn MetadataPlane,
    requester: &Requester,
    command: Command,
) -> Result<Outcome, CommandError> {
    let change = match &command {
        Command::UnderLease { command, .. } => Command::clone(command),
        command => command.clone(),
    };
    let mut pending = PendingChange {
        requester,
        change: Some(change),
    };
    let outcome = propose(metadata, command).await;
    match &outcome {
        Ok(outcome) => pending.log(Some(outcome)),
        Err(CommandError::Refused(_)) => pending.change = None,
        Err(CommandError::NotCommitted(_)) => {}
    }
    outcome
}

/// A change that was proposed. It can take effect after its request has timed out or was cancelled,
/// so it is logged when it is dropped without an outcome, too.
struct PendingChange<'a> {
    requester: &'a Requester,
    change: Option<Command>,
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        self.log(None);
    }
}

impl PendingChange<'_> {
    fn log(&mut self, outcome: Option<&Outcome>) {
        let lines = AuditLines {
            requester: self.requester,
            unconfirmed: outcome.is_none().then_some(true),
        };
        match self.change.take() {
            None => {}
            Some(Command::AlterAcls { delete, create }) => {
                if let Some(Outcome::DeletedAcls(deleted)) = outcome {
                    lines.acls(deleted.iter().flatten(), &create);
                } else {
                    for filter in &delete {
                        lines.acl_filter(&format!("{filter:?}"));
                    }
                    lines.acls(std::iter::empty(), &create);
                }
            }
            Some(Command::AlterScramCredentials { alterations, .. }) => {
                for (index, alteration) in alterations.iter().enumerate() {
                    if !matches!(outcome, Some(Outcome::Alterations(it)) if it[index].is_err()) {
                        lines.credential(alteration);
                    }
                }
            }
            Some(Command::AlterClientQuotas(alterations)) => {
                for alteration in &alterations {
                    lines.quota(alteration);
                }
            }
            Some(Command::Mirror(MirrorCommand::Change {
                change:
                    MirrorChange::SyncSecurity {
                        mut create_acls,
                        mut delete_acls,
                        mut quotas,
                    },
                ..
            })) => {
                if let Some(Outcome::Alterations(results)) = outcome {
                    let mut results = results.iter();
                    let mut is_applied = || results.next().is_some_and(Result::is_ok);
                    create_acls.retain(|_| is_applied());
                    delete_acls.retain(|_| is_applied());
                    quotas.retain(|_| is_applied());
                }
                lines.acls(delete_acls.iter(), &create_acls);
                for alteration in &quotas {
                    lines.quota(alteration);
                }
            }
            Some(other) => unreachable!("{other:?} changes no credential, ACL or quota"),
        }
    }
}

struct AuditLines<'a> {
    requester: &'a Requester,
    /// Set if the change may not have taken effect.
    unconfirmed: Option<bool>,
}

macro_rules! log_change {
    ($lines:ident, $($rest:tt)*) => {
        tracing::info!(
            target: "audit",
            principal = $lines.requester.principal,
            host = $lines.requester.host.map(tracing::field::display),
            port = $lines.requester.port,
            unconfirmed = $lines.unconfirmed,
            $($rest)*
        )
    };
}

impl AuditLines<'_> {
    /// An ACL that is deleted and created again has not changed.
    fn acls<'a>(&self, deleted: impl Iterator<Item = &'a AclBinding>, created: &'a [AclBinding]) {
        let deleted: BTreeSet<_> = deleted.collect();
        let created: BTreeSet<_> = created.iter().collect();
        for acl in deleted.difference(&created) {
            log_change!(self, acl = acl.to_string(), "deleted an ACL");
        }
        for acl in created.difference(&deleted) {
            log_change!(self, acl = acl.to_string(), "created an ACL");
        }
    }

    fn acl_filter(&self, filter: &str) {
        log_change!(self, filter, "deleted the ACLs that fit a filter");
    }

    fn credential(&self, alteration: &ScramAlteration) {
        let (user, mechanism) = (&*alteration.user, alteration.mechanism.name());
        if alteration.credential.is_some() {
            log_change!(self, user, mechanism, "set a credential");
        } else {
            log_change!(self, user, mechanism, "deleted a credential");
        }
    }

    fn quota(&self, alteration: &QuotaAlteration) {
        let parts = alteration.entity.parts();
        let parts = parts.map(|(entity_type, name)| match name.get() {
            Some(name) => format!("{entity_type}={name}"),
            None => format!("default {entity_type}"),
        });
        let (entity, quota) = (parts.collect::<Vec<_>>().join(", "), alteration.key.name());
        if let Some(value) = alteration.value.map(QuotaValue::get) {
            log_change!(self, entity, quota, value, "set a quota");
        } else {
            log_change!(self, entity, quota, "removed a quota");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use chronik_base::logging::testing::CapturedLog;
    use chronik_base::security::acl::testing::acl;
    use chronik_base::security::quota::{EntityName, QuotaEntity};
    use chronik_base::security::scram::{MockSaltKey, ScramCredential, ScramMechanism};
    use futures::FutureExt;
    use serde_json::json;

    use super::*;
    use crate::metadata::testing::mirror::{change_mirror, create_mirror};
    use crate::metadata::testing::{InMemoryMetadata, LeaderlessMetadata};

    fn alice() -> Requester {
        Requester {
            principal: "User:alice".to_owned(),
            host: Some(Ipv4Addr::LOCALHOST.into()),
            port: "kafka",
        }
    }

    fn quota() -> Command {
        let entity = QuotaEntity::UserAndClientId(Some("bob").into(), EntityName::Default);
        let alteration = QuotaAlteration::validate(entity, "producer_byte_rate", Some(5.0));
        Command::AlterClientQuotas(vec![alteration.unwrap()])
    }

    #[tokio::test]
    async fn what_has_changed_is_logged_without_secrets_and_what_was_refused_is_not() {
        let (log, metadata) = (CapturedLog::json(), InMemoryMetadata::new());
        let mechanism = ScramMechanism::Sha256;
        let credential = ScramCredential::from_salted_password(mechanism, b"secret", vec![1], 4096);
        let alterations = [("bob", Some(credential)), ("unknown", None)];
        let alterations = alterations.map(|(user, credential)| ScramAlteration {
            user: user.into(),
            mechanism,
            credential,
        });
        let credentials = Command::AlterScramCredentials {
            alterations: alterations.into(),
            mock_salt_key: MockSaltKey(rand::random()),
        };
        let stale = Command::UnderLease {
            epoch: 77,
            command: Box::new(quota()),
        };
        for (command, is_applied) in [(credentials, true), (stale, false), (quota(), true)] {
            let outcome = propose_audited(&*metadata, &alice(), command).await;
            assert_eq!(outcome.is_ok(), is_applied);
        }
        let expected = [
            json!({
                "principal": "User:alice", "host": "127.0.0.1", "port": "kafka",
                "message": "set a credential", "user": "bob", "mechanism": "SCRAM-SHA-256",
            }),
            json!({
                "principal": "User:alice", "host": "127.0.0.1", "port": "kafka",
                "message": "set a quota", "entity": "user=bob, default client-id",
                "quota": "producer_byte_rate", "value": 5.0,
            }),
        ];
        assert_eq!(log.audit_fields(), expected);
    }

    #[tokio::test]
    async fn mirror_rule_17_only_what_a_mirror_has_changed_is_logged() {
        let (log, metadata) = (CapturedLog::json(), InMemoryMetadata::new());
        let [own, foreign] = ["ann", "bob"].map(|it| acl(&format!("ALLOW {it} * READ TOPIC t")));
        let (delete, create) = (Vec::new(), vec![foreign.clone()]);
        for command in [
            Command::AlterAcls { delete, create },
            create_mirror("m", ""),
        ] {
            propose(&*metadata, command).await.unwrap();
        }
        let Command::AlterClientQuotas(quotas) = quota() else {
            unreachable!()
        };
        let both = vec![foreign, own.clone()];
        let changes = [(both.clone(), vec![], quotas), (vec![], both, vec![])];
        for (create_acls, delete_acls, quotas) in changes {
            let change = MirrorChange::SyncSecurity {
                create_acls,
                delete_acls,
                quotas,
            };
            let command = change_mirror(&metadata.image(), "m", change);
            propose_audited(&*metadata, &alice(), command)
                .await
                .unwrap();
        }
        let lines = log.audit_fields();
        let messages: Vec<_> = lines.iter().map(|line| &line["message"]).collect();
        assert_eq!(
            messages,
            ["created an ACL", "set a quota", "deleted an ACL"]
        );
        assert_eq!(lines[0]["acl"], own.to_string());
        assert_eq!(lines[2]["acl"], own.to_string());
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_is_logged_if_its_request_is_cancelled_or_times_out() {
        let (log, alice) = (CapturedLog::json(), alice());
        let metadata = &LeaderlessMetadata(InMemoryMetadata::new());
        let cancelled = propose_audited(metadata, &alice, quota()).now_or_never();
        assert_eq!(cancelled, None);
        assert!(propose_audited(metadata, &alice, quota()).await.is_err());
        let lines = log.audit_fields();
        assert_eq!(lines.len(), 2);
        for line in lines {
            assert_eq!(line["message"], "set a quota");
            assert_eq!(line["unconfirmed"], true);
        }
    }
}
