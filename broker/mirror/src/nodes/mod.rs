//! Asks the nodes of this cluster for what only they know or can do. `local` is the answering side.

mod local;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{NodeId, TopicId, TopicPartition};
use chronik_coordinator::peers::Peers;
use chronik_coordinator::{GroupCoordinator, OFFSETS_TOPIC};
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::Mirror;
use futures::future::{BoxFuture, join_all};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub use self::local::MirrorPeerService;
use crate::findings::{line, some_of};
use crate::proto::mirror_peers_client::MirrorPeersClient;
use crate::proto::mirror_peers_server::MirrorPeers as _;
use crate::proto::{
    DescribeNodeRequest, FenceReport, LeaderReport, LeadersRequest, NodeReport,
    PromoteGroupRequest, ReachSourceRequest, RetentionReport, SyncGroupsRequest,
};
use crate::{ControllerOptions, MAX_MESSAGE_BYTES};

type Reply<T> = BoxFuture<'static, Result<Response<T>, Status>>;

/// One call of `MirrorPeers`, to this node and to another one.
struct Method<Q, A> {
    local: fn(Arc<MirrorPeerService>, Q) -> Reply<A>,
    remote: fn(MirrorPeersClient<Channel>, Q) -> Reply<A>,
}

macro_rules! method {
    ($name:ident) => {
        Method {
            local: |node, request| Box::pin(async move { node.$name(Request::new(request)).await }),
            remote: |mut client, request| Box::pin(async move { client.$name(request).await }),
        }
    };
}

pub(crate) struct Nodes {
    pub(crate) local: Arc<MirrorPeerService>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) coordinator: Arc<GroupCoordinator>,
    pub(crate) options: ControllerOptions,
}

impl Nodes {
    async fn ask<Q, A>(
        &self,
        node: NodeId,
        limit: Duration,
        method: &Method<Q, A>,
        request: Q,
    ) -> Result<A, Status> {
        let call = async {
            if node == self.local.context.node {
                return (method.local)(self.local.clone(), request)
                    .await
                    .map(Response::into_inner);
            }
            let send = |channel| {
                let client =
                    MirrorPeersClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                (method.remote)(client, request)
            };
            Box::pin(self.peers.call(node, send)).await
        };
        let answer = tokio::time::timeout(limit, call).await;
        answer.unwrap_or_else(|_elapsed| Err(Status::unavailable("it did not answer in time")))
    }

    async fn ask_all<Q: Clone, A>(
        &self,
        nodes: BTreeSet<NodeId>,
        limit: Duration,
        method: Method<Q, A>,
        request: Q,
    ) -> Vec<(NodeId, Result<A, Status>)> {
        let mut calls = Vec::new();
        for &node in &nodes {
            calls.push(self.ask(node, limit, &method, request.clone()));
        }
        let answers = join_all(calls).await;
        nodes.into_iter().zip(answers).collect()
    }

    /// The reports of the nodes that are alive.
    pub(crate) async fn reports(
        &self,
        image: &Image,
        request: DescribeNodeRequest,
        limit: Duration,
    ) -> Vec<(NodeId, Result<NodeReport, Status>)> {
        self.ask_all(alive(image), limit, method!(describe_node), request)
            .await
    }

    /// The cluster id that each node that is alive finds at a source.
    pub(crate) async fn reach_source(
        &self,
        image: &Image,
        mirror: &str,
    ) -> Vec<(NodeId, Result<String, Status>)> {
        let request = ReachSourceRequest {
            mirror: mirror.to_owned(),
        };
        let answers = self
            .ask_all(
                alive(image),
                self.options.source_timeout,
                method!(reach_source),
                request,
            )
            .await;
        answers
            .into_iter()
            .map(|(node, it)| (node, it.map(|it| it.cluster_id)))
            .collect()
    }

    /// The reports on the partitions of these topics whose leaders, as `image` has them, answer.
    async fn ask_leaders<A, R>(
        &self,
        image: &Image,
        topics: &[TopicId],
        limit: Duration,
        method: Method<LeadersRequest, A>,
        reports_in: fn(A) -> Vec<R>,
        partition_of: fn(&R) -> (&[u8], i32),
    ) -> BTreeMap<TopicPartition, R> {
        let (leaders, request) = (leaders_of(image, topics), leaders_request(image, topics));
        let answers = self.ask_all(leaders, limit, method, request).await;
        let mut reports = BTreeMap::new();
        for (node, answer) in answers {
            for report in answer.into_iter().flat_map(reports_in) {
                let (topic_id, index) = partition_of(&report);
                let id = led_by(image, node, topic_id, index);
                reports.extend(id.map(|id| (id, report)));
            }
        }
        reports
    }

    /// Asks the leaders of mirror topics.
    pub(crate) async fn leader_reports(
        &self,
        image: &Image,
        topics: &[TopicId],
    ) -> BTreeMap<TopicPartition, LeaderReport> {
        self.ask_leaders(
            image,
            topics,
            self.options.peer_timeout,
            method!(describe_leaders),
            |it| it.partitions,
            |it| (&it.topic_id[..], it.index),
        )
        .await
    }

    /// Asks the leaders of topics that may be fenced.
    pub(crate) async fn fence_reports(
        &self,
        image: &Image,
        topics: &[TopicId],
    ) -> BTreeMap<TopicPartition, FenceReport> {
        self.ask_leaders(
            image,
            topics,
            self.options.peer_timeout,
            method!(describe_fences),
            |it| it.partitions,
            |it| (&it.topic_id[..], it.index),
        )
        .await
    }

    /// Asks the leaders of any topics. They read from their disks for this.
    pub(crate) async fn retention_reports(
        &self,
        image: &Image,
        topics: &[TopicId],
    ) -> BTreeMap<TopicPartition, RetentionReport> {
        self.ask_leaders(
            image,
            topics,
            self.options.source_timeout,
            method!(describe_retention),
            |it| it.partitions,
            |it| (&it.topic_id[..], it.index),
        )
        .await
    }

    /// Has all coordinators copy a mirror's offsets once more. Fails unless every shard has.
    pub(crate) async fn sync_groups(&self, mirror: &Mirror) -> Result<(), String> {
        if mirror.spec.groups.include.is_empty() {
            return Ok(());
        }
        // This creates the offsets topic.
        self.coordinator
            .runtime
            .find_coordinator(&mirror.name)
            .await;
        let image = self.local.context.metadata.image();
        let topic = image.topic(OFFSETS_TOPIC).ok_or_else(|| {
            format!("{OFFSETS_TOPIC} can't be created; check that enough nodes are running")
        })?;
        let request = SyncGroupsRequest {
            mirror: mirror.name.to_string(),
            index: image.index(),
        };
        let mut missing: BTreeSet<i32> = (0..topic.partitions.len() as i32).collect();
        let coordinators = leaders_of(&image, &[topic.id]);
        for (node, answer) in self
            .ask_all(
                coordinators,
                self.options.source_timeout,
                method!(sync_groups),
                request,
            )
            .await
        {
            let answer = answer.map_err(|why| line(format!("node {node}: {}", why.message())))?;
            for shard in &answer.shards {
                missing.remove(shard);
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(format!(
            "no coordinator has loaded partition {} of {OFFSETS_TOPIC}",
            some_of(missing)
        ))
    }

    pub(crate) async fn promote_group(&self, mirror: &str, group: &str) -> Result<(), Status> {
        let coordinator = self.coordinator.runtime.find_coordinator(group).await;
        let node = coordinator
            .ok_or_else(|| Status::unavailable("it has no coordinator now; try again"))?;
        let request = PromoteGroupRequest {
            mirror: mirror.to_owned(),
            group: group.to_owned(),
            index: self.local.context.metadata.image().index(),
        };
        self.ask(
            node,
            self.options.source_timeout,
            &method!(promote_group),
            request,
        )
        .await
        .map(drop)
    }
}

fn alive(image: &Image) -> BTreeSet<NodeId> {
    image
        .nodes()
        .filter(|it| !it.fenced)
        .map(|it| it.id)
        .collect()
}

fn leaders_of(image: &Image, topics: &[TopicId]) -> BTreeSet<NodeId> {
    let topics = topics.iter().filter_map(|id| image.topic_by_id(*id));
    topics
        .flat_map(|it| it.partitions.iter())
        .filter_map(|it| it.leader)
        .collect()
}

fn leaders_request(image: &Image, topics: &[TopicId]) -> LeadersRequest {
    LeadersRequest {
        topic_ids: topics
            .iter()
            .map(|it| Bytes::copy_from_slice(&it.to_bytes()))
            .collect(),
        index: image.index(),
    }
}

/// The partition of a report, if the reporting node is its leader. A deposed one may still think so.
pub(crate) fn led_by(
    image: &Image,
    node: NodeId,
    topic_id: &[u8],
    index: i32,
) -> Option<TopicPartition> {
    let id = TopicPartition {
        topic: TopicId::from_bytes(topic_id.try_into().ok()?)?,
        partition: index.try_into().ok()?,
    };
    (image.partition(&id)?.leader == Some(node)).then_some(id)
}
