//! Deletes a volume claim, after deciding what becomes of its volume.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Api, DeleteParams, Preconditions};
use kube::runtime::events::EventType;
use kube::{Resource, ResourceExt};

use crate::lifecycle::ClaimRef;
use crate::reconcile::apply::reclaim_policy::{self, Retention};
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError, is_conflict};
use crate::reconcile::common::events;
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::memory::refused_steps::StepOutcome;
use crate::reconcile::observe::dereference::ObservedObjects;

pub(super) async fn delete_claim(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    claim: &ClaimRef,
) -> Result<StepOutcome, ReconcileError> {
    let machine = memory.machines.of_claims.get(&claim.uid);
    let lost_machine = machine
        .filter(|it| it.is_missing())
        .map(|it| it.name.clone());
    // A machine that is gone may return with the data. Any other volume goes at once, because the new one may
    // need its place.
    let retention = match lost_machine {
        Some(_) => Retention::UntilCopied,
        None => Retention::None,
    };
    let mut claims = observed.claims.iter();
    if let Some(object) = claims.find(|it| it.uid().as_ref() == Some(&claim.uid)) {
        reclaim_policy::prepare_deletion(context, object, retention, memory).await?;
    }
    let api: Api<PersistentVolumeClaim> =
        Api::namespaced(context.client.clone(), &observed.namespace);
    let params = DeleteParams::default().preconditions(Preconditions {
        uid: Some(claim.uid.clone()),
        resource_version: claim.resource_version.clone(),
    });
    match api.delete(&claim.name, &params).await {
        Err(why) if is_conflict(&why) => return Ok(StepOutcome::Retry(why.to_string())),
        outcome => outcome.attempt(|| format!("delete the claim {}", claim.name))?,
    };
    if let Some(machine) = lost_machine {
        let note = format!(
            "Deleted the volume claim {}, because machine {machine} with its local volume is gone.",
            claim.name
        );
        let regarding = observed.cluster.object_ref(&());
        events::publish(
            context,
            &regarding,
            EventType::Warning,
            "LostVolumeDeleted",
            &note,
        )
        .await;
    }
    Ok(StepOutcome::Done)
}
