//! The phases of a reconciliation, in their order.

use std::collections::BTreeMap;
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use kube::runtime::controller::Action;

use super::apply::objects::apply_all;
use super::apply::{
    advertised, claim_metadata, in_sync, orphans, rack_annotations, reclaim_policy, renewal,
    restart,
};
use super::common::context::Context;
use super::common::error::ReconcileError;
use super::common::memory::ClusterMemory;
use super::decide::cause::cause;
use super::decide::desired::desired_cluster;
use super::decide::{admission, cluster_state, missing_identity, settings, zones};
use super::observe::addresses::{self, Addresses};
use super::observe::brokers::ask_brokers;
use super::observe::dereference::{ObservedObjects, dereference};
use super::observe::{claims, machines, routes};
use super::secrets::internal::{
    ClusterCertificates, cluster_certificates, desired_pods, pool_secrets,
};
use super::secrets::listeners::{listener_secrets, missing_certificates};
use super::secrets::stored::present_credentials;
use super::status::conditions::first_conditions;
use super::status::listeners::listener_report;
use super::status::publish::{publish_results, write_status};
use super::status::results::ReconcileResults;
use super::status::{backups, lasting_error};
use super::step::gate;
use super::validate::config::{self, Verdict};
use super::validate::identity::{self, ClusterIdentity, present_image};
use super::validate::{checks, object_storage};
use crate::build::{self, DesiredCluster};
use crate::crd::{ChronikCluster, ChronikClusterStatus};
use crate::lifecycle::{self, Decision, Problem};

/// The delay before a retry, which doubles with each consecutive failure.
const RETRY_DELAY_MS: u64 = 500;
const MAX_DOUBLINGS: u32 = 6;

/// Brings a cluster one step closer to what its resource says.
pub(super) async fn reconcile(
    cluster: Arc<ChronikCluster>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    context.stores.ready().await?;
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    if cluster.metadata.deletion_timestamp.is_some() {
        // Kubernetes deletes the objects by their owner references.
        context.forget(&namespace, &name);
        return Ok(Action::await_change());
    }
    let memory = context.memory(&namespace, &name);
    let mut memory = memory.lock().await;
    if memory.uid != cluster.uid().unwrap_or_default() {
        *memory = ClusterMemory {
            uid: cluster.uid().unwrap_or_default(),
            ..ClusterMemory::default()
        };
    }
    let result = Box::pin(run_phases(&context, Arc::clone(&cluster), &mut memory)).await;
    if let Err(error) = &result {
        lasting_error::report(&context, &cluster, error, memory.failures).await;
    }
    let action = result?;
    memory.failures = 0;
    context.metrics.record_reconciliation();
    Ok(action)
}

/// Logs a failed reconciliation, and retries it after a delay that grows with each failure.
pub(super) fn error_policy(
    cluster: &ChronikCluster,
    error: &ReconcileError,
    context: &Context,
) -> Action {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    tracing::warn!(cluster = name, namespace, why = %error, "reconciliation failed, will retry");
    context.metrics.record_failure();
    let memory = context.memory(&namespace, &name);
    let failures = memory.try_lock().map_or(1, |mut memory| {
        memory.failures = (memory.failures + 1).min(MAX_DOUBLINGS);
        memory.failures
    });
    Action::requeue(Duration::from_millis(RETRY_DELAY_MS << failures))
}

async fn run_phases(
    context: &Context,
    cluster: Arc<ChronikCluster>,
    memory: &mut ClusterMemory,
) -> Result<Action, ReconcileError> {
    let now = Timestamp::now();
    let mut observed = dereference(context, cluster).await?;
    // A broker waits for its rack when it starts, so nothing may delay this.
    let rack_problem = rack_annotations::annotate(context, &observed, memory).await;
    routes::add_routes(context, &mut observed, memory).await;
    machines::observe(context, &observed, memory, now).await?;
    let default_image = present_image(&observed).unwrap_or(&context.settings.default_image);
    let identity = match identity::determine(&observed, default_image) {
        Ok(identity) => identity,
        Err(problem) => {
            let results = ReconcileResults {
                decision: Decision {
                    problems: iter::once(problem).chain(rack_problem).collect(),
                    ..Decision::default()
                },
                ..ReconcileResults::default()
            };
            return publish_results(context, &observed, results, memory, now).await;
        }
    };
    let mut problems = checks::problems(&observed, &identity);
    if problems.is_empty() {
        problems = checks::unlabelled_volumes(context, &observed).await?;
    }
    if problems.is_empty() {
        problems = object_storage::problems(context, &observed).await?;
    }
    let undecided = desired_cluster(context, &observed, &identity, &Decision::default());
    if problems.is_empty() {
        let addresses = addresses::find(context, &observed, &undecided, memory).await;
        problems = missing_certificates(context, &observed, &undecided, &addresses, now).await?;
    }
    if !problems.is_empty() {
        problems.extend(rack_problem);
        return report_problems(context, &observed, identity, problems, memory, now).await;
    }
    if save_identity(context, &observed, &identity, now).await? {
        return Ok(Action::requeue(Duration::ZERO));
    }

    let certificates = cluster_certificates(context, &observed, &undecided, now).await?;
    let credentials = Some(certificates.credentials.clone());
    let responses = ask_brokers(context, &observed, memory, credentials).await?;
    let verdict = match object_storage::store_in_use(&observed.cluster, &undecided, &responses) {
        Some(problem) => Verdict::Refused(problem),
        None => config::check(&observed, &undecided, &responses, memory).await?,
    };
    if let Verdict::Refused(problem) = verdict {
        let problems = iter::once(problem).chain(rack_problem).collect();
        return report_problems(context, &observed, identity, problems, memory, now).await;
    }
    let growth_obstacles = claims::growth_obstacles(context, &observed, memory, now).await;
    memory.refused_steps.expire(now);
    let mut state = cluster_state::cluster_state(
        &observed,
        &identity,
        &responses,
        &build::template_hashes(&undecided),
        &growth_obstacles,
        memory,
    );
    state
        .config_changes
        .take_if(|_| verdict == Verdict::Postponed);
    machines::restart_grace_during_outage(&state, memory);
    cluster_state::add_only_copies(&mut state, &responses, memory).await;
    cluster_state::add_stop_check(&mut state, memory).await;
    let restart_problem = restart::accept_rollouts(context, &observed, now).await;
    restart::mark_outdated(&observed, &mut state);
    let cloud_problem = missing_identity::mark_outdated(&observed, &mut state, memory, now);
    let rebalance = observed.cluster.spec.rebalance;
    zones::add_spread_repair(rebalance, &responses, &mut state, memory, now);
    admission::add_pod_refusals(context, &observed, &undecided, &mut state, memory, now).await?;
    memory.filled.retain(|id| state.needs_fill(*id));
    let mut decision = lifecycle::decide(&state);
    // Before the budget that selects the label is written for the first time.
    let label_problem = in_sync::label_pods(context, &observed, &state).await;

    let mut desired = desired_cluster(context, &observed, &identity, &decision);
    let owned = settings::owned(&observed, &identity.cluster_id);
    let accepted = (state.config_changes.as_ref()).filter(|_| verdict == Verdict::Accepted);
    desired.owned_settings =
        settings::to_record(&desired.spec.config, &owned, accepted, state.formed);
    let settings_problem = claim_metadata::record_notes(context, &observed, &desired).await;
    let addresses = addresses::find(context, &observed, &desired, memory).await;
    let problems =
        write_objects(context, &observed, &desired, certificates, &addresses, now).await?;
    let address_problem =
        advertised::annotate(context, &observed, &desired, &addresses, now).await?;
    // Before the cluster owns its claims, so that their volumes go with them.
    reclaim_policy::update(context, &observed, &state, memory, now).await;
    let policy_problem =
        claim_metadata::apply_deletion_policy(context, &observed, &identity.cluster_id).await;
    gate::take_if_allowed(
        context,
        &observed,
        memory,
        &mut state,
        &problems,
        &mut decision,
        now,
    )
    .await;
    if decision.operation.is_none() {
        memory.elections = 0;
    }
    let operation = decision.operation.as_ref();
    let cause = operation.and_then(|it| cause(it.kind, &observed, &undecided, &state));
    // These problems come first, because they keep the operator from solving the others.
    decision.problems.splice(0..0, problems);
    let listeners = listener_report(&observed, &desired, &addresses, &decision.problems);
    let other_problems = [
        settings_problem,
        policy_problem,
        rack_problem,
        restart_problem,
        cloud_problem,
        label_problem,
        address_problem,
        listeners.outdated_image(&state, &decision),
        backups::outdated_image(&desired, &state, &decision),
    ];
    backups::explain_failed_start(&desired.spec, &state, &mut decision.problems);
    decision
        .problems
        .extend(other_problems.into_iter().flatten());
    let results = ReconcileResults {
        identity: Some(identity),
        state: Some(state),
        responses,
        decision,
        has_decided: true,
        cause,
        listeners: Some(listeners),
        ..ReconcileResults::default()
    };
    publish_results(context, &observed, results, memory, now).await
}

/// Applies the objects that differ, and deletes those that are no longer needed. Returns the problems that
/// only a person can solve.
async fn write_objects(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    certificates: ClusterCertificates,
    addresses: &Addresses,
    now: Timestamp,
) -> Result<Vec<Problem>, ReconcileError> {
    let mut objects = certificates.secrets;
    let authorities = &certificates.authorities;
    let pods = desired_pods(desired);
    objects.extend(pool_secrets(context, observed, desired, &pods, authorities, now).await?);
    let (of_listeners, certificate_problems) =
        listener_secrets(context, observed, desired, addresses, now).await?;
    objects.extend(of_listeners);
    objects.extend(build::build(desired));
    let mut problems = apply_all(context, observed, &objects).await?;
    problems.extend(orphans::delete_orphans(context, observed, &objects).await?);
    problems.extend(certificate_problems);
    problems.extend(observed.route_problems());
    Ok(problems)
}

/// Reports problems that keep the cluster from being created or changed. Only the status, renewed
/// certificates, the pods' addresses and the disruption budget are written.
async fn report_problems(
    context: &Context,
    observed: &ObservedObjects,
    identity: ClusterIdentity,
    mut problems: Vec<Problem>,
    memory: &mut ClusterMemory,
    now: Timestamp,
) -> Result<Action, ReconcileError> {
    let mut desired = desired_cluster(context, observed, &identity, &Decision::default());
    // The StatefulSets keep their sizes.
    for pool in &mut desired.pools {
        let set = observed.stateful_sets.get(&pool.pool.name);
        let replicas = set.and_then(|set| set.spec.as_ref()?.replicas);
        pool.replicas = replicas.unwrap_or(0);
    }
    let addresses = addresses::find(context, observed, &desired, memory).await;
    problems.extend(renewal::renew(context, observed, &desired, &addresses, now).await?);
    problems.extend(advertised::annotate(context, observed, &desired, &addresses, now).await?);
    let credentials = present_credentials(observed, &identity.cluster_id);
    let responses = ask_brokers(context, observed, memory, credentials).await?;
    let (hashes, growth_obstacles) = (BTreeMap::new(), BTreeMap::new());
    let mut state = cluster_state::cluster_state(
        observed,
        &identity,
        &responses,
        &hashes,
        &growth_obstacles,
        memory,
    );
    machines::restart_grace_during_outage(&state, memory);
    // Machines are drained whatever is wrong with the spec.
    cluster_state::add_stop_check(&mut state, memory).await;
    desired.max_unavailable = lifecycle::max_unavailable(&state);
    desired.evictable_pod = lifecycle::evictable_pod(&state).map(|pod| pod.uid);
    problems.extend(in_sync::label_pods(context, observed, &state).await);
    let budgets = build::disruption_budgets(&desired);
    if observed
        .objects
        .contains_key(&(budgets[0].kind, budgets[0].name.clone()))
    {
        problems.extend(apply_all(context, observed, &budgets).await?);
    }
    let results = ReconcileResults {
        identity: Some(identity),
        state: Some(state),
        responses,
        listeners: Some(listener_report(observed, &desired, &addresses, &problems)),
        decision: Decision {
            problems,
            ..Decision::default()
        },
        ..ReconcileResults::default()
    };
    publish_results(context, observed, results, memory, now).await
}

/// Writes the cluster's identity to the status, unless it is already there. This happens before
/// anything is created from it. The API server refuses the write if the resource has changed since
/// it was read. Returns whether the status was written.
async fn save_identity(
    context: &Context,
    observed: &ObservedObjects,
    identity: &ClusterIdentity,
    now: Timestamp,
) -> Result<bool, ReconcileError> {
    let status = observed.cluster.status.clone().unwrap_or_default();
    let is_saved = status.cluster_id.is_some()
        && !status.initial_voters.is_empty()
        && (status.image.is_some() || identity.image.is_none());
    if is_saved {
        return Ok(false);
    }
    let status = ChronikClusterStatus {
        cluster_id: Some(identity.cluster_id.clone()),
        image: identity.image.clone(),
        initial_voters: identity.initial_voters.clone(),
        conditions: if status.cluster_id.is_none() {
            first_conditions(now)
        } else {
            status.conditions
        },
        ..status
    };
    write_status(context, &observed.cluster, &status).await?;
    Ok(true)
}
