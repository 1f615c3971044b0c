//! Sends the requests of a step. A step is safe to retry, and fails if the object
//! that the decision was based on has changed.

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use kube::api::{Api, DeleteParams, PostParams, Preconditions};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::balance::start_rebalance;
use super::create_pod::create_pod;
use super::delete_claim::delete_claim;
use crate::admin::{proto, root_cause, write};
use crate::crd::Balancing;
use crate::lifecycle::{ClaimRef, PodRef, Problem, Step, volumes_cannot_grow};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{
    ErrorContext, ReconcileError, explanation, is_conflict, is_refusal,
};
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::memory::balance_check::BalanceCheck;
use crate::reconcile::common::memory::refused_steps::StepOutcome;
use crate::reconcile::common::patch;
use crate::reconcile::common::reasons::CONFIG_REFUSED;
use crate::reconcile::observe::dereference::ObservedObjects;

type AdminClient = proto::admin_client::AdminClient<tonic::transport::Channel>;

pub(crate) async fn execute(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    step: &Step,
) -> Result<StepOutcome, ReconcileError> {
    // This one is taken every minute, and mostly changes nothing.
    if !matches!(step, Step::StartRebalance(_)) {
        tracing::info!(
            cluster = observed.name,
            namespace = observed.namespace,
            ?step,
            "taking a step"
        );
    }
    context.metrics.record_step(metric_name(step));
    match step {
        Step::ElectLeaders => memory.elections += 1,
        Step::Evict(_) | Step::DeletePod(_) => memory.elections = 0,
        _ => {}
    }
    match step {
        Step::GrowClaims {
            pool,
            volume,
            claims,
            size,
        } => grow_claims(context, observed, memory, pool, volume, claims, size).await,
        Step::CreatePod { pool, ordinal } => create_pod(context, observed, pool, *ordinal).await,
        Step::RecreateStatefulSet { pool } | Step::DeleteStatefulSet { pool } => {
            delete_stateful_set(context, observed, pool).await
        }
        Step::ReplaceDead(pods) => {
            for pod in pods {
                if let StepOutcome::Retry(why) = delete_pod(context, observed, pod).await? {
                    return Ok(StepOutcome::Retry(why));
                }
            }
            Ok(StepOutcome::Done)
        }
        Step::Evict(pod) => evict(context, observed, pod).await,
        Step::DeletePod(pod) => delete_pod(context, observed, pod).await,
        Step::MarkClaim(claim) => {
            annotate_claim(context, observed, claim, names::REPLACE_VOLUME, true).await
        }
        Step::HoldClaim { claim, held } => {
            annotate_claim(context, observed, claim, names::HELD, *held).await
        }
        Step::DeleteClaim(claim) => delete_claim(context, observed, memory, claim).await,
        Step::Fill(nodes) => {
            let outcome = ask_cluster(context, memory, step).await;
            if outcome == StepOutcome::Done {
                memory.filled.extend(nodes);
            }
            Ok(outcome)
        }
        Step::RepairSpread(nodes) => Ok(repair_spread(context, observed, memory, nodes).await),
        Step::StartRebalance(options) => {
            Ok(check_balance(context, observed, memory, *options).await)
        }
        _ => Ok(ask_cluster(context, memory, step).await),
    }
}

/// The step's name in metrics.
fn metric_name(step: &Step) -> &'static str {
    match step {
        Step::GrowClaims { .. } => "grow_claims",
        Step::RecreateStatefulSet { .. } => "recreate_stateful_set",
        Step::DeleteStatefulSet { .. } => "delete_stateful_set",
        Step::CreatePod { .. } => "create_pod",
        Step::ReplaceDead(_) => "replace_dead",
        Step::PrepareStop(_) => "prepare_stop",
        Step::CancelStop(_) => "cancel_stop",
        Step::TransferRaftLeadership => "transfer_raft_leadership",
        Step::Evict(_) => "evict",
        Step::DeletePod(_) => "delete_pod",
        Step::MarkClaim(_) => "mark_claim",
        Step::HoldClaim { .. } => "hold_claim",
        Step::DeleteClaim(_) => "delete_claim",
        Step::Drain(_) => "drain",
        Step::CancelDrain(_) => "cancel_drain",
        Step::Fill(_) => "fill",
        Step::RepairSpread(_) => "repair_spread",
        Step::ElectLeaders => "elect_leaders",
        Step::StartRebalance(_) => "start_rebalance",
        Step::CancelRebalance => "cancel_rebalance",
        Step::Promote(_) => "promote",
        Step::Demote(_) => "demote",
        Step::Remove(_) => "remove",
        Step::SetConfigs { .. } => "set_configs",
        Step::SetClusterVersion(_) => "set_cluster_version",
    }
}

/// A refusal is remembered for a while, so that it does not hold up the next steps.
async fn grow_claims(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    pool: &str,
    volume: &str,
    claims: &[ClaimRef],
    size: &str,
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<PersistentVolumeClaim> =
        Api::namespaced(context.client.clone(), &observed.namespace);
    for claim in claims {
        let fields = json!({ "spec": { "resources": { "requests": { "storage": size } } } });
        match patch::merge(&api, &claim.name, Some(&claim.uid), fields).await {
            Ok(true) => {}
            Ok(false) => {
                return Ok(StepOutcome::Retry(format!(
                    "the volume claim {} has changed meanwhile",
                    claim.name
                )));
            }
            Err(error) if is_refusal(&error) => {
                let why = explanation(&error);
                let problem = volumes_cannot_grow(pool, volume, size, &why);
                let refused = (Timestamp::now(), why);
                memory
                    .refused_growth
                    .insert((pool.to_owned(), volume.to_owned()), refused);
                return Ok(StepOutcome::Refused(problem));
            }
            Err(why) => return Err(why).attempt(|| format!("grow the claim {}", claim.name)),
        }
    }
    Ok(StepOutcome::Done)
}

/// Deletes a StatefulSet and leaves its pods running. If the pool is still needed, the next reconciliation
/// creates a new StatefulSet, which adopts them.
async fn delete_stateful_set(
    context: &Context,
    observed: &ObservedObjects,
    pool: &str,
) -> Result<StepOutcome, ReconcileError> {
    let Some(set) = observed.stateful_sets.get(pool) else {
        return Ok(StepOutcome::Done);
    };
    let api: Api<StatefulSet> = Api::namespaced(context.client.clone(), &observed.namespace);
    let name = set.name_any();
    let preconditions = Preconditions {
        uid: set.uid(),
        resource_version: set.resource_version(),
    };
    let params = DeleteParams::orphan().preconditions(preconditions);
    match api.delete(&name, &params).await {
        Err(why) if is_conflict(&why) => Ok(StepOutcome::Retry(why.to_string())),
        outcome => outcome
            .attempt(|| format!("delete the StatefulSet {name}"))
            .map(|_| StepOutcome::Done),
    }
}

/// Uses the Eviction API, which respects the disruption budget.
async fn evict(
    context: &Context,
    observed: &ObservedObjects,
    pod: &PodRef,
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace);
    let evicted: Result<Value, kube::Error> = api
        .create_subresource(
            "eviction",
            &pod.name,
            &PostParams::default(),
            &eviction_of(pod),
        )
        .await;
    match evicted {
        Ok(_) => Ok(StepOutcome::Done),
        Err(why) if is_conflict(&why) => Ok(changed_meanwhile(pod)),
        Err(kube::Error::Api(status)) if status.code == 429 => Ok(StepOutcome::Retry(format!(
            "the disruption budget does not allow it now: {}",
            status.message
        ))),
        Err(why) => Err(why).attempt(|| format!("evict the pod {}", pod.name)),
    }
}

async fn delete_pod(
    context: &Context,
    observed: &ObservedObjects,
    pod: &PodRef,
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace);
    match api.delete(&pod.name, &deletion_of(pod)).await {
        Err(why) if is_conflict(&why) => Ok(changed_meanwhile(pod)),
        outcome => outcome
            .attempt(|| format!("delete the pod {}", pod.name))
            .map(|_| StepOutcome::Done),
    }
}

/// The request to evict a pod. `Api::evict` of kube 5.0 names the options wrong, so the API server
/// ignores them, and evicts a pod that has changed meanwhile.
fn eviction_of(pod: &PodRef) -> Value {
    json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": { "name": pod.name },
        "deleteOptions": deletion_of(pod),
    })
}

/// Deletes only the pod that the decision was based on.
fn deletion_of(pod: &PodRef) -> DeleteParams {
    DeleteParams::default().preconditions(Preconditions {
        uid: Some(pod.uid.clone()),
        resource_version: pod.resource_version.clone(),
    })
}

fn changed_meanwhile(pod: &PodRef) -> StepOutcome {
    StepOutcome::Retry(format!("pod {} has changed meanwhile", pod.name))
}

/// Sets an annotation to `true`, or removes it.
async fn annotate_claim(
    context: &Context,
    observed: &ObservedObjects,
    claim: &ClaimRef,
    annotation: &str,
    is_set: bool,
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<PersistentVolumeClaim> =
        Api::namespaced(context.client.clone(), &observed.namespace);
    let mark = json!({ "metadata": { "annotations": { annotation: is_set.then_some("true") } } });
    let marked = patch::merge(&api, &claim.name, Some(&claim.uid), mark)
        .await
        .attempt(|| format!("mark the claim {}", claim.name))?;
    Ok(if marked {
        StepOutcome::Done
    } else {
        StepOutcome::Retry(format!(
            "the volume claim {} has changed meanwhile",
            claim.name
        ))
    })
}

/// Sends a request that may change the cluster, with the epoch of the operator's lease.
async fn with_lease<T, F: Future<Output = Result<T, Status>>>(
    context: &Context,
    memory: &mut ClusterMemory,
    request: impl FnOnce(AdminClient, u64) -> F,
) -> Result<T, Status> {
    let Some(connections) = memory.connections.as_mut() else {
        return Err(Status::unavailable("no broker is running"));
    };
    let outcome = match connections.write_client(&context.settings.holder).await {
        Ok((client, epoch)) => request(client, epoch).await,
        Err(status) => Err(status),
    };
    if connections.forget_lost_lease(&outcome) {
        context.lease_lost.notify_one();
    }
    outcome
}

/// Takes a step that the brokers execute.
async fn ask_cluster(context: &Context, memory: &mut ClusterMemory, step: &Step) -> StepOutcome {
    match with_lease(context, memory, |client, epoch| {
        send(client, Some(epoch), step)
    })
    .await
    {
        Ok(()) => StepOutcome::Done,
        Err(status) => failure_outcome(step, &status),
    }
}

/// Asks the brokers to balance their load. The status has their answer, or the failure, until the next check.
async fn check_balance(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    options: Balancing,
) -> StepOutcome {
    let request = |client, epoch| start_rebalance(client, epoch, options);
    let answer = with_lease(context, memory, request).await;
    let (cluster, namespace) = (&observed.name, &observed.namespace);
    match &answer {
        Ok(response) if response.started => {
            let plan = response.plan.as_ref().map(|it| &it.summary);
            tracing::info!(cluster, namespace, plan, "began a rebalance");
        }
        Ok(_) => {}
        Err(status) => {
            let why = root_cause(status);
            tracing::warn!(
                cluster,
                namespace,
                why,
                "the brokers did not check their load"
            );
        }
    }
    memory.balance_check = Some(BalanceCheck {
        at: Timestamp::now(),
        generation: observed.cluster.metadata.generation,
        answer: answer.map_err(|status| root_cause(&status)),
    });
    StepOutcome::Done
}

/// Asks the brokers to spread partitions over the zones. The status has their answer, or the failure.
async fn repair_spread(
    context: &Context,
    observed: &ObservedObjects,
    memory: &mut ClusterMemory,
    nodes: &[i32],
) -> StepOutcome {
    let request = |client, epoch| fill_nodes(client, Some(epoch), nodes.to_vec());
    let answer = with_lease(context, memory, request).await;
    let answer = answer.map_err(|status| root_cause(&status));
    if let Err(why) = &answer {
        let (cluster, namespace) = (&observed.name, &observed.namespace);
        tracing::warn!(
            cluster,
            namespace,
            why,
            "the brokers did not spread partitions"
        );
    }
    if let Some(repair) = &mut memory.spread_repair {
        repair.request = Some((Timestamp::now(), answer));
    }
    StepOutcome::Done
}

async fn send(
    mut client: AdminClient,
    operator_epoch: Option<u64>,
    step: &Step,
) -> Result<(), Status> {
    match *step {
        Step::SetConfigs {
            ref values,
            ref reset,
        } => {
            let (values, reset) = (
                values.clone().into_iter().collect(),
                reset.iter().cloned().collect(),
            );
            let request = proto::SetConfigsRequest {
                operator_epoch,
                values,
                reset,
                validate_only: false,
            };
            write(client.set_configs(request)).await.map(drop)
        }
        Step::PrepareStop(node) => write(client.prepare_stop(proto::PrepareStopRequest {
            operator_epoch,
            node,
        }))
        .await
        .map(drop),
        Step::CancelStop(node) => write(client.cancel_stop(proto::CancelStopRequest {
            operator_epoch,
            node,
        }))
        .await
        .map(drop),
        Step::TransferRaftLeadership => {
            let request = proto::TransferRaftLeadershipRequest {
                operator_epoch,
                to: None,
            };
            write(client.transfer_raft_leadership(request))
                .await
                .map(drop)
        }
        Step::Drain(node) => write(client.drain_node(proto::DrainNodeRequest {
            operator_epoch,
            node,
        }))
        .await
        .map(drop),
        Step::CancelDrain(node) => write(client.cancel_drain(proto::CancelDrainRequest {
            operator_epoch,
            node,
        }))
        .await
        .map(drop),
        Step::Fill(ref nodes) => fill_nodes(client, operator_epoch, nodes.clone())
            .await
            .map(drop),
        Step::ElectLeaders => {
            let request = proto::ElectLeadersRequest {
                operator_epoch,
                kind: proto::ElectionKind::Preferred.into(),
                partitions: Vec::new(),
            };
            // The next reconciliation sees which partitions could not get their preferred leader.
            write(client.elect_leaders(request)).await.map(drop)
        }
        Step::CancelRebalance => {
            let request = proto::CancelRebalanceRequest { operator_epoch };
            write(client.cancel_rebalance(request)).await.map(drop)
        }
        Step::StartRebalance(_) | Step::RepairSpread(_) => {
            unreachable!("these steps have an answer to keep")
        }
        Step::Promote(node) => {
            let request = proto::PromoteVoterRequest {
                operator_epoch,
                node,
                directory: None,
            };
            write(client.promote_voter(request)).await.map(drop)
        }
        Step::Demote(node) => write(client.demote_voter(proto::DemoteVoterRequest {
            operator_epoch,
            node,
        }))
        .await
        .map(drop),
        Step::Remove(node) => write(client.remove_node(proto::RemoveNodeRequest {
            operator_epoch,
            node,
        }))
        .await
        .map(drop),
        Step::SetClusterVersion(version) => {
            let request = proto::SetClusterVersionRequest {
                operator_epoch,
                version,
            };
            write(client.set_cluster_version(request)).await.map(drop)
        }
        Step::GrowClaims { .. }
        | Step::RecreateStatefulSet { .. }
        | Step::DeleteStatefulSet { .. }
        | Step::CreatePod { .. }
        | Step::ReplaceDead(_)
        | Step::Evict(_)
        | Step::DeletePod(_)
        | Step::MarkClaim(_)
        | Step::HoldClaim { .. }
        | Step::DeleteClaim(_) => unreachable!("the API server executes these steps"),
    }
}

/// Returns how many partitions move.
async fn fill_nodes(
    mut client: AdminClient,
    operator_epoch: Option<u64>,
    nodes: Vec<i32>,
) -> Result<usize, Status> {
    let request = proto::FillNodesRequest {
        operator_epoch,
        nodes,
    };
    let results = write(client.fill_nodes(request)).await?.results;
    let failed = results
        .iter()
        .filter(|result| !result.error.is_empty())
        .count();
    if failed > 0 {
        return Err(Status::aborted(format!(
            "{failed} of {} partitions have changed meanwhile",
            results.len()
        )));
    }
    Ok(results.len())
}

fn failure_outcome(step: &Step, status: &Status) -> StepOutcome {
    let why = root_cause(status);
    match (step, status.code()) {
        (Step::Drain(_), Code::FailedPrecondition) => StepOutcome::Refused(Problem {
            reason: "DrainRefused",
            message: format!(
                "{why}. Until then the node is not removed. To keep it, restore the former replicas of the pool."
            ),
        }),
        (Step::SetConfigs { .. }, Code::InvalidArgument) => StepOutcome::Refused(Problem {
            reason: CONFIG_REFUSED,
            message: format!(
                "The brokers refuse a setting in spec.config: {why}. No setting was changed. Correct spec.config."
            ),
        }),
        (Step::CancelStop(_), Code::Unimplemented) => StepOutcome::Retry(
            "brokers of this version can't cancel it, and end it by themselves five minutes after the grant"
                .to_owned(),
        ),
        _ => StepOutcome::Retry(why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_eviction_names_the_pod_that_it_is_for() {
        let pod = PodRef {
            node: 1,
            name: "c-main-1".to_owned(),
            uid: "u".to_owned(),
            resource_version: Some("7".to_owned()),
        };
        let preconditions = &eviction_of(&pod)["deleteOptions"]["preconditions"];
        assert_eq!(
            *preconditions,
            json!({ "uid": "u", "resourceVersion": "7" })
        );
    }

    #[test]
    fn a_refused_drain_names_the_topic_once() {
        let why =
            "drain node 3: too few nodes would be left for a topic's replicas: wide has 3 replicas";
        let outcome = failure_outcome(&Step::Drain(3), &Status::failed_precondition(why));
        let StepOutcome::Refused(Problem { message, .. }) = outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!(message.matches("replicas.").count(), 1, "{message}");
        assert_eq!(message.matches("wide").count(), 1, "{message}");
    }
}
