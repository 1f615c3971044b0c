//! Starts the node's work for mirrors, and connects it with Produce and with the admin service.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::propagate_panic;
use chronik_coordinator::{CoordinatorContext, Coordinators};
use chronik_core::metadata::{Command, Image, Membership as _, MetadataPlane as _, Outcome};
use chronik_core::raft::{RaftNode, RaftRunMode};
use chronik_core::stream::{Partition, finish_mirror_resets};
use chronik_core::wal::EventLoops;
use chronik_kafka::forwarding::{ForwardError, ForwardedBatch, ProduceForwarder};
use chronik_mirror::forwarder::Forwarder;
use chronik_mirror::source::{PropertiesDirectory, SourceConnector, Sources};
use chronik_mirror::{MirrorContext, MirrorOptions, Mirroring, Proposer};
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::METADATA_PLANE_ENDED;
use super::tasks::{TaskGroup, TaskResult};
use crate::admin::{AdminService, refusal};

/// A node's way to the sources of mirrors. The simulation has its own, and tiny intervals.
#[derive(Clone)]
pub struct MirrorSetup {
    pub connector: Arc<dyn SourceConnector>,
    pub options: MirrorOptions,
}

pub(super) fn start(
    setup: Option<MirrorSetup>,
    node: &CoordinatorContext,
    coordinators: &Coordinators,
    raft: &Arc<RaftNode>,
    run_mode: RaftRunMode,
    tasks: &mut TaskGroup,
) -> Arc<Mirroring> {
    let MirrorSetup { connector, options } = setup.unwrap_or_else(|| MirrorSetup {
        connector: Arc::new(PropertiesDirectory::new(
            node.settings.config().mirror_config_dir.clone(),
        )),
        options: MirrorOptions::default(),
    });
    let context = MirrorContext {
        node: node.node,
        metadata: node.metadata.clone(),
        partitions: node.partitions.clone(),
        settings: node.settings.clone(),
        clock: node.clock.clone(),
        rng: node.rng.clone(),
        sources: Sources::new(connector, raft.image().cluster_id()),
    };
    let mirroring = Mirroring::new(context, coordinators, node.peers.clone(), options);
    // A reset can outlast its mirror.
    let resets = finish_mirror_resets(node.partitions.clone(), node.metadata.clone());
    tasks.spawn("reset the logs of mirror partitions", |stop| async move {
        stop.run_until_cancelled(resets).await;
        Ok(())
    });
    tasks.spawn("mirror other clusters", |stop| {
        run(mirroring.clone(), raft.clone(), run_mode, stop)
    });
    mirroring
}

/// Waits for the first mirror. From then on mirroring has a thread of its own, so that copying delays
/// no message of Raft.
async fn run(
    mirroring: Arc<Mirroring>,
    raft: Arc<RaftNode>,
    run_mode: RaftRunMode,
    stop: CancellationToken,
) -> TaskResult {
    let mut images = raft.subscribe();
    let first_mirror = async {
        images
            .wait_for(|it| it.mirrors().next().is_some())
            .await
            .map(drop)
    };
    match stop.run_until_cancelled(first_mirror).await {
        Some(found) => found.map_err(|_| METADATA_PLANE_ENDED)?,
        None => return Ok(()),
    }
    let work = Box::pin(async move {
        stop.run_until_cancelled(mirroring.run(raft.leadership()))
            .await
    });
    let ended = match run_mode {
        RaftRunMode::Task => work.await,
        RaftRunMode::Thread => {
            let thread = EventLoops::start("mirror", 1)?;
            let result = thread.runtimes().remove(0).spawn(work).await;
            thread.stop().await;
            propagate_panic(result).flatten()
        }
    };
    ended.map_or(Ok(()), |()| Err(METADATA_PLANE_ENDED.into()))
}

pub(super) struct MirrorForwarder(pub(super) Arc<Forwarder>);

impl ProduceForwarder for MirrorForwarder {
    fn forward(
        &self,
        partition: Arc<Partition>,
        records: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<ForwardedBatch, ForwardError>> {
        let forwarding = self.0.forward(partition, records, timeout);
        Box::pin(async move {
            let forwarded = forwarding.await.map_err(|it| ForwardError {
                code: it.code,
                message: it.message,
            })?;
            Ok(ForwardedBatch {
                base_offset: forwarded.base_offset,
                log_append_time_ms: forwarded.log_append_time_ms,
            })
        })
    }
}

impl Proposer for AdminService {
    fn latest_image<'a>(
        &'a self,
        attempt: &'a str,
        operator_epoch: Option<u64>,
    ) -> BoxFuture<'a, Result<Arc<Image>, Status>> {
        Box::pin(AdminService::latest_image(self, attempt, operator_epoch))
    }

    fn propose<'a>(
        &'a self,
        attempt: &'a str,
        operator_epoch: Option<u64>,
        command: Command,
    ) -> BoxFuture<'a, Result<Outcome, Status>> {
        Box::pin(async move {
            let result = self.try_propose(attempt, operator_epoch, command).await?;
            result.map_err(|why| refusal(attempt, why))
        })
    }
}
