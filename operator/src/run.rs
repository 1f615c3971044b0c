//! The operator process. It waits until it is the leader, then runs a controller for each watched
//! namespace. When it loses the leadership it exits, and Kubernetes restarts it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, FusedFuture, join, join_all, join4};
use futures::{FutureExt, StreamExt, TryStreamExt};
use kube::Client;
use kube::runtime::Controller;
use kube::runtime::controller::{Action, Config, Error};
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::build::Kind;
use crate::crd::ClusterObject;
use crate::http::{self, HttpState};
use crate::leader::LeaderElector;
use crate::metrics::Metrics;
use crate::names;
use crate::reconcile::{
    Context, ReconcileError, Scope, Settings, Stores, access_controllers, annotate_scheduled_pods,
    entity_controllers, error_policy, label_claims, reconcile,
};

/// Changes to a cluster within this time cause one reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Number of clusters that a controller reconciles at the same time.
const MAX_CONCURRENT_RECONCILES: u16 = 8;

/// The options of `chronik-operator run`.
#[derive(Debug, Clone)]
pub struct Options {
    /// The namespaces to watch; all if empty.
    pub namespaces: Vec<String>,
    /// Further namespaces to which the Secrets of `ChronikAccess` resources are delivered.
    pub access_namespaces: Vec<String>,
    /// The image for clusters without `spec.image`.
    pub default_image: String,
    /// The namespace of the Lease for leader election.
    pub namespace: String,
    /// The name of that Lease.
    pub lease: String,
    /// The name of this process, which is the name of its pod.
    pub holder: String,
    /// The address of the HTTP server for probes and metrics.
    pub http: SocketAddr,
    /// The port of the brokers' admin service.
    pub admin_port: u16,
    /// Whether the platform assigns the user and group ids of pods, as OpenShift does.
    pub assigned_ids: bool,
}

/// Connects to the API server. The client does not retry: kube would retry a refused eviction for
/// minutes, although the decision for it is soon outdated, and a renewal until the lease has expired.
/// Everything that uses this client has its own retries.
pub async fn connect() -> Result<Client, String> {
    let connected = async {
        let mut config = kube::Config::infer()
            .await
            .map_err(kube::Error::InferConfig)?;
        config.default_retry = false;
        Client::try_from(config)
    };
    connected
        .await
        .map_err(|why| format!("cannot reach the API server: {why}"))
}

/// Runs the operator until it gets a termination signal. Losing the leadership is an error.
pub fn run(options: Options) -> BoxFuture<'static, Result<(), String>> {
    // An optimised build compiles a future's code in each crate that polls it, unless it is boxed.
    run_until_stopped(options).boxed()
}

async fn run_until_stopped(options: Options) -> Result<(), String> {
    let client = connect().await?;
    let metrics = Arc::new(Metrics::default());
    let ready = Arc::new(AtomicBool::new(false));
    let http_state = HttpState {
        metrics: metrics.clone(),
        ready: ready.clone(),
    };
    let http_server = http::serve(options.http, http_state).map(|result| {
        let why = result.map_or_else(|why| why.to_string(), |()| "the server stopped".to_owned());
        format!("cannot serve HTTP on {}: {why}", options.http)
    });
    let start = async {
        let version = client.apiserver_version().await;
        let version = version.map_err(|why| format!("cannot reach the API server: {why}"))?;
        tracing::info!(
            version = env!("CARGO_PKG_VERSION"),
            kubernetes = version.git_version,
            namespaces = options.namespaces.join(","),
            holder = options.holder,
            "started"
        );
        ready.store(true, Ordering::Release);
        Ok::<_, String>(())
    };
    let mut signalled = std::pin::pin!(termination_signal().fuse());
    let lead = async {
        tokio::select! {
            started = start => started?,
            () = &mut signalled => return Ok(()),
        }
        lead(&options, client.clone(), metrics, signalled).await
    };
    tokio::select! {
        why = http_server => Err(why),
        result = lead => result,
    }
}

/// Waits for the leadership, then runs the controllers until the leadership is lost or a signal
/// arrives.
pub(crate) async fn lead(
    options: &Options,
    client: Client,
    metrics: Arc<Metrics>,
    mut signalled: impl FusedFuture<Output = ()> + Unpin,
) -> Result<(), String> {
    let elector = LeaderElector::new(
        client.clone(),
        &options.namespace,
        &options.lease,
        &options.holder,
    );
    let acquired_at = tokio::select! {
        at = elector.acquire() => at,
        () = &mut signalled => return Ok(()),
    };
    tracing::info!(lease = options.lease, "became the leader");
    metrics.set_leader(true);
    let superseded = Arc::new(Notify::new());
    let stop = CancellationToken::new();
    let mut controllers = std::pin::pin!(run_controllers(
        options,
        &client,
        &metrics,
        &superseded,
        &stop
    ));
    // One call for both waits: it knows when the Lease was renewed last.
    let mut lost = std::pin::pin!(elector.renew_until_lost(acquired_at, superseded.clone()));
    let result = tokio::select! {
        // After the process was suspended, check for a lost Lease before doing any more work.
        biased;
        why = &mut lost => Err(why),
        () = &mut signalled => Ok(()),
        () = &mut controllers => Err("the controllers stopped".to_owned()),
    };
    if result.is_ok() {
        stop.cancel();
        // The last reconciliations need the Lease until they end.
        tokio::select! {
            () = &mut controllers => elector.release().await,
            why = &mut lost => return Err(why),
        }
    }
    result
}

/// Runs a controller for each watched namespace, or one for all namespaces. When `stop` is cancelled,
/// running reconciliations are finished first. `superseded` is notified when a broker reports that
/// another operator has acquired a newer epoch.
pub(crate) async fn run_controllers(
    options: &Options,
    client: &Client,
    metrics: &Arc<Metrics>,
    superseded: &Arc<Notify>,
    stop: &CancellationToken,
) {
    let scopes = match options.namespaces[..] {
        [] => vec![Scope::All],
        // A namespace that is listed twice must not get two controllers.
        _ => options
            .namespaces
            .iter()
            .cloned()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .map(Scope::Namespace)
            .collect(),
    };
    let controllers = |scope| {
        let (stores, triggers) = Stores::watch(client, scope);
        let reporter = Reporter {
            controller: names::MANAGER.into(),
            instance: Some(options.holder.clone()),
        };
        let settings = Settings {
            default_image: options.default_image.clone(),
            holder: options.holder.clone(),
            admin_port: options.admin_port,
            assigned_ids: options.assigned_ids,
        };
        let recorder = Recorder::new(client.clone(), reporter);
        let context = Arc::new(Context::new(
            client.clone(),
            stores,
            settings,
            recorder,
            superseded.clone(),
            metrics.clone(),
        ));
        let (clusters, changes) = Stores::clusters(client, scope);
        let secrets = context.stores.of(Kind::Secret).clone();
        metrics.add_caches(clusters.clone(), secrets, context.stores.pods.clone());
        let label_task = stop
            .clone()
            .run_until_cancelled_owned(label_claims(context.clone()));
        let config = Config::default()
            .debounce(DEBOUNCE)
            .concurrency(MAX_CONCURRENT_RECONCILES);
        let rack_task = stop
            .clone()
            .run_until_cancelled_owned(annotate_scheduled_pods(context.clone()));
        let (entities, entity_task) =
            entity_controllers(context.clone(), scope.clone(), clusters.clone());
        let entity_task = stop.clone().run_until_cancelled_owned(entity_task);
        let changes = changes.inspect_ok({
            let entities = entities.clone();
            move |cluster| entities.notify(&ObjectRef::from_obj(cluster))
        });
        let mut controller = Controller::for_stream(changes, clusters).with_config(config);
        for trigger in triggers {
            let entities = entities.clone();
            let trigger = trigger.inspect(move |cluster| entities.notify(cluster));
            controller = controller.reconcile_on(trigger);
        }
        let shared = context.clone();
        let controller_task = controller
            .graceful_shutdown_on(stop.clone().cancelled_owned())
            .run(reconcile, error_policy, context.clone())
            .for_each(move |result| {
                handle_result(result, &context);
                std::future::ready(())
            });
        (
            shared,
            join4(controller_task, label_task, rack_task, entity_task),
        )
    };
    let (contexts, tasks): (Vec<_>, Vec<_>) = scopes.iter().map(controllers).unzip();
    let further = options.access_namespaces.clone();
    let access_task = access_controllers(contexts[0].clone(), scopes.clone(), further);
    join(join_all(tasks), stop.run_until_cancelled(access_task)).await;
}

/// Logs the result of a reconciliation, and drops the cached state of clusters that were deleted.
fn handle_result(
    result: Result<(ObjectRef<ClusterObject>, Action), Error<ReconcileError, watcher::Error>>,
    context: &Context,
) {
    match result {
        Ok((cluster, _)) => tracing::trace!(cluster = cluster.name, "reconciled"),
        Err(Error::ObjectNotFound(cluster)) => {
            context.forget(
                cluster.namespace.as_deref().unwrap_or_default(),
                &cluster.name,
            );
        }
        // The controller's error policy has logged this error.
        Err(Error::ReconcilerFailed(..)) => {}
        Err(why) => {
            tracing::warn!(%why, "watching the ChronikCluster resources failed; restarting the watch");
        }
    }
}

/// Waits for SIGTERM or Ctrl-C.
async fn termination_signal() {
    use tokio::signal::unix::{SignalKind, signal};
    let Ok(mut terminate) = signal(SignalKind::terminate()) else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
}
