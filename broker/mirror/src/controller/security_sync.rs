//! Reads the source's ACLs and quotas, and proposes what differs (mirroring rule 17).

use chronik_client::ClientError;
use chronik_client::admin::{list_acls, list_quotas};
use chronik_core::metadata::Outcome;
use chronik_core::metadata::audit::{Requester, propose_audited};
use chronik_core::metadata::mirror::{Mirror, MirrorSpec};
use chronik_protocol::ErrorCode;

use super::report::SyncTask;
use super::security::SecurityPlan;
use super::worker::{SyncError, Worker};
use crate::MirrorContext;
use crate::findings::{error, explained, warning};
use crate::source_admin::SourceAdmin;

/// Plans what the spec asks for. What could not be read is left as it is. Also returns the first error
/// that does not just mean that the source has nothing to tell.
pub(crate) async fn plan_security(
    context: &MirrorContext,
    source_admin: &SourceAdmin,
    spec: &MirrorSpec,
    mirror: Option<&Mirror>,
) -> (SecurityPlan, Option<ClientError>) {
    let (mut plan, mut failure) = (SecurityPlan::default(), None);
    if spec.copies_acls {
        let has_authorizer = context.settings.config().authorizer.is_some();
        let listing = Box::pin(list_acls(source_admin.client()));
        match source_admin.in_time("DescribeAcls", listing).await {
            Ok(acls) => {
                plan.follow_acls(&context.metadata.image(), spec, mirror, acls);
                if !has_authorizer && plan.included_acls > 0 {
                    let message = "this cluster has no authorizer, so the copied ACLs have no effect and every client may do everything; set authorizer.class.name";
                    plan.findings.push(warning("ACLs", message));
                }
            }
            Err(why) if why.is(ErrorCode::SecurityDisabled) => {
                let message = "none are copied, because the source has no authorizer; this cluster has one, so allow the clients here with: chronik acl add";
                plan.findings
                    .extend(has_authorizer.then(|| warning("ACLs", message)));
            }
            Err(why) => {
                plan.findings.push(error(
                    "ACLs",
                    format!("they are not copied: {}", explained(&why)),
                ));
                failure = Some(why);
            }
        }
    }
    if spec.copies_quotas {
        let listing = Box::pin(list_quotas(source_admin.client()));
        match source_admin.in_time("DescribeClientQuotas", listing).await {
            Ok(quotas) => {
                plan.follow_quotas(&context.metadata.image(), spec, mirror, quotas);
            }
            Err(ClientError::Unsupported { .. }) => {
                let message = "none are copied, because the source can't list them (Kafka can from 2.6); set them with: chronik quota set";
                plan.findings.push(warning("quotas", message));
            }
            Err(why) => {
                plan.findings.push(error(
                    "quotas",
                    format!("they are not copied: {}", explained(&why)),
                ));
                failure = failure.or(Some(why));
            }
        }
    }
    (plan, failure)
}

impl Worker {
    pub(super) async fn follow_security(&self) {
        loop {
            let mirror = self.wait_until_running().await;
            let mut interval = self.options().security_interval;
            // The report has the reason.
            if self.sync_security(&mirror).await.is_err() {
                interval = interval.min(self.options().topics_interval);
            }
            tokio::select! {
                biased;
                () = self.pause(interval, &mirror) => {}
                // What the source deletes before it is claimed would stay here.
                _ = self.wait_until(|_, it| it.has_adopted != mirror.has_adopted) => {}
            }
        }
    }

    pub(super) async fn sync_security(&self, mirror: &Mirror) -> Result<(), SyncError> {
        let _turn = self.security_turn.lock().await;
        if !mirror.spec.copies_acls && !mirror.spec.copies_quotas {
            self.report_findings(SyncTask::Security, Vec::new());
            return Ok(());
        }
        let source_admin = self.source_admin(mirror).await?;
        // The last turn may have changed what the mirror owns.
        let image = self.context().metadata.image();
        let mirror = self.mirror_in(&image).map_or(mirror, |it| it);
        let (mut plan, failure) =
            plan_security(self.context(), &source_admin, &mirror.spec, Some(mirror)).await;
        let requester = Requester {
            principal: format!("mirror {}", self.name),
            host: None,
            port: "mirror",
        };
        let mut result = failure.map_or(Ok(()), |why| Err(why.into()));
        for change in plan.changes() {
            let command = self.command(change);
            let refusal =
                match propose_audited(&*self.context().metadata, &requester, command).await {
                    // One that an administrator has created meanwhile is left out of the next plan.
                    Ok(Outcome::Alterations(results)) => results
                        .into_iter()
                        .find_map(Result::err)
                        .map(SyncError::from),
                    Ok(_) => None,
                    Err(why) => Some(why.into()),
                };
            if let Some(why) = refusal {
                plan.findings.push(error(
                    "ACLs and quotas",
                    format!("not all are copied: {why}"),
                ));
                result = Err(why);
                break;
            }
        }
        self.report_findings(SyncTask::Security, plan.findings);
        result
    }
}
