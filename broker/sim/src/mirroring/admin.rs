//! What the administrator does, with the calls and the procedures of `chronik mirror`. A call that
//! fails is repeated at a random node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::MetadataPlane as _;
use chronik_core::metadata::mirror::PartitionFailure;
use chronik_mirror::proto::mirrors_client::MirrorsClient;
use chronik_mirror::proto::{self, TopicSelection};
use chronik_mirror::reversal::{
    self, PollOptions, Progress, PromotionResult, Reversal, ReversalError,
};
use tokio::time::{sleep, timeout};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::plan::{SCRATCH_TOPIC, SourceFault, Takeover};
use super::site::Side;
use super::{POLL_INTERVAL, Run, step, wait_for};
use crate::network::{METADATA_PORT, ProcessId};
use crate::trace::note;
use chronik_server::admin::{ClaimedIdentity, channel};

/// Of the mirrors in both directions.
const NAME: &str = "peer";
const ADMINISTRATOR: ProcessId = ProcessId {
    machine: 99,
    start: 1,
};
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(3);
const POLLING: PollOptions = PollOptions {
    interval: Duration::from_millis(40),
    retry_timeout: Duration::from_millis(500),
};
const MAX_BACKOFF_MS: u64 = 200;

type Client = MirrorsClient<InterceptedService<Channel, ClaimedIdentity>>;

/// All topics, or the one with this name.
fn selection(topic: Option<&str>) -> TopicSelection {
    TopicSelection {
        all: topic.is_none(),
        names: topic.into_iter().map(str::to_owned).collect(),
    }
}

impl Run {
    /// Waits until all nodes of the destination know the mirror and its topics.
    pub(super) async fn create_first_mirror(&self) -> Result<(), String> {
        step("the mirror is not created", self.create_mirror(Side::West)).await?;
        let west = self.cluster(Side::West);
        for topic in &west.env.scenario.topics {
            let id = self.first_partition(&topic.name).topic;
            wait_for(|| {
                let nodes = west.serving_nodes();
                let is_known = nodes.iter().all(|it| it.raft.image().is_mirror_topic(id));
                (!is_known).then(|| format!("the mirror does not create {}", topic.name))
            })
            .await?;
            west.add_topic(id, topic);
        }
        Ok(())
    }

    /// Lets the destination take over, and makes the source its mirror.
    pub(super) async fn take_over(&self, source: Side, takeover: Takeover) -> Result<(), String> {
        let destination = source.other();
        match takeover {
            Takeover::Promote => {
                let _stopped = step("a writer does not stop", self.source_writers.write()).await?;
                step("the promotion does not succeed", self.promote(destination)).await?;
                self.count("promotions");
                self.move_clients();
            }
            Takeover::Reverse { crashes } => {
                step("the reversal does not end", self.reverse(source, crashes)).await?;
                self.count("reversals");
                self.move_clients();
                return Ok(());
            }
            Takeover::FailOver => {
                self.prepare_failover(source).await;
                step("the failover fails", self.fail_over(destination, None)).await?;
                self.count("failovers");
                self.pause(200).await;
                self.move_clients();
                self.site(source).net.heal();
                self.delete_at_one_side().await?;
            }
        }
        self.pause(200).await;
        step("the fail-back fails", self.fail_back(source)).await
    }

    /// In most runs the source is cut off first, so that the destination lags.
    async fn prepare_failover(&self, source: Side) {
        for partition in self.partitions.lock().iter_mut() {
            partition.allow_losses(source);
        }
        self.group.lock().forced_member = Some(self.takeovers() + 1);
        if self.chance(75) {
            self.cut_off(source);
            self.pause(400).await;
        }
    }

    fn move_clients(&self) {
        self.takeovers.fetch_add(1, Ordering::Relaxed);
        note!(self.trace, "the clients move to {:?}", self.source());
    }

    /// The mirror includes all groups, and all topics but `excluded`.
    fn spec(&self, excluded: Option<&str>) -> proto::MirrorSpec {
        let all_but = |excluded: Option<&str>| proto::NameFilter {
            include: vec![".*".to_owned()],
            exclude: excluded.into_iter().map(str::to_owned).collect(),
        };
        proto::MirrorSpec {
            topics: Some(all_but(excluded)),
            groups: Some(all_but(None)),
            forward_produce: self.plan.forwards_produce,
            ..Default::default()
        }
    }

    pub(super) async fn exclude_topic(&self, side: Side, topic: &str) {
        let request = proto::AlterMirrorRequest {
            name: NAME.to_owned(),
            spec: Some(self.spec(Some(topic))),
            ..Default::default()
        };
        let call = |mut client: Client, it| async move { client.alter_mirror(it).await };
        self.call(side, "alter", request, call).await;
    }

    async fn create_mirror(&self, side: Side) {
        // A fail-back would bring it back with another id, which the checker does not follow.
        let is_deleted = self.plan.source_fault == Some(SourceFault::DeletedTopic);
        let excluded = (is_deleted && side == Side::East).then_some(SCRATCH_TOPIC);
        let request = proto::CreateMirrorRequest {
            name: NAME.to_owned(),
            spec: Some(self.spec(excluded)),
            ..Default::default()
        };
        let call = |mut client: Client, it| async move { client.create_mirror(it).await };
        self.call(side, "create", request, call).await;
    }

    async fn fail_back(&self, side: Side) {
        self.create_mirror(side).await;
        let mut request = proto::AdoptTopicsRequest {
            name: NAME.to_owned(),
            topics: Some(selection(None)),
            ..Default::default()
        };
        loop {
            let mut client = self.client(side).await;
            let result = client.adopt_topics(request.clone()).await;
            let result = result.map(Response::into_inner);
            let result = result.map_err(|it| it.message().to_owned());
            note!(self.cluster(side).env.trace, "adopt: {result:?}");
            let Err(error) = result else {
                return;
            };
            request.accept_loss |= self.must_accept_loss(&error);
            self.pause(MAX_BACKOFF_MS).await;
        }
    }

    pub(super) async fn fail_over(&self, side: Side, topic: Option<&str>) {
        let request = proto::FailOverTopicsRequest {
            name: NAME.to_owned(),
            topics: Some(selection(topic)),
            ..Default::default()
        };
        let call = |mut client: Client, it| async move { client.fail_over_topics(it).await };
        self.call(side, "failover", request, call).await;
    }

    pub(super) async fn promote_group(&self, side: Side, group: &str) {
        let request = proto::PromoteGroupsRequest {
            name: NAME.to_owned(),
            groups: vec![group.to_owned()],
            ..Default::default()
        };
        let call = |mut client: Client, it| async move { client.promote_groups(it).await };
        self.call(side, "promote the group", request, call).await;
    }

    /// Pauses the mirror for a while.
    pub(super) async fn pause_mirror(&self, side: Side, max_ms: u64) {
        self.pause_all(side).await;
        self.pause(max_ms).await;
        self.resume_all(side).await;
    }

    /// It may fail.
    pub(super) async fn pause_all(&self, side: Side) {
        let request = proto::PauseMirrorRequest {
            name: NAME.to_owned(),
            topics: Some(selection(None)),
            ..Default::default()
        };
        // A call that is repeated could take effect after the resumption.
        let paused = self.client(side).await.pause_mirror(request).await;
        note!(self.cluster(side).env.trace, "pause: {:?}", paused.err());
    }

    pub(super) async fn resume_all(&self, side: Side) {
        let request = proto::ResumeMirrorRequest {
            name: NAME.to_owned(),
            topics: Some(selection(None)),
            ..Default::default()
        };
        let call = |mut client: Client, it| async move { client.resume_mirror(it).await };
        self.call(side, "resume", request, call).await;
    }

    async fn promote(&self, side: Side) {
        let mut accepts_loss = false;
        while let Err(error) = self
            .try_promotion(side, PROMOTION_TIMEOUT, accepts_loss)
            .await
        {
            accepts_loss |= self.must_accept_loss(&error.to_string());
            self.pause(MAX_BACKOFF_MS).await;
        }
    }

    pub(super) async fn try_promotion(
        &self,
        side: Side,
        timeout: Duration,
        accept_loss: bool,
    ) -> Result<PromotionResult, ReversalError> {
        let request = proto::PromoteTopicsRequest {
            name: NAME.to_owned(),
            topics: Some(selection(None)),
            timeout_ms: timeout.as_millis() as u64,
            accept_loss,
            ..Default::default()
        };
        let mut client = self.client(side).await;
        let progress = |progress: Progress<'_>| log_progress(&progress);
        let result = reversal::promote_and_wait(&mut client, request, POLLING, &progress).await;
        note!(self.cluster(side).env.trace, "promote: {result:?}");
        result
    }

    async fn reverse(&self, side: Side, mut crashes: u64) {
        let mut reversal = Reversal {
            name: NAME.to_owned(),
            topics: selection(None),
            timeout: PROMOTION_TIMEOUT,
            accepts_loss: false,
            polling: POLLING,
        };
        let progress = |progress: Progress<'_>| log_progress(&progress);
        loop {
            let mut destination = self.client(side.other()).await;
            let mut source = self.client(side).await;
            let command = reversal::reverse(&mut destination, &mut source, &reversal, &progress);
            let lifetime = match crashes {
                0 => Duration::MAX,
                _ => Duration::from_millis(self.below(400)),
            };
            crashes = crashes.saturating_sub(1);
            let result = timeout(lifetime, Box::pin(command)).await;
            note!(self.trace, "reverse: {result:?}");
            match result {
                // The user may not have seen that it has ended.
                Ok(Ok(_)) if crashes == 0 => return,
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    reversal.accepts_loss |= self.must_accept_loss(&error.to_string());
                }
                Err(_elapsed) => self.count("crashes of reverse"),
            }
            self.pause(MAX_BACKOFF_MS).await;
        }
    }

    /// Does `recover --truncate` whenever a partition has diverged.
    pub(super) async fn recover_diverged_partitions(self: Arc<Self>) {
        loop {
            self.pause(150).await;
            let ids: Vec<_> = self.partitions.lock().iter().map(|it| it.id).collect();
            for side in Side::BOTH {
                let Some(image) = self.cluster(side).newest_image() else {
                    continue;
                };
                let has_diverged = |id: &&TopicPartition| {
                    let topic = image.mirror_topic(id.topic);
                    let failure = topic.and_then(|it| it.failed_partitions.get(&id.partition));
                    matches!(failure, Some(PartitionFailure::Diverged(_)))
                };
                let diverged: Vec<_> = ids.iter().filter(has_diverged).copied().collect();
                if !diverged.is_empty() {
                    self.truncate(side, &diverged).await;
                }
            }
        }
    }

    async fn truncate(&self, side: Side, ids: &[TopicPartition]) -> Option<()> {
        let mut client = self.client(side).await;
        let request = proto::DescribeMirrorsRequest {
            name: NAME.to_owned(),
            ..Default::default()
        };
        let described = client.describe_mirrors(request).await.ok()?.into_inner();
        let topics = &described.mirrors.first()?.topics;
        self.observe();
        let mut partitions = Vec::new();
        for history in (self.partitions.lock().iter_mut()).filter(|it| ids.contains(&it.id)) {
            let topic = topics.iter().find(|it| it.name == history.topic.name)?;
            let index = history.id.partition.get();
            let found = topic.partitions.iter().find(|it| it.index == index);
            if let Some((offset, saved_end)) =
                found.and_then(|it| it.diverged_at.zip(it.high_watermark))
                && history.may_part
            {
                let kept = if history.is_compacted() { 0 } else { offset };
                history.allow_truncation(side, kept);
                partitions.push(proto::Truncation {
                    topic: topic.name.clone(),
                    partition: index,
                    offset,
                    saved_end,
                });
            }
        }
        let trace = &self.cluster(side).env.trace;
        note!(trace, "recover {partitions:?}");
        let request = proto::TruncatePartitionsRequest {
            name: NAME.to_owned(),
            partitions,
            ..Default::default()
        };
        let result = client.truncate_partitions(request).await;
        trace.count("truncations", result.is_ok().into());
        note!(trace, "recover: {:?}", result.err());
        Some(())
    }

    /// Repeats a call until it succeeds.
    async fn call<R: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        side: Side,
        name: &str,
        request: R,
        call: impl Fn(Client, R) -> F,
    ) {
        let trace = &self.cluster(side).env.trace;
        loop {
            let result = call(self.client(side).await, request.clone()).await;
            let Err(status) = result.map(drop) else {
                return note!(trace, "{name} is done");
            };
            note!(trace, "{name}: {:?}, {}", status.code(), status.message());
            self.pause(MAX_BACKOFF_MS).await;
        }
    }

    /// A client of a random node that serves.
    async fn client(&self, side: Side) -> Client {
        let cluster = self.cluster(side);
        let machine = loop {
            match cluster.random_serving_node() {
                Some(node) => break node.process.machine,
                None => sleep(POLL_INTERVAL).await,
            }
        };
        let network = cluster.env.net.attach(ADMINISTRATOR);
        let address = format!("node{machine}:{METADATA_PORT}");
        let channel = channel(network, &address, None, CALL_TIMEOUT).expect("it is an address");
        MirrorsClient::with_interceptor(channel, ClaimedIdentity::OPERATOR)
    }
}

fn log_progress(progress: &Progress<'_>) {
    match progress {
        Progress::Verifying(mirror) => tracing::debug!(promotion = ?mirror.promotion, "progress"),
        other => tracing::debug!(step = ?other, "progress"),
    }
}
